/**
 * Runs the operations of a join in all cells, and unites their results. A trace can be split over cells, so each step
 * sends all undecided traces to every cell. The first response of a cell fixes the snapshot for its later steps.
 */
import { snapshotHeader } from '../../api/query/cell-stream.ts';
import { decodeJoinResult, type JoinResult } from '../../api/query/join-result.ts';
import type { JoinStep } from '../../api/v1/join-route.ts';
import { routes } from '../../api/v1/routes.ts';
import { type Gap, selectGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { nsPerHour, nsPerMs } from '../../common/units.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { mergeProgress } from '../../query/merge.ts';
import type {
  FindEnd,
  FindRequest,
  RemoteJoinSource,
  SpanRequest,
  TraceSink,
  WholeTrace,
} from '../../query/join/join-source.ts';
import { listTraceIds } from '../../query/join/trace-table.ts';
import { everySpan } from '../../query/language/query.ts';
import type { ReadView } from '../../query/read-view.ts';
import { type SpanSlice, visitEachSpan } from '../../query/spans/span-slice.ts';
import { extractFromMessages } from '../../query/spans/trace-spans.ts';
import type { TraceIdSet } from '../../query/tasks/trace-id-set.ts';
import { allTime, type TimeRangeNs } from '../../query/time/time-range.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { formatCondition, isExpressible, toQueryLanguageCondition } from './cell-conditions.ts';
import { getAppliedIndex, retryWhileBehind } from './cell-lag.ts';
import { type CellFanOut, isBadRequest } from './fan-out.ts';
import { readAllPages } from './trace-pages.ts';

type StepRequest = Omit<FindRequest, 'contents'>;

const unsupported: JoinResult = { state: 'unsupported', searchedToNs: allTime.toNs, share: 1, retainedFromMs: 0 };
/** The state of a step is the first of these that any cell reports. */
const failureStates = ['unsupported', 'timeout', 'full'] as const;

/** How long before its first remaining span a trace is assumed to have started, if its root is missing. */
const rootlessMarginNs = nsPerHour;

const mergeStates = (results: readonly JoinResult[]): FindEnd['state'] =>
  failureStates.find((state) => results.some((result) => result.state === state)) ?? 'complete';

const formatRange = ({ fromNs, toNs }: TimeRangeNs): JoinStep['time'] => ({ fromNs: `${fromNs}`, toNs: `${toNs}` });

export class FederatedJoinSource implements RemoteJoinSource {
  readonly maxTraces = limits.cellJoinTracesMax;
  readonly #fanOut: CellFanOut;
  readonly #snapshot: Map<string, LogIndex>;
  readonly #view: Pick<ReadView, 'executor' | 'visibility'>;
  #retainedFromMs = 0;

  /** `snapshot` holds the last visible log index of each cell. */
  constructor(fanOut: CellFanOut, snapshot: Map<string, LogIndex>, view: Pick<ReadView, 'executor' | 'visibility'>) {
    this.#fanOut = fanOut;
    this.#snapshot = snapshot;
    this.#view = view;
  }

  find(request: FindRequest, sink: TraceSink): Promise<FindEnd> {
    return this.#findTraces(request.contents === 'records' ? 'records' : 'spans', request, sink);
  }

  async findExpired(among: TraceIdSet, sink: TraceSink, deadlineMs: number): Promise<boolean> {
    if (this.#retainedFromMs === 0) return true;
    const request = { condition: everySpan, time: allTime, among, deadlineMs };
    if ((await this.#findTraces('expired', request, sink)).state !== 'complete') return false;
    const time = { fromNs: 0n, toNs: this.#retainedFromNs + rootlessMarginNs };
    return (await this.#findTraces('spans', { ...request, time }, sink)).state === 'complete';
  }

  /**
   * A cell that has lost all its spans of a trace keeps no marker of it. Those spans started before the cell's oldest
   * entry, and so did the trace's root. Without the root, the start of the trace can only be estimated.
   */
  *mayLackSpans(spans: readonly SpanSlice[]): Generator<void, boolean, void> {
    if (this.#retainedFromMs === 0) return false;
    const trace = { startNs: allTime.toNs, hasRoot: false };
    yield* visitEachSpan(spans, (scope, bytes, fields) => {
      if (fields.startNs < trace.startNs) trace.startNs = fields.startNs;
      trace.hasRoot ||= fields.isRoot(bytes) && !isRecordScope(scope);
    });
    return trace.startNs <= this.#retainedFromNs + (trace.hasRoot ? 0n : rootlessMarginNs);
  }

  /** Asks the cells how far their logs have expired, which `mayLackSpans` otherwise learns from the steps of a join. */
  async loadExpiry(): Promise<void> {
    const deadlineMs = this.#fanOut.clock.monotonicMs() + limits.searchStreamMs;
    await this.#runStep('spans', { condition: everySpan, time: { fromNs: 0n, toNs: 0n }, deadlineMs }, 1);
  }

  get #retainedFromNs(): bigint {
    return BigInt(Math.ceil(this.#retainedFromMs)) * nsPerMs;
  }

  async readTrace(traceId: Uint8Array): Promise<WholeTrace> {
    const { slices, gaps } = await readAllPages(this.#fanOut, traceId, this.#snapshot, { archives: 'skipped' });
    const spans = extractFromMessages(slices, traceId, this.#view.visibility);
    return { spans, gaps: selectGaps(gaps, 'expired', 'expiry-unknown', 'lost') };
  }

  async readSpans(request: SpanRequest): ReturnType<RemoteJoinSource['readSpans']> {
    const results = await this.#runStep('content', request, 0);
    const state = mergeStates(results);
    return state === 'complete' ? results.flatMap(({ spans }) => spans ?? []) : state;
  }

  /** Reports whether any step so far has shown that part of the range has expired. */
  findRangeGaps({ fromNs }: TimeRangeNs): Gap[] {
    return this.#retainedFromMs > Number(fromNs / nsPerMs) ? [{ kind: 'expired' }] : [];
  }

  async #findTraces(select: JoinStep['select'], request: StepRequest, sink: TraceSink): Promise<FindEnd> {
    const results = await this.#runStep(select, request, sink.maxSize);
    for (const { traces } of results) if (traces !== undefined) await this.#view.executor.run(sink.add(traces));
    const state = mergeStates(results);
    return {
      state: state === 'complete' && sink.isFull ? 'full' : state,
      searchedToNs: mergeProgress(results.map(({ searchedToNs }) => searchedToNs)) ?? 0n,
      // Each cell that is full could have filled the sink alone.
      share: Math.min(1, 1 / results.reduce((sum, cell) => sum + (cell.state === 'full' ? 1 / cell.share : 0), 0)),
      retainedFromMs: this.#retainedFromMs,
    };
  }

  async #runStep(select: JoinStep['select'], request: StepRequest, limit: number): Promise<JoinResult[]> {
    const { condition, time, recordTime, among, near, times, partition, deadlineMs } = request;
    if (!isExpressible(condition)) return [unsupported];
    const step: JoinStep = {
      select,
      q: formatCondition(toQueryLanguageCondition(this.#view.visibility.restrictSpans(condition))),
      time: formatRange(time),
      recordTime: recordTime && formatRange(recordTime),
      among: among && Buffer.from(listTraceIds(among)).toString('base64'),
      near: near && formatRange(near),
      times,
      partition,
      limit,
      budgetMs: Math.max(0, deadlineMs - this.#fanOut.clock.monotonicMs()),
    };
    const results = await Promise.all(this.#fanOut.cellNames.map((cell) => this.#runInCell(cell, step)));
    // A long query must not keep the permit for large responses between its steps.
    this.#fanOut.release();
    return results.filter((result) => result !== null);
  }

  /** Resolves with null if the cell is unavailable, and the client accepts that. */
  async #runInCell(cell: string, step: JoinStep): Promise<JoinResult | null> {
    const [fanOut, asOf] = [this.#fanOut, this.#snapshot.get(cell)];
    try {
      const send = () => fanOut.fetchFromCell(cell, routes.joinTraces.path, {}, { body: { ...step, asOf } });
      const response = await retryWhileBehind(send, asOf ?? 0, fanOut.clock);
      if (response === null) return null;
      this.#snapshot.set(cell, asOf ?? asIndex(Number(response.headers[snapshotHeader] ?? getAppliedIndex(response))));
      const result = decodeJoinResult(response.body);
      this.#retainedFromMs = Math.max(this.#retainedFromMs, result.retainedFromMs);
      return result;
    } catch (error) {
      // A derived condition can exceed the limits of a query.
      if (isBadRequest(error)) return unsupported;
      throw error;
    }
  }
}
