/**
 * The Raft core's view of the log: terms, the last position, and the durable and commit indexes. Payloads are stored
 * elsewhere.
 *
 *   base <= commit <= last,  durable <= last
 *
 * The latest configuration in the log is in effect, whether or not it is committed. If it is truncated, the previous
 * one takes effect again (rule G4 in docs/protocol.md). On a follower, `commit` and the base may be ahead of `durable`,
 * because a majority can commit an entry before this replica has written it.
 */
import { FormatLevelTracker, type StoredFormatLevel } from './format-level.ts';
import { InvariantError, invariant } from './invariant.ts';
import {
  asIndex,
  type Configuration,
  type IndexedConfiguration,
  type Entry,
  type EntryHash,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type LogWrite,
  type Term,
  type TermRun,
} from './types.ts';

/** The number of recent entries whose hash and size are kept, for flow control and for checking the hash chain. */
const maxRecentEntries = 8_192;
/** The size assumed for an entry whose actual size is unknown, for example after a restart. */
const unknownEntryBytes = 64 * 1024;

/** The state of a log at startup, as verified on disk. Every entry up to `last` is durable. */
export interface StoredLog {
  readonly base: LogBase;
  readonly last: LogPosition;
  readonly termRuns: readonly TermRun[];
  readonly commit: LogIndex;
  /** The configurations that may be in effect: a committed one, followed by all later ones in the log. */
  readonly configurations: readonly IndexedConfiguration[];
  readonly formatLevel: StoredFormatLevel;
}

export class RaftLog {
  #base: LogBase;
  #last: LogPosition;
  #commit: LogIndex;
  #durable: LogIndex;
  /** In ascending order of both term and index. The last run extends to `last`. */
  #termRuns: TermRun[];
  /** In ascending order. The first is always committed, even if its index is beyond the end of this log. */
  #configurations: IndexedConfiguration[];
  readonly #decodeConfiguration: (payload: Uint8Array) => Configuration;
  readonly formatLevels: FormatLevelTracker;
  readonly #recentEntries = new Map<LogIndex, { readonly hash: EntryHash; readonly bytes: number }>();
  /** The sequence number of the last queued disk write. */
  #sequence = 0;
  #writes: LogWrite[] = [];
  /**
   * Truncations that are not yet on disk. When an earlier write completes, it must not mark the replacements of the
   * truncated entries as durable.
   */
  #truncations: { readonly sequence: number; readonly from: LogIndex }[] = [];

