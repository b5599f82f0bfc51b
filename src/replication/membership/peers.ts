/**
 * What this node knows of its peers: which are connected, what each reported about itself, and which must be refused
 * (rules A3, B3).
 */
import type { Logger } from '../../common/logger.ts';
import type { Clock, ClockReading } from '../../platform/clock.ts';
import { findClusterMismatch } from '../../raft/cluster-epoch.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import {
  asTerm,
  type BootId,
  type LogIndex,
  type NodeId,
  toNodeId,
  type ReplicaId,
  type Term,
} from '../../raft/types.ts';
import type { TransferReason, Hello, PeerMessage, PeerRejection } from '../transport/transport.ts';
import type { MemberAddresses } from './member-addresses.ts';

export type Report = PeerMessage & { readonly kind: 'report' };

export interface Peer {
  readonly hello: Hello;
  /** When the hello came, by the monotonic clock of this node. */
  readonly sinceMs: number;
  connected: boolean;
  report: Report | null;
  /** Entries that were committed and not on the peer's disk when its last report came; null: it does not tell. */
  behind: number | null;
  /** When the peer last had all of them, by the monotonic clock of this node; null: not since it is connected. */
  upToDateMs: number | null;
}

/** The leader of `term` handed the lead over to another node. */
export interface HandOver {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly why: TransferReason;
  readonly term: Term;
  /** By the monotonic clock of this node. */
  readonly atMs: number;
}

export interface PeersOptions {
  readonly node: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The nodes that this node knows of, itself included. */
  readonly addresses: Pick<MemberAddresses, 'best'>;
}

/** Refusals that end without a restart: for example, the peer is busy, or does not trust the new certificate yet. */
const passing: ReadonlySet<PeerRejection['code']> = new Set(['busy', 'misdirected', 'same-name', 'certificate']);
const handOversMax = 16;
/** How long a refusal counts. A peer that still refuses this node says so again well before. */
const refusalMs = 10_000;
/** How many nodes that are not members may be connected, to wait until they are added. */
const applicantsMax = 8;

export class Peers {
  readonly #options: PeersOptions;
  readonly #peers = new Map<NodeId, Peer>();
  /**
   * The highest hard-state counter seen of each replica, and in which run of its process. A replica that starts with a
   * lower counter was rolled back (rule A3). A hello carries the counter from the start of a run; reports carry the
   * current one.
   */
  readonly #counters = new Map<ReplicaId, { readonly boot: BootId; readonly counter: number }>();
  /** Hand-overs that peers reported, by term, because a term ends with at most one. Only the newest are kept. */
  readonly #handOvers = new Map<Term, HandOver>();
  /** The last reading of its wall clock that each node reported. It is kept after the node disconnects. */
  readonly #clocks = new Map<NodeId, ClockReading & { readonly replica: ReplicaId }>();
  /** The epoch of the mode in which each replica said that its own log is empty, or a later one (rule H7). */
  readonly #settledIn = new Map<ReplicaId, number>();
  /** Peers that refused this node. */
  readonly #refusals = new Map<NodeId, PeerRejection & { readonly atMs: number }>();

  constructor(options: PeersOptions) {
    this.#options = options;
  }

  get(node: NodeId): Peer | undefined {
    return this.#peers.get(node);
  }

