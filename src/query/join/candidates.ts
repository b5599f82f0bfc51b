/**
 * Collects the candidates of an aggregation's join: the traces that have a measured span in the time range. If they are
 * many, and another required group is rare, a semi-join with that group reduces them first.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { hourMs, nsPerMs } from '../../common/units.ts';
import { allKeys, splitPartition } from '../budget/key-partition.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../language/query.ts';
import { toRecordCondition } from '../language/record-condition.ts';
import type { ReadView } from '../read-view.ts';
import { allTime, intersectTimeRanges, type TimeRangeNs, toRecordTimeRange } from '../time/time-range.ts';
import type { FindEnd, FindRequest, JoinSource } from './join-source.ts';
import { TraceBatchWriter } from './trace-ids-task.ts';
import { TraceTable } from './trace-table.ts';
import { countProbes, type JoinQuery, measureVerdictBytes } from './trace-verdicts.ts';
import { listImpliedGroups, testsRelatives, withoutRelativeTests } from '../language/relatives.ts';

export interface CandidateRequest extends JoinQuery {
  readonly time: TimeRangeNs;
  readonly deadlineMs: number;
  /** With more candidates than this, the other groups are tried too. */
  readonly trialTraces: number;
  /** See `JoinRequest`. */
  readonly prefersSemiJoin?: boolean | undefined;
}

export interface Candidates {
  readonly table: TraceTable;
  /** Traces whose measured spans start at or before this time may be missing. Null if none is. */
  readonly searchedToNs: bigint | null;
}

type Collected = FindEnd & { readonly table: TraceTable };
type CollectOptions = Partial<Pick<FindRequest, 'time' | 'among' | 'partition' | 'isTracked'>>;

/** A group is rare if it has this many times fewer traces than the measured group, and at most `maxRareTraces`. */
const minReduction = 32;
const maxRareTraces = 32_768;
/** The time that a candidate costs, and therefore the time that is worth spending to avoid it. */
const msPerCandidate = 0.05;
/** A semi-join skips no trace this soon after the expired data, because its rare span may be among that data. */
const expiryMarginMs = hourMs;
/** Leaves room for errors in the estimated number of candidates. */
const partitionHeadroom = 1.25;

function listRequiredGroups(query: TraceCondition): SpanCondition[] {
  if (query.kind === 'and') return query.operands.flatMap(listRequiredGroups);
  if (query.kind !== 'some') return [];
  return testsRelatives(query) ? listImpliedGroups(query.spans) : [query.spans];
}

export class CandidateCollector {
  readonly #view: ReadView;
  readonly #source: JoinSource;
  readonly #request: CandidateRequest;

  constructor(view: ReadView, source: JoinSource, request: CandidateRequest) {
    this.#view = view;
    this.#source = source;
    this.#request = request;
  }

