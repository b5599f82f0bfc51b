/**
 * Finds when a change began and ended in exact per-minute counts, by binary segmentation with a likelihood ratio test.
 * An episode is one uninterrupted period of the change. Scores read like z-scores, and minutes are indexes into the
 * series.
 *
 * A change has ended only if the later calls are significantly better than those during the change, and not
 * substantially worse than the baseline. It extends to the present only if recent calls show it. A lack of calls proves
 * neither, so a change can have no end and yet be reported for past minutes only.
 */
import { computeSignedLikelihoodRoot } from '../../query/compare/likelihood-ratio.ts';
import type { MinuteRange } from './call-table.ts';
import type { ChangeKind } from './change-detection.ts';

/** Failed or slow calls among all calls or, for a change in call volume, calls per request. */
export interface Ratio {
  readonly affected: number;
  readonly total: number;
}

export class RatioSeries {
  readonly length: number;
  readonly #affectedSums = [0];
  readonly #totalSums = [0];

  constructor(affected: readonly number[], total: readonly number[]) {
    this.length = total.length;
    for (const [minute, count] of total.entries()) {
      this.#affectedSums.push((this.#affectedSums[minute] as number) + (affected[minute] ?? 0));
      this.#totalSums.push((this.#totalSums[minute] as number) + count);
    }
  }

