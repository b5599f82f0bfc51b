/**
 * The format level (rule B4 in docs/protocol.md) defines which entries, messages and on-disk records every node of a
 * cluster can read. Only a log entry raises it, and only to a level that all members have announced.
 *
 *   level = max(level at bootstrap, levels of the committed `format-level` entries)
 *
 * An entry of a newer kind appears in the log only after the corresponding `format-level` entry, so no node ever
 * receives an entry that it cannot read. A new level takes effect when its entry is committed. A leader that has not
 * yet learned of the commit uses the lower level.
 */
import { invariant } from './invariant.ts';
import { type Entry, entryKinds, type LogIndex } from './types.ts';

/** The range of levels that a binary can read. */
export interface FormatRange {
  readonly oldest: number;
  readonly newest: number;
}

/** The levels that this version can read. */
export const supportedFormatLevels: FormatRange = { oldest: 1, newest: 17 };

/** The lowest level at which this version writes. Below it, a node waits at the upgrade barrier (rule B5). */
export const minWritableFormatLevel = 16;

/** The first release that can read each level (docs/upgrade.md). */
export const firstReleaseByFormatLevel: Readonly<Record<number, string>> = {
  1: '0.2.0',
  2: '0.3.0',
  3: '0.4.0',
  4: '0.5.0',
  5: '0.6.0',
  6: '0.7.0',
  7: '0.9.0',
  8: '0.9.0',
  9: '0.10.0',
  10: '0.10.0',
  11: '1.0.0',
  12: '1.1.0',
  13: '1.1.0',
  14: '1.1.0',
  15: '1.1.0',
  16: '1.2.0',
  17: '2.0.0',
};

/** The level that introduced deletions. A restore of older data records it if it adds any. */
export const minFormatLevelForDeletion: number = entryKinds.erase.formatLevel;

/** The lowest level at which this version builds run indexes, which 1.2.0 cannot read. */
export const minFormatLevelForIndexing = 17;

/** The level that introduced tenants. A recovery of older data records it if it adds entries that can name them. */
export const minFormatLevelForTenants = 9;

/** The lowest level at which a node may store rollups whose counts are separate from their durations. */
export const minFormatLevelForSplitRollups = 17;

/** The lowest level at which a node stores edge tables, which 1.2.0 would not purge. */
export const minFormatLevelForEdgeTables = 17;

/** The level from which the query of a rule means what it means in a search (query/language/level-16-rules.ts). */
export const minFormatLevelForRuleAliases = 17;

/** The level that introduced the list of backups. */
const minFormatLevelForBackupReports = 13;

/** Whether the entry lists the cluster's backups. */
export const isBackupListEntry = ({ kind, payload }: Pick<Entry, 'kind' | 'payload'>): boolean =>
  kind === 'noop' && payload.length > 0;

/** The level that introduced `alert` entries that hold only the changes to the state. */
const minFormatLevelForAlertDeltas = 14;

/** A delta is a JSON array, whereas a whole state is an object. */
export const isAlertDelta = ({ kind, payload }: Pick<Entry, 'kind' | 'payload'>): boolean =>
  kind === 'alert' && payload[0] === 0x5b;

/**
 * Returns the level that a node must support to accept the entry. For a `format-level` entry, this is the level that it
 * sets.
 */
export function getRequiredFormatLevel({ kind, payload }: Pick<Entry, 'kind' | 'payload'>): number {
  if (kind === 'format-level') return decodeFormatLevel(payload);
  if (isAlertDelta({ kind, payload })) return minFormatLevelForAlertDeltas;
  return isBackupListEntry({ kind, payload }) ? minFormatLevelForBackupReports : entryKinds[kind].formatLevel;
}

/** Whether a node that reads levels up to `level` can accept the entry. */
export const isReadableAtLevel = (entry: Pick<Entry, 'kind' | 'payload'>, level: number): boolean =>
  getRequiredFormatLevel(entry) <= level;

export const encodeFormatLevel = (level: number): Uint8Array => Uint8Array.of(level);

export function decodeFormatLevel(payload: Uint8Array): number {
  const [level] = payload;
  invariant(
    payload.length === 1 && level !== undefined && level > 0,
    'a format-level entry must contain exactly one level',
  );
  return level;
}

/** A `format-level` entry: its index, and the level that it sets. */
export interface FormatLevelRaise {
  readonly index: LogIndex;
  readonly level: number;
}

/** The format level state that is recovered when a log is opened. */
export interface StoredFormatLevel {
  /** The highest level that is known to be committed. */
  readonly level: number;
  /** The highest level of any entry that this log has ever contained. */
  readonly written: number;
  /** The `format-level` entries in the log, in ascending order. They may be uncommitted. */
  readonly raises: readonly FormatLevelRaise[];
}

/** Tracks the committed format level of a log, and the `format-level` entries (raises) that are not yet committed. */
export class FormatLevelTracker {
  #level: number;
  #highestWritten: number;
  /** The uncommitted raises in the log, in ascending order. */
  #pendingRaises: FormatLevelRaise[];

  constructor({ level, written, raises }: StoredFormatLevel) {
    this.#level = level;
    this.#pendingRaises = [...raises];
    this.#highestWritten = Math.max(level, written, ...raises.map((raise) => raise.level));
  }

  /** The highest committed level. */
  get level(): number {
    return this.#level;
  }
  /**
   * The highest level of any entry that this log has ever contained. Truncation does not lower it, because the disk may
   * still hold the entry.
   */
  get highestWritten(): number {
    return this.#highestWritten;
  }
  get hasPendingRaise(): boolean {
    return this.#pendingRaises.length > 0;
  }

  /** Records an entry that was appended to the log. */
  append(entry: Pick<Entry, 'index' | 'kind' | 'payload'>): void {
    const level = getRequiredFormatLevel(entry);
    this.#highestWritten = Math.max(this.#highestWritten, level);
    if (entry.kind === 'format-level') this.#pendingRaises.push({ index: entry.index, level });
  }

  /** Discards the raises at or above `firstIndex`, whose entries were truncated. */
  truncate(firstIndex: LogIndex): void {
    this.#pendingRaises = this.#pendingRaises.filter(({ index }) => index < firstIndex);
  }

  /** Handles a snapshot that replaced all entries. The level of a snapshot is always committed. */
  installSnapshot(level: number): void {
    this.adopt(level);
    this.#pendingRaises = [];
  }

  /** Records that the cluster has committed `level`. */
  adopt(level: number): void {
    this.#level = Math.max(this.#level, level);
    this.#highestWritten = Math.max(this.#highestWritten, level);
  }

  commitTo(commit: LogIndex): void {
    for (const { index, level } of this.#pendingRaises) if (index <= commit) this.#level = Math.max(this.#level, level);
    this.#pendingRaises = this.#pendingRaises.filter(({ index }) => index > commit);
  }
}
