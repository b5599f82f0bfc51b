/**
 * Compares the members' views of their cluster. A partitioned node in AP mode stays ready after the others have switched
 * modes, removed it or been recovered without it, so its own status does not show that its spans would be lost.
 *
 * Recovery epochs, mode epochs and the indexes of committed configurations only grow, so the highest is the newest,
 * even if the member that reported it has gone down since.
 */
import { findClusterMismatch } from '../raft/cluster-id.ts';
import type { MemberStatus } from './member.ts';

/** Returns 0 for an uncommitted configuration, which a later leader may discard. */
const getCommittedIndex = ({ configurationIndex, commitIndex = 0 }: MemberStatus): number =>
  configurationIndex != null && configurationIndex <= commitIndex ? configurationIndex : 0;

/** Returns the status with the newest committed configuration of the same cluster. On a tie, that is `status`. */
export const findNewestMembership = (status: MemberStatus, statuses: readonly MemberStatus[]): MemberStatus =>
  statuses
    .filter(({ clusterId }) => clusterId === status.clusterId)
    .reduce((newest, other) => (getCommittedIndex(other) > getCommittedIndex(newest) ? other : newest), status);

/** Returns why the member that reported `status` must get no requests, or null if no status contradicts it. */
export function findOutdatedReason(status: MemberStatus, statuses: readonly MemberStatus[]): string | null {
  const { id, clusterId, modeEpoch = 0 } = status;
  if (clusterId === null) return null;
  const isRecoveredWithout = (other: MemberStatus): boolean =>
    findClusterMismatch({ node: other.id, clusterId: other.clusterId }, { node: id, clusterId })?.code ===
    'recovered-without-you';
  if (statuses.some(isRecoveredWithout)) return 'the cluster was recovered without it';
  const newest = findNewestMembership(status, statuses);
  // A replacement can have the same node ID, but never the same replica ID.
  const replica = status.members.find((member) => member.id === id)?.replica;
  const isMember = newest.members.some((member) => member.replica === replica && (member.voter || member.learner));
  if (newest !== status && !isMember) return 'it is not a member of the cluster';
  const hasMissedSwitch = statuses.some((other) => other.clusterId === clusterId && (other.modeEpoch ?? 0) > modeEpoch);
  return hasMissedSwitch ? 'it has not applied the latest mode switch' : null;
}