  constructor(stored: StoredLog & { readonly decodeConfiguration: (payload: Uint8Array) => Configuration }) {
    invariant(stored.configurations.length > 0, 'the stored log must have a configuration at its base');
    this.#configurations = [...stored.configurations];
    this.#decodeConfiguration = stored.decodeConfiguration;
    this.formatLevels = new FormatLevelTracker(stored.formatLevel);
    this.#base = stored.base;
    this.#last = stored.last;
    this.#durable = stored.last.index;
    this.#termRuns = [...stored.termRuns];
    const { position } = stored.base;
    this.#commit = asIndex(Math.max(position.index, Math.min(stored.commit, stored.last.index)));
    this.formatLevels.commitTo(this.#commit);
    this.#recentEntries.set(stored.last.index, { hash: stored.last.hash, bytes: unknownEntryBytes });
    this.#recentEntries.set(position.index, { hash: position.hash, bytes: unknownEntryBytes });
    invariant(this.termAt(this.#last.index) === this.#last.term, 'term runs must extend to the last entry');
  }

  /** The snapshot metadata from which the log starts. The first entry follows it. */
  get base(): LogBase {
    return this.#base;
  }
  get last(): LogPosition {
    return this.#last;
  }
  get commit(): LogIndex {
    return this.#commit;
  }
  get durable(): LogIndex {
    return this.#durable;
  }

  /** The configuration in effect. */
  get configuration(): IndexedConfiguration {
    const newest = this.#configurations.at(-1);
    invariant(newest !== undefined, 'the log must have a configuration');
    return newest;
  }
  /** Returns the configuration that was in effect at `index`, or the oldest known one if `index` precedes it. */
  configurationAsOf(index: LogIndex): IndexedConfiguration {
    const [first] = this.#configurations;
    invariant(first !== undefined, 'the log must have a configuration');
    return this.#configurations.findLast((candidate) => candidate.index <= index) ?? first;
  }
  /** Discards the configurations before the latest one that is both committed and durable. */
  #pruneConfigurations(): void {
    const oldestNeeded = this.configurationAsOf(asIndex(Math.min(this.#commit, this.#durable)));
    this.#configurations.splice(0, this.#configurations.indexOf(oldestNeeded));
  }

  /** Returns the term of the entry at `index`, or undefined outside [base, last]. */
  termAt(index: LogIndex): Term | undefined {
    const base = this.#base.position;
    if (index === base.index) return base.term;
    if (index < base.index || index > this.#last.index) return undefined;
    return this.#termRuns.findLast((run) => run.first <= index)?.term;
  }

  bytesAt(index: LogIndex): number {
    return this.#recentEntries.get(index)?.bytes ?? unknownEntryBytes;
  }

  /** Returns whether the entries above `index` total at least `bytes`. */
  hasBytesAbove(index: LogIndex, bytes: number): boolean {
    let remainingBytes = bytes;
    for (let current = this.#last.index; current > index && remainingBytes > 0; current = asIndex(current - 1))
      remainingBytes -= this.bytesAt(current);
    return remainingBytes <= 0;
  }

  /** Whether a log that ends at `candidate` is at least as up to date as one that ends at `tail` (thesis 3.6.1). */
  static isUpToDate(candidate: { term: Term; index: LogIndex }, tail: { term: Term; index: LogIndex }): boolean {
    return candidate.term > tail.term || (candidate.term === tail.term && candidate.index >= tail.index);
  }

  /**
   * Returns the largest index in [base, index] whose term is at most `term`: the last point at which two logs may
   * match. This is `findConflictByTerm` in etcd/raft.
   */
  lastIndexWithTermAtMost(index: LogIndex, term: Term): LogIndex {
    let candidate = Math.min(index, this.#last.index);
    for (const run of this.#termRuns.toReversed()) {
      if (run.term <= term) break;
      candidate = Math.min(candidate, run.first - 1);
    }
    return asIndex(Math.max(candidate, this.#base.position.index));
  }

  /** Appends entries on the leader. They must follow `last` and continue its hash chain. */
  append(entries: readonly Entry[]): void {
    this.#write(null, entries);
  }

  /**
   * Appends entries on a follower (thesis 3.5). Returns the index up to which this log now matches the leader's, or
   * null if the log has no entry at `previousIndex` with `previousTerm`. Truncates only at an actual conflict, so a
   * delayed append never removes entries.
   */
  tryAppend(previousIndex: LogIndex, previousTerm: Term, entries: readonly Entry[]): LogIndex | null {
    entries.forEach((entry, offset) => {
      invariant(
        entry.index === previousIndex + 1 + offset,
        'appended entries must be contiguous and start right after the previous index',
      );
    });
    const base = this.#base.position;
    // Skip the entries below the base. They are committed, so they match the leader's.
    if (previousIndex < base.index)
      return this.tryAppend(base.index, base.term, entries.slice(base.index - previousIndex));
    if (this.termAt(previousIndex) !== previousTerm) return null;
    const matchIndex = asIndex(previousIndex + entries.length);
    const firstNewOffset = entries.findIndex((entry) => this.termAt(entry.index) !== entry.term);
    if (firstNewOffset >= 0) {
      const newEntries = entries.slice(firstNewOffset);
      const from = asIndex(previousIndex + 1 + firstNewOffset);
      this.#write(from <= this.#last.index ? from : null, newEntries);
    }
    return matchIndex;
  }

  #write(truncateFrom: LogIndex | null, entries: readonly Entry[]): void {
    this.#sequence += 1;
    if (truncateFrom !== null) this.#truncate(truncateFrom);
    for (const entry of entries) this.#push(entry);
    this.#writes.push({ sequence: this.#sequence, truncateFrom, entries });
  }

  #truncate(from: LogIndex): void {
    if (from <= this.#commit) throw new InvariantError(`committed entry ${from} conflicts with the leader's log`);
    for (let index = from; index <= this.#last.index; index = asIndex(index + 1)) this.#recentEntries.delete(index);
    while ((this.#termRuns.at(-1)?.first ?? 0) >= from) this.#termRuns.pop();
    this.#durable = asIndex(Math.min(this.#durable, from - 1));
    // Always keep the first configuration. It is committed, even if its index is beyond the end of this log.
    while (this.#configurations.length > 1 && this.configuration.index >= from) this.#configurations.pop();
    this.formatLevels.truncate(from);
    this.#truncations.push({ sequence: this.#sequence, from });
    const index = asIndex(from - 1);
    const base = this.#base.position;
    const term = index === base.index ? base.term : this.#termRuns.at(-1)?.term;
    invariant(term !== undefined, `term not found for entry ${index}, which precedes the truncation point`);
    // The hash of an entry from before a restart may be unknown. In that case `#push` skips the chain check for the
    // next entry.
    this.#last = { index, term, hash: this.#recentEntries.get(index)?.hash ?? ('' as EntryHash) };
  }

  #push(entry: Entry): void {
    invariant(entry.index === this.#last.index + 1, `entry ${entry.index} does not follow entry ${this.#last.index}`);
    invariant(
      entry.term >= this.#last.term,
      `term ${entry.term} of entry ${entry.index} is lower than the previous entry's term`,
    );
    if (this.#last.hash !== '' && entry.previousHash !== this.#last.hash) {
      throw new InvariantError(
        `logs have diverged: entry ${entry.index} does not chain to local entry ${this.#last.index}`,
      );
    }
    if (entry.term !== this.#last.term || this.#termRuns.length === 0)
      this.#termRuns.push({ term: entry.term, first: entry.index });
    this.#recentEntries.set(entry.index, { hash: entry.hash, bytes: entry.payload.length });
    this.#recentEntries.delete(asIndex(Math.max(0, entry.index - maxRecentEntries)));
    this.#last = { index: entry.index, term: entry.term, hash: entry.hash };
    this.formatLevels.append(entry);
    if (entry.kind === 'configuration' && entry.index > this.configuration.index)
      this.#configurations.push({ index: entry.index, configuration: this.#decodeConfiguration(entry.payload) });
  }

  /**
   * Applies a committed trim (rule E1). Entries up to the new base that are not yet on disk are written before the base
   * is. Does nothing if `base` is not newer than the current base.
   */
  trimTo(base: LogBase): void {
    const { index, term, hash } = base.position;
    if (index <= this.#base.position.index) return;
    invariant(index <= this.#commit, `cannot trim uncommitted entry ${index}`);
    const localHash = this.#recentEntries.get(index)?.hash ?? hash;
    if (this.termAt(index) !== term || localHash !== hash)
      throw new InvariantError(`logs have diverged: local entry ${index} does not match the cluster's trim point`);
    this.#termRuns =
      index === this.#last.index
        ? []
        : this.#termRuns.filter((_, runIndex) => (this.#termRuns[runIndex + 1]?.first ?? Infinity) > index + 1);
    this.#setBase(base, false);
  }

  /**
   * Replaces the log with the leader's snapshot. The log either ends before `base` or has a conflicting entry there.
   * Everything in the snapshot is committed. Uncommitted entries are discarded, along with their configurations.
   */
  installSnapshot(base: LogBase): void {
    const { position, configuration, configurationIndex, formatLevel } = base;
    invariant(position.index > this.#commit, `a base at index ${position.index} would roll back committed entries`);
    this.#last = position;
    this.#commit = position.index;
    this.#termRuns = [];
    this.#recentEntries.clear();
    // Nothing is durable until the base is written, even if an earlier write completes.
    this.#durable = asIndex(0);
    this.#truncations.push({ sequence: this.#sequence + 1, from: asIndex(1) });
    // The first configuration is committed, even if its index was beyond the end of this log.
    const [committed] = this.#configurations;
    const isNewerThanBase = committed !== undefined && committed.index > configurationIndex;
    this.#configurations = [isNewerThanBase ? committed : { index: configurationIndex, configuration }];
    this.formatLevels.installSnapshot(formatLevel);
    this.#setBase(base, true);
  }

  #setBase(base: LogBase, replacesLog: boolean): void {
    this.#base = base;
    const { index, hash } = base.position;
    for (const cachedIndex of this.#recentEntries.keys())
      if (cachedIndex < index) this.#recentEntries.delete(cachedIndex);
    this.#recentEntries.set(index, { hash, bytes: 0 });
    this.#sequence += 1;
    this.#writes.push({ sequence: this.#sequence, base, replacesLog });
  }

  /** Advances the commit index. Never lowers it. */
  commitTo(index: LogIndex): void {
    invariant(
      index <= this.#last.index,
      `commit index ${index} is beyond the last log index ${this.#last.index}: the log may have been truncated or lost`,
    );
    if (index <= this.#commit) return;
    this.#commit = index;
    this.formatLevels.commitTo(index);
    this.#pruneConfigurations();
  }

  /** Returns the disk writes that have been queued since the last call. */
  takeWrites(): readonly LogWrite[] {
    const writes = this.#writes;
    this.#writes = [];
    return writes;
  }

  /** Records that, as of write `sequence`, the log is on disk up to `index` and the hard state records that tail. */
  markDurable(index: LogIndex, sequence: number): void {
    this.#truncations = this.#truncations.filter((truncation) => truncation.sequence > sequence);
    const truncationBounds = this.#truncations.map((truncation) => truncation.from - 1);
    const durable = Math.min(index, this.#last.index, ...truncationBounds);
    if (durable > this.#durable) this.#durable = asIndex(durable);
    this.#pruneConfigurations();
  }
}
