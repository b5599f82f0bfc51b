/** An in-process gateway on ephemeral ports, for testing client-visible behavior. */
import type { GatewayConfig } from '../../src/config/gateway-flags.ts';
import { type RunningGateway, startGateway } from '../../src/gateway.ts';
import { limits } from '../../src/common/limits.ts';
import type { Logger } from '../../src/common/logger.ts';
import { LeakDetector } from '../support/secrets.ts';
import { eventually } from '../support/quorate-client.ts';
import { extendRequestDeadlines } from '../support/time-limits.ts';

export class OneGateway {
  readonly #gateway: RunningGateway;
  readonly #leaks: LeakDetector;
  readonly #scheme: 'http' | 'https';

  private constructor(gateway: RunningGateway, scheme: 'http' | 'https', leaks: LeakDetector) {
    this.#scheme = scheme;
    this.#gateway = gateway;
    this.#leaks = leaks;
  }

  /** Resolves once the gateway has reached a member. */
  static async start(config: Partial<GatewayConfig>, logger?: Logger): Promise<OneGateway> {
    extendRequestDeadlines();
    const leaks = new LeakDetector();
    const anyPort = { host: '127.0.0.1', port: 0 };
    const gateway = await startGateway(
      {
        members: null,
        cells: null,
        http: anyPort,
        grpc: anyPort,
        corsOrigins: [],
        signals: { metrics: null, logs: null },
        connectionAgeMs: 300_000,
        auth: null,
        oidc: null,
        tls: null,
        access: { token: null, ca: null, certificate: null },
        logLevel: 'silent',
        limits,
        ...config,
      },
      logger ?? leaks.logger,
    );
    const started = new OneGateway(gateway, config.tls ? 'https' : 'http', leaks);
    await eventually('a member', async () => (await fetch(`${started.url}/readyz`)).status === 200);
    return started;
  }

  get url(): string {
    return `${this.#scheme}://127.0.0.1:${this.#gateway.http.port}`;
  }

  get grpcAddress(): string {
    return `127.0.0.1:${this.#gateway.grpc.port}`;
  }

  async stop(): Promise<void> {
    await this.#gateway.stop();
    this.#leaks.check();
  }
}
