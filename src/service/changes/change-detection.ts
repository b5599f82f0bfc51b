/**
 * Change point detection over the call table. For each row and each candidate range of minutes, a likelihood ratio test
 * compares the rate of failed or slow calls in the range with the baseline, which is all other calls of the operation.
 * The score is the signed root of the likelihood ratio statistic, and reads like a z-score. The row of an attribute
 * value must also differ from its own history, and from the other values in the same range. Outgoing calls are also
 * tested for a rise in calls per request.
 *
 * The thresholds were tuned on simulated traffic of a fictional bank, and are guarded by
 * test/service/changes/change-detection.test.ts.
 */
import { computeSignedLikelihoodRoot } from '../../query/compare/likelihood-ratio.ts';
import type { Visibility } from '../../query/visibility.ts';
import { type CallSplit, splitCalls, sumRange } from './call-split.ts';
import {
  minCallsForBreakdown,
  type CallTable,
  copyPrefixSums,
  createPrefixSums,
  type MinuteRange,
  type WatchedOperation,
  type PrefixSums,
} from './call-table.ts';
import type { CallAttribute } from './watched-span.ts';

export type ChangeKind = 'failed' | 'slow' | 'calls';
type RateChangeKind = Exclude<ChangeKind, 'calls'>;

interface RowChange extends MinuteRange {
  readonly kind: ChangeKind;
  readonly operation: WatchedOperation;
  /** Null if the change affects all calls of the operation. */
  readonly attribute: CallAttribute | null;
  /** The significance of the change, on the scale of a z-score. */
  readonly score: number;
  /** The earliest and latest plausible minute of the change point. */
  readonly changePointRange: readonly [number, number];
  /** The rate of failed or slow calls, or the number of calls per request: in the baseline, and during the change. */
  readonly baseline: number;
  readonly observed: number;
  /** The geometric mean duration: in the baseline, and during the change. */
  readonly baselineMs: number;
  readonly durationMs: number;
  /** The prefix sums of the changed row, and of the operation's total row. */
  readonly sums: PrefixSums;
  readonly operationSums: PrefixSums;
  /** Whether the attribute value differs from the other values as significantly as a change must from its baseline. */
  readonly isDistinct: boolean;
}

export interface CallChange extends RowChange {
  /** The calls of the operation, split at the range of this change. */
  readonly splits: {
    readonly all: CallSplit;
    /** Those with the change's attribute value. */
    readonly own: CallSplit;
    /**
     * Those that another change may explain. The keys are the IDs of dependencies, of the service's changed values and,
     * in the total of a service, of its changed operations.
     */
    readonly parts: ReadonlyMap<string, CallSplit>;
  };
}

const thresholds = {
  failed: { minScore: 5.5, minScoreVsOtherValues: 3, minCount: 5, minRateIncrease: 0.02 },
  slow: { minScore: 6, minScoreVsOtherValues: 4.5, minCount: 5, minRateIncrease: 0.1 },
} as const;
const rateChangeKinds = ['failed', 'slow'] as const;
/** Minimum score of a row's calls in the range, when compared with the same row's calls outside the range. */
const minScoreVsHistory = 3;
/**
 * Minimum score for slow calls to an instrumented service. That service reports its own slowness, so the caller's
 * measurement adds only network latency and needs stronger evidence.
 */
const minScoreWithInstrumentedCallee = 10;
const minVolumeScore = 6;
/** Minimum growth factor of the calls per request. */
const minVolumeFactor = 1.5;
/**
 * Call counts are overdispersed relative to a Poisson distribution. This is the assumed extra coefficient of variation.
 */
const volumeVariation = 0.15;
/** Minimum ratio of the mean duration to its baseline. A lower ratio suffices for a sustained change. */
const minSlowdownFactor = 2;
const minSustainedSlowdownFactor = 1.5;
const sustainedMinutes = 15;
const minSlowdownMs = 5;
const minCalls = 5;
const minBaselineCalls = 20;
const minComparisonCalls = 10;
const minBaselineMinutes = 5;
/** One user's burst of requests can coincide with a brief stall, so an outlier must be affected in this many minutes. */
const minOutlierMinutes = 3;
/** Each outlier takes a scan to confirm, so only the most significant ones are reported. */
const maxOutliers = 10;
/**
 * A start minute is a plausible change point if it is within `changePointRadiusMinutes` of the best one, and its
 * likelihood ratio statistic (the squared score) is within `changePointScoreMargin` of the best.
 */
