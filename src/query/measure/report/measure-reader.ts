/** Computes the value of a measure from a tally. */
import type { SpanMeasure } from '../../../common/measures.ts';
import type { DistinctSketch } from '../../accumulators/distinct-sketch.ts';
import { costOperand, type MeasurePlan } from '../measure-plan.ts';
import type { ExactNumber, NumberSummary } from '../../accumulators/number-summary.ts';
import type { Tally } from '../../accumulators/tally.ts';

export interface MeasureReader {
  /** `seconds` is the time that the tally covers. Returns null if there is nothing to measure. */
  readonly read: (tally: Tally, seconds: number) => ExactNumber | null;
  readonly isExact: (tally: Tally) => boolean;
  readonly countMissing: (tally: Tally) => number;
}

export const getNumberSummary = ({ numbers }: MeasurePlan, tally: Tally, operand: string): NumberSummary =>
  tally.numbers[numbers.findIndex((input) => input.operand === operand)] as NumberSummary;

export function createMeasureReader(plan: MeasurePlan, measure: SpanMeasure): MeasureReader {
  const fromNumbers = (
    operand: string,
    read: (summary: NumberSummary) => ExactNumber,
    isExact: (summary: NumberSummary) => boolean,
  ): MeasureReader => {
    const get = (tally: Tally): NumberSummary => getNumberSummary(plan, tally, operand);
    return {
      read: (tally) => (get(tally).count === 0 ? null : read(get(tally))),
      isExact: (tally) => get(tally).count === 0 || isExact(get(tally)),
      countMissing: (tally) => tally.spans - get(tally).spanCount,
    };
  };
  switch (measure.kind) {
    case 'count':
      return fromCounts(({ spans }) => spans);
    case 'errors':
      return fromCounts(({ errors }) => errors);
    case 'rate':
      return fromCounts(({ spans }, seconds) => spans / seconds);
    case 'error_rate':
      return fromCounts(({ spans, errors }) => (spans === 0 ? null : errors / spans));
    case 'traces':
      return fromDistinct(plan.distincts.indexOf(null));
    case 'cost':
      // Most spans are not model calls, so they do not count as missing.
      return {
        ...fromNumbers(
          costOperand,
          ({ sum }) => sum,
          ({ hasExactSum }) => hasExactSum,
        ),
        countMissing: () => 0,
      };
    case 'distinct':
      return fromDistinct(plan.distincts.indexOf(measure.operand));
    case 'sum':
      return fromNumbers(
        measure.operand,
        ({ sum }) => sum,
        ({ hasExactSum }) => hasExactSum,
      );
    case 'avg':
      return fromNumbers(
        measure.operand,
        ({ mean }) => mean,
        ({ hasExactMean }) => hasExactMean,
      );
    case 'min':
      return fromNumbers(measure.operand, ({ min }) => min, hasExactExtremes);
    case 'max':
      return fromNumbers(measure.operand, ({ max }) => max, hasExactExtremes);
    case 'percentile':
      return fromNumbers(
        measure.operand,
        (summary) => summary.computePercentile(measure.percent),
        ({ hasExactPercentiles }) => hasExactPercentiles,
      );
    default:
      return measure satisfies never;
  }
}

const hasExactExtremes = ({ hasRoundedValues }: NumberSummary): boolean => !hasRoundedValues;

const fromCounts = (read: MeasureReader['read']): MeasureReader => ({
  read,
  isExact: () => true,
  countMissing: () => 0,
});

function fromDistinct(position: number): MeasureReader {
  const get = (tally: Tally): DistinctSketch => tally.distincts[position] as DistinctSketch;
  return {
    read: (tally) => get(tally).count,
    isExact: (tally) => get(tally).isExact,
    countMissing: (tally) => tally.spans - get(tally).spanCount,
  };
}
