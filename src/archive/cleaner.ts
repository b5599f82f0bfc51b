/**
 * Takes deleted traces out of the files of the archive: the leader's work, on a node with --archive (docs/deletion.md).
 *
 * - A deletion is done in the archive once an entry says that all files respect it. That entry follows the newest one (rule J2), so no file
 *   came in between. A file that was being written when the deletion came says in its record what it respects.
 * - A file that is written again gets a new name, with a higher number (rule J4). So files never change while others read them.
 * - What the log does not name is deleted before that, an hour later and every day, because an upload may end late (sweep.ts).
 * - A file with a fault is never rewritten unless an operator accepts it. It keeps the deletion unfinished, but all other files are cleaned.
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
import { type ArchiveReader, UnknownFilesError } from './archive-reader.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import type { FileAcceptance } from './file-acceptance.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles } from '../common/archive-faults.ts';
import { cleanToOf, keptFiles, type UncleanFile, uncleanFiles } from './kept-files.ts';
import { findAdoptedFiles } from './ownership.ts';

export interface CleanStep {
  readonly what: 'clean';
  readonly to: LogIndex;
  readonly names: readonly string[];
  readonly files: readonly ArchivedFile[];
  readonly cleanTo: LogIndex;
  readonly atMs: number;
}

export interface CleanerOptions {
  readonly node: RaftNode;
  readonly worker: ArchiveWorker;
  /** See `ArchiveOptions`. */
  readonly reader?: Pick<ArchiveReader, 'placesOf'> | null;
  readonly acceptance?: Pick<FileAcceptance, 'pending'>;
}

/** Files that one entry replaces. */
const filesAtOnce = 8;
/** Files with a known fault that one attempt tries again. New files wait meanwhile, and thousands can be in cold storage. */
const faultyAtOnce = 8;

/** While this node leads. */
export class Cleaner {
  readonly #options: CleanerOptions;
  /** By name: whether a file may have traces that were deleted up to `#lookedTo`. */
  readonly #looked = new Map<string, boolean>();
  #lookedTo: LogIndex | null = null;
  /** By name, the one that was tried longest ago first. */
  readonly #faulty = new Map<string, readonly FileFault[]>();
  /** The newest deletion and the newest `archive` entry at the last sweep during which a file had a fault. */
  #sweptDespiteFaults: string | null = null;
  #sweepAtMs: number;
  /** The log was archived up to here at the last sweep. */
  #sweptTo: LogIndex | null = null;
  #retryAtMs = 0;
  readonly #backoff = new Backoff(limits.archiveRetryMs, limits.archiveRetryMsMax);
  #failure: string | null = null;

  constructor(options: CleanerOptions) {
    this.#options = options;
    this.#sweepAtMs = this.#nowMs + this.#own.archiveSweepAfterMs;
  }

  /** Why the last try failed; null: it did not. */
  get failure(): string | null {
    return this.#failure;
  }

