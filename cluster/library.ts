/**
 * `import { startCluster } from 'quorate'`: real nodes for the tests of other projects. All that is exported here is public and
 * stays as it is.
 */
import { rmSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LocalCluster } from './local-cluster.ts';

export interface ClusterOptions {
  /** How many nodes; 1 by default. Take 3 to test what happens when one of them dies. */
  readonly nodes?: 1 | 3 | 5;
  /** Settings of every node, by the names of their variables: `{ QUORATE_RETENTION: '1h' }`. */
  readonly environment?: Readonly<Record<string, string>>;
  /** A folder that keeps the data. Without it, the data is deleted when the cluster stops. */
  readonly data?: string;
}

export interface ClusterNode {
  readonly id: string;
  /** The HTTP address: OTLP at `/v1/traces`, lookups at `/api/v1/traces/ID`, the web UI at `/ui/`. */
  readonly url: string;
  /** `HOST:PORT` of OTLP over gRPC. */
  readonly grpc: string;
  /** Ends the node at once, like `kill -9`. */
  kill(): Promise<void>;
  /** Starts a node that does not run, on its own data, and waits until it serves. */
  start(): Promise<void>;
}

export interface Cluster extends AsyncDisposable {
  /** The HTTP address of the first node. */
  readonly url: string;
  readonly nodes: readonly ClusterNode[];
  /** Variables that make any OpenTelemetry SDK send its traces to the first node, ten times a second, and nothing else. */
  readonly environment: Readonly<Record<string, string>>;
  /** Stops all nodes. `await using` does it, too, and so does the end of the process. */
  stop(): Promise<void>;
}

/** Starts nodes on free ports of 127.0.0.1. Resolves when all of them serve. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const data = options.data ?? (await mkdtemp(join(tmpdir(), 'quorate-')));
  const removeData = (): void => {
    process.off('exit', removeData);
    // A node that was killed a moment ago may still write.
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
  // The cluster has registered its own listener, which kills the nodes. A forgotten `stop` must not keep a test run from ending.
  process.on('exit', removeData);
  for (const node of cluster.nodes) node.hold(false);
  const nodes = cluster.nodes.map((node): ClusterNode => {
    const { id, http: url, grpc } = node;
    const start = async (): Promise<void> => {
      await (node.process === null ? node.start() : node.waitUntilReady());
      node.hold(false);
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
      // Otherwise the SDK sends them to port 4318, and waits at its end until somebody answers there.
      OTEL_METRICS_EXPORTER: 'none',
      OTEL_LOGS_EXPORTER: 'none',
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
