/**
 * `import { startCluster } from 'quorate'`: runs real nodes for the tests of other projects. Everything that this file
 * exports is public, stable API.
 */
import { rmSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LocalCluster } from './local-cluster.ts';

export interface ClusterOptions {
  /** The number of nodes, 1 by default. Use 3 to test the failure of a node. */
  readonly nodes?: 1 | 3 | 5;
  /** Settings for every node, as environment variables: `{ QUORATE_RETENTION: '1h' }`. */
  readonly environment?: Readonly<Record<string, string>>;
  /** A directory in which to keep the data. By default, the data is deleted when the cluster stops. */
  readonly data?: string;
}

export interface ClusterNode {
  readonly id: string;
  /** The base URL: OTLP is at `/v1/traces`, lookups are at `/api/v1/traces/ID`, and the web UI is at `/ui/`. */
  readonly url: string;
  /** The `HOST:PORT` address for OTLP/gRPC. */
  readonly grpc: string;
  /** Kills the node immediately, like `kill -9`. */
  kill(): Promise<void>;
  /** Restarts a stopped node with its existing data, and waits until it is ready. */
  start(): Promise<void>;
}

export interface Cluster extends AsyncDisposable {
  /** The base URL of the first node. */
  readonly url: string;
  readonly nodes: readonly ClusterNode[];
  /**
   * Variables that make any OpenTelemetry SDK export its traces and logs to the first node every 100 ms, and disable
   * its metrics.
   */
  readonly environment: Readonly<Record<string, string>>;
  /** Stops all nodes. This also happens at the end of an `await using` scope, and when the process exits. */
  stop(): Promise<void>;
}

/** Starts nodes on free ports of 127.0.0.1. Resolves when all of them are ready. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const data = options.data ?? (await mkdtemp(join(tmpdir(), 'quorate-')));
  const removeData = (): void => {
    process.off('exit', removeData);
    // Retry, because a node that was just killed may still be writing.
    if (options.data === undefined) rmSync(data, { recursive: true, force: true, maxRetries: 5 });
  };
  const cluster = await LocalCluster.start({
    data,
    nodes: options.nodes ?? 1,
    // The application's NODE_OPTIONS often load its instrumentation, which would then trace the nodes.
    environment: { QUORATE_LOG_LEVEL: 'warn', NODE_OPTIONS: '', ...options.environment },
  }).catch((error: unknown) => {
    removeData();
    throw error;
  });
  // This runs after the cluster's own exit listener, which kills the nodes. The nodes are unreferenced, so that a
  // missing `stop` does not keep a test run alive.
  process.on('exit', removeData);
  for (const node of cluster.nodes) node.setReferenced(false);
  const nodes = cluster.nodes.map((node): ClusterNode => {
    const { id, http: url, grpc } = node;
    const start = async (): Promise<void> => {
      await (node.process === null ? node.start() : node.waitUntilReady());
      node.setReferenced(false);
    };
    return { id, url, grpc, kill: async () => node.kill(), start };
  });
  const url = nodes[0]?.url ?? '';
  const stop = async (): Promise<void> => {
    await cluster.stop();
    removeData();
  };
  return {
    url,
    nodes,
    environment: {
      OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: `${url}/v1/traces`,
      OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'http/protobuf',
      OTEL_BSP_SCHEDULE_DELAY: '100',
      OTEL_EXPORTER_OTLP_LOGS_ENDPOINT: `${url}/v1/logs`,
      OTEL_EXPORTER_OTLP_LOGS_PROTOCOL: 'http/protobuf',
      OTEL_BLRP_SCHEDULE_DELAY: '100',
      // Otherwise the SDK exports metrics to port 4318, and blocks on that port at shutdown.
      OTEL_METRICS_EXPORTER: 'none',
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
