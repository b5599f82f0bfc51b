/**
 * Explains from this node's perspective why there is no leader, for readiness and status (rule A2 in docs/protocol.md).
 */
import type { ReplicaStatus } from '../replica/replica.ts';
import type { NodeId } from '../../raft/types.ts';

/** `recoveringNodes` are the connected members that report having lost the tail of their log. */
export function explainNoLeader({ lostTail }: ReplicaStatus, recoveringNodes: readonly NodeId[]): string {
  if (lostTail !== null)
    return (
      `no leader: the disk of this node lost log entries that it had confirmed, up to entry ${lostTail.index} of term ${lostTail.term}. ` +
      'Start all other nodes, so that it can get them back. Only if those are lost for good, use `quorate recover`'
    );
  if (recoveringNodes.length > 0)
    return `no leader: the disk of ${recoveringNodes.join(' and ')} lost log entries that it had confirmed. Start all other nodes, so that it can get them back`;
  return 'no leader: start the missing nodes if this lasts. A majority of the voters must run and reach each other';
}
