/**
 * Decides whether a leader should hand over because of its disk, and to which voter (rule G3). Disks are compared: only
 * a voter whose disk is clearly better takes over. So the lead stays where it is if all nodes share one disk, or if all
 * disks are equally slow.
 */
import type { SpaceLevel } from '../../platform/disk-space.ts';
import type { LogIndex, ReplicaId } from '../../raft/types.ts';
import { bestSuccessor, type Candidate } from './successor.ts';

export interface DiskHealth {
  /** Median time of a synced write of the log, in ms; null: nothing was written recently. */
  readonly writeMs: number | null;
  readonly space: SpaceLevel;
}

/** Another voter, with the state of its disk as the voter last reported it. */
export interface ReliefCandidate extends Candidate {
  readonly disk: DiskHealth | null;
}

export interface Relief {
  readonly to: ReplicaId;
  readonly why: 'slow disk' | 'low space';
}

/** A disk is clearly slower if a write takes at least `slowerTimes` times as long, and at least `slowerMs` longer. */
const slowerTimes = 4;
const slowerMs = 20;

export function relief(own: DiskHealth, candidates: readonly ReliefCandidate[], commit: LogIndex): Relief | null {
  const roomy = candidates.filter(({ disk }) => disk?.space === 'ample');
  const isLow = own.space !== 'ample';
  const better = isLow ? roomy : roomy.filter(({ disk }) => isClearlySlower(own.writeMs, disk?.writeMs ?? null));
  const to = bestSuccessor(better, commit);
  return to === null ? null : { to, why: isLow ? 'low space' : 'slow disk' };
}

function isClearlySlower(ownMs: number | null, otherMs: number | null): boolean {
  return ownMs !== null && otherMs !== null && ownMs >= slowerTimes * otherMs && ownMs - otherMs >= slowerMs;
}
