/**
 * Scans blocks for the visible spans that meet a condition and start in a time range. A span includes those of its log
 * records on which the condition or the visitor depends.
 *
 * A *distinct* scan reads only segments, and converts other blocks first. It hides the marked copies of resent spans.
 * Any other scan visits those copies too, and reads an unpacked block row by row unless its segment rules it out.
 */
import { SpanFields } from '../../otlp/span-fields.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { isDecidedByColumns } from '../filter/segment-selector.ts';
import { maybe } from '../filter/slot-verdicts.ts';
import { compileSpanCondition, noMatch, type SpanMatcher } from '../filter/span-matcher.ts';
import { toStoredRecordCondition } from '../filter/stored-record-condition.ts';
import { assertRecordsJoined } from '../joined-records.ts';
import type { SpanCondition } from '../language/query.ts';
import { toRecordCondition, withoutRecordTests } from '../language/record-condition.ts';
import type { ReadView, ScanWindow, ViewWindow } from '../read-view.ts';
import { allTime, type TimeRangeNs } from '../time-range.ts';
import { AssemblyScan } from './assembly-scan.ts';
import { BestFirstQueue, type BoundedItem } from './best-first-queue.ts';
import { type OpenBlockCache, openEntryBlock } from './block-cache.ts';
import { BlockScan } from './block-scan.ts';
import {
  type CandidateBlock,
  findCandidateBlocks,
  findHighestBound,
  groupBlocks,
  scanConcurrency,
} from './candidate-blocks.ts';
import { DuplicateFilter } from './duplicate-filter.ts';
import { loadRecordOverlay, type RecordOverlay } from './record-overlay.ts';
import { listRecordWindows } from './record-windows.ts';
import { listSelectedBlocks, SegmentScan, type Selection, type SelectionVisitor } from './segment-scan.ts';
import type { SpanVisitor } from './span-slice.ts';
import { joinSpan } from './trace-spans.ts';

export interface SpanScanOptions {
  /**
   * `joined`, the default, selects spans together with their log records. `spans` ignores records, and `records` visits
   * the stored records instead of spans.
   */
  readonly contents?: 'joined' | 'spans' | 'records';
  /** Selects further records that the visitor needs, for example those with the attribute by which it groups. */
  readonly visitedRecords?: SpanCondition | undefined;
  readonly isDistinct?: boolean;
  /** Retains the unpacked blocks and their frames that have a match, for a later read of the matching traces. */
  readonly blockCache?: OpenBlockCache;
}

/** Receives the spans of a scan, as columns where possible. */
export interface SpanSink {
  readonly addSpan: SpanVisitor;
  /**
   * Reads the columns that the sink needs, and returns a job that adds the spans whose verdict is `yes`. Null if the
   * sink needs whole spans.
   */
  readonly readSelection: ((selection: Selection) => WaitingJob<Iterable<void>>) | null;
}

/** Scans the blocks that log records affect. */
interface JoinedScan extends RecordOverlay {
  /** Finds the spans that may meet the condition once they are joined. */
  readonly scan: SpanScan;
  readonly matcher: SpanMatcher;
}

