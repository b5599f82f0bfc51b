/**
 * Finds the traces that match a query by a hash join on trace IDs, with the time rule of aggregations: a trace needs a
 * span in the time range that meets the primary span condition, and all other conditions apply to the whole log.
 *
 * Every reported trace matches, even after a timeout. A partly expired trace whose verdict depends on its lost spans is
 * omitted, and reported as a gap.
 */
import { type Gap, mergeGaps, undecidedGap } from '../../common/gaps.ts';
import { mergeProgress } from '../merge.ts';
import { TraceMatcher } from '../filter/trace-matcher.ts';
import { getPrimarySpanCondition, negateQuery } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import { CandidateCollector } from './candidates.ts';
import type { JoinSource, WholeTrace } from './join-source.ts';
import { LocalJoinSource, type LocalSourceOptions } from './local-source.ts';
import type { TraceTable } from './trace-table.ts';
import { type JoinQuery, TraceVerdicts } from './trace-verdicts.ts';
import { requirePresentRelatives, testsRelatives } from '../language/relatives.ts';

/** Thresholds that affect only the cost of a join. */
export interface JoinTuning extends Pick<LocalSourceOptions, 'bytesPerLookup'> {
  /** Up to this many traces are read whole instead of being searched for. */
  readonly fewTraces: number;
  /** See `CandidateRequest`. */
  readonly trialTraces: number;
}

const defaultJoinTuning: JoinTuning = { fewTraces: 128, trialTraces: 1_024 };

export interface JoinRequest {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  readonly tuning?: JoinTuning;
  /** Lets a long query start from a rare group as a short one does, and miss a trace whose rare span has expired. */
  readonly prefersSemiJoin?: boolean | undefined;
}

/** Receives each matching trace once, through one of its two methods. */
export interface JoinVisitor {
  /** Receives a trace that had to be read, with its `WholeTrace.gaps`. Returns a job. */
  readonly visitTrace: (spans: readonly SpanSlice[], traceId: Uint8Array, gaps: readonly Gap[]) => Iterable<void>;
  /** Receives the other matches of a partition. It may resolve with rows that it wants to get through `visitTrace`. */
  readonly visitRows: (table: TraceTable, rows: Uint32Array) => Promise<Uint32Array | void>;
  /** Ends the join early. */
  readonly isDone?: (() => boolean) | undefined;
}

export interface JoinEnd {
  /** After a timeout, the result is complete only for the spans that start after this time. Otherwise null. */
  readonly searchedToNs: bigint | null;
  /** Reports partly expired traces, but not the expiry of the time range itself. */
  readonly gaps: readonly Gap[];
}

/** The share of a short query's time at which each phase ends, so that the later ones can still produce a result. */
const phaseEnds = { collect: 0.4, probe: 0.7, read: 0.85 };
/** Reading one trace whole takes about as long as scanning the spans of this many candidates again. */
const candidatesPerRead = 16_384;
/** The scan for fewer candidates costs what its time range does, which their number does not tell. */
const minLargeTable = 65_536;
const readConcurrency = { local: 4, remote: 16 };

export const getJoinSource = (view: ReadView, options?: LocalSourceOptions): JoinSource =>
  view.remote?.join ?? new LocalJoinSource(view, options);

/** Rejects with `bad-request` if there are too many candidates, and with `overloaded` if the memory is in use. */
export const joinTraces = (request: JoinRequest, view: ReadView, visitor: JoinVisitor): Promise<JoinEnd> =>
  new TraceJoin(request, view, visitor).run();

class TraceJoin {
  readonly #view: ReadView;
  readonly #visitor: JoinVisitor;
  readonly #request: JoinQuery & JoinTuning & Pick<JoinRequest, 'time' | 'prefersSemiJoin'>;
  readonly #source: JoinSource;
  readonly #startMs: number;
  readonly #matchers: Readonly<Record<'whole' | 'proof' | 'refutation', TraceMatcher>>;
  #searchedToNs: bigint | null = null;
  #gaps: readonly Gap[] = [];

