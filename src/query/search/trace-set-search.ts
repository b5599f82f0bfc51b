/**
 * Finds all remaining results of a ranked search (search.ts) as an unordered set. The ranked search queries the trace
 * index for every trace. This one reads the Raft log sequentially instead:
 *
 * 1. Scan for the driving predicate, and collect the IDs of the candidate traces. Also collect the traces that have a
 *    log record on which the query depends.
 * 2. Scan the whole log, because a trace can have spans outside the time range, and evaluate the query on the
 *    candidates. A Bloom filter detects those that may have a resent span.
 * 3. Look up those traces, and those with records, and evaluate them again, joined and without duplicates. If there are
 *    too few candidates to justify the second scan, skip it and look up all of them.
 *
 * The work is split into steps that each use a new view, so no semaphore permit or retention pin is held for long.
 * All views must end at the same entry (rule S3 in docs/protocol.md). Scans run backward, so if entries expire between
 * steps, the spans that were counted are still a suffix of the log.
 *
 * No result is known until the end. If the search gives up, the caller can therefore resume the ranked search.
 *
 * Deletions use this instead of join/trace-join.ts, which selects other traces. The join accepts the spans of all but
 * one group outside the time range, and omits a partly expired trace that may have lost a matching span. It also
 * counts no spans, and holds one view until it ends.
 */
import { KiB, MiB } from '../../common/units.ts';
import { createBugError } from '../../common/errors.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { sumCounts } from '../counts.ts';
import { assertRecordsJoined } from '../records/joined-records.ts';
import { compilePattern } from '../language/pattern.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../language/query.ts';
import { toRecordCondition } from '../language/record-condition.ts';
import { splitByTraceIds } from '../language/trace-id-conditions.ts';
import type { ReadView } from '../read-view.ts';
import { OpenBlockCache } from '../spans/block-cache.ts';
import type { SpanVisitor, SpanSlice } from '../spans/span-slice.ts';
import { SpanScan, type SpanSelection } from '../scan/span-scan.ts';
import { groupBlocks, scanConcurrency } from '../scan/candidate-blocks.ts';
import { readTraceSpans } from '../spans/trace-spans.ts';
import { findTraceRow, TraceIdSet } from '../tasks/trace-id-set.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import { DuplicateSpanFilter } from './duplicate-span-filter.ts';
import { ensureRanked, restoreDrivingPredicate } from './ranking.ts';
import type { SearchPosition, SearchRequest } from './search.ts';
import { RowSet, TraceTallies } from './trace-tallies.ts';

export interface TraceSetRequest extends Pick<SearchRequest, 'traces' | 'time'> {
  /** Receives at least the matching traces that have several versions of a span. Returning false excludes the trace. */
  readonly confirmMatch: (traceId: string, spans: readonly SpanSlice[]) => Generator<void, boolean, void>;
}

export interface TraceSetOptions {
  /** The search gives up if it has more candidates, including the excluded traces. */
  readonly maxTraces: number;
  /** The number of stored bytes that can be scanned in the time that one trace is looked up. */
  readonly bytesPerLookup: number;
}

/** A lookup takes about 100 µs, and a scan about 25 ns per stored byte. */
export const defaultBytesPerLookup = 4 * KiB;

export interface TraceSetBatch {
  /** 32 hex digits each. */
  readonly traceIds: readonly string[];
  /** The total number of spans in these traces. */
  readonly spans: number;
  /** The number of spans that start within the time range and meet the query's primary span condition. */
  readonly matching: number;
  readonly isLast: boolean;
}

/** `abandoned` means that there are too many candidates, or that a view has spans outside the Raft log. */
export type TraceSetState = 'running' | 'finished' | 'abandoned';

/** One phase of the search. It works until the view's deadline, and resolves with true once it is complete. */
type Phase = (view: ReadView) => Promise<boolean>;

type RowCheck = (row: number, spans: readonly SpanSlice[]) => Generator<void, boolean, void>;

const raftLogName = '';
/** Enough for about 20 spans per trace. Beyond that, false positives cause more lookups. */
const filterBytesPerTrace = 32;
const minFilterBytes = 4 * KiB;
const maxFilterBytes = 32 * MiB;
const rowsPerYield = 256;
const spansPerYield = 32;

export class TraceSetSearch {
  readonly #query: TraceCondition;
  readonly #time: TimeRangeNs;
  readonly #confirmMatch: TraceSetRequest['confirmMatch'];
  readonly #options: TraceSetOptions;
  /** The excluded traces, followed by the candidates. */
  readonly #table: TraceIdSet;
  /** Whether a trace was dropped because the table was full. */
  #hasOverflowed = false;
  #excludedCount = 0;
  #phases: Generator<Phase, void, void> | null = null;
  #phase: Phase | null = null;
  #tallies: TraceTallies | null = null;
  /** The first row that `takeResults` has not examined. */
  #nextResultRow = 0;

