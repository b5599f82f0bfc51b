/** The archive state that a node has applied, and the steps by which the leader changes it. */
import type { ArchiveState } from '../raft/types.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { ArchiveRecord } from '../store/log/archive-record.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';

/** An `archive` record without the fields that the proposer adds: the epoch, the chain links and the settings. */
export type ArchiveStep<Kind extends ArchiveRecord['what'] = ArchiveRecord['what']> = Kind extends unknown
  ? Omit<Extract<ArchiveRecord, { readonly what: Kind }>, 'epoch' | 'previous' | 'holds' | 'settings'>
  : never;

/**
 * Returns null if the node has no log yet, or if the cluster never had an archive. In the result, `to` is the last
 * archived log index, `newest` is the latest `archive` entry, and `holdsBack` is true while archiving is active.
 */
export const getAppliedArchiveState = ({ group, context }: RaftNode): ArchiveState | null =>
  group && getArchiveState(group.metadata.current, context.log.clusterId);
