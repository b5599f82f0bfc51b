/**
 * Copies the log into the archive. Runs on the leader, on nodes with --archive (docs/retention.md). Each range of the log
 * is archived exactly once, across any changes of leader (rules in docs/protocol.md):
 *
 * - J1: file boundaries depend only on the log (range-splitter.ts).
 * - J2: an `archive` entry continues where the latest one ended (`ControlProposer.proposeArchive`), so a range that
 *   another leader has archived in the meantime is not archived again.
 * - J3: nothing expires before it is archived.
 *
 * Deleted traces are not archived, and are purged from existing files (archive-purger.ts). Files expire when their
 * retention period ends (file-expirer.ts).
 *
 * A restored or recovered cluster does not change its inherited archive before a take-over (rule J8; take-over/).
 *
 * When more than one file is due, followers write some of them (write-delegator.ts).
 *
 * Client reads and writes never wait for the object store: while it is down, the log grows.
 */
import { toError } from '../common/errors.ts';
import { hourMs } from '../common/units.ts';
import { Backoff } from '../platform/backoff.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import { Sleeper, withTimeout } from '../platform/timers.ts';
import {
  type ArchiveState,
  asIndex,
  emptyLog,
  type LogIndex,
  type NodeId,
  type QueryRule,
  toNodeId,
} from '../raft/types.ts';
import { isRecovered, isSameLineage } from '../raft/cluster-id.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import { type ArchivedFile, type ArchiveSettings, hasTenantRules } from '../store/log/archive-record.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { mergeKeepRules } from '../store/log/keep-rules.ts';
import { mergeQueryRules } from '../store/log/query-rules.ts';
import { findArchiveSettings } from '../store/log/archive-journal.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import { type ArchiverProgress, idleProgress } from './archive-status.ts';
import type { ArchiveReader } from './archive-reader.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { ArchivePurger, type PurgerOptions } from './archive-purger.ts';
import { type ArchiveStep, getAppliedArchiveState } from './archive-state.ts';
import { DivergenceGuard } from './divergence-guard.ts';
import { FileExpirer } from './file-expirer.ts';
import { countRows } from './file-name.ts';
import { JournalCompactor } from './journal-compactor.ts';
import type { LocationControl } from './location-control.ts';
import { findQueryRules, recordQueryRules } from './query-rule-settings.ts';
import { RangeReader } from './range-reader.ts';
import { type ArchiveRange, RangeSplitter } from './range-splitter.ts';
import { buildClaim, hasEverListedFiles, getOwnership } from './ownership.ts';
import { StatePublisher } from './state-publisher.ts';
import { TakeOverAttempt } from './take-over/take-over.ts';
import { WriteDelegator } from './write-delegator.ts';

export interface ArchiveOptions extends Pick<PurgerOptions, 'fileAcceptor'> {
  /** The value of --archive, for messages and status. */
  readonly location: string;
  /** This node's flags. The retention rules are subject to the other voters (rule SP7). */
  readonly settings: ArchiveSettings;
  /** This node's `--archive-rules`, which are subject to the other voters too. */
  readonly queryRules?: readonly QueryRule[];
  /** Whether this node is configured with tenants. The result can change when the `--auth` file is reloaded. */
  readonly hasTenants?: () => boolean;
  /** Without `worker.control`, the location has no owner, and cannot be taken over. */
  readonly worker: ArchiveWorker & { readonly control?: LocationControl };
  /** Finds the files that may contain a trace. If absent, a purge reads every file. */
  readonly reader?: ArchiveReader | null;
}

