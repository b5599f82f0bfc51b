/** Chooses the target of a leadership transfer when the operator has not named one. */
import type { LogIndex, ReplicaId } from '../../raft/types.ts';

/** Another voter, from the leader's perspective. */
export interface SuccessorCandidate {
  readonly voter: ReplicaId;
  readonly connected: boolean;
  /** The voter's last report, or null if none has arrived. */
  readonly report: { readonly recovering: boolean; readonly ready: boolean } | null;
  /** The last entry known to be durable on the voter. */
  readonly match: LogIndex;
}

/** Chooses a connected voter that has all committed entries, preferring ready voters and then the longest log. */
export function chooseSuccessor(candidates: readonly SuccessorCandidate[], commit: LogIndex): ReplicaId | null {
  const eligible = candidates.flatMap(({ voter, connected, report, match }) =>
    connected && report !== null && !report.recovering && match >= commit
      ? [{ voter, match, ready: report.ready ? 1 : 0 }]
      : [],
  );
  return eligible.toSorted((a, b) => b.ready - a.ready || b.match - a.match)[0]?.voter ?? null;
}
