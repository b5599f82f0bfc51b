/**
 * Raises the cluster's format level (rule B4 in docs/protocol.md). The leader does so automatically once every member
 * of the current configuration is connected and has announced support for a higher level. Until then, no node writes
 * anything that an older member could not read.
 */
import type { Logger } from '../../common/logger.ts';
import { listReplicas } from '../../raft/configuration.ts';
import { type Configuration, toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { Hello } from '../transport/transport.ts';
import type { PeerRegistry } from '../membership/peers.ts';

export type FormatAnnouncement = Pick<Hello, 'replica' | 'version' | 'formats'>;

/**
 * Returns the format levels that each member has announced, or null for a disconnected member. A node that has returned
 * with a new disk stands in for its lost replica, which will never return (rule B2).
 */
export function collectAnnouncements(
  configuration: Configuration,
  announcements: readonly FormatAnnouncement[],
): ReadonlyMap<ReplicaId, FormatAnnouncement | null> {
  const byNode = new Map(announcements.map((announcement) => [toNodeId(announcement.replica), announcement]));
  return new Map(listReplicas(configuration).map((member) => [member, byNode.get(toNodeId(member)) ?? null]));
}

/** Returns the highest level that all members can read if it is above the current level, or null otherwise. */
export function findUpgradeLevel(
  level: number,
  members: ReadonlyMap<ReplicaId, FormatAnnouncement | null>,
): number | null {
  const commonLevel = Math.min(...[...members.values()].map((member) => member?.formats.newest ?? 0));
  return commonLevel > level ? commonLevel : null;
}

/** Raises the level if this node is the leader and all members support a higher one. Called periodically. */
export function raiseFormatLevel(
  replica: Replica,
  { self, peers, logger }: { readonly self: FormatAnnouncement; readonly peers: PeerRegistry; readonly logger: Logger },
): void {
  if (replica.status.role !== 'leader') return;
  const members = collectAnnouncements(replica.configuration.configuration, [self, ...peers.connected]);
  const level = findUpgradeLevel(replica.status.formatLevel, members);
  if (level === null || replica.raiseFormatLevel(level) !== 'appended') return;
  logger.info({ level }, "all members support a newer format level; raising the cluster's format level");
}

/**
 * Adopts the highest level that a peer knows to be committed. Called periodically.
 *
 * A new member starts at the level of the log's base, and would otherwise wait at the barrier until it has replayed all
 * older entries. A node that loses its hard state but keeps its log would stay at that level for good: startup reads only
 * the tail of the log, and the leader does not resend the entry that raised the level.
 */
export function adoptClusterFormatLevel(replica: Replica, peers: PeerRegistry, clusterId: string | null): void {
  const members = peers.connected.filter((hello) => hello.clusterId === clusterId);
  const level = Math.max(0, ...members.map(({ formatLevel }) => formatLevel ?? 0));
  if (level > replica.status.formatLevel) replica.adoptFormatLevel(level);
}
