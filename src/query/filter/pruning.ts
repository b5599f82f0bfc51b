/**
 * Prunes the blocks of an index window by their summaries, using three-valued logic. Pruning may have false positives,
 * which the scan removes, but never false negatives (rule S1 in docs/protocol.md): a block with a matching span is
 * always a candidate.
 */
import { type SeriesLabels, getStepLimitNs, isEmptyRange } from '../../store/blocks/block-summary.ts';
import { hashServiceName } from '../../store/blocks/summarizer.ts';
import { type SummarizedBlock, unknownBlock, type WindowSummary } from '../../store/index/window-summary.ts';
import { getConditionHandler } from './condition-kinds.ts';
import type { SpanCondition } from '../language/query.ts';
import {
  type SeriesPredicate,
  maybe,
  no,
  type Ternary,
  type SeriesStats,
  type SummaryPredicate,
  replacementCharacter,
  yes,
} from './summary-predicates.ts';

/** Inclusive bounds on span durations. */
export interface DurationBounds {
  readonly shortestNs: number;
  readonly longestNs: number;
}

export interface Pruner {
  readonly contents: 'spans' | 'records';
  /**
   * Returns true if all spans with these labels meet the condition, false if none does, and null if the labels cannot
   * decide. `durations`, if given, bounds the durations of those spans.
   */
  readonly evaluate: (labels: SeriesLabels | null, durations?: DurationBounds) => boolean | null;
  /** The value filter shards that the condition needs, in ascending order. */
  readonly filterShards: readonly number[];
  /** Whether the window has any candidate before value filters are applied. Cheaper than `findCandidates`. */
  hasCandidates(window: WindowSummary): Generator<void, boolean, void>;
  /**
   * Returns the candidate blocks of a window. `filters` holds the value filters by shard. If it is null, value filters
   * are not used.
   */
  findCandidates(
    window: WindowSummary,
    filters: ReadonlyMap<number, Uint8Array> | null,
  ): Generator<void, SummarizedBlock[], void>;
}

/** If `contents` is `'records'`, the candidates are the blocks whose log records may meet the condition. */
export function compilePruner(condition: SpanCondition, contents: 'spans' | 'records' = 'spans'): Pruner {
  const scanCandidates = contents === 'spans' ? scanSpanCandidates : scanRecordCandidates;
  const shards = new Set<number>();
  const bindPredicate = compileSummaryPredicate(condition, shards);
  const labelPredicate = bindPredicate([], null);
  return {
    contents,
    evaluate: (labels, durations) => {
      const result = labelPredicate({ ...unknownSeries, ...durations, labels });
      return result === maybe ? null : result === yes;
    },
    filterShards: [...shards].toSorted((a, b) => a - b),
    *hasCandidates(window) {
      for (const candidate of scanCandidates(window, bindPredicate(window.names, null))) {
        if (candidate !== null) return true;
        yield;
      }
      return false;
    },
    *findCandidates(window, filters) {
      const candidates: SummarizedBlock[] = [];
      for (const candidate of scanCandidates(window, bindPredicate(window.names, filters))) {
        if (candidate === null) yield;
        else candidates.push(candidate);
      }
      return candidates;
    },
  };
}

const labelsPerYield = 64;
const blocksPerYield = 8;

const unknownSeries: SeriesStats = {
  labels: null,
  serviceHash: 0,
  shortestNs: 0,
  longestNs: Infinity,
  block: unknownBlock,
  filterOffset: 0,
};

