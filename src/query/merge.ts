/**
 * Fields that several results share, and helpers to merge the results of a gateway's cells. Each export is stored in
 * exactly one cell, so span counts add up.
 */
import type { CountAccuracy } from '../common/api-types.ts';
import { addToBucket, sumCounts } from './counts.ts';
import type { Sample } from './scan/sample.ts';

/** `more` is present if the result omits something. */
export interface MoreFlag {
  readonly more?: true;
}

export interface RollupCoverage extends MoreFlag {
  /** The time in ms from which the result is complete, or null if it is complete for the whole range. */
  readonly summarisedFrom: number | null;
}

export interface SampleCoverage extends MoreFlag {
  readonly sample: Sample;
}

export const toMoreFlag = (hasMore: boolean): MoreFlag => (hasMore ? { more: true } : {});

export const mergeMoreFlags = (results: readonly MoreFlag[], isTruncated = false): MoreFlag =>
  toMoreFlag(isTruncated || results.some(({ more }) => more === true));

export function mergeSummarisedFrom(results: readonly RollupCoverage[]): number | null {
  const completeFromTimesMs = results.flatMap(({ summarisedFrom }) => summarisedFrom ?? []);
  return completeFromTimesMs.length === 0 ? null : Math.max(...completeFromTimesMs);
}

/**
 * Merges the progress of several reads that search newest first. Returns the time back to which all of them have
 * searched, or null if all are complete.
 */
export const mergeProgress = (searchedToNs: readonly (bigint | null)[]): bigint | null =>
  searchedToNs.reduce((a, b) => (a === null || (b !== null && b > a) ? b : a), null);

/** Sums the numbers of blocks that were read (`blocks`) and of all blocks in the time range (`of`). */
export const mergeSamples = (results: readonly SampleCoverage[]): Sample => ({
  blocks: sumCounts(results.map(({ sample }) => sample.blocks)),
  of: sumCounts(results.map(({ sample }) => sample.of)),
});

/** Merges the sample sizes of the cells that sampled. The other cells do not report their number of blocks. */
export function mergeOptionalSamples(results: readonly Partial<SampleCoverage>[]): { readonly sample?: Sample } {
  const sampledResults = results.flatMap(({ sample }) => (sample === undefined ? [] : [{ sample }]));
  return sampledResults.length === 0 ? {} : { sample: mergeSamples(sampledResults) };
}

export function addCounts(a: readonly number[], b: readonly number[]): number[] {
  const sum = [...a];
  for (const [index, count] of b.entries()) addToBucket(sum, index, count);
  return sum;
}

export const addHistogramsByStep = (a: readonly (readonly number[])[], b: readonly (readonly number[])[]): number[][] =>
  a.map((buckets, step) => addCounts(buckets, b[step] ?? []));

/** Combines the items that have the same key, in order of first appearance. */
export function mergeByKey<Item>(
  items: readonly Item[],
  toKey: (item: Item) => string,
  combine: (a: Item, b: Item) => Item,
): Item[] {
  return Array.from(Map.groupBy(items, toKey).values(), (group) => group.reduce((a, b) => combine(a, b)));
}

/** Orders by UTF-16 code unit, independent of the locale. */
export const compareStrings = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

interface CellCount {
  readonly counts: readonly number[];
  readonly counted: CountAccuracy;
}

/** Sums the bounds of the cells' counts. */
export function mergeCountAccuracy(results: readonly CellCount[]): CountAccuracy {
  if (results.every(({ counted }) => counted === 'all')) return 'all';
  const sumBound = (bound: 'atLeast' | 'atMost'): number =>
    sumCounts(results.map(({ counts, counted }) => (counted === 'all' ? sumCounts(counts) : counted[bound])));
  return { atLeast: sumBound('atLeast'), atMost: sumBound('atMost') };
}
