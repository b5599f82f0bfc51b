/**
 * Estimates the call graph of a large time range: it runs the exact join on a few slices of the range, and scales the
 * calls to the counts of the rollups (post-stratification).
 *
 * - A *stratum* holds the spans that have the same `CallLabels`. Failed spans have strata of their own, so the failures
 *   of a service add up to their true number, and only their division among its callers is estimated.
 * - *Regular* slices lie at even quantiles of all spans. Each stands for the time steps that are nearest to it.
 * - A *targeted* slice is added for a stratum of which the others have too few spans: a rare service or address, or the
 *   failures of a short incident.
 *
 * The slices depend only on the counts, so all nodes choose the same ones unless they run out of time.
 */
import { limits } from '../../common/limits.ts';
import { minuteMs, nsPerHour, nsPerMinute } from '../../common/units.ts';
import { spanKind, statusCode } from '../../otlp/constants.ts';
import { aggregate } from '../aggregators/aggregate.ts';
import {
  type Aggregator,
  type Group,
  needsSpans,
  type SpanClass,
  type SpanSummary,
} from '../aggregators/aggregator.ts';
import { compareStrings } from '../merge.ts';
import { getClassLabels, labelProjection, labelScopeKeys } from '../rollups/span-labels.ts';
import { addToCount, sumCounts } from '../counts.ts';
import { everySpan } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { computeBitReversedOrder } from '../scan/sample.ts';
import { findGridStep, getStepRange, type StepGrid, toStepGrid } from '../time/step-grid.ts';
import { createHourlySteps, createStepsWithin } from '../time/time-steps.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../time/time-range.ts';
import { CallGraphSum, markEstimate } from './call-graph-merge.ts';
import { type JoinedSlice, joinSlice } from './call-graph-scan.ts';
import type { CallLabels, SampledCallGraph } from './call-graph.ts';

const regularSliceCount = 8;
const maxTargetedSlices = 12;
const maxSliceMinutes = 10;
/** With its margins, a slice may be this many times larger than `mapSliceSpans` before it is truncated. */
const maxSliceFactor = 6;
/** A stratum gets a slice if it has less than this fraction of its share of the sample. */
const minRepresentation = 1 / 2;
/** A regular slice is placed by interpolation in a step with more spans, whose per-minute rollups are slow to read. */
const maxSpansToRefine = 4_000_000;
/** Further strata ignore the address. */
const maxStrata = 2_000;

/** A null address stands for any. Rollups lack it if a service has too many series. */
const toStratumKey = ({ service, kind, isError }: Omit<CallLabels, 'address'>, address: string | null): string =>
  JSON.stringify([service, Math.min(kind >>> 0, 7), isError, address]);

/** A span can have been counted in either of these strata. */
const listStratumKeys = (labels: CallLabels): string[] => [
  toStratumKey(labels, labels.address),
  toStratumKey(labels, null),
];

/** Span counts per time step. */
interface StratumCounts {
  readonly grid: StepGrid;
  readonly totals: Float64Array;
  readonly strata: ReadonlyMap<string, Float64Array>;
}

interface StratumGroup extends Group {
  readonly keyWithoutAddress: string;
}

class StratumCounter implements Aggregator<StratumCounts, StratumGroup> {
  readonly projection = labelProjection;
  readonly scopeKeys = labelScopeKeys;
  readonly measure = 'count';
  spanCount = 0;
  readonly #grid: StepGrid;
  readonly #totals: Float64Array;
  readonly #strata = new Map<string, Float64Array>();

  constructor(grid: StepGrid) {
    this.#grid = grid;
    this.#totals = new Float64Array(grid.count);
  }

  classify(spans: SpanClass): StratumGroup | typeof needsSpans {
    const labels = getClassLabels(spans);
    if (labels === null) return needsSpans;
    const { service, kind, status, to, isOverflow } = labels;
    const common = { service, kind, isError: status === statusCode.error };
    return { key: toStratumKey(common, isOverflow ? null : to), keyWithoutAddress: toStratumKey(common, null) };
  }

  add(group: StratumGroup, step: number, { count }: SpanSummary): void {
    const key = this.#strata.size < maxStrata || this.#strata.has(group.key) ? group.key : group.keyWithoutAddress;
    const counts = this.#strata.getOrInsertComputed(key, () => new Float64Array(this.#grid.count));
    counts[step] = (counts[step] as number) + count;
    this.#totals[step] = (this.#totals[step] as number) + count;
    this.spanCount += count;
  }

