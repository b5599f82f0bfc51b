/**
 * Measures a large store: its size on disk, write amplification, warm and cold lookups of traces that are spread over
 * ten blocks, and restart time.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { formatCount } from '../../src/common/format.ts';
import { limits } from '../../src/common/limits.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { withClient, postExport } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { dropPageCache, readMemoryMiB, measureStoredBytes, readWrittenBytes } from '../harness/measure.ts';
import { summarizeLatency, type LatencyStats } from '../harness/statistics.ts';
import { peakLoad, spansPerBatch } from '../load/load-messages.ts';

export interface StorageResult {
  readonly spans: number;
  readonly otlpBytes: number;
  /** Stored bytes of each node, without ballast files. */
  readonly storedBytes: readonly number[];
  /** Bytes written by each node since the cluster was bootstrapped. */
  readonly writtenBytes: readonly number[];
  /** Memory of each node, once all nodes are idle. */
  readonly memoryMiB: readonly number[];
  /** Warm lookup latency, one entry per round. */
  readonly warm: readonly LatencyStats[];
  /** Cold lookup latency, one entry per round. Empty if the page cache cannot be dropped. */
  readonly cold: readonly LatencyStats[];
  readonly lookupsWrong: number;
  /** Number of terms that elapsed while the store was filled. Must be 0. */
  readonly elections: number;
  /** Time from process start to the first 200 from /readyz, one entry per round. */
  readonly restartMs: { readonly clean: readonly number[]; readonly killed: readonly number[] };
}

const lookupTraceSeed = 977;
const fillSeconds = 2;
const readyPollIntervalMs = 5;
const readyTimeoutMs = 120_000;
const stableForMs = 3_000;
const settleTimeoutMs = 60_000;
/** Duration of the load before a kill, which leaves the tail of the log out of the on-disk index. */
const tailSeconds = 2;

const fillSpec = { seconds: fillSeconds, ...peakLoad };

export async function measureStorage(context: SharedClusterContext): Promise<StorageResult> {
  const { quorate, rounds, seconds, spans: minSpans = 2_000_000 } = context;
  const { cluster } = quorate;
  await quorate.setBatchSize(spansPerBatch);
  const traces = new ScatteredTraces(lookupTraceSeed);
  const initialLeader = await quorate.getLeader();
  await fill(quorate, traces, minSpans);
  const elections = (await quorate.getLeader()).term - initialLeader.term;

  logProgress('waiting for disk usage to stabilize');
  const storedBytes = await waitForStableSizes(cluster.nodes.map(({ data }) => data));
  const { spans, otlpBytes } = quorate.acked;
  const writtenBytes = quorate.servers.map(({ pid }) => readWrittenBytes(pid));
  const memoryMiB = quorate.servers.map(({ pid }) => readMemoryMiB(pid));

  logProgress(`looking up traces spread over ${passCount} blocks, ${formatCount(spans)} spans stored`);
  const warm: LatencyStats[] = [];
  let lookupsWrong = 0;
  const measureLookups = async (selectedTraces: Iterable<ScatteredTrace>): Promise<LatencyStats> => {
    const clients = cluster.nodes.map(({ http }) => new HttpClient(http));
    const { latenciesMs, wrongCount } = await lookUp(selectedTraces, clients).finally(() => {
      for (const client of clients) client.close();
    });
    lookupsWrong += wrongCount;
    return summarizeLatency(latenciesMs);
  };
  // Warm the caches by looking up each of these traces once on every node.
  for (let n = 0; n < cluster.nodes.length; n += 1) await measureLookups(rotate(traces.pickFromEachGroup(0), n));
  for (let round = 0; round < rounds; round += 1)
    warm.push(await measureLookups(cycleForSeconds(seconds, traces.pickFromEachGroup(0))));

  const restartMs = { clean: [] as number[], killed: [] as number[] };
  const cold: LatencyStats[] = [];
  let canDropCache = true;
  for (let round = 0; round < rounds; round += 1) {
    const node = cluster.nodes[round % cluster.nodes.length] as LocalNode;
    logProgress(`round ${round + 1} of ${rounds}: restarting ${node.id} after a clean shutdown and after SIGKILL`);
    await node.stop();
    restartMs.clean.push(await measureTimeToReady(node));
    await quorate.runLoad({ seconds: tailSeconds, ...peakLoad });
    await node.kill('SIGKILL');
    restartMs.killed.push(await measureTimeToReady(node));
    if (!canDropCache) continue;
    logProgress(`round ${round + 1} of ${rounds}: cold lookups`);
    await Promise.all(cluster.nodes.map(async (member) => member.stop()));
    canDropCache = await dropPageCache();
    await cluster.startAll();
    // Trace 0 of each group has already been read, so use a different one.
    if (canDropCache) cold.push(await measureLookups(traces.pickFromEachGroup(round + 1)));
  }
  return { spans, otlpBytes, storedBytes, writtenBytes, memoryMiB, warm, cold, lookupsWrong, elections, restartMs };
}

/**
 * Fills the store until it has at least `spans` spans. The lookup traces are sent in ten passes, spread over that time.
 */
async function fill(quorate: QuorateUnderTest, traces: ScatteredTraces, spans: number): Promise<void> {
  const initialSpans = quorate.acked.spans;
  const storePass = () => withClient(quorate.cluster.node('n1').http, (client) => traces.storePass(client));
  for (let pass = 1; pass <= passCount; pass += 1) {
    const [, stored] = await Promise.all([quorate.runLoad(fillSpec), storePass()]);
    quorate.recordAcked(stored);
    while (quorate.acked.spans < initialSpans + ((spans - initialSpans) * pass) / passCount)
      await quorate.runLoad(fillSpec);
    logProgress(`${formatCount(quorate.acked.spans)} spans stored`);
  }
}

