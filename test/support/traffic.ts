/**
 * Runs concurrent writers and readers against all nodes of a cluster, and records their operations. They are unaware of
 * injected faults: a refused connection, a 503 and a timeout are ordinary outcomes.
 */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { restoreExpiredSpans } from './expiry.ts';
import { checkHistory, HistoryRecorder } from './history.ts';
import type { HistoryCounts } from './history.ts';
import { createSmallExport } from './otlp-workload.ts';
import { eventually } from './quorate-client.ts';
import type { LookupResult, QuorateClient } from './quorate-client.ts';
import { SeededRandom } from './seeded-random.ts';

/** The number of traces in use at a time. Each is replaced after `exportsPerTrace` exports. */
const activeTraceCount = 6;
const exportsPerTrace = 30;
/**
 * The number of exports per trace if retention is enabled. It is large enough for a trace to expire in several steps,
 * and small enough for the trace to fit on one page.
 */
const exportsPerExpiringTrace = 200;
const writersPerNode = 2;
const readersPerNode = 2;
const clientTimeoutMs = 3_000;

/** The nodes to write to and read from. */
export interface TrafficTarget {
  readonly ids: readonly string[];
  readonly clients: readonly QuorateClient[];
}

interface TrafficTrace {
  readonly id: string;
  readonly createdMs: number;
  exportCount: number;
}

export interface TrafficOptions {
  /** The longest pause of a client between two operations. */
  readonly maxDelayMs?: number;
  /**
   * The retention period of the nodes. If set, traces are longer, and half of the reads target a trace that is
   * currently expiring. Missing spans must be older than this period, and the response must report the expiry.
   */
  readonly retentionMs?: number;
}

export class TrafficGenerator {
  readonly recorder = new HistoryRecorder(() => performance.now());
  readonly #cluster: TrafficTarget;
  readonly #maxDelayMs: number;
  readonly #random: SeededRandom;
  readonly #activeTraces: TrafficTrace[] = [];
  readonly #traces: TrafficTrace[] = [];
  readonly #retentionMs: number;
  readonly #readErrors: string[] = [];
  readonly #acksByNode = new Map<string, number>();
  #workers: Promise<void>[] = [];
  #isStopped = false;

  constructor(cluster: TrafficTarget, seed: number, { retentionMs = Infinity, maxDelayMs = 8 }: TrafficOptions = {}) {
    this.#maxDelayMs = maxDelayMs;
    this.#cluster = cluster;
    this.#retentionMs = retentionMs;
    this.#random = new SeededRandom(seed);
  }

  /** Starts all writers and readers. */
  start(): void {
    this.#isStopped = false;
    this.#workers = [];
    for (const client of this.#cluster.clients) this.addNode(client);
  }

  /** Starts writers and readers for another node. They stop automatically when the node is retired. */
  addNode(client: QuorateClient): void {
    this.#workers.push(
      ...Array.from({ length: writersPerNode }, async (_, n) =>
        this.#runWriter(`writer ${n} through ${client.id}`, client),
      ),
      ...Array.from({ length: readersPerNode }, async (_, n) => this.#runReader(`reader ${n} of ${client.id}`, client)),
    );
  }

  #shouldContinue({ id }: QuorateClient): boolean {
    return !this.#isStopped && this.#cluster.ids.includes(id);
  }

  /** The error messages of all failed reads so far. */
  get readErrors(): readonly string[] {
    return this.#readErrors;
  }

