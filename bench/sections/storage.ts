/**
 * Measures a store with many spans: its size on disk, the bytes written for it, lookups of traces in ten blocks, warm
 * and cold, and how long a node takes to restart.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalNode } from '../../cluster/local-node.ts';
import { limits } from '../../src/common/limits.ts';
import { walkExport } from '../../src/otlp/walk.ts';
import { HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { dropPageCache, readMemoryMiB, measureStoredBytes, readWrittenBytes } from '../harness/measure.ts';
import type { RunOptions } from '../harness/phases.ts';
import { summarizeLatency, type LatencyStats } from '../harness/statistics.ts';
import { peakLoad, spansPerBatch } from '../load/load-messages.ts';
import { postExport } from '../load/sender.ts';

export interface StorageOptions extends RunOptions {
  /** At least this many spans are stored before the first lookup. */
  readonly spans: number;
}

export interface StorageResult {
  readonly spans: number;
  readonly otlpBytes: number;
  /** Stored bytes of each node, without ballast files. */
  readonly storedBytes: readonly number[];
  /** Bytes written by each node since the cluster was founded. */
  readonly writtenBytes: readonly number[];
  /** Memory of each node, after all nodes had settled. */
  readonly memoryMiB: readonly number[];
  /** Once a round. */
  readonly warm: readonly LatencyStats[];
  /** Once a round; empty when the page cache cannot be dropped. */
  readonly cold: readonly LatencyStats[];
  readonly lookupsWrong: number;
  /** Changes of the leader while the store was filled. Must be 0. */
  readonly elections: number;
  /** Time from the start of the process to its first 200 on /readyz, once a round. */
  readonly restartMs: { readonly clean: readonly number[]; readonly killed: readonly number[] };
}

const spreadSeed = 977;
const fillSeconds = 2;
const readyPollMs = 5;
const readyPatienceMs = 120_000;
const settledForMs = 3_000;
const settlePatienceMs = 60_000;
/** Load before a kill, so that the end of the log is not yet in the index on disk. */
const tailSeconds = 2;

const order = { seconds: fillSeconds, ...peakLoad };

export async function measureStorage(quorate: QuorateUnderTest, options: StorageOptions): Promise<StorageResult> {
  const { rounds, seconds } = options;
  const { cluster } = quorate;
  await quorate.setBatchSize(spansPerBatch);
  const traces = new SpreadTraces(spreadSeed);
  const first = await quorate.getLeader();
  await fill(quorate, traces, options);
  const elections = (await quorate.getLeader()).term - first.term;

  logProgress('waiting until the stored bytes settle');
  const stored = await settled(cluster.nodes.map(({ data }) => data));
  const { spans, otlpBytes } = quorate.acked;
  const written = quorate.servers.map(({ pid }) => readWrittenBytes(pid));
  const memory = quorate.servers.map(({ pid }) => readMemoryMiB(pid));

  logProgress(`lookups of traces over ${passes} blocks, ${spans.toLocaleString('en')} spans stored`);
  const warm: LatencyStats[] = [];
  let lookupsWrong = 0;
  const look = async (chosen: Iterable<SpreadTrace>): Promise<LatencyStats> => {
    const clients = cluster.nodes.map(({ http }) => new HttpClient(http));
    const { latenciesMs, wrong } = await lookUp(chosen, clients).finally(() => {
      for (const client of clients) client.close();
    });
    lookupsWrong += wrong;
    return summarizeLatency(latenciesMs);
  };
  // First each node looks up each of these traces once, to warm its caches.
  for (let n = 0; n < cluster.nodes.length; n += 1) await look(rotated(traces.oneOfEachGroup(0), n));
  for (let round = 0; round < rounds; round += 1) warm.push(await look(forSeconds(seconds, traces.oneOfEachGroup(0))));

  const restartMs = { clean: [] as number[], killed: [] as number[] };
  const cold: LatencyStats[] = [];
  let mayDrop = true;
  for (let round = 0; round < rounds; round += 1) {
    const node = cluster.nodes[round % cluster.nodes.length] as LocalNode;
    logProgress(`round ${round + 1} of ${rounds}: ${node.id} stopped and started, killed and started`);
    await node.stop();
    restartMs.clean.push(await timeToReady(node));
    await quorate.load({ ...order, seconds: tailSeconds });
    await node.kill('SIGKILL');
    restartMs.killed.push(await timeToReady(node));
    if (!mayDrop) continue;
    logProgress(`round ${round + 1} of ${rounds}: cold lookups`);
    await Promise.all(cluster.nodes.map(async (each) => each.stop()));
    mayDrop = await dropPageCache();
    await cluster.startAll();
    // Trace 0 of each group was read before, so these lookups use other traces.
    if (mayDrop) cold.push(await look(traces.oneOfEachGroup(round + 1)));
  }
  return {
    spans,
    otlpBytes,
    storedBytes: stored,
    writtenBytes: written,
    memoryMiB: memory,
    warm,
    cold,
    lookupsWrong,
    elections,
    restartMs,
  };
}

/** Sends spans until enough are stored. The traces for the lookups arrive at ten moments during that time. */
async function fill(quorate: QuorateUnderTest, traces: SpreadTraces, { spans }: StorageOptions): Promise<void> {
  const already = quorate.acked.spans;
  const [first] = quorate.cluster.nodes;
  for (let pass = 1; pass <= passes; pass += 1) {
    const [, stored] = await Promise.all([quorate.load(order), traces.storePass(first?.http ?? '')]);
    quorate.recordAcked(stored);
    while (quorate.acked.spans < already + ((spans - already) * pass) / passes) await quorate.load(order);
    logProgress(`${quorate.acked.spans.toLocaleString('en')} spans stored`);
  }
}

