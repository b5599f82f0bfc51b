/**
 * Raises the format level of the cluster (rule B4). The leader does this by itself once every member of the
 * configuration in force is connected and has announced that it can read a higher level. Until then, no node writes
 * anything that an older member could not read.
 */
import type { Logger } from '../../common/logger.ts';
import { listReplicas } from '../../raft/configuration.ts';
import { type Configuration, toNodeId, type ReplicaId } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { Hello } from '../transport/transport.ts';
import type { Peers } from './peers.ts';

export type Announced = Pick<Hello, 'replica' | 'version' | 'formats'>;

/**
 * The format levels that each member announced; null for a member that is not connected. A node that came back with a
 * new disk speaks for the replica that it lost, which will not return (rule B2).
 */
export function announcements(
  configuration: Configuration,
  present: readonly Announced[],
): ReadonlyMap<ReplicaId, Announced | null> {
  const said = new Map(present.map((one) => [toNodeId(one.replica), one]));
  return new Map(listReplicas(configuration).map((member) => [member, said.get(toNodeId(member)) ?? null]));
}

/** The highest level that all members can read, if it is above the level in force; otherwise null. */
export function levelToRaise(level: number, members: ReadonlyMap<ReplicaId, Announced | null>): number | null {
  const least = Math.min(...[...members.values()].map((member) => member?.formats.newest ?? 0));
  return least > level ? least : null;
}

/** If this node is the leader and a higher level is possible, raises the level. Called at regular intervals. */
export function raiseFormatLevel(
  replica: Replica,
  { self, peers, logger }: { readonly self: Announced; readonly peers: Peers; readonly logger: Logger },
): void {
  if (replica.status.role !== 'leader') return;
  const members = announcements(replica.configuration.configuration, [self, ...peers.connected]);
  const level = levelToRaise(replica.status.formatLevel, members);
  if (level === null || replica.raiseFormatLevel(level) !== 'appended') return;
  logger.info({ level }, 'all members can read a newer format level, so this leader raises the level of the cluster');
}