  /** Sums the minutes [start, end). */
  sum(start: number, end: number): Ratio {
    return {
      affected: (this.#affectedSums[end] as number) - (this.#affectedSums[start] as number),
      total: (this.#totalSums[end] as number) - (this.#totalSums[start] as number),
    };
  }
}

export const toRate = ({ affected, total }: Ratio): number => (total === 0 ? 0 : affected / total);
const add = (a: Ratio, b: Ratio): Ratio => ({ affected: a.affected + b.affected, total: a.total + b.total });
const subtract = (a: Ratio, b: Ratio): Ratio => ({ affected: a.affected - b.affected, total: a.total - b.total });

export interface EpisodeRequest {
  readonly kind: ChangeKind;
  /** The calls that the change describes. */
  readonly series: RatioSeries;
  /** The calls with any value of the change's attribute. The same object as `series` if there is no attribute. */
  readonly operationSeries: RatioSeries;
  /** The minutes in which the change was detected, where the search begins. */
  readonly suspected: MinuteRange;
  /** Whether the attribute identifies a version or an instance, whose removal ends the change. */
  readonly canBeReplaced: boolean;
}

export interface Episode extends MinuteRange {
  /** The earliest and latest plausible values of `start`. */
  readonly startRange: readonly [number, number];
  /** The same for `end`, or null if no recovery is proven. `end` then follows the last minute that has calls. */
  readonly endRange: readonly [number, number] | null;
  /** The minute after the last one that shows the change. The calls from here to `end` are inconclusive. */
  readonly evidenceEnd: number;
}

export interface EpisodeResult {
  /** The minutes before the first episode. */
  readonly baselineRange: MinuteRange;
  /** False if the series has too few calls in `baselineRange`, so that the whole operation is the baseline. */
  readonly hasOwnBaseline: boolean;
  /** In chronological order. Never empty. */
  readonly episodes: readonly Episode[];
}

/** The smallest changes that are worth reporting: an increase of the rate, and a growth factor. */
const minEffects = {
  failed: { increase: 0.02, factor: 1.5 },
  slow: { increase: 0.1, factor: 1.5 },
  calls: { increase: 0, factor: 1.5 },
} as const;
const minAffectedCalls = 5;
const minBaselineCalls = 20;
const minComparisonCalls = 10;
/** Lower than the detector's threshold, because these counts also include failures that were passed on from callees. */
const minScore = 4.5;
/** The minimum score in comparisons with the calls' own history and with the other values of the attribute. */
const minSecondaryScore = 3;
/** The minimum score of a later episode, which the detector did not suspect. */
const minUnsuspectedScore = 5.5;
/** Strict, because every refresh is another chance to mistake a lucky streak for a recovery. */
const minRecoveryScore = 5;
const minRecoveryMinutes = 3;
/** A change that continues can go unseen for this long by chance, because its affected calls may be rare. */
const maxUnseenMinutes = 4;
/** A replaced version or instance must have missed this many calls, given its share of the operation. */
const minMissingCalls = 15;
/** The operation's baseline counts as this many calls, which stabilizes the fit for rare attribute values. */
const priorCalls = 200;
/** Latency drifts, so minutes belong to a slowdown only if they show this fraction of its increase. */
const minSlowdownShare = 0.25;
/** A change point is plausible if its likelihood ratio statistic is within this margin of the best one. */
const confidenceMargin = 14;

/** Returns null if the counts show no substantial and significant rise. */
export const findEpisodes = (request: EpisodeRequest): EpisodeResult | null => new EpisodeFinder(request).find();

/** Whether a rise is large enough to report. */
export const isSubstantial = (kind: ChangeKind, observed: Ratio, baseline: Ratio): boolean =>
  toRate(observed) - toRate(baseline) > minEffects[kind].increase &&
  toRate(observed) >= minEffects[kind].factor * toRate(baseline);

/** Returns the minutes for which an episode is reported. They reach the present only if recent calls show it. */
export function getReportedRange({ series }: EpisodeRequest, episode: Episode): MinuteRange {
  const { start, end, endRange, evidenceEnd } = episode;
  return { start, end: endRange === null && series.length - evidenceEnd > maxUnseenMinutes ? evidenceEnd : end };
}

/**
 * Whether the other values of the attribute fared about as badly, so that naming this value would mislead. The value
 * must also stand out without the inconclusive minutes. If the others made more of their calls after a shared incident,
 * those minutes dilute their rate more than its own (Simpson's paradox).
 */
export function isSharedByOtherValues({ series, operationSeries }: EpisodeRequest, episode: Episode): boolean {
  return [episode.end, episode.evidenceEnd].some((end) => {
    const own = series.sum(episode.start, end);
    const others = subtract(operationSeries.sum(episode.start, end), own);
    return others.total >= minComparisonCalls && compareProportions(own, others) < minSecondaryScore;
  });
}

/**
 * Whether a value has become worse than it was, and worse than the other values. An attribute that records the outcome,
 * such as `order.state=rejected`, is shared by all failures too, but has never had healthy calls.
 */
export function isChangedOutlier(
  { series, operationSeries }: EpisodeRequest,
  { start, end }: MinuteRange,
  baselineRange: MinuteRange,
): boolean {
  const own = series.sum(start, end);
  const others = subtract(operationSeries.sum(start, end), own);
  const history = series.sum(baselineRange.start, baselineRange.end);
  return compareProportions(own, history) >= minSecondaryScore && compareProportions(own, others) >= minScore;
}

const compareProportions = (a: Ratio, b: Ratio): number =>
  computeSignedLikelihoodRoot(a.affected, a.total, b.affected, b.total);

/** Like `compareProportions`, for Poisson rates, which can exceed one. */
function compareRates(a: Ratio, b: Ratio): number {
  if (a.total === 0 || b.total === 0) return 0;
  const pooledRate = toRate(add(a, b));
  const logTerm = (ratio: Ratio): number =>
    ratio.affected === 0 ? 0 : ratio.affected * Math.log(toRate(ratio) / pooledRate);
  return Math.sign(toRate(a) - toRate(b)) * Math.sqrt(Math.max(0, 2 * (logTerm(a) + logTerm(b))));
}

interface ScoredRange extends MinuteRange {
  readonly score: number;
}

class EpisodeFinder {
  readonly #request: EpisodeRequest;
  readonly #series: RatioSeries;
  readonly #prior: Ratio;
  readonly #dispersion: number;

  constructor(request: EpisodeRequest) {
    const { kind, series, operationSeries, suspected } = request;
    this.#request = request;
    this.#series = series;
    const operationBaseline = operationSeries.sum(0, suspected.start);
    const priorTotal = series === operationSeries ? 0 : Math.min(priorCalls, operationBaseline.total);
    this.#prior = { affected: priorTotal * toRate(operationBaseline), total: priorTotal };
    this.#dispersion = kind === 'calls' ? estimateDispersion(series) : 1;
  }

  find(): EpisodeResult | null {
    const { suspected, operationSeries } = this.#request;
    const series = this.#series;
    const all = add(series.sum(0, series.length), this.#prior);
    const scoreAgainstRest = (start: number, end: number): number =>
      this.#compare(series.sum(start, end), subtract(all, series.sum(start, end)));
    const overlapping = findBestRange({ start: 1, end: series.length }, (start, end) =>
      start < suspected.end && end > suspected.start ? scoreAgainstRest(start, end) : 0,
    );
    // If the suspicion is misplaced, that range includes healthy minutes only to reach it.
    const peak = overlapping && findBestRange(overlapping, scoreAgainstRest);
    if (peak === null) return null;
    const { onset, baselineRange } = this.#findOnset(peak);
    const ownBaseline = series.sum(baselineRange.start, baselineRange.end);
    const operationBaseline = operationSeries.sum(baselineRange.start, baselineRange.end);
    if (operationBaseline.total < minBaselineCalls) return null;
    const hasOwnBaseline = ownBaseline.total >= minBaselineCalls;
    const isConfirmed = ({ start, end }: MinuteRange): boolean => {
      const observed = series.sum(start, end);
      return (
        observed.affected >= minAffectedCalls &&
        isSubstantial(this.#request.kind, observed, hasOwnBaseline ? ownBaseline : operationBaseline) &&
        this.#compare(observed, operationBaseline) >= minScore &&
        (!hasOwnBaseline || this.#compare(observed, ownBaseline) >= minSecondaryScore) &&
        !this.#isDueToMissingRequests({ start, end }, baselineRange)
      );
    };
    // Inconclusive minutes count against a change even if they are not reported, or any burst would confirm itself.
    const episodes = [...this.#followEpisodes(onset, peak, baselineRange)].filter(
      (episode) => isConfirmed(episode) && isConfirmed(getReportedRange(this.#request, episode)),
    );
    return episodes.length === 0 ? null : { baselineRange, hasOwnBaseline, episodes };
  }

  /** Extends the worst part of a change backward over milder parts. Returns the earliest part. */
  #findOnset(peak: MinuteRange): { readonly onset: MinuteRange; readonly baselineRange: MinuteRange } {
    const series = this.#series;
    const peakRatio = series.sum(peak.start, peak.end);
    for (let onset = peak; ;) {
      const earlier = findBestRange({ start: 1, end: onset.start }, (start, end) =>
        this.#scoreElevation(series.sum(start, end), this.#sumWithPrior(0, start), peakRatio),
      );
      if (earlier === null || earlier.score < minScore) return { onset, baselineRange: { start: 0, end: onset.start } };
      const gap = series.sum(earlier.end, onset.start);
      const isSeparate =
        gap.total >= minBaselineCalls &&
        this.#compare(series.sum(earlier.start, earlier.end), gap) >= minSecondaryScore &&
        this.#scoreElevation(gap, this.#sumWithPrior(0, earlier.start), peakRatio) < minSecondaryScore;
      if (isSeparate) return { onset, baselineRange: { start: earlier.end, end: onset.start } };
      onset = earlier;
    }
  }

  /** Extends a change forward over milder parts, and starts a new episode at each relapse after a recovery. */
  *#followEpisodes(onset: MinuteRange, peak: MinuteRange, baselineRange: MinuteRange): Generator<Episode, void, void> {
    const series = this.#series;
    const baseline = this.#sumWithPrior(baselineRange.start, baselineRange.end);
    const peakRatio = series.sum(peak.start, peak.end);
    let [first, last, healthyFrom] = [onset, peak, baselineRange.start];
    for (;;) {
      const later = findBestRange({ start: last.end, end: series.length }, (start, end) =>
        this.#scoreElevation(series.sum(start, end), baseline, peakRatio),
      );
      const next = later !== null && later.score >= minUnsuspectedScore ? later : null;
      const after = { start: last.end, end: next?.start ?? series.length };
      const hasRecovered = this.#hasRecovered(last, after, baseline);
      if (next !== null && !hasRecovered) {
        last = next;
        continue;
      }
      const beginning = { start: first.start, startRange: this.#findStartRange(first, healthyFrom) };
      yield hasRecovered
        ? {
            ...beginning,
            end: last.end,
            endRange: this.#findEndRange(last, after.end, baseline),
            evidenceEnd: last.end,
          }
        : {
            ...beginning,
            ...this.#findLastCall(first.start, baselineRange),
            evidenceEnd: this.#findEvidenceEnd(last.end, baseline, peakRatio),
          };
      if (next === null) return;
      [first, last, healthyFrom] = [next, next, last.end];
    }
  }

  #hasRecovered(change: MinuteRange, after: MinuteRange, baseline: Ratio): boolean {
    if (after.end - after.start < minRecoveryMinutes) return false;
    const series = this.#series;
    const during = series.sum(change.start, change.end);
    // The newest minute is no evidence, because its slowest calls may not have been exported yet.
    const evidence = series.sum(after.start, Math.min(after.end, series.length - 1));
    // Repeated calls come in bursts, so their variance grows faster than their mean.
    const burstiness = this.#request.kind === 'calls' ? Math.max(1, toRate(during) / Math.max(1, toRate(baseline))) : 1;
    return (
      this.#compare(during, evidence) >= minRecoveryScore * Math.sqrt(burstiness) &&
      this.#scoreElevation(series.sum(after.start, after.end), baseline, during) < minSecondaryScore
    );
  }

  /** Extends a change from the minute `from` for as long as the calls that directly follow it remain elevated. */
  #findEvidenceEnd(from: number, baseline: Ratio, peak: Ratio): number {
    let best = { end: from, score: minSecondaryScore };
    for (let end = from + 1; end <= this.#series.length; end += 1) {
      const score = this.#scoreElevation(this.#series.sum(from, end), baseline, peak);
      if (score > best.score) best = { end, score };
    }
    return best.end === from ? from : this.#findEvidenceEnd(best.end, baseline, peak);
  }

  /** Ends an episode at its last call. It is over only if healthy versions or instances have taken over the calls. */
  #findLastCall(start: number, baselineRange: MinuteRange): Pick<Episode, 'end' | 'endRange'> {
    const { series, operationSeries, canBeReplaced } = this.#request;
    let end = series.length;
    while (end > start + 1 && series.sum(end - 1, end).total === 0) end -= 1;
    if (!canBeReplaced || series.length - end < minRecoveryMinutes) return { end, endRange: null };
    const during = series.sum(start, end);
    const successors = operationSeries.sum(end, series.length);
    const missingCalls = (successors.total * during.total) / operationSeries.sum(start, end).total;
    const operationBaseline = operationSeries.sum(baselineRange.start, baselineRange.end);
    const isReplaced =
      missingCalls >= minMissingCalls &&
      this.#compare(during, successors) >= minRecoveryScore &&
      this.#scoreElevation(successors, operationBaseline, during) < minSecondaryScore;
    return { end, endRange: isReplaced ? [end, end] : null };
  }

  #findStartRange(onset: MinuteRange, healthyFrom: number): readonly [number, number] {
    // A new version or tenant cannot have changed before its first call.
    let earliest = healthyFrom;
    while (earliest < onset.start && this.#series.sum(healthyFrom, earliest + 1).total === 0) earliest += 1;
    return findConfidenceRange({ start: earliest, end: onset.end }, onset.start, (start) =>
      this.#compare(this.#series.sum(start, onset.end), this.#sumWithPrior(healthyFrom, start)),
    );
  }

  #findEndRange(change: MinuteRange, healthyUntil: number, baseline: Ratio): readonly [number, number] {
    return findConfidenceRange({ start: change.start + 1, end: healthyUntil + 1 }, change.end, (end) =>
      this.#compare(this.#series.sum(change.start, end), add(this.#series.sum(end, healthyUntil), baseline)),
    );
  }

  /**
   * Whether calls per request rose although the calls themselves did not. That happens when request spans arrive later
   * than their calls, and when background calls continue while traffic falls.
   */
  #isDueToMissingRequests(change: MinuteRange, baselineRange: MinuteRange): boolean {
    if (this.#request.kind !== 'calls') return false;
    const getCallsPerActiveMinute = ({ start, end }: MinuteRange): number => {
      let activeMinutes = 0;
      for (let minute = start; minute < end; minute += 1)
        if (this.#series.sum(minute, minute + 1).affected > 0) activeMinutes += 1;
      return this.#series.sum(start, end).affected / Math.max(1, activeMinutes);
    };
    return getCallsPerActiveMinute(change) < minCallRateFactor * getCallsPerActiveMinute(baselineRange);
  }

  /** Returns 0 unless `observed` is substantially above the baseline. */
  #scoreElevation(observed: Ratio, baseline: Ratio, peak: Ratio): number {
    const { kind } = this.#request;
    const isDrift =
      kind === 'slow' && toRate(observed) - toRate(baseline) < minSlowdownShare * (toRate(peak) - toRate(baseline));
    return isDrift || !isSubstantial(kind, observed, baseline) ? 0 : this.#compare(observed, baseline);
  }

  #sumWithPrior(start: number, end: number): Ratio {
    return add(this.#series.sum(start, end), this.#prior);
  }

  #compare(a: Ratio, b: Ratio): number {
    return this.#request.kind === 'calls' ? compareRates(a, b) / Math.sqrt(this.#dispersion) : compareProportions(a, b);
  }
}

/** A rise in calls per request counts only if the calls per minute have also grown by this factor. */
const minCallRateFactor = 1.2;

/** Returns the range with the highest positive score. Among equal scores, it has no empty minutes at either end. */
function findBestRange(within: MinuteRange, getScore: (start: number, end: number) => number): ScoredRange | null {
  let best: ScoredRange | null = null;
  for (let start = within.end - 1; start >= within.start; start -= 1)
    for (let end = start + 1; end <= within.end; end += 1) {
      const score = getScore(start, end);
      if (score > (best?.score ?? 0)) best = { start, end, score };
    }
  return best;
}

/** Returns the first and last of the `candidates` that explain the counts nearly as well as `estimate`, or better. */
function findConfidenceRange(
  candidates: MinuteRange,
  estimate: number,
  getScore: (minute: number) => number,
): readonly [number, number] {
  const minStatistic = getScore(estimate) ** 2 - confidenceMargin;
  let [first, last] = [estimate, estimate];
  for (let minute = candidates.start; minute < candidates.end; minute += 1) {
    const score = getScore(minute);
    if (score > 0 && score ** 2 > minStatistic) [first, last] = [Math.min(first, minute), Math.max(last, minute)];
  }
  return [first, last];
}

/** The median of the chi-squared distribution with one degree of freedom. */
const chiSquaredMedian = 0.455;

/**
 * Estimates the variance of calls per request relative to a Poisson distribution, and never returns less than one. It
 * compares adjacent minutes and takes the median, so that the change itself does not inflate the estimate.
 */
function estimateDispersion(series: RatioSeries): number {
  const statistics: number[] = [];
  for (let minute = 1; minute < series.length; minute += 1) {
    const [previous, current] = [series.sum(minute - 1, minute), series.sum(minute, minute + 1)];
    if (previous.total > 0 && current.total > 0) statistics.push(compareRates(previous, current) ** 2);
  }
  const median = statistics.toSorted((a, b) => a - b)[Math.floor(statistics.length / 2)] ?? 0;
  return Math.max(1, median / chiSquaredMedian);
}