function rotated<T>(items: readonly T[], by: number): T[] {
  return [...items.slice(by), ...items.slice(0, by)];
}

/** Repeats the items until the time is up. */
function* forSeconds<T>(seconds: number, items: readonly T[]): Generator<T> {
  const endMs = performance.now() + seconds * 1_000;
  for (;;) {
    for (const item of items) {
      if (performance.now() > endMs) return;
      yield item;
    }
  }
}

/** Starts the node and polls until it serves. Resolves with the time in ms. */
async function timeToReady(node: LocalNode): Promise<number> {
  const startedMs = performance.now();
  node.spawn();
  while (!(await node.isReady())) {
    if (performance.now() - startedMs > readyPatienceMs) throw new Error(`${node.id} was not ready after two minutes`);
    await delay(readyPollMs);
  }
  return performance.now() - startedMs;
}

/**
 * The stored bytes of each directory, when the index had time to be flushed and nothing has changed for three seconds.
 * Waits at most a minute.
 */
async function settled(directories: readonly string[]): Promise<number[]> {
  const measure = (): number[] =>
    directories.map((directory) => {
      const { all, ballast } = measureStoredBytes(directory);
      return all - ballast;
    });
  const earliestMs = performance.now() + limits.indexFlushMs + 1_000;
  const latestMs = performance.now() + settlePatienceMs;
  let before = measure();
  let quietSince = performance.now();
  for (;;) {
    await delay(500);
    const now = measure();
    if (now.join() !== before.join()) quietSince = performance.now();
    before = now;
    const quiet = performance.now() - quietSince > settledForMs && performance.now() > earliestMs;
    if (quiet || performance.now() > latestMs) return now;
  }
}

// Traces that arrive in ten exports each, far apart, so that a lookup has to read ten blocks. The traces are in groups.
// Traces of one group share exports, and groups do not. So the first lookup in a group finds no data that an earlier
// lookup has left in a cache.

const groups = 100;
const tracesPerGroup = 20;
/** Exports of each trace, and so also its blocks. */
const passes = 10;
const spansPerPass = 2;
const timeoutMs = 15_000;
const attemptsMax = 20;

interface SpreadTrace {
  readonly traceId: string;
  readonly spanIds: Buffer[];
}

class SpreadTraces {
  readonly #workload: OtlpWorkload;
  readonly #groups: readonly (readonly SpreadTrace[])[];
  #passes = 0;

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.#workload = new OtlpWorkload({
      seed,
      batches: groups,
      spansPerBatch: tracesPerGroup * spansPerPass,
      startMs: Date.now(),
    });
    this.#groups = Array.from({ length: groups }, () =>
      Array.from({ length: tracesPerGroup }, () => ({ traceId: random.bytes(16).toString('hex'), spanIds: [] })),
    );
  }

  /** Sends the next spans of every trace, one group after another. Resolves with what was acknowledged. */
  async storePass(url: string): Promise<{ spans: number; otlpBytes: number }> {
    const client = new HttpClient(url);
    const acked = { spans: 0, otlpBytes: 0 };
    try {
      for (const [at, group] of this.#groups.entries()) {
        const index = this.#passes * groups + at;
        const body = this.#workload.body(index);
        const { spanCount, spans } = walkExport(body, limits);
        for (const [span, offset] of spans.traceIdAt.subarray(0, spanCount).entries()) {
          const trace = group[Math.floor(span / spansPerPass)] as SpreadTrace;
          body.write(trace.traceId, offset, 'hex');
          trace.spanIds.push(this.#workload.ids(index, span).spanId);
        }
        await send(client, body);
        acked.spans += this.#workload.spansPerBatch;
        acked.otlpBytes += body.length;
      }
    } finally {
      client.close();
    }
    this.#passes += 1;
    return acked;
  }

  /** Trace `nth` of every group. */
  oneOfEachGroup(nth: number): SpreadTrace[] {
    return this.#groups.map((group) => group[nth % tracesPerGroup] as SpreadTrace);
  }
}

/**
 * Looks up traces one at a time, through each client in turn. Resolves with the latencies in ms, and with the number of
 * answers that lacked a span.
 */
async function lookUp(
  traces: Iterable<SpreadTrace>,
  clients: readonly HttpClient[],
): Promise<{ latenciesMs: number[]; wrong: number }> {
  const latenciesMs: number[] = [];
  let wrong = 0;
  for (const { traceId, spanIds } of traces) {
    const client = clients[latenciesMs.length % clients.length] as HttpClient;
    const sinceMs = performance.now();
    const headers = { accept: 'application/x-protobuf' };
    const { status, body } = await client.send({ path: `/api/v1/traces/${traceId}`, headers, timeoutMs });
    latenciesMs.push(performance.now() - sinceMs);
    if (status !== 200 || !spanIds.every((id) => body.includes(id))) wrong += 1;
  }
  return { latenciesMs, wrong };
}

async function send(client: HttpClient, body: Buffer): Promise<void> {
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    if ((await postExport(client, body, timeoutMs)) === 200) return;
  }
  throw new Error(`an export of the traces to look up was refused ${attemptsMax} times`);
}
