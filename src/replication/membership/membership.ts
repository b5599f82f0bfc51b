/**
 * Changes of the members (rules B2, G4). An operator can ask any node for one. The leader replaces the replica of a lost
 * disk by itself, and only an operator adds a new node.
 */
import { QuorateError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { hasMember, type ConfigurationChange, isJoint, listReplicas } from '../../raft/configuration.ts';
import type { ChangeResult } from '../../raft/options.ts';
import {
  type Configuration,
  type IndexedConfiguration,
  type LogIndex,
  toNodeId,
  type ReplicaId,
} from '../../raft/types.ts';
import type { Replica } from '../replica/replica.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import {
  type Hello,
  type MemberChange,
  type MemberChangeResult,
  noUnreplicatedSpans,
  type UnreplicatedSpans,
} from '../transport/transport.ts';
import type { LeaderRequests } from './leader-requests.ts';
import type { MemberAddresses } from './member-addresses.ts';
import type { Peers } from './peers.ts';

export interface MembershipOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  readonly peers: Peers;
  readonly addresses: MemberAddresses;
  /** What this node does in mode ap, where spans may be on one disk alone (rule H11). */
  readonly localWrites: {
    /** Whether the cluster was ever in that mode, and the epoch of the mode now. */
    readonly modeEpoch: number;
    readonly uncopied: UnreplicatedSpans;
    readonly acksAlone: boolean;
    /** Makes this node acknowledge nothing alone for a while. */
    pause(): void;
  };
  readonly link: Pick<PeerLink, 'send' | 'register'>;
  readonly requests: LeaderRequests;
}

/**
 * How long a member must stay connected at a new address before the log names it. Otherwise a member that keeps
 * restarting would fill the log with its moves.
 */
const movedForMs = 5_000;

export class Membership {
  readonly #options: MembershipOptions;