  result(): StratumCounts {
    return { grid: this.#grid, totals: this.#totals, strata: this.#strata };
  }
}

function countStrata(view: ReadView, time: TimeRangeNs): Promise<StratumCounts> {
  const steps = time.toNs - time.fromNs > 2n * nsPerHour ? createHourlySteps(time) : createStepsWithin(time, minuteMs);
  const grid = toStepGrid(steps);
  return aggregate(view, { condition: everySpan, grid, steps }, () => new StratumCounter(grid));
}

/** Returns the step that has the given quantile of the counts, and the quantile within that step. */
function findQuantileStep(counts: Float64Array, quantile: number): { step: number; quantile: number } | null {
  let rank = quantile * sumCounts(counts);
  for (const [step, count] of counts.entries()) {
    if (rank < count) return { step, quantile: rank / count };
    rank -= count;
  }
  return null;
}

interface Slice extends JoinedSlice {
  readonly time: TimeRangeNs;
  readonly purpose: SliceTarget['purpose'];
  /** The number of spans in each stratum. */
  readonly sampled: ReadonlyMap<string, number>;
}

type SliceTarget = { readonly purpose: 'regular' } | { readonly purpose: 'targeted'; readonly stratum: string };

/** Uses the slices that are joined by the deadline. If there are none, the graph is empty. */
export async function estimateCallGraph(view: ReadView, time: TimeRangeNs): Promise<SampledCallGraph> {
  const remainingMs = view.deadlineMs - view.clock.monotonicMs();
  // The read fails at the view's deadline, so the last tenth is left for the result.
  const counts = await countStrata({ ...view, deadlineMs: view.deadlineMs - 0.3 * remainingMs }, time);
  const sample = new SliceSample({ ...view, deadlineMs: view.deadlineMs - 0.1 * remainingMs }, counts);
  for (const position of computeBitReversedOrder(regularSliceCount, regularSliceCount))
    await sample.addSlice({ purpose: 'regular' }, (position + 0.5) / regularSliceCount);
  await sample.addTargetedSlices();
  return view.executor.run(sample.scale());
}

class SliceSample {
  readonly #view: ReadView;
  readonly #counts: StratumCounts;
  readonly #slices: Slice[] = [];
  /** The finer counts of single steps, by their time range. */
  readonly #refinedCounts = new Map<string, StratumCounts>();

  constructor(view: ReadView, counts: StratumCounts) {
    this.#view = view;
    this.#counts = counts;
  }

  get #isPastDeadline(): boolean {
    return this.#view.clock.monotonicMs() >= this.#view.deadlineMs;
  }

