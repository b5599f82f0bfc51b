/** Explains why this node sees no leader, for readiness and status (rule A2 in docs/protocol.md). */
import type { ReplicaStatus } from '../replica/replica.ts';
import type { NodeId } from '../../raft/types.ts';

/** `recoveringNodes` are the connected members that report having lost the tail of their log. */
export function explainNoLeader({ lostTail }: ReplicaStatus, recoveringNodes: readonly NodeId[]): string {
  if (lostTail !== null)
    return (
      `no leader: this node lost acknowledged log entries up to index ${lostTail.index} (term ${lostTail.term}). ` +
      'Start all other nodes so that it can recover them. Use `quorate recover` only if those nodes are permanently lost'
    );
  if (recoveringNodes.length > 0)
    return `no leader: ${recoveringNodes.join(' and ')} lost acknowledged log entries. Start all other nodes so that the entries can be recovered`;
  return 'no leader: a majority of voters must be running and able to reach each other. If this persists, start the missing nodes';
}