  constructor(options: MembershipOptions) {
    this.#options = options;
    const { link } = options;
    link.register({
      'change-members': ({ requestId, change }, from) =>
        link.send(from.node, { kind: 'members-changed', requestId, result: this.#beginHere(change) }),
    });
  }

  /** Connected nodes that are not members: they wait to be added. */
  get applicants(): readonly Hello[] {
    const { peers, replica } = this.#options;
    const { configuration } = replica.configuration;
    return peers.connected.filter((hello) => !hasMember(configuration, hello.replica));
  }

  /** As leader: adds a member with a new disk as a learner, which later replaces the lost replica (rule B2). */
  replaceLostDisks(): void {
    const { logger, replica } = this.#options;
    if (replica.status.role !== 'leader') return;
    const { index, configuration } = replica.configuration;
    // A founded node may be an applicant, too: a change of leader may have undone the entry that added it.
    for (const { node, replica: returned } of this.applicants) {
      const voter = configuration.voters.find((member) => toNodeId(member) === node);
      // A learner can lose its disk too. Its new incarnation then waits for the same place.
      const learner = configuration.learners.find((member) => toNodeId(member.replica) === node);
      const lost = voter ?? learner?.replica;
      if (lost === undefined) continue;
      const result = replica.changeConfiguration(this.#adding(returned, voter ?? learner?.replaces ?? null), index);
      if (result.outcome === 'appended') {
        logger.info(
          { node, lost, returned },
          'a node came back with an empty data directory, so this leader adds it again in its old place',
        );
        return;
      }
    }
  }

  #adding(replica: ReplicaId, replaces: ReplicaId | null): ConfigurationChange {
    return { kind: 'add', replica, replaces, addresses: this.#options.addresses.toLog };
  }

  /** As leader: when a member listens at another address than the log names, writes the new one to the log. */
  logMoves(): void {
    const { replica, peers, clock, addresses, logger } = this.#options;
    if (replica.status.role !== 'leader') return;
    const { index, configuration } = replica.configuration;
    const sinceMs = clock.monotonicMs() - movedForMs;
    const steady = peers.connected.filter(
      (hello) => hasMember(configuration, hello.replica) && (peers.get(hello.node)?.sinceMs ?? Infinity) <= sinceMs,
    );
    const moved = addresses.moved(steady);
    if (moved.length === 0) return;
    const change = { kind: 'move', addresses: { ...addresses.toLog, ...Object.fromEntries(moved) } } as const;
    if (replica.changeConfiguration(change, index).outcome !== 'appended') return;
    for (const [node, peer] of moved)
      logger.info({ member: node, peer }, `${node} moved to ${peer}: the log names its new address`);
  }

  /**
   * Asks the leader to change the members. Resolves with the configuration once the change is complete: an added
   * node is at least a learner, a removed node is gone. Rejects with `conflict`, `bad-request` or `unavailable`. After
   * `unavailable`, the change may still happen.
   */
  async change(change: MemberChange): Promise<IndexedConfiguration> {
    const { replica, requests } = this.#options;
    let at = replica.configuration;
    await requests.change<MemberChangeResult>(
      {
        here: () => this.#beginHere(change),
        message: (requestId) => ({ kind: 'change-members', requestId, change }),
        noLeader,
        noAnswer,
      },
      ({ index }) => {
        at = replica.configuration;
        return at.index >= index && at.index <= replica.status.commit && !isJoint(at.configuration);
      },
      'the change has begun but is not complete yet: `quorate cluster status` shows when it is',
    );
    if (isMade(change, at.configuration)) return at;
    // The leader may have lost the lead before the change was committed, and another change may stand in its place.
    throw new QuorateError(
      'unavailable',
      'the change was not made, or was undone by a later one: look at `quorate cluster status`, and retry if needed',
    );
  }

  /** Begins a change, if this node is the leader. */
  #beginHere(change: MemberChange): MemberChangeResult {
    const { replica } = this.#options;
    const { index, configuration } = replica.configuration;
    const wanted = this.#inReplicas(change, configuration);
    if (typeof wanted === 'string') return refused(wanted);
    const leaving = wanted.kind === 'remove' ? wanted.replica : wanted.kind === 'add' ? wanted.replaces : null;
    const kept = leaving === null || change.force === true ? null : this.#uncopiedOn(leaving);
    if (kept !== null) return kept;
    return resultOf(replica.changeConfiguration(wanted, change.expected ?? index), index);
  }

  /**
   * A node that leaves first copies what only its own disk has (rule H11). null: it has done so. Otherwise it is told to
   * acknowledge nothing alone any more, and the operator has to wait.
   */
  #uncopiedOn(leaving: ReplicaId): MemberChangeResult | null {
    const { self, peers, localWrites, link } = this.#options;
    const { modeEpoch } = localWrites;
    const node = toNodeId(leaving);
    const isHere = node === toNodeId(self);
    if (modeEpoch === 0 || (!isHere && peers.settledIn(leaving) >= modeEpoch)) return null;
    const peer = isHere
      ? { connected: true, report: { uncopied: localWrites.uncopied, acksEarly: localWrites.acksAlone } }
      : peers.get(node);
    const { uncopied = noUnreplicatedSpans, acksEarly = true } = peer?.report ?? {};
    if (peer?.connected !== true)
      return refused(
        `${node} is not connected, and may have acknowledged spans in mode ap that no other node has (${uncopied.spans} when it was last heard): ` +
          `start ${node}, so that it copies them, or lose them with --force`,
      );
    if (uncopied.blocks === 0 && !acksEarly) return null;
    if (isHere) localWrites.pause();
    else link.send(node, { kind: 'settle' });
    const message = `${node} is still copying ${uncopied.spans} acknowledged spans that no other node has: retry later, or lose them with --force`;
    return { outcome: 'waits', sentence: message };
  }

  /** The change with replicas in place of node ids, or the sentence that says why it is impossible. */
  #inReplicas({ kind, node, replaces }: MemberChange, configuration: Configuration): ConfigurationChange | string {
    if (kind === 'remove') {
      const leaving = listReplicas(configuration).find((replica) => toNodeId(replica) === node);
      return leaving === undefined
        ? `${node} is not a member of this cluster: \`quorate cluster status\` lists the members`
        : { kind, replica: leaving };
    }
    const applicant = this.applicants.find((hello) => hello.node === node);
    if (applicant === undefined) {
      return listReplicas(configuration).some((replica) => toNodeId(replica) === node)
        ? `${node} is a member already: no action is needed`
        : `${node} is not connected to the leader: start ${node} with --join and the peer address of any member, then retry`;
    }
    const leaving = replaces === null ? null : configuration.voters.find((voter) => toNodeId(voter) === replaces);
    return leaving === undefined
      ? `${replaces} is not a voter, so no node can take its place: \`quorate cluster status\` lists the voters`
      : this.#adding(applicant.replica, leaving);
  }
}

function isMade({ kind, node }: MemberChange, configuration: Configuration): boolean {
  const isMember = listReplicas(configuration).some((replica) => toNodeId(replica) === node);
  return isMember === (kind === 'add');
}

const noLeader: MemberChangeResult = {
  outcome: 'refused',
  code: 'unavailable',
  sentence: 'this node cannot reach a leader, so nothing was changed: retry, or ask another node',
};
const noAnswer: MemberChangeResult = {
  outcome: 'refused',
  code: 'unavailable',
  sentence: 'the leader did not answer in time, so the change may have begun or not: `quorate cluster status` shows it',
};

function resultOf(result: ChangeResult, inForce: LogIndex): MemberChangeResult {
  switch (result.outcome) {
    case 'appended':
      return { outcome: 'begun', index: result.index };
    case 'not-leader':
      return noLeader;
    case 'busy':
      return refused(
        'another change of the members is in progress: retry when `quorate cluster status` shows that it is complete',
      );
    case 'moved':
      return refused(
        `the members have changed in the meantime (log entry ${inForce}): look at \`quorate cluster status\`, then retry`,
      );
    case 'refused':
      return refused(result.reason);
    default:
      return result satisfies never;
  }
}

const refused = (message: string): MemberChangeResult => ({ outcome: 'refused', code: 'conflict', sentence: message });