  /** Joins a slice at a quantile of the target's spans, unless another slice is already there. */
  async addSlice(target: SliceTarget, quantile: number): Promise<void> {
    const time = await this.#locate(this.#counts, target, quantile);
    if (time === null || this.#isPastDeadline) return;
    const others = this.#slices.map((slice) => slice.time).filter(({ toNs }) => toNs >= time.fromNs);
    const toNs = others.reduce((endNs, { fromNs }) => (fromNs <= endNs ? fromNs - 1n : endNs), time.toNs);
    if (toNs < time.fromNs) return;
    const calls = await joinSlice(this.#view, { ...time, toNs }, maxSliceFactor * limits.mapSliceSpans);
    if (calls === null) return;
    const sampled = new Map<string, number>();
    for (const role of calls.roles) {
      // In a truncated slice, the caller of an orphan is probably in another block, so the span says nothing about it.
      const unknownCount = calls.isTruncated && role.kind === spanKind.server ? role.orphanCount : 0;
      for (const key of listStratumKeys(role)) addToCount(sampled, key, role.spanCount - unknownCount);
    }
    this.#slices.push({ ...calls, time: { ...time, toNs }, purpose: target.purpose, sampled });
  }

  /** Serves the largest strata first. */
  async addTargetedSlices(): Promise<void> {
    const { totals, strata } = this.#counts;
    const sampledCount = sumCounts(this.#slices.flatMap(({ roles }) => roles.map(({ spanCount }) => spanCount)));
    const minFraction = (minRepresentation * sampledCount) / sumCounts(totals);
    const largestFirst = Array.from(strata, ([stratum, counts]) => ({ stratum, size: sumCounts(counts) })).toSorted(
      (a, b) => b.size - a.size || compareStrings(a.stratum, b.stratum),
    );
    let attemptCount = 0;
    for (const { stratum, size } of largestFirst) {
      if (sumCounts(this.#slices.map(({ sampled }) => sampled.get(stratum) ?? 0)) > minFraction * size) continue;
      await this.addSlice({ purpose: 'targeted', stratum }, 0.5);
      attemptCount += 1;
      if (attemptCount === maxTargetedSlices) return;
    }
  }

  /** Descends to the minute that has the quantile, and returns a slice that starts with it. */
  async #locate(
    { grid, totals, strata }: StratumCounts,
    target: SliceTarget,
    quantile: number,
  ): Promise<TimeRangeNs | null> {
    const counts = target.purpose === 'regular' ? totals : strata.get(target.stratum);
    const found = counts === undefined ? null : findQuantileStep(counts, quantile);
    if (found === null || this.#isPastDeadline) return null;
    const step = getStepRange(grid, found.step);
    const spanCount = totals[found.step] as number;
    const isTooBusy = target.purpose === 'regular' && grid.stepNs <= 2n * nsPerHour && spanCount > maxSpansToRefine;
    if (grid.stepNs > nsPerMinute && !isTooBusy) {
      const key = `${step.fromNs} ${step.toNs}`;
      const refined = this.#refinedCounts.get(key) ?? (await countStrata(this.#view, step));
      this.#refinedCounts.set(key, refined);
      return this.#locate(refined, target, found.quantile);
    }
    const pointNs = step.fromNs + BigInt(Math.floor(found.quantile * Number(step.toNs - step.fromNs)));
    const fromNs = pointNs - (pointNs % nsPerMinute);
    const spansPerMinute = spanCount / Number(grid.stepNs / nsPerMinute);
    const minutes = target.purpose === 'regular' ? Math.max(1, Math.round(limits.mapSliceSpans / spansPerMinute)) : 1;
    const toNs = fromNs + BigInt(Math.min(minutes, maxSliceMinutes)) * nsPerMinute - 1n;
    return intersectTimeRanges({ fromNs, toNs }, this.#counts.grid.time);
  }

  *scale(): Generator<void, SampledCallGraph, void> {
    const weights = new Map(this.#slices.map((slice) => [slice, new Map<string, number>()]));
    for (const [stratum, counts] of this.#counts.strata) {
      const slices = this.#slices.filter(({ sampled }) => (sampled.get(stratum) ?? 0) > 0);
      for (const [step, count] of counts.entries()) {
        const nearest = count === 0 ? [] : this.#findNearest(slices, step);
        const weight = count / sumCounts(nearest.map(({ sampled }) => sampled.get(stratum) ?? 0));
        for (const slice of nearest) addToCount(weights.get(slice) as Map<string, number>, stratum, weight);
      }
      yield;
    }
    const sum = new CallGraphSum();
    // A span stands at least for itself, even if the counts lack it.
    for (const [slice, byStratum] of weights)
      yield* sum.add(slice, (role) =>
        Math.max(1, sumCounts(listStratumKeys(role).map((key) => byStratum.get(key) ?? 0))),
      );
    const { edges, backends, sample, ...graph } = sum.result();
    return {
      ...graph,
      edges: edges.map(markEstimate),
      backends: backends.map(markEstimate),
      // Equal numbers would claim that the graph is exact.
      sample: { spans: sample.spans, of: Math.max(sumCounts(this.#counts.totals), sample.spans + 1) },
    };
  }

  /** A targeted slice is not typical of other steps, so it stands for them only if no regular slice can. */
  #findNearest(slices: readonly Slice[], step: number): Slice[] {
    const { grid } = this.#counts;
    const distances = slices.map(({ time, purpose }) => {
      const distance = Math.max(0, findGridStep(grid, time.fromNs) - step, step - findGridStep(grid, time.toNs));
      return purpose === 'targeted' && distance > 0 ? grid.count + distance : distance;
    });
    const minDistance = Math.min(...distances);
    return slices.filter((_, position) => distances[position] === minDistance);
  }
}
