/**
 * Lists services, operations or addresses from the series totals of windows and hours (series-totals.ts), which the
 * index keeps in memory. Only the windows that their totals cannot answer are aggregated: those that lie partly in the
 * time range, that still have deleted traces, or that have services whose names are too long for labels.
 *
 * The names are exact. The counts only put them in order. They include resent spans, so that a list neither waits for
 * duplicate marks nor scans the copies, and that of a service covers all of its spans.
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
import type { Visibility } from '../visibility.ts';
import {
  callRateAggregation,
  type CallSeriesList,
  countCalls,
  countSeriesCalls,
  type Grouping,
  mergeSeries,
  serviceGrouping,
} from './call-rates.ts';

/** Bounds the memory of a list over span names that contain IDs. */
const maxPendingSeries = 32_768;
const seriesPerYield = 1_024;

/** Sums the spans of the visible series of many windows. */
interface SeriesCollector {
  /** Whether `flush` must be called before more is added. */
  readonly isFull: boolean;
  /** Adds all but the outliers. */
  addTotals(totals: SeriesTotals): void;
  add(labels: RollupLabels, spanCount: number): void;
  flush(): Generator<void, void, void>;
  /** Call `flush` first. The series are in no particular order. */
  result(): CallSeriesList;
}

/** Reads one total for each service, instead of one for each of its series. */
class ServiceCollector implements SeriesCollector {
  readonly isFull = false;
  readonly #visibility: Visibility;
  readonly #countsByName = new Map<string, number>();
  #hasMore = false;

  constructor(visibility: Visibility) {
    this.#visibility = visibility;
  }

  addTotals({ services }: SeriesTotals): void {
    for (const service of services) this.add(service, service.spanCount);
  }

  add(labels: Pick<RollupLabels, 'tenant' | 'service'>, spanCount: number): void {
    if (!this.#visibility.allowsLabels(labels)) return;
    const count = this.#countsByName.get(labels.service);
    if (count === undefined && this.#countsByName.size >= limits.listedSeriesMax) this.#hasMore = true;
    else this.#countsByName.set(labels.service, (count ?? 0) + spanCount);
  }

  *flush(): Generator<void, void, void> {}

  result(): CallSeriesList {
    const series = Array.from(this.#countsByName, ([name, count]) => ({
      name,
      calls: [count],
      errors: [0],
      durations: [[]],
      fineDurations: [null],
    }));
    return { series, hasMore: this.#hasMore };
  }
}

/** Classifies each distinct series once, which relies on windows sharing their label objects (see `LabelPool`). */
class GroupingCollector implements SeriesCollector {
  readonly #visibility: Visibility;
  readonly #service: string | null;
  readonly #aggregator: Aggregator<CallSeriesList>;
  readonly #pendingCounts = new Map<RollupLabels, number>();

  constructor(visibility: Visibility, steps: TimeSteps, grouping: Grouping) {
    this.#visibility = visibility;
    this.#service = grouping.service;
    this.#aggregator = callRateAggregation.create({ steps, grouping, measure: 'count' });
  }

  get isFull(): boolean {
    return this.#pendingCounts.size >= maxPendingSeries;
  }