  constructor({ traces, time, confirmMatch }: TraceSetRequest, options: TraceSetOptions) {
    this.#query = traces;
    this.#time = time;
    this.#confirmMatch = confirmMatch;
    this.#options = options;
    this.#table = new TraceIdSet(options.maxTraces);
  }

  /** Records results that the ranked search has returned. Must not be called after `advance`. */
  exclude(traceIds: readonly string[]): void {
    for (const traceId of traceIds) this.#add(Buffer.from(traceId, 'hex'));
    this.#excludedCount = this.#table.size;
    this.#nextResultRow = this.#table.size;
  }

  /** Returns the row of the trace, or -1 if the table is full. */
  #add(bytes: Uint8Array, offset = 0): number {
    const row = this.#table.add(bytes, offset);
    this.#hasOverflowed ||= row < 0;
    return row;
  }

  /**
   * Searches until the view's deadline, but always makes progress. `position` is the end of the ranked search's last
   * page. Rejects with a `CorruptionError`, or with the error of a failed read.
   */
  async advance(view: ReadView, position: SearchPosition): Promise<TraceSetState> {
    // Blocks move from a local log to the Raft log between steps, so a scan would skip or repeat them.
    const windows = [...view.windows(allTime), ...view.windows(allTime, 'records')];
    if (view.remote !== undefined || windows.some(({ log }) => log !== raftLogName)) return 'abandoned';
    this.#phases ??= this.#plan(position, estimateScanCost(view, this.#options.bytesPerLookup));
    do {
      this.#phase ??= this.#phases.next().value ?? null;
      if (this.#hasOverflowed) return 'abandoned';
      if (this.#phase === null) return 'finished';
      if (await this.#phase(view)) this.#phase = null;
    } while (!isPastDeadline(view));
    return 'running';
  }

  /** Returns the next `limit` results at most, omitting deleted traces. The search must have finished. */
  *takeResults(limit: number, isDeleted: ReadView['isDeleted']): Generator<void, TraceSetBatch, void> {
    const [table, tallies] = [this.#table, this.#tallies];
    if (tallies === null) throw createBugError('the trace set search has not finished');
    const traceIds: string[] = [];
    let [spans, matching] = [0, 0];
    for (; this.#nextResultRow < table.size && traceIds.length < limit; this.#nextResultRow += 1) {
      const row = this.#nextResultRow;
      if (row % rowsPerYield === 0) yield;
      if (!tallies.isMatch(row)) continue;
      const traceId = table.getId(row).toHex();
      if (isDeleted(traceId)) continue;
      traceIds.push(traceId);
      spans += tallies.countSpans(row);
      matching += tallies.countMatchingSpans(row);
    }
    return { traceIds, spans, matching, isLast: this.#nextResultRow === table.size };
  }

  /** Yields each phase once the previous one is complete. `scanCostInLookups` is the result of `estimateScanCost`. */
  *#plan({ operandIndexes, scanToNs }: SearchPosition, scanCostInLookups: number): Generator<Phase, void, void> {
    const [table, time] = [this.#table, this.#time];
    const { ids, residual } = splitByTraceIds(restoreDrivingPredicate(ensureRanked(this.#query), operandIndexes).spans);
    for (const id of ids) this.#add(Buffer.from(id, 'hex'));
    if (residual !== null)
      yield createScanPhase(
        { condition: residual, time: scanToNs < time.toNs ? { ...time, toNs: scanToNs } : time },
        (_, bytes, { traceIdOffset }) => this.#add(bytes, traceIdOffset),
      );
    const recordCondition = toRecordCondition(this.#query, { includesNegated: true });
    const rowsWithRecords = new RowSet(this.#options.maxTraces);
    // A `none` condition also applies to the spans before the time range.
    if (recordCondition !== null)
      yield createScanPhase(
        { condition: recordCondition, time: allTime },
        (_, bytes, { traceIdOffset }) => {
          const row = this.#add(bytes, traceIdOffset);
          if (row >= 0) rowsWithRecords.add(row);
        },
        'records',
      );
    const tallies = new TraceTallies(this.#query, time, table.size);
    if (table.size - this.#excludedCount <= scanCostInLookups) yield this.#createLookupPhase(tallies, () => true);
    else {
      const suspectRows = new RowSet(table.size);
      yield this.#createTallyPhase(tallies, suspectRows);
      yield this.#createLookupPhase(tallies, (row) => suspectRows.has(row) || rowsWithRecords.has(row));
    }
    this.#tallies = tallies;
  }

  /** Adds all spans of the candidates to `tallies`, and the traces that may have duplicate spans to `suspectRows`. */
  #createTallyPhase(tallies: TraceTallies, suspectRows: RowSet): Phase {
    const [table, firstRow] = [this.#table, this.#excludedCount];
    const filterBytes = Math.min(maxFilterBytes, minFilterBytes + (table.size - firstRow) * filterBytesPerTrace);
    const seenSpans = new DuplicateSpanFilter(filterBytes);
    return createScanPhase({ condition: everySpan, time: allTime }, (scope, bytes, fields) => {
      const row = findTraceRow(table, bytes, fields.traceIdOffset);
      if (row < firstRow || suspectRows.has(row)) return;
      if (seenSpans.add(row, bytes, fields)) tallies.add(row, scope, bytes, fields);
      else suspectRows.add(row);
    });
  }

  /** Replaces the tallies of the selected candidates with those of their deduplicated spans. */
  #createLookupPhase(tallies: TraceTallies, isSelected: (row: number) => boolean): Phase {
    const table = this.#table;
    const confirmRow: RowCheck = (row, spans) => this.#confirmMatch(table.getId(row).toHex(), spans);
    let nextRow = this.#excludedCount;
    function* takeRows(): Generator<void, number[], void> {
      const rows: number[] = [];
      for (; nextRow < table.size && rows.length < scanConcurrency; nextRow += 1) {
        if (isSelected(nextRow)) rows.push(nextRow);
        if (nextRow % rowsPerYield === 0) yield;
      }
      return rows;
    }
    return async (view) => {
      const cache = new OpenBlockCache(view.codec);
      do {
        const rows = await view.executor.run(takeRows());
        const spanReaders = await Promise.all(
          rows.map((row) => readTraceSpans(view, Buffer.from(table.getId(row)), cache)),
        );
        await view.executor.run(replaceTallies(tallies, rows, spanReaders, confirmRow));
      } while (nextRow < table.size && !isPastDeadline(view));
      return nextRow === table.size;
    };
  }
}

/** Returns the number of lookups that take as long as a scan of the whole log. */
export const estimateScanCost = (view: ReadView, bytesPerLookup: number): number =>
  sumCounts(view.windows(allTime).map(({ bytes }) => bytes)) / bytesPerLookup;

/**
 * Whether `TraceSetSearch` can replace the ranked search. A pattern that tests only a prefix of long values reports
 * them through `PatternTest.prefixLimit.onUndecided`, and both searches must report the same values. That is not so if
 * the query combines several span conditions, because the two searches short-circuit different tests.
 */
export const canSearchAsSet = (query: TraceCondition): boolean => query.kind === 'some' || !canBeUndecided(query);

function canBeUndecided(condition: TraceCondition | SpanCondition): boolean {
  if ('spans' in condition) return canBeUndecided(condition.spans);
  if ('operands' in condition) return [condition.operands].flat().some(canBeUndecided);
  if (!('test' in condition) || condition.test.kind !== 'pattern') return false;
  return condition.test.prefixLimit !== undefined && compilePattern(condition.test.pattern).maxBytes < Infinity;
}

const isPastDeadline = ({ clock, deadlineMs }: ReadView): boolean => clock.monotonicMs() >= deadlineMs;

/** Scans the log backward. The cursor is a log index, because window boundaries can change between steps. */
function createScanPhase(
  { condition, time }: SpanSelection,
  visitSpan: SpanVisitor,
  contents: 'spans' | 'records' = 'spans',
): Phase {
  let lowestScannedIndex = Infinity;
  return async (view) => {
    const scan = new SpanScan(view, condition, time, { contents });
    for (const window of view.windows(time, contents).toReversed()) {
      if (window.first >= lowestScannedIndex) continue;
      const blocks = (await scan.findCandidates(window))
        .filter(({ index }) => index < lowestScannedIndex)
        .toSorted((a, b) => b.index - a.index);
      for (const batch of groupBlocks(blocks, 'read')) {
        await scan.visit(batch, visitSpan);
        lowestScannedIndex = Math.min(...batch.map(({ index }) => index));
        if (isPastDeadline(view)) return false;
      }
      lowestScannedIndex = window.first;
      if (isPastDeadline(view)) return false;
    }
    return true;
  };
}

function* replaceTallies(
  tallies: TraceTallies,
  rows: readonly number[],
  spanReaders: readonly Generator<void, SpanSlice[], void>[],
  confirmRow: RowCheck,
): Generator<void, void, void> {
  const fields = new SpanFields();
  for (const [position, row] of rows.entries()) {
    const spans = yield* spanReaders[position] as Generator<void, SpanSlice[], void>;
    tallies.reset(row);
    for (const [index, { scope, bytes, start, end }] of spans.entries()) {
      assertRecordsJoined(bytes);
      fields.read(bytes, start, end);
      tallies.add(row, scope, bytes, fields);
      if (index % spansPerYield === 0) yield;
    }
    if (tallies.isMatch(row) && !(yield* confirmRow(row, spans))) tallies.reset(row);
  }
}
