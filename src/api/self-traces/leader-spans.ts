/** With `--self-traces`, records a span for each leader change. The new leader records it. */
import type { ClusterAdmin } from '../../replication/cluster-admin.ts';
import type { Clock } from '../../platform/clock.ts';
import type { NodeId } from '../../raft/types.ts';
import type { SelfTracer } from './self-traces.ts';

interface Options {
  readonly id: NodeId;
  readonly clock: Clock;
  readonly cluster: Pick<ClusterAdmin, 'replicaStatus' | 'history'>;
  readonly tracer: Pick<SelfTracer, 'recordSpan'>;
}

/**
 * A leader change is recorded only once it is this old, because the previous leader needs a moment to report a
 * leadership transfer.
 */
const pollIntervalMs = 1_000;

/** Starts polling for leader changes, and returns a function that stops it. */
export function traceLeaderChanges({ id, clock, cluster, tracer }: Options): () => void {
  let seenTerm = 0;
  let cancelTimer = (): void => undefined;
  const poll = (): void => {
    cancelTimer = clock.after(pollIntervalMs, poll);
    if ((cluster.replicaStatus?.term ?? 0) <= seenTerm) return;
    const leaderChanges = cluster.history?.leaders ?? [];
    for (const { atMs, term, leader, before: previousLeader, gapMs, why: transferReason } of leaderChanges) {
      if (term <= seenTerm || atMs > clock.nowMs() - pollIntervalMs) continue;
      seenTerm = term;
      // `gapMs` is how long nothing could be committed. It is null if the cluster or this node has just started.
      if (leader !== id || gapMs === null) continue;
      const attributes = {
        'quorate.leader': leader,
        'quorate.term': term,
        ...(previousLeader !== null && { 'quorate.leader.before': previousLeader }),
        ...(transferReason !== null && { 'quorate.why': transferReason }),
      };
      const name = transferReason === null ? 'election' : 'hand-over';
      tracer.recordSpan({ name, endMs: atMs, durationMs: gapMs, attributes });
    }
  };
  poll();
  return () => cancelTimer();
}