  /** The hellos of the peers that are connected now. */
  get connected(): readonly Hello[] {
    return [...this.#peers.values()].filter((peer) => peer.connected).map((peer) => peer.hello);
  }

  /** Connected peers that are recovering: their disks lost log entries that they had promised. */
  get recovering(): readonly NodeId[] {
    const peers = [...this.#peers.values()].filter(({ connected, report }) => connected && report?.recovering === true);
    return peers.map(({ hello }) => hello.node);
  }

  /** Decides whether to talk to a peer: null admits it. `clusterId` is the cluster of this node. */
  admit(hello: Hello, clusterId: string | null): PeerRejection | null {
    const elsewhere = findClusterMismatch({ node: this.#options.node, clusterId }, hello);
    if (elsewhere !== null) return elsewhere;
    const stranger = this.#strangers(hello, clusterId);
    if (stranger !== null) return stranger;
    const seen = this.#counters.get(hello.replica);
    if (seen !== undefined && seen.boot !== hello.boot && hello.hardStateCounter < seen.counter) {
      const message = `--data of ${hello.node} is an old copy (version ${hello.hardStateCounter} of its hard state, but version ${seen.counter} was seen before): start ${hello.node} with an empty --data, and the other nodes give it all data again`;
      return { code: 'disk-went-back', sentence: message };
    }
    return null;
  }

  /** Refuses an unknown node, unless it may be a new member, or may wait to be added. */
  #strangers(hello: Hello, clusterId: string | null): PeerRejection | null {
    const members = this.#options.addresses.best;
    // A node that knows no other node accepts any peer: for example, a node that joins.
    if (members.has(hello.node) || members.size <= 1) return null;
    // This node's member list may be out of date, so a peer that already belongs to the cluster is admitted.
    if (hello.clusterId !== null) return null;
    if (clusterId === null)
      return {
        code: 'stranger',
        sentence: `${hello.node} is not in --cluster of ${this.#options.node}: give the same --cluster to all nodes`,
      };
    const waiting = [...this.#peers.values()].filter((peer) => peer.connected && !members.has(peer.hello.node));
    const others = waiting.filter((peer) => peer.hello.node !== hello.node);
    if (others.length < applicantsMax) return null;
    return { code: 'busy', sentence: `${applicantsMax} nodes wait to be added already: add or stop one of them first` };
  }

  up(hello: Hello): void {
    this.#refusals.delete(hello.node);
    this.#noteCounter(hello, hello.hardStateCounter);
    const sinceMs = this.#options.clock.monotonicMs();
    this.#peers.set(hello.node, { hello, sinceMs, connected: true, report: null, behind: null, upToDateMs: null });
  }

  down(node: NodeId): void {
    const peer = this.#peers.get(node);
    if (peer !== undefined) peer.connected = false;
  }

  /** `commit`: the last entry that this node knows to be committed. */
  reported(hello: Hello, report: Report, commit: LogIndex): void {
    const peer = this.#peers.get(hello.node);
    if (peer !== undefined) {
      peer.report = report;
      peer.behind = report.vitals === null ? null : Math.max(0, commit - report.vitals.last);
      if (peer.behind === 0) peer.upToDateMs = this.#options.clock.monotonicMs();
    }
    this.#noteCounter(hello, report.hardStateCounter);
    this.#noteHandOver(hello.node, report);
    this.#noteClock(hello, report);
    // A node that acknowledges as in CP stays settled: nothing can come into its own log any more.
    if (report.modeEpoch % 2 === 0 && report.uncopied.blocks === 0)
      this.#settledIn.set(hello.replica, report.modeEpoch);
  }

  /** The last epoch of the mode in which the replica had copied all its spans, as far as this node heard; -1: none. */
  settledIn(replica: ReplicaId): number {
    return this.#settledIn.get(replica) ?? -1;
  }

  #noteClock({ node, replica }: Hello, { clockMs }: Report): void {
    this.#clocks.set(node, { replica, wallMs: clockMs, monotonicMs: this.#options.clock.monotonicMs() });
  }

  /** The last wall-clock time that a replica reported, and when the report came, by this node's monotonic clock. */
  clockOf(replica: ReplicaId): ClockReading | null {
    const told = this.#clocks.get(toNodeId(replica));
    return told?.replica === replica ? told : null;
  }

  #noteHandOver(from: NodeId, { handOver }: Report): void {
    if (handOver === null) return;
    const { term, to, why, agoMs } = handOver;
    const atMs = this.#options.clock.monotonicMs() - agoMs;
    const known = this.#handOvers.get(term);
    // A delayed report makes the hand-over look newer than it is, so the earliest time is kept.
    if (known === undefined || atMs < known.atMs) this.#handOvers.set(term, { from, to, why, term, atMs });
    if (this.#handOvers.size > handOversMax) this.#handOvers.delete(asTerm(Math.min(...this.#handOvers.keys())));
  }

  /** The newest hand-over that a peer reported and that `wanted` accepts. */
  lastHandOver(wanted: (handOver: HandOver) => boolean): HandOver | null {
    const newest = [...this.#handOvers.values()].filter(wanted).toSorted((left, right) => right.term - left.term);
    return newest[0] ?? null;
  }

  /**
   * A peer refused this node. Returns a sentence if this node must stop, otherwise null. One peer alone may be wrong,
   * so a majority of the members must refuse the node. One refusal is enough if an operator recovered the cluster
   * without this node.
   */
  refused(node: NodeId, { code, sentence: message }: PeerRejection): string | null {
    const { clock, logger, addresses } = this.#options;
    const nowMs = clock.monotonicMs();
    if (!addresses.best.has(node)) return null;
    if (this.#refusals.get(node)?.sentence !== message)
      logger.warn({ peer: node }, `${node} refused this node: ${message}`);
    this.#refusals.set(node, { code, sentence: message, atMs: nowMs });
    if (passing.has(code)) return null;
    if (code === 'recovered-without-you') return `${node} refused this node: ${message}`;
    const refusing = [...this.#refusals]
      .filter(([, refusal]) => nowMs - refusal.atMs < refusalMs && !passing.has(refusal.code))
      .map(([refuser]) => refuser);
    return refusing.length >= getQuorumSize(addresses.best.size)
      ? `${refusing.join(' and ')} refused this node: ${message}`
      : null;
  }

  #noteCounter({ replica, boot }: Hello, counter: number): void {
    const seen = this.#counters.get(replica)?.counter ?? 0;
    this.#counters.set(replica, { boot, counter: Math.max(counter, seen) });
  }
}