  /** Returns the number of exports that the nodes `ids` have acknowledged. */
  countAcks(ids: readonly string[] = this.#cluster.ids): number {
    return ids.reduce((sum, id) => sum + (this.#acksByNode.get(id) ?? 0), 0);
  }

  /**
   * Waits until the nodes `ids` have acknowledged `count` more exports, which shows that the cluster is making
   * progress.
   */
  async waitForAcks(count: number, ids: readonly string[] = this.#cluster.ids): Promise<void> {
    const targetCount = this.countAcks(ids) + count;
    await eventually(`${count} more acks through ${ids.join(', ')}`, async () => this.countAcks(ids) >= targetCount);
  }

  /** Stops the clients and waits for the operations in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#workers);
  }

  /**
   * Stops the clients, reads every trace through each of the nodes `ids`, and checks the history. The nodes must be up.
   * If the history is not linearizable, throws with the explanation and the path of the saved history.
   */
  async finish(ids: readonly string[] = this.#cluster.ids): Promise<HistoryCounts> {
    await this.readAll(ids);
    return this.check();
  }

  /** Like `finish`, but without the check. */
  async readAll(ids: readonly string[] = this.#cluster.ids): Promise<void> {
    await this.stop();
    const clients = this.#cluster.clients.filter(({ id }) => ids.includes(id));
    await Promise.all(
      clients.map(async (client) => {
        for (const { id } of this.#traces) {
          const read = this.recorder.read(`last reader of ${client.id}`, id, 'linearizable');
          // A node that has just started may return 503, but a healthy cluster must eventually respond.
          const tryLookUp = async (): Promise<LookupResult | undefined> => client.lookUp(id).catch(() => undefined);
          const { spanIds, expired } = await eventually(`a response from ${client.id}`, tryLookUp);
          read.complete(spanIds, expired);
        }
      }),
    );
  }

  /** Checks the history recorded so far. */
  check(): HistoryCounts {
    const history = restoreExpiredSpans(this.recorder.history(), this.#retentionMs);
    const verdict = checkHistory(history);
    if (verdict.ok) return verdict;
    const path = join(mkdtempSync(join(tmpdir(), 'quorate-history-')), 'history.json');
    writeFileSync(path, JSON.stringify({ verdict, history }, null, 1));
    throw new Error(`${verdict.explanation}\n(the whole history: ${path})`);
  }

  async #runWriter(name: string, client: QuorateClient): Promise<void> {
    while (this.#shouldContinue(client)) {
      const trace = this.#pickTrace();
      const request = createSmallExport(this.#random, { spans: this.#random.between(1, 3), traceId: trace.id });
      trace.exportCount += 1;
      // A retry may go to any node, as in real applications. The spans must not be duplicated.
      let target = client;
      for (let attempt = 0; attempt < 3 && !this.#isStopped; attempt += 1) {
        const adds = request.spanIds.map((id) => this.recorder.add(name, trace.id, id));
        const { outcome } = await target.export(request.body, clientTimeoutMs);
        for (const add of adds) add.finish(outcome);
        if (outcome === 'ok') {
          this.#acksByNode.set(target.id, (this.#acksByNode.get(target.id) ?? 0) + 1);
          break;
        }
        await delay(this.#random.below(40));
        if (outcome === 'unknown') target = this.#random.pick(this.#cluster.clients);
      }
      await delay(this.#random.below(this.#maxDelayMs));
    }
  }

  async #runReader(name: string, client: QuorateClient): Promise<void> {
    while (this.#shouldContinue(client)) {
      const trace = this.#pickTraceToRead().id;
      const consistency = this.#random.below(5) === 0 ? 'stale' : 'linearizable';
      const read = this.recorder.read(name, trace, consistency);
      try {
        const { spanIds, expired } = await client.lookUp(trace, consistency, clientTimeoutMs);
        read.complete(spanIds, expired);
      } catch (error) {
        // A failed read is not part of the history.
        this.#readErrors.push(error instanceof Error ? error.message : String(error));
        await delay(this.#random.below(40));
      }
      await delay(this.#random.below(this.#maxDelayMs));
    }
  }

  /** Usually picks a trace that is being written, and sometimes an old or expiring one. */
  #pickTraceToRead(): TrafficTrace {
    if (Number.isFinite(this.#retentionMs) && this.#random.below(2) === 0) {
      const nowMs = performance.now();
      const expiringTraces = this.#traces.filter(({ createdMs }) => {
        const ageMs = nowMs - createdMs;
        return ageMs > this.#retentionMs && ageMs < 2 * this.#retentionMs;
      });
      if (expiringTraces.length > 0) return this.#random.pick(expiringTraces);
    }
    const shouldPickOld = this.#random.below(8) === 0 && this.#traces.length > 0;
    return shouldPickOld ? this.#random.pick(this.#traces) : this.#pickTrace();
  }

  #pickTrace(): TrafficTrace {
    const slot = this.#random.below(activeTraceCount);
    const activeTrace = this.#activeTraces[slot];
    const maxExports = Number.isFinite(this.#retentionMs) ? exportsPerExpiringTrace : exportsPerTrace;
    if (activeTrace !== undefined && activeTrace.exportCount < maxExports) return activeTrace;
    const newTrace = { id: this.#random.bytes(16).toString('hex'), createdMs: performance.now(), exportCount: 0 };
    this.#activeTraces[slot] = newTrace;
    this.#traces.push(newTrace);
    return newTrace;
  }
}
