/**
 * Waits until a search on this node sees every span that the cluster acknowledged before the call. In mode cp, a read
 * index is enough. In mode ap, and for a while afterward, each node can have acknowledged spans that are only in its
 * local log (docs/protocol.md, rules H).
 */
import { QuorateError } from '../../common/errors.ts';
import type { LogGroup } from '../../replication/log-group.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { limits } from '../../common/limits.ts';
import { waitUntil } from '../../platform/timers.ts';
import { type NodeId, toNodeId } from '../../raft/types.ts';
import { isBacklogReported, type UnreplicatedSpans } from '../../replication/transport/transport.ts';

export interface SearchBarrier {
  /** True if no leader confirmed that this node's log is current. Only possible in mode ap. */
  readonly isStale: boolean;
  /** Members that may have acknowledged spans that are not in the Raft log. */
  readonly undrainedMembers: readonly NodeId[];
}

const pollIntervalMs = 20;

/** In mode cp, rejects with the same errors as a linearizable read. */
export async function awaitSearchBarrier(node: RaftNode): Promise<SearchBarrier> {
  const group = node.requireGroup();
  const { clock } = node.context.platform;
  const isCurrent = await catchUp(group);
  if (group.localWrites.modeEpoch === 0) return { isStale: !isCurrent, undrainedMembers: [] };

  const voters = group.replica.configuration.configuration.voters.map(toNodeId);
  let pendingMembers = voters.map((id) => ({ id, hasDrained: createDrainCheck(node, group, id) }));
  const isDone = (): boolean => {
    pendingMembers = pendingMembers.filter(({ hasDrained }) => !hasDrained());
    const canDrain = ({ id }: { readonly id: NodeId }): boolean =>
      id === toNodeId(node.context.self) || node.context.peers.get(id)?.connected === true;
    return !isCurrent || !pendingMembers.some(canDrain);
  };
  await waitUntil(clock, isDone, { deadlineMs: clock.monotonicMs() + limits.readDeadlineMs, pollIntervalMs });
  // The blocks that the members have replicated are committed, but this node may not have applied them yet.
  const isStale = !isCurrent || !(await catchUp(group));
  return { isStale, undrainedMembers: pendingMembers.map(({ id }) => id) };
}

/** Applies all committed entries. Returns false if that is impossible in mode ap, where reads need no leader. */
async function catchUp({ replica, localWrites }: LogGroup): Promise<boolean> {
  try {
    await replica.linearize();
    return true;
  } catch (error) {
    if (error instanceof QuorateError && localWrites.appliedMode === 'ap') return false;
    throw error;
  }
}

/** Returns a predicate to poll: whether the member has replicated all spans that it acknowledged before this call. */
function createDrainCheck(node: RaftNode, group: LogGroup, id: NodeId): () => boolean {
  const { peers, self, platform } = node.context;
  const { localWrites } = group;
  const startMs = platform.clock.monotonicMs();
  return () => {
    if (localWrites.appliedMode === 'cp') return !group.undrainedMembers.includes(id);
    if (id === toNodeId(self))
      return (
        localWrites.isLogOpen && hasOnlyRecentSpans(localWrites.unreplicated, platform.clock.monotonicMs() - startMs)
      );
    const { report = null, reportCreatedAfterMs = -Infinity } = peers.get(id) ?? {};
    if (report === null || reportCreatedAfterMs <= startMs) return false;
    return isBacklogReported(report) && hasOnlyRecentSpans(report.uncopied, reportCreatedAfterMs - startMs);
  };
}

/**
 * Whether all unreplicated spans are younger than `ageMs`, and so arrived after the barrier started. Waiting for an
 * empty backlog would never end on a busy node. A backlog age of 0 means that the age is unknown.
 */
const hasOnlyRecentSpans = (backlog: UnreplicatedSpans, ageMs: number): boolean =>
  backlog.blocks === 0 || (backlog.ageMs > 0 && backlog.ageMs < ageMs);
