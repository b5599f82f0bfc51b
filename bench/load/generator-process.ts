/**
 * The load generator. It runs in its own process, so that its CPU time is not attributed to the servers. It sends
 * prepared requests over keep-alive connections, and looks up acknowledged traces. generator.ts starts and controls it.
 */
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import { toError } from '../../src/common/errors.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { summarizeLatency } from '../harness/statistics.ts';
import type { GeneratorResponse, LoadSpec, LoadResult, LoadSetup, GeneratorRequest } from './load-messages.ts';
import { EtcdSender, QuorateSender, type Sender } from './sender.ts';

const maxOpenLoopInFlight = 2_000;
const maxAttempts = 20;

/** Accumulates the outcomes of all requests in one run. */
class RunStats {
  readonly lookupLatenciesMs: number[] = [];
  wrongLookupCount = 0;
  skippedCount = 0;
  readonly #ackLatenciesMs: number[] = [];
  readonly #rejected: Record<string, number> = {};
  readonly #retries: Record<string, number> = {};
  readonly #errors: Record<string, number> = {};
  readonly #startCpuUsage = process.cpuUsage();
  #ackedSpans = 0;
  #ackedBytes = 0;
  #spansBeforeDeadline = 0;
  #bytesBeforeDeadline = 0;

  /** Records an ack for a request scheduled at `startMs`. Acks after `endMs` do not count toward throughput. */
  recordAck(startMs: number, endMs: number, spans: number, bytes: number): void {
    const nowMs = performance.now();
    this.#ackLatenciesMs.push(nowMs - startMs);
    this.#ackedSpans += spans;
    this.#ackedBytes += bytes;
    if (nowMs > endMs) return;
    this.#spansBeforeDeadline += spans;
    this.#bytesBeforeDeadline += bytes;
  }

  recordRejection(status: string): void {
    this.#rejected[status] = (this.#rejected[status] ?? 0) + 1;
  }

  recordRetry(status: string): void {
    this.#retries[status] = (this.#retries[status] ?? 0) + 1;
  }

  recordError(reason: string): void {
    this.#errors[reason] = (this.#errors[reason] ?? 0) + 1;
  }

