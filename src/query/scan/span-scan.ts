/**
 * Scans blocks for the visible spans that meet a condition and start in a time range. A span includes those of its log
 * records on which the condition or the visitor depends.
 *
 * Workers read the segments. They reduce columns to partial results where the sink allows it, and otherwise return whole
 * spans. Log records are joined on the main thread. A *distinct* scan hides the marked copies of resent spans.
 */
import { SpanFields } from '../../otlp/span-fields.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { isDecidedByColumns } from '../filter/segment-selector.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../filter/span-matcher.ts';
import { toStoredRecordCondition } from '../filter/stored-record-condition.ts';
import { assertRecordsJoined } from '../joined-records.ts';
import type { SpanCondition } from '../language/query.ts';
import { toRecordCondition, withoutRecordTests } from '../language/record-condition.ts';
import type { ReadView, ScanWindow, ViewWindow } from '../read-view.ts';
import { toPortableCondition } from '../tasks/portable-condition.ts';
import type { ScanTask } from '../tasks/scan-protocol.ts';
import { assembleSpansTask, findBlocksTask } from '../tasks/scan-tasks.ts';
import { visitSpanBatch } from '../tasks/span-batch.ts';
import { allTime, type TimeRangeNs } from '../time-range.ts';
import { BestFirstQueue, type BoundedItem } from './best-first-queue.ts';
import {
  type CandidateBlock,
  findCandidateBlocks,
  findHighestBound,
  findSegment,
  groupBlocks,
} from './candidate-blocks.ts';
import { DuplicateFilter } from './duplicate-filter.ts';
import { loadRecordOverlay, type RecordOverlay } from './record-overlay.ts';
import { listRecordWindows } from './record-windows.ts';
import { ScanDispatcher } from './scan-dispatcher.ts';
import type { SpanVisitor } from './span-slice.ts';
import { joinSpan } from './trace-spans.ts';
import { computeNextWaveSize } from './wave-size.ts';
import { WindowPruner } from './window-pruner.ts';

export interface SpanScanOptions {
  /**
   * `joined`, the default, selects spans together with their log records. `spans` ignores records, and `records` visits
   * the stored records instead of spans.
   */
  readonly contents?: 'joined' | 'spans' | 'records';
  /** Selects further records that the visitor needs, for example those with the attribute by which it groups. */
  readonly visitedRecords?: SpanCondition | undefined;
  readonly isDistinct?: boolean;
  /** The windows that the caller will visit by descending bound. Their scan indexes are read ahead. */
  readonly expectedWindows?: readonly ScanWindow[];
}

/** Reduces columns to partial results on workers, and merges those on the main thread. */
export interface ColumnSink<Params = unknown, Output = unknown> {
  /** A result of `defineColumnTask`. */
  readonly task: ScanTask<Params, Output>;
  readonly params: Params;
  merge(outputs: readonly Output[]): Iterable<void>;
}

/** Receives the spans of a scan, as columns where possible. */
export interface SpanSink {
  readonly addSpan: SpanVisitor;
  /** Absent if the sink needs whole spans. */
  readonly columns?: ColumnSink | undefined;
}

type BlockGroup = readonly CandidateBlock[];

/** Conversions are slow and cannot be abandoned, and a wave holds their results in memory. */
const maxConversionsPerWave = 8;

/** Scans the blocks that log records affect. */
interface JoinedScan extends RecordOverlay {
  /** Finds the spans that may meet the condition once they are joined. */
  readonly scan: SpanScan;
  readonly matcher: SpanMatcher;
}

/** Calls other than `findCandidates` must not overlap. */
export class SpanScan {
  /** Null unless the scan is distinct. */
  readonly duplicates: DuplicateFilter | null;
  /** Whether the condition is decided without assembling spans. */
  readonly isDecidedByColumns: boolean;
  readonly dispatcher: ScanDispatcher;
  /** The number of groups that the next `visitWave` accepts. */
  waveSize = 1;
  readonly #view: ReadView;
  readonly #time: TimeRangeNs;
  readonly #pruner: Pruner;
  readonly #windowPruner: WindowPruner | null;
  /** Null if the workers decide the condition. */
  readonly #residualMatcher: SpanMatcher | null;
  /** Null if no record can affect the result. The records are loaded on first use. */
  readonly #getJoinedScan: (() => Promise<JoinedScan | null>) | null = null;

