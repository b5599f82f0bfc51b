/**
 * Measures how far each follower lags behind the leader, in time. Under continuous writes, a distant follower never
 * reaches the current commit index, because nearer ones commit new entries first. Its lag is therefore measured against
 * checkpoints: a follower that reaches an earlier commit index is up to date as of the time of that commit index.
 */
import type { Clock } from '../../platform/clock.ts';
import type { Raft } from '../../raft/raft.ts';
import type { LogIndex, ReplicaId } from '../../raft/types.ts';

export class FollowerLagTracker {
  readonly #core: Pick<Raft, 'commit' | 'progress'>;
  readonly #clock: Clock;
  /** The checkpoint that each follower has yet to reach. */
  readonly #checkpoints = new Map<ReplicaId, { readonly commit: LogIndex; readonly atMs: number }>();
  readonly #upToDateAsOfMs = new Map<ReplicaId, number>();

  constructor(core: Pick<Raft, 'commit' | 'progress'>, clock: Clock) {
    this.#core = core;
    this.#clock = clock;
  }

  tick(): void {
    const { commit, progress } = this.#core;
    if (progress === null) {
      // This replica is not the leader, so its measurements would become stale.
      this.#checkpoints.clear();
      this.#upToDateAsOfMs.clear();
      return;
    }
    const current = { commit, atMs: this.#clock.monotonicMs() };
    for (const [peer, { match }] of progress) {
      const checkpoint = match >= commit ? current : (this.#checkpoints.get(peer) ?? current);
      const isReached = match >= checkpoint.commit;
      if (isReached) this.#upToDateAsOfMs.set(peer, checkpoint.atMs);
      this.#checkpoints.set(peer, isReached ? current : checkpoint);
    }
  }

  /** Returns null if the follower has not reached any checkpoint yet. */
  getLagMs(peer: ReplicaId, match: LogIndex): number | null {
    if (match >= this.#core.commit) return 0;
    const asOfMs = this.#upToDateAsOfMs.get(peer);
    return asOfMs === undefined ? null : Math.round(this.#clock.monotonicMs() - asOfMs);
  }
}