  toResult(seconds: number): LoadResult {
    const { user, system } = process.cpuUsage(this.#startCpuUsage);
    return {
      spansPerSecond: this.#spansBeforeDeadline / seconds,
      bytesPerSecond: this.#bytesBeforeDeadline / seconds,
      spansAcked: this.#ackedSpans,
      bytesAcked: this.#ackedBytes,
      ack: summarizeLatency(this.#ackLatenciesMs),
      lookup: summarizeLatency(this.lookupLatenciesMs),
      lookupsWrong: this.wrongLookupCount,
      refused: this.#rejected,
      retries: this.#retries,
      errors: this.#errors,
      skipped: this.skippedCount,
      generatorCores: (user + system) / 1e6 / seconds,
    };
  }
}

class LoadRunner {
  readonly sender: Sender;
  readonly #workload: OtlpWorkload;
  readonly #lookupSender: QuorateSender | undefined;
  readonly #nodeCount: number;
  readonly #ackedIndexes: number[] = [];
  #nextIndex = 0;

  constructor({ target, ...workloadOptions }: LoadSetup) {
    this.#workload = new OtlpWorkload({ ...workloadOptions, startMs: Date.now() });
    if (target.kind === 'etcd') {
      this.sender = new EtcdSender(this.#workload, target.leader);
      this.#nodeCount = 1;
    } else {
      this.sender = this.#lookupSender = new QuorateSender(this.#workload, target);
      this.#nodeCount = target.nodes.length;
    }
  }

  async run(spec: LoadSpec): Promise<LoadResult> {
    // Encode the fixed bodies before timing starts.
    if (spec.format !== undefined) this.sender.buildMessage(0, spec.format);
    const stats = new RunStats();
    const startedMs = performance.now();
    const endMs = startedMs + spec.seconds * 1_000;
    const tasks: Promise<void>[] = [];
    if (spec.ingest?.kind === 'closed') {
      for (let n = 0; n < spec.ingest.inFlight; n += 1) tasks.push(this.#sendUntil(endMs, n, spec, stats));
    } else if (spec.ingest !== undefined) {
      const requestsPerSecond = spec.ingest.bytesPerSecond / this.sender.bytesPerRequest;
      tasks.push(this.#sendAtRate(requestsPerSecond, startedMs, endMs, spec, stats));
    }
    for (let n = 0; n < (spec.lookupsInFlight ?? 0); n += 1) tasks.push(this.#lookUpUntil(endMs, n, spec, stats));
    await Promise.all(tasks);
    return stats.toResult(spec.seconds);
  }

  async #sendUntil(endMs: number, workerIndex: number, spec: LoadSpec, stats: RunStats): Promise<void> {
    while (performance.now() < endMs) await this.#send(workerIndex, performance.now(), endMs, spec, stats);
  }

  async #sendAtRate(
    requestsPerSecond: number,
    startedMs: number,
    endMs: number,
    spec: LoadSpec,
    stats: RunStats,
  ): Promise<void> {
    const isCoarse = spec.ingest?.kind === 'open' && spec.ingest.isCoarse === true;
    const inFlight = new Set<Promise<void>>();
    for (let n = 0; ; n += 1) {
      const dueMs = startedMs + (n * 1_000) / requestsPerSecond;
      if (dueMs >= endMs) break;
      if (isCoarse) await delay(Math.max(0, dueMs - performance.now()));
      else await waitUntil(dueMs);
      if (inFlight.size >= maxOpenLoopInFlight) {
        stats.skippedCount += 1;
        continue;
      }
      const request: Promise<void> = this.#send(n, dueMs, endMs, spec, stats).finally(() => inFlight.delete(request));
      inFlight.add(request);
    }
    await Promise.all(inFlight);
  }

  /** Sends one request, retrying on another node after a 503, a 429 or a connection error. */
  async #send(workerIndex: number, startMs: number, endMs: number, spec: LoadSpec, stats: RunStats): Promise<void> {
    const { format = 'protobuf', noRetry = false } = spec;
    const index = this.#nextIndex;
    this.#nextIndex += 1;
    const message = this.sender.buildMessage(index, format);
    for (let attempt = 0; attempt < maxAttempts; attempt += 1) {
      try {
        const response = await this.sender.send(message, format, this.#pickConnection(workerIndex + attempt, spec));
        if (response.status === 200) {
          // An empty response has no partial_success field, which means that every span was stored.
          if (response.body.length > 2) stats.recordError(`partial success: ${response.body.toString('latin1')}`);
          stats.recordAck(startMs, endMs, message.spans, message.otlpBytes);
          if (format === 'protobuf') this.#ackedIndexes.push(index);
          return;
        }
        if (response.status !== 503 && response.status !== 429) {
          stats.recordError(
            `an export failed with ${response.status}: ${response.body.toString('latin1').slice(0, 200)}`,
          );
          return;
        }
        if (noRetry) {
          stats.recordRejection(String(response.status));
          return;
        }
        stats.recordRetry(String(response.status));
        await delay(1_000 * Math.random());
      } catch (error) {
        stats.recordError(`export: ${toError(error).message}`);
        await delay(50);
      }
    }
    stats.recordError(`an export still failed after ${maxAttempts} attempts`);
  }

  async #lookUpUntil(endMs: number, readerIndex: number, spec: LoadSpec, stats: RunStats): Promise<void> {
    const { lookupPauseMs = 0 } = spec;
    for (let n = readerIndex; performance.now() < endMs; n += 1) {
      const index = this.#ackedIndexes[Math.floor(Math.random() * this.#ackedIndexes.length)];
      if (index === undefined || this.#lookupSender === undefined) {
        await delay(10);
        continue;
      }
      const { traceId, spanId } = this.#workload.ids(index, Math.floor(Math.random() * this.#workload.spansPerBatch));
      const startMs = performance.now();
      try {
        const response = await this.#lookupSender.lookUp(traceId, this.#pickConnection(n, spec));
        if (response.status === 200 && response.body.includes(spanId))
          stats.lookupLatenciesMs.push(performance.now() - startMs);
        else if (response.status === 200 || response.status === 404) stats.wrongLookupCount += 1;
        else
          stats.recordError(
            `a lookup failed with ${response.status}: ${response.body.toString('latin1').slice(0, 200)}`,
          );
      } catch (error) {
        stats.recordError(`lookup: ${toError(error).message}`);
      }
      if (lookupPauseMs > 0) await delay(lookupPauseMs);
    }
  }

  /** Maps `n` to a connection number, round-robin over the selected nodes. */
  #pickConnection(n: number, { nodeIndexes }: LoadSpec): number {
    const node = nodeIndexes?.[n % nodeIndexes.length];
    return nodeIndexes === undefined || node === undefined
      ? n
      : node + this.#nodeCount * Math.floor(n / nodeIndexes.length);
  }
}

/**
 * Waits until `dueMs`. Timers have millisecond resolution, which would inflate every latency, so the last 2 ms are
 * spent spinning on the event loop.
 */
async function waitUntil(dueMs: number): Promise<void> {
  for (let remainingMs = dueMs - performance.now(); remainingMs > 0; remainingMs = dueMs - performance.now()) {
    await (remainingMs > 2 ? delay(Math.floor(remainingMs) - 1) : nextTurn());
  }
}

function reply(message: GeneratorResponse): void {
  process.send?.(message);
}

let runner: LoadRunner | undefined;
process.on('disconnect', () => process.exit(1));
process.on('message', (message: GeneratorRequest) => {
  if (message.kind === 'setup') {
    runner?.sender.close();
    runner = new LoadRunner(message.setup);
    const { bytesPerSpan, bytesPerRequest } = runner.sender;
    reply({ kind: 'ready', bytesPerSpan, bytesPerRequest });
    return;
  }
  if (runner === undefined) throw new Error('the load generator received a run request before setup');
  void runner.run(message.spec).then((result) => reply({ kind: 'result', result }));
});