  /** Throws a PatternError if the condition has an invalid or oversized pattern. */
  constructor(
    view: ReadView,
    requestedCondition: SpanCondition,
    time: TimeRangeNs,
    options: SpanScanOptions = {},
    duplicates = options.isDistinct === true ? new DuplicateFilter(requestedCondition) : null,
  ) {
    const { contents = 'joined', visitedRecords } = options;
    const scannedContents = contents === 'records' ? 'records' : 'spans';
    const condition = contents === 'records' ? toStoredRecordCondition(requestedCondition) : requestedCondition;
    const visibility = view.visibility.select(scannedContents).toPortable();
    const matcher = compileSpanCondition(condition);
    const portable = toPortableCondition(condition);
    this.dispatcher = new ScanDispatcher(view, { condition: portable, visibility, time }, duplicates);
    this.duplicates = duplicates;
    this.isDecidedByColumns = portable.isExact && isDecidedByColumns(condition);
    this.#view = view;
    this.#time = time;
    this.#pruner = compilePruner(view.visibility.restrictSpans(condition), scannedContents);
    const { packPruner } = this.#pruner;
    this.#windowPruner = packPruner && new WindowPruner(packPruner, view.codec, options.expectedWindows);
    this.#residualMatcher = portable.isExact ? null : matcher;
    const operands = visitedRecords === undefined ? [condition] : [condition, visitedRecords];
    const recordCondition =
      contents === 'joined' ? toRecordCondition({ kind: 'or', operands }, { includesNegated: true }) : null;
    if (recordCondition === null || listRecordWindows(view, time).length === 0) return;
    let joinedScan: Promise<JoinedScan | null> | null = null;
    this.#getJoinedScan = () => (joinedScan ??= this.#loadJoinedScan(condition, recordCondition));
  }

