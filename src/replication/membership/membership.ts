/**
 * Membership changes (rules B2, G4 in docs/protocol.md). An operator can request one through any node. The leader
 * automatically replaces a replica whose disk was lost, but only an operator can add a new node.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { waitUntil } from '../../platform/timers.ts';
import { hasMember, type ConfigurationChange, isJoint, listReplicas } from '../../raft/configuration.ts';
import type { ChangeResult } from '../../raft/options.ts';
import {
  type Configuration,
  type IndexedConfiguration,
  type LogIndex,
  type NodeId,
  toNodeId,
  type ReplicaId,
} from '../../raft/types.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import { isApMode } from '../../store/log/log-metadata.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import {
  type Hello,
  type MemberChange,
  type MemberChangeResult,
  noUnreplicatedSpans,
  type UnreplicatedSpans,
} from '../transport/transport.ts';
import { createRefusal, type LeaderRequestRouter } from './leader-requests.ts';
import type { AddressBook } from './member-addresses.ts';
import type { PeerRegistry } from './peers.ts';
import { type QuorumGuard, type QuorumShortfall, suggestNextStep } from './quorum-guard.ts';

export interface MembershipManagerOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  readonly log: Pick<BlockLog, 'durable'>;
  readonly peers: PeerRegistry;
  readonly addresses: AddressBook;
  /** This node's state in AP mode, where spans may exist on only one disk (rule H11). */
  readonly localWrites: {
    /** The current mode epoch, which is 0 if the cluster has never been in AP mode. */
    readonly modeEpoch: number;
    readonly isLogOpen: boolean;
    readonly unreplicated: UnreplicatedSpans;
    readonly canAckLocally: boolean;
    /** Temporarily stops this node from acknowledging locally. */
    pauseLocalAcks(): void;
  };
  readonly link: Pick<PeerLink, 'send' | 'register'>;
  readonly requestRouter: LeaderRequestRouter;
  readonly quorumGuard: Pick<QuorumGuard, 'verify'>;
}

/** A change that adds or removes a replica. */
type ReplicaChange = Exclude<ConfigurationChange, { readonly kind: 'move' }>;

/**
 * How long a member must stay connected at a new address before that address is written to the log. Otherwise a member
 * in a restart loop would fill the log with address changes.
 */
const stableAddressMs = 5_000;
/** A pause of local acknowledgements counts as uninterrupted if it is renewed this often. */
const maxRenewalGapMs = limits.localAckPauseMs / 2;
/** How long a departing voter has to confirm a committed change. This covers several status reports. */
const departureTimeoutMs = 2_000;
/** Together with the check of the voters, this stays within the timeout of a forwarded request. */
const connectionTimeoutMs = 750;
const pollIntervalMs = 20;

export class MembershipManager {
  readonly #options: MembershipManagerOptions;

  /** The pauses that this node has requested from departing nodes, in monotonic time. */
  readonly #pauses = new Map<NodeId, { readonly startedMs: number; readonly renewedMs: number }>();

