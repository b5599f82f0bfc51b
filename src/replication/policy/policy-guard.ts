/**
 * Compares this node's flags with the cluster's safety policy and, on the leader, records changes of the policy
 * (section SP of docs/protocol.md). A new cluster without safety settings, retention or an archive never
 * writes a `policy` entry.
 */
import { isDeepStrictEqual } from 'node:util';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { type ConflictSetting, type PolicySetting, policySettings } from '../../common/safety-policy.ts';
import type { Clock } from '../../platform/clock.ts';
import { waitUntil } from '../../platform/timers.ts';
import {
  emptyLog,
  type LogIndex,
  type NodeId,
  type PolicyRecord,
  type PolicyState,
  type ReplicaId,
  toNodeId,
} from '../../raft/types.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardState, HardStateFile } from '../../store/log/hard-state.ts';
import { getArchiveState, type LogMetadataTracker } from '../../store/log/log-metadata.ts';
import { encodePolicyRecord, toPolicyState } from '../../store/log/policy-record.ts';
import type { LocalWriteService } from '../ap/local-writes.ts';
import type { PeerRegistry } from '../membership/peers.ts';
import type { Replica } from '../replica/replica.ts';
import type { UpgradeBarrier } from '../upgrade/barrier.ts';
import type { PolicyTransition } from '../upgrade/policy-transition.ts';
import {
  archiveConflict,
  digestSettings,
  emptyPolicy,
  formatConflicts,
  listConflicts,
  listWithdrawnSettings,
  type PolicyConflict,
  type PolicyFlags,
} from './policy-conflicts.ts';
import { planPolicyRecord, type SafetyReport } from './policy-plan.ts';
import { withoutRetentionValues } from './retention-plan.ts';
import type { SharedSettings } from './shared-settings.ts';

export interface PolicyGuardOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the same object until the flags change, which a reload of the `--auth` file can cause. */
  readonly getPolicyFlags: () => PolicyFlags;
  readonly hasArchive: boolean;
  readonly log: BlockLog;
  readonly hardState: HardStateFile;
  readonly metadata: LogMetadataTracker;
  readonly replica: Replica;
  readonly peers: PeerRegistry;
  readonly localWrites: LocalWriteService;
  readonly barrier: Pick<UpgradeBarrier, 'isClosed'>;
  readonly transition: Pick<PolicyTransition, 'isUnrecorded' | 'hasPreUpgradeBlocks'>;
  readonly settings: Pick<SharedSettings, 'plannedRecord'>;
  readonly fatal: (error: Error) => void;
}

/** The policy as the cluster status shows it. It omits the redaction rules, whose names can be sensitive. */
export interface PolicyStatus {
  /** The settings that are in force. */
  readonly settings: readonly { readonly name: PolicySetting; readonly version: number }[];
  readonly conflicts: readonly {
    readonly node: string;
    readonly settings: readonly ConflictSetting[];
    readonly message: string;
  }[];
}

/** The result of comparing `flags` with `state`. It is cached, because every request needs it. */
interface Evaluation {
  readonly state: PolicyState | undefined;
  readonly flags: PolicyFlags;
  readonly record: PolicyRecord;
  readonly conflicts: readonly PolicyConflict[];
  /** The digests of `flags`. */
  readonly digests: string[];
  /** The digests in the hard state, including a write in progress. */
  readonly reportedSettings: readonly string[] | undefined;
  readonly withdrawn: readonly PolicyConflict[];
}

const pollIntervalMs = 10;

const hasConflictIn = (conflicts: readonly PolicyConflict[], settings: readonly ConflictSetting[]): boolean =>
  conflicts.some(({ setting }) => settings.includes(setting));

export class PolicyGuard {
  readonly #options: PolicyGuardOptions;
  #cachedEvaluation: Evaluation | null = null;
  #hasCaughtUp = false;
  #loggedAlarm: string | null = null;
  #stopped = false;

  constructor(options: PolicyGuardOptions) {
    this.#options = options;
    this.#saveSettings();
  }

  get #evaluation(): Evaluation {
    const state = this.#options.metadata.current.policy;
    const flags = this.#options.getPolicyFlags();
    const cached = this.#cachedEvaluation;
    const reportedSettings = this.#options.hardState.requestedState?.reportedSettings;
    if (cached?.flags === flags && cached.state === state && cached.reportedSettings === reportedSettings)
      return cached;
    const record = this.#toRecord(state);
    const conflicts = listConflicts(record, flags);
    const digests = digestSettings(flags.policy);
    const withdrawn = listWithdrawnSettings(reportedSettings ?? [], record, flags);
    return (this.#cachedEvaluation = { state, flags, record, conflicts, digests, reportedSettings, withdrawn });
  }

