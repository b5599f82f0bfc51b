/** With `--self-traces`, records a span for each leader change. The new leader records it. */
import type { ClusterAdmin } from '../../replication/cluster-admin.ts';
import type { Clock } from '../../platform/clock.ts';
import type { NodeId } from '../../raft/types.ts';
import type { SelfTraces } from './self-traces.ts';

interface Options {
  readonly id: NodeId;
  readonly clock: Clock;
  readonly cluster: Pick<ClusterAdmin, 'replicaStatus' | 'history'>;
  readonly traces: Pick<SelfTraces, 'add'>;
}

/**
 * Also the minimum age of a recorded change, because the previous leader needs a moment to report a leadership
 * transfer.
 */
const pollIntervalMs = 1_000;

/** Starts polling for leader changes, and returns a function that stops it. */
export function traceLeaders({ id, clock, cluster, traces }: Options): () => void {
  let seenTerm = 0;
  let cancel = (): void => undefined;
  const poll = (): void => {
    cancel = clock.after(pollIntervalMs, poll);
    if ((cluster.replicaStatus?.term ?? 0) <= seenTerm) return;
    for (const { atMs, term, leader, before, gapMs, why } of cluster.history?.leaders ?? []) {
      if (term <= seenTerm || atMs > clock.nowMs() - pollIntervalMs) continue;
      seenTerm = term;
      // There is no gap if the cluster was just bootstrapped, or this node has just started.
      if (leader !== id || gapMs === null) continue;
      const previous = {
        ...(before !== null && { 'quorate.leader.before': before }),
        ...(why !== null && { 'quorate.why': why }),
      };
      const attributes = { 'quorate.leader': leader, 'quorate.term': term, ...previous };
      traces.add({ name: why === null ? 'election' : 'hand-over', endMs: atMs, durationMs: gapMs, attributes });
    }
  };
  poll();
  return () => cancel();
}
