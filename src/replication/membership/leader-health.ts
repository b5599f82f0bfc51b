/**
 * A leader hands the lead over if its disk is clearly slower than that of another voter, or has too little space (rule
 * G3). The problem must last for some seconds, and the whole cluster makes at most one such hand-over a minute. So one
 * slow write decides nothing, and the lead does not move back and forth.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import { toNodeId, type ReplicaId, type Term } from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { Expiry } from '../maintenance/expiry.ts';
import type { SpaceWatch } from '../maintenance/space-watch.ts';
import type { Leadership } from './leadership.ts';
import type { Report } from './peers.ts';
import { type DiskHealth, type Relief, relief } from './relief.ts';

export interface LeaderHealthOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly leadership: Leadership;
  readonly replica: Pick<Replica, 'status' | 'writeTimes'>;
  readonly space: SpaceWatch;
  readonly expiry: Pick<Expiry, 'canTellTime'>;
}

export class LeaderHealth {
  readonly #options: LeaderHealthOptions;
  /** Why this leader should hand over, since when, and in which of its terms. */
  #complaint: { readonly why: Relief['why']; readonly sinceMs: number; readonly term: Term } | null = null;
  /** Voters that were asked to take over and did not. */
  readonly #tried = new Set<ReplicaId>();
  #notBeforeMs = 0;
  #handingOver = false;

  constructor(options: LeaderHealthOptions) {
    this.#options = options;
  }

  get #own(): DiskHealth {
    const { replica, space } = this.#options;
    return { writeMs: replica.writeTimes.recent?.syncP50Ms ?? null, space: space.level };
  }

  /**
   * Whether this node, as leader, appends new blocks to the log. It does so while it can tell the time (rule E3), its own
   * disk has space, and enough voters have space to append the blocks, too. Otherwise the log would end in entries that
   * cannot be committed, and one leader after the other would give up the lead (rule G2).
   */
  get canAcceptBlocks(): boolean {
    const { leadership, space, expiry } = this.#options;
    if (space.level !== 'ample' || !expiry.canTellTime) return false;
    const { candidates } = leadership;
    const full = candidates.filter(({ connected, disk }) => connected && disk?.space === 'reserve').length;
    return candidates.length + 1 - full >= getQuorumSize(candidates.length + 1);
  }

  /** The part of this node's report to its peers that is about its disk and its last hand-over. */
  get report(): Pick<Report, 'writeMicros' | 'space' | 'handOver'> {
    const { clock, leadership } = this.#options;
    const { writeMs, space } = this.#own;
    const last = leadership.lastOwn;
    return {
      writeMicros: writeMs === null ? null : Math.round(writeMs * 1_000),
      space,
      handOver: last && {
        term: last.term,
        to: last.to,
        why: last.why,
        agoMs: Math.max(0, Math.round(clock.monotonicMs() - last.atMs)),
      },
    };
  }

  /** Checks whether this leader should hand over, and does so if needed. Called several times a second. */
  look(): void {
    const { clock, leadership, replica } = this.#options;
    const nowMs = clock.monotonicMs();
    const { leadingTerm } = leadership;
    const candidates = leadership.candidates.filter(({ voter }) => !this.#tried.has(voter));
    const found = leadingTerm === null ? null : relief(this.#own, candidates, replica.status.commit);
    if (found === null || leadingTerm === null) {
      this.#complaint = null;
      // Nothing is wrong any more, or every better voter has been tried: from now on, each voter may be asked again.
      if (!this.#handingOver && nowMs >= this.#notBeforeMs) this.#tried.clear();
      return;
    }
    if (this.#complaint?.why !== found.why || this.#complaint.term !== leadingTerm)
      this.#complaint = { why: found.why, sinceMs: nowMs, term: leadingTerm };
    const lastsMs = nowMs - this.#complaint.sinceMs;
    if (lastsMs < (found.why === 'low space' ? limits.reliefLowSpaceMs : limits.reliefSlowDiskMs)) return;
    if (this.#handingOver || nowMs < this.#notBeforeMs || this.#wasLately(nowMs)) return;
    void this.#handOver(found);
  }

  /** True if a leader of this cluster handed over because of its disk within the last minute. */
  #wasLately(nowMs: number): boolean {
    const last = this.#options.leadership.lastForHealthMs;
    return last !== null && nowMs - last < limits.reliefEveryMs;
  }

  async #handOver({ to, why }: Relief): Promise<void> {
    const { leadership, logger, clock } = this.#options;
    this.#handingOver = true;
    logger.warn(
      { to: toNodeId(to), why, own: this.#own },
      `the disk of this leader has a problem (${why}), so it hands over to ${toNodeId(to)}`,
    );
    try {
      await leadership.handOver(toNodeId(to), why);
      this.#tried.clear();
    } catch (error) {
      this.#tried.add(to);
      logger.warn(
        { to: toNodeId(to), error: toError(error).message },
        'the hand-over failed, so this node is still the leader. It tries again by itself',
      );
    }
    this.#handingOver = false;
    this.#complaint = null;
    this.#notBeforeMs = clock.monotonicMs() + limits.reliefRetryMs;
  }
}
