/**
 * Purges deleted traces from archive files. Runs on the leader, on nodes with --archive (docs/deletion.md).
 *
 * - A deletion is complete in the archive once a `clean` entry declares that all files are purged up to it. That entry
 *   directly follows the latest `archive` entry (rule J2 in docs/protocol.md), so no file can be added in between. A
 *   file that was being written during the deletion carries its own purge watermark (`cleanTo`).
 * - A rewritten file gets a new name with a higher revision (rule J4), so files never change while they are being read.
 * - Files that the log does not list are swept before the deletion completes, again an hour later, and then daily,
 *   because an upload may finish late (sweep.ts).
 * - A faulty file is never rewritten unless an operator accepts it. It keeps the deletion unfinished, but all other
 *   files are purged.
 */
import { toError } from '../common/errors.ts';
import { traceIdBytes } from '../otlp/constants.ts';
import { Backoff } from '../platform/backoff.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import { type ArchiveState, emptyLog, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { type TombstonePart, collectDeletedIds } from '../store/log/tombstone-record.ts';
import { type ArchiveReader, UnindexedFilesError } from './archive-reader.ts';
import type { ArchiveStep } from './archive-state.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import type { FileAcceptor } from './file-acceptor.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles } from '../common/archive-faults.ts';
import { getPurgeWatermark, listLiveFiles, type UnpurgedFile, listUnpurgedFiles } from './live-files.ts';
import { findAdoptedFiles } from './ownership.ts';
import type { SweepResult } from './sweep.ts';
import { getHoldTenant, type HeldTrace, listHeldTraces } from '../store/log/hold-list.ts';
import { defaultTenant } from '../common/tenants.ts';
import { toHex } from '../store/record.ts';
import { isHeldByOtherTenant, parseHeldTraceId } from './file-name.ts';

/**
 * A `clean` entry, which replaces the files in `names` with `files`. `to` is the index up to which the log is archived.
 * `cleanTo` is the index up to which deletions are purged from all earlier files, or 0 while the purge is unfinished.
 */
export type PurgeStep = ArchiveStep<'clean'>;

export interface PurgerOptions {
  readonly node: RaftNode;
  readonly worker: ArchiveWorker;
  /** Finds the files that may contain a trace. If absent, a purge reads every file. */
  readonly reader?: Pick<ArchiveReader, 'locateTrace'> | null;
  readonly fileAcceptor?: Pick<FileAcceptor, 'pendingRequest'>;
}

/** Maximum number of files that one entry replaces. */
const maxFilesPerEntry = 8;
/**
 * Maximum number of faulty files to retry per attempt. The limit is low because no new file is archived during an
 * attempt, and thousands of files can be faulty at once, for example in cold storage.
 */
const maxFaultyRetries = 8;

/** An instance lives only as long as this node remains the leader. */
export class ArchivePurger {
  readonly #options: PurgerOptions;
  /**
   * Maps each file name to whether the file may contain traces deleted through the log index `#checkedDeletionIndex`.
   */
  readonly #mayHaveDeletedTraces = new Map<string, boolean>();
  #checkedDeletionIndex: LogIndex | null = null;
  /** The faults of files that could not be purged, keyed by file name, least recently tried first. */
  readonly #faultyFiles = new Map<string, readonly FileFault[]>();
  /**
   * Identifies the last sweep that ran despite a faulty file, by the indexes of the latest deletion and the latest
   * `archive` entry at that time.
   */
  #lastFaultySweepKey: string | null = null;
  #nextSweepAtMs: number;
  /** The last log index that was archived at the time of the last sweep. */
  #archivedThroughAtSweep: LogIndex | null = null;
  /** No deletion completes until the log is archived through this index, and an unlisted file can be swept. */
  #unsweptThrough = emptyLog.index;
  #retryAtMs = 0;
  readonly #backoff = new Backoff(limits.archiveRetryMs, limits.archiveRetryMsMax);
  #failureMessage: string | null = null;

  constructor(options: PurgerOptions) {
    this.#options = options;
    this.#nextSweepAtMs = this.#nowMs + options.node.context.limits.archiveSweepAfterMs;
  }

  /** The error of the last attempt, or null if it succeeded. */
  get failure(): string | null {
    return this.#failureMessage;
  }

