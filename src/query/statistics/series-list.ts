/**
 * Lists services, operations or addresses from the series totals of windows and hours (series-totals.ts), which the
 * index keeps in memory. Only the windows that their totals cannot answer are aggregated: those that lie partly in the
 * time range, that still have deleted traces, or that have services whose names are too long for labels.
 *
 * The names are exact. The counts only put them in order, and include resent spans, so that a list neither waits for
 * duplicate marks nor scans the copies.
 */
import { limits } from '../../common/limits.ts';
import { hourMs, minuteMs, nsPerMinute } from '../../common/units.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import type { SeriesTotals } from '../../store/index/series-totals.ts';
import type { Aggregated } from '../aggregators/aggregate.ts';
import { reserveGroups } from '../aggregators/aggregator-sink.ts';
import { type Aggregator, createSummary, type Group, needsSpans } from '../aggregators/aggregator.ts';
import { toCountBounds } from '../count-bounds.ts';
import { isLongService } from '../language/long-service.ts';
import type { HourlyRollups, ReadView, RollupWindow } from '../read-view.ts';
import { MinuteCoverage, type TimeSteps } from '../time/time-steps.ts';
import {
  callRateAggregation,
  type CallSeriesList,
  countCalls,
  type Grouping,
  countSeriesCalls,
  mergeSeries,
} from './call-rates.ts';

/** Bounds the memory of a list over span names that contain IDs. */
const maxPendingSeries = 32_768;
const seriesPerYield = 1_024;

/** Sums the totals of many windows, so that each distinct series is classified once. */
class TotalsSum {
  readonly aggregator: Aggregator<CallSeriesList>;
  readonly #view: ReadView;
  readonly #coverage: MinuteCoverage;
  // The minutes that overlap the time range.
  readonly #firstMinute: number;
  readonly #lastMinute: number;
  readonly #service: string | null;
  readonly #needsUnlabeled: boolean;
  /** Stored windows share their label objects (see `LabelPool`). */
  readonly #pendingCounts = new Map<RollupLabels, { count: number }>();

  constructor(view: ReadView, steps: TimeSteps, grouping: Grouping) {
    const { service } = grouping;
    this.aggregator = callRateAggregation.create({ steps, grouping, measure: 'count' });
    this.#view = view;
    this.#coverage = new MinuteCoverage(steps.time);
    this.#firstMinute = Number(steps.time.fromNs / nsPerMinute);
    this.#lastMinute = Number(steps.time.toNs / nsPerMinute);
    this.#service = service;
    this.#needsUnlabeled = view.visibility.includesUnlabeled && (service === null || isLongService(service));
  }

  get isFull(): boolean {
    return this.#pendingCounts.size >= maxPendingSeries;
  }

  /** Returns false, and adds nothing, if the totals are missing or do not suffice. `rowMinutes` is the length of a row. */
  tryAdd(totals: SeriesTotals | null | undefined, rowMinutes: number): boolean {
    if (totals === null || totals === undefined || (totals.hasUnlabeled && this.#needsUnlabeled)) return false;
    const { minutes, labels, spanCounts } = totals;
    const service = this.#service;
    const overlap = minutes === null ? 'none' : this.#findOverlap(minutes.first, minutes.last + rowMinutes - 1);
    const outliers = totals.outliers.filter((row) => service === null || row.labels.service === service);
    const outlierOverlaps = outliers.map(({ minute }) => this.#findOverlap(minute, minute + rowMinutes - 1));
    if (overlap === 'partial' || outlierOverlaps.includes('partial')) return false;
    for (const [position, row] of outliers.entries())
      if (outlierOverlaps[position] === 'full') this.#add(row.labels, row.spanCount);
    if (overlap === 'none') return true;
    const { start, end } = totals.findSeries(service);
    for (let series = start; series < end; series += 1)
      this.#add(labels[series] as RollupLabels, spanCounts[series] as number);
    return true;
  }

  /** Returns how much of the minutes [first, last] lies in the time range. */
  #findOverlap(first: number, last: number): 'full' | 'partial' | 'none' {
    if (this.#coverage.isFullyCovered(first) && this.#coverage.isFullyCovered(last)) return 'full';
    return last < this.#firstMinute || first > this.#lastMinute ? 'none' : 'partial';
  }

  #add(labels: RollupLabels, spanCount: number): void {
    const counter = this.#pendingCounts.get(labels);
    if (counter === undefined) this.#pendingCounts.set(labels, { count: spanCount });
    else counter.count += spanCount;
  }

  /** Passes the visible series to the aggregator. */
  *flush(): Generator<void, void, void> {
    const { aggregator } = this;
    const counts: [Group, number][] = [];
    let seriesCount = 0;
    for (const [labels, { count }] of this.#pendingCounts) {
      const group = this.#view.visibility.allowsLabels(labels) ? aggregator.classify({ kind: 'series', labels }) : null;
      if (group !== null && group !== needsSpans) counts.push([group, count]);
      seriesCount += 1;
      if (seriesCount % seriesPerYield === 0) yield;
    }
    this.#pendingCounts.clear();
    reserveGroups(aggregator, counts);
    const summary = createSummary();
    for (const [group, count] of counts) {
      summary.count = count;
      aggregator.add(group, 0, summary);
    }
  }
}

/** Like `countCalls`, but the series have no durations, and their counts may include duplicates. */
export async function listSeries(
  view: ReadView,
  steps: TimeSteps,
  grouping: Grouping,
): Promise<Aggregated<CallSeriesList>> {
  if (steps.count !== 1) return countCalls(view, steps, grouping, 'count');
  const sum = new TotalsSum(view, steps, grouping);
  const isHourAdded = new Map<HourlyRollups, boolean>();
  const remainingWindows: RollupWindow[] = [];
  for (const window of await view.rollupWindows(steps.time)) {
    if (sum.isFull) await view.executor.run(sum.flush());
    const { hour } = window;
    if (hour !== null && !isHourAdded.has(hour))
      isHourAdded.set(hour, sum.tryAdd(await hour.readTotals?.(), hourMs / minuteMs));
    if (hour !== null && isHourAdded.get(hour) === true) continue;
    const totals = hour === null ? await window.readTotals?.() : (await window.readRollups())?.totals;
    if (!sum.tryAdd(totals, 1)) remainingWindows.push({ ...window, hour: null });
  }
  await view.executor.run(sum.flush());
  const listed = sum.aggregator.result();
  const counted = toCountBounds(sum.aggregator.spanCount, Infinity);
  if (remainingWindows.length === 0) return { ...listed, counted, uncountedWindows: [] };
  const rest = await countCalls({ ...view, rollupWindows: async () => remainingWindows }, steps, grouping, 'count');
  const series = mergeSeries([listed, rest]);
  return {
    series: series.slice(0, limits.listedSeriesMax),
    hasMore: listed.hasMore || rest.hasMore || series.length > limits.listedSeriesMax,
    counted: toCountBounds(countSeriesCalls(series), Infinity),
    uncountedWindows: rest.uncountedWindows,
  };
}