  #toRecord(state: PolicyState | undefined): PolicyRecord {
    const epoch = getClusterEpoch(this.#options.log.clusterId ?? '');
    if (state?.epoch === epoch) return state;
    // A recovery records the inherited policy under the new epoch (rule SP5). Without such an entry, either there was
    // nothing to inherit, or Quorate 1.2.0 or older recovered the cluster, which has since run on its own flags.
    if (state !== undefined) {
      const { retention } = state;
      return {
        ...state,
        epoch,
        policy: emptyPolicy,
        ...(retention && { retention: withoutRetentionValues(retention) }),
      };
    }
    const { isUnrecorded } = this.#options.transition;
    return {
      epoch,
      policy: emptyPolicy,
      versions: { auth: 0, 'client-certificates': 0, tenants: 0, redaction: 0 },
      hadTenants: false,
      history: [],
      preUpgradeRedactions: isUnrecorded ? null : [],
      preUpgradeIndex: isUnrecorded ? null : emptyLog.index,
    };
  }

  /** The policy and its history according to the applied log. */
  get record(): PolicyRecord {
    return this.#evaluation.record;
  }

  /** Whether the cluster is archiving, regardless of this node's flags. */
  get usesArchive(): boolean {
    const { metadata, log } = this.#options;
    return getArchiveState(metadata.current, log.clusterId)?.holdsBack === true;
  }

