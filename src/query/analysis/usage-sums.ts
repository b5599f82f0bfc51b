/** Adds up what calls of AI agents used, by value and model, and in steps of time. Or what several clusters have added up. */
import type { ModelUsage, UsageTotals, UsageSeries } from '../../common/api-types.ts';
import { valueCharactersMax } from '../aggregate/group-values.ts';

export interface SummedUsage {
  /** Those with the most tokens first. */
  readonly usage: readonly ModelUsage[];
  /** Of all. */
  readonly overTime: UsageSeries;
  /** There were too many values, so some are left out. */
  readonly hasMore: boolean;
}

/** Different values that are counted, and that are answered. */
const valuesMax = 20_000;
const answeredMax = 1_000;
/** Steps of all values that are kept. */
const stepsMax = 60_000;

/** Stands for all values that are too long to be kept. Their calls only count in the steps of all. */
const longValue = '-'.repeat(valueCharactersMax + 1);
export const keptValue = (value: string): string => (value.length > valueCharactersMax ? longValue : value);

const seriesNames = ['calls', 'errors', 'tokens', 'cost'] as const;
type Series = Readonly<Record<(typeof seriesNames)[number], number[]>>;

const emptySeries = (count: number): Series => {
  const zeros = (): number[] => Array<number>(count).fill(0);
  return { calls: zeros(), errors: zeros(), tokens: zeros(), cost: zeros() };
};

const tokensOf = ({ read, written }: UsageTotals): number => read + written;

export class UsageSums {
  readonly #count: number;
  readonly #sums = new Map<string, ModelUsage & { readonly overTime: Series | null }>();
  readonly #all: Series;
  #hasMore = false;

  /** `count`: of the steps. */
  constructor(count: number) {
    this.#count = count;
    this.#all = emptySeries(count);
  }

  addCall(usage: ModelUsage, step: number): void {
    const { calls, errors, cost } = usage;
    const used = { calls, errors, tokens: tokensOf(usage), cost: cost ?? 0 };
    for (const series of [this.#all, this.#add(usage)])
      if (series !== null) for (const name of seriesNames) series[name][step] = (series[name][step] ?? 0) + used[name];
  }

  /** What a cluster has counted in the same steps. */
  addAll({ usage, overTime, hasMore }: SummedUsage): void {
    addTo(this.#all, overTime);
    for (const one of usage) addTo(this.#add(one, one.overTime !== null), one.overTime);
    this.#hasMore ||= hasMore;
  }

  markIncomplete(): void {
    this.#hasMore = true;
  }

  answer(): SummedUsage {
    const all = [...this.#sums.values()].toSorted((a, b) => tokensOf(b) - tokensOf(a) || b.calls - a.calls);
    const hasMore = this.#hasMore || all.length > answeredMax;
    return { usage: all.slice(0, answeredMax), overTime: this.#all, hasMore };
  }

  /** Returns where its steps are to be added. If some of them are unknown, none are kept. */
  #add(usage: ModelUsage, hasSteps = true): Series | null {
    const key = JSON.stringify([usage.value, usage.model]);
    const known = this.#sums.get(key);
    const isLong = usage.value === longValue || usage.model === longValue;
    if (isLong || (known === undefined && this.#sums.size >= valuesMax)) {
      this.#hasMore = true;
      return null;
    }
    const hasRoom = (this.#sums.size + 1) * this.#count <= stepsMax;
    const series = known === undefined ? (hasRoom ? emptySeries(this.#count) : null) : known.overTime;
    const overTime = hasSteps ? series : null;
    this.#sums.set(key, { ...(known === undefined ? usage : together(known, usage)), overTime });
    return overTime;
  }
}

function addTo(series: Series | null, more: UsageSeries | null): void {
  if (series === null || more === null) return;
  for (const name of seriesNames)
    for (const [step, value] of more[name].entries()) series[name][step] = (series[name][step] ?? 0) + value;
}

export const together = (one: ModelUsage, other: ModelUsage): ModelUsage => ({
  ...one,
  ...plus(one, other),
  errors: one.errors + other.errors,
  tookNs: one.tookNs + other.tookNs,
  cost: one.cost === null && other.cost === null ? null : (one.cost ?? 0) + (other.cost ?? 0),
  unpriced: plus(one.unpriced, other.unpriced),
});

const plus = (one: UsageTotals, other: UsageTotals): UsageTotals => ({
  calls: one.calls + other.calls,
  read: one.read + other.read,
  cached: one.cached + other.cached,
  written: one.written + other.written,
});
