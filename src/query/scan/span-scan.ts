/**
 * Scans blocks for the visible spans that meet a condition and start in a time range. A resent span appears twice. A
 * span includes those of its log records on which the condition or the visitor depends.
 */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { asIndex } from '../../raft/types.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { sumCounts } from '../counts.ts';
import { isDecidedByColumns } from '../filter/pack-selector.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import { toRecordCondition, withoutRecordTests } from '../language/record-condition.ts';
import type { ReadView, RollupWindow, ScanWindow, ViewWindow } from '../read-view.ts';
import { type TimeRangeNs, toRecordTimeRange } from '../time-range.ts';
import { BestFirstQueue, type BoundedItem } from './best-first-queue.ts';
import { BlockScan } from './block-scan.ts';
import {
  type CandidateBlock,
  findCandidateBlocks,
  findPack,
  groupBlocks,
  scanConcurrency,
} from './candidate-blocks.ts';
import { openBlock } from './block-cache.ts';
import type { BatchOptions } from './pack-scan.ts';
import { loadRecordOverlay, type RecordOverlay } from './record-overlay.ts';
import type { SpanVisitor } from './span-slice.ts';
import { joinSpan } from './trace-spans.ts';

/** The size of a small span in a block, which gives an upper bound on the number of spans in a window. */
const minBytesPerSpan = 50;
/** How many times faster packed spans are scanned if neither the condition nor the visitor needs whole spans. */
const batchSpeedup = 12;

export interface ScanPlan {
  readonly blocks: CandidateBlock[];
  readonly estimatedSpanCount: number;
  /** The cost of a scan with a batch visitor, as a number of unpacked spans. */
  readonly batchCost: number;
}

export interface SpanScanOptions {
  /**
   * `joined`, the default, selects spans together with their log records. `spans` ignores records, and `records` visits
   * the stored records instead of spans.
   */
  readonly contents?: 'joined' | 'spans' | 'records';
  /** Selects further records that the visitor needs, for example those with the attribute by which it groups. */
  readonly visitedRecords?: SpanCondition | undefined;
}

/** Scans the blocks that log records affect. */
interface JoinedScan extends RecordOverlay {
  /** Finds the spans that may meet the condition once they are joined. */
  readonly scan: SpanScan;
  readonly matcher: SpanMatcher;
}

export class SpanScan {
  readonly #view: ReadView;
  readonly #time: TimeRangeNs;
  readonly #pruner: Pruner;
  readonly #blockScan: BlockScan;
  readonly #isDecidedByColumns: boolean;
  /** Null if no record can affect the result. The records are loaded on first use. */
  readonly #getJoinedScan: (() => Promise<JoinedScan | null>) | null = null;

  /** Throws a PatternError if the condition has an invalid or oversized pattern. */
  constructor(view: ReadView, condition: SpanCondition, time: TimeRangeNs, options: SpanScanOptions = {}) {
    const { contents = 'joined', visitedRecords } = options;
    const visibleCondition = view.visibility.restrictSpans(condition);
    const scannedContents = contents === 'records' ? 'records' : 'spans';
    this.#view = view;
    this.#time = time;
    this.#pruner = compilePruner(visibleCondition, scannedContents);
    this.#blockScan = new BlockScan(visibleCondition, time, { contents: scannedContents, visibility: view.visibility });
    this.#isDecidedByColumns = isDecidedByColumns(visibleCondition);
    const operands = visitedRecords === undefined ? [condition] : [condition, visitedRecords];
    const recordCondition =
      contents === 'joined' ? toRecordCondition({ kind: 'or', operands }, { includesNegated: true }) : null;
    if (recordCondition === null || view.windows(toRecordTimeRange(time), 'records').length === 0) return;
    let joinedScan: Promise<JoinedScan | null> | null = null;
    this.#getJoinedScan = () => (joinedScan ??= this.#loadJoinedScan(condition, recordCondition));
  }