  constructor(options: MembershipManagerOptions) {
    this.#options = options;
    const { link } = options;
    link.register({
      'change-members': ({ requestId, change }, from) =>
        void this.#startChange(change).then((result) =>
          link.send(from.node, { kind: 'members-changed', requestId, result }),
        ),
    });
  }

  /** Connected nodes that are waiting to be added as members. */
  get joiningNodes(): readonly Hello[] {
    const { peers, replica } = this.#options;
    const { configuration } = replica.configuration;
    return peers.connected.filter((hello) => !hasMember(configuration, hello.replica));
  }

  /** On the leader, adds a member with a new disk as a learner, which later replaces the lost replica (rule B2). */
  replaceLostDisks(): void {
    const { logger, replica, peers, localWrites } = this.#options;
    if (replica.status.role !== 'leader') return;
    const { index, configuration } = replica.configuration;
    // A bootstrapped node can also be waiting to join, if a leader change has rolled back the entry that added it.
    for (const { node, replica: returnedReplica } of this.joiningNodes) {
      const voter = configuration.voters.find((member) => toNodeId(member) === node);
      // A learner can also lose its disk. Its new incarnation then replaces the same voter.
      const learner = configuration.learners.find((member) => toNodeId(member.replica) === node);
      const lostReplica = voter ?? learner?.replica;
      if (lostReplica === undefined) continue;
      // Re-adding the node would evict the learner that an operator chose to replace it.
      const replacement = configuration.learners.find((member) => member !== learner && member.replaces === voter);
      if (replacement !== undefined && peers.get(toNodeId(replacement.replica))?.connected === true) continue;
      const change = this.#createAddChange(returnedReplica, voter ?? learner?.replaces ?? null);
      if (replica.changeConfiguration(change, index).outcome !== 'appended') continue;
      logger.info(
        { node, lost: lostReplica, returned: returnedReplica },
        're-adding a member that restarted with an empty data directory',
      );
      if (localWrites.modeEpoch > 0 && peers.getDrainedEpoch(lostReplica) < localWrites.modeEpoch)
        logger.warn(
          { node },
          "the member's old data directory may have unreplicated spans from ap mode: if it is no longer in use, run `quorate export` on it",
        );
      return;
    }
  }

  #createAddChange(replica: ReplicaId, replaces: ReplicaId | null): ReplicaChange {
    return { kind: 'add', replica, replaces, addresses: this.#options.addresses.addressesToPersist };
  }

  /** On the leader, appends a configuration with the new address of each member whose address has changed. */
  recordAddressChanges(): void {
    const { replica, peers, clock, addresses, logger } = this.#options;
    if (replica.status.role !== 'leader') return;
    const { index, configuration } = replica.configuration;
    const cutoffMs = clock.monotonicMs() - stableAddressMs;
    const stablePeers = peers.connected.filter(
      (hello) =>
        hasMember(configuration, hello.replica) && (peers.get(hello.node)?.connectedAtMs ?? Infinity) <= cutoffMs,
    );
    const movedMembers = addresses.findMovedNodes(stablePeers);
    if (movedMembers.length === 0) return;
    const newAddresses = { ...addresses.addressesToPersist, ...Object.fromEntries(movedMembers) };
    if (replica.changeConfiguration({ kind: 'move', addresses: newAddresses }, index).outcome !== 'appended') return;
    for (const [node, peer] of movedMembers) logger.info({ member: node, peer }, 'updating member address');
  }

  /**
   * Requests a membership change from the leader. Resolves with the configuration once the change is complete, meaning
   * that an added node is at least a learner and a removed node is gone. Rejects with `conflict`, `bad-request` or
   * `unavailable`. After `unavailable`, the change may still take effect. In AP mode, also rejects with `conflict` if
   * the change is committed but the departing voter has not confirmed it.
   */
  async change(change: MemberChange): Promise<IndexedConfiguration> {
    const { replica, requestRouter } = this.#options;
    let current = replica.configuration;
    const departingNode = change.kind === 'remove' ? change.node : change.replaces;
    const departingVoter = current.configuration.voters.find((voter) => toNodeId(voter) === departingNode);
    const started = await requestRouter.requestChange<MemberChangeResult>(
      {
        executeLocally: () => this.#startChange(change),
        createMessage: (requestId) => ({ kind: 'change-members', requestId, change }),
        noLeaderResult,
        timeoutResult,
      },
      ({ index }) => {
        current = replica.configuration;
        return current.index >= index && current.index <= replica.status.commit && !isJoint(current.configuration);
      },
      'the membership change is still in progress: check `quorate cluster status` for completion',
    );
    if (isApplied(change, current.configuration)) {
      if (departingVoter !== undefined && change.force !== true)
        await this.#confirmDeparture(departingVoter, started.index);
      return current;
    }
    // The leader may have lost leadership before the change was committed, and another change may have replaced it.
    throw new QuorateError(
      'unavailable',
      'the membership change was not applied, or was reverted by a later one: check `quorate cluster status` and retry if needed',
    );
  }

  /**
   * A pause of local acknowledgements does not survive a restart. A voter's disk is therefore safe to discard only once
   * it holds the configuration entry at `index`, and its local log is still drained (rule H11).
   */
  async #confirmDeparture(voter: ReplicaId, index: LogIndex): Promise<void> {
    const { clock, localWrites } = this.#options;
    if (!isApMode(localWrites)) return;
    const deadlineMs = clock.monotonicMs() + departureTimeoutMs;
    if (await waitUntil(clock, () => this.#hasDeparted(voter, index), { deadlineMs, pollIntervalMs })) return;
    const node = toNodeId(voter);
    throw new QuorateError(
      'conflict',
      `the membership was changed, but ${node} has not confirmed it and may have acknowledged more spans in ap mode: ` +
        `stop ${node}, and run \`quorate export\` on its data directory before you delete it`,
    );
  }

  #hasDeparted(voter: ReplicaId, index: LogIndex): boolean {
    const { self, log, peers, localWrites } = this.#options;
    const node = toNodeId(voter);
    if (node === toNodeId(self)) return log.durable.index >= index && localWrites.unreplicated.blocks === 0;
    const peer = peers.get(node);
    if (peer?.report == null) return false;
    const { applied, vitals, modeEpoch, uncopied: unreplicated } = peer.report;
    // Epoch 0 means that the local log is not open yet.
    if (modeEpoch === 0 || unreplicated.blocks > 0) return false;
    // A new incarnation is not a voter, so it never acknowledges locally. `vitals.last` is the peer's last log index.
    return peer.hello.replica !== voter || Math.min(applied, vitals.last) >= index;
  }

  /** Starts a change if this node is the leader. */
  async #startChange(change: MemberChange): Promise<MemberChangeResult> {
    const { replica } = this.#options;
    if (change.kind === 'add') await this.#waitForConnection(change.node);
    const { role, term, commit, configuration: current } = replica.status;
    if (role !== 'leader') return noLeaderResult;
    const { index, configuration } = current;
    const resolved = this.#resolveChange(change, configuration);
    if ('outcome' in resolved) return resolved;
    if (index > commit || isJoint(configuration)) return toMemberChangeResult({ outcome: 'busy' }, index);
    if ((change.expected ?? index) !== index) return toMemberChangeResult({ outcome: 'stale' }, index);
    const departingReplica = getDepartingReplica(resolved);
    const checkDrained = (): MemberChangeResult | null =>
      departingReplica === null || change.force === true ? null : this.#checkDrained(departingReplica);
    // Requests are repeated while the node drains, and must not append an entry each time.
    const drainResult = checkDrained();
    if (drainResult !== null) return drainResult;
    const shortfall = await this.#verifyQuorum(resolved, configuration);
    if (replica.status.role !== 'leader' || replica.status.term !== term) return noLeaderResult;
    if (shortfall !== null)
      return rejectAsConflict(
        `${describeChange(change)} would leave the cluster without a quorum: ${shortfall.reason}. ${suggestNextStep(shortfall)}`,
      );
    // The core rejects the change if the configuration has changed during the check.
    return (
      checkDrained() ?? toMemberChangeResult(replica.changeConfiguration(resolved, index), replica.configuration.index)
    );
  }

  /** A new node connects to the member at `--join` first, and to the leader a moment later. */
  async #waitForConnection(node: NodeId): Promise<void> {
    const { clock, peers } = this.#options;
    const deadlineMs = clock.monotonicMs() + connectionTimeoutMs;
    await waitUntil(clock, () => peers.get(node)?.connected === true || node === toNodeId(this.#options.self), {
      deadlineMs,
      pollIntervalMs,
    });
  }

  /** Resolves with null if the voters would have a working quorum after the change (rule G6). */
  async #verifyQuorum(change: ReplicaChange, configuration: Configuration): Promise<QuorumShortfall | null> {
    const departingReplica = getDepartingReplica(change);
    const joining = change.kind === 'add' ? change.replica : null;
    const remaining = configuration.voters.filter((voter) => voter !== departingReplica);
    const voters = joining === null ? remaining : [...remaining, joining];
    const isLearnerRemoval = joining === null && remaining.length === configuration.voters.length;
    // The core rejects the removal of the last voter.
    if (isLearnerRemoval || voters.length === 0) return null;
    return this.#options.quorumGuard.verify([{ kind: 'membership', voters, joining }]);
  }

  /**
   * A departing node must first stop acknowledging locally and drain its local log (rule H11). Returns null if it has
   * done so, or else a result that asks the operator to retry.
   */
  #checkDrained(departingReplica: ReplicaId): MemberChangeResult | null {
    const { self, peers, localWrites } = this.#options;
    const node = toNodeId(departingReplica);
    const isSelf = node === toNodeId(self);
    const reportedEpoch = isSelf ? undefined : peers.get(node)?.report?.modeEpoch;
    // The departing node may have applied a mode switch before this node has.
    const modeEpoch = Math.max(localWrites.modeEpoch, reportedEpoch ?? 0);
    if (modeEpoch === 0 || (!isSelf && peers.getDrainedEpoch(departingReplica) >= modeEpoch)) return null;
    const peer = isSelf
      ? { connected: true, report: { uncopied: localWrites.unreplicated, acksEarly: localWrites.canAckLocally } }
      : peers.get(node);
    const { uncopied: unreplicated = noUnreplicatedSpans, acksEarly: canAckLocally = true } = peer?.report ?? {};
    if (peer?.connected !== true)
      return rejectAsConflict(
        `${node} is disconnected and may have unreplicated spans from ap mode (${unreplicated.spans} at last contact): ` +
          `start ${node} so that it can replicate them, or use --force to discard them`,
      );
    // A report from an old epoch proves nothing: the node may have switched to AP mode since, or its local log may not
    // be open yet (see `isBacklogReported`).
    if (isSelf ? !localWrites.isLogOpen : (reportedEpoch ?? modeEpoch) < modeEpoch) {
      const message = `${node} is starting or catching up, and may have unreplicated spans from ap mode: retry later, or use --force to discard them`;
      return { outcome: 'waits', sentence: message };
    }
    if (isSelf) localWrites.pauseLocalAcks();
    else this.#requestPause(node);
    const isReportCurrent = isSelf || this.#hasReportedDuringPause(node);
    if (isReportCurrent && unreplicated.blocks === 0 && !canAckLocally) return null;
    const reason =
      unreplicated.blocks > 0
        ? `is still replicating spans from ap mode (${unreplicated.spans} remaining)`
        : 'has not confirmed that it stopped acknowledging spans in ap mode';
    const message = `${node} ${reason}: retry later, or use --force to discard its unreplicated spans`;
    return { outcome: 'waits', sentence: message };
  }

  /** Sends a `settle` message, which starts or renews another node's pause of local acknowledgements. */
  #requestPause(node: NodeId): void {
    const { link, clock } = this.#options;
    link.send(node, { kind: 'settle' });
    const nowMs = clock.monotonicMs();
    const pause = this.#pauses.get(node);
    const startedMs = pause !== undefined && nowMs - pause.renewedMs < maxRenewalGapMs ? pause.startedMs : nowMs;
    this.#pauses.set(node, { startedMs, renewedMs: nowMs });
  }

  /** A report from before the current pause proves nothing: it may describe an earlier pause that has since expired. */
  #hasReportedDuringPause(node: NodeId): boolean {
    const pause = this.#pauses.get(node);
    const reportedAfterMs = this.#options.peers.get(node)?.reportCreatedAfterMs ?? -Infinity;
    return pause !== undefined && reportedAfterMs > pause.startedMs;
  }

  /** Resolves the node IDs in a change to replica IDs. Returns the leader's response if that is not possible. */
  #resolveChange(
    { kind, node, replaces }: MemberChange,
    configuration: Configuration,
  ): ReplicaChange | MemberChangeResult {
    const member = listReplicas(configuration).find((replica) => toNodeId(replica) === node);
    if (kind === 'remove') {
      return member === undefined
        ? rejectAsConflict(
            `${node} is not a member of this cluster: run \`quorate cluster status\` to list the members`,
          )
        : { kind, replica: member };
    }
    const joiningNode = this.joiningNodes.find((hello) => hello.node === node);
    if (joiningNode === undefined && member !== undefined) return rejectAsConflict(`${node} is already a member`);
    const departingReplica =
      replaces === null ? null : configuration.voters.find((voter) => toNodeId(voter) === replaces);
    if (departingReplica === undefined)
      return rejectAsConflict(
        `cannot replace ${replaces} because it is not a voter: run \`quorate cluster status\` to list the voters`,
      );
    if (joiningNode !== undefined) return this.#createAddChange(joiningNode.replica, departingReplica);
    return rejectAsConflict(
      `${node} is not connected to the leader: start it with --join set to any member's peer address, then retry`,
    );
  }
}

