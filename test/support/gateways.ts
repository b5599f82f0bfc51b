/**
 * Gateways as real processes in front of a cluster, and behind one address: a balancer that gives each connection to a gateway
 * that takes it, as the load balancers of clouds do.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { LocalGateway } from '../../cluster/local-gateway.ts';
import { allocatePort } from '../../cluster/local-ports.ts';
import { QuorateClient } from './quorate-client.ts';
import { LeakWatch } from './secrets.ts';

const host = '127.0.0.1';

export class TestGateways {
  readonly gateways: readonly LocalGateway[];
  readonly clients: readonly QuorateClient[];
  readonly #deaths: string[];
  readonly #leaks: LeakWatch;
  readonly #balancers: Server[] = [];

  private constructor(gateways: readonly LocalGateway[], deaths: string[], leaks: LeakWatch) {
    this.gateways = gateways;
    this.#deaths = deaths;
    this.#leaks = leaks;
    this.clients = gateways.map(({ id, http: url }) => new QuorateClient({ id, url }));
  }

  /** Starts `count` gateways, and resolves when each has a member. `behind`: the flags that name what they stand in front of. */
  static async start(count: number, backendFlags: readonly string[]): Promise<TestGateways> {
    const leaks = new LeakWatch();
    const deaths: string[] = [];
    const gateways: LocalGateway[] = [];
    for (let n = 1; n <= count; n += 1)
      gateways.push(
        new LocalGateway({
          id: `g${n}`,
          backendFlags,
          http: `${host}:${await allocatePort()}`,
          grpc: `${host}:${await allocatePort()}`,
          environment: { QUORATE_LOG_LEVEL: 'trace' },
          onLine: (_id, line) => leaks.look(line),
          onDeath: ({ id, lastLines }, end) => void deaths.push(`${id} ended (${end}):\n${lastLines.join('\n')}`),
        }),
      );
    const started = new TestGateways(gateways, deaths, leaks);
    await Promise.all(gateways.map(async (gateway) => gateway.start()));
    return started;
  }

  get ids(): readonly string[] {
    return this.gateways.map(({ id }) => id);
  }

  /** One `HOST:PORT` for all gateways. */
  async balance(protocol: 'http' | 'grpc'): Promise<string> {
    const ports = this.gateways.map(({ options }) => Number(options[protocol].split(':').at(-1)));
    let turn = 0;
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (client) => {
      client.on('error', () => undefined);
      const tryNext = (left: number): void => {
        const port = ports[(turn += 1) % ports.length] as number;
        const gateway: Socket = connect({ host, port, noDelay: true, allowHalfOpen: true });
        gateway.once('error', () => (left > 0 ? tryNext(left - 1) : client.destroy()));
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
    if (this.#deaths.length > 0) throw new Error(this.#deaths.join('\n\n'));
    this.#leaks.check();
  }
}
