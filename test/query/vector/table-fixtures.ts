/** Random spans in a `MeasureTable`, and the naive tallies with which tests compare it. */
import { onTestFinished } from 'vitest';
import { parseMeasure } from '../../../src/common/measures.ts';
import type { SpanGroupValues } from '../../../src/query/values/group-values.ts';
import { everySpan } from '../../../src/query/language/query.ts';
import { hashText } from '../../../src/query/accumulators/distinct-sketch.ts';
import type { MeasureRequest } from '../../../src/query/measure/report/group-ranking.ts';
import { planMeasures } from '../../../src/query/measure/measure-plan.ts';
import { MeasureTable } from '../../../src/query/measure/measure-table.ts';
import type { Amount, NumberSummary } from '../../../src/query/accumulators/number-summary.ts';
import { Tally } from '../../../src/query/accumulators/tally.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import { createList, unusualTexts } from './kernel-fixtures.ts';

/** `amounts` are those of the attribute x, and `texts` are the values of y. */
export interface TestSpan {
  readonly keys: readonly SpanGroupValues[];
  readonly step: number;
  readonly isError: boolean;
  readonly amounts: readonly Amount[];
  readonly texts: readonly string[];
}

/** The sums of these amounts are exact, and therefore do not depend on their order. */
export const exactAmounts = {
  'small integers': (random) => random.between(-3, 3),
  'integers near 2^53': (random) => random.pick([1, 1, -1]) * (Number.MAX_SAFE_INTEGER - random.below(3)),
  prices: (random) => random.between(-99_999, 99_999) / 100,
  'negative decimals': (random) => -random.between(1, 9) / 10,
  'decimals of any scale': (random) => Number(`${random.between(-999, 999)}e-${random.below(23)}`),
  'decimals with 15 digits': (random) =>
    Number(`${random.pick([1, -1]) * (1e15 - random.between(1, 1e9))}e-${random.below(19)}`),
  'integers near 2^63': (random) => random.pick([2n ** 63n - 1n, -(2n ** 63n), 2n ** 53n + 1n, 7]),
  'long decimals': (random) => random.pick([{ units: 10n ** 25n + 1n, scale: 20 }, 0.25, -1]),
} satisfies Record<string, (random: SeededRandom) => Amount>;

export function createRequest(measures: readonly string[], options: Partial<MeasureRequest> = {}): MeasureRequest {
  const time = { fromNs: 0n, toNs: 4_000_000_000n };
  return { traces: { kind: 'some', spans: everySpan }, time, measures: measures.map(parseMeasure), ...options };
}

/** The table lasts until the end of the test. */
export function createTable(request: MeasureRequest, spans: readonly TestSpan[] = []): MeasureTable {
  const table = new MeasureTable(planMeasures(request));
  onTestFinished(() => table.release());
  for (const { keys, step, isError, amounts, texts } of spans) {
    const rows = table.openRows(keys, step);
    const values = texts.map((text) => Buffer.from(text));
    table.addSpans(rows, 1, isError);
    if (table.plan.numbers.length > 0) table.addAmounts(rows, 0, amounts);
    if (table.plan.distincts.length > 0 && texts.length > 0) table.addValues(rows, 0, values, 1);
  }
  return table;
}

export function createSpans(
  random: SeededRandom,
  count: number,
  { by = [], stepMs = null }: MeasureRequest,
  createAmount: (random: SeededRandom) => Amount,
  hasLists = false,
): TestSpan[] {
  const pickTexts = (length: number): string[] =>
    [...new Set(createList(length, () => random.pickSkewed(unusualTexts)))].toSorted();
  return createList(count, () => ({
    keys: by.map(() => (random.below(8) === 0 ? null : pickTexts(hasLists ? random.pick([0, 1, 1, 1, 2, 3]) : 1))),
    step: stepMs === null ? 0 : random.below(4),
    isError: random.below(3) === 0,
    amounts: createList(random.pick([0, 1, 1, 2]), () => createAmount(random)),
    texts: pickTexts(random.below(3)),
  }));
}

export function tallySpans(spans: readonly TestSpan[]): Tally {
  const tally = new Tally({ numbers: [{ hasDistribution: true }], distinctCount: 1 });
  for (const { isError, amounts, texts } of spans) {
    tally.merge([1, Number(isError), [], [[texts.map(hashText), Number(texts.length > 0)]]]);
    tally.numbers[0]?.addAll(amounts);
  }
  return tally;
}

/** Returns everything that a report can read from a summary with a distribution. */
export function describeSummary(summary: NumberSummary) {
  const { spanCount, count, min, max } = summary;
  if (count === 0) return { spanCount, count };
  const { sum, mean, hasExactSum, hasExactMean, hasExactPercentiles, hasRoundedValues } = summary;
  const percentiles = [0, 33.3333, 50, 99.9].map((percent) => summary.computePercentile(percent));
  // A sum within the safe integers may be a number or a bigint.
  const flags = { hasExactSum, hasExactMean, hasExactPercentiles, hasRoundedValues };
  return { spanCount, count, min, max, sum: String(sum), mean, percentiles, ...flags };
}
