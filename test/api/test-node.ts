/** Runs a real single-node cluster in this process, on ephemeral ports, for tests of client-visible behavior. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type NodeConfig, readNodeConfig } from '../../src/config/node-config.ts';
import {
  type ClientLimits,
  defaultFreeSpaceThreshold,
  type Limits,
  limits,
  type RetentionLimits,
} from '../../src/common/limits.ts';
import type { Logger } from '../../src/common/logger.ts';
import { type RunningNode, startNode } from '../../src/node.ts';
import type { Mode } from '../../src/raft/types.ts';
import { fetchMetric } from '../support/metrics.ts';
import { eventually } from '../support/quorate-client.ts';
import { LeakDetector } from '../support/secrets.ts';
import { extendRequestDeadlines } from '../support/time-limits.ts';

/** The origin that the node allows through CORS. */
export const shopOrigin = 'https://shop.example';

export class TestNode {
  readonly node: RunningNode;
  readonly dataDir: string;
  readonly #leakDetector: LeakDetector;
  readonly #scheme: 'http' | 'https';

  private constructor(node: RunningNode, directory: string, scheme: 'http' | 'https', leakDetector: LeakDetector) {
    this.#scheme = scheme;
    this.#leakDetector = leakDetector;
    this.node = node;
    this.dataDir = directory;
  }

  /** Starts the node and resolves when it is ready. Pass `directory` to restart on existing data. */
  static async start(
    {
      mode = 'cp',
      auth = null,
      oidc = null,
      trustsTenantHeader = false,
      tenantBytesPerSecond = null,
      http = { host: '127.0.0.1', port: 0 },
      audit = null,
      tls = null,
      redaction = null,
      policyConfirmations = [],
      logs = 'events',
      toolPorts = {},
      serviceGraph = false,
      selfTraces = null,
      maxFormatLevel = null,
      maxQueryMs = 1_800_000,
      maxConnectionAgeMs = 300_000,
      nats = null,
      prices = null,
      teamSettings = null,
      alertRules = null,
      alertmanager = null,
      alertmanagerLabels = null,
      outboundTls = null,
      alertWebhook = null,
      alertGateway = null,
      alertGatewayToken = null,
      archive = null,
      // With the default, a slow machine would pack spans that a fast one does not.
      packAfterMs = 300_000,
      ...clientLimits
    }: Partial<
      ClientLimits &
        Pick<Limits, 'archiveMarginMs' | 'archiveExpireEveryMs'> &
        Pick<
          NodeConfig,
          | 'alertRules'
          | 'alertmanager'
          | 'alertmanagerLabels'
          | 'outboundTls'
          | 'alertWebhook'
          | 'alertGateway'
          | 'alertGatewayToken'
          | 'archive'
          | 'auth'
          | 'http'
          | 'oidc'
          | 'trustsTenantHeader'
          | 'tenantBytesPerSecond'
          | 'audit'
          | 'maxConnectionAgeMs'
          | 'maxFormatLevel'
          | 'maxQueryMs'
          | 'nats'
          | 'packAfterMs'
          | 'prices'
          | 'teamSettings'
          | 'tls'
          | 'redaction'
          | 'policyConfirmations'
          | 'logs'
          | 'selfTraces'
          | 'toolPorts'
          | 'serviceGraph'
        >
    > & {
      readonly mode?: Mode;
    } = {},
    directory: string = mkdtempSync(join(tmpdir(), 'quorate-api-')),
    logger?: Logger,
    retention: RetentionLimits = { ageMs: null, bytes: null },
  ): Promise<TestNode> {
    extendRequestDeadlines();
    const leakDetector = new LeakDetector();
    const ephemeralAddress = { host: '127.0.0.1', port: 0 };
    const node = await startNode(
      {
        ...createDefaultConfig(directory),
        cluster: new Map([['n1', ephemeralAddress]]),
        mode,
        http,
        grpc: ephemeralAddress,
        peer: ephemeralAddress,
        corsOrigins: [shopOrigin],
        maxConnectionAgeMs,
        maxFormatLevel,
        maxQueryMs,
        auth,
        oidc,
        trustsTenantHeader,
        tenantBytesPerSecond,
        audit,
        tls,
        archive,
        packAfterMs,
        nats,
        prices,
        teamSettings,
        alertRules,
        alertmanager,
        alertmanagerLabels,
        outboundTls,
        alertWebhook,
        alertGateway,
        alertGatewayToken,
        redaction,
        policyConfirmations,
        logs,
        selfTraces,
        toolPorts,
        serviceGraph,
        advertised: { peer: ephemeralAddress, http: ephemeralAddress },
        logLevel: 'silent',
        retention,
        freeSpaceMin: defaultFreeSpaceThreshold,
        limits: { ...limits, ...clientLimits },
      },
      logger ?? leakDetector.logger,
    );
    const instance = new TestNode(node, directory, tls === null ? 'http' : 'https', leakDetector);
    await eventually('readiness', async () => (await fetch(`${instance.url}/readyz`)).status === 200);
    return instance;
  }

  get url(): string {
    return `${this.#scheme}://127.0.0.1:${this.node.http.port}`;
  }

  get grpcAddress(): string {
    return `127.0.0.1:${this.node.grpc.port}`;
  }

  /** Returns the current value of a series in `/metrics`. */
  async readMetric(series: string): Promise<number> {
    return fetchMetric(this.url, series);
  }

  /** Stops the node, and throws if it has logged a secret. */
  async stopAndKeepData(): Promise<void> {
    await this.node.stop();
    this.#leakDetector.check();
  }

  /** Stops the node and deletes its data directory. */
  async stop(): Promise<void> {
    await this.stopAndKeepData();
    rmSync(this.dataDir, { recursive: true, force: true });
  }
}

function createDefaultConfig(dataDir: string): NodeConfig {
  const flags = { id: 'n1', data: dataDir, cluster: 'n1=127.0.0.1:4319' };
  return readNodeConfig({ flags, environment: {}, readFile: () => '' }).config;
}