/** Reuses its buffers, so calls other than `findCandidates` must not overlap. */
export class SpanScan {
  /** Null unless the scan is distinct. */
  readonly duplicates: DuplicateFilter | null;
  /** Whether the condition is decided without assembling spans. */
  readonly isDecidedByColumns: boolean;
  readonly #view: ReadView;
  readonly #time: TimeRangeNs;
  readonly #pruner: Pruner;
  readonly #segmentScan: SegmentScan;
  readonly #assemblyScan: AssemblyScan;
  readonly #blockScan: BlockScan;
  readonly #blockCache: OpenBlockCache | null;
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
    const { contents = 'joined', visitedRecords, blockCache = null } = options;
    const scannedContents = contents === 'records' ? 'records' : 'spans';
    const condition = contents === 'records' ? toStoredRecordCondition(requestedCondition) : requestedCondition;
    const { allowsScope } = view.visibility.select(scannedContents);
    const matcher = compileSpanCondition(condition);
    const visibleMatcher: SpanMatcher = {
      ...matcher,
      forScope: (scope) => (allowsScope(scope) ? matcher.forScope(scope) : noMatch),
    };
    this.duplicates = duplicates;
    this.isDecidedByColumns = isDecidedByColumns(condition);
    this.#view = view;
    this.#time = time;
    this.#pruner = compilePruner(view.visibility.restrictSpans(condition), scannedContents);
    this.#segmentScan = new SegmentScan(view, condition, allowsScope);
    this.#assemblyScan = new AssemblyScan(visibleMatcher, time);
    this.#blockScan = new BlockScan(visibleMatcher, time, { retainsFrames: blockCache !== null });
    this.#blockCache = blockCache;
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
    const candidates = await findCandidateBlocks(window, this.#pruner, this.#time, this.#view);
    if (candidates.length > 0) await this.duplicates?.load(window);
    const joined = this.#getJoinedScan && (await this.#getJoinedScan());
    if (joined === null) return candidates;
    const affectedBlocks = (await joined.scan.findCandidates(window)).filter(joined.affects);
    return [...candidates.filter((block) => !joined.affects(block)), ...affectedBlocks].toSorted(
      (a, b) => a.index - b.index,
    );
  }

  /** Returns the blocks of a group (see `groupBlocks`) that their segment does not rule out. Ignores log records. */
  *filter(group: readonly CandidateBlock[]): WaitingJob<CandidateBlock[]> {
    const remaining: CandidateBlock[] = [];
    const visit = function* (selection: Selection): WaitingJob<void> {
      remaining.push(...(yield* listSelectedBlocks(selection)));
    };
    yield* this.#segmentScan.visit(group, visit, {
      *visitBlocks(blocks) {
        remaining.push(...blocks);
        yield;
      },
    });
    return remaining;
  }

  /** Visits the spans of candidate blocks, in the order of `groupBlocks`. */
  visit(blocks: readonly CandidateBlock[], visitSpan: SpanVisitor): Promise<void> {
    return runWaitingJob(this.#view.executor, this.visitAll(blocks, { addSpan: visitSpan, readSelection: null }));
  }

  *visitAll(blocks: readonly CandidateBlock[], sink: SpanSink, selectsCopies = false): WaitingJob<void> {
    for (const group of groupBlocks(blocks, this.duplicates === null ? 'read' : 'convert'))
      yield* this.visitGroup(group, sink, selectsCopies);
  }

  /** With `selectsCopies`, a distinct scan visits only the copies that it would otherwise hide. */
  *visitGroup(group: readonly CandidateBlock[], sink: SpanSink, selectsCopies = false): WaitingJob<void> {
    const joined = this.#getJoinedScan && (yield* waitFor(this.#getJoinedScan()));
    if (joined === null) {
      yield* this.#visitStored(group, sink, selectsCopies);
      return;
    }
    const visitAffected = (addSpan: SpanVisitor): WaitingJob<void> =>
      joined.scan.visitGroup(group.filter(joined.affects), { addSpan, readSelection: null }, selectsCopies);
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

  /** Visits the selections of a group, converting its blocks if necessary. Ignores log records and duplicates. */
  visitSelections(group: readonly CandidateBlock[], visit: SelectionVisitor): WaitingJob<void> {
    return this.#segmentScan.visit(group, visit);
  }

  #visitStored(blocks: readonly CandidateBlock[], sink: SpanSink, selectsCopies: boolean): WaitingJob<void> {
    const { duplicates } = this;
    const visitBlocks = (unpacked: readonly CandidateBlock[]): WaitingJob<void> =>
      this.#visitEntries(unpacked, sink.addSpan);
    return this.#segmentScan.visit(blocks, (selection) => this.#visitSelection(selection, sink), {
      duplicates,
      selectsCopies,
      cachesPacks: sink.readSelection === null,
      ...(duplicates === null && { visitBlocks }),
    });
  }

  *#visitSelection(selection: Selection, { addSpan, readSelection }: SpanSink): WaitingJob<void> {
    const { reader, verdicts } = selection;
    if (readSelection !== null) {
      const addColumns = yield* readSelection(selection);
      if (typeof verdicts === 'number' ? verdicts === maybe : verdicts.includes(maybe))
        yield* this.#assemblyScan.visit(selection, addSpan, maybe);
      if (verdicts !== maybe) yield* addColumns;
    } else if (this.duplicates === null && reader.segment.source instanceof Uint8Array)
      // Decompressing the entries is cheaper than assembling their spans.
      yield* this.#visitEntries(yield* listSelectedBlocks(selection), addSpan);
    else yield* this.#assemblyScan.visit(selection, addSpan);
  }

  *#visitEntries(blocks: readonly CandidateBlock[], visitSpan: SpanVisitor): WaitingJob<void> {
    for (let offset = 0; offset < blocks.length; offset += scanConcurrency) {
      const batch = blocks.slice(offset, offset + scanConcurrency);
      const reads = batch.map(
        ({ window, index }) =>
          this.#blockCache?.openEntry(window, index) ?? openEntryBlock(window, index, this.#view.codec),
      );
      for (const [position, block] of (yield* waitFor(Promise.all(reads))).entries())
        if (block !== null) yield* this.#blockScan.scan(block, batch[position] as CandidateBlock, visitSpan);
    }
  }
}

