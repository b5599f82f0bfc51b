/**
 * Tracks the flags that decide something for the whole cluster, as the voters report them. Provides the retention that
 * is in force (rules SP7 and SP8 in docs/protocol.md), and the settings on which the voters disagree.
 */
import { limits, type RetentionLimits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { LeaderSetting, LeaderSettings } from '../../common/safety-policy.ts';
import type { Clock } from '../../platform/clock.ts';
import { getVoterSets, listVoters } from '../../raft/configuration.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import { type NodeId, type QueryRule, type ReplicaId, type RetentionRecord, toNodeId } from '../../raft/types.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import type { ArchiveSettings } from '../../store/log/archive-record.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import { retentionFlags } from '../../store/log/policy-record.ts';
import type { SizeCutoff } from '../maintenance/size-cutoff.ts';
import type { PeerRegistry } from '../membership/peers.ts';
import type { Replica } from '../replica/replica.ts';
import type { SettingsReport } from '../transport/transport.ts';
import { getQueryRulesAtLevel } from '../upgrade/rule-meaning.ts';
import { type Disagreement, listDisagreements } from './disagreements.ts';
import type { PolicyFlags } from './policy-conflicts.ts';
import {
  emptyRetentionRecord,
  getRetentionInForce,
  planRetentionRecord,
  type VoterRetention,
  withoutRetentionValues,
} from './retention-plan.ts';

export interface ArchiveRetention extends Pick<ArchiveSettings, 'keep'> {
  readonly rules?: readonly QueryRule[];
}

export interface SharedSettingsOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly logger: Logger;
  /** This node's flags. `archiveRetention` is null without `--archive`. */
  readonly retention: RetentionLimits;
  readonly archiveRetention: ArchiveRetention | null;
  readonly getLeaderSettings: () => LeaderSettings;
  readonly getPolicyFlags: () => PolicyFlags;
  readonly log: Pick<BlockLog, 'clusterId'>;
  readonly metadata: Pick<LogMetadataTracker, 'current'>;
  readonly replica: Pick<Replica, 'configuration' | 'status'>;
  readonly peers: Pick<PeerRegistry, 'get'>;
}

interface Voter extends VoterRetention {
  readonly leaderSettings: LeaderSettings | null;
  /** Null for this node, and for a voter that is not connected. */
  readonly sizeCutoff: SizeCutoff | null;
  /** Whether the voter is connected, and is about to report. */
  readonly isAwaited: boolean;
}

interface Evaluation {
  /** The `policy` entry that it is based on. */
  readonly state: LogMetadataTracker['current']['policy'];
  readonly voters: readonly Voter[];
  readonly planned: RetentionRecord;
  readonly inForce: RetentionRecord;
}

/** Shorter disagreements are not logged. They occur while nodes connect, and while they reload a file. */
const warningDelayMs = 5_000;

export class SharedSettings {
  readonly #options: SharedSettingsOptions;
  readonly #configuredFlags: SettingsReport['retention'];
  /** Valid until the next poll or `policy` entry. */
  #cachedEvaluation: Evaluation | null = null;
  /** When each current disagreement is due to be logged, or Infinity once it has been. */
  #warningTimesMs = new Map<Disagreement['setting'], number>();