const getDepartingReplica = (change: ReplicaChange): ReplicaId | null =>
  change.kind === 'remove' ? change.replica : change.replaces;

function describeChange({ kind, node, replaces }: MemberChange): string {
  if (kind === 'remove') return `removing ${node}`;
  return replaces === null ? `adding ${node}` : `replacing ${replaces}`;
}

function isApplied({ kind, node, replaces }: MemberChange, configuration: Configuration): boolean {
  const isMember = listReplicas(configuration).some((replica) => toNodeId(replica) === node);
  if (kind === 'remove') return !isMember;
  if (!isMember) return false;
  // A replaced voter must be gone, or be due to leave when the new node is promoted. A node can also replace its own
  // previous incarnation, in which case its ID remains among the voters.
  const replacedVoter = configuration.voters.find((voter) => toNodeId(voter) === replaces);
  if (replacedVoter === undefined || replaces === node) return true;
  return configuration.learners.some(
    (learner) => toNodeId(learner.replica) === node && learner.replaces === replacedVoter,
  );
}

const noLeaderResult = createRefusal(
  'unavailable',
  'no leader is reachable, so nothing was changed: retry or try another node',
);
const timeoutResult = createRefusal(
  'unavailable',
  'timed out waiting for the leader, so the change may or may not have started: check `quorate cluster status`',
);

function toMemberChangeResult(result: ChangeResult, currentIndex: LogIndex): MemberChangeResult {
  switch (result.outcome) {
    case 'appended':
      return { outcome: 'begun', index: result.index };
    case 'not-leader':
      return noLeaderResult;
    case 'busy':
      return rejectAsConflict(
        'another membership change is in progress: retry when `quorate cluster status` shows that it has completed',
      );
    case 'stale':
      return rejectAsConflict(
        `the membership was changed concurrently (at log index ${currentIndex}): check \`quorate cluster status\`, then retry`,
      );
    case 'refused':
      return rejectAsConflict(result.reason);
    default:
      return result satisfies never;
  }
}

const rejectAsConflict = (message: string): MemberChangeResult => createRefusal('conflict', message);