export class Archiver {
  readonly #node: RaftNode;
  readonly #options: ArchiveOptions;
  readonly #guard: DivergenceGuard;
  /** Makes all changes to files, so that the guard checks each one. */
  readonly #worker: ArchiveWorker;
  readonly #pollSleeper: Sleeper;
  #isStopped = false;
  #loopPromise: Promise<void> | null = null;
  /** Null unless this node is the leader. */
  #splitter: RangeSplitter | null = null;
  /** The last log index that is archived. `#splitter` starts after this entry. */
  #archivedThrough = emptyLog.index;
  /** Ranges that are written but not yet recorded in the log, keyed by their first index. */
  readonly #writtenRanges = new Map<LogIndex, { readonly last: LogIndex; readonly files: readonly ArchivedFile[] }>();
  readonly #delegator: WriteDelegator;
  readonly #rangeReader: RangeReader;
  /** The write in progress, for this node or for the leader. Writes run one at a time to bound the worker's memory. */
  #activeWrite: Promise<void> | null = null;
  readonly #expirer: FileExpirer;
  readonly #compactor: JournalCompactor;
  /** Null unless this node is the leader. */
  #purger: ArchivePurger | null = null;
  /** Null unless this node is the leader. */
  #publisher: StatePublisher | null = null;
  #isOwnerChecked = false;
  /**
   * Whether the previous poll ran a purge step. Purging alternates with writing due files, so that neither starves the
   * other.
   */
  #didLastPollPurge = false;
  #cleanedUpAfter = emptyLog.index;
  #failure: Error | null = null;
  /** For each node, the number of spans that it has written under this node's leadership, and the time that took. */
  readonly #writeStats = new Map<NodeId, { readonly spans: number; readonly elapsedMs: number }>();
  #failingSinceMs: number | null = null;
  #lastWriteDurationMs = 0;
  readonly #backoff = new Backoff(limits.archiveRetryMs, limits.archiveRetryMsMax);

