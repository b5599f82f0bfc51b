/**
 * The last ten minutes of cluster history as this node observed them: leaders, periods without commits, spans per
 * second and member events. It exists only for status pages, is kept in memory, and is bounded in size.
 */
import type { Clock } from '../../platform/clock.ts';
import { type Entry, type NodeId, type ReplicaId, type Term, toNodeId } from '../../raft/types.ts';
import type { LogConsumer } from '../replica/log-consumer.ts';
import { readRecordCount, readSpanCount } from '../../store/blocks/block-format.ts';
import type { TransferReason } from '../transport/transport.ts';
import type { LeadershipTransfer } from './peers.ts';

const historyMs = 600_000;
const stepMs = 1_000;
const stepCount = historyMs / stepMs;
const startupGraceMs = 5_000;
/** Bounds memory use in a cluster whose leadership is flapping. */
const maxRecords = 250;

/** A node became the leader and commits resumed. `atMs` times use this node's wall clock. */
export interface LeaderRecord {
  readonly atMs: number;
  readonly term: Term;
  readonly leader: NodeId;
  /** The previous leader, or null if this node had just started. Equals `leader` if this node merely lost contact. */
  readonly before: NodeId | null;
  /** The time since the last sign of progress, or null if this node had just started. */
  readonly gapMs: number | null;
  /** The reason for the leadership transfer, or null if this leader won a regular election. */
  readonly why: TransferReason | null;
}

/** A stored `LeaderRecord`. The reason for a transfer may be reported later, so it is looked up by `previousTerm`. */
interface StoredLeaderRecord extends Omit<LeaderRecord, 'why'> {
  readonly previousTerm: Term | null;
}

/** The current state of one aspect of a node or the cluster. */
export interface Observation {
  readonly subject: 'connection' | 'member' | 'space' | 'clock' | 'mode';
  readonly node: NodeId;
  readonly state: string;
}

/** A change in an observation. `from` is null if it is new, and `to` is null if it has disappeared. */
export interface ObservationChange {
  readonly atMs: number;
  /** The observation's `subject`, under the key that API responses use. */
  readonly about: Observation['subject'];
  readonly node: NodeId;
  readonly from: string | null;
  readonly to: string | null;
}

export interface HistorySnapshot {
  /** When this node started observing. Span counts can be older, because they come from the log. */
  readonly sinceMs: number;
  readonly toMs: number;
  readonly stepMs: number;
  /** The number of committed spans in each step up to `toMs`. */
  readonly spans: readonly number[];
  readonly leaders: readonly LeaderRecord[];
  readonly changes: readonly ObservationChange[];
}

export class ClusterHistory implements LogConsumer {
  readonly name = 'history';
  readonly applied = null;
  readonly #clock: Clock;
  readonly #self: ReplicaId;
  readonly #startWallMs: number;
  /** `#startWallMs` on the monotonic clock. */
  readonly #startMonotonicMs: number;
  /** A ring buffer of span counts per wall-clock second. `#slotSeconds` holds the second that each slot represents. */
  readonly #spanCounts = new Float64Array(stepCount);
  readonly #slotSeconds = new Float64Array(stepCount);
  #leaderRecords: StoredLeaderRecord[] = [];
  #transfers: LeadershipTransfer[] = [];
  #changes: ObservationChange[] = [];
  #observations: ReadonlyMap<string, Observation> | null = null;
  #knownLeader: { readonly leader: ReplicaId | null; readonly term: Term } | null = null;
  #appliedTerm = 0;
  /** False from the loss of a leader until an entry of the next leader is committed. */
  #isProgressing = false;
  /** The monotonic time of the last sign of progress. */
  #lastProgressMs: number;

  constructor({ clock, self }: { readonly clock: Clock; readonly self: ReplicaId }) {
    this.#clock = clock;
    this.#self = self;
    this.#startWallMs = clock.nowMs();
    this.#lastProgressMs = clock.monotonicMs();
    this.#startMonotonicMs = this.#lastProgressMs;
  }

  /** Called when the leader changes or is lost. */
  readonly onLeaderChange = (leader: ReplicaId | null, term: Term): void => {
    this.#knownLeader = { leader, term };
    this.#isProgressing = false;
    this.#recordLeaderIfWritesResumed();
  };

