/**
 * Gateway processes in front of a cluster, with a TCP load balancer. Like a cloud load balancer, it forwards each
 * connection to the next gateway that accepts the connection.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { LocalGateway } from '../../src/cli/dev/local-gateway.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { QuorateClient } from './quorate-client.ts';
import { LeakDetector } from './secrets.ts';

const host = '127.0.0.1';

export class GatewayFleet {
  readonly gateways: readonly LocalGateway[];
  readonly clients: readonly QuorateClient[];
  readonly #crashes: string[];
  readonly #leakDetector: LeakDetector;
  readonly #balancers: Server[] = [];

  private constructor(gateways: readonly LocalGateway[], crashes: string[], leakDetector: LeakDetector) {
    this.gateways = gateways;
    this.#crashes = crashes;
    this.#leakDetector = leakDetector;
    this.clients = gateways.map(({ id, http: url }) => new QuorateClient({ id, url }));
  }

  /**
   * Starts `count` gateways, and resolves when each has reached a member. `backendFlags` names the members or cells.
   */
  static async start(count: number, backendFlags: readonly string[]): Promise<GatewayFleet> {
    const leakDetector = new LeakDetector();
    const crashes: string[] = [];
    const gateways: LocalGateway[] = [];
    for (let n = 1; n <= count; n += 1)
      gateways.push(
        new LocalGateway({
          id: `g${n}`,
          backendFlags,
          http: `${host}:${await allocatePort()}`,
          grpc: `${host}:${await allocatePort()}`,
          environment: { QUORATE_LOG_LEVEL: 'trace' },
          onLine: (_id, line) => leakDetector.scan(line),
          onUnexpectedExit: ({ id, lastLines }, exitStatus) =>
            void crashes.push(`${id} ended (${exitStatus}):\n${lastLines.join('\n')}`),
        }),
      );
    const fleet = new GatewayFleet(gateways, crashes, leakDetector);
    await Promise.all(gateways.map(async (gateway) => gateway.start()));
    return fleet;
  }

  get ids(): readonly string[] {
    return this.gateways.map(({ id }) => id);
  }

  /** Starts a round-robin load balancer for all gateways, and returns its `HOST:PORT`. */
  async startLoadBalancer(protocol: 'http' | 'grpc'): Promise<string> {
    const ports = this.gateways.map(({ options }) => Number(options[protocol].split(':').at(-1)));
    let attemptCount = 0;
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (client) => {
      client.on('error', () => undefined);
      const tryNext = (retriesLeft: number): void => {
        const port = ports[(attemptCount += 1) % ports.length] as number;
        const gateway: Socket = connect({ host, port, noDelay: true, allowHalfOpen: true });
        gateway.once('error', () => (retriesLeft > 0 ? tryNext(retriesLeft - 1) : client.destroy()));
        gateway.once('connect', () => {
          if (client.destroyed) gateway.destroy();
          else pipeline(client, gateway, client, () => undefined);
        });
      };
      tryNext(ports.length);
    });
    server.listen(0, host);
    await once(server, 'listening');
    this.#balancers.push(server);
    return `${host}:${(server.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    for (const client of this.clients) client.close();
    for (const server of this.#balancers) server.close();
    await Promise.all(this.gateways.map(async (gateway) => gateway.stop()));
    if (this.#crashes.length > 0) throw new Error(this.#crashes.join('\n\n'));
    this.#leakDetector.check();
  }
}
