/**
 * Concurrent clients of a simulated cluster: writers and readers on all nodes, over a few traces at a time so that they
 * collide. They come in bursts, and always when something has just broken. What they see goes into one history. A client waits
 * no longer than its patience; what it did not hear is unknown.
 */
import { toError, QuorateError } from '../../src/common/errors.ts';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { limits } from '../../src/common/limits.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import type { PageCursor } from '../../src/service/lookup.ts';
import type { Consistency } from '../../src/service/consistency.ts';
import type { TraceReadResult } from '../../src/service/trace-store.ts';
import type { HistoryRecorder } from '../support/history.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import type { ClientOptions, ClientTarget } from './client.ts';
import type { SimRandom } from './platform/random.ts';
import { CountClients } from './count-clients.ts';
import type { CountedSpans } from './counted-spans.ts';
import { DeletionClients, type DeletionClientsOptions } from './deletion-clients.ts';
import { HoldClients } from './hold-clients.ts';
import { NoticeClients } from './notice-clients.ts';
import { SearchClients } from './search-clients.ts';

export interface WorkloadOptions extends ClientOptions, Pick<DeletionClientsOptions, 'onDisk'> {
  readonly random: SimRandom;
  readonly history: HistoryRecorder;
  /** A client was told that these spans are stored. */
  readonly acknowledged: (spanIds: readonly string[], node: string) => void;
  /** Those of these spans that a read at this trim point need not show. Without one, as of the newest trim. */
  readonly expired: (spanIds: readonly string[], base?: LogIndex) => readonly string[];
  readonly countedSpans: CountedSpans;
  readonly hasHolds: boolean;
  /** See `SimNodeOptions`. */
  readonly hasLargeBlocks: boolean;
}

/** A whole trace, as a client has put it together. */
interface Answer {
  readonly trace: Uint8Array;
  readonly pages: number;
  /** The highest trim point of its pages. */
  readonly base: LogIndex;
  readonly expired: boolean;
  /** `stale` if any page is. */
  readonly consistency: Consistency;
  readonly unsettled: ReadonlySet<string>;
}

/** The deadlines of a write and of a read, and a little: an answer that is not there by then will not come. */
const timeoutMs = Math.max(limits.writeDeadlineMs, limits.readDeadlineMs) + 2_000;

/** Exports after which a trace gets no more, and another one begins. */
const exportsPerTrace = 30;
/** Between two operations of a burst, and between two bursts, at most. */
const thinkMsMax = 60;
const restMsMax = 12_000;

export interface ExportRequest {
  readonly trace: string;
  readonly body: Uint8Array;
  readonly spanIds: readonly string[];
}

export class SimWorkload {
  readonly #options: WorkloadOptions;
  readonly #spans: SeededRandom;
  /** All of them, the oldest first; the last few still grow. */
  readonly #traces: string[] = [];
  /** The spans that were sent, by trace. */
  readonly #spanIds = new Map<string, string[]>();
  readonly #growing: { id: string; exports: number }[] = [];
  /** Exports of unknown outcome, which clients send again. */
  readonly #unanswered: ExportRequest[] = [];
  readonly searches: SearchClients;
  readonly counters: CountClients;
  readonly notices: NoticeClients;
  readonly deletions: DeletionClients;
  readonly #holds: HoldClients;
  /** Rests of clients; called, they end at once. */
  readonly #resting = new Set<() => void>();
  #open = true;
  readonly counts = {
    acked: 0,
    unknown: 0,
    reads: 0,
    pagedReads: 0,
    expiredReads: 0,
    staleReads: 0,
    splitExports: 0,
    refusedForSpace: 0,
  };

