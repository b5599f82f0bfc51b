/**
 * Tracks this node's peers: which are connected, what each has reported, and which must be rejected (rules A3, B3 in
 * docs/protocol.md).
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock, ClockReading } from '../../platform/clock.ts';
import { findClusterMismatch } from '../../raft/cluster-id.ts';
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
import type { AddressBook } from './member-addresses.ts';

/** The status that a node periodically broadcasts to its peers. */
export type PeerReport = PeerMessage & { readonly kind: 'report' };

export interface Peer {
  readonly hello: Hello;
  /** When the hello arrived, on this node's monotonic clock. */
  readonly connectedAtMs: number;
  connected: boolean;
  report: PeerReport | null;
  /** When `report` arrived, on this node's monotonic clock. */
  reportArrivalMs: number;
  /** A lower bound for when `report` was created, on this node's monotonic clock. -Infinity if there is none. */
  reportCreatedAfterMs: number;
  /** The number of committed entries that the peer lacked at its last report, or null if that is unknown. */
  behind: number | null;
  /** The monotonic time at which the peer last had all committed entries, or null if it has not since it connected. */
  upToDateMs: number | null;
}

/** A transfer made by the leader of `term`. */
export interface LeadershipTransfer {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly why: TransferReason;
  readonly term: Term;
  /** On this node's monotonic clock. */
  readonly atMs: number;
}

export interface PeerRegistryOptions {
  readonly node: NodeId;
  readonly boot: BootId;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The known nodes, including this one. */
  readonly addresses: Pick<AddressBook, 'preferredByNode'>;
  /** A clock reading is discarded if it may have been in transit for longer than this. */
  readonly maxClockDelayMs: number;
}

/** Rejections that can clear without a restart, for example once the peer trusts a new certificate. */
const transientCodes: ReadonlySet<PeerRejection['code']> = new Set(['busy', 'misdirected', 'same-name', 'certificate']);
const maxTransfers = 16;
/** How long a rejection remains valid. A peer that still rejects this node repeats it well within this time. */
const rejectionTtlMs = 10_000;
/** Maximum number of connected non-members that may wait to be added. */
const maxJoiningNodes = 8;

export class PeerRegistry {
  readonly #options: PeerRegistryOptions;
  readonly #startedAtMs: number;
  readonly #peers = new Map<NodeId, Peer>();
  /**
   * The highest hard state counter seen from each replica, and the boot in which it was seen. A replica that starts
   * with a lower counter has been rolled back (rule A3). A hello carries the counter at startup, and reports carry the
   * current one.
   */
  readonly #hardStateCounters = new Map<ReplicaId, { readonly boot: BootId; readonly counter: number }>();
  /** The most recent transfers that peers have reported, keyed by term, because each term ends with at most one. */
  readonly #transfers = new Map<Term, LeadershipTransfer>();
  /** The last wall-clock reading accepted from each node. It is retained after the node disconnects. */
  readonly #clockReadings = new Map<NodeId, ClockReading & { readonly replica: ReplicaId }>();
  /** The latest CP epoch in which each replica reported that its local log is drained (rule H7). */
  readonly #drainedEpochs = new Map<ReplicaId, number>();
  /** The last stop permit that each node reported. It is retained until the node is ready without one. */
  readonly #stopPermits = new Map<NodeId, { readonly replica: ReplicaId; readonly atMs: number }>();
  /** Rejections of this node, by peer. */
  readonly #rejections = new Map<NodeId, PeerRejection & { readonly atMs: number }>();

  constructor(options: PeerRegistryOptions) {
    this.#options = options;
    this.#startedAtMs = options.clock.monotonicMs();
  }

  get(node: NodeId): Peer | undefined {
    return this.#peers.get(node);
  }

