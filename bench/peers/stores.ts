/** The stores that the peers, day and fleet benchmarks compare. Each is a single process that listens on loopback. */
import { type ChildProcess, spawn } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { hourMs } from '../../src/common/units.ts';
import { fetchMetric } from '../../test/support/metrics.ts';
import { fetchPackingStatus, packLog } from '../../test/support/node-packing.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { requestTimeoutMs, runWorkers, sendChecked, withClient } from '../harness/clients.ts';
import { getPid, readCpuUs, startCpuMeter } from '../harness/measure.ts';
import type { Dialect } from './query-cases.ts';

export const storeNames = ['Quorate', 'baseline', 'VictoriaTraces'] as const;
export type StoreName = (typeof storeNames)[number];

export interface OtlpExport {
  readonly signal: 'traces' | 'logs';
  readonly body: Buffer;
  /** Requires a node with `--tenant-header`. */
  readonly tenant?: string;
}

export interface Store {
  readonly name: StoreName;
  readonly dialect: Dialect;
  readonly url: string;
  readonly pid: number;
  readonly program: string;
  /** The data directory. */
  readonly data: string;
  start(): Promise<void>;
  stop(): Promise<void>;
  /** Resolves once the store has acknowledged the exports. */
  send(exports: IterableIterator<OtlpExport>): Promise<void>;
  /** Sends the exports, and resolves once the background work that they cause has ended. */
  load(exports: IterableIterator<OtlpExport>): Promise<void>;
  /** Brings the remaining spans into their final format. Returns the CPU time that this took, in microseconds. */
  finishLoading(): Promise<number>;
}

export const tenantHeader = 'x-scope-orgid';

const exportsInFlight = 16;
/** Longer than the polling intervals of background work. */
const idleWindowMs = 1_500;
/** Long enough for work that a node starts only once it is idle. */
const minQuietMs = 10_000;
const maxIdleCores = 0.06;
/** A version that lacks one of these metrics has no such backlog. */
const indexBacklogMetrics = ['quorate_run_index_pending_packs', 'quorate_edge_tables_pending'];

/** Formats the end of a range for VictoriaTraces, where it is inclusive. */
export const formatLastNs = (toMs: number): string => new Date(toMs - 1).toISOString().replace('Z', '999999Z');

export function* toTraceExports(bodies: Iterable<Buffer>): Generator<OtlpExport, void, void> {
  for (const body of bodies) yield { signal: 'traces', body };
}

async function sendExports(url: string, basePath: string, exports: IterableIterator<OtlpExport>): Promise<void> {
  await withClient(url, (client) => {
    const send = async ({ signal, body, tenant }: OtlpExport): Promise<boolean> => {
      const headers = {
        'content-type': 'application/x-protobuf',
        ...(tenant !== undefined && { [tenantHeader]: tenant }),
      };
      const path = `${basePath}/${signal}`;
      const response = await client.send({ method: 'POST', path, headers, body, timeoutMs: requestTimeoutMs });
      if (response.status === 200 || response.status === 503) return response.status === 200;
      throw new Error(`an export returned ${response.status}: ${String(response.body)}`);
    };
    return runWorkers(exportsInFlight, exports, (request) =>
      eventually('an acknowledgment', () => send(request), { intervalMs: 100 }),
    );
  });
}

/** Resolves once the process uses almost no CPU time. */
export const waitUntilIdle = (store: Pick<Store, 'name' | 'pid'>): Promise<void> =>
  waitUntilIdleFor(store, idleWindowMs);

/** Resolves once the process has used almost no CPU time in each window of the last `minIdleMs`. */
async function waitUntilIdleFor(store: Pick<Store, 'name' | 'pid'>, minIdleMs: number): Promise<void> {
  let idleMs = 0;
  const isIdle = async (): Promise<boolean> => {
    const readUsedUs = startCpuMeter([store.pid]);
    await delay(idleWindowMs);
    idleMs = readUsedUs() <= maxIdleCores * idleWindowMs * 1_000 ? idleMs + idleWindowMs : 0;
    return idleMs >= minIdleMs;
  };
  await eventually(`${store.name} to become idle`, isIdle, { timeoutMs: hourMs, intervalMs: 0 });
}

/** Resolves once the store has been idle for ten seconds, and has no indexing backlog. */
export async function waitUntilQuiet(store: Store): Promise<void> {
  if (store instanceof QuorateStore) await store.waitUntilSettled(minQuietMs);
  else await waitUntilIdleFor(store, minQuietMs);
}

export class QuorateStore implements Store {
  readonly name: StoreName;
  readonly dialect = 'quorate';
  readonly #node: LocalNode;

  private constructor(name: StoreName, node: LocalNode) {
    this.name = name;
    this.#node = node;
  }

