/**
 * The last ten minutes of the cluster, as this node saw them: who led, for how long no write could be acknowledged, the
 * spans of each second, and what happened to the members. It is for people who watch, and nothing depends on it. It stays
 * in memory, and its size is bounded.
 */
import type { Clock } from '../../platform/clock.ts';
import type { Entry, LogIndex, NodeId, ReplicaId, Term } from '../../raft/types.ts';
import { toNodeId } from '../../raft/types.ts';
import type { LogConsumer } from '../replica/log-consumer.ts';
import { readSpanCount } from '../../store/blocks/block-format.ts';
import type { TransferReason } from '../transport/transport.ts';
import type { HandOver } from './peers.ts';

const historyMs = 600_000;
const stepMs = 1_000;
const steps = historyMs / stepMs;
const startMs = 5_000;
/** A cluster that changes its leader without end does not fill the memory. */
const recordsMax = 250;

/** A node became the leader, and the log moves again. Times with `atMs` are by the wall clock of this node. */
export interface LeaderRecord {
  readonly atMs: number;
  readonly term: Term;
  readonly leader: NodeId;
  /** The leader before; null: this node had just started. It is the same node if only this node lost it for a while. */
  readonly before: NodeId | null;
  /** Since the last sign that the log moved; null: this node had just started. */
  readonly gapMs: number | null;
  /** Why the leader before handed over; null: it did not, so the others elected this one. */
  readonly why: TransferReason | null;
}

/** The reason for a hand-over can come later, and is found by the term that ended. */
interface KnownLeader extends Omit<LeaderRecord, 'why'> {
  readonly termBefore: Term | null;
}

/** Something that holds for a node, or for the cluster. */
export interface Fact {
  readonly about: 'connection' | 'member' | 'space' | 'clock' | 'mode';
  readonly node: NodeId;
  readonly is: string;
}

/** null: there was no such fact before, or there is none any more. */
export interface FactRecord {
  readonly atMs: number;
  readonly about: Fact['about'];
  readonly node: NodeId;
  readonly from: string | null;
  readonly to: string | null;
}

export interface ClusterPast {
  /** This node began to watch. Spans can be older: the log says when they came. */
  readonly sinceMs: number;
  readonly toMs: number;
  readonly stepMs: number;
  /** Spans that a majority has on disk, for each step up to `toMs`. */
  readonly spans: readonly number[];
  readonly leaders: readonly LeaderRecord[];
  readonly changes: readonly FactRecord[];
}

export class ClusterHistory implements LogConsumer {
  readonly name = 'history';
  readonly applied = null;
  readonly #clock: Clock;
  readonly #self: ReplicaId;
  readonly #sinceMs: number;
  /** The same by the monotonic clock. */
  readonly #startedMs: number;
  /** Spans by second of the wall clock, modulo `steps`, and which second that is. */
  readonly #spans = new Float64Array(steps);
  readonly #seconds = new Float64Array(steps);
  #leaders: KnownLeader[] = [];
  #handOvers: HandOver[] = [];
  #changes: FactRecord[] = [];
  #facts: ReadonlyMap<string, Fact> | null = null;
  #announced: { readonly leader: ReplicaId | null; readonly term: Term } | null = null;
  #appliedTerm = 0;
  /** False from the loss of a leader until an entry of the next one is committed. */
  #moves = false;
  /** When the log was last known to move, by the monotonic clock. */
  #movedMs: number;

  constructor({ clock, self }: { readonly clock: Clock; readonly self: ReplicaId }) {
    this.#clock = clock;
    this.#self = self;
    this.#sinceMs = clock.nowMs();
    this.#movedMs = clock.monotonicMs();
    this.#startedMs = this.#movedMs;
  }

  /** There is another leader, or none. */
  readonly led = (leader: ReplicaId | null, term: Term): void => {
    this.#announced = { leader, term };
    this.#moves = false;
    this.#resume();
  };

