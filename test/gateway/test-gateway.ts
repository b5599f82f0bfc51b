/** An in-process gateway on ephemeral ports, for testing client-visible behavior. */
import type { GatewayConfig } from '../../src/config/gateway-flags.ts';
import { type RunningGateway, startGateway } from '../../src/gateway.ts';
import { limits } from '../../src/common/limits.ts';
import type { Logger } from '../../src/common/logger.ts';
import type { DnsCache } from '../../src/platform/real/dns-cache.ts';
import { LeakDetector } from '../support/secrets.ts';
import { eventually } from '../support/quorate-client.ts';
import { extendRequestDeadlines } from '../support/time-limits.ts';

export class TestGateway {
  readonly #gateway: RunningGateway;
  readonly #leakDetector: LeakDetector;
  readonly #scheme: 'http' | 'https';

  private constructor(gateway: RunningGateway, scheme: 'http' | 'https', leakDetector: LeakDetector) {
    this.#scheme = scheme;
    this.#gateway = gateway;
    this.#leakDetector = leakDetector;
  }

  /** Starts the gateway, and resolves once it has reached a cluster member. */
  static async start(config: Partial<GatewayConfig>, logger?: Logger, dnsCache?: DnsCache): Promise<TestGateway> {
    extendRequestDeadlines();
    const leakDetector = new LeakDetector();
    const ephemeralAddress = { host: '127.0.0.1', port: 0 };
    const gateway = await startGateway(
      {
        members: null,
        cells: null,
        routing: 'trace',
        http: ephemeralAddress,
        grpc: ephemeralAddress,
        corsOrigins: [],
        hostNames: [],
        logs: (config.signalForwarding?.logs ?? null) === null ? 'all' : 'off',
        signalForwarding: { metrics: null, logs: null },
        maxQueryMs: 1_800_000,
        maxConnectionAgeMs: 300_000,
        auth: null,
        oidc: null,
        tls: null,
        nodeCredentials: { token: null, ca: null, certificate: null },
        logLevel: 'silent',
        limits,
        ...config,
      },
      logger ?? leakDetector.logger,
      dnsCache,
    );
    const instance = new TestGateway(gateway, config.tls ? 'https' : 'http', leakDetector);
    await eventually('a member', async () => (await fetch(`${instance.url}/readyz`)).status === 200);
    return instance;
  }

  get url(): string {
    return `${this.#scheme}://127.0.0.1:${this.#gateway.http.port}`;
  }

  get grpcAddress(): string {
    return `127.0.0.1:${this.#gateway.grpc.port}`;
  }

  reloadFiles(): Promise<void> {
    return this.#gateway.reloadFiles();
  }

  async stop(): Promise<void> {
    await this.#gateway.stop();
    this.#leakDetector.check();
  }
}
