/** What somebody should look at first: who fails most, and who got slower. Too few calls prove nothing. */
import { joinedDurations, withinNs } from '../../../src/common/duration-quantile.ts';
import { type Rate, sumOf } from './rates.ts';

/** 95 % sure, on both sides. */
const z = 1.96;

/** The share of failures that is at least behind these numbers (Wilson's lower bound): 1 of 2 says less than 400 of 1,000. */
export function surelyFailing(failed: number, total: number): number {
  if (total === 0) return 0;
  const share = failed / total;
  const spread = z * Math.sqrt((share * (1 - share)) / total + z ** 2 / (4 * total ** 2));
  return Math.max(0, (share + z ** 2 / (2 * total) - spread) / (1 + z ** 2 / total));
}

/** Fewer failures only matter if nothing has as many. */
const failuresMin = 5;

/** null: nothing failed. */
export function mostFailing<One extends Pick<Rate, 'failed' | 'total'>>(rates: readonly One[]): One | null {
  const often = rates.filter(({ failed }) => failed >= failuresMin);
  const failing = often.length > 0 ? often : rates.filter(({ failed }) => failed > 0);
  const sure = ({ failed, total }: One): number => surelyFailing(failed, total);
  return failing.toSorted((a, b) => sure(b) - sure(a))[0] ?? null;
}

export interface Slower {
  readonly name: string;
  /** Of all calls, this share took at most `beforeNs`, and now takes at most `nowNs`. */
  readonly share: number;
  readonly beforeNs: number;
  readonly nowNs: number;
  /** Steps at the end of the time that are "now". */
  readonly steps: number;
}

const nowPart = 1 / 4;
const leastFactor = 1.5;
/** A quantile is known when this many calls lie beyond it. */
const callsBeyond = 10;

/** The one whose last quarter of the time was slower than the rest by the largest factor; null: none was by half. */
export function mostSlowed(rates: readonly Rate[]): Slower | null {
  const slower = rates.flatMap(({ name, calls, fineDurations }) => {
    const steps = Math.round(calls.length * nowPart);
    if (steps === 0) return [];
    const before = joinedDurations(fineDurations.slice(0, -steps));
    const now = joinedDurations(fineDurations.slice(-steps));
    const least = Math.min(sumOf(calls.slice(0, -steps)), sumOf(calls.slice(-steps)));
    return [0.5, 0.95].flatMap((share) => {
      const beforeNs = withinNs(before, share);
      const nowNs = withinNs(now, share);
      const isKnown = least * (1 - share) >= callsBeyond;
      return beforeNs === null || nowNs === null || !isKnown || nowNs < leastFactor * beforeNs
        ? []
        : [{ name, share, beforeNs, nowNs, steps }];
    });
  });
  return slower.toSorted((a, b) => b.nowNs / b.beforeNs - a.nowNs / a.beforeNs)[0] ?? null;
}