const changePointRadiusMinutes = 15;
const changePointScoreMargin = 6;

/** Whether the rate of affected (failed or slow) calls is significantly higher than the rate among the other calls. */
export const isSignificant = (
  kind: RateChangeKind,
  affectedCalls: number,
  calls: number,
  otherAffectedCalls: number,
  otherCalls: number,
): boolean =>
  affectedCalls >= thresholds[kind].minCount &&
  computeSignedLikelihoodRoot(affectedCalls, calls, otherAffectedCalls, otherCalls) > thresholds[kind].minScore;

/** Whether the calls have changed as substantially and as significantly as those of a reported change. */
export function isElevated(kind: ChangeKind, { during, baseline }: CallSplit): boolean {
  if (kind === 'calls' || !isSignificant(kind, during.affected, during.calls, baseline.affected, baseline.calls))
    return false;
  const slowdownFactor = 2 ** (during.logDuration / during.calls - baseline.logDuration / baseline.calls);
  return (
    during.affected / during.calls - baseline.affected / baseline.calls >= thresholds[kind].minRateIncrease &&
    (kind === 'failed' || slowdownFactor >= minSustainedSlowdownFactor)
  );
}

/** The minutes and services of the table to analyze. */
export interface DetectionRequest extends MinuteRange {
  readonly table: CallTable;
  /** Must not cover the operations of more than one tenant. */
  readonly visibility: Visibility;
}

/**
 * Returns the most significant change of each row and kind, highest score first. The minutes of a change are relative
 * to `start`. Yields after each row.
 */
export function* detectChanges(request: DetectionRequest): Generator<void, CallChange[], void> {
  const { table, visibility, start, end } = request;
  const ranges = listCandidateRanges(end - start);
  const changes: RowChange[] = [];
  // Reuse one buffer, because thousands of rows are tested and few have changed.
  const scratch = createPrefixSums(end - start);
  const requestSumsByService = new Map<string, PrefixSums>();
  const operations = table.listOperations(visibility);
  for (const { service, name, rows } of operations) {
    const totalRow = rows.get('');
    if (name === null && totalRow !== undefined)
      requestSumsByService.set(service, table.computePrefixSums(totalRow, start, end));
  }
  for (const operation of operations) {
    const row = operation.rows.get('');
    if (row === undefined) continue;
    const operationSums = table.computePrefixSums(row, start, end);
    const detector = new OperationChangeDetector(operation, operationSums, ranges, visibility);
    for (const { attribute, slot } of operation.rows.values()) {
      if (attribute?.source === 'dependency') continue;
      const sums =
        attribute === null ? operationSums : table.computePrefixSums({ attribute, slot }, start, end, scratch);
      for (const change of detector.detectRateChanges(attribute, sums))
        if (!isConfoundedByOperation(change, operations, request)) changes.push(change);
      yield;
    }
    const requestSums = requestSumsByService.get(operation.service);
    const volumeChange =
      operation.isRequest || requestSums === undefined ? null : detector.detectVolumeIncrease(requestSums);
    if (volumeChange !== null) changes.push(volumeChange);
  }
  return yield* addSplits(limitOutliers(changes.sort((a, b) => b.score - a.score)), request);
}

function limitOutliers(changes: readonly RowChange[]): RowChange[] {
  const ids = changes.flatMap(({ attribute }) => (attribute?.source === 'outlier' ? attribute.id : []));
  const keptIds = new Set([...new Set(ids)].slice(0, maxOutliers));
  return changes.filter(({ attribute }) => attribute?.source !== 'outlier' || keptIds.has(attribute.id));
}