  get #nowMs(): number {
    return this.#options.node.parts.platform.clock.monotonicMs();
  }
  get #own(): RaftNode['parts']['limits'] {
    return this.#options.node.parts.limits;
  }

  /**
   * Works for a while. Returns what the log is to say then; null: nothing. New files do not wait for a deletion that fails. `dueTo`: the
   * next new file ends with this entry, or later.
   */
  async work(group: LogGroup, archive: ArchiveState, dueTo: LogIndex): Promise<CleanStep | null> {
    if (group.erasures.rebuilding) return null;
    const accepted = await this.#accept(group, archive);
    if (accepted !== null || group.erased.isEmpty) return accepted;
    // A new deletion does not wait for the backoff that a faulty file has caused.
    const isNewDeletion = this.#faulty.size > 0 && this.#lookedTo !== group.erased.newest;
    if (this.#nowMs < this.#retryAtMs && !isNewDeletion) return null;
    try {
      const step = await this.#next(group, archive, dueTo);
      this.#failure = null;
      this.#backoff.reset();
      return step;
    } catch (error) {
      const { message } = toError(error);
      if (error instanceof ArchiveFileError) await this.#sweepDespiteFaults(group, archive);
      if (message !== this.#failure)
        this.#options.node.parts.logger.warn(
          { error: message },
          'deleted traces are still in the archive: it is tried again',
        );
      this.#failure = message;
      this.#retryAtMs = this.#nowMs + this.#backoff.next();
      return null;
    }
  }

  /** Rewrites the file that an operator has accepted, if there is one. */
  async #accept(group: LogGroup, archive: ArchiveState): Promise<CleanStep | null> {
    const { acceptance, node, worker } = this.#options;
    const pending = acceptance?.pending ?? null;
    if (pending === null) return null;
    const { file, sha256 } = pending;
    const cleanTo = group.replica.status.applied;
    try {
      // All deletions, because the contents may come from an old copy.
      const traceIds = collectDeletedIds(await this.#deletions(group), { after: emptyLog.index, upTo: cleanTo });
      const heldTraceIds = node.parts.journal.holds.map(({ traceId }) => traceId);
      const files = await worker.clean({ file, traceIds, cleanTo, accepted: { sha256, heldTraceIds } });
      this.#retryAtMs = 0;
      const atMs = node.parts.platform.clock.nowMs();
      return { what: 'clean', to: archive.to, names: [file.name], files, cleanTo: emptyLog.index, atMs };
    } catch (error) {
      pending.fail(toError(error));
      return null;
    }
  }

  /** Unnamed files and old versions can have deleted traces too, and need not wait for a file that cannot be cleaned. */
  async #sweepDespiteFaults(group: LogGroup, archive: ArchiveState): Promise<void> {
    const state = `${group.erased.newest} ${archive.newest.index}`;
    if (this.#sweptDespiteFaults === state) return;
    try {
      await this.#sweep(archive, false);
      this.#sweptDespiteFaults = state;
    } catch {
      // The next attempt repeats it, and the fault is the failure to report.
    }
  }

  async #next(group: LogGroup, archive: ArchiveState, dueTo: LogIndex): Promise<CleanStep | null> {
    const { journal, platform } = this.#options.node.parts;
    const { entries } = journal;
    const erasedTo = group.erased.newest;
    const said = cleanToOf(entries);
    const unclean = uncleanFiles(entries, erasedTo);
    const isDone = said >= erasedTo && unclean.length === 0;
    // A file that was left can only be deleted once its range is archived.
    if (archive.to !== this.#sweptTo)
      this.#sweepAtMs = Math.min(this.#sweepAtMs, this.#nowMs + this.#own.archiveSweepAfterMs);
    if (isDone && this.#nowMs < this.#sweepAtMs) return null;
    const atMs = platform.clock.nowMs();
    const changed = isDone ? { names: [], files: [] } : await this.#write(group, unclean, erasedTo);
    // Not `said`: this entry would say it of the files that came since then, too, and they may still have the traces (rule J5).
    if (changed.names.length > 0) return { what: 'clean', to: archive.to, ...changed, cleanTo: emptyLog.index, atMs };
    // A file from before the deletion may be there, though the log does not name it yet. It can be swept once its range is archived.
    if (!isDone && dueTo < erasedTo) return null;
    await this.#sweep(archive, !isDone);
    const isSame = isDone && archive.to === this.#sweptTo;
    this.#sweepAtMs = this.#nowMs + (isSame ? limits.archiveSweepEveryMs : this.#own.archiveSweepAfterMs);
    this.#sweptTo = archive.to;
    return isDone ? null : { what: 'clean', to: archive.to, names: [], files: [], cleanTo: erasedTo, atMs };
  }

  /** Writes some of these files again. None is left once it returns no names. Rejects if it can do nothing but fail. */
  async #write(
    group: LogGroup,
    unclean: readonly UncleanFile[],
    erasedTo: LogIndex,
  ): Promise<{ readonly names: readonly string[]; readonly files: readonly ArchivedFile[] }> {
    // Later than the newest `archive` entry: see sweep.ts. And taken before the deletions are read, which then have all up to here.
    const cleanTo = group.replica.status.applied;
    const parts = await this.#deletions(group);
    const names: string[] = [];
    const files: ArchivedFile[] = [];
    let failure: Error | null = null;
    await this.#look(unclean, parts, erasedTo);
    for (const { file, cleanTo: before } of this.#candidates(unclean)) {
      this.#faulty.delete(file.name);
      const traceIds = collectDeletedIds(parts, { after: before, upTo: cleanTo });
      try {
        const written = await this.#options.worker.clean({ file, traceIds, cleanTo });
        if (written[0]?.name === file.name) {
          this.#looked.set(file.name, false);
          continue;
        }
        // Until the log names the new file, the old one is looked at again.
        names.push(file.name);
        files.push(...written);
      } catch (error) {
        // One file does not keep the others from being cleaned.
        if (error instanceof ArchiveFileError) this.#faulty.set(file.name, listSkippedFiles(error));
        else failure = toError(error);
      }
      if (names.length === filesAtOnce) break;
    }
    if (failure !== null && names.length === 0) throw failure;
    if (this.#faulty.size > 0 && names.length === 0)
      throw new ArchiveFileError(
        [...this.#faulty.values()].flat().sort((a, b) => a.name.localeCompare(b.name)),
        'deleted traces remain until these files are restored or accepted: ',
      );
    return { names, files };
  }

  /** The files that may have deleted traces: first those without a known fault, then a few of the others in rotation. */
  #candidates(unclean: readonly UncleanFile[]): readonly UncleanFile[] {
    const suspects = unclean.filter(({ file }) => this.#looked.get(file.name) === true);
    const byName = new Map(suspects.map((one) => [one.file.name, one]));
    for (const name of this.#faulty.keys()) if (!byName.has(name)) this.#faulty.delete(name);
    return [
      ...suspects.filter(({ file }) => !this.#faulty.has(file.name)),
      ...[...this.#faulty.keys()].slice(0, faultyAtOnce).flatMap((name) => byName.get(name) ?? []),
    ];
  }

  /** Finds out which files may have such traces. The table of archived traces on this node knows it. */
  async #look(unclean: readonly UncleanFile[], parts: readonly TombstonePart[], erasedTo: LogIndex): Promise<void> {
    const { reader = null } = this.#options;
    if (this.#lookedTo !== erasedTo) this.#looked.clear();
    this.#lookedTo = erasedTo;
    const unknown = unclean.filter(({ file }) => !this.#looked.has(file.name));
    if (unknown.length === 0) return;
    const files = unknown.map(({ file }) => file);
    const found = new Set(reader === null ? files.map(({ name }) => name) : []);
    const oldest = unknown.reduce((least, { cleanTo }) => (cleanTo < least ? cleanTo : least), erasedTo);
    const traceIds = reader === null ? new Uint8Array(0) : collectDeletedIds(parts, { after: oldest, upTo: erasedTo });
    for (let at = 0; at < traceIds.length && found.size < files.length; at += traceIdBytes)
      for (const { name } of await this.#filesWith(traceIds.subarray(at, at + traceIdBytes), files)) found.add(name);
    for (const { name } of files) this.#looked.set(name, found.has(name));
  }

  /** A file whose traces cannot be listed because of a fault may have any trace. */
  async #filesWith(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<readonly ArchivedFile[]> {
    try {
      return ((await this.#options.reader?.placesOf(traceId, files)) ?? []).map(({ file }) => file);
    } catch (error) {
      if (!(error instanceof UnknownFilesError) || error.faults.length === 0) throw error;
      return [...error.places.map(({ file }) => file), ...error.unknown];
    }
  }

  async #deletions({ facts }: LogGroup): Promise<readonly TombstonePart[]> {
    const { erased } = facts.current;
    return erased === undefined ? [] : this.#options.node.parts.eraseJournal.upTo(erased);
  }

  async #sweep({ epoch, to, newest }: ArchiveState, endsDeletion: boolean): Promise<void> {
    const { entries } = this.#options.node.parts.journal;
    const files = keptFiles(entries);
    const adopted = findAdoptedFiles(entries, epoch);
    const names = new Set(files.map(({ name }) => name));
    await this.#options.worker.sweep({ epoch, to, newest: newest.index, names, endsDeletion, adopted }, files);
  }
}
