/** The headline of a trace comparison. */
import { formatCount, formatDuration } from '../../format.ts';
import type { AnalyzedTrace } from '../../trace/worker-protocol.ts';
import { describeFailureCause } from '../../trace/failure-cause.ts';
import { getTraceDurationNs } from '../../trace/trace-summary.ts';
import type { ComparedTrace } from './latency-breakdown.ts';

/** Returns `+431 ms` or `−6.00 ms`. */
export const formatDelta = (ns: number): string =>
  ns === 0 ? '0' : `${ns > 0 ? '+' : '−'}${formatDuration(Math.abs(ns))}`;

/** `medianSampleSize` is the number of traces that B is the median of, or null if the user selected B. */
export function describeDifference(a: ComparedTrace, b: ComparedTrace, medianSampleSize: number | null): string {
  const [aNs, bNs] = [getTraceDurationNs(a.trace), getTraceDurationNs(b.trace)];
  const labelB =
    medianSampleSize === null
      ? 'B'
      : medianSampleSize === 1
        ? 'B, the only successful trace to compare with'
        : `B, the median of ${formatCount(medianSampleSize)} successful traces`;
  if (aNs === bNs) return `A took as long as ${labelB}: ${formatDuration(aNs)}.`;
  const comparative = aNs > bNs ? 'slower' : 'faster';
  return `A was ${formatDuration(Math.abs(aNs - bNs))} ${comparative} than ${labelB}.`;
}

type TraceOutcome = Pick<AnalyzedTrace, 'trace' | 'failure'>;

/**
 * Describes the failures in each trace. The headline states them before the difference in duration, because an early
 * failure can explain why a trace is shorter.
 */
export function describeFailures(a: TraceOutcome, b: TraceOutcome): string {
  const descriptions = [a, b].map(({ trace, failure }) =>
    failure === null ? '' : describeFailureCause(trace, failure),
  );
  if (descriptions[0] === descriptions[1] && a.failure?.isRootFailure === b.failure?.isRootFailure)
    return descriptions[0] === ''
      ? ''
      : `${a.failure?.isRootFailure === true ? 'Both failed' : 'Both have an error'} ${descriptions[0]}. `;
  return [a, b]
    .map(({ failure }, index) => {
      const letter = index === 0 ? 'A' : 'B';
      return failure === null
        ? ''
        : `${letter} ${failure.isRootFailure ? 'failed' : 'has an error'} ${descriptions[index]}. `;
    })
    .join('');
}