  /** A message of the core came. Heartbeats show that the log could move even if nobody writes. */
  heard(from: ReplicaId): void {
    const leader = this.#announced?.leader;
    if (this.#moves && (from === leader || this.#self === leader)) this.#movedMs = this.#clock.monotonicMs();
  }

  apply(entry: Entry): void {
    this.#appliedTerm = entry.term;
    if (entry.kind === 'block') this.#count(entry);
    if (this.#moves) this.#movedMs = this.#clock.monotonicMs();
    else this.#resume();
  }

  /** The time is that of the log, so an entry that comes late counts when it was written. */
  #count({ timeMs, payload }: Entry): void {
    const second = Math.floor(timeMs / stepMs);
    const slot = second % steps;
    if ((this.#seconds[slot] ?? 0) > second) return;
    if (this.#seconds[slot] !== second) this.#spans[slot] = 0;
    this.#seconds[slot] = second;
    this.#spans[slot] = (this.#spans[slot] ?? 0) + readSpanCount(payload);
  }

  /** A leader that was elected has to commit an entry of its own before writes go on (thesis 3.6.2). */
  #resume(): void {
    if (this.#announced === null) return;
    const { leader, term } = this.#announced;
    const last = this.#leaders.at(-1);
    const isKnown = last === undefined || last.term === term || this.#appliedTerm >= term;
    if (leader === null || !isKnown) return;
    const nowMs = this.#clock.monotonicMs();
    const gapMs = last === undefined ? null : Math.round(nowMs - this.#movedMs);
    const atMs = Math.round(this.#clock.nowMs());
    const [before, termBefore] = [last?.leader ?? null, last?.term ?? null];
    this.#leaders.push({ atMs, term, leader: toNodeId(leader), before, termBefore, gapMs });
    this.#moves = true;
    this.#movedMs = nowMs;
    this.#leaders = this.#kept(this.#leaders, 1);
  }

  /** Compares the facts with those of the last call, and notes what has changed. Called several times a second. */
  look(facts: readonly Fact[], handOver: HandOver | null): void {
    if (handOver !== null && handOver.term !== this.#handOvers.at(-1)?.term)
      this.#handOvers = [...this.#handOvers, handOver].slice(-recordsMax);
    if (this.#facts !== null && isSameFacts(this.#facts, facts)) return;
    const now = new Map(facts.map((fact) => [`${fact.about} ${fact.node}`, fact]));
    const before = this.#facts;
    this.#facts = now;
    if (before === null) return;
    const atMs = Math.round(this.#clock.nowMs());
    for (const [key, { about, node }] of new Map([...before, ...now])) {
      const [from, to] = [before.get(key)?.is ?? null, now.get(key)?.is ?? null];
      if (from === to) continue;
      // Members come and go. Of other facts, this node has just not heard yet.
      if (about !== 'member' && (from === null || to === null)) continue;
      // It also needs a moment to connect, and two nodes that call each other at once drop one of the connections.
      if (to === 'up' && this.#clock.monotonicMs() - this.#startedMs < startMs)
        this.#changes = this.#changes.filter((one) => one.about !== about || one.node !== node);
      else this.#changes.push({ atMs, about, node, from, to });
    }
    this.#changes = this.#kept(this.#changes, 0);
  }

  /** What is not too old, and the newest `older` of what is. */
  #kept<One extends { readonly atMs: number }>(records: One[], older: number): One[] {
    const fromMs = this.#clock.nowMs() - historyMs;
    const first = records.findIndex(({ atMs }) => atMs >= fromMs);
    const begin = Math.max(0, (first < 0 ? records.length : first) - older, records.length - recordsMax);
    return begin === 0 ? records : records.slice(begin);
  }

  /** When this node began to lead; null: it does not lead. */
  get leadsSinceMs(): number | null {
    const last = this.#leaders.at(-1);
    return this.#moves && last?.leader === toNodeId(this.#self) ? last.atMs : null;
  }

  /**
   * For how long the log has not moved, because this node knows of no leader that can commit, or does not reach it. null: it
   * can move.
   */
  stalledMs(reaches: (leader: ReplicaId) => boolean): number | null {
    const leader = this.#announced?.leader ?? null;
    if (this.#moves && leader !== null && reaches(leader)) return null;
    return Math.round(this.#clock.monotonicMs() - this.#movedMs);
  }

  get past(): ClusterPast {
    const toMs = Math.round(this.#clock.nowMs());
    const last = Math.floor(toMs / stepMs);
    const spans = Array.from({ length: steps }, (_, index) => {
      const second = last - steps + 1 + index;
      return this.#seconds[second % steps] === second ? (this.#spans[second % steps] ?? 0) : 0;
    });
    this.#leaders = this.#kept(this.#leaders, 1);
    this.#changes = this.#kept(this.#changes, 0);
    const leaders = this.#leaders.map(({ termBefore, ...one }) => {
      const handOver = this.#handOvers.find(({ term, to }) => term === termBefore && to === one.leader);
      return { ...one, why: handOver?.why ?? null };
    });
    return { sinceMs: Math.round(this.#sinceMs), toMs, stepMs, spans, leaders, changes: this.#changes };
  }

  trimTo(_base: LogIndex): void {
    // What has expired is still a part of the past.
  }

  installBase(): void {
    // See above.
  }

  async close(): Promise<void> {
    // There is nothing on disk.
  }
}

/** Whether the facts are unchanged and in the same order, as they nearly always are. */
function isSameFacts(known: ReadonlyMap<string, Fact>, facts: readonly Fact[]): boolean {
  if (known.size !== facts.length) return false;
  let at = 0;
  for (const { about, node, is } of known.values()) {
    const fact = facts[at++];
    if (fact?.about !== about || fact.node !== node || fact.is !== is) return false;
  }
  return true;
}