function rotate<T>(items: readonly T[], offset: number): T[] {
  return [...items.slice(offset), ...items.slice(0, offset)];
}

/** Cycles through the items for the given duration. */
function* cycleForSeconds<T>(seconds: number, items: readonly T[]): Generator<T> {
  const endMs = performance.now() + seconds * 1_000;
  for (;;) {
    for (const item of items) {
      if (performance.now() > endMs) return;
      yield item;
    }
  }
}

/** Starts the node and returns the milliseconds until it is ready. */
async function measureTimeToReady(node: LocalNode): Promise<number> {
  const startedMs = performance.now();
  node.spawn();
  while (!(await node.isReady())) {
    if (performance.now() - startedMs > readyTimeoutMs) throw new Error(`${node.id} was not ready after two minutes`);
    await delay(readyPollIntervalMs);
  }
  return performance.now() - startedMs;
}

/**
 * Returns the stored bytes of each directory, once the index has had time to flush and the sizes have been stable for
 * three seconds. Waits at most one minute.
 */
async function waitForStableSizes(directories: readonly string[]): Promise<number[]> {
  const measure = (): number[] =>
    directories.map((directory) => {
      const { total, ballast } = measureStoredBytes(directory);
      return total - ballast;
    });
  const earliestMs = performance.now() + limits.indexFlushMs + 1_000;
  const deadlineMs = performance.now() + settleTimeoutMs;
  let previous = measure();
  let stableSinceMs = performance.now();
  for (;;) {
    await delay(500);
    const current = measure();
    if (current.join() !== previous.join()) stableSinceMs = performance.now();
    previous = current;
    const isStable = performance.now() - stableSinceMs > stableForMs && performance.now() > earliestMs;
    if (isStable || performance.now() > deadlineMs) return current;
  }
}

// Each lookup trace arrives in ten exports, far apart, so that a lookup has to read ten blocks. Traces share exports
// within a group but not across groups, so the first lookup in a group never benefits from data that an earlier lookup
// cached.

const groupCount = 100;
const tracesPerGroup = 20;
/** Number of exports, and therefore blocks, per trace. */
const passCount = 10;
const spansPerPass = 2;
const timeoutMs = 15_000;
const maxAttempts = 20;

interface ScatteredTrace {
  readonly traceId: string;
  readonly spanIds: Buffer[];
}

class ScatteredTraces {
  readonly #workload: OtlpWorkload;
  readonly #groups: readonly (readonly ScatteredTrace[])[];
  #completedPasses = 0;

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.#workload = new OtlpWorkload({
      seed,
      batches: groupCount,
      spansPerBatch: tracesPerGroup * spansPerPass,
      startMs: Date.now(),
    });
    this.#groups = Array.from({ length: groupCount }, () =>
      Array.from({ length: tracesPerGroup }, () => ({ traceId: random.bytes(16).toString('hex'), spanIds: [] })),
    );
  }

  /** Sends the next spans of every trace, one group at a time. Returns the acknowledged totals. */
  async storePass(client: HttpClient): Promise<{ spans: number; otlpBytes: number }> {
    const acked = { spans: 0, otlpBytes: 0 };
    for (const [groupIndex, group] of this.#groups.entries()) {
      const index = this.#completedPasses * groupCount + groupIndex;
      const body = this.#workload.body(index);
      const { spanCount, spans } = walkExportSync(body, limits);
      for (const [span, offset] of spans.traceIdOffset.subarray(0, spanCount).entries()) {
        const trace = group[Math.floor(span / spansPerPass)] as ScatteredTrace;
        body.write(trace.traceId, offset, 'hex');
        trace.spanIds.push(this.#workload.ids(index, span).spanId);
      }
      await sendWithRetry(client, body);
      acked.spans += this.#workload.spansPerBatch;
      acked.otlpBytes += body.length;
    }
    this.#completedPasses += 1;
    return acked;
  }

  /** Returns the trace at `traceIndex` of every group. */
  pickFromEachGroup(traceIndex: number): ScatteredTrace[] {
    return this.#groups.map((group) => group[traceIndex % tracesPerGroup] as ScatteredTrace);
  }
}

/** Looks up traces serially, round-robin over the clients. Returns the latencies and the number of wrong responses. */
async function lookUp(
  traces: Iterable<ScatteredTrace>,
  clients: readonly HttpClient[],
): Promise<{ latenciesMs: number[]; wrongCount: number }> {
  const latenciesMs: number[] = [];
  let wrongCount = 0;
  for (const { traceId, spanIds } of traces) {
    const client = clients[latenciesMs.length % clients.length] as HttpClient;
    const startedMs = performance.now();
    const headers = { accept: 'application/x-protobuf' };
    const { status, body } = await client.send({ path: `/api/v1/traces/${traceId}`, headers, timeoutMs });
    latenciesMs.push(performance.now() - startedMs);
    if (status !== 200 || !spanIds.every((id) => body.includes(id))) wrongCount += 1;
  }
  return { latenciesMs, wrongCount };
}

async function sendWithRetry(client: HttpClient, body: Buffer): Promise<void> {
  for (let attempt = 0; attempt < maxAttempts; attempt += 1) {
    if ((await postExport(client, body, timeoutMs)) === 200) return;
  }
  throw new Error(`an export of the lookup traces was rejected ${maxAttempts} times`);
}