  async #loadJoinedScan(condition: SpanCondition, recordCondition: SpanCondition): Promise<JoinedScan | null> {
    const [view, recordTime] = [this.#view, toRecordTimeRange(this.#time)];
    const recordScan = new SpanScan(view, recordCondition, recordTime, { contents: 'records' });
    const overlay = await loadRecordOverlay(view, recordScan, { condition: recordCondition, time: recordTime });
    if (overlay === null) return null;
    const scan = new SpanScan(view, withoutRecordTests(condition), this.#time, { contents: 'spans' });
    return { ...overlay, scan, matcher: compileSpanCondition(condition) };
  }

  /** Returns the blocks of a window that the index cannot rule out. */
  async findCandidates(window: ViewWindow): Promise<CandidateBlock[]> {
    const candidates = await findCandidateBlocks(window, this.#pruner, this.#time, this.#view.executor);
    const joined = this.#getJoinedScan && (await this.#getJoinedScan());
    if (joined === null) return candidates;
    const affectedBlocks = (await joined.scan.findCandidates(window)).filter(joined.affects);
    return [...candidates.filter((block) => !joined.affects(block)), ...affectedBlocks].toSorted(
      (a, b) => a.index - b.index,
    );
  }

  /** Returns the candidates of all windows, and estimates the scan's cost as the number of spans in them. */
  async plan(windows: readonly RollupWindow[]): Promise<ScanPlan> {
    const blocks: CandidateBlock[] = [];
    const candidateWindows: { readonly window: RollupWindow; readonly candidateFraction: number }[] = [];
    for (const window of windows) {
      const candidates = await this.findCandidates(window);
      blocks.push(...candidates);
      if (candidates.length > 0)
        candidateWindows.push({ window, candidateFraction: candidates.length / (window.last - window.first + 1) });
    }
    // This cheap upper bound suffices for nearly all queries for rare values. Scanning their few candidate blocks is
    // faster than reading the rollups.
    const maxSpanCount = sumCounts(
      candidateWindows.map(({ window, candidateFraction }) => (candidateFraction * window.bytes) / minBytesPerSpan),
    );
    if (maxSpanCount <= limits.countedSpansMax)
      return { blocks, estimatedSpanCount: maxSpanCount, batchCost: maxSpanCount };
    let estimatedSpanCount = 0;
    for (const { window, candidateFraction } of candidateWindows)
      estimatedSpanCount += (await estimateSpanCount(window)) * candidateFraction;
    const packedFraction = this.#isDecidedByColumns
      ? blocks.filter((block) => findPack(block) !== null).length / blocks.length
      : 0;
    const batchCost = estimatedSpanCount * (1 - packedFraction + packedFraction / batchSpeedup);
    return { blocks, estimatedSpanCount, batchCost };
  }

  /** Visits the blocks in the order of `groupBlocks`. Calls must not overlap. */
  async visit(blocks: readonly CandidateBlock[], visitSpan: SpanVisitor, options: BatchOptions = {}): Promise<void> {
    const joined = this.#getJoinedScan && (await this.#getJoinedScan());
    if (joined === null) return this.#visitStored(blocks, visitSpan, options);
    const joinedFields = new SpanFields();
    await joined.scan.visit(blocks.filter(joined.affects), (scope, storedBytes, storedFields) => {
      const span = joinSpan(joined.joiner, scope, storedBytes, storedFields);
      if (span !== null) joinedFields.read(span.bytes, span.start, span.end);
      const [bytes, fields] = span === null ? [storedBytes, storedFields] : [span.bytes, joinedFields];
      if (joined.matcher.forScope(scope).matches(bytes, fields)) visitSpan(scope, bytes, fields);
    });
    const unaffectedBlocks = blocks.filter((block) => !joined.affects(block));
    return this.#visitStored(unaffectedBlocks, visitSpan, options);
  }

  async #visitStored(blocks: readonly CandidateBlock[], visitSpan: SpanVisitor, options: BatchOptions): Promise<void> {
    const { executor } = this.#view;
    // A scan with a batch visitor reads all blocks of a pack at once, and bypasses the pack cache. Other scans can come
    // back to a pack, so they use the cache.
    const isInBatches = options.batchVisitor != null;
    const candidates = isInBatches ? blocks : await this.#blockScan.dropUnmatchedPacks(blocks, executor);
    for (const group of groupBlocks(candidates)) {
      const firstBlock = group[0] as CandidateBlock;
      const pack = await this.#openPack(firstBlock, isInBatches);
      // Packing may have changed since the blocks were grouped, and a group of unpacked blocks can mix logs.
      const isInPack = ({ window, index }: CandidateBlock): boolean =>
        pack !== null && window.log === firstBlock.window.log && index >= pack.first && index <= pack.last;
      if (pack !== null)
        await executor.run(this.#blockScan.packScan.scan(pack, group.filter(isInPack), visitSpan, options));
      const otherBlocks = group.filter((block) => !isInPack(block));
      await this.#visitBlocks(otherBlocks, visitSpan);
    }
  }

  async #openPack(block: CandidateBlock, isNeededOnce: boolean): Promise<Pack | null> {
    if (findPack(block) === null) return null;
    return isNeededOnce
      ? this.#blockScan.packScan.openUncached(block)
      : ((await block.window.packs?.open(block.index)) ?? null);
  }

  async #visitBlocks(blocks: readonly CandidateBlock[], visitSpan: SpanVisitor): Promise<void> {
    const { codec, executor } = this.#view;
    for (let offset = 0; offset < blocks.length; offset += scanConcurrency) {
      const batch = blocks.slice(offset, offset + scanConcurrency);
      const openBlocks = await Promise.all(batch.map(({ window, index }) => openBlock(window, index, codec)));
      for (const [position, block] of openBlocks.entries())
        if (block !== null)
          await executor.run(this.#blockScan.scan(block, batch[position] as CandidateBlock, visitSpan));
    }
  }
}

/**
 * Estimates the cost of a scan with a batch visitor, as the number of unpacked bytes that take equally long to scan.
 * Unlike `SpanScan.plan`, it reads no index, and assumes that every block is a candidate.
 */
export function estimateBatchScanBytes(windows: readonly ViewWindow[], packSpeedup = batchSpeedup): number {
  let totalBytes = 0;
  for (const { first, last, bytes, packs } of windows) {
    const probes = [first, asIndex(Math.floor((first + last) / 2)), last];
    for (const index of probes) totalBytes += bytes / probes.length / (packs?.find(index) == null ? 1 : packSpeedup);
  }
  return totalBytes;
}

async function estimateSpanCount(window: RollupWindow): Promise<number> {
  const rollups = await window.readRollups();
  if (rollups === null) return window.bytes / minBytesPerSpan;
  let spanCount = 0;
  for (const { counts } of rollups.rows) spanCount += sumCounts(counts);
  return spanCount;
}

export interface SpanSelection extends Pick<SpanScanOptions, 'visitedRecords'> {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
}

/** One step of `scanSpans`: a window to expand, or blocks to scan. */
type ScanItem = BoundedItem & ({ readonly window: ScanWindow } | { readonly blocks: readonly CandidateBlock[] });

/**
 * Scans the newest blocks first, until the view's deadline or until `isDone`, which is called after each batch of
 * blocks, returns true. A window's summary is read only when the scan reaches it. After a timeout, all spans that start
 * after `searchedToNs` have been visited. Otherwise `searchedToNs` is null. With a `batchVisitor`, each pack is scanned
 * as a whole.
 */
export async function scanSpans(
  { condition, time, visitedRecords, batchVisitor = null }: SpanSelection & Pick<BatchOptions, 'batchVisitor'>,
  view: ReadView,
  visitSpan: SpanVisitor,
  isDone: () => boolean = () => false,
): Promise<{ readonly searchedToNs: bigint | null }> {
  const scan = new SpanScan(view, condition, time, { visitedRecords });
  const queue = new BestFirstQueue<ScanItem>();
  for (const window of view.windows(time)) queue.push({ boundNs: window.boundNs, tieBreaker: '', window });
  for (let top = queue.pop(); top !== undefined; top = queue.pop()) {
    if (view.clock.monotonicMs() >= view.deadlineMs)
      return { searchedToNs: view.visibility.roundProgress(top.boundNs) };
    if ('window' in top) {
      const candidates = await scan.findCandidates(top.window);
      for (const blocks of Map.groupBy(candidates, (block) => (batchVisitor && findPack(block)) ?? block).values()) {
        const boundNs = blocks.reduce((highest, block) => (block.boundNs > highest ? block.boundNs : highest), 0n);
        queue.push({ boundNs, tieBreaker: '', blocks });
      }
      continue;
    }
    const batch = [...top.blocks];
    while (batch.length < scanConcurrency && queue.first !== undefined && 'blocks' in queue.first) {
      batch.push(...queue.first.blocks);
      queue.pop();
    }
    await scan.visit(batch, visitSpan, { batchVisitor });
    if (isDone()) break;
  }
  return { searchedToNs: null };
}
