/** What a comparison says in words. */
import { formatCount, formatDuration } from '../../format.ts';
import type { LoadedTrace } from '../../trace/worker-protocol.ts';
import { describeFailure } from '../../trace/failure-cause.ts';
import { getTraceDurationNs } from '../../trace/trace-summary.ts';
import type { Side } from './bill.ts';

/** `+431 ms`, `−6.00 ms` */
export const moreText = (ns: number): string =>
  ns === 0 ? '0' : `${ns > 0 ? '+' : '−'}${formatDuration(Math.abs(ns))}`;

/** `like`: B is the median of so many traces; null: people chose it. */
export function differenceSentence(a: Side, b: Side, like: number | null): string {
  const [aNs, bNs] = [getTraceDurationNs(a.trace), getTraceDurationNs(b.trace)];
  const other = like === null ? 'B' : `B, the median of ${formatCount(like)} that succeeded around that time`;
  if (aNs === bNs) return `A took as long as ${other}: ${formatDuration(aNs)}.`;
  const words = aNs > bNs ? 'longer' : 'less';
  return `A took ${formatDuration(Math.abs(aNs - bNs))} ${words} than ${other}.`;
}

type Compared = Pick<LoadedTrace, 'trace' | 'failure'>;

/** What failed in which trace. It comes before the difference in time: a trace that failed early took less. */
export function failuresSentence(a: Compared, b: Compared): string {
  const said = [a, b].map(({ trace, failure }) => (failure === null ? '' : describeFailure(trace, failure)));
  if (said[0] === said[1] && a.failure?.isRootFailure === b.failure?.isRootFailure)
    return said[0] === ''
      ? ''
      : `${a.failure?.isRootFailure === true ? 'Both failed' : 'A call failed in both'}: ${said[0]}. `;
  return [a, b]
    .map(({ failure }, at) => {
      const name = at === 0 ? 'A' : 'B';
      return failure === null ? '' : `${failure.isRootFailure ? name : `A call in ${name}`} failed: ${said[at]}. `;
    })
    .join('');
}