/** Copies the counts that grouping needs, because the table moves on while changes are confirmed. */
function* addSplits(changes: readonly RowChange[], request: DetectionRequest): Generator<void, CallChange[], void> {
  const { table, start, end } = request;
  const changesByService = Map.groupBy(changes, ({ operation }) => operation.service);
  const results: CallChange[] = [];
  for (const change of changes) {
    const { kind, operation, sums, operationSums } = change;
    const neighbors = changesByService.get(operation.service) ?? [];
    const changedIds = new Set(neighbors.map(({ attribute }) => attribute?.id));
    const parts = new Map<string, CallSplit>();
    for (const [id, row] of operation.rows)
      if (row.attribute?.source === 'dependency' || changedIds.has(id))
        parts.set(id, splitCalls(table.computePrefixSums(row, start, end), kind, change, row.missedCalls));
    for (const neighbor of neighbors)
      if (neighbor.operation.serviceTotal?.id === operation.id)
        parts.set(neighbor.operation.id, splitCalls(neighbor.operationSums, kind, change));
    const all = splitCalls(operationSums, kind, change);
    results.push({ ...change, splits: { all, own: splitCalls(sums, kind, change), parts } });
    yield;
  }
  return results;
}

/**
 * In a service's total, a request attribute that only a failing operation has makes each of its values look worse than
 * the other calls. The value must therefore also differ from the other calls of the operations in which it occurs.
 */
function isConfoundedByOperation(
  { operation, attribute, start, end, sums }: RowChange,
  operations: readonly WatchedOperation[],
  { table, start: firstMinute }: DetectionRequest,
): boolean {
  if (operation.name !== null || attribute === null || attribute.source === 'resource') return false;
  const [failedCalls, calls] = [sumRange(sums.failed, start, end), sumRange(sums.calls, start, end)];
  let [otherFailedCalls, otherCalls] = [0, 0];
  for (const { serviceTotal, rows } of operations) {
    if (serviceTotal?.id !== operation.id) continue;
    const [own, all] = [rows.get(attribute.id), rows.get('')].map(
      (row) => row && table.computePrefixSums(row, firstMinute + start, firstMinute + end),
    );
    if (own === undefined || all === undefined || sumAll(own.calls) === 0) continue;
    otherFailedCalls += sumAll(all.failed) - sumAll(own.failed);
    otherCalls += sumAll(all.calls) - sumAll(own.calls);
  }
  return (
    otherCalls >= minComparisonCalls &&
    computeSignedLikelihoodRoot(failedCalls, calls, otherFailedCalls, otherCalls) <
      thresholds.failed.minScoreVsOtherValues
  );
}

/** An outlier was picked from many values, so it needs more evidence than a value that is always counted. */
function isLastingOutlier({ kind, start, end, sums, isDistinct }: RowChange): boolean {
  let affectedMinutes = 0;
  for (let minute = start; minute < end; minute += 1)
    if (sumRange(sums[kind], minute, minute + 1) > 0) affectedMinutes += 1;
  return isDistinct && affectedMinutes >= minOutlierMinutes;
}

class OperationChangeDetector {
  readonly #operation: WatchedOperation;
  readonly #operationSums: PrefixSums;
  readonly #ranges: readonly MinuteRange[];
  readonly #hasInstrumentedCallee: boolean;
  readonly #dispersionScale: number;

  constructor(
    operation: WatchedOperation,
    operationSums: PrefixSums,
    ranges: readonly MinuteRange[],
    visibility: Visibility,
  ) {
    this.#operation = operation;
    this.#operationSums = operationSums;
    this.#ranges = ranges;
    this.#hasInstrumentedCallee = hasInstrumentedCallee(operation, visibility);
    this.#dispersionScale = Math.sqrt(estimateOverdispersion(operationSums, this.#findLargestSlowdown()));
  }

  /** Returns the range in which all calls of the operation most clearly slowed down, or null if there is none. */
  #findLargestSlowdown(): MinuteRange | null {
    const sums = this.#operationSums;
    const [allSlowCalls, allCalls] = [sumAll(sums.slow), sumAll(sums.calls)];
    if (allSlowCalls < thresholds.slow.minCount) return null;
    let best: { readonly range: MinuteRange | null; readonly score: number } = { range: null, score: 0 };
    for (const range of this.#ranges) {
      if (!this.#isSubstantiallySlower(sums, range, minSlowdownFactor)) continue;
      const slowCalls = sumRange(sums.slow, range.start, range.end);
      const calls = sumRange(sums.calls, range.start, range.end);
      const score = computeSignedLikelihoodRoot(slowCalls, calls, allSlowCalls - slowCalls, allCalls - calls);
      if (score > best.score) best = { range, score };
    }
    return best.range;
  }