  /** Called for each Raft message. Heartbeats show that commits are possible even when there are no writes. */
  onMessage(from: ReplicaId): void {
    const leader = this.#knownLeader?.leader;
    if (this.#isProgressing && (from === leader || this.#self === leader))
      this.#lastProgressMs = this.#clock.monotonicMs();
  }

  apply(entry: Entry): void {
    this.#appliedTerm = entry.term;
    if (entry.kind === 'block') this.#countSpans(entry);
    if (this.#isProgressing) this.#lastProgressMs = this.#clock.monotonicMs();
    else this.#recordLeaderIfWritesResumed();
  }

  /** Uses the entry's timestamp, so an entry that is applied late counts toward the second in which it was written. */
  #countSpans({ timeMs, payload }: Entry): void {
    const second = Math.floor(timeMs / stepMs);
    const slot = second % stepCount;
    if ((this.#slotSeconds[slot] ?? 0) > second) return;
    if (this.#slotSeconds[slot] !== second) this.#spanCounts[slot] = 0;
    this.#slotSeconds[slot] = second;
    this.#spanCounts[slot] = (this.#spanCounts[slot] ?? 0) + readSpanCount(payload) - readRecordCount(payload);
  }

  /** A newly elected leader must commit an entry of its own term before writes resume (thesis 3.6.2). */
  #recordLeaderIfWritesResumed(): void {
    if (this.#knownLeader === null) return;
    const { leader, term } = this.#knownLeader;
    const last = this.#leaderRecords.at(-1);
    const isResumed = last === undefined || last.term === term || this.#appliedTerm >= term;
    if (leader === null || !isResumed) return;
    const nowMs = this.#clock.monotonicMs();
    const gapMs = last === undefined ? null : Math.round(nowMs - this.#lastProgressMs);
    const atMs = Math.round(this.#clock.nowMs());
    const [previousLeader, previousTerm] = [last?.leader ?? null, last?.term ?? null];
    this.#leaderRecords.push({ atMs, term, leader: toNodeId(leader), before: previousLeader, previousTerm, gapMs });
    this.#isProgressing = true;
    this.#lastProgressMs = nowMs;
    this.#leaderRecords = this.#prune(this.#leaderRecords, 1);
  }

  /** Records the differences from the previous call's observations. Called several times per second. */
  update(observations: readonly Observation[], transfer: LeadershipTransfer | null): void {
    if (transfer !== null && transfer.term !== this.#transfers.at(-1)?.term)
      this.#transfers = [...this.#transfers, transfer].slice(-maxRecords);
    if (this.#observations !== null && isSameObservations(this.#observations, observations)) return;
    const current = new Map(
      observations.map((observation) => [`${observation.subject} ${observation.node}`, observation]),
    );
    const previous = this.#observations;
    this.#observations = current;
    if (previous === null) return;
    const atMs = Math.round(this.#clock.nowMs());
    for (const [key, { subject, node }] of new Map([...previous, ...current])) {
      const [from, to] = [previous.get(key)?.state ?? null, current.get(key)?.state ?? null];
      if (from === to) continue;
      // Only members appear and disappear. Any other missing observation has simply not been reported yet.
      if (subject !== 'member' && (from === null || to === null)) continue;
      // Ignore connection churn at startup: connecting takes a moment, and a new cluster reconnects after bootstrap.
      if (to === 'up' && this.#clock.monotonicMs() - this.#startMonotonicMs < startupGraceMs)
        this.#changes = this.#changes.filter((change) => change.about !== subject || change.node !== node);
      else this.#changes.push({ atMs, about: subject, node, from, to });
    }
    this.#changes = this.#prune(this.#changes, 0);
  }

  /** Returns the records within the history window, plus the newest `extraCount` older ones. */
  #prune<Item extends { readonly atMs: number }>(records: Item[], extraCount: number): Item[] {
    const fromMs = this.#clock.nowMs() - historyMs;
    const first = records.findIndex(({ atMs }) => atMs >= fromMs);
    const start = Math.max(0, (first < 0 ? records.length : first) - extraCount, records.length - maxRecords);
    return start === 0 ? records : records.slice(start);
  }

  /** When this node became the leader, or null if it is not the leader. */
  get leaderSinceMs(): number | null {
    const last = this.#leaderRecords.at(-1);
    return this.#isProgressing && last?.leader === toNodeId(this.#self) ? last.atMs : null;
  }

  /** Returns how long commits have been stalled for lack of a reachable, working leader, or null if they are not. */
  getStalledMs(canReach: (leader: ReplicaId) => boolean): number | null {
    const leader = this.#knownLeader?.leader ?? null;
    if (this.#isProgressing && leader !== null && canReach(leader)) return null;
    return Math.round(this.#clock.monotonicMs() - this.#lastProgressMs);
  }

  get snapshot(): HistorySnapshot {
    const toMs = Math.round(this.#clock.nowMs());
    const last = Math.floor(toMs / stepMs);
    const spans = Array.from({ length: stepCount }, (_, index) => {
      const second = last - stepCount + 1 + index;
      return this.#slotSeconds[second % stepCount] === second ? (this.#spanCounts[second % stepCount] ?? 0) : 0;
    });
    this.#leaderRecords = this.#prune(this.#leaderRecords, 1);
    this.#changes = this.#prune(this.#changes, 0);
    const leaders = this.#leaderRecords.map(({ previousTerm, ...record }) => {
      const transfer = this.#transfers.find(({ term, to }) => term === previousTerm && to === record.leader);
      return { ...record, why: transfer?.why ?? null };
    });
    return { sinceMs: Math.round(this.#startWallMs), toMs, stepMs, spans, leaders, changes: this.#changes };
  }
}

/** Whether the observations are unchanged and in the same order, which is nearly always the case. */
function isSameObservations(previous: ReadonlyMap<string, Observation>, observations: readonly Observation[]): boolean {
  if (previous.size !== observations.length) return false;
  let index = 0;
  for (const { subject, node, state } of previous.values()) {
    const observation = observations[index++];
    if (observation?.subject !== subject || observation.node !== node || observation.state !== state) return false;
  }
  return true;
}