  async #loadJoinedScan(condition: SpanCondition, recordCondition: SpanCondition): Promise<JoinedScan | null> {
    const view = this.#view;
    const recordScan = new SpanScan(view, recordCondition, allTime, { contents: 'records' });
    const overlay = await loadRecordOverlay(view, recordScan, { condition: recordCondition, spanTime: this.#time });
    if (overlay === null) return null;
    const scan = new SpanScan(view, withoutRecordTests(condition), this.#time, { contents: 'spans' }, this.duplicates);
    return { ...overlay, scan, matcher: compileSpanCondition(condition) };
  }

  /** Resolves with a test for the blocks whose spans may have relevant log records, or with null if none has. */
  async findJoinedBlocks(): Promise<RecordOverlay['affects'] | null> {
    return (await this.#getJoinedScan?.())?.affects ?? null;
  }

  /** Returns the blocks of a window that the index cannot rule out. */
  async findCandidates(window: ViewWindow): Promise<CandidateBlock[]> {
    const candidates = await findCandidateBlocks(window, this.#pruner, this.#time, this.#view, this.#windowPruner);
    if (candidates.length > 0) await this.duplicates?.load(window);
    const joined = this.#getJoinedScan && (await this.#getJoinedScan());
    if (joined === null) return candidates;
    const affectedBlocks = (await joined.scan.findCandidates(window)).filter(joined.affects);
    return [...candidates.filter((block) => !joined.affects(block)), ...affectedBlocks].toSorted(
      (a, b) => a.index - b.index,
    );
  }

  /** Returns the blocks of groups (see `groupBlocks`) that their segments do not rule out. Ignores log records. */
  async filter(groups: readonly BlockGroup[]): Promise<CandidateBlock[]> {
    const results = await this.dispatcher.runAll({ task: findBlocksTask, params: null }, groups);
    return (results ?? []).flatMap(({ output, units }) => {
      const indexes = new Set(output);
      return units.flatMap(({ blocks }) => blocks.filter(({ index }) => indexes.has(index)));
    });
  }

  /** Visits the spans of candidate blocks, in the order of `groupBlocks`. */
  visit(blocks: readonly CandidateBlock[], visitSpan: SpanVisitor): Promise<void> {
    return runWaitingJob(this.#view.executor, this.visitAll(blocks, { addSpan: visitSpan }));
  }

  *visitAll(blocks: readonly CandidateBlock[], sink: SpanSink, selectsCopies = false): WaitingJob<void> {
    for (const group of groupBlocks(blocks, this.duplicates === null ? 'read' : 'convert'))
      yield* this.visitGroup(group, sink, selectsCopies);
  }

  /**
   * Visits a nonempty prefix of the groups in parallel, and returns its length. Only a single group can take longer
   * than until `deadlineMs`.
   */
  *visitWave(groups: readonly BlockGroup[], sink: SpanSink, deadlineMs: number): WaitingJob<number> {
    const { clock } = this.#view;
    const { columns } = sink;
    const joined = this.#getJoinedScan && (yield* waitFor(this.#getJoinedScan()));
    let conversionCount = 0;
    const end = groups.findIndex(
      (group, position) =>
        position === this.waveSize ||
        (joined !== null && group.some(joined.affects)) ||
        (findSegment(group[0] as CandidateBlock) === null && (conversionCount += 1) > maxConversionsPerWave),
    );
    const wave = end < 0 ? groups : groups.slice(0, end);
    if (columns !== undefined && this.#residualMatcher === null && wave.length > 0) {
      const startMs = clock.monotonicMs();
      const outputBytes = yield* this.#visitColumns(wave, columns, wave.length > 1 ? { deadlineMs } : {});
      if (outputBytes !== null) {
        const endMs = clock.monotonicMs();
        const cost = { groupCount: wave.length, elapsedMs: endMs - startMs, outputBytes };
        this.waveSize = computeNextWaveSize(cost, deadlineMs - endMs);
        return wave.length;
      }
    }
    this.waveSize = 1;
    yield* this.visitGroup(groups[0] as BlockGroup, sink);
    return 1;
  }

  /** With `selectsCopies`, a distinct scan visits only the copies that it would otherwise hide. */
  *visitGroup(group: readonly CandidateBlock[], sink: SpanSink, selectsCopies = false): WaitingJob<void> {
    const joined = this.#getJoinedScan && (yield* waitFor(this.#getJoinedScan()));
    if (joined === null) {
      yield* this.#visitStored(group, sink, selectsCopies);
      return;
    }
    const visitAffected = (addSpan: SpanVisitor): WaitingJob<void> =>
      joined.scan.visitGroup(group.filter(joined.affects), { addSpan }, selectsCopies);
    const joiner = yield* joined.getJoiner(visitAffected);
    const joinedFields = new SpanFields();
    const addSpan: SpanVisitor = (scope, storedBytes, storedFields, entryTimeMs) => {
      const span = joinSpan(joiner, scope, storedBytes, storedFields);
      if (span !== null) {
        assertRecordsJoined(span.bytes);
        joinedFields.read(span.bytes, span.start, span.end);
      }
      const [bytes, fields] = span === null ? [storedBytes, storedFields] : [span.bytes, joinedFields];
      if (!joined.matcher.forScope(scope).matches(bytes, fields)) return;
      if (
        span !== null &&
        !selectsCopies &&
        this.duplicates?.addJoinedMatch(scope, storedBytes, storedFields) === false
      )
        return;
      sink.addSpan(scope, bytes, fields, entryTimeMs);
    };
    yield* visitAffected(addSpan);
    const unaffectedBlocks = group.filter((block) => !joined.affects(block));
    yield* this.#visitStored(unaffectedBlocks, sink, selectsCopies);
  }

  /** Returns the size of the partial results, or null if nothing was added because a task was abandoned. */
  *#visitColumns(
    groups: readonly BlockGroup[],
    columns: ColumnSink,
    options: { readonly deadlineMs?: number; readonly selectsCopies?: boolean },
  ): WaitingJob<number | null> {
    const results = yield* waitFor(
      this.dispatcher.runAll({ task: columns.task, params: columns.params, ...options }, groups),
    );
    if (results === null) return null;
    yield* columns.merge(results.map(({ output }) => output));
    return sumCounts(results.map(({ outputBytes }) => outputBytes));
  }

  *#visitStored(group: BlockGroup, { addSpan, columns }: SpanSink, selectsCopies: boolean): WaitingJob<void> {
    const matcher = this.#residualMatcher;
    if (group.length === 0) return;
    if (columns !== undefined && matcher === null) {
      yield* this.#visitColumns([group], columns, { selectsCopies });
      return;
    }
    const results = yield* waitFor(
      this.dispatcher.runAll({ task: assembleSpansTask, params: null, selectsCopies }, [group]),
    );
    const matchers = new Map<BlockScope, ScopeMatcher>();
    for (const { output } of results ?? [])
      yield* visitSpanBatch(output.spans, (scope, bytes, fields, span) => {
        if (matcher !== null && !matchers.has(scope)) matchers.set(scope, matcher.forScope(scope));
        if (matchers.get(scope)?.matches(bytes, fields) !== false)
          addSpan(scope, bytes, fields, output.entryTimesMs[span]);
      });
  }
}

export interface SpanSelection extends Pick<SpanScanOptions, 'visitedRecords'> {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
}

/** One step of `scanSpans`: a window to expand, or a group of blocks to scan. */
type ScanItem = (BoundedItem & { readonly window: ScanWindow }) | GroupItem;
type GroupItem = BoundedItem & { readonly blocks: BlockGroup };

export interface ScanEnd {
  /** After a timeout, all spans that start after this time have been visited. Otherwise null. */
  readonly searchedToNs: bigint | null;
  /** Whether a distinct scan may have visited a copy, because the search for duplicates is incomplete. */
  readonly hasUnresolvedCopies: boolean;
  /** An upper bound, possibly infinite, on the visited spans that have a copy here or in another cell. */
  readonly maxCopies: number;
}

/**
 * Scans the newest blocks first, until the view's deadline or until `isDone`, which is called once for each group
 * of blocks, returns true. A window's summary is read only when the scan reaches it.
 */
export async function scanSpans(
  { condition, time, ...options }: SpanSelection & Pick<SpanScanOptions, 'isDistinct'>,
  view: ReadView,
  sink: SpanVisitor | SpanSink,
  isDone: () => boolean = () => false,
): Promise<ScanEnd> {
  const scan = new SpanScan(view, condition, time, options);
  const { duplicates } = scan;
  const spanSink = typeof sink === 'function' ? { addSpan: sink } : sink;
  const queue = new BestFirstQueue<ScanItem>();
  let hasUnresolvedCopies = false;
  let maxCopies = 0;
  for (const window of view.windows(time)) queue.push({ boundNs: window.boundNs, tieBreaker: '', window });
  /** The groups that have left the queue, but have not been scanned. */
  const pending: GroupItem[] = [];
  let plannedWindowCount = 0;
  for (let next = queue.first; next !== undefined; next = pending[0] ?? queue.first) {
    if (view.clock.monotonicMs() >= view.deadlineMs)
      return { searchedToNs: view.visibility.roundProgress(next.boundNs), hasUnresolvedCopies, maxCopies };
    // Windows without candidates must not hold up the groups that have been found.
    const isWaveFull = pending.length > 0 && Math.max(pending.length, plannedWindowCount) >= scan.waveSize;
    const top = isWaveFull ? undefined : queue.pop();
    if (top === undefined) {
      plannedWindowCount = 0;
      const groups = pending.map(({ blocks }) => blocks);
      const scanned = pending.splice(
        0,
        await runWaitingJob(view.executor, scan.visitWave(groups, spanSink, view.deadlineMs)),
      );
      for (const block of scanned.flatMap(({ blocks }) => blocks)) {
        hasUnresolvedCopies ||= (duplicates?.countUnresolved(block) ?? 0) > 0;
        maxCopies += duplicates?.countUncertain(block) ?? 0;
      }
      if (scanned.some(() => isDone())) break;
    } else if ('window' in top) {
      plannedWindowCount += 1;
      for (const blocks of groupBlocks(await scan.findCandidates(top.window), duplicates === null ? 'read' : 'convert'))
        queue.push({ boundNs: findHighestBound(blocks), tieBreaker: '', blocks });
    } else pending.push(top);
  }
  return { searchedToNs: null, hasUnresolvedCopies, maxCopies };
}