  detectRateChanges(attribute: CallAttribute | null, sums: PrefixSums): RowChange[] {
    const calls = sumAll(sums.calls);
    const isOnlyAttributeValue =
      attribute !== null && sumAll(this.#operationSums.calls) - calls <= minCallsForBreakdown;
    if (calls < minCalls || isOnlyAttributeValue) return [];
    return rateChangeKinds.flatMap((kind) => {
      // Skip latency for the total of a service, because it mixes operations with different latencies.
      if (kind === 'slow' && this.#operation.name === null) return [];
      if (sumAll(sums[kind]) < thresholds[kind].minCount) return [];
      let bestCandidate: { readonly range: MinuteRange; readonly score: number } | null = null;
      for (const range of this.#ranges) {
        const score = this.#computeScore(kind, attribute === null, sums, range, bestCandidate?.score ?? 0);
        if (score > 0) bestCandidate = { range, score };
      }
      if (bestCandidate === null) return [];
      const change = this.#createChange(kind, attribute, sums, bestCandidate.range, bestCandidate.score);
      return attribute?.source !== 'outlier' || isLastingOutlier(change) ? [change] : [];
    });
  }

  /** Returns 0 if the change is not significant or does not exceed `bestScore`. */
  #computeScore(
    kind: RateChangeKind,
    isTotalRow: boolean,
    sums: PrefixSums,
    range: MinuteRange,
    bestScore: number,
  ): number {
    const { start, end } = range;
    const threshold = thresholds[kind];
    const [rowCounts, operationCounts] = [sums[kind], this.#operationSums[kind]];
    const calls = sumRange(sums.calls, start, end);
    const affectedCalls = sumRange(rowCounts, start, end);
    if (calls < minCalls || affectedCalls < threshold.minCount) return 0;
    const baselineCalls = sumAll(this.#operationSums.calls) - calls;
    const baselineAffectedCalls = sumAll(operationCounts) - affectedCalls;
    if (baselineCalls < minBaselineCalls) return 0;
    if (affectedCalls / calls - baselineAffectedCalls / baselineCalls < threshold.minRateIncrease) return 0;
    // Correct for overdispersion only in latency: a fluctuating error rate is itself worth reporting.
    const dispersionScale = kind === 'failed' ? 1 : this.#dispersionScale;
    // Overdispersion affects all attribute values alike, so only the total row is scaled here.
    const score =
      computeSignedLikelihoodRoot(affectedCalls, calls, baselineAffectedCalls, baselineCalls) /
      (isTotalRow ? dispersionScale : 1);
    if (score <= threshold.minScore || score <= bestScore) return 0;
    if (kind === 'slow' && !this.#isSubstantiallySlower(sums, range)) return 0;
    const [pastAffectedCalls, pastCalls] = [sumAll(rowCounts) - affectedCalls, sumAll(sums.calls) - calls];
    if (pastCalls >= minComparisonCalls) {
      const scoreVsHistory = computeSignedLikelihoodRoot(affectedCalls, calls, pastAffectedCalls, pastCalls);
      if (scoreVsHistory / dispersionScale < minScoreVsHistory) return 0;
    }
    if (kind === 'slow' && score < minScoreWithInstrumentedCallee && this.#hasInstrumentedCallee) return 0;
    const otherValueCalls = sumRange(this.#operationSums.calls, start, end) - calls;
    const otherValueAffectedCalls = sumRange(operationCounts, start, end) - affectedCalls;
    const isLikeOtherValues =
      !isTotalRow &&
      otherValueCalls >= minComparisonCalls &&
      computeSignedLikelihoodRoot(affectedCalls, calls, otherValueAffectedCalls, otherValueCalls) <
        threshold.minScoreVsOtherValues;
    return isLikeOtherValues ? 0 : score;
  }

  #isSubstantiallySlower(
    sums: PrefixSums,
    range: MinuteRange,
    factor = range.end - range.start >= sustainedMinutes ? minSustainedSlowdownFactor : minSlowdownFactor,
  ): boolean {
    const { baselineMs, durationMs } = this.#computeMeanDurations(sums, range);
    return durationMs >= factor * baselineMs && durationMs - baselineMs >= minSlowdownMs;
  }

  #computeMeanDurations(sums: PrefixSums, { start, end }: MinuteRange): Pick<CallChange, 'baselineMs' | 'durationMs'> {
    const logDuration = sumRange(sums.logDuration, start, end);
    const calls = sumRange(sums.calls, start, end);
    const baselineCalls = sumAll(this.#operationSums.calls) - calls;
    return {
      baselineMs: 2 ** ((sumAll(this.#operationSums.logDuration) - logDuration) / baselineCalls),
      durationMs: 2 ** (logDuration / calls),
    };
  }

  #createChange(
    kind: RateChangeKind,
    attribute: CallAttribute | null,
    sums: PrefixSums,
    range: MinuteRange,
    score: number,
  ): RowChange {
    const { start, end } = range;
    const rowCounts = sums[kind];
    const getBaselineCounts = (candidateStart: number): readonly [number, number] => [
      sumAll(this.#operationSums[kind]) - sumRange(rowCounts, candidateStart, end),
      sumAll(this.#operationSums.calls) - sumRange(sums.calls, candidateStart, end),
    ];
    const scoreFrom = (candidateStart: number): number =>
      computeSignedLikelihoodRoot(
        sumRange(rowCounts, candidateStart, end),
        sumRange(sums.calls, candidateStart, end),
        ...getBaselineCounts(candidateStart),
      ) / (kind === 'slow' && attribute === null ? this.#dispersionScale : 1);
    const changePointRange: [number, number] = [start, start];
    for (
      let candidateStart = Math.max(1, start - changePointRadiusMinutes);
      candidateStart < Math.min(end, start + changePointRadiusMinutes);
      candidateStart += 1
    ) {
      const candidateScore = scoreFrom(candidateStart);
      if (candidateScore <= 0 || candidateScore ** 2 <= score ** 2 - changePointScoreMargin) continue;
      changePointRange[0] = Math.min(changePointRange[0], candidateStart);
      changePointRange[1] = Math.max(changePointRange[1], candidateStart);
    }
    const [baselineAffectedCalls, baselineCalls] = getBaselineCounts(start);
    const own = splitCalls(sums, kind, range).during;
    const all = splitCalls(this.#operationSums, kind, range).during;
    return {
      kind,
      operation: this.#operation,
      attribute,
      start,
      end,
      score,
      changePointRange,
      baseline: baselineAffectedCalls / baselineCalls,
      observed: sumRange(rowCounts, start, end) / sumRange(sums.calls, start, end),
      ...this.#computeMeanDurations(sums, range),
      isDistinct: isSignificant(kind, own.affected, own.calls, all.affected - own.affected, all.calls - own.calls),
      sums: copyPrefixSums(sums),
      operationSums: this.#operationSums,
    };
  }

  /** Detects a rise in outgoing calls per request that the service handled. */
  detectVolumeIncrease({ calls: requests }: PrefixSums): RowChange | null {
    const { calls } = this.#operationSums;
    const minuteCount = calls.length - 1;
    let bestChange: RowChange | null = null;
    for (const { start, end } of this.#ranges) {
      const callCount = sumRange(calls, start, end);
      const requestCount = sumRange(requests, start, end);
      const [baselineCalls, baselineRequests] = [sumAll(calls) - callCount, sumAll(requests) - requestCount];
      if (callCount < minBaselineCalls || requestCount === 0 || baselineCalls <= 0 || baselineRequests <= 0) continue;
      const [baseline, observed] = [baselineCalls / baselineRequests, callCount / requestCount];
      // The ratio must also exceed that of the preceding minutes, or a later drop would look like a rise.
      const precedingRatio = (calls[start] as number) / (requests[start] as number);
      if (!(observed > minVolumeFactor * baseline && observed > minVolumeFactor * precedingRatio)) continue;
      const expected = requestCount * baseline;
      const extraVariance = (volumeVariation * expected) ** 2 * (1 / (end - start) + 1 / (minuteCount - end + start));
      const score = (callCount - expected) / Math.sqrt(expected + expected ** 2 / baselineCalls + extraVariance);
      if (score <= minVolumeScore || score <= (bestChange?.score ?? 0)) continue;
      bestChange = {
        kind: 'calls',
        operation: this.#operation,
        attribute: null,
        start,
        end,
        score,
        changePointRange: [start, start],
        baseline,
        observed,
        ...this.#computeMeanDurations(this.#operationSums, { start, end }),
        isDistinct: false,
        sums: this.#operationSums,
        operationSums: this.#operationSums,
      };
    }
    return bestChange;
  }
}

/** Whether the calls go to a visible service that sends spans itself. */
export const hasInstrumentedCallee = ({ tenant, callee }: WatchedOperation, visibility: Visibility): boolean =>
  callee !== null && visibility.allowsService(callee, tenant);

const sumAll = (sums: Float64Array): number => sums[sums.length - 1] as number;

const rangeLengthsMinutes = [2, 3, 4, 6, 8, 10, 12, 15, 20, 25, 30, 40, 50, 60, 80, 100, 120, 160];
/** The spacing of candidate start minutes is their distance from the end divided by this number. */
const startResolution = 32;

/**
 * Lists the ranges of minutes to test, both ongoing and finished. Their start minutes are sparser the further back they
 * lie.
 */
function listCandidateRanges(minuteCount: number): MinuteRange[] {
  const ranges: MinuteRange[] = [];
  let start = minBaselineMinutes;
  while (start < minuteCount) {
    ranges.push({ start, end: minuteCount });
    for (const length of rangeLengthsMinutes)
      if (start + length < minuteCount - 1) ranges.push({ start, end: start + length });
    start += Math.max(1, Math.floor((minuteCount - start) / startResolution));
  }
  return ranges;
}

/**
 * Estimates the overdispersion of slow calls: the ratio of their variance over time to the binomial variance, and never
 * less than one. Caches, noisy neighbors and garbage collection all raise it. The estimate uses the upper quartile of
 * the squared Pearson residuals rather than their mean, so that a brief change does not inflate it. A long or severe
 * slowdown would shift every residual and so hide itself, which is why the caller passes its range as `excluded`.
 */
function estimateOverdispersion({ calls, slow }: PrefixSums, excluded: MinuteRange | null): number {
  const minuteCount = calls.length - 1;
  const callsPerMinute = sumAll(calls) / minuteCount;
  const sumIncluded = (sums: Float64Array): number =>
    sumAll(sums) - (excluded === null ? 0 : sumRange(sums, excluded.start, excluded.end));
  const slowRate = sumIncluded(slow) / sumIncluded(calls);
  if (!(slowRate > 0 && slowRate < 1)) return 1;
  let bucketMinutes = 2;
  while (bucketMinutes < minuteCount / 6 && callsPerMinute * bucketMinutes * slowRate < minExpectedSlowCalls)
    bucketMinutes += 1;
  const squaredResiduals: number[] = [];
  for (let start = 0; start + bucketMinutes <= minuteCount; start += bucketMinutes) {
    const callCount = sumRange(calls, start, start + bucketMinutes);
    const isExcluded = excluded !== null && start < excluded.end && start + bucketMinutes > excluded.start;
    if (callCount > 0 && !isExcluded)
      squaredResiduals.push(
        (sumRange(slow, start, start + bucketMinutes) - callCount * slowRate) ** 2 /
          (callCount * slowRate * (1 - slowRate)),
      );
  }
  squaredResiduals.sort((a, b) => a - b);
  return Math.max(1, (squaredResiduals[Math.floor(0.75 * squaredResiduals.length)] ?? 0) / chiSquaredUpperQuartile);
}
const minExpectedSlowCalls = 3;
/** The upper quartile of the chi-squared distribution with one degree of freedom. */
const chiSquaredUpperQuartile = 1.32;
