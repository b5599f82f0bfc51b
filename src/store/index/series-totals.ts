/**
 * The span count of each series of a window or an hour, without minutes or durations. That is all that a list of
 * services or operations needs, and it takes about a tenth of the memory of the rollups that it is derived from.
 *
 * Totals answer a query only if they lie fully inside or outside its time range. Rows that are far from the others, the
 * *outliers*, are therefore kept apart with their minutes: one wrong clock must not make the totals useless.
 */
import type { DecodedLabels } from '../blocks/label-pool.ts';
import type { RollupCounts } from '../blocks/rollup-columns.ts';
import type { RollupLabels } from '../blocks/rollups.ts';

// The approximate memory usage, apart from the labels.
const fixedBytes = 500;
const bytesPerService = 130;
const bytesPerSeries = 12;
const bytesPerOutlier = 56;
/** A row is an outlier if its minute is further than this from the median. */
const maxRegularDistanceMinutes = 24 * 60;

interface SeriesRange {
  readonly start: number;
  readonly end: number;
}

interface ServiceTotal extends Pick<RollupLabels, 'tenant' | 'service'> {
  spanCount: number;
}

interface OutlierRow {
  readonly labels: RollupLabels;
  readonly minute: number;
  readonly spanCount: number;
}

const noSeries: SeriesRange = { start: 0, end: 0 };

export class SeriesTotals {
  /** The series that have regular rows, without the catch-all series. Those of one service name are adjacent. */
  readonly labels: readonly RollupLabels[];
  /** Per series. The counts include duplicates. */
  readonly spanCounts: Uint32Array;
  /** The sums of those series. */
  readonly services: readonly Readonly<ServiceTotal>[];
  /** Whether the catch-all series has spans. */
  readonly hasUnlabeled: boolean;
  /** The bounds of the minutes of the regular rows, or null if there are none. */
  readonly minutes: { readonly first: number; readonly last: number } | null;
  readonly outliers: readonly OutlierRow[];
  readonly memoryBytes: number;
  readonly #rangesByService = new Map<string, SeriesRange>();

  constructor({ series, minute, spanCounts }: RollupCounts, { labels, allocatedBytes }: DecodedLabels) {
    const getLabels = (id: number): RollupLabels => labels[id] as RollupLabels;
    const medianMinute = minute.toSorted()[minute.length >>> 1] ?? 0;
    const countsBySeries = new Uint32Array(labels.length);
    const outliers: OutlierRow[] = [];
    let first = Infinity;
    let last = -Infinity;
    for (let row = 0; row < series.length; row += 1) {
      const id = series[row] as number;
      const rowMinute = minute[row] as number;
      const spanCount = spanCounts[row] as number;
      if (id !== 0 && Math.abs(rowMinute - medianMinute) > maxRegularDistanceMinutes) {
        outliers.push({ labels: getLabels(id), minute: rowMinute, spanCount });
        continue;
      }
      countsBySeries[id] = (countsBySeries[id] as number) + spanCount;
      if (id === 0) continue;
      first = Math.min(first, rowMinute);
      last = Math.max(last, rowMinute);
    }
    this.minutes = first <= last ? { first, last } : null;
    this.outliers = outliers;
    this.hasUnlabeled = (countsBySeries[0] ?? 0) > 0;
    const labeledIds: number[] = [];
    for (let id = 1; id < labels.length; id += 1) if (countsBySeries[id] !== 0) labeledIds.push(id);
    const orderedIds: number[] = [];
    const services: ServiceTotal[] = [];
    for (const [service, ids] of Map.groupBy(labeledIds, (id) => getLabels(id).service)) {
      this.#rangesByService.set(service, { start: orderedIds.length, end: orderedIds.length + ids.length });
      const totalsByTenant = new Map<RollupLabels['tenant'], ServiceTotal>();
      for (const id of ids) {
        orderedIds.push(id);
        const { tenant } = getLabels(id);
        totalsByTenant.getOrInsert(tenant, { tenant, service, spanCount: 0 }).spanCount += countsBySeries[id] as number;
      }
      for (const total of totalsByTenant.values()) services.push(total);
    }
    this.services = services;
    this.labels = orderedIds.map(getLabels);
    this.spanCounts = new Uint32Array(orderedIds.map((id) => countsBySeries[id] as number));
    const seriesBytes = bytesPerService * services.length + bytesPerSeries * orderedIds.length;
    this.memoryBytes = fixedBytes + seriesBytes + bytesPerOutlier * outliers.length + allocatedBytes;
  }

  /** Returns the positions of the series of a service in all tenants. Null selects all services. */
  findSeries(service: string | null): SeriesRange {
    return service === null ? { start: 0, end: this.labels.length } : (this.#rangesByService.get(service) ?? noSeries);
  }
}
