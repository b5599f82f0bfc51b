/**
 * Corrects a trace comparison for the number of spans. A trace with six attempts at a call reaches more pods, and is
 * more likely to contain a slow or failed span, than a trace with one attempt, even if every attempt behaves alike. A
 * feature that is more common on the side with more spans must therefore also be more common per span.
 *
 * Rates are compared within each operation, with a Cochran-Mantel-Haenszel test for clustered data. Each trace is one
 * observation, because its spans are not independent: all spans of a request share a pod and a tenant.
 */
import { addToCount } from '../counts.ts';

/** `inside` is the set of traces of interest, and `outside` is the control group. */
export type Side = 'inside' | 'outside';

/** The spans of one operation in one trace. */
export interface OperationSpans {
  readonly side: Side;
  readonly traceNumber: number;
  readonly operation: string;
  /** Identifies the service and span kind. Operations that only one side calls are compared within these. */
  readonly family: string;
  count: number;
}

/** The number of spans that have a feature. Entries with no such span are absent. */
export type FeatureHits = ReadonlyMap<OperationSpans, number>;

/**
 * - `confirmed`: the number of spans does not explain the difference.
 * - `explained`: per span, the feature is not significantly more common.
 * - `no-baseline`: the other side has too few comparable spans to tell.
 */
export type RateVerdict = 'confirmed' | 'explained' | 'no-baseline';

/** Spans that are comparable with each other. */
interface Stratum {
  /** By trace number. */
  readonly traces: Map<number, { readonly side: Side; spanCount: number }>;
  readonly traceCounts: Record<Side, number>;
  readonly spanCounts: Record<Side, number>;
}

/** By stratum and trace number. */
type StratifiedHits = ReadonlyMap<Stratum, ReadonlyMap<number, number>>;

/** Up to this ratio between the spans per trace of the two sides, the number of spans cannot cause a finding. */
const maxSimilarSpanRatio = 1.2;
/** Lower than the threshold for traces, because only the few features that passed that test are tested here. */
const minZScore = 3;
const minBaselineTraces = 4;
const operationsPerYield = 1_024;

export class SpanRates {
  readonly #strata = new Map<OperationSpans, Stratum>();
  readonly #traceCounts: Readonly<Record<Side, number>>;

  private constructor(traceCounts: Readonly<Record<Side, number>>) {
    this.#traceCounts = traceCounts;
  }

  static *build(
    operations: readonly OperationSpans[],
    traceCounts: Readonly<Record<Side, number>>,
  ): Generator<void, SpanRates, void> {
    const rates = new SpanRates(traceCounts);
    const operationsBySide = { inside: new Set<string>(), outside: new Set<string>() };
    for (const [index, { side, operation }] of operations.entries()) {
      if (index % operationsPerYield === 0) yield;
      operationsBySide[side].add(operation);
    }
    const strataByKey = new Map<string, Stratum>();
    for (const [index, spans] of operations.entries()) {
      if (index % operationsPerYield === 0) yield;
      const { side, traceNumber, operation, family, count } = spans;
      // Pool the operations that only one side calls by family, so that names that contain IDs remain comparable.
      const key =
        operationsBySide.inside.has(operation) && operationsBySide.outside.has(operation)
          ? `o${operation}`
          : `f${family}`;
      const stratum = strataByKey.getOrInsertComputed(key, createStratum);
      rates.#strata.set(spans, stratum);
      const trace = stratum.traces.get(traceNumber) ?? { side, spanCount: 0 };
      if (trace.spanCount === 0) stratum.traceCounts[side] += 1;
      stratum.traces.set(traceNumber, trace);
      trace.spanCount += count;
      stratum.spanCounts[side] += count;
    }
    return rates;
  }

  /** Checks a feature that more traces on `side` have than on the other side. */
  check(featureHits: FeatureHits, side: Side): RateVerdict {
    const otherSide = side === 'inside' ? 'outside' : 'inside';
    const hits = this.#stratify(featureHits);
    const strata = [...hits.keys()];
    const getSpansPerTrace = ({ spanCounts }: Stratum, of: Side): number => spanCounts[of] / this.#traceCounts[of];
    const hasMoreSpans = strata.some(
      (stratum) => getSpansPerTrace(stratum, side) > maxSimilarSpanRatio * getSpansPerTrace(stratum, otherSide),
    );
    if (!hasMoreSpans || isConstant(hits) || computeZScore(hits, side) >= minZScore) return 'confirmed';
    return strata.some(({ traceCounts }) => traceCounts[otherSide] >= minBaselineTraces) ? 'explained' : 'no-baseline';
  }

  #stratify(featureHits: FeatureHits): StratifiedHits {
    const hits = new Map<Stratum, Map<number, number>>();
    for (const [spans, count] of featureHits) {
      const stratum = this.#strata.get(spans);
      if (stratum === undefined) continue;
      const hitsByTrace = hits.getOrInsertComputed(stratum, () => new Map<number, number>());
      addToCount(hitsByTrace, spans.traceNumber, count);
    }
    return hits;
  }
}

const createStratum = (): Stratum => ({
  traces: new Map(),
  traceCounts: { inside: 0, outside: 0 },
  spanCounts: { inside: 0, outside: 0 },
});

const sum = (values: Iterable<number>): number => [...values].reduce((total, value) => total + value, 0);
const countSpans = ({ spanCounts }: Stratum): number => spanCounts.inside + spanCounts.outside;

/** Whether every span of these operations has the feature. It then just describes the operations, as a route does. */
const isConstant = (hits: StratifiedHits): boolean =>
  [...hits].every(([stratum, hitsByTrace]) => sum(hitsByTrace.values()) === countSpans(stratum));

/** Returns the number of standard errors by which the rate per span is higher on `side`. */
function computeZScore(hits: StratifiedHits, side: Side): number {
  let excess = 0;
  /** By trace number: two estimates of its standard deviation. Summing before squaring allows for correlated spans. */
  const deviations = new Map<number, { observed: number; binomial: number }>();
  for (const [stratum, hitsByTrace] of hits) {
    const { traces, traceCounts } = stratum;
    const sideFraction = traceCounts[side] / traces.size;
    const rates = Array.from(traces, ([traceNumber, trace]) => ({
      traceNumber,
      ...trace,
      rate: (hitsByTrace.get(traceNumber) ?? 0) / trace.spanCount,
    }));
    const meanRate = sum(rates.map(({ rate }) => rate)) / traces.size;
    const spanRate = sum(hitsByTrace.values()) / countSpans(stratum);
    for (const { traceNumber, side: traceSide, spanCount, rate } of rates) {
      const weight = Number(traceSide === side) - sideFraction;
      excess += weight * (rate - meanRate);
      const deviation = deviations.get(traceNumber) ?? { observed: 0, binomial: 0 };
      deviation.observed += Math.sqrt(sideFraction * (1 - sideFraction)) * (rate - meanRate);
      // A rare value is absent from a few spans by chance, in which case the observed variance is too low.
      deviation.binomial += Math.abs(weight) * Math.sqrt((spanRate * (1 - spanRate)) / spanCount);
      deviations.set(traceNumber, deviation);
    }
  }
  const variance = Math.max(
    sum(Array.from(deviations.values(), ({ observed }) => observed ** 2)),
    sum(Array.from(deviations.values(), ({ binomial }) => binomial ** 2)),
  );
  return variance === 0 ? 0 : excess / Math.sqrt(variance);
}