  addTotals(totals: SeriesTotals): void {
    const { labels, spanCounts } = totals;
    const { start, end } = totals.findSeries(this.#service);
    for (let series = start; series < end; series += 1)
      this.add(labels[series] as RollupLabels, spanCounts[series] as number);
  }

  add(labels: RollupLabels, spanCount: number): void {
    this.#pendingCounts.set(labels, (this.#pendingCounts.get(labels) ?? 0) + spanCount);
  }

  *flush(): Generator<void, void, void> {
    const aggregator = this.#aggregator;
    const counts: [group: Group, count: number][] = [];
    let seriesCount = 0;
    for (const [labels, count] of this.#pendingCounts) {
      const group = this.#visibility.allowsLabels(labels) ? aggregator.classify({ kind: 'series', labels }) : null;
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

  result(): CallSeriesList {
    return this.#aggregator.result();
  }
}

/** Passes the totals that suffice for a list to its collector. */
class TotalsReader {
  readonly #collector: SeriesCollector;
  readonly #service: string | null;
  readonly #needsUnlabeled: boolean;
  readonly #coverage: MinuteCoverage;
  // The minutes that overlap the time range.
  readonly #firstMinute: number;
  readonly #lastMinute: number;

  constructor(collector: SeriesCollector, visibility: Visibility, { time }: TimeSteps, { service }: Grouping) {
    this.#collector = collector;
    this.#service = service;
    this.#needsUnlabeled = visibility.includesUnlabeled && (service === null || isLongService(service));
    this.#coverage = new MinuteCoverage(time);
    this.#firstMinute = Number(time.fromNs / nsPerMinute);
    this.#lastMinute = Number(time.toNs / nsPerMinute);
  }

  /** Returns false, and adds nothing, if the totals are missing or do not suffice. `rowMs` is the length of a row. */
  tryAdd(totals: SeriesTotals | null | undefined, rowMs: number): boolean {
    if (totals === null || totals === undefined || (totals.hasUnlabeled && this.#needsUnlabeled)) return false;
    const { minutes } = totals;
    const service = this.#service;
    const extraMinutes = rowMs / minuteMs - 1;
    const overlap = minutes === null ? 'none' : this.#findOverlap(minutes.first, minutes.last + extraMinutes);
    const outliers = totals.outliers.filter(({ labels }) => service === null || labels.service === service);
    const outlierOverlaps = outliers.map(({ minute }) => this.#findOverlap(minute, minute + extraMinutes));
    if (overlap === 'partial' || outlierOverlaps.includes('partial')) return false;
    if (overlap === 'full') this.#collector.addTotals(totals);
    for (const [position, { labels, spanCount }] of outliers.entries())
      if (outlierOverlaps[position] === 'full') this.#collector.add(labels, spanCount);
    return true;
  }

  /** Returns how much of the minutes [first, last] lies in the time range. */
  #findOverlap(first: number, last: number): 'full' | 'partial' | 'none' {
    if (this.#coverage.isFullyCovered(first) && this.#coverage.isFullyCovered(last)) return 'full';
    return last < this.#firstMinute || first > this.#lastMinute ? 'none' : 'partial';
  }
}

/** Counts like `ServiceCollector`. */
const spansByService: Grouping = { ...serviceGrouping, getSeries: ({ service }) => ({ name: service, isCall: true }) };

/** Returns the same series as `countCalls`, without durations, and with counts that serve only to order them. */
export async function listSeries(
  view: ReadView,
  steps: TimeSteps,
  grouping: Grouping,
): Promise<Aggregated<CallSeriesList>> {
  if (steps.count !== 1) return countCalls(view, steps, grouping, 'count');
  const { visibility, executor } = view;
  const listsServices = grouping === serviceGrouping;
  const collector = listsServices
    ? new ServiceCollector(visibility)
    : new GroupingCollector(visibility, steps, grouping);
  const reader = new TotalsReader(collector, visibility, steps, grouping);
  const isHourAdded = new Map<HourlyRollups, boolean>();
  const remainingWindows: RollupWindow[] = [];
  for (const window of await view.rollupWindows(steps.time)) {
    if (collector.isFull) await executor.run(collector.flush());
    const { hour } = window;
    if (hour !== null && !isHourAdded.has(hour))
      isHourAdded.set(hour, reader.tryAdd(await hour.readTotals?.(), hourMs));
    if (hour !== null && isHourAdded.get(hour) === true) continue;
    const totals = hour === null ? await window.readTotals?.() : (await window.readRollups())?.totals;
    if (!reader.tryAdd(totals, minuteMs)) remainingWindows.push({ ...window, hour: null });
  }
  await executor.run(collector.flush());
  const remainingView: ReadView = { ...view, rollupWindows: async () => remainingWindows };
  const remainder =
    remainingWindows.length === 0
      ? { series: [], hasMore: false, uncountedWindows: [] }
      : await countCalls(remainingView, steps, listsServices ? spansByService : grouping, 'count');
  const collected = collector.result();
  const allSeries = mergeSeries([collected, remainder]);
  const series = allSeries.slice(0, limits.listedSeriesMax);
  return {
    series,
    hasMore: collected.hasMore || remainder.hasMore || allSeries.length > series.length,
    counted: toCountBounds(countSeriesCalls(series), Infinity),
    uncountedWindows: remainder.uncountedWindows,
  };
}
