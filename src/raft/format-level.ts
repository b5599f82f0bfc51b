/**
 * The format level (rule B4) says which entries, messages and records every node of a cluster can read. Only an entry
 * of the log raises it, and only to a level that all members have announced.
 *
 *   level = max(level of the founding, levels of the committed `format-level` entries)
 *
 * The log holds an entry of a newer kind only after such a `format-level` entry, so no node ever gets an entry that it
 * cannot read. A raise takes effect when it is committed. A leader that has not learned of the commit yet uses the
 * lower level.
 */
import { invariant } from './invariant.ts';
import { type Entry, entryKinds, type LogIndex } from './types.ts';

/** The levels that a binary can read. It writes the level that is in force in the cluster. */
export interface FormatRange {
  readonly oldest: number;
  readonly newest: number;
}

/** The levels that this version reads. */
export const formatRange: FormatRange = { oldest: 1, newest: 6 };

/** The first release that reads a level, by level (docs/upgrade.md). */
export const formatReleases: Readonly<Record<number, string>> = {
  1: '0.2.0',
  2: '0.3.0',
  3: '0.4.0',
  4: '0.5.0',
  5: '0.6.0',
  6: '0.7.0',
};

/** From this level on, a cluster can be in mode AP. */
export const formatLevelOfModes: number = entryKinds.mode.formatLevel;

/** From this level on, an entry may hold the blocks of several nodes, joined to one. */
export const formatLevelOfJoinedBlocks = 2;

/** From this level on, blocks say how many of their spans started in each minute (rollups.ts). */
export const formatLevelOfRows = 3;

/** From this level on, traces can be deleted. */
export const formatLevelOfDeletion: number = entryKinds.erase.formatLevel;

/** From this level on, files of the archive can have a hash tree. */
export const formatLevelOfProofs = 5;

/** From this level on, a cluster can inherit and take over an archive, and every member respects the archive's fence. */
export const formatLevelOfTakeOver = 6;

/** The level that a node must read to take this entry. For a `format-level` entry, that is the new level. */
export function levelOfEntry({ kind, payload }: Pick<Entry, 'kind' | 'payload'>): number {
  return kind === 'format-level' ? decodeFormatLevel(payload) : entryKinds[kind].formatLevel;
}

export const encodeFormatLevel = (level: number): Uint8Array => Uint8Array.of(level);

export function decodeFormatLevel(payload: Uint8Array): number {
  const [level] = payload;
  invariant(payload.length === 1 && level !== undefined && level > 0, 'a format-level entry holds one level');
  return level;
}

export interface FormatLevelAt {
  readonly index: LogIndex;
  readonly level: number;
}

/** What a log says about the format level when it is opened. */
export interface OpenedFormatLevel {
  /** Known to be committed. */
  readonly level: number;
  /** The highest level of any entry that was ever in this log. */
  readonly written: number;
  /** Raises that were found in the log, and may not be committed; ascending. */
  readonly raises: readonly FormatLevelAt[];
}

/** The committed format level of one log, and the raises that are not committed yet. */
export class FormatLevels {
  #level: number;
  #written: number;
  /** Raises that are in the log and not committed, ascending. */
  #pending: FormatLevelAt[];

  constructor({ level, written, raises }: OpenedFormatLevel) {
    this.#level = level;
    this.#pending = [...raises];
    this.#written = Math.max(level, written, ...raises.map((raise) => raise.level));
  }

  /** The level in force: the highest committed one. */
  get level(): number {
    return this.#level;
  }
  /**
   * The highest level of any entry ever in this log. A truncation does not lower it: the disk may still hold the entry.
   */
  get written(): number {
    return this.#written;
  }
  /** Whether the log holds a raise that is not committed yet. */
  get isPending(): boolean {
    return this.#pending.length > 0;
  }

  /** Notes an entry that was appended to the log. */
  append(entry: Pick<Entry, 'index' | 'kind' | 'payload'>): void {
    const level = levelOfEntry(entry);
    this.#written = Math.max(this.#written, level);
    if (entry.kind === 'format-level') this.#pending.push({ index: entry.index, level });
  }

  /** Forgets the raises in the entries from `from` on, which were removed. */
  truncate(from: LogIndex): void {
    this.#pending = this.#pending.filter(({ index }) => index < from);
  }

  /** A base has replaced all entries. Its level is committed. */
  install(level: number): void {
    this.#level = Math.max(this.#level, level);
    this.#written = Math.max(this.#written, level);
    this.#pending = [];
  }

  commitTo(commit: LogIndex): void {
    for (const { index, level } of this.#pending) if (index <= commit) this.#level = Math.max(this.#level, level);
    this.#pending = this.#pending.filter(({ index }) => index > commit);
  }
}
