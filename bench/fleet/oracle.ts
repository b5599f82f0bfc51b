/** Computes the true answers that `FleetTruth` lacks, by generating the traffic again and testing every span. */
import { percentile } from '../harness/statistics.ts';
import type { TimeRange } from '../peers/workload.ts';
import { type Bounds, exactly } from './bounds.ts';
import { type FleetOptions, type FleetSpan, type FleetTrace, FleetTraffic, getRootSpan } from './fleet-traffic.ts';

export type ReadSpan<Value> = (span: FleetSpan, trace: FleetTrace) => Value;

interface Tally {
  add(span: FleetSpan, trace: FleetTrace): void;
  getBounds(): Bounds;
}

type CreateTally = () => Tally;

export interface Evaluation {
  readonly range: TimeRange;
  readonly select: ReadSpan<boolean>;
  readonly createTally: CreateTally;
}

/** Quorate estimates a percentile from a histogram, and VictoriaTraces from a random sample. */
const percentileTolerance = { rank: 0.02, factor: 1.05 };

const findMax = (values: Iterable<number>): number => Iterator.from(values).reduce((a, b) => Math.max(a, b), 0);

/** The highest sum of any group. */
export const sumTopGroup =
  (readKey: ReadSpan<unknown>, readAmount: ReadSpan<number> = () => 1): CreateTally =>
  () => {
    const sums = new Map<unknown, number>();
    return {
      add(span, trace) {
        const key = readKey(span, trace);
        sums.set(key, (sums.get(key) ?? 0) + readAmount(span, trace));
      },
      getBounds: () => exactly(findMax(sums.values())),
    };
  };

export const sumSpans = (readAmount: ReadSpan<number>): CreateTally => sumTopGroup(() => null, readAmount);

export const countSpans: CreateTally = sumSpans(() => 1);

export const countDistinct =
  (readValue: ReadSpan<unknown>, limit = Infinity): CreateTally =>
  () => {
    const values = new Set<unknown>();
    return {
      add(span, trace) {
        if (values.size < limit) values.add(readValue(span, trace));
      },
      getBounds: () => exactly(values.size),
    };
  };

/** The highest percentile of any group. */
export const boundTopPercentile =
  (quantile: number, readKey: ReadSpan<unknown>, readValue: ReadSpan<number>): CreateTally =>
  () => {
    const groups = new Map<unknown, number[]>();
    const { rank, factor } = percentileTolerance;
    // Definitions of a percentile differ by one rank, which matters in a small group.
    const findTop = (direction: -1 | 1): number =>
      findMax(
        groups
          .values()
          .map((values) => percentile(values, Math.min(1, quantile + direction * (rank + 1 / values.length)))),
      );
    return {
      add(span, trace) {
        groups.getOrInsertComputed(readKey(span, trace), () => []).push(readValue(span, trace));
      },
      getBounds: () => ({ min: findTop(-1) / factor, max: findTop(1) * factor }),
    };
  };

/** Evaluates all of them in one pass over the traffic. */
export function evaluate(evaluations: readonly Evaluation[], options: FleetOptions): Map<Evaluation, Bounds> {
  const states = evaluations.map((evaluation) => ({
    evaluation,
    fromUs: evaluation.range.fromMs * 1_000,
    toUs: evaluation.range.toMs * 1_000,
    tally: evaluation.createTally(),
  }));
  for (const trace of new FleetTraffic(options).generateTraces()) {
    const root = getRootSpan(trace);
    for (const { evaluation, fromUs, toUs, tally } of states) {
      if (root.endUs < fromUs || root.startUs >= toUs) continue;
      for (const span of trace.spans)
        if (span.startUs >= fromUs && span.startUs < toUs && evaluation.select(span, trace)) tally.add(span, trace);
    }
  }
  return new Map(states.map(({ evaluation, tally }) => [evaluation, tally.getBounds()]));
}