  /**
   * Yields disjoint sets of candidates, each of which the caller must release. If they exceed the memory, a long query
   * gets hash partitions, and a short one only the newest. Throws `bad-request` if there are too many partitions.
   */
  async *collect(): AsyncGenerator<Candidates, void, void> {
    const { progress } = this.#view;
    const few = await this.#collectFew();
    if (few !== null) {
      yield toCandidates(few);
      return;
    }
    const scansPerPartition = 2 + countProbes(this.#request);
    progress?.expectScans(scansPerPartition - 1);
    const partitions = [allKeys];
    for (let partition = partitions.pop(); partition !== undefined; partition = partitions.pop()) {
      const collected = await this.#collect(this.#createTable(), { partition, isTracked: true });
      if (collected.state !== 'full' || progress === undefined) {
        yield toCandidates(collected);
        continue;
      }
      collected.table.release();
      const maxParts = Math.floor(limits.queryPartitionsMax / partition.count);
      if (maxParts < 2) throw createTooManyTracesError(collected.table.maxSize);
      // Powers of two can be split again up to the limit. A burst of traces can make the estimate far too high.
      const parts = Math.min(maxParts, 2 ** Math.ceil(Math.log2(partitionHeadroom / Math.min(1, collected.share))));
      partitions.push(...splitPartition(partition, parts));
      progress.expectScans((parts - 1) * scansPerPartition + 1);
    }
  }

  #createTable(maxSize = Infinity): TraceTable {
    const size = Math.min(maxSize, this.#source.maxTraces);
    return new TraceTable(this.#view.memory, size, measureVerdictBytes(this.#request));
  }

  /** Resolves with null unless one of the required groups has few traces. */
  async #collectFew(): Promise<Collected | null> {
    const { traces, driver, trialTraces, deadlineMs } = this.#request;
    const groups = listRequiredGroups(traces).filter((spans) => spans !== driver);
    if (groups.length === 0) return null;
    const trial = await this.#collect(this.#createTable(trialTraces), {});
    if (trial.state !== 'full') return trial;
    trial.table.release();
    // A semi-join cannot notice a trace whose rare span has expired. A long query has the time to examine every trace.
    const mayHideExpiry =
      trial.retainedFromMs > 0 && trial.retainedFromMs <= Number(this.#request.time.fromNs / nsPerMs);
    if (mayHideExpiry && this.#view.progress !== undefined && this.#request.prefersSemiJoin !== true) return null;
    const [estimate, nowMs] = [trialTraces / trial.share, this.#view.clock.monotonicMs()];
    const trialDeadlineMs = nowMs + Math.min(msPerCandidate * estimate, 0.75 * (deadlineMs - nowMs));
    for (const group of groups) {
      const rare = this.#createTable(Math.min(maxRareTraces, Math.max(trialTraces, estimate / minReduction)));
      const collected = (await this.#findGroup(group, rare, trialDeadlineMs)) ? await this.#collectAmong(rare) : null;
      rare.release();
      if (collected !== null && collected.state !== 'full') return collected;
      collected?.table.release();
    }
    return null;
  }

  /** Resolves with true if it has found all traces that can meet the group. */
  async #findGroup(group: SpanCondition, table: TraceTable, deadlineMs: number): Promise<boolean> {
    const find = async (condition: SpanCondition | null, contents: FindRequest['contents']): Promise<boolean> =>
      condition === null ||
      (await this.#source.find({ condition, contents, time: allTime, deadlineMs }, table)).state === 'complete';
    return (await find(group, 'spans')) && find(toRecordCondition(group), 'records');
  }

  async #collectAmong(rare: TraceTable): Promise<Collected> {
    const { time } = this.#request;
    const table = this.#createTable();
    const collected = await this.#collect(table, { among: rare.ids });
    const retainedFromNs = BigInt(Math.floor(collected.retainedFromMs)) * nsPerMs;
    const margin = intersectTimeRanges(time, { fromNs: 0n, toNs: retainedFromNs + BigInt(expiryMarginMs) * nsPerMs });
    // A range that starts before the retained data has a gap anyway.
    const isNearExpiry = retainedFromNs > 0n && retainedFromNs <= time.fromNs && margin.fromNs <= margin.toNs;
    if (collected.state !== 'complete' || !isNearExpiry) return collected;
    const end = await this.#collect(table, { time: margin });
    // The times of these traces must also cover their spans after the margin.
    if (end.state !== 'complete') return end;
    const complete = await this.#collect(this.#createTable(), { among: table.ids });
    table.release();
    return complete;
  }

  async #collect(table: TraceTable, options: CollectOptions): Promise<Collected> {
    const { driver, time, deadlineMs } = this.#request;
    const request = { condition: withoutRelativeTests(driver), time, deadlineMs, times: 'starts', ...options } as const;
    if (this.#view.remote === undefined)
      return { table, ...(await this.#source.find({ ...request, contents: 'joined' }, table)) };
    const end = await this.#collectInCells({ ...request, contents: 'spans' }, table);
    return { table, ...end, ...(end.state === 'unsupported' && (await this.#searchCells(request, table))) };
  }

  /** A span can meet the condition through a log record in another cell. */
  async #collectInCells(request: FindRequest, table: TraceTable): Promise<FindEnd> {
    const condition = toRecordCondition(request.condition);
    const end = await this.#source.find(request, table);
    if (condition === null || end.state === 'unsupported') return end;
    const [owners, untracked] = [this.#createTable(), { ...request, isTracked: false }];
    let last = end;
    if (last.state === 'complete')
      last = await this.#source.find({ ...untracked, condition, contents: 'records', times: undefined }, owners);
    if (last.state === 'complete' && owners.size > 0)
      last = await this.#source.find({ ...untracked, condition: everySpan, among: owners.ids }, table);
    owners.release();
    return { ...last, searchedToNs: request.time.toNs };
  }

  /** Falls back to the paged search, which weakens a condition that the cells cannot evaluate. */
  async #searchCells(
    { condition, time, deadlineMs, partition }: Omit<FindRequest, 'contents'>,
    table: TraceTable,
  ): Promise<Partial<FindEnd>> {
    const { remote, clock, executor } = this.#view;
    const records = toRecordCondition(condition);
    const searches = [
      ...(remote?.recordFinders ?? []).flatMap((find) =>
        records === null ? [] : { pages: find(records, toRecordTimeRange(time), condition), isTimed: false },
      ),
      ...(remote?.finders ?? []).map((find) => ({ pages: find(condition, time), isTimed: true })),
    ].map((search) => ({ ...search, boundNs: time.toNs }));
    const writer = new TraceBatchWriter({ partition, times: 'starts' });
    for (let [next] = searches; next !== undefined; [next] = searches) {
      if (table.isFull || clock.monotonicMs() >= deadlineMs) break;
      const { traces = [], searchedToNs = null } = (await next.pages.next()).value ?? {};
      for (const { id, newestNs } of traces)
        writer.add(Buffer.from(id, 'latin1'), 0, Number(time.fromNs), Number(next.isTimed ? newestNs : time.toNs));
      await executor.run(table.add(writer.take()));
      if (searchedToNs === null) searches.shift();
      else if (next.isTimed) next.boundNs = searchedToNs;
      searches.sort((a, b) => Number(b.boundNs - a.boundNs));
    }
    const state = table.isFull ? 'full' : searches.length > 0 ? 'timeout' : 'complete';
    return { state, searchedToNs: searches[0]?.boundNs ?? 0n, share: 1 };
  }
}

const toCandidates = ({ table, state, searchedToNs }: Collected): Candidates => ({
  table,
  searchedToNs: state === 'complete' ? null : table.includeDropped(searchedToNs),
});

const createTooManyTracesError = (tracesPerPartition: number): QuorateError =>
  new QuorateError(
    'bad-request',
    `the first group of the query matches more than about ${(tracesPerPartition * limits.queryPartitionsMax).toLocaleString('en-US')} traces, which is too many to join: narrow that group or the time range`,
    { limit: 'queryPartitionsMax' },
  );