/** Yields candidates, and null periodically so that the caller can yield to the event loop. */
function* scanSpanCandidates(
  { labels, blocks }: WindowSummary,
  predicate: SeriesPredicate,
): Generator<SummarizedBlock | null, void, void> {
  const serviceHashes = getServiceHashes(labels);
  const stats = { ...unknownSeries };
  // A window has a few hundred label sets, which recur in thousands of series, so evaluate each label set first.
  const canLabelSetMatch = new Uint8Array(labels.length);
  // An indexed loop, because `entries` would allocate two objects per element.
  for (let index = 0; index < labels.length; index += 1) {
    stats.labels = labels[index] as SeriesLabels | null;
    stats.serviceHash = serviceHashes[index] as number;
    canLabelSetMatch[index] = predicate(stats) === no ? 0 : 1;
    if (index % labelsPerYield === 0) yield null;
  }
  for (let blockIndex = 0; blockIndex < blocks.length; blockIndex += 1) {
    if (blockIndex % blocksPerYield === 0) yield null;
    const block = blocks[blockIndex] as SummarizedBlock;
    // Test the block as a whole first, which prunes most blocks in most searches.
    stats.block = block;
    stats.labels = null;
    stats.serviceHash = 0;
    stats.longestNs = Infinity;
    let mayMatch = false;
    if (predicate(stats) !== no)
      for (let index = 0; index < block.series.length && !mayMatch; index += 1) {
        const labelSetIndex = block.series[index] as number;
        if (canLabelSetMatch[labelSetIndex] === 0) continue;
        stats.labels = labels[labelSetIndex] as SeriesLabels | null;
        stats.serviceHash = serviceHashes[labelSetIndex] as number;
        stats.longestNs = getStepLimitNs(block.longest[index] as number);
        mayMatch = predicate(stats) !== no;
      }
    if (mayMatch) yield block;
    stats.filterOffset += block.shardBytes;
  }
}

/** Log records belong to no series, so only the attributes of the whole block are tested. */
function* scanRecordCandidates(
  { blocks }: WindowSummary,
  predicate: SeriesPredicate,
): Generator<SummarizedBlock | null, void, void> {
  const stats = { ...unknownSeries };
  for (const [blockIndex, block] of blocks.entries()) {
    if (blockIndex % blocksPerYield === 0) yield null;
    stats.block = block;
    if (!isEmptyRange(block.records) && predicate(stats) !== no) yield block;
    stats.filterOffset += block.shardBytes;
  }
}

/** A window's labels are only ever appended to, so their hashes stay valid. */
const serviceHashCache = new WeakMap<WindowSummary['labels'], number[]>();

/** Returns the service hash of each label set, or 0 (unknown) for null labels and for names with invalid UTF-8. */
function getServiceHashes(labels: WindowSummary['labels']): readonly number[] {
  const hashes = serviceHashCache.get(labels) ?? [];
  serviceHashCache.set(labels, hashes);
  const hashesByName = new Map<string, number>();
  for (const labelSet of labels.slice(hashes.length)) {
    if (labelSet !== null && !hashesByName.has(labelSet.service) && !labelSet.service.includes(replacementCharacter))
      hashesByName.set(labelSet.service, hashServiceName(Buffer.from(labelSet.service)));
    hashes.push(labelSet === null ? 0 : (hashesByName.get(labelSet.service) ?? 0));
  }
  return hashes;
}

function compileSummaryPredicate(condition: SpanCondition, shards: Set<number>): SummaryPredicate {
  switch (condition.kind) {
    case 'and':
    case 'or': {
      const operandBinders = condition.operands.map((operand) => compileSummaryPredicate(operand, shards));
      const shortCircuit = condition.kind === 'and' ? no : yes;
      return (names, filters) => {
        const predicates = operandBinders.map((operand) => operand(names, filters));
        return combinePredicates(predicates, shortCircuit);
      };
    }
    case 'not': {
      const bindPredicate = compileSummaryPredicate(condition.operands, shards);
      return (names, filters) => {
        const predicate = bindPredicate(names, filters);
        // Three-valued NOT: swaps yes and no, and keeps maybe.
        return (stats) => (yes - predicate(stats)) as Ternary;
      };
    }
    case 'predicate': {
      const bindPredicate = compileSummaryPredicate(condition.operands, shards);
      return (names, filters) => {
        const predicate = bindPredicate(names, filters);
        return (stats) => (predicate(stats) === no ? no : maybe);
      };
    }
    default:
      return getConditionHandler(condition).compileForSummary(shards);
  }
}

/** `shortCircuit` is the operand value that decides the result: `no` for `and`, and `yes` for `or`. */
function combinePredicates(predicates: readonly SeriesPredicate[], shortCircuit: Ternary): SeriesPredicate {
  return (stats) => {
    let combined = (yes - shortCircuit) as Ternary;
    for (const predicate of predicates) {
      const result = predicate(stats);
      if (result === shortCircuit) return result;
      if (result === maybe) combined = maybe;
    }
    return combined;
  };
}
