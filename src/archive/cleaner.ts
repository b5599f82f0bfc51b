/**
 * Takes deleted traces out of the files of the archive: the leader's work, on a node with --archive (docs/deletion.md).
 *
 * - A deletion is done in the archive once an entry says that all files respect it. That entry follows the newest one (rule J2), so no file
 *   came in between. A file that was being written when the deletion came says in its record what it respects.
 * - A file that is written again gets a new name, with a higher number (rule J4). So files never change while others read them.
 * - What the log does not name is deleted before that, an hour later and every day, because an upload may end late (sweep.ts).
 */
import { errorOf } from '../errors.ts';
import type { LogGroup } from '../group/log-group.ts';
import type { RaftNode } from '../group/raft-node.ts';
import { limits } from '../limits.ts';
import { type ArchiveFact, emptyLog, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { type ErasePart, idsDeleted } from '../store/log/erase-record.ts';
import type { ArchiveReader } from './archive-reader.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { cleanToOf, keptFiles, type UncleanFile, uncleanFiles } from './kept-files.ts';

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
}

/** Files that one entry replaces. */
const filesAtOnce = 8;
const idBytes = 16;

/** While this node leads. */
export class Cleaner {
  readonly #options: CleanerOptions;
  /** By name: whether a file may have traces that were deleted up to `#lookedTo`. */
  readonly #looked = new Map<string, boolean>();
  #lookedTo: LogIndex | null = null;
  #sweepAtMs: number;
  /** The log was archived up to here at the last sweep. */
  #sweptTo: LogIndex | null = null;
  #retryAtMs = 0;
  #retryMs: number = limits.archiveRetryMs;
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
  async work(group: LogGroup, archive: ArchiveFact, dueTo: LogIndex): Promise<CleanStep | null> {
    if (group.erased.isEmpty || group.erasures.rebuilding || this.#nowMs < this.#retryAtMs) return null;
    try {
      const step = await this.#next(group, archive, dueTo);
      this.#failure = null;
      this.#retryMs = limits.archiveRetryMs;
      return step;
    } catch (error) {
      const { message } = errorOf(error);
      if (message !== this.#failure)
        this.#options.node.parts.logger.warn(
          { error: message },
          'deleted traces are still in the archive: it is tried again',
        );
      this.#failure = message;
      this.#retryAtMs = this.#nowMs + this.#retryMs;
      this.#retryMs = Math.min(limits.archiveRetryMsMax, 2 * this.#retryMs);
      return null;
    }
  }

  async #next(group: LogGroup, archive: ArchiveFact, dueTo: LogIndex): Promise<CleanStep | null> {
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
    for (const { file, cleanTo: before } of unclean) {
      if (this.#looked.get(file.name) !== true) continue;
      const traceIds = idsDeleted(parts, { after: before, upTo: cleanTo });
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
        failure = errorOf(error);
      }
      if (names.length === filesAtOnce) break;
    }
    if (failure !== null && names.length === 0) throw failure;
    return { names, files };
  }

  /** Finds out which files may have such traces. The table of archived traces on this node knows it. */
  async #look(unclean: readonly UncleanFile[], parts: readonly ErasePart[], erasedTo: LogIndex): Promise<void> {
    const { reader = null } = this.#options;
    if (this.#lookedTo !== erasedTo) this.#looked.clear();
    this.#lookedTo = erasedTo;
    const unknown = unclean.filter(({ file }) => !this.#looked.has(file.name));
    if (unknown.length === 0) return;
    const files = unknown.map(({ file }) => file);
    const found = new Set(reader === null ? files.map(({ name }) => name) : []);
    const oldest = unknown.reduce((least, { cleanTo }) => (cleanTo < least ? cleanTo : least), erasedTo);
    const traceIds = reader === null ? new Uint8Array(0) : idsDeleted(parts, { after: oldest, upTo: erasedTo });
    for (let at = 0; at < traceIds.length && found.size < files.length; at += idBytes)
      for (const { file } of (await reader?.placesOf(traceIds.subarray(at, at + idBytes), files)) ?? [])
        found.add(file.name);
    for (const { name } of files) this.#looked.set(name, found.has(name));
  }

  async #deletions({ facts }: LogGroup): Promise<readonly ErasePart[]> {
    const { erased } = facts.now;
    return erased === undefined ? [] : this.#options.node.parts.eraseJournal.upTo(erased);
  }

  async #sweep({ epoch, to, newest }: ArchiveFact, endsDeletion: boolean): Promise<void> {
    const names = new Set(keptFiles(this.#options.node.parts.journal.entries).map(({ name }) => name));
    await this.#options.worker.sweep({ epoch, to, newest: newest.index, names, endsDeletion });
  }
}