  constructor(node: RaftNode, options: ArchiveOptions) {
    this.#node = node;
    this.#options = options;
    this.#guard = new DivergenceGuard(node, options.worker.control);
    this.#worker = this.#guard.protect(options.worker);
    this.#pollSleeper = new Sleeper(node.context.platform.clock);
    this.#delegator = new WriteDelegator({ node, worker: options.worker, onWritten: this.#recordWritten.bind(this) });
    this.#expirer = new FileExpirer(node, {
      worker: this.#worker,
      traceIndex: options.reader?.traceIndex,
      settings: options.settings,
      isStopped: () => this.#isStopped,
    });
    this.#compactor = new JournalCompactor(node);
    this.#rangeReader = new RangeReader(node);
    const { archiveJournal, log } = node.context;
    options.worker.control?.enforceOwnership(() => buildClaim(archiveJournal.entries, log.clusterId ?? ''));
  }

  /** Starts the background loop. Call this once the node is running. */
  start(): void {
    this.#loopPromise = this.#run();
  }

  /** The oldest range that is ready to be written. Null if there is none, or if this node is not the leader. */
  get nextDueRange(): ArchiveRange | null {
    const archivedThrough = getAppliedArchiveState(this.#node)?.to ?? emptyLog.index;
    // The archive may have advanced since the last poll.
    return this.#splitter?.dueRanges.find(({ first }) => first > archivedThrough) ?? null;
  }

  /** The range that an operator may skip: the next due one, or everything up to an entry that no node can supply. */
  get skippableRange(): Pick<ArchiveRange, 'first' | 'last'> | null {
    const { nextDueRange } = this;
    const nextIndex = this.#splitter?.nextIndex;
    if (nextDueRange !== null || nextIndex === undefined) return nextDueRange;
    if (this.#node.context.logReader.getRepairError(nextIndex) === null) return null;
    return { first: asIndex(this.#archivedThrough + 1), last: nextIndex };
  }

  /** Returns the cluster that the ownership marker names. Rejects if the marker is missing or unreadable. */
  async readOwner(): Promise<string | null> {
    const { log, platform } = this.#node.context;
    const { control } = this.#options.worker;
    if (control === undefined) return log.clusterId;
    const owner = await withTimeout(platform.clock, control.readOwner({}), {
      timeoutMs: ownerCheckTimeoutMs,
      createError: () => new Error('timed out reading the ownership marker'),
    });
    if (owner === null) throw new Error('the ownership marker is missing');
    return owner.cluster;
  }

  /** Polls immediately and resets the backoff. Called after an operator has changed something. */
  wake(): void {
    this.#backoff.reset();
    this.#pollSleeper.wake();
  }

  get progress(): ArchiverProgress {
    const { nextDueRange } = this;
    const { log, platform } = this.#node.context;
    const group = this.#leaderGroup;
    if (group === null) return idleProgress;
    // The lag is how long the next due range has waited. If no range is due, for example because the log is unreadable,
    // it is the duration of the current failure.
    const lagMs =
      nextDueRange === null
        ? platform.clock.monotonicMs() - (this.#failingSinceMs ?? Infinity)
        : group.expiry.computeEntryTimeMs(log.lastTimeMs) - nextDueRange.dueAtMs;
    return {
      nextMs: this.#splitter?.nextDueMs ?? null,
      lagMs: Math.max(0, Math.round(lagMs)),
      failure: this.#failure?.message ?? this.#publisher?.failure ?? null,
      spansPerHour: this.#spansPerHour,
    };
  }

  /** The error of the last purge attempt. Null if it succeeded, or if this node is not the leader. */
  get purgeFailure(): string | null {
    return this.#purger?.failure ?? null;
  }

  /** The combined throughput of all connected nodes. */
  get #spansPerHour(): number | null {
    const { peers, self } = this.#node.context;
    const rates = [...this.#writeStats].flatMap(([node, { spans, elapsedMs }]) =>
      node === toNodeId(self) || peers.get(node)?.connected === true ? [(spans * hourMs) / elapsedMs] : [],
    );
    return rates.length === 0 ? null : Math.round(rates.reduce((sum, rate) => sum + rate));
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const delayMs = await this.#poll().then(
        () => {
          this.#failure = null;
          this.#failingSinceMs = null;
          this.#backoff.reset();
          return this.#node.context.limits.archivePollMs;
        },
        (error: unknown) => this.#handleFailure(toError(error)),
      );
      // Skip the delay during shutdown.
      if (!this.#isStopped) await this.#pollSleeper.sleep(delayMs);
    }
  }

  /** Returns the delay until the next poll, in ms. */
  #handleFailure(error: Error): number {
    const { logger } = this.#node.context;
    // The next leader will retry.
    if (this.#isStopped || this.#leaderGroup === null) return this.#node.context.limits.archivePollMs;
    // An operator skipped the range that was being written, and it has expired.
    if (error instanceof NotInLogError) this.#splitter = null;
    const isNewError = this.#failure?.message !== error.message;
    this.#failure = error;
    this.#failingSinceMs ??= this.#node.context.platform.clock.monotonicMs();
    if (isNewError)
      logger.warn(
        { error: error.message, place: this.#options.location },
        'failed to write to the archive; will retry. Retention is paused until it succeeds',
      );
    return this.#backoff.nextDelayMs();
  }

  /** Null unless this node is the leader, and is past the upgrade barrier. */
  get #leaderGroup(): LogGroup | null {
    const { group, context } = this.#node;
    return group?.replica.status.role === 'leader' && !context.barrier.isClosed ? group : null;
  }

  async #poll(): Promise<void> {
    const group = this.#leaderGroup;
    if (group === null) {
      this.#splitter = null;
      this.#writtenRanges.clear();
      this.#delegator.reset();
      this.#expirer.reset();
      this.#compactor.reset();
      this.#purger = null;
      this.#publisher = null;
      return;
    }
    const archive = getArchiveState(group.metadata.current, this.#node.context.log.clusterId);
    // Archiving has not begun yet, or an operator has stopped it.
    if (archive?.holdsBack !== true) {
      if (archive !== null) await this.#node.context.archiveJournal.loadThrough(archive);
      this.#proposeBegin(group, archive);
      return;
    }
    const ownership = getOwnership(await this.#node.context.archiveJournal.loadThrough(archive));
    if (ownership !== 'owned')
      this.#options.fileAcceptor?.pendingRequest?.fail(
        new Error('this cluster has not taken over the archive: run `quorate archive take-over` first'),
      );
    if (ownership !== 'inherited' && this.#guard.hasDiverged) return this.#recordDivergence(group, archive);
    if (ownership === 'taking-over') return this.#takeOver();
    if (ownership === 'owned' && (await this.#inheritFromPredecessor(group, archive))) return;
    if (ownership === 'owned') await this.#publishState(group);
    const splitter = await this.#scanLog(group, archive);
    // The journal may have advanced in the meantime.
    if (getOwnership(this.#node.context.archiveJournal.entries) !== 'owned') return;
    const [range] = splitter.dueRanges;
    if (await this.#cleanUpBetweenSteps(group, archive)) return;
    const nextFileLastIndex = range?.last ?? asIndex(splitter.nextIndex - 1);
    this.#didLastPollPurge =
      (range === undefined || !this.#didLastPollPurge) && (await this.#purge(group, archive, nextFileLastIndex));
    if (this.#didLastPollPurge) return;
    if (range === undefined) {
      this.#advanceLogTimeIfIdle(group, splitter);
      await this.#cleanUp(group, archive);
      return;
    }
    for (const first of this.#writtenRanges.keys()) if (first < range.first) this.#writtenRanges.delete(first);
    if (this.#findWrittenFiles(range) === null) await this.#writeDueRanges(splitter.dueRanges);
    const files = this.#findWrittenFiles(range);
    // The proposal fails harmlessly if another leader has recorded the same range in the meantime.
    if (files !== null) this.#propose(group, archive, { what: 'files', first: range.first, to: range.last, files });
  }

  /** Deletes replaced files, expires old ones, and compacts the journal. Returns whether it proposed an entry. */
  async #cleanUp(group: LogGroup, archive: ArchiveState): Promise<boolean> {
    if (await this.#expirer.expireFiles(group, archive, (step) => this.#propose(group, archive, step))) return true;
    const isPublished = (index: LogIndex): boolean =>
      this.#options.worker.control === undefined || this.#publisher?.hasPublishedFiles(index) === true;
    return this.#compactor.runStep(group, archive, isPublished);
  }

  /**
   * Cleans up once after each write or purge step, because a backlog of either can last for hours, and outside queries
   * count the spans of a replaced file twice. A failure delays neither.
   */
  async #cleanUpBetweenSteps(group: LogGroup, archive: ArchiveState): Promise<boolean> {
    const { archiveJournal, logger } = this.#node.context;
    const entry = archiveJournal.entries.at(-1);
    if ((entry?.what !== 'files' && entry?.what !== 'clean') || entry.index === this.#cleanedUpAfter) return false;
    this.#cleanedUpAfter = entry.index;
    return this.#cleanUp(group, archive).catch((error: unknown) => {
      logger.warn({ error: toError(error).message }, 'failed to clean up the archive; will retry');
      return false;
    });
  }

  /**
   * Returns the files that were written for exactly this range. A purge shrinks blocks, so when the log is split again,
   * a range that ends at the size limit can have the same start as before but a different end.
   */
  #findWrittenFiles({ first, last }: ArchiveRange): readonly ArchivedFile[] | null {
    const written = this.#writtenRanges.get(first);
    return written?.last === last ? written.files : null;
  }

  /**
   * Proposes an `inherit` entry, and returns true, if the location belongs to this cluster's predecessor. All nodes
   * then report that the archive awaits a take-over. A recovery normally appends that entry itself, unless
   * Quorate 0.6.0 or older performed it, or the recovered log ends before the archive began.
   */
  async #inheritFromPredecessor(group: LogGroup, archive: ArchiveState): Promise<boolean> {
    const { control } = this.#options.worker;
    const clusterId = this.#node.context.log.clusterId ?? '';
    if (control === undefined || this.#isOwnerChecked || !isRecovered(clusterId) || !this.#isNewArchive) return false;
    const { owner } = await control.survey({ epoch: this.#epoch });
    if (owner?.writer !== 'nodes' || owner.cluster === clusterId || !isSameLineage(owner.cluster, clusterId)) {
      this.#isOwnerChecked = true;
      return false;
    }
    const { cluster } = owner;
    // `atMs: 0` marks all holds as placed by this cluster.
    this.#propose(group, archive, { what: 'inherit', to: archive.to, cluster, atMs: 0, holdsBack: true });
    return true;
  }

  /** Makes the archive read-only on all nodes, and across restarts (rule J9). */
  #recordDivergence(group: LogGroup, archive: ArchiveState): void {
    const cluster = this.#node.context.log.clusterId ?? '';
    this.#propose(group, archive, { what: 'inherit', to: archive.to, cluster, atMs: 0, holdsBack: true });
  }

  async #takeOver(): Promise<void> {
    await this.#guard.check();
    const { settings, worker } = this.#options;
    const request = this.#node.context.archiveJournal.entries.findLast((entry) => entry.what === 'take-over');
    if (request === undefined || worker.control === undefined)
      throw new Error('this archive does not support take-over');
    // Discard the purger and the publisher, because their backoff and cached state predate the take-over.
    this.#purger = null;
    this.#publisher = null;
    const isStopped = (): boolean => this.#isStopped;
    const withTenantFlag = this.#withTenantFlag.bind(this);
    const deps = { node: this.#node, control: worker.control, settings, withTenantFlag, isStopped };
    await new TakeOverAttempt(deps).run(request);
  }

  async #publishState(group: LogGroup): Promise<void> {
    const { control } = this.#options.worker;
    if (control === undefined) return;
    this.#publisher ??= new StatePublisher(this.#node, control, this.#guard);
    await this.#publisher.publish(group);
  }

  /** Runs one purge step. Returns whether it proposed an entry. */
  async #purge(group: LogGroup, archive: ArchiveState, nextFileLastIndex: LogIndex): Promise<boolean> {
    this.#purger ??= new ArchivePurger({ node: this.#node, ...this.#options, worker: this.#worker });
    const step = await this.#purger.runStep(group, archive, nextFileLastIndex);
    if (step !== null) this.#propose(group, archive, step);
    return step !== null;
  }

  /** Writes the first range that no follower is writing, and delegates the following ones. */
  async #writeDueRanges(dueRanges: readonly ArchiveRange[]): Promise<void> {
    const timeoutMs = Math.max(minFollowerTimeoutMs, 2 * this.#lastWriteDurationMs);
    const [localRange, ...otherRanges] = dueRanges.filter(
      (range) => this.#findWrittenFiles(range) === null && !this.#delegator.isAssigned(range, timeoutMs),
    );
    // The very first file is written alone, because it validates the location. While the store is failing, only the
    // leader retries.
    if (!this.#isNewArchive && this.#failure === null) this.#delegator.assign(otherRanges);
    if (localRange === undefined) return;
    // Wait for any write that the previous leader delegated to this node.
    await this.#activeWrite;
    if (this.#isStopped) return;
    const { platform, self } = this.#node.context;
    const startedMs = platform.clock.monotonicMs();
    const files = await this.#write(localRange, dueRanges.length > 1);
    this.#lastWriteDurationMs = Math.max(1, platform.clock.monotonicMs() - startedMs);
    this.#recordWritten(localRange, files, toNodeId(self), this.#lastWriteDurationMs);
  }

  #recordWritten(
    { first, last }: ArchiveRange,
    files: readonly ArchivedFile[],
    writerId: NodeId,
    elapsedMs: number,
  ): void {
    this.#writtenRanges.set(first, { last, files });
    const stats = this.#writeStats.get(writerId) ?? { spans: 0, elapsedMs: 0 };
    const spans = stats.spans + countRows(files, 'spans');
    this.#writeStats.set(writerId, { spans, elapsedMs: stats.elapsedMs + elapsedMs });
  }

  /** Writes a range that the leader delegated to this node. Returns null if the node cannot do so now. */
  async writeForLeader(range: Omit<ArchiveRange, 'settings' | 'dueAtMs'>): Promise<readonly ArchivedFile[] | null> {
    const { first, seenTo } = range;
    const { group, context } = this.#node;
    const archive = getAppliedArchiveState(this.#node);
    // Unapplied entries may still change, and an archived range is never written again.
    if (archive === null || group === null || group.replica.status.applied < seenTo || archive.to >= first) return null;
    const settings = findArchiveSettings(await context.archiveJournal.loadThrough(archive).catch(() => []), first);
    const isAvailable = !this.#isStopped && this.#activeWrite === null && this.#leaderGroup === null;
    const isOwned = getOwnership(context.archiveJournal.entries) === 'owned';
    if (settings === null || !isAvailable || this.#isNewArchive || !isOwned) return null;
    return this.#write({ ...range, settings }, true).catch(() => null);
  }

  get #epoch(): string {
    return getClusterEpoch(this.#node.context.log.clusterId ?? '');
  }

  /**
   * Proposes the `begin` entry, after which nothing expires before it is archived. Entries that have already expired
   * are not archived.
   */
  #proposeBegin(group: LogGroup, archive: ArchiveState | null): void {
    // The rules of this entry apply to the whole log so far, so they must not come from one node.
    if (group.settings.archiveRetention === null && this.#options.settings.keep.length > 0) return;
    const baseIndex = group.replica.base.position.index;
    this.#propose(group, archive, { what: 'begin', to: asIndex(Math.max(baseIndex, archive?.to ?? 0)) });
  }

  /** The settings for new entries. Until the voters have decided, this node can only lengthen those of the journal. */
  get #settings(): ArchiveSettings {
    const { settings } = this.#options;
    const previous = this.#node.context.archiveJournal.entries.at(-1)?.settings ?? settings;
    const keep =
      this.#node.requireGroup().settings.archiveRetention?.keep ?? mergeKeepRules(previous.keep, settings.keep);
    return { ...settings, keep };
  }

  /** Until the voters have reported, as after a restore, the rules of the journal stay. */
  #getQueryRules({ settings }: LogGroup): readonly QueryRule[] {
    const { entries } = this.#node.context.archiveJournal;
    const previous = settings.archiveRetention === null ? entries.at(-1)?.settings : undefined;
    return mergeQueryRules(previous === undefined ? [] : findQueryRules(entries, previous), settings.queryRules);
  }

  #propose(group: LogGroup, archive: ArchiveState | null, step: ArchiveStep): boolean {
    const [{ replica }, { links, entries }] = [group, this.#node.context.archiveJournal];
    const previous = step.what === 'begin' ? undefined : entries.at(-1)?.settings;
    const queryRules = recordQueryRules(this.#getQueryRules(group), previous);
    const { proofs = false, ...baseSettings } = this.#settings;
    const settings = {
      ...baseSettings,
      ...(queryRules && { queryRules }),
      omitsAttributeFilter: true,
      ...(proofs && { proofs }),
    };
    const record = { ...step, ...links, epoch: this.#epoch, settings: this.#withTenantFlag(settings) };
    return replica.controlProposer.proposeArchive(record, archive?.newest.index ?? emptyLog.index) === 'appended';
  }

  /**
   * Sets `hasTenants` if this node has tenants, or retention rules that name one. Once set, the flag is never cleared,
   * because the archive may still contain the data of tenants.
   */
  #withTenantFlag(settings: ArchiveSettings): ArchiveSettings {
    const hasTenants =
      this.#node.context.archiveJournal.entries.at(-1)?.settings.hasTenants === true ||
      hasTenantRules(settings) ||
      this.#options.hasTenants?.() === true;
    return hasTenants ? { ...settings, hasTenants } : settings;
  }

  /** Feeds the entries applied since the last poll to the range splitter. */
  async #scanLog({ replica }: LogGroup, archive: ArchiveState): Promise<RangeSplitter> {
    const { archiveJournal, limits: nodeLimits, platform } = this.#node.context;
    // Read the applied index first: the journal loaded below has the settings only for files that start at or before
    // this index.
    const { applied: appliedIndex } = replica.status;
    await archiveJournal.loadThrough(archive);
    let splitter = this.#splitter;
    if (splitter === null || (this.#archivedThrough !== archive.to && !splitter.dropRangesThrough(archive.to)))
      splitter = new RangeSplitter({
        // Entries that expired before they were archived are lost, so continue with the first remaining one.
        first: asIndex(Math.max(archive.to, replica.base.position.index) + 1),
        getSettings: (first) => findArchiveSettings(archiveJournal.entries, first) ?? this.#options.settings,
        maxRawBytes: nodeLimits.archiveRawBytesMax,
        marginMs: nodeLimits.archiveMarginMs,
        getRawBytes: ({ payload }) => new BlockReader(payload, platform.codec).rawBytes,
      });
    this.#splitter = splitter;
    this.#archivedThrough = archive.to;
    while (splitter.nextIndex <= appliedIndex && splitter.dueRanges.length < maxLookaheadRanges && !this.#isStopped) {
      const batch = await this.#rangeReader.readEntries(splitter.nextIndex, appliedIndex).catch((error: unknown) => {
        if (splitter.dueRanges.length === 0) throw error;
        return null;
      });
      // The ranges before an unreadable entry are written first.
      if (batch === null) break;
      for (const entry of batch) splitter.add(entry);
      await platform.executor.nextTurn();
    }
    return splitter;
  }

  /**
   * Proposes an entry that only advances the log's time. Without new spans, no entry would otherwise mark the end of
   * the archive period (--archive-every), or of the one-minute margin after it.
   */
  #advanceLogTimeIfIdle({ expiry, replica }: LogGroup, { nextIndex, awaitedTimeMs }: RangeSplitter): void {
    const { lastTimeMs } = this.#node.context.log;
    const isIdle = nextIndex > replica.status.last && awaitedTimeMs !== null && lastTimeMs < awaitedTimeMs;
    if (isIdle && expiry.computeEntryTimeMs(lastTimeMs) >= awaitedTimeMs) replica.controlProposer.proposeNoop();
  }

  /** True if the log has never listed a file. */
  get #isNewArchive(): boolean {
    return !hasEverListedFiles(this.#node.context.archiveJournal.entries);
  }

  async #write(range: Omit<ArchiveRange, 'dueAtMs'>, isUrgent: boolean): Promise<readonly ArchivedFile[]> {
    const { first, last, settings } = range;
    const { tombstones } = this.#node.requireGroup();
    // A concurrent deletion applies only to the next attempt, so that equal file names imply equal bytes.
    const snapshot = {
      tombstones: tombstones.asOf(tombstones.newestIndex),
      leaderTerm: this.#leaderGroup?.replica.status.term ?? null,
    };
    const { keep, proofs = false, omitsAttributeFilter = false } = settings;
    const pendingFiles = this.#worker.write({
      cluster: this.#node.context.log.clusterId ?? '',
      isNewArchive: this.#isNewArchive,
      epoch: this.#epoch,
      first,
      last,
      cleanTo: snapshot.tombstones.newestIndex,
      keep,
      queryRules: findQueryRules(this.#node.context.archiveJournal.entries, settings),
      proofs,
      omitsAttributeFilter,
      isUrgent,
      readBlocks: (fromIndex) => this.#rangeReader.readBlocks(fromIndex, last, snapshot),
      readAdjacentBlocks: () => this.#rangeReader.readAdjacentBlocks(range, snapshot),
    });
    const clearActiveWrite = (): void => {
      this.#activeWrite = null;
    };
    this.#activeWrite = pendingFiles.then(clearActiveWrite, clearActiveWrite);
    return pendingFiles;
  }

  async close(): Promise<void> {
    this.#isStopped = true;
    this.#pollSleeper.wake();
    await this.#options.worker.close();
    await this.#loopPromise;
  }
}

/** Most of the request's deadline, because the writing process may have to start first. */
const ownerCheckTimeoutMs = 0.9 * limits.writeDeadlineMs;
/** Maximum number of due ranges to find in advance. The rest of a long backlog is scanned later. */
const maxLookaheadRanges = 8;
/** The minimum time that a follower is given to write a range. */
const minFollowerTimeoutMs = 10_000;
