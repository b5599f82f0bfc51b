/**
 * Watches the transmission of each follower's oldest unacknowledged append, and reports its progress to the Raft core
 * (rule G2 in docs/protocol.md). Progress means that fewer of its bytes are unconfirmed than ever before. It is
 * therefore finite for each append: retransmissions, later appends and heartbeats cannot keep a leader in office.
 */
import { KiB } from '../../common/units.ts';
import type { Raft } from '../../raft/raft.ts';
import type { LogIndex, ReplicaId, Term } from '../../raft/types.ts';
import type { Delivery } from '../transport/delivery.ts';

/** Less than this within a stall timeout is no progress, so that a leader with a crippled uplink is still replaced. */
const minProgressBytes = 32 * KiB;

interface WatchedFollower {
  /** The unacknowledged appends, in log order. */
  appends: { readonly last: LogIndex; readonly delivery: Delivery }[];
  /** The follower's match index when `lowestUnconfirmedBytes` was recorded. */
  match: LogIndex | null;
  lowestUnconfirmedBytes: number;
}

type WatchedCore = Pick<Raft, 'term' | 'progress' | 'reportBytesConfirmed'>;

export class AppendWatcher {
  readonly #core: WatchedCore;
  readonly #followers = new Map<ReplicaId, WatchedFollower>();
  #term: Term | null = null;

  constructor(core: WatchedCore) {
    this.#core = core;
  }

  /** Records an append with entries up to `last`. It replaces the earlier ones that it overlaps. */
  onSent(to: ReplicaId, last: LogIndex, delivery: Delivery): void {
    if (this.#term !== this.#core.term) this.#followers.clear();
    this.#term = this.#core.term;
    const follower = this.#followers.getOrInsertComputed(to, () => ({
      appends: [],
      match: null,
      lowestUnconfirmedBytes: Infinity,
    }));
    while ((follower.appends.at(-1)?.last ?? -Infinity) >= last) follower.appends.pop();
    follower.appends.push({ last, delivery });
  }

  tick(): void {
    for (const [peer, follower] of this.#followers) {
      const match = this.#term === this.#core.term ? this.#core.progress?.get(peer)?.match : undefined;
      if (match === undefined) this.#followers.delete(peer);
      else if (hasAdvanced(follower, match)) this.#core.reportBytesConfirmed(peer);
    }
  }
}

function hasAdvanced(follower: WatchedFollower, match: LogIndex): boolean {
  follower.appends = follower.appends.filter(({ last, delivery }) => last > match && delivery.state !== 'lost');
  const [oldest] = follower.appends;
  if (oldest === undefined) return false;
  const { unconfirmedBytes } = oldest.delivery;
  const isFirstReading = follower.match !== match;
  if (!isFirstReading && unconfirmedBytes > follower.lowestUnconfirmedBytes - minProgressBytes) return false;
  follower.match = match;
  follower.lowestUnconfirmedBytes = unconfirmedBytes;
  return !isFirstReading;
}
