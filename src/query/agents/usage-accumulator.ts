/** Accumulates AI agent usage by group value, model and time step. Also merges the totals of several cells. */
import type { ModelUsage, UsageTotals, UsageSeries } from '../../common/api-types.ts';
import { maxGroupValueCharacters } from '../language/group-key.ts';

export interface AccumulatedUsage {
  /** Sorted by descending token count. */
  readonly usage: readonly ModelUsage[];
  /** The totals over all values. */
  readonly overTime: UsageSeries;
  /** Whether some values were omitted. */
  readonly hasMore: boolean;
}

const maxDistinctValues = 20_000;
const maxListedValues = 1_000;
/** Maximum number of time steps that are stored across all values. */
const maxStoredSteps = 60_000;

/** Replaces values that are too long. Their calls count only toward the overall totals. */
const longValuePlaceholder = '-'.repeat(maxGroupValueCharacters + 1);
export const replaceLongValue = (value: string): string =>
  value.length > maxGroupValueCharacters ? longValuePlaceholder : value;

const seriesNames = ['calls', 'errors', 'tokens', 'cost'] as const;
type Series = Readonly<Record<(typeof seriesNames)[number], number[]>>;

const createEmptySeries = (stepCount: number): Series => {
  const createZeros = (): number[] => Array<number>(stepCount).fill(0);
  return { calls: createZeros(), errors: createZeros(), tokens: createZeros(), cost: createZeros() };
};

const countTokens = ({ read, written }: UsageTotals): number => read + written;

export class UsageAccumulator {
  readonly #stepCount: number;
  readonly #usageByKey = new Map<string, ModelUsage & { readonly overTime: Series | null }>();
  readonly #overallSeries: Series;
  #hasMore = false;

  constructor(stepCount: number) {
    this.#stepCount = stepCount;
    this.#overallSeries = createEmptySeries(stepCount);
  }

  addCall(usage: ModelUsage, step: number): void {
    const { calls, errors, cost } = usage;
    const increments = { calls, errors, tokens: countTokens(usage), cost: cost ?? 0 };
    for (const series of [this.#overallSeries, this.#add(usage)])
      if (series !== null)
        for (const name of seriesNames) series[name][step] = (series[name][step] ?? 0) + increments[name];
  }

  /** Adds another cell's totals, which must use the same time steps. */
  merge({ usage, overTime, hasMore }: AccumulatedUsage): void {
    addSeries(this.#overallSeries, overTime);
    for (const entry of usage) addSeries(this.#add(entry, entry.overTime !== null), entry.overTime);
    this.#hasMore ||= hasMore;
  }

  markIncomplete(): void {
    this.#hasMore = true;
  }

  result(): AccumulatedUsage {
    const sortedUsage = [...this.#usageByKey.values()].toSorted(
      (a, b) => countTokens(b) - countTokens(a) || b.calls - a.calls,
    );
    const hasMore = this.#hasMore || sortedUsage.length > maxListedValues;
    return { usage: sortedUsage.slice(0, maxListedValues), overTime: this.#overallSeries, hasMore };
  }

  /**
   * Adds `usage` to the totals of its value and model. Returns the time series to which the caller must add the
   * per-step counts. Returns null if no series is stored, either for lack of room or because some of its per-step
   * counts are unknown.
   */
  #add(usage: ModelUsage, hasSteps = true): Series | null {
    const key = JSON.stringify([usage.value, usage.model]);
    const existing = this.#usageByKey.get(key);
    const isLong = usage.value === longValuePlaceholder || usage.model === longValuePlaceholder;
    if (isLong || (existing === undefined && this.#usageByKey.size >= maxDistinctValues)) {
      this.#hasMore = true;
      return null;
    }
    const hasRoom = (this.#usageByKey.size + 1) * this.#stepCount <= maxStoredSteps;
    const series = existing === undefined ? (hasRoom ? createEmptySeries(this.#stepCount) : null) : existing.overTime;
    const overTime = hasSteps ? series : null;
    this.#usageByKey.set(key, { ...(existing === undefined ? usage : mergeUsage(existing, usage)), overTime });
    return overTime;
  }
}

function addSeries(series: Series | null, addend: UsageSeries | null): void {
  if (series === null || addend === null) return;
  for (const name of seriesNames)
    for (const [step, value] of addend[name].entries()) series[name][step] = (series[name][step] ?? 0) + value;
}

export const mergeUsage = (a: ModelUsage, b: ModelUsage): ModelUsage => ({
  ...a,
  ...addTotals(a, b),
  errors: a.errors + b.errors,
  tookNs: a.tookNs + b.tookNs,
  cost: a.cost === null && b.cost === null ? null : (a.cost ?? 0) + (b.cost ?? 0),
  unpriced: addTotals(a.unpriced, b.unpriced),
});

const addTotals = (a: UsageTotals, b: UsageTotals): UsageTotals => ({
  calls: a.calls + b.calls,
  read: a.read + b.read,
  cached: a.cached + b.cached,
  written: a.written + b.written,
});
