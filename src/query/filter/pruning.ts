/**
 * Which blocks of an index window may hold spans that meet a condition (rule S1). The summaries only say "no" or "maybe";
 * the spans in a block decide. Must always hold: a block with a span that meets the condition is a candidate.
 */
import { type Labels, longestNs } from '../../store/blocks/block-summary.ts';
import { serviceHash } from '../../store/blocks/summariser.ts';
import { type SummarisedBlock, unknownBlock, type WindowSummary } from '../../store/index/window-summary.ts';
import { describe } from './condition-kinds.ts';
import type { SpanCondition } from '../language/query.ts';
import { type Check, maybe, no, type Outcome, type Row, type SummaryCheck, undecodable, yes } from './summary-check.ts';

export interface Candidate {
  readonly block: SummarisedBlock;
  /** Bit n: such a span may be in a frame whose number modulo 8 is n. */
  readonly frames: number;
}

/** In ns; both can be the duration of a span. */
export interface DurationBounds {
  readonly shortestNs: number;
  readonly longestNs: number;
}

export interface Pruner {
  /**
   * Whether all spans with these labels meet the condition (true), none does (false), or some may (null). `durations`: of these
   * spans; absent: any.
   */
  readonly decide: (labels: Labels | null, durations?: DurationBounds) => boolean | null;
  /** The shards of the filters that the condition needs, ascending. */
  readonly filterShards: readonly number[];
  /** Whether the window has any candidate without filters. It takes less time than `candidates`. A job that can pause. */
  mayHaveAny(window: WindowSummary): Generator<void, boolean, void>;
  /**
   * The candidates in a window. Without `filters`, by number of the shard, more blocks are candidates. A job that can pause.
   */
  candidates(
    window: WindowSummary,
    filters: ReadonlyMap<number, Uint8Array> | null,
  ): Generator<void, Candidate[], void>;
}

export function compilePruner(condition: SpanCondition): Pruner {
  const shards = new Set<number>();
  const compiled = compile(condition, shards);
  const ofLabels = compiled([], null);
  return {
    decide: (labels, durations) => {
      const outcome = ofLabels({ ...anyRow, ...durations, labels });
      return outcome === maybe ? null : outcome === yes;
    },
    filterShards: [...shards].toSorted((one, other) => one - other),
    *mayHaveAny(window) {
      for (const candidate of candidatesIn(window, compiled(window.names, null))) {
        if (candidate !== null) return true;
        yield;
      }
      return false;
    },
    *candidates(window, filters) {
      const candidates: Candidate[] = [];
      for (const candidate of candidatesIn(window, compiled(window.names, filters))) {
        if (candidate === null) yield;
        else candidates.push(candidate);
      }
      return candidates;
    },
  };
}

/** Labels, and blocks, that are looked at without a pause. */
const labelsPerStep = 64;
const blocksPerStep = 8;

const anyRow: Row = { labels: null, service: 0, shortestNs: 0, longestNs: Infinity, block: unknownBlock, filterAt: 0 };

/** Yields null where it can pause. */
function* candidatesIn({ labels, blocks }: WindowSummary, check: Check): Generator<Candidate | null, void, void> {
  const services = serviceHashes(labels);
  const row = { ...anyRow };
  // A window has some hundred labels, and thousands of series with them. So the labels are asked about first.
  const isPossible = new Uint8Array(labels.length);
  // `entries` would make two objects for each.
  for (let at = 0; at < labels.length; at += 1) {
    row.labels = labels[at] as Labels | null;
    row.service = services[at] as number;
    isPossible[at] = check(row) === no ? 0 : 1;
    if (at % labelsPerStep === 0) yield null;
  }
  for (let number = 0; number < blocks.length; number += 1) {
    if (number % blocksPerStep === 0) yield null;
    const block = blocks[number] as SummarisedBlock;
    // First the block as a whole: most searches end here for most blocks.
    row.block = block;
    row.labels = null;
    row.service = 0;
    row.longestNs = Infinity;
    let frames = 0;
    if (check(row) !== no)
      for (let at = 0; at < block.series.length; at += 1) {
        const series = block.series[at] as number;
        if (isPossible[series] === 0) continue;
        row.labels = labels[series] as Labels | null;
        row.service = services[series] as number;
        row.longestNs = longestNs(block.longest[at] as number);
        if (check(row) !== no) frames |= block.frames[at] as number;
      }
    if (frames !== 0) yield { block, frames };
    row.filterAt += block.shardBytes;
  }
}

/** By label; 0 for any labels, and for a service whose name is no UTF-8: its hash is not known here. */
function serviceHashes(labels: WindowSummary['labels']): number[] {
  const hashes = new Map<string, number>();
  return labels.map((each) => {
    if (each === null || each.service.includes(undecodable)) return 0;
    let hash = hashes.get(each.service);
    if (hash === undefined) hashes.set(each.service, (hash = serviceHash(Buffer.from(each.service))));
    return hash;
  });
}

function compile(condition: SpanCondition, shards: Set<number>): SummaryCheck {
  switch (condition.kind) {
    case 'and':
    case 'or': {
      const compiled = condition.of.map((each) => compile(each, shards));
      const isAnd = condition.kind === 'and';
      return (names, filters) => {
        const checks = compiled.map((each) => each(names, filters));
        return isAnd ? lowestOf(checks) : highestOf(checks);
      };
    }
    case 'not': {
      const compiled = compile(condition.of, shards);
      return (names, filters) => {
        const check = compiled(names, filters);
        return (row) => (yes - check(row)) as Outcome;
      };
    }
    case 'checked': {
      const compiled = compile(condition.of, shards);
      return (names, filters) => {
        const check = compiled(names, filters);
        return (row) => (check(row) === no ? no : maybe);
      };
    }
    default:
      return describe(condition).inSummary(shards);
  }
}

function lowestOf(checks: readonly Check[]): Check {
  return (row) => {
    let lowest: Outcome = yes;
    for (const check of checks) {
      const outcome = check(row);
      if (outcome === no) return no;
      if (outcome < lowest) lowest = outcome;
    }
    return lowest;
  };
}

function highestOf(checks: readonly Check[]): Check {
  return (row) => {
    let highest: Outcome = no;
    for (const check of checks) {
      const outcome = check(row);
      if (outcome === yes) return yes;
      if (outcome > highest) highest = outcome;
    }
    return highest;
  };
}
