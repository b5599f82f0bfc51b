/**
 * Checks on the leader that the cluster keeps a working quorum after an operator's command (rule G6 in
 * docs/protocol.md). A connection can look healthy for seconds after its peer has died, and a node with a frozen disk
 * still replies to heartbeats. A voter therefore counts only if it stores an entry that is appended after the request.
 */
import { describeBrokenLink } from '../../common/broken-link.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { waitUntil } from '../../platform/timers.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import { emptyLog, type LogIndex, type NodeId, type ReplicaId, toNodeId } from '../../raft/types.ts';
import type { DiskSpaceMonitor } from '../maintenance/disk-space-monitor.ts';
import type { Replica } from '../replica/replica.ts';
import type { LinkMap } from './link-map.ts';
import type { PeerRegistry } from './peers.ts';

export interface QuorumGuardOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly replica: Pick<Replica, 'status' | 'followers' | 'controlProposer'>;
  readonly peers: Pick<PeerRegistry, 'get'>;
  readonly linkMap: Pick<LinkMap, 'findBrokenLink'>;
  readonly diskMonitor: Pick<DiskSpaceMonitor, 'level'>;
  readonly isReady: () => boolean;
  /** The voters that hold a stop permit, and may therefore stop at any moment. */
  readonly getPermitHolders: () => readonly ReplicaId[];
}

/** The cluster as it would be after a command. */
export type QuorumRequirement =
  /** The voters change to `voters`. `joining` votes only once it has caught up. */
  | { readonly kind: 'membership'; readonly voters: readonly ReplicaId[]; readonly joining: ReplicaId | null }
  /** `stopping` remains a voter, and the others must also take over its clients. */
  | { readonly kind: 'stop'; readonly voters: readonly ReplicaId[]; readonly stopping: ReplicaId }
  /** `target` must win an election, and then reach a quorum. */
  | { readonly kind: 'transfer'; readonly voters: readonly ReplicaId[]; readonly target: ReplicaId };

/** Why a requirement is not met. */
export interface QuorumShortfall {
  /** The voters that do not count. Empty if only links between the voters are broken. */
  readonly nodes: readonly NodeId[];
  /** Those of `nodes` that the leader is not connected to, and which may therefore be lost. */
  readonly downNodes: readonly NodeId[];
  /** A lowercase clause with the evidence. */
  readonly reason: string;
}

const pollIntervalMs = 5;

export class QuorumGuard {
  readonly #options: QuorumGuardOptions;

  constructor(options: QuorumGuardOptions) {
    this.#options = options;
  }

  /**
   * Appends a no-op, and resolves with null once enough voters have stored it. The caller must check afterward that
   * this node is still the leader, and that the configuration is unchanged.
   */
  async verify(requirements: readonly QuorumRequirement[]): Promise<QuorumShortfall | null> {
    const { replica, clock } = this.#options;
    const findFirst = (index: LogIndex): QuorumShortfall | null =>
      requirements.map((requirement) => this.findShortfall(requirement, index)).find((found) => found !== null) ?? null;
    const knownShortfall = findFirst(emptyLog.index);
    if (knownShortfall !== null || requirements.length === 0) return knownShortfall;
    // A leader that is too busy to append has uncommitted entries, which serve as well.
    replica.controlProposer.proposeNoop();
    const { last, term } = replica.status;
    const isSettled = (): boolean => replica.status.term !== term || findFirst(last) === null;
    await waitUntil(clock, isSettled, { deadlineMs: clock.monotonicMs() + limits.voterProbeMs, pollIntervalMs });
    return findFirst(last);
  }

