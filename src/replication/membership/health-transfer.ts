/**
 * Decides whether a leader should transfer leadership because of its disk, and to which voter (rule G3 in
 * docs/protocol.md). Only a voter with a clearly better disk qualifies, so leadership stays put if all nodes share one
 * disk or all disks are equally slow.
 */
import type { SpaceLevel } from '../../platform/disk-space.ts';
import type { LogIndex, ReplicaId } from '../../raft/types.ts';
import { chooseSuccessor, type SuccessorCandidate } from './successor.ts';

export interface DiskHealth {
  /** The median latency of synced log writes, or null if there were none recently. */
  readonly writeMs: number | null;
  readonly space: SpaceLevel;
}

/** Another voter, with the disk state that it last reported. */
export interface TransferCandidate extends SuccessorCandidate {
  readonly disk: DiskHealth | null;
}

export interface HealthTransfer {
  readonly to: ReplicaId;
  readonly reason: 'slow disk' | 'low space';
}

/** A disk is clearly slower than another if its write latency is higher by both this factor and this margin. */
const minSlowdownFactor = 4;
const minSlowdownMs = 20;

export function chooseHealthTransfer(
  localDisk: DiskHealth,
  candidates: readonly TransferCandidate[],
  commit: LogIndex,
): HealthTransfer | null {
  const candidatesWithSpace = candidates.filter(({ disk }) => disk?.space === 'ample');
  const isLowOnSpace = localDisk.space !== 'ample';
  const betterCandidates = isLowOnSpace
    ? candidatesWithSpace
    : candidatesWithSpace.filter(({ disk }) => isClearlySlower(localDisk.writeMs, disk?.writeMs ?? null));
  const target = chooseSuccessor(betterCandidates, commit);
  return target === null ? null : { to: target, reason: isLowOnSpace ? 'low space' : 'slow disk' };
}

function isClearlySlower(localMs: number | null, otherMs: number | null): boolean {
  return (
    localMs !== null && otherMs !== null && localMs >= minSlowdownFactor * otherMs && localMs - otherMs >= minSlowdownMs
  );
}