  constructor(options: WorkloadOptions) {
    this.#options = options;
    this.#spans = new SeededRandom(options.random.below(2 ** 31));
    this.searches = new SearchClients({
      ...options,
      random: options.random.fork('searches'),
      ask: (target, answer) => this.#withPatience(answer.catch(refused), null, target),
      sent: this.#spanIds,
    });
    this.counters = new CountClients({
      ...options,
      random: options.random.fork('counters'),
      ask: (target, answer) => this.#withPatience(answer.catch(refused), null, target),
      spans: options.countedSpans,
    });
    this.notices = new NoticeClients({
      ...options,
      random: options.random.fork('notices'),
      ask: (target, answer) => this.#withPatience(answer.catch(refused), null, target),
    });
    this.deletions = new DeletionClients({
      ...options,
      random: options.random.fork('hidden'),
      ask: (target, answer) => this.#withPatience(answer.catch(refused), null, target),
    });
    this.#holds = new HoldClients({
      ...options,
      random: options.random.fork('holds'),
      isOn: options.hasHolds,
      traces: this.#traces,
      ask: (target, answer) => this.#withPatience(answer.catch(refused), null, target),
    });
    const growing = 1 + options.random.below(4);
    for (let n = 0; n < growing; n += 1) this.#growing.push(this.#newTrace());
  }

  get traces(): readonly string[] {
    return this.#traces;
  }

  #newTrace(): { id: string; exports: number } {
    const { traceId: id } = createSmallExport(this.#spans, { spans: 1 });
    this.#traces.push(id);
    return { id, exports: 0 };
  }

  /** Starts clients that go on until `stop`. */
  start(): void {
    const clients = 2 + this.#options.random.below(4);
    for (let client = 1; client <= clients; client += 1) {
      this.#serve(`client ${client}`).catch((error: unknown) =>
        this.#options.reportViolation(`L6: a client was answered with ${toError(error).stack}`),
      );
    }
  }

  async #serve(name: string): Promise<void> {
    const { random } = this.#options;
    const { searches, counters, notices, deletions } = this;
    while (this.#open) {
      for (let left = 1 + random.below(6); left > 0 && this.#open; left -= 1) {
        await (random.below(3) === 0 ? this.#readSome(name) : this.#writeSome(name));
        // An answer can take until long after the end. What is sent then would still be on its way when everything is counted.
        if (!this.#open) return;
        if (searches.isDue) await searches.searchSome(name);
        if (counters.isDue) await counters.sendOrCount(name);
        if (notices.isDue) this.#look();
        if (deletions.isDue) await deletions.doSome(name);
        if (this.#holds.isDue) await this.#holds.changeSome();
        await this.#rest(thinkMsMax);
      }
      await this.#rest(restMsMax);
    }
  }

  #look(): void {
    this.notices
      .lookSome()
      .catch((error: unknown) => this.#options.reportViolation(`L6: a look failed with ${toError(error).stack}`));
  }

  #rest(longestMs: number): Promise<void> {
    const { scheduler, random } = this.#options;
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        if (this.#resting.delete(end)) resolve();
      };
      const cancel = scheduler.after(1 + random.below(longestMs), end);
      this.#resting.add(end);
    });
  }

  /** Something has just broken: who rests comes back. */
  stir(): void {
    for (const end of this.#resting) end();
  }

  /** Whether clients still work. */
  get isOpen(): boolean {
    return this.#open;
  }

  stop(): void {
    this.#open = false;
  }

  async #writeSome(name: string): Promise<void> {
    const target = this.#pick();
    if (target === undefined) return;
    const { random } = this.#options;
    const again = random.below(4) === 0 ? this.#unanswered.shift() : undefined;
    await this.write(name, target, again ?? this.request());
  }

  /** The next export of a growing trace; now and then one that no single block takes. */
  request(): ExportRequest {
    const { random } = this.#options;
    const at = random.below(this.#growing.length);
    const growing = this.#growing[at] ?? this.#newTrace();
    growing.exports += 1;
    if (growing.exports > exportsPerTrace) this.#growing[at] = this.#newTrace();
    const large = random.below(24) === 0;
    const spans = large ? 30 + random.below(60) : 1 + random.below(3);
    const { body, spanIds } = createSmallExport(this.#spans, { spans, traceId: growing.id, hasIdAttribute: true });
    return { trace: growing.id, body, spanIds };
  }

  /** One write through one node; true when it was acknowledged. */
  async write(name: string, target: ClientTarget, request: ExportRequest): Promise<boolean> {
    const { history, scheduler, acknowledged, recordOperation } = this.#options;
    const startMs = scheduler.nowMs;
    const sent = this.#spanIds.get(request.trace) ?? [];
    this.#spanIds.set(request.trace, sent);
    sent.push(...request.spanIds.filter((spanId) => !sent.includes(spanId)));
    const adds = request.spanIds.map((span) => history.add(`${name} through ${target.id}`, request.trace, span));
    const outcome = await this.#withPatience(
      target.store.write(request.body).then(
        ({ mode }) => (mode === 'ap' ? ('alone' as const) : ('ok' as const)),
        (error: unknown) => {
          if (!(error instanceof QuorateError)) throw error;
          if (error.code === 'no-space') this.counts.refusedForSpace += 1;
          return error.code === 'not-ready' || error.code === 'no-space' ? ('fail' as const) : ('unknown' as const);
        },
      ),
      'unknown' as const,
      target,
    );
    // A linearizable read shows one that was acknowledged alone sooner or later, and need not do so at once (rule H7).
    for (const add of adds) add.finish(outcome === 'alone' ? 'unknown' : outcome);
    const shown = outcome === 'fail' ? 'refused' : outcome === 'alone' ? 'ok' : outcome;
    recordOperation({ client: name, node: target.id, action: 'write', startMs, outcome: shown });
    if (outcome === 'ok' || outcome === 'alone') {
      this.counts.acked += 1;
      if (request.spanIds.length >= 30) this.counts.splitExports += 1;
      if (outcome === 'ok') {
        acknowledged(request.spanIds, target.id);
        this.searches.committed(request.trace, request.spanIds);
      } else this.#options.apObserver?.acknowledged(target.id, request.trace, request.spanIds);
    } else if (outcome === 'unknown') {
      this.counts.unknown += 1;
      this.#unanswered.push(request);
    }
    return outcome === 'ok' || outcome === 'alone';
  }

  async #readSome(name: string): Promise<void> {
    const target = this.#pick();
    if (target === undefined) return;
    const { random } = this.#options;
    // Mostly what still grows; now and then one from long ago, whose blocks nobody has in memory.
    const trace =
      random.below(6) === 0
        ? this.#traces[random.below(this.#traces.length)]
        : this.#growing[random.below(this.#growing.length)]?.id;
    if (trace !== undefined) await this.read(name, target, trace);
  }

  /** One read, linearizable where the mode allows it; what it showed, with what has expired, or null if it was refused. */
  async read(name: string, target: ClientTarget, trace: string): Promise<ReadonlySet<string> | null> {
    const { history, scheduler, recordOperation, apObserver, random } = this.#options;
    const startMs = scheduler.nowMs;
    const pending = history.read(`${name} through ${target.id}`, trace, 'linearizable');
    const start = apObserver?.reads();
    const asked = apObserver === null || random.below(4) === 0 ? 'linearizable' : null;
    const answer = await this.#readPages(
      target,
      Buffer.from(trace, 'hex'),
      name === 'at last' && apObserver ? null : asked,
    );
    this.counts.reads += 1;
    recordOperation({
      client: name,
      node: target.id,
      action: 'read',
      startMs,
      outcome: answer === null ? 'refused' : 'ok',
    });
    if (answer === null) return null;
    if (answer.pages > 1) this.counts.pagedReads += 1;
    const shown = this.#withExpired(trace, answer, target);
    const { consistency, unsettled } = answer;
    if (consistency === 'linearizable') {
      pending.complete(shown);
      this.searches.committed(trace, shown);
    } else this.counts.staleReads += 1;
    const spanIds = new Set(shown);
    const { epoch } = target.store.cluster.mode;
    if (start !== undefined)
      apObserver?.shown({ trace, node: target.id, start, consistency, spanIds, unsettled, epoch });
    return spanIds;
  }

  /** What the read would have shown had nothing expired: all of that was committed before the trim point that it took (rule D3). */
  #withExpired(trace: string, { trace: bytes, base, expired }: Answer, target: ClientTarget): string[] {
    const shown = spanIdsOf(bytes);
    const gone = base === 0 ? [] : this.#options.expired(this.#spanIds.get(trace) ?? [], base);
    if (expired) this.counts.expiredReads += 1;
    if (expired && gone.length === 0)
      this.#options.reportViolation(`R6: ${target.id} says that part of ${trace} has expired, but none of it has`);
    return [...shown, ...gone.filter((spanId) => !shown.includes(spanId))];
  }

  /**
   * The whole trace, however many pages it comes in; null when it was refused. Pages follow the log, so with all that later
   * ones add it is the trace as of the last: still one linearizable read.
   */
  async #readPages(target: ClientTarget, traceId: Uint8Array, asked: Consistency | null): Promise<Answer | null> {
    const pages: Uint8Array[] = [];
    const unsettled = new Set<string>();
    let consistency: Consistency = 'linearizable';
    let after: PageCursor | null = null;
    let base = asIndex(0);
    let expired = false;
    do {
      const page: TraceReadResult | null = await this.#withPatience(
        target.store.read(traceId, asked, { after }).catch(refused),
        null,
        target,
      );
      if (page === null) return null;
      if (page.trace !== null) pages.push(page.trace);
      page.release();
      after = page.next;
      base = asIndex(Math.max(base, page.base));
      expired ||= page.expired;
      if (page.consistency === 'stale') consistency = 'stale';
      for (const node of page.undrainedMembers) unsettled.add(node);
    } while (after !== null);
    return { trace: mergeTraceSync(pages, traceId), pages: pages.length, base, expired, consistency, unsettled };
  }

  #pick(): ClientTarget | undefined {
    const stores = this.#options.getTargets();
    return stores[this.#options.random.below(Math.max(1, stores.length))];
  }

  #withPatience<Result>(operation: Promise<Result>, gaveUp: Result, target: ClientTarget): Promise<Result> {
    const { scheduler, reportViolation } = this.#options;
    const startMs = scheduler.nowMs;
    return new Promise((resolve, reject) => {
      const cancel = scheduler.after(timeoutMs, () => {
        if (target.process.hasRunSince(startMs))
          reportViolation(`L2: ${target.id} ran all the time and did not answer within ${timeoutMs} ms`);
        resolve(gaveUp);
      });
      operation.then(
        (result) => {
          // What a process does behind its own death, nobody sees.
          if (!target.process.alive) return;
          cancel();
          resolve(result);
        },
        (error: unknown) => {
          if (target.process.alive) reject(toError(error));
        },
      );
    });
  }
}

/** The answer of a node that refused. */
function refused(error: unknown): null {
  if (error instanceof QuorateError) return null;
  throw error;
}

/** TracesData and ExportTraceServiceRequest are the same on the wire. */
function spanIdsOf(trace: Uint8Array): string[] {
  const { spanCount, spans } = walkExportSync(trace, limits);
  return Array.from({ length: spanCount }, (_, span) => {
    const at = spans.spanIdOffset[span] ?? 0;
    return Buffer.from(trace.subarray(at, at + 8)).toString('hex');
  });
}