  get #durableIndex(): LogIndex {
    return this.#options.hardState.state?.policy?.index ?? emptyLog.index;
  }

  get #appliedIndex(): LogIndex {
    return this.#options.metadata.current.policy?.newest.index ?? emptyLog.index;
  }

  /** Whether the entry that the hard state refers to was unreadable at startup, and has not been applied since. */
  get #hasLostRecord(): boolean {
    return this.#appliedIndex < this.#durableIndex;
  }

  /** Returns the error for a request that depends on `settings`, or null if this node may serve it (rule SP2). */
  getError(settings: readonly PolicySetting[] = policySettings): QuorateError | null {
    const { self, replica } = this.#options;
    const { conflicts, withdrawn } = this.#evaluation;
    if (hasConflictIn(conflicts, settings))
      return new QuorateError('unavailable', formatConflicts(toNodeId(self), conflicts));
    if (replica.isCaughtUp) return null;
    if (hasConflictIn(withdrawn, settings))
      return new QuorateError('unavailable', formatConflicts(toNodeId(self), withdrawn));
    // Only exports depend on redaction, and they wait for `canWrite` instead.
    if (settings.includes('tenants') && !settings.includes('redaction') && this.#isPolicyUnknown)
      return new QuorateError(
        'unavailable',
        'this node is not a voter, and cannot reach one to learn the safety policy: retry or try another node',
      );
    return this.#mayLackStricterPolicy(settings)
      ? new QuorateError('not-ready', "this node is fetching the cluster's safety policy: retry or try another node")
      : null;
  }

  /** Whether this node has neither caught up nor applied its promotion. Earlier policies did not need its report. */
  get #isJoining(): boolean {
    if (this.#hasCaughtUp) return false;
    const { self, replica } = this.#options;
    const { configuration, index } = replica.committedConfiguration;
    if (!configuration.voters.includes(self)) return true;
    return index > replica.status.applied && !replica.base.configuration.voters.includes(self);
  }

  /** Whether neither this node's log nor a peer shows the policy (rule SP6). */
  get #isPolicyUnknown(): boolean {
    return (
      this.#isJoining && this.#options.peers.connected.every(({ node }) => this.#getReport(node)?.recorded == null)
    );
  }

  /** Whether a newer `policy` entry exists, with which this node's flags may conflict (rule SP3). */
  #mayLackStricterPolicy(settings: readonly PolicySetting[]): boolean {
    // Every request for spans depends on tenants. The others remain available, so that operators can repair the node.
    if (this.#hasLostRecord && settings.includes('tenants')) return true;
    const reports = this.#options.peers.connected.flatMap(({ node }) => this.#getReport(node) ?? []);
    return reports.some(
      ({ recorded, durableIndex }) =>
        recorded !== null &&
        durableIndex > this.#appliedIndex &&
        hasConflictIn(listConflicts(recorded, this.#evaluation.flags), settings),
    );
  }

  /**
   * Whether a block may be written now. A node that has not caught up since it started may have missed a policy. In AP
   * mode it cannot wait for a leader, and relies on its disk and on its peers' reports (rule SP3).
   */
  get canWrite(): boolean {
    return (
      (this.#hasCaughtUp || this.#options.localWrites.canAckLocally) &&
      !this.#isPolicyUnknown &&
      this.getError() === null
    );
  }

  /** Resolves with `canWrite` once that is true, or once the write could no longer succeed. */
  async waitUntilWritable(): Promise<boolean> {
    const { clock, replica } = this.#options;
    const isDone = (): boolean => this.#stopped || this.#hasCaughtUp || this.canWrite || replica.isLeaderless;
    await waitUntil(clock, isDone, { deadlineMs: clock.monotonicMs() + limits.writeDeadlineMs, pollIntervalMs });
    return this.canWrite && !this.#stopped;
  }

  /** Returns the conflicts of this node or of a connected peer, according to this node's log. */
  listConflicts(node = toNodeId(this.#options.self)): readonly PolicyConflict[] {
    const report = this.#getReport(node);
    if (report === null) return [];
    return [
      ...listConflicts(this.record, report),
      ...(this.usesArchive && !report.hasArchive ? [archiveConflict] : []),
    ];
  }

  get status(): PolicyStatus {
    const { self, peers } = this.#options;
    const { policy, versions } = this.record;
    const nodes = [toNodeId(self), ...peers.connected.map(({ node }) => node)].toSorted();
    return {
      settings: policySettings
        .filter((name) => !isDeepStrictEqual(policy[name], emptyPolicy[name]))
        .map((name) => ({ name, version: versions[name] })),
      conflicts: nodes.flatMap((node) => {
        const conflicts = this.listConflicts(node);
        if (conflicts.length === 0) return [];
        return [{ node, settings: conflicts.map(({ setting }) => setting), message: formatConflicts(node, conflicts) }];
      }),
    };
  }

  get report(): SafetyReport {
    const { getPolicyFlags, hasArchive, hardState, transition } = this.#options;
    const { record, digests } = this.#evaluation;
    return {
      ...getPolicyFlags(),
      hasArchive,
      // A sole voter cannot miss an entry.
      isDurable:
        this.#isSoleVoter ||
        [hardState.state, hardState.requestedState].every((state) =>
          isDeepStrictEqual(state?.reportedSettings ?? [], digests),
        ),
      recorded: this.#isJoining ? null : { policy: record.policy, versions: record.versions },
      durableIndex: this.#durableIndex,
      hasPreUpgradeBlocks: transition.hasPreUpgradeBlocks,
    };
  }

  get #isSoleVoter(): boolean {
    const { voters, outgoing } = this.#options.replica.configuration.configuration;
    return [...voters, ...outgoing].every((voter) => voter === this.#options.self);
  }

  /** Stores the digests of this node's settings, unless the stored ones may stand for a missed entry (rule SP6). */
  #saveSettings(): void {
    const { barrier, hardState, replica, fatal } = this.#options;
    const state = hardState.requestedState;
    const { digests, reportedSettings = [], withdrawn } = this.#evaluation;
    if (state === null || isDeepStrictEqual(digests, reportedSettings)) return;
    if (barrier.isClosed || this.#durableIndex < this.#appliedIndex) return;
    if (withdrawn.length === 0 || replica.isCaughtUp)
      hardState.write({ ...state, reportedSettings: digests }).catch(fatal);
  }

  /** Returns null unless the node is connected, and its current process has reported its flags. */
  #getReport(node: NodeId): SafetyReport | null {
    const { self, peers } = this.#options;
    if (node === toNodeId(self)) return this.report;
    const peer = peers.get(node);
    if (peer?.connected !== true || peer.report?.timestamp.boot !== peer.hello.boot) return null;
    return peer.report.policy ?? null;
  }

  /** Called several times per second, and whenever this node has caught up with a leader. */
  poll(): void {
    if (this.#stopped) return;
    const { isCaughtUp, isLeaderless, status } = this.#options.replica;
    this.#hasCaughtUp ||= isCaughtUp;
    // A node that is catching up passes through obsolete policies.
    if (isCaughtUp || isLeaderless) this.#logConflicts();
    this.#saveSettings();
    if (status.role === 'leader') this.#proposeChanges();
  }

  #logConflicts(): void {
    const { self, logger } = this.#options;
    const conflicts = this.listConflicts();
    const alarm = conflicts.length === 0 ? null : formatConflicts(toNodeId(self), conflicts);
    if (alarm !== null && alarm !== this.#loggedAlarm)
      logger.warn({ reason: alarm }, 'flags conflict with the safety policy');
    this.#loggedAlarm = alarm;
  }

  #proposeChanges(): void {
    const { replica, logger, settings, transition } = this.#options;
    const { voters, outgoing } = replica.configuration.configuration;
    const { record } = this;
    const retention = settings.plannedRecord;
    const nextRecord = planPolicyRecord(
      { ...record, ...(retention && { retention }) },
      [...voters, ...outgoing].map((voter) => this.#getReport(toNodeId(voter))),
      replica.status.last,
    );
    // An upgraded cluster cannot trim until it has an entry, so that one does not wait for all voters.
    if (isDeepStrictEqual(nextRecord, record) && !transition.isUnrecorded) return;
    if (replica.controlProposer.proposePolicy(encodePolicyRecord(nextRecord)) !== 'appended') return;
    if (nextRecord.policy !== record.policy)
      logger.info({ policy: nextRecord.policy, versions: nextRecord.versions }, 'recording the safety policy');
    if (!isDeepStrictEqual(nextRecord.retention, record.retention))
      logger.info({ retention }, 'recording the retention');
  }

  stop(): void {
    this.#stopped = true;
  }
}

/**
 * Reads the `policy` entry that the hard state refers to, so that a node enforces it before replaying the log. Returns
 * undefined if the entry is unreadable or has been trimmed.
 */
export async function readDurablePolicy(log: BlockLog, state: HardState | null): Promise<PolicyState | undefined> {
  if (state?.policy === undefined) return undefined;
  const entry = await log.readStoredEntry(state.policy.index).catch(() => null);
  return entry?.kind === 'policy' && entry.hash === state.policy.hash ? toPolicyState(entry) : undefined;
}
