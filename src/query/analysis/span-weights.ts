/**
 * Computes sampling weights by post-stratification. The rollups give the true span count of each service, kind and
 * operation, so a large import in the sample is not extrapolated to the whole log.
 */
import { nsPerMinute } from '../../common/units.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import { maxNameBytes } from '../../store/blocks/summary-constants.ts';
import type { Aggregator, Group, SpanClass, SpanSummary } from '../aggregate/aggregator.ts';
import { getClassLabels, labelProjection, labelScopeKeys } from '../aggregate/span-labels.ts';
import { addToCount } from '../counts.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { isLongService } from '../language/long-service.ts';
import type { StepGrid } from '../scan/step-grid.ts';
import type { TimeRangeNs } from '../time-range.ts';

/** The sampled spans that have the same service, kind and operation. */
export interface SampledSeries {
  readonly id: number;
  readonly group: SampledGroup;
  spanCount: number;
}

/** The sampled spans that have the same service and kind. */
interface SampledGroup {
  readonly series: Map<string, SampledSeries>;
  /** Whether the service name is too long for the index. */
  readonly hasLongName: boolean;
  spanCount: number;
}

const maxKind = 7;
const toGroupKey = (service: string, kind: number): string => `${kind} ${service}`;

export class SampledSpans {
  readonly #groups = new Map<string, SampledGroup>();
  #nextSeriesId = 0;
  /** The number of spans passed to `recordSpan`. */
  spanCount = 0;

  /** `fields` must already have been read from the span in `bytes`. */
  getSeries(service: string, bytes: Uint8Array, { nameOffset, nameLength, kind }: SpanFields): SampledSeries {
    const key = toGroupKey(service, Math.min(kind >>> 0, maxKind));
    let group = this.#groups.get(key);
    if (group === undefined)
      this.#groups.set(key, (group = { series: new Map(), hasLongName: isLongService(service), spanCount: 0 }));
    const operation = decodeUtf8Range(bytes, nameOffset, nameOffset + Math.min(nameLength, maxNameBytes));
    let series = group.series.get(operation);
    if (series === undefined) {
      group.series.set(operation, (series = { id: this.#nextSeriesId, group, spanCount: 0 }));
      this.#nextSeriesId += 1;
    }
    return series;
  }

  recordSpan(series: SampledSeries): void {
    this.spanCount += 1;
    series.group.spanCount += 1;
    series.spanCount += 1;
  }

  findGroup({ service, kind }: RollupLabels): SampledGroup | undefined {
    return this.#groups.get(toGroupKey(service, kind));
  }
}

interface LabelGroup extends Group {
  readonly labels: RollupLabels | null;
}

export class SpanWeights implements Aggregator<SpanWeights, LabelGroup> {
  readonly projection = labelProjection;
  readonly scopeKeys = labelScopeKeys;
  readonly measure = 'count';
  /** The time range, extended to whole minutes, in steps of a minute. Partial minutes are prorated instead of scanned. */
  readonly grid: StepGrid;
  readonly #sampledSpans: SampledSpans;
  /** The fraction of each minute that lies in the time range. */
  readonly #minuteFractions = new Map<number, number>();
  readonly #time: TimeRangeNs;
  readonly #storedCounts = new Map<SampledSeries, number>();
  /** The number of stored spans of operations that are missing from the sample. */
  readonly #unsampledCounts = new Map<SampledGroup, number>();
  /** The estimated number of stored spans in the time range. */
  spanCount = 0;

  /** The weights scale `sampledSpans` to the stored spans that start in `time`. */
  constructor(sampledSpans: SampledSpans, time: TimeRangeNs) {
    this.#sampledSpans = sampledSpans;
    this.#time = time;
    const fromNs = time.fromNs - (time.fromNs % nsPerMinute);
    const endNs = time.toNs - (time.toNs % nsPerMinute) + nsPerMinute;
    const count = Number((endNs - fromNs) / nsPerMinute);
    this.grid = { originNs: fromNs, stepNs: nsPerMinute, count, time: { fromNs, toNs: endNs - 1n } };
  }

  classify(spans: SpanClass): LabelGroup {
    const labels = getClassLabels(spans);
    return { key: labels === null ? '' : `${toGroupKey(labels.service, labels.kind)}\0${labels.operation}`, labels };
  }

  add({ labels }: LabelGroup, step: number, { count }: SpanSummary): void {
    const fraction = this.#minuteFractions.get(step) ?? this.#computeMinuteFraction(step);
    this.#minuteFractions.set(step, fraction);
    const spanCount = fraction * count;
    this.spanCount += spanCount;
    const group = labels === null ? undefined : this.#sampledSpans.findGroup(labels);
    const series = group?.series.get(labels?.operation ?? '');
    if (series !== undefined && series.spanCount > 0) addToCount(this.#storedCounts, series, spanCount);
    else if (group !== undefined) addToCount(this.#unsampledCounts, group, spanCount);
  }

  result(): this {
    return this;
  }

  #computeMinuteFraction(step: number): number {
    const startNs = this.grid.originNs + BigInt(step) * nsPerMinute;
    const { fromNs, toNs } = this.#time;
    const overlapStartNs = fromNs > startNs ? fromNs : startNs;
    const overlapEndNs = toNs + 1n < startNs + nsPerMinute ? toNs + 1n : startNs + nsPerMinute;
    return overlapEndNs <= overlapStartNs ? 0 : Number(overlapEndNs - overlapStartNs) / Number(nsPerMinute);
  }

  /**
   * Returns the number of calls that one sampled call represents. `endpointSeries` holds the series of its caller and
   * callee spans. The rarer of the two series gives the better estimate.
   */
  getCallWeight(endpointSeries: readonly SampledSeries[]): number {
    const [rarest] = endpointSeries
      .filter(({ group, spanCount }) => spanCount > 0 && !group.hasLongName)
      .map((series) => ({ series, stored: this.#storedCounts.get(series) ?? 0 }))
      .toSorted((a, b) => a.stored - b.stored);
    if (rarest === undefined) return this.spanCount / Math.max(1, this.#sampledSpans.spanCount);
    const { series, stored } = rarest;
    return stored / series.spanCount + (this.#unsampledCounts.get(series.group) ?? 0) / series.group.spanCount;
  }
}