  /** Checks a requirement against what is known now. Voters must have stored the log up to `storedIndex`. */
  findShortfall(requirement: QuorumRequirement, storedIndex = emptyLog.index): QuorumShortfall | null {
    const voters = requirement.voters.filter((voter) => requirement.kind !== 'stop' || voter !== requirement.stopping);
    const problems = new Map<ReplicaId, string>();
    for (const voter of voters) {
      const problem = this.#findProblem(voter, requirement, storedIndex);
      if (problem !== null) problems.set(voter, problem);
    }
    const available = voters.filter((voter) => !problems.has(voter));
    const quorumSize = getQuorumSize(requirement.voters.length);
    const targetProblem = requirement.kind === 'transfer' ? problems.get(requirement.target) : undefined;
    const nodes = [...problems.keys()].map(toNodeId);
    const downNodes = voters.filter((voter) => this.#findConnectionProblem(voter) !== null).map(toNodeId);
    if (targetProblem !== undefined) return { nodes, downNodes, reason: targetProblem };
    if (available.length < quorumSize) return { nodes, downNodes, reason: [...problems.values()].join('; ') };
    // One of the available voters must be able to lead, which takes working links to a majority.
    const candidates = requirement.kind === 'transfer' ? [requirement.target] : available;
    const brokenLinks = candidates.map((candidate) => this.#listBrokenLinks(candidate, available));
    if (brokenLinks.some((links) => available.length - links.length >= quorumSize)) return null;
    return { nodes, downNodes, reason: [...problems.values(), ...(brokenLinks[0] ?? [])].join('; ') };
  }

  #listBrokenLinks(candidate: ReplicaId, voters: readonly ReplicaId[]): string[] {
    return voters.flatMap((voter) => {
      const link = this.#options.linkMap.findBrokenLink(toNodeId(candidate), toNodeId(voter));
      return link === null ? [] : [describeBrokenLink(link)];
    });
  }

  /** Returns why a voter does not count toward the quorum, or null if it does. */
  #findProblem(voter: ReplicaId, requirement: QuorumRequirement, storedIndex: LogIndex): string | null {
    const { peers, replica, getPermitHolders } = this.#options;
    if (requirement.kind === 'membership' && voter === requirement.joining) return null;
    const node = toNodeId(voter);
    const connectionProblem = this.#findConnectionProblem(voter);
    if (connectionProblem !== null) return connectionProblem;
    // A leader that holds a permit transfers leadership, and still votes in that election.
    const isHandingOver = requirement.kind === 'transfer' && voter !== requirement.target;
    if (!isHandingOver && getPermitHolders().includes(voter)) return `${node} is stopping or starting`;
    const report = peers.get(node)?.report;
    if (!isHandingOver && report?.isStalled === true) return `${node} is stalled (${report.waiting})`;
    if (requirement.kind !== 'transfer' && this.#isFull(voter) && this.#hasQuorumWithSpace)
      return `${node} is out of disk space`;
    if (requirement.kind === 'stop' && !this.#isReady(voter)) return `${node} is not ready`;
    if ((replica.followers?.get(voter)?.match ?? 0) >= storedIndex) return null;
    return `${node} did not store a new log entry within ${limits.voterProbeMs} ms`;
  }

  #findConnectionProblem(voter: ReplicaId): string | null {
    const { self, peers, linkMap } = this.#options;
    if (voter === self) return null;
    const node = toNodeId(voter);
    const peer = peers.get(node);
    if (peer?.connected === true) return peer.hello.replica === voter ? null : `${node} has lost its data directory`;
    const link = linkMap.findBrokenLink(toNodeId(self), node);
    return link === null ? `${node} is not connected to the leader` : describeBrokenLink(link);
  }

  #isReady(voter: ReplicaId): boolean {
    const { self, peers, isReady } = this.#options;
    return voter === self ? isReady() : peers.get(toNodeId(voter))?.report?.ready === true;
  }

  #isFull(voter: ReplicaId): boolean {
    const { self, peers, diskMonitor } = this.#options;
    return (voter === self ? diskMonitor.level : peers.get(toNodeId(voter))?.report?.space) === 'reserve';
  }

  /** If full disks already block all writes, a command cannot make that worse, and may be the way to repair it. */
  get #hasQuorumWithSpace(): boolean {
    const { replica } = this.#options;
    const { voters } = replica.status.configuration.configuration;
    const isConnected = (voter: ReplicaId): boolean => this.#findConnectionProblem(voter) === null;
    return voters.filter((voter) => isConnected(voter) && !this.#isFull(voter)).length >= getQuorumSize(voters.length);
  }
}

/** Returns the safe next step after a refusal, as a sentence without a final period. */
export function suggestNextStep({ nodes, downNodes: [lost] }: QuorumShortfall): string {
  if (nodes.length === 0) return 'Repair the network first';
  if (lost === undefined) return `Retry when \`quorate cluster status\` shows ${nodes.join(' and ')} as healthy`;
  return `Bring ${nodes.join(' and ')} back first. If ${lost} is permanently lost, run \`quorate cluster replace ${lost} NEW_ID\` or \`quorate cluster remove ${lost}\``;
}
