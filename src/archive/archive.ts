/**
 * The cluster's archive, as recorded in each node's log. A node with --archive also runs the archiver (archiver.ts).
 */
import { maskLegalHoldFileNames } from '../common/archive-faults.ts';
import { toError, QuorateError } from '../common/errors.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import { defaultTenant } from '../common/tenants.ts';
import { Sleeper, withTimeout } from '../platform/timers.ts';
import { type ArchiveState, emptyLog, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile, ArchiveSettings, Hold } from '../store/log/archive-record.ts';
import { toHeldTrace } from '../store/log/hold-list.ts';
import { toHex } from '../store/record.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import type { ArchiveChange, ArchiveChangeResult } from '../replication/transport/transport.ts';
import {
  checkChangeApplied,
  proposeArchiveChange,
  changeTimeoutMessage,
  leaderTimeoutRejection,
  noLeaderRejection,
} from './archive-changes.ts';
import { ArchiveIntegrity } from './archive-integrity.ts';
import { getAppliedArchiveState } from './archive-state.ts';
import {
  createStalledProgress,
  formatArchiveAlarm,
  type ArchiveStatus,
  type ArchiverProgress,
  estimateTimeToFillMs,
  idleProgress,
} from './archive-status.ts';
import type { ArchiveReader } from './archive-reader.ts';
import { findCompleteFromMs, hasAllSpansSince } from './coverage.ts';
import { type ArchiveFileList, listArchiveFiles } from './file-list.ts';
import { HoldGuard } from './hold-guard.ts';
import { IndexUpdater } from './index-updater.ts';
import { memoizeByJournal } from './journal-memo.ts';
import { findFileWithTrace } from './unarchived-blocks.ts';
import { type ArchivePurgeProgress, computePurgeProgress, listLiveFiles } from './live-files.ts';
import { encodeFileRecords } from './write-delegator.ts';
import { type ArchiveOptions, Archiver } from './archiver.ts';
import { type Ownership, countUnadoptedFiles, getOwnership, isBehindArchive } from './ownership.ts';
import { divergedMessage } from './divergence-guard.ts';
import { Prover } from './prover.ts';
import { RuleMonitor } from './rule-monitor.ts';
import { TakeOverService } from './take-over/take-over-service.ts';
import { countRows } from './file-name.ts';

export interface OwnershipStatus {
  readonly ownership: Ownership;
  /**
   * If true, the cluster can read the files that its log lists, but cannot change them and has no record of newer ones.
   */
  readonly awaitsTakeOver: boolean;
  /** The number of files that the last take-over could not adopt. Lookups, searches and deletions do not cover them. */
  readonly unadoptedFiles: number;
}

const notTakenOverMessage =
  'this cluster was restored or recovered and has not taken over its archive: run `quorate archive take-over`';
const unadoptedFilesMessage =
  'files that were not adopted may contain the traces: repair or remove them, and repeat `quorate archive take-over`';
const readOnlyConsequences =
  "Until then, nothing is archived, unarchived spans do not expire, and deleted traces stay in the archive's files";

const computeFileTotals = memoizeByJournal((files: readonly ArchivedFile[]) => ({
  files: files.length,
  bytes: files.reduce((total, { bytes, filterBytes }) => total + bytes + filterBytes, 0),
  spans: countRows(files, 'spans'),
  logRecords: countRows(files, 'records'),
  sinceMs: files.length === 0 ? null : files.reduce((earliest, { firstMs }) => Math.min(earliest, firstMs), Infinity),
  archivedToMs: files.length === 0 ? null : files.reduce((latest, { lastMs }) => Math.max(latest, lastMs), 0),
}));

export class Archive {
  readonly fileLists = { files: () => this.loadFiles(), currentFiles: () => this.loadCurrentFiles() };
  readonly integrity: ArchiveIntegrity;
  readonly prover: Prover;
  readonly ruleMonitor = new RuleMonitor();
  readonly indexUpdater: IndexUpdater;
  readonly takeOverService: TakeOverService;
  readonly #node: RaftNode;
  readonly #archiver: Archiver | null;
  readonly #reader: ArchiveReader | null;
  readonly #holdGuard: HoldGuard;
  readonly #location: string | null;
  readonly #settings: ArchiveSettings | null;
  readonly #pollSleeper: Sleeper;
  #isStopped = false;