  get #nowMs(): number {
    return this.#options.node.context.platform.clock.monotonicMs();
  }

  /**
   * Performs a bounded amount of purge work. Returns the entry to propose, or null. Failures are recorded instead of
   * thrown, so that new files never wait for a failing deletion. `nextFileLastIndex` is a lower bound on the last log
   * index of the next file to be archived.
   */
  async runStep(group: LogGroup, archive: ArchiveState, nextFileLastIndex: LogIndex): Promise<PurgeStep | null> {
    if (group.tombstoneTracker.isRebuilding) return null;
    const acceptanceStep = await this.#rewriteAcceptedFile(group, archive);
    if (acceptanceStep !== null || group.tombstones.isEmpty) return acceptanceStep;
    // After a restart, the tombstones can be ahead of the applied index. Files are purged only through that index, so
    // purging now would wrongly mark them as free of the newer deletions.
    if (group.replica.status.applied < group.tombstones.newestIndex) return null;
    // A new deletion does not wait for the backoff that a faulty file has caused.
    const isNewDeletion = this.#faultyFiles.size > 0 && this.#checkedDeletionIndex !== group.tombstones.newestIndex;
    if (this.#nowMs < this.#retryAtMs && !isNewDeletion) return null;
    try {
      const step = await this.#purgeOrSweep(group, archive, nextFileLastIndex);
      this.#failureMessage = null;
      this.#backoff.reset();
      return step;
    } catch (error) {
      const { message } = toError(error);
      if (error instanceof ArchiveFileError) await this.#sweepDespiteFaults(group, archive);
      if (message !== this.#failureMessage)
        this.#options.node.context.logger.warn(
          { error: message },
          'failed to purge deleted traces from the archive; will retry',
        );
      this.#failureMessage = message;
      this.#retryAtMs = this.#nowMs + this.#backoff.nextDelayMs();
      return null;
    }
  }

  /** Rewrites the file that an operator has accepted, if there is one. */
  async #rewriteAcceptedFile(group: LogGroup, archive: ArchiveState): Promise<PurgeStep | null> {
    const { fileAcceptor, node, worker } = this.#options;
    const pendingRequest = fileAcceptor?.pendingRequest ?? null;
    if (pendingRequest === null) return null;
    const { file, sha256, acceptLoss = false } = pendingRequest;
    const purgedThrough = group.replica.status.applied;
    try {
      // Apply all deletions, because the accepted contents may come from an old copy of the file.
      const deletedTraces = collectDeletedIds(await this.#loadDeletions(group), {
        afterIndex: emptyLog.index,
        lastIndex: purgedThrough,
      });
      const accepted = { sha256, heldTraces: acceptLoss ? [] : await this.#findHeldTraces(file) };
      const files = await worker.purge({ file, deletedTraces, cleanTo: purgedThrough, accepted });
      this.#retryAtMs = 0;
      const atMs = node.context.platform.clock.nowMs();
      const isLoss = sha256 !== file.sha256 && (files[0]?.spans ?? 0) < file.spans;
      return {
        what: 'clean',
        to: archive.to,
        names: [file.name],
        files,
        cleanTo: emptyLog.index,
        atMs,
        ...(isLoss && { isLoss }),
      };
    } catch (error) {
      pendingRequest.fail(toError(error));
      return null;
    }
  }

  /** Returns the held traces that the file may contain. The trace index can still have a file whose filter is lost. */
  async #findHeldTraces(file: ArchivedFile): Promise<readonly HeldTrace[]> {
    const { node, reader = null } = this.#options;
    const { holds } = node.context.archiveJournal;
    const traces: HeldTrace[] = [];
    for (const trace of listHeldTraces(holds)) {
      if (isHeldByOtherTenant(file.name, new Set([getHoldTenant(trace)]))) continue;
      const files = await this.#findFilesWithTrace(Buffer.from(trace.traceId, 'hex'), [file]);
      if (reader === null || files.length > 0) traces.push(trace);
    }
    return traces;
  }

  /** Orphans and old versions can contain deleted traces too, and removing them need not wait for a faulty file. */
  async #sweepDespiteFaults(group: LogGroup, archive: ArchiveState): Promise<void> {
    const sweepKey = `${group.tombstones.newestIndex} ${archive.newest.index}`;
    if (this.#lastFaultySweepKey === sweepKey) return;
    try {
      await this.#sweep(archive, null);
      this.#lastFaultySweepKey = sweepKey;
    } catch {
      // The next attempt repeats the sweep. The file's fault is the more useful error to report.
    }
  }

  async #purgeOrSweep(group: LogGroup, archive: ArchiveState, nextFileLastIndex: LogIndex): Promise<PurgeStep | null> {
    const { archiveJournal, platform, limits: nodeLimits } = this.#options.node.context;
    const { entries } = archiveJournal;
    const deletionIndex = group.tombstones.newestIndex;
    const watermark = getPurgeWatermark(entries);
    const unpurgedFiles = listUnpurgedFiles(entries, deletionIndex);
    const isDone = watermark >= deletionIndex && unpurgedFiles.length === 0;
    // An orphan can be deleted only once its range is archived, so schedule a sweep whenever the archive advances.
    if (archive.to !== this.#archivedThroughAtSweep)
      this.#nextSweepAtMs = Math.min(this.#nextSweepAtMs, this.#nowMs + nodeLimits.archiveSweepAfterMs);
    if (isDone && this.#nowMs < this.#nextSweepAtMs) return null;
    const atMs = platform.clock.nowMs();
    const replacements = isDone
      ? { names: [], files: [] }
      : await this.#rewriteFiles(group, unpurgedFiles, deletionIndex);
    // `cleanTo` is 0 rather than `watermark`. Repeating the watermark would extend it to the files added since it was
    // set, which may still contain the traces (rule J5).
    if (replacements.names.length > 0)
      return { what: 'clean', to: archive.to, ...replacements, cleanTo: emptyLog.index, atMs };
    // A file written before the deletion may exist although the log does not list it yet. It can be swept once its
    // range is archived.
    if (!isDone && (nextFileLastIndex < deletionIndex || archive.to < this.#unsweptThrough)) return null;
    const { unsweptThrough } = await this.#sweep(archive, isDone ? null : deletionIndex);
    // Purging the log shrinks its blocks, so a range that an earlier leader closed at the size limit may be open again.
    // Only the sweep can find the file that was uploaded for it.
    if (unsweptThrough !== null) {
      this.#unsweptThrough = unsweptThrough;
      return null;
    }
    const isUnchanged = isDone && archive.to === this.#archivedThroughAtSweep;
    this.#nextSweepAtMs = this.#nowMs + (isUnchanged ? limits.archiveSweepEveryMs : nodeLimits.archiveSweepAfterMs);
    this.#archivedThroughAtSweep = archive.to;
    return isDone ? null : { what: 'clean', to: archive.to, names: [], files: [], cleanTo: deletionIndex, atMs };
  }

  /**
   * Rewrites a batch of the unpurged files. An empty `names` in the result means that no file needs rewriting. Rejects
   * if every remaining file fails.
   */
  async #rewriteFiles(
    group: LogGroup,
    unpurgedFiles: readonly UnpurgedFile[],
    deletionIndex: LogIndex,
  ): Promise<Pick<PurgeStep, 'names' | 'files'>> {
    // The applied index is at or after the latest `archive` entry, as sweep.ts requires. It is read before the
    // deletions are loaded, so that the loaded list includes every deletion up to that index.
    const { applied: purgedThrough } = group.replica.status;
    const deletions = await this.#loadDeletions(group);
    const names: string[] = [];
    const files: ArchivedFile[] = [];
    let failure: Error | null = null;
    await this.#findAffectedFiles(unpurgedFiles, deletions, deletionIndex);
    for (const { file, cleanTo: previousWatermark } of this.#selectCandidates(unpurgedFiles)) {
      this.#faultyFiles.delete(file.name);
      const deletedTraces = collectDeletedIds(deletions, { afterIndex: previousWatermark, lastIndex: purgedThrough });
      try {
        const rewrittenFiles = await this.#options.worker.purge({ file, deletedTraces, cleanTo: purgedThrough });
        if (rewrittenFiles[0]?.name === file.name) {
          this.#mayHaveDeletedTraces.set(file.name, false);
          continue;
        }
        // Until the log lists the new file, the old one remains a candidate.
        names.push(file.name);
        files.push(...rewrittenFiles);
      } catch (error) {
        // A failure of one file does not prevent the others from being purged.
        if (error instanceof ArchiveFileError) this.#faultyFiles.set(file.name, listSkippedFiles(error));
        else failure = toError(error);
      }
      if (names.length === maxFilesPerEntry) break;
    }
    if (failure !== null && names.length === 0) throw failure;
    if (this.#faultyFiles.size > 0 && names.length === 0)
      throw new ArchiveFileError(
        [...this.#faultyFiles.values()].flat().sort((a, b) => a.name.localeCompare(b.name)),
        'deleted traces remain until these files are restored or accepted: ',
      );
    return { names, files };
  }

  /**
   * Returns the files that may contain deleted traces: first those without a known fault, then a few faulty ones in
   * rotation.
   */
  #selectCandidates(unpurgedFiles: readonly UnpurgedFile[]): readonly UnpurgedFile[] {
    const affectedFiles = unpurgedFiles.filter(({ file }) => this.#mayHaveDeletedTraces.get(file.name) === true);
    const candidatesByName = new Map(affectedFiles.map((candidate) => [candidate.file.name, candidate]));
    for (const name of this.#faultyFiles.keys()) if (!candidatesByName.has(name)) this.#faultyFiles.delete(name);
    return [
      ...affectedFiles.filter(({ file }) => !this.#faultyFiles.has(file.name)),
      ...[...this.#faultyFiles.keys()].slice(0, maxFaultyRetries).flatMap((name) => candidatesByName.get(name) ?? []),
    ];
  }

  /** Uses this node's archive trace index to determine which files may contain deleted traces. */
  async #findAffectedFiles(
    unpurgedFiles: readonly UnpurgedFile[],
    deletions: readonly TombstonePart[],
    deletionIndex: LogIndex,
  ): Promise<void> {
    const { reader = null } = this.#options;
    if (this.#checkedDeletionIndex !== deletionIndex) this.#mayHaveDeletedTraces.clear();
    this.#checkedDeletionIndex = deletionIndex;
    const uncheckedFiles = unpurgedFiles.filter(({ file }) => !this.#mayHaveDeletedTraces.has(file.name));
    if (uncheckedFiles.length === 0) return;
    const files = uncheckedFiles.map(({ file }) => file);
    const affectedNames = new Set(reader === null ? files.map(({ name }) => name) : []);
    const lowestWatermark = uncheckedFiles.reduce((min, { cleanTo }) => (cleanTo < min ? cleanTo : min), deletionIndex);
    const deletedTraces =
      reader === null ? [] : collectDeletedIds(deletions, { afterIndex: lowestWatermark, lastIndex: deletionIndex });
    // The trace index does not record tenants. A file that has only another tenant's trace with the same ID is read,
    // but not replaced.
    for (const { tenant = defaultTenant, traceIds } of deletedTraces) {
      const tenants = new Set([tenant]);
      for (let offset = 0; offset < traceIds.length && affectedNames.size < files.length; offset += traceIdBytes) {
        const traceId = traceIds.subarray(offset, offset + traceIdBytes);
        for (const { name } of await this.#findFilesWithTrace(traceId, files))
          // A fault in another tenant's held copy must neither block the deletion nor reveal the hold.
          if (!isHeldByOtherTenant(name, tenants)) affectedNames.add(name);
      }
    }
    for (const { name } of files) this.#mayHaveDeletedTraces.set(name, affectedNames.has(name));
  }

  /**
   * A file that could not be indexed because of a fault is assumed to contain the trace, unless its name shows that it
   * is the copy of a different held trace.
   */
  async #findFilesWithTrace(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<readonly ArchivedFile[]> {
    try {
      return ((await this.#options.reader?.locateTrace(traceId, files)) ?? []).map(({ file }) => file);
    } catch (error) {
      if (!(error instanceof UnindexedFilesError) || error.faults.length === 0) throw error;
      const hexId = toHex(traceId);
      const possibleFiles = error.unindexedFiles.filter(({ name }) => (parseHeldTraceId(name) ?? hexId) === hexId);
      return [...error.locations.map(({ file }) => file), ...possibleFiles];
    }
  }

  async #loadDeletions({ metadata }: LogGroup): Promise<readonly TombstonePart[]> {
    const { erased: tombstoneState } = metadata.current;
    return tombstoneState === undefined ? [] : this.#options.node.context.tombstoneJournal.loadThrough(tombstoneState);
  }

  #sweep({ epoch, to: archivedThrough, newest }: ArchiveState, deletionIndex: LogIndex | null): Promise<SweepResult> {
    const { entries } = this.#options.node.context.archiveJournal;
    const files = listLiveFiles(entries);
    const adoptedFiles = findAdoptedFiles(entries, epoch);
    const liveNames = new Set(files.map(({ name }) => name));
    return this.#options.worker.sweep(
      { epoch, archivedThrough, latestEntryIndex: newest.index, liveNames, deletionIndex, adoptedFiles },
      files,
    );
  }
}