  constructor(
    { traces, time, prefersSemiJoin, tuning = defaultJoinTuning }: JoinRequest,
    view: ReadView,
    visitor: JoinVisitor,
  ) {
    this.#view = view;
    this.#visitor = visitor;
    this.#request = {
      traces,
      time,
      prefersSemiJoin,
      driver: getPrimarySpanCondition(traces),
      groupTime: allTime,
      ...tuning,
    };
    this.#source = getJoinSource(view, tuning);
    this.#startMs = view.clock.monotonicMs();
    this.#matchers = {
      whole: new TraceMatcher(traces, allTime),
      proof: new TraceMatcher(toMonotoneCondition(traces), allTime),
      refutation: new TraceMatcher(toMonotoneCondition(negateQuery(traces)), allTime),
    };
  }

  async run(): Promise<JoinEnd> {
    const request = { ...this.#request, deadlineMs: this.#getDeadlineMs('collect') };
    for await (const { table, searchedToNs } of new CandidateCollector(this.#view, this.#source, request).collect()) {
      if (searchedToNs !== null) this.#markUnsearched(searchedToNs);
      await this.#joinPartition(table);
      table.release();
      if (this.#visitor.isDone?.() === true) break;
    }
    return { searchedToNs: this.#searchedToNs, gaps: this.#gaps };
  }

  #getDeadlineMs(phase: keyof typeof phaseEnds): number {
    const { progress, deadlineMs } = this.#view;
    return progress === undefined ? this.#startMs + phaseEnds[phase] * (deadlineMs - this.#startMs) : deadlineMs;
  }

  #markUnsearched(boundNs: bigint): void {
    const { fromNs, toNs } = this.#request.time;
    this.#searchedToNs = mergeProgress([this.#searchedToNs, fromNs, boundNs < toNs ? boundNs : toNs]);
  }

  async #joinPartition(table: TraceTable): Promise<void> {
    const [{ executor, deadlineMs }, { fewTraces }] = [this.#view, this.#request];
    const verdicts = new TraceVerdicts(this.#view, this.#source, table, this.#request);
    await verdicts.decide(this.#getDeadlineMs('probe'), fewTraces);
    if (this.#view.expiry?.getRetainedFromMs() !== 0) await verdicts.checkExpiry(this.#getDeadlineMs('read'));
    const remaining = await executor.run(table.selectRows((row) => verdicts.get(row) !== false));
    const unknown = await executor.run(table.selectRows((row) => verdicts.get(row) === null, remaining));
    const matches =
      unknown.length === 0
        ? remaining
        : await executor.run(table.selectRows((row) => verdicts.get(row) === true, remaining));
    const isScanCheaper =
      this.#view.remote === undefined && table.size >= minLargeTable && table.size < matches.length * candidatesPerRead;
    if (matches.length <= fewTraces && !isScanCheaper) return this.#readTraces(table, remaining, deadlineMs);
    await this.#readTraces(table, unknown, this.#getDeadlineMs('read'));
    const returned = await this.#visitor.visitRows(table, matches);
    if (returned !== undefined) await this.#readTraces(table, returned, deadlineMs);
  }

  async #readTraces(table: TraceTable, unsortedRows: Uint32Array, deadlineMs: number): Promise<void> {
    const { executor, clock, remote, progress } = this.#view;
    const rows = await executor.run(table.sortNewestFirst(unsortedRows));
    const concurrency = readConcurrency[remote === undefined ? 'local' : 'remote'];
    const reportProgress = rows.length > this.#request.trialTraces ? progress?.beginScan() : undefined;
    for (let start = 0; start < rows.length && this.#visitor.isDone?.() !== true; start += concurrency) {
      const batch = rows.subarray(start, start + concurrency);
      if (clock.monotonicMs() >= deadlineMs) return this.#markUnsearched(table.getTimeRange(batch).toNs);
      const ids = Array.from(batch, (row) => Buffer.from(table.ids.getId(row)));
      await executor.run(this.#evaluate(ids, await Promise.all(ids.map((id) => this.#source.readTrace(id)))));
      reportProgress?.((start + batch.length) / rows.length);
    }
  }

  *#evaluate(ids: readonly Uint8Array[], traces: readonly WholeTrace[]): Generator<void, void, void> {
    const { whole, proof, refutation } = this.#matchers;
    for (const [position, trace] of traces.entries()) {
      const spans = yield* whole.link(yield* trace.spans);
      const isUnmarked = trace.gaps.length === 0 && (yield* this.#source.mayLackSpans?.(spans) ?? []) === true;
      const gaps: readonly Gap[] = isUnmarked ? [{ kind: 'expired' }] : trace.gaps;
      const matcher = gaps.length === 0 ? whole : proof;
      yield* matcher.evaluate(spans, this.#view.onOmittedRecords);
      const isMatch = matcher.rank !== null;
      if (isMatch) yield* this.#visitor.visitTrace(spans, ids[position] as Uint8Array, gaps);
      if (gaps.length === 0) continue;
      if (!isMatch) yield* refutation.evaluate(spans, this.#view.onOmittedRecords);
      // Further spans of a matching trace could be measured if their relatives had not expired.
      const isUndecided = isMatch
        ? testsRelatives(getPrimarySpanCondition(this.#request.traces))
        : refutation.rank === null;
      if (isUndecided) this.#gaps = mergeGaps(this.#gaps, gaps, isUnmarked ? [undecidedGap] : []);
    }
  }
}

/** Returns a condition that holds for some spans of a trace only if the query holds whatever its other spans are. */
export function toMonotoneCondition(query: TraceCondition): TraceCondition {
  if ('operands' in query) return { kind: query.kind, operands: query.operands.map(toMonotoneCondition) };
  if (query.kind === 'some') {
    const spans = requirePresentRelatives(query.spans);
    return spans === query.spans ? query : { kind: 'some', spans };
  }
  const isMonotone = query.kind === 'duration' && query.operator.startsWith('>');
  return isMonotone ? query : { kind: 'or', operands: [] };
}