  /** Does not start the node. If `packAfter` is null, the node uses its default. */
  static async prepare(
    name: StoreName,
    program: string,
    data: string,
    packAfter: string | null,
    settings: Readonly<Record<string, string>> = {},
  ) {
    // The scrub would add its CPU time to every measurement.
    const environment = {
      QUORATE_SCRUB_BYTES_PER_SECOND: '0',
      ...(packAfter && { QUORATE_PACK_AFTER: packAfter }),
      ...settings,
    };
    const node = (await LocalCluster.prepare({ nodes: 1, data, environment })).node('n1');
    node.program = program;
    return new QuorateStore(name, node);
  }

  get url(): string {
    return this.#node.http;
  }

  get pid(): number {
    return getPid(this.#node);
  }

  /** The `HOST:PORT` address for gRPC. */
  get grpc(): string {
    return this.#node.grpc;
  }

  get program(): string {
    return this.#node.program;
  }

  get data(): string {
    return this.#node.data;
  }

  /** Adds environment variables for the next start. */
  configure(settings: Readonly<Record<string, string>>): void {
    this.#node.environment = { ...this.#node.environment, ...settings };
  }

  start(): Promise<void> {
    return this.#node.start();
  }

  async stop(): Promise<void> {
    await this.#node.stop();
  }

  send(exports: IterableIterator<OtlpExport>): Promise<void> {
    return sendExports(this.url, '/v1', exports);
  }

  async load(exports: IterableIterator<OtlpExport>): Promise<void> {
    await this.send(exports);
    await waitUntilIdle(this);
  }

  /** The newest entries are packed only after a restart, so the cost is the difference from a start without them. */
  async finishLoading(): Promise<number> {
    await packLog(this.#node, hourMs);
    await this.waitUntilSettled();
    const withPackingUs = readCpuUs(this.pid);
    await this.stop();
    await this.start();
    await waitUntilIdle(this);
    return Math.max(0, withPackingUs - readCpuUs(this.pid));
  }

  /** Restarts the node with one small column cache, which one full-text search fills. */
  async shrinkColumnCache(): Promise<void> {
    await this.stop();
    this.configure({ QUORATE_COLUMN_CACHE: '8MiB', QUORATE_WORKERS: '1' });
    await this.start();
    await this.waitUntilSettled();
  }

  /** Resolves once the node has been idle for `minIdleMs`, and has indexed all of its packs. */
  async waitUntilSettled(minIdleMs = idleWindowMs): Promise<void> {
    const isSettled = async (): Promise<boolean> => {
      await waitUntilIdleFor(this, minIdleMs);
      const backlogs = await Promise.all(indexBacklogMetrics.map((metric) => fetchMetric(this.url, metric)));
      return backlogs.every((packCount) => packCount === 0);
    };
    await eventually(`${this.name} to index its packs`, isSettled, { timeoutMs: hourMs, intervalMs: 0 });
  }

  async fetchPackedBytes(): Promise<number> {
    return (await fetchPackingStatus(this.#node)).bytes;
  }

  async hasPacks(): Promise<boolean> {
    return (await fetchPackingStatus(this.#node)).packCount > 0;
  }
}

export class VictoriaTracesStore implements Store {
  readonly name = 'VictoriaTraces';
  readonly dialect = 'victoriaTraces';
  readonly program: string;
  readonly data: string;
  #address = '';
  #process: ChildProcess | null = null;
  #exited: Promise<unknown> = Promise.resolve();

  constructor(program: string, data: string) {
    this.program = program;
    this.data = data;
    process.once('exit', () => this.#process?.kill('SIGKILL'));
  }

  get url(): string {
    return `http://${this.#address}`;
  }

  get pid(): number {
    return getPid({ id: this.name, process: this.#process });
  }

  async start(): Promise<void> {
    this.#address = `127.0.0.1:${await allocatePort()}`;
    const flags = [`-httpListenAddr=${this.#address}`, `-storageDataPath=${this.data}`, '-loggerLevel=ERROR'];
    const child = spawn(this.program, flags, { stdio: ['ignore', 'ignore', 'inherit'] });
    this.#process = child;
    this.#exited = new Promise((resolve) => child.on('error', resolve).on('close', resolve));
    void this.#exited.then(() => (this.#process = null));
    const isReadyOrGone = async (): Promise<boolean> =>
      this.#process === null ||
      this.#request('GET', '/health').then(
        () => true,
        () => false,
      );
    await eventually(`${this.name} to start`, isReadyOrGone, { intervalMs: 50 });
    if (child.pid === undefined || child.exitCode !== null)
      throw new Error(`${this.program} did not start: ${String(await this.#exited)}`);
  }

  async stop(): Promise<void> {
    this.#process?.kill('SIGTERM');
    await this.#exited;
  }

  send(exports: IterableIterator<OtlpExport>): Promise<void> {
    return sendExports(this.url, '/insert/opentelemetry/v1', exports);
  }

  async load(exports: IterableIterator<OtlpExport>): Promise<void> {
    await this.send(exports);
    await this.#request('POST', '/internal/force_flush');
    await waitUntilIdle(this);
  }

  async finishLoading(): Promise<number> {
    return 0;
  }

  #request(method: 'GET' | 'POST', path: string): Promise<unknown> {
    return withClient(this.url, (client) => sendChecked(client, { method, path }));
  }
}
