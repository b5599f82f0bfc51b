/**
 * How many spans each one of a sample stands for. The index knows how many there are of each service, kind and operation. So the calls
 * of a large import count as they are, and not as if the whole log were like it.
 */
import { nsPerMinute } from '../../common/units.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { RollupLabels, Rollup } from '../../store/blocks/rollups.ts';
import { nameBytesMax } from '../../store/blocks/summary-numbers.ts';
import type { Aggregator } from '../aggregate/aggregate.ts';
import { countRollupSpans } from '../counts.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { isLongService } from '../language/long-service.ts';
import type { TimeRangeNs } from '../time-range.ts';

/** Spans of a sample that have the same service, kind and operation. */
export interface SampledSeries {
  readonly number: number;
  readonly group: SampledGroup;
  spans: number;
}

/** Those with the same service and kind. */
interface SampledGroup {
  readonly series: Map<string, SampledSeries>;
  /** The index does not keep the name of the service. */
  readonly isLong: boolean;
  spans: number;
}

const kindMax = 7;
const keyOf = (service: string, kind: number): string => `${kind} ${service}`;

export class SampledSpans {
  readonly #groups = new Map<string, SampledGroup>();
  #series = 0;
  /** Those that count. */
  spans = 0;

  /** `fields` has read the span in `bytes`. */
  seriesOf(service: string, bytes: Uint8Array, { nameOffset, nameLength, kind }: SpanFields): SampledSeries {
    const key = keyOf(service, Math.min(kind >>> 0, kindMax));
    let group = this.#groups.get(key);
    if (group === undefined)
      this.#groups.set(key, (group = { series: new Map(), isLong: isLongService(service), spans: 0 }));
    const operation = decodeUtf8Range(bytes, nameOffset, nameOffset + Math.min(nameLength, nameBytesMax));
    let series = group.series.get(operation);
    if (series === undefined) {
      group.series.set(operation, (series = { number: this.#series, group, spans: 0 }));
      this.#series += 1;
    }
    return series;
  }

  count(series: SampledSeries): void {
    this.spans += 1;
    series.group.spans += 1;
    series.spans += 1;
  }

  groupOf({ service, kind }: RollupLabels): SampledGroup | undefined {
    return this.#groups.get(keyOf(service, kind));
  }
}

export class SpanWeights implements Aggregator<SpanWeights> {
  readonly #sampled: SampledSpans;
  /** The share of each minute that lies in the time range. */
  readonly #shares = new Map<number, number>();
  readonly #time: TimeRangeNs;
  readonly #stored = new Map<SampledSeries, number>();
  /** Stored spans of operations that the sample does not have. */
  readonly #others = new Map<SampledGroup, number>();
  /** About how many spans of this time are stored. */
  spans = 0;

  /** Each span of the sample stands for stored ones that started in `time`. */
  constructor(sampled: SampledSpans, time: TimeRangeNs) {
    this.#sampled = sampled;
    this.#time = time;
  }

  addRollup(labels: RollupLabels | null, row: Rollup): void {
    const share = this.#shares.get(row.minute) ?? this.#shareOf(row.minute);
    this.#shares.set(row.minute, share);
    const spans = share * countRollupSpans(row);
    this.spans += spans;
    const group = labels === null ? undefined : this.#sampled.groupOf(labels);
    const series = group?.series.get(labels?.operation ?? '');
    if (series !== undefined && series.spans > 0) addTo(this.#stored, series, spans);
    else if (group !== undefined) addTo(this.#others, group, spans);
  }

  addUnlabeled(row: Rollup): void {
    this.addRollup(null, row);
  }

  result(): this {
    return this;
  }

  /** How much of a minute is in the time. */
  #shareOf(minute: number): number {
    const startNs = BigInt(minute) * nsPerMinute;
    const { fromNs, toNs } = this.#time;
    const from = fromNs > startNs ? fromNs : startNs;
    const end = toNs + 1n < startNs + nsPerMinute ? toNs + 1n : startNs + nsPerMinute;
    return end <= from ? 0 : Number(end - from) / Number(nsPerMinute);
  }

  /** How many calls one of the sample stands for. `sides`: its spans. The rarer kind of span says most about it. */
  of(sides: readonly SampledSeries[]): number {
    const [rarest] = sides
      .filter(({ group, spans }) => spans > 0 && !group.isLong)
      .map((series) => ({ series, stored: this.#stored.get(series) ?? 0 }))
      .toSorted((one, other) => one.stored - other.stored);
    if (rarest === undefined) return this.spans / Math.max(1, this.#sampled.spans);
    const { series, stored } = rarest;
    return stored / series.spans + (this.#others.get(series.group) ?? 0) / series.group.spans;
  }
}

function addTo<Key>(sums: Map<Key, number>, key: Key, spans: number): void {
  sums.set(key, (sums.get(key) ?? 0) + spans);
}