  constructor(options: SharedSettingsOptions) {
    const { retention, archiveRetention } = options;
    const roundUp = (limit: number | null): number | null => limit && Math.ceil(limit);
    this.#options = options;
    this.#configuredFlags = retentionFlags({
      retention: roundUp(retention.ageMs),
      'retention-bytes': roundUp(retention.bytes),
      'archive-keep': archiveRetention?.keep,
      'archive-rules': archiveRetention === null ? undefined : (archiveRetention.rules ?? []),
    });
  }

  /** What this node reports to its peers. */
  get report(): SettingsReport {
    return { retention: this.#flags, leader: this.#options.getLeaderSettings() };
  }

  /** The limits of the log that are in force. A limit on which too few voters have reported is null. */
  get retention(): RetentionLimits {
    const { inForce } = this.#evaluation;
    return { ageMs: inForce.retention.value ?? null, bytes: inForce['retention-bytes'].value ?? null };
  }

  /** The retention of new archive files, or null until enough voters with `--archive` have reported. */
  get archiveRetention(): Pick<ArchiveRetention, 'keep'> | null {
    const { value: keep } = this.#evaluation.inForce['archive-keep'];
    return keep === undefined ? null : { keep };
  }

  /** The rules of `--archive-rules` that are in force. */
  get queryRules(): readonly QueryRule[] {
    return this.#evaluation.inForce['archive-rules'].value ?? [];
  }

  /** Each retention setting with the value that is in force, and its recorded version. */
  get inForce(): RetentionRecord {
    return this.#evaluation.inForce;
  }

  /** The record that the leader should commit, or null if there is none. */
  get plannedRecord(): RetentionRecord | null {
    const { planned } = this.#evaluation;
    return Object.values(planned).some(({ version }) => version > 0) ? planned : null;
  }

  /** The cutoffs of the other voters for this size limit, or null unless they form a quorum with this node. */
  listSizeCutoffs(limitBytes: number): readonly SizeCutoff[] | null {
    const voters = this.#evaluation.voters.filter(({ sizeCutoff }) => sizeCutoff?.limitBytes === limitBytes);
    const isQuorum = this.#isQuorum([toNodeId(this.#options.self), ...voters.map(({ node }) => node)]);
    return isQuorum ? voters.flatMap(({ sizeCutoff }) => sizeCutoff ?? []) : null;
  }

  get disagreements(): Disagreement[] {
    const { voters, inForce } = this.#evaluation;
    return listDisagreements(voters, inForce);
  }

  /** Whether every connected voter has reported this node's value. */
  hasConnectedAgreement(setting: LeaderSetting): boolean {
    const { self, clock, peers, replica, getLeaderSettings } = this.#options;
    return listVoters(replica.configuration.configuration).every((voter) => {
      const peer = peers.get(toNodeId(voter));
      if (voter === self || peer?.connected !== true) return true;
      if (clock.monotonicMs() - Math.max(peer.connectedAtMs, peer.reportArrivalMs) > limits.controlSilenceMs)
        return true;
      const { leaderSettings } = this.#describeVoter(voter);
      return leaderSettings !== null && (leaderSettings[setting] ?? null) === (getLeaderSettings()[setting] ?? null);
    });
  }

  /** Called several times per second. */
  poll(): void {
    const { clock, logger } = this.#options;
    this.#cachedEvaluation = null;
    const nowMs = clock.monotonicMs();
    const previous = this.#warningTimesMs;
    this.#warningTimesMs = new Map();
    for (const { setting, nodes } of this.disagreements) {
      const dueMs = previous.get(setting) ?? nowMs + warningDelayMs;
      if (nowMs >= dueMs) logger.warn({ setting, nodes }, 'the voters do not agree on a setting');
      this.#warningTimesMs.set(setting, nowMs >= dueMs ? Infinity : dueMs);
    }
  }

  get #flags(): SettingsReport['retention'] {
    const flags = this.#configuredFlags;
    const rules = flags['archive-rules'];
    if (rules?.some(({ level16 }) => level16 !== undefined) !== true) return flags;
    return { ...flags, 'archive-rules': getQueryRulesAtLevel(rules, this.#options.replica.status.formatLevel) };
  }

  #isQuorum(nodes: readonly NodeId[]): boolean {
    return getVoterSets(this.#options.replica.configuration.configuration).every(
      (voters) => voters.filter((voter) => nodes.includes(toNodeId(voter))).length >= getQuorumSize(voters.length),
    );
  }

  get #evaluation(): Evaluation {
    const { metadata, log, replica } = this.#options;
    const state = metadata.current.policy;
    if (this.#cachedEvaluation !== null && this.#cachedEvaluation.state === state) return this.#cachedEvaluation;
    const stored = state?.retention ?? emptyRetentionRecord;
    const record = state?.epoch === getClusterEpoch(log.clusterId ?? '') ? stored : withoutRetentionValues(stored);
    const voters = listVoters(replica.configuration.configuration).map((voter) => this.#describeVoter(voter));
    const planned = planRetentionRecord(record, {
      voters,
      isSufficient: (nodes) => this.#isQuorum(nodes) && !voters.some(({ isAwaited }) => isAwaited),
    });
    return (this.#cachedEvaluation = { state, voters, planned, inForce: getRetentionInForce(record, planned) });
  }

  /** The last report of a disconnected voter remains valid until the voter reconnects. */
  #describeVoter(voter: ReplicaId): Voter {
    const { self, peers, getPolicyFlags, getLeaderSettings } = this.#options;
    const node = toNodeId(voter);
    const unreported = {
      node,
      flags: null,
      confirmations: [],
      leaderSettings: null,
      sizeCutoff: null,
      isAwaited: false,
    };
    if (voter === self) {
      const { confirmations } = getPolicyFlags();
      return { ...unreported, flags: this.#flags, confirmations, leaderSettings: getLeaderSettings() };
    }
    const peer = peers.get(node);
    if (peer?.hello.replica !== voter) return unreported;
    const { hello, connected, report } = peer;
    const policy = report?.timestamp.boot === hello.boot ? report.policy : undefined;
    if (policy === undefined) return { ...unreported, isAwaited: connected };
    return {
      node,
      flags: policy.settings.retention,
      confirmations: policy.confirmations,
      leaderSettings: policy.settings.leader,
      sizeCutoff: connected ? (policy.sizeCutoff ?? null) : null,
      isAwaited: false,
    };
  }
}