export interface SpanSelection extends Pick<SpanScanOptions, 'visitedRecords'> {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
}

/** One step of `scanSpans`: a window to expand, or a group of blocks to scan. */
type ScanItem = BoundedItem & ({ readonly window: ScanWindow } | { readonly blocks: readonly CandidateBlock[] });

export interface ScanEnd {
  /** After a timeout, all spans that start after this time have been visited. Otherwise null. */
  readonly searchedToNs: bigint | null;
  /** Whether a distinct scan may have visited a copy, because the search for duplicates is incomplete. */
  readonly hasUnresolvedCopies: boolean;
}

/**
 * Scans the newest blocks first, until the view's deadline or until `isDone`, which is called after each group of
 * blocks, returns true. A window's summary is read only when the scan reaches it.
 */
export async function scanSpans(
  { condition, time, ...options }: SpanSelection & Pick<SpanScanOptions, 'isDistinct'>,
  view: ReadView,
  sink: SpanVisitor | SpanSink,
  isDone: () => boolean = () => false,
): Promise<ScanEnd> {
  const scan = new SpanScan(view, condition, time, options);
  const { duplicates } = scan;
  const spanSink = typeof sink === 'function' ? { addSpan: sink, readSelection: null } : sink;
  const queue = new BestFirstQueue<ScanItem>();
  let hasUnresolvedCopies = false;
  for (const window of view.windows(time)) queue.push({ boundNs: window.boundNs, tieBreaker: '', window });
  for (let top = queue.pop(); top !== undefined; top = queue.pop()) {
    if (view.clock.monotonicMs() >= view.deadlineMs)
      return { searchedToNs: view.visibility.roundProgress(top.boundNs), hasUnresolvedCopies };
    if ('window' in top) {
      for (const blocks of groupBlocks(await scan.findCandidates(top.window), duplicates === null ? 'read' : 'convert'))
        queue.push({ boundNs: findHighestBound(blocks), tieBreaker: '', blocks });
      continue;
    }
    await runWaitingJob(view.executor, scan.visitGroup(top.blocks, spanSink));
    hasUnresolvedCopies ||= top.blocks.some((block) => (duplicates?.countUnresolved(block) ?? 0) > 0);
    if (isDone()) break;
  }
  return { searchedToNs: null, hasUnresolvedCopies };
}
