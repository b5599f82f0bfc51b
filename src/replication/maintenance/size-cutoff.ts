/**
 * Reconciles the voters' views of the size limit (rule SP8 in docs/protocol.md). Each node packs its own log, so the
 * same entries can exceed the limit on one node and fit on another.
 */
import type { WindowInfo } from '../../store/index/window-list.ts';
import type { PolicyReport } from '../transport/transport.ts';

export type SizeCutoff = NonNullable<PolicyReport['sizeCutoff']>;

/** The share of the size limit by which a voter may lag behind the most advanced one, and still delay expiry. */
const maxLagShare = 1 / 4;

/**
 * Returns the last entry that exceeds the size limit on all the given voters, or Infinity if there are none. A voter
 * that has stalled would find that its log fits forever, so it is ignored once it is far behind.
 */
export function findCommonCutoff(cutoffs: readonly SizeCutoff[], windows: readonly WindowInfo[]): number {
  const newestIndex = Math.max(...cutoffs.map(({ applied }) => applied));
  const isCurrent = ({ applied, limitBytes }: SizeCutoff): boolean => {
    const missingWindows = windows.filter(({ first, last }) => first > applied && last <= newestIndex);
    return missingWindows.reduce((total, { bytes }) => total + bytes, 0) <= maxLagShare * limitBytes;
  };
  return Math.min(...cutoffs.filter(isCurrent).map(({ through }) => through));
}