  /** The hellos of the currently connected peers. */
  get connected(): readonly Hello[] {
    return [...this.#peers.values()].filter((peer) => peer.connected).map((peer) => peer.hello);
  }

  /** The reports that are recent. They arrive on the peer's own connection, even if this node cannot reach the peer. */
  get currentReports(): ReadonlyMap<NodeId, PeerReport> {
    const cutoffMs = this.#options.clock.monotonicMs() - limits.controlSilenceMs;
    return new Map(
      [...this.#peers].flatMap(([node, { report, reportArrivalMs }]) =>
        report !== null && reportArrivalMs > cutoffMs ? [[node, report]] : [],
      ),
    );
  }

  /** Connected peers that are recovering because they have lost the tail of their log. */
  get recoveringNodes(): readonly NodeId[] {
    const peers = [...this.#peers.values()].filter(({ connected, report }) => connected && report?.recovering === true);
    return peers.map(({ hello }) => hello.node);
  }

  /** The peers that hold a stop permit, including those that have stopped and are not ready again yet. */
  get stopPermitHolders(): readonly ReplicaId[] {
    const cutoffMs = this.#options.clock.monotonicMs() - limits.stopPermitMs;
    return [...this.#stopPermits.values()].filter(({ atMs }) => atMs > cutoffMs).map(({ replica }) => replica);
  }

  /** Returns null to admit a peer, or the reason for rejecting it. `clusterId` is this node's cluster. */
  admit(hello: Hello, clusterId: string | null): PeerRejection | null {
    const mismatch = findClusterMismatch({ node: this.#options.node, clusterId }, hello);
    if (mismatch !== null) return mismatch;
    const unknownNodeRejection = this.#checkUnknownNode(hello, clusterId);
    if (unknownNodeRejection !== null) return unknownNodeRejection;
    const seen = this.#hardStateCounters.get(hello.replica);
    if (seen !== undefined && seen.boot !== hello.boot && hello.hardStateCounter < seen.counter) {
      const message = `the data directory of ${hello.node} is an outdated copy (hard state version ${hello.hardStateCounter}, previously ${seen.counter}): start ${hello.node} with an empty data directory to resync from the other nodes`;
      return { code: 'disk-went-back', sentence: message };
    }
    return null;
  }

  /**
   * Rejects a node that is not in the member list, unless it already belongs to the cluster or there is room for
   * another node that is waiting to be added.
   */
  #checkUnknownNode(hello: Hello, clusterId: string | null): PeerRejection | null {
    const members = this.#options.addresses.preferredByNode;
    // A node that knows no other nodes, such as one that is joining, accepts any peer.
    if (members.has(hello.node) || members.size <= 1) return null;
    // This node's member list may be stale, so admit any peer that already belongs to the cluster.
    if (hello.clusterId !== null) return null;
    if (clusterId === null)
      return {
        code: 'stranger',
        sentence: `${hello.node} is not listed in --cluster on ${this.#options.node}: start all nodes with the same --cluster`,
      };
    const otherJoiningNodes = this.connected.filter(({ node }) => !members.has(node) && node !== hello.node);
    if (otherJoiningNodes.length < maxJoiningNodes) return null;
    return {
      code: 'busy',
      sentence: `${maxJoiningNodes} nodes are already waiting to be added: add or stop one of them first`,
    };
  }

  onConnect(hello: Hello): void {
    this.#rejections.delete(hello.node);
    this.#recordHardStateCounter(hello, hello.hardStateCounter);
    const connectedAtMs = this.#options.clock.monotonicMs();
    this.#peers.set(hello.node, {
      hello,
      connectedAtMs,
      connected: true,
      report: null,
      reportArrivalMs: -Infinity,
      reportCreatedAfterMs: -Infinity,
      behind: null,
      upToDateMs: null,
    });
  }

  onDisconnect(node: NodeId): void {
    const peer = this.#peers.get(node);
    if (peer !== undefined) peer.connected = false;
  }

  /** Records a peer's status report. `commit` is this node's commit index. */
  recordReport(hello: Hello, report: PeerReport, commit: LogIndex): void {
    const peer = this.#peers.get(hello.node);
    if (peer !== undefined) {
      peer.report = report;
      peer.reportCreatedAfterMs = report.echo?.boot === this.#options.boot ? report.echo.monotonicMs : -Infinity;
      peer.reportArrivalMs = this.#options.clock.monotonicMs();
      peer.behind = Math.max(0, commit - report.vitals.last);
      if (peer.behind === 0) peer.upToDateMs = this.#options.clock.monotonicMs();
    }
    this.#recordHardStateCounter(hello, report.hardStateCounter);
    this.#recordTransfer(hello.node, report);
    this.#recordClock(hello, report, peer?.reportCreatedAfterMs ?? -Infinity);
    this.#recordStopPermit(hello, report);
    // A node in CP mode (an even epoch) stays drained, because nothing more can enter its local log.
    if (report.modeEpoch % 2 === 0 && report.uncopied.blocks === 0)
      this.#drainedEpochs.set(hello.replica, report.modeEpoch);
  }

  /** Returns the last epoch in which the replica reported that all its spans were replicated, or -1 if it never has. */
  getDrainedEpoch(replica: ReplicaId): number {
    return this.#drainedEpochs.get(replica) ?? -1;
  }

  #recordStopPermit({ node, replica }: Hello, { mayStop, ready }: PeerReport): void {
    if (mayStop) this.#stopPermits.set(node, { replica, atMs: this.#options.clock.monotonicMs() });
    else if (ready) this.#stopPermits.delete(node);
  }

  /**
   * A delayed reading looks like a slow clock, so readings with a long round trip are discarded, as in NTP (rule E3).
   */
  #recordClock({ node, replica }: Hello, { clockMs }: PeerReport, createdAfterMs: number): void {
    const arrivalMs = this.#options.clock.monotonicMs();
    // Peers report only over open connections, so no report predates this node's startup.
    if (arrivalMs - Math.max(createdAfterMs, this.#startedAtMs) > this.#options.maxClockDelayMs) return;
    this.#clockReadings.set(node, { replica, wallMs: clockMs, monotonicMs: arrivalMs });
  }

  /** Returns a replica's last accepted wall-clock time, and when it arrived on this node's monotonic clock. */
  getClockReading(replica: ReplicaId): ClockReading | null {
    const reading = this.#clockReadings.get(toNodeId(replica));
    return reading?.replica === replica ? reading : null;
  }

  #recordTransfer(from: NodeId, { handOver: transfer }: PeerReport): void {
    if (transfer === null) return;
    const { term, to, why, agoMs } = transfer;
    const atMs = this.#options.clock.monotonicMs() - agoMs;
    const existing = this.#transfers.get(term);
    // A delayed report makes the transfer appear more recent than it is, so keep the earliest time.
    if (existing === undefined || atMs < existing.atMs) this.#transfers.set(term, { from, to, why, term, atMs });
    if (this.#transfers.size > maxTransfers) this.#transfers.delete(asTerm(Math.min(...this.#transfers.keys())));
  }

  /** Returns the most recent reported transfer that matches `predicate`. */
  findLastTransfer(predicate: (transfer: LeadershipTransfer) => boolean): LeadershipTransfer | null {
    const newestFirst = [...this.#transfers.values()].filter(predicate).toSorted((a, b) => b.term - a.term);
    return newestFirst[0] ?? null;
  }

  /**
   * Records that a peer has rejected this node. Returns an error message if this node must stop, or null otherwise. A
   * single peer may be wrong, so this requires rejections from a majority, unless an operator has recovered the cluster
   * without this node.
   */
  recordRejection(node: NodeId, { code, sentence: message }: PeerRejection): string | null {
    const { clock, logger, addresses } = this.#options;
    const nowMs = clock.monotonicMs();
    if (!addresses.preferredByNode.has(node)) return null;
    if (this.#rejections.get(node)?.sentence !== message)
      logger.warn({ peer: node }, `rejected by ${node}: ${message}`);
    this.#rejections.set(node, { code, sentence: message, atMs: nowMs });
    if (transientCodes.has(code)) return null;
    if (code === 'recovered-without-you') return `rejected by ${node}: ${message}`;
    const rejectingNodes = [...this.#rejections]
      .filter(([, rejection]) => nowMs - rejection.atMs < rejectionTtlMs && !transientCodes.has(rejection.code))
      .map(([rejectingNode]) => rejectingNode);
    return rejectingNodes.length >= getQuorumSize(addresses.preferredByNode.size)
      ? `rejected by ${rejectingNodes.join(' and ')}: ${message}`
      : null;
  }

  #recordHardStateCounter({ replica, boot }: Hello, counter: number): void {
    const seen = this.#hardStateCounters.get(replica)?.counter ?? 0;
    this.#hardStateCounters.set(replica, { boot, counter: Math.max(counter, seen) });
  }
}