  /** `options` is null without --archive. */
  constructor(node: RaftNode, options: ArchiveOptions | null) {
    this.#node = node;
    this.#location = options?.location ?? null;
    this.#settings = options?.settings ?? null;
    this.#pollSleeper = new Sleeper(node.context.platform.clock);
    const { reader = null, worker = null } = options ?? {};
    this.prover = new Prover(node, this.fileLists, reader);
    this.#reader = reader;
    this.indexUpdater = new IndexUpdater(node, reader, () => this.loadFiles());
    this.#holdGuard = new HoldGuard(node, reader);
    node.context.trimGuard.current = this.#holdGuard;
    this.integrity = new ArchiveIntegrity(node, { archive: this, reader, worker });
    this.#archiver = options && new Archiver(node, { ...options, fileAcceptor: this.integrity.fileAcceptor });
    this.takeOverService = new TakeOverService(node, worker?.control ?? null, (change) => this.requestChange(change));
    const { link } = node.context;
    link.register({
      'write-archive': ({ first, last, seenTo }, { node: leader }) =>
        void (this.#archiver?.writeForLeader({ first, last, seenTo }) ?? Promise.resolve(null)).then((files) =>
          link.send(leader, { kind: 'archive-written', first, last, payload: encodeFileRecords(files ?? []) }),
        ),
      'change-archive': ({ requestId, change }, sender) =>
        void proposeArchiveChange(node, this.#archiver, change).then(
          (result) => link.send(sender.node, { kind: 'archive-changed', requestId, result }),
          (error: unknown) =>
            node.context.logger.warn({ error: toError(error).message }, 'failed to apply an archive change'),
        ),
    });
  }

