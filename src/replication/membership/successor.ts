/** Chooses the voter that leads next, if no node was named. */
import type { LogIndex, ReplicaId } from '../../raft/types.ts';

/** Another voter, as the leader sees it. */
export interface Candidate {
  readonly voter: ReplicaId;
  readonly connected: boolean;
  /** The last report of the voter; null: none came yet. */
  readonly report: { readonly recovering: boolean; readonly ready: boolean } | null;
  /** The last entry that is known to be on the voter's disk. */
  readonly match: LogIndex;
}

/** Chooses among the connected voters that hold all committed entries: a ready one first, then the longest log. */
export function bestSuccessor(candidates: readonly Candidate[], commit: LogIndex): ReplicaId | null {
  const able = candidates.flatMap(({ voter, connected, report, match }) =>
    connected && report !== null && !report.recovering && match >= commit
      ? [{ voter, match, ready: report.ready ? 1 : 0 }]
      : [],
  );
  return able.toSorted((left, right) => right.ready - left.ready || right.match - left.match)[0]?.voter ?? null;
}
