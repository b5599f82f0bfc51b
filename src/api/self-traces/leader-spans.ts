/** A span for each change of the leader, with `--self-traces`. The node that leads from then on makes it. */
import type { ClusterAdmin } from '../../replication/cluster-admin.ts';
import type { Clock } from '../../platform/clock.ts';
import type { NodeId } from '../../raft/types.ts';
import type { SelfTraces } from './self-traces.ts';

interface Options {
  readonly id: NodeId;
  readonly clock: Clock;
  readonly cluster: Pick<ClusterAdmin, 'replicaStatus' | 'past'>;
  readonly traces: Pick<SelfTraces, 'add'>;
}

/** The leader before needs a moment to report that it handed over. */
const pollIntervalMs = 1_000;

/** Returns a function that ends this. */
export function traceLeaders({ id, clock, cluster, traces }: Options): () => void {
  let seenTerm = 0;
  let cancel = (): void => undefined;
  const look = (): void => {
    cancel = clock.after(pollIntervalMs, look);
    if ((cluster.replicaStatus?.term ?? 0) <= seenTerm) return;
    for (const { atMs, term, leader, before, gapMs, why } of cluster.past?.leaders ?? []) {
      if (term <= seenTerm || atMs > clock.nowMs() - pollIntervalMs) continue;
      seenTerm = term;
      // Without a gap, the cluster has just been founded, or this node has just started.
      if (leader !== id || gapMs === null) continue;
      const from = {
        ...(before !== null && { 'quorate.leader.before': before }),
        ...(why !== null && { 'quorate.why': why }),
      };
      const attributes = { 'quorate.leader': leader, 'quorate.term': term, ...from };
      traces.add({ name: why === null ? 'election' : 'hand-over', endMs: atMs, tookMs: gapMs, attributes });
    }
  };
  look();
  return () => cancel();
}