  /**
   * The live files known to this node, oldest first. May be incomplete while the journal is being fetched; see
   * `loadFiles`.
   */
  get files(): readonly ArchivedFile[] {
    return listLiveFiles(this.#node.context.archiveJournal.entries);
  }

  /**
   * Returns all live files. Rejects with `unavailable` if part of the journal is missing on this node and no peer
   * supplies it.
   */
  async loadFiles(): Promise<readonly ArchivedFile[]> {
    const { archiveJournal, log } = this.#node.context;
    const archive = getArchiveState(this.#node.requireGroup().metadata.current, log.clusterId);
    if (archive !== null) await archiveJournal.loadThrough(archive);
    return archive === null ? [] : this.files;
  }

  /**
   * Like `loadFiles`, but first catches up with the leader. The leader deletes a file as soon as its expiry or rewrite
   * is committed, so a lagging node still lists it. If the node cannot catch up, it returns its own list.
   */
  async loadCurrentFiles(): Promise<readonly ArchivedFile[]> {
    const { replica } = this.#node.requireGroup();
    await replica.linearize().catch(() => undefined);
    return this.loadFiles();
  }

  /** Lists the live files that have rows in a range of start times, for outside query engines. */
  async listFiles(time: TimeRangeNs): Promise<ArchiveFileList> {
    await this.loadFiles();
    const { newestIndex } = this.#node.requireGroup().tombstones;
    const list = listArchiveFiles(this.#node.context.archiveJournal.entries, time, newestIndex);
    return { place: this.#location, ...list };
  }

  /** The time since which every span is in the archive or the log, or 0 if all are. Call `loadFiles` first. */
  get completeFromMs(): number {
    const { archiveJournal, log } = this.#node.context;
    return log.base === null ? 0 : findCompleteFromMs(archiveJournal.entries, log.base);
  }

  /** Whether the archive has the spans of all expired entries from `first`, which was written after `startMs`. */
  hasAllSpansSince(first: number, startMs: number): boolean {
    const { archiveJournal, log } = this.#node.context;
    return log.base !== null && hasAllSpansSince(archiveJournal.entries, log.base, { first, startMs });
  }

  /** The legal holds known to this node. Call `loadFiles` first to make sure that the list is complete. */
  get holds(): readonly Hold[] {
    return this.#node.context.archiveJournal.holds;
  }

  /** Whether the trace has spans or log records that are due to expire from the log without being archived. */
  async hasUnprotectedSpans(traceId: Uint8Array, tenant = defaultTenant): Promise<boolean> {
    const { ageMs, bytes } = this.#node.requireGroup().expiry.expectedLimits;
    // If a limit is set later, the hold guard keeps the spans.
    if (ageMs === null && bytes === null) return false;
    return this.#holdGuard.hasUnarchivedSpans(toHeldTrace(toHex(traceId), tenant));
  }

  /** Whether the trace may be in files that another cluster can still remove. Call `loadFiles` first. */
  async dependsOnPreviousOwner(traceId: Uint8Array, tenant: string): Promise<boolean> {
    const {
      archiveJournal: { entries },
      platform,
    } = this.#node.context;
    if (getOwnership(entries) === 'owned') return false;
    const search = findFileWithTrace({ traceId, tenant, reader: this.#reader }, this.files);
    const timeout = { timeoutMs: limits.archiveReadMs, createError: () => new Error('timed out reading the archive') };
    return withTimeout(platform.clock, search, timeout).then(
      (file) => file !== null,
      () => true,
    );
  }

  /** The disk space of this node's trace index. */
  get indexBytes(): number {
    return this.#reader?.traceIndex?.sizeBytes ?? 0;
  }

  /** The index of the latest `archive` entry that this node has applied. */
  get latestEntryIndex(): LogIndex {
    return getAppliedArchiveState(this.#node)?.newest.index ?? emptyLog.index;
  }

  /** Null if the cluster never had an archive and this node runs without --archive. Performs no I/O. */
  get status(): (ArchiveStatus & OwnershipStatus) | null {
    const { group, context } = this.#node;
    const archive = getAppliedArchiveState(this.#node);
    if (group === null || (archive === null && this.#location === null)) return null;
    const { failure, ...counters } = this.#getProgress(group, archive);
    const holdDelay = this.#holdGuard.delay;
    // Any client with read access can see the status, and a failure can name the copy of a held trace.
    const progress = {
      ...counters,
      lagMs: Math.max(counters.lagMs, holdDelay?.lagMs ?? 0),
      failure: failure === null ? (holdDelay?.failure ?? null) : maskLegalHoldFileNames(failure),
    };
    const { entries } = context.archiveJournal;
    const ownership = getOwnership(entries);
    const queryRules = this.ruleMonitor.describe(group.settings.queryRules, this.files);
    const isAwaitingTakeOver = ownership === 'inherited' && this.#archiver !== null;
    return {
      place: this.#location,
      settings: this.#settings,
      ...(queryRules.length > 0 && { queryRules, hasHiddenServiceRules: true }),
      holdsBack: archive?.holdsBack ?? false,
      ...computeFileTotals(this.files),
      archivedTo: archive?.to ?? emptyLog.index,
      ...progress,
      ...this.integrity.status,
      ...(isAwaitingTakeOver ? { failure: this.#readOnlyReason } : {}),
      alarm: isAwaitingTakeOver
        ? `${this.#readOnlyReason}. ${readOnlyConsequences}`
        : (holdDelay?.alarm ?? formatArchiveAlarm(progress, this.#estimateTimeToDiskFullMs(group))),
      ownership,
      awaitsTakeOver: ownership !== 'owned',
      unadoptedFiles: countUnadoptedFiles(entries),
    };
  }

  /**
   * Returns the purge progress of the deletion whose last tombstone entry is at `deletionIndex`, or null if no file can
   * contain its traces.
   */
  getPurgeProgress(deletionIndex: LogIndex): (ArchivePurgeProgress & { readonly failure: string | null }) | null {
    const { entries } = this.#node.context.archiveJournal;
    // This runs for every listed deletion, so it avoids `status`, which visits every index window.
    const archive = getAppliedArchiveState(this.#node);
    // While archiving is active, the object store may contain a file that the log does not list yet.
    const pendingSweep = archive?.holdsBack === true ? { files: 0, left: 0, sinceMs: null } : null;
    const progress = computePurgeProgress(entries, deletionIndex) ?? pendingSweep;
    const isInherited = getOwnership(entries) === 'inherited';
    const failure = isInherited ? this.#readOnlyReason : (this.#archiver?.purgeFailure ?? null);
    const unadoptedFileCount = countUnadoptedFiles(entries);
    if (unadoptedFileCount > 0) {
      const { files = 0, left = 0 } = progress ?? {};
      return { files, left: left + unadoptedFileCount, sinceMs: null, failure: failure ?? unadoptedFilesMessage };
    }
    return progress && { ...progress, failure: progress.sinceMs === null ? failure : null };
  }

  get #readOnlyReason(): string {
    const { archiveJournal, log } = this.#node.context;
    return isBehindArchive(archiveJournal.entries, log.clusterId) ? divergedMessage : notTakenOverMessage;
  }

  #getProgress({ expiry, index, replica }: LogGroup, archive: ArchiveState | null): ArchiverProgress {
    if (this.#archiver !== null) return this.#archiver.progress;
    if (archive?.holdsBack !== true || replica.status.role !== 'leader') return idleProgress;
    const waitingSinceMs = index.windows.find(({ last }) => last > archive.to)?.timeMs;
    const nowMs = expiry.computeEntryTimeMs(this.#node.context.log.lastTimeMs);
    return createStalledProgress(waitingSinceMs === undefined ? 0 : Math.max(0, Math.round(nowMs - waitingSinceMs)));
  }

  #estimateTimeToDiskFullMs({ index, expiry }: LogGroup): number | null {
    const { log, diskMonitor } = this.#node.context;
    const { freeBytes, lowMarkBytes } = diskMonitor.status;
    return estimateTimeToFillMs(index.windows, expiry.computeEntryTimeMs(log.lastTimeMs), freeBytes - lowMarkBytes);
  }

  /**
   * Submits an operator's change. Any node accepts it and forwards it to the leader. Resolves once it is committed and
   * applied on this node.
   */
  requestChange(change: ArchiveChange): Promise<void> {
    // The journal is read from disk, which may hang.
    return withTimeout(this.#node.context.platform.clock, this.#submitChange(change), {
      timeoutMs: limits.readDeadlineMs,
      createError: () => new QuorateError('unavailable', changeTimeoutMessage),
    });
  }

  async #submitChange(change: ArchiveChange): Promise<void> {
    const group = this.#node.requireGroup();
    const proposal = await group.requestRouter.requestChange<ArchiveChangeResult>(
      {
        executeLocally: () => proposeArchiveChange(this.#node, this.#archiver, change),
        createMessage: (requestId) => ({ kind: 'change-archive', requestId, change }),
        noLeaderResult: noLeaderRejection,
        timeoutResult: leaderTimeoutRejection,
      },
      ({ index }) => group.replica.status.applied >= index,
      changeTimeoutMessage,
    );
    await this.loadFiles();
    checkChangeApplied(this.#node.context.archiveJournal, change, proposal.index);
  }

  /** Starts the background work. Call this once the node is running. */
  start(): void {
    this.#archiver?.start();
    this.integrity.startScrub();
    void this.#poll();
  }

  /** Updates the trace index, and logs each alarm when it is raised, so that the disk never fills up silently. */
  async #poll(): Promise<void> {
    let previousAlarm: string | null = null;
    while (!this.#isStopped) {
      const { alarm = null, queryRules = [] } = this.status ?? {};
      this.ruleMonitor.logChanges(queryRules, this.#node.context.logger);
      if (alarm !== null && previousAlarm === null) this.#node.context.logger.warn({}, alarm);
      previousAlarm = alarm;
      this.indexUpdater.poll(this.latestEntryIndex);
      await this.#pollSleeper.sleep(limits.archivePollMs);
    }
  }

  async close(): Promise<void> {
    this.#isStopped = true;
    this.#pollSleeper.wake();
    this.indexUpdater.job.stop();
    this.integrity.close();
    await this.#archiver?.close();
  }
}
