/**
 * Splits the log into the ranges that archive files cover (rule J1 in docs/protocol.md). The boundaries depend only on
 * the log, so every node computes the same ones:
 *
 *   A range ends before the first entry outside the period (--archive-every) of its first span, or before the block
 *   that would make it too large.
 *
 * The size is that of the stored blocks, so a purge of deleted traces can move a boundary that is set by size.
 *
 * With --archive-keep rules, a range becomes due only after a margin of one more minute of log time
 * (adjacent-blocks.ts).
 */
import { asIndex, type Entry, type LogIndex } from '../raft/types.ts';
import type { ArchiveSettings } from '../store/log/archive-record.ts';

/** A range of log entries that becomes one archive file per retention period. */
export interface ArchiveRange {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly settings: ArchiveSettings;
  /** The range can be written once the log has an entry with this time or a later one. */
  readonly dueAtMs: number;
  /** The last entry of the margin after the range. Equals `last` if there are no retention rules. */
  readonly seenTo: LogIndex;
}

export interface RangeSplitterOptions {
  /** The first entry that is not archived yet. */
  readonly first: LogIndex;
  readonly getSettings: (first: LogIndex) => ArchiveSettings;
  readonly maxRawBytes: number;
  /** Returns the uncompressed size of a block's spans. */
  readonly getRawBytes: (block: Entry) => number;
  /** How much log time must pass after a range with retention rules before it is due. */
  readonly marginMs: number;
}

/** Consumes every entry from `first` on, in order, and collects the ranges that are due. */
export class RangeSplitter {
  readonly #options: RangeSplitterOptions;
  readonly #dueRanges: ArchiveRange[] = [];
  /** Closed ranges whose margin has not elapsed yet, oldest first. */
  readonly #pendingRanges: Omit<ArchiveRange, 'seenTo'>[] = [];
  #firstIndex: LogIndex;
  #nextIndex: LogIndex;
  #settings: ArchiveSettings;
  /** The time of the entry at `#firstIndex`, or null if it has not been added yet. */
  #firstEntryMs: number | null = null;
  /** When the period of the open range ends, or null while it has no spans. */
  #periodEndMs: number | null = null;
  #rawBytes = 0;

  constructor(options: RangeSplitterOptions) {
    this.#options = options;
    this.#firstIndex = options.first;
    this.#nextIndex = options.first;
    this.#settings = options.getSettings(options.first);
  }

  /** The index of the entry that `add` expects next. */
  get nextIndex(): LogIndex {
    return this.#nextIndex;
  }
  /** When the margin of a closed range or the period of the open range ends. Null if no spans await either. */
  get nextDueMs(): number | null {
    return this.#pendingRanges[0]?.dueAtMs ?? this.#periodEndMs;
  }
  /**
   * The log time that the archive is waiting for, or null if there are no entries. Normally this is `nextDueMs`. If
   * the open range has no spans, it is the time after which the margin before that range is no longer needed, and can
   * expire (src/replication/maintenance/archive-lookback.ts).
   */
  get awaitedTimeMs(): number | null {
    const marginEndMs = this.#firstEntryMs === null ? null : this.#firstEntryMs + this.#options.marginMs;
    return this.nextDueMs ?? marginEndMs;
  }
  /** The ranges that are ready to be written, oldest first. */
  get dueRanges(): readonly ArchiveRange[] {
    return this.#dueRanges;
  }

  add(entry: Entry): void {
    const { index, kind, timeMs } = entry;
    const rawBytes = kind === 'block' ? this.#options.getRawBytes(entry) : 0;
    const isPeriodOver = this.#periodEndMs !== null && timeMs >= this.#periodEndMs;
    const isFull = this.#rawBytes > 0 && this.#rawBytes + rawBytes > this.#options.maxRawBytes;
    if (isPeriodOver || isFull) this.#closeRange(index, timeMs);
    this.#promoteDueRanges(index, timeMs);
    this.#firstEntryMs ??= timeMs;
    if (kind === 'block') {
      const { everyMs } = this.#settings;
      this.#periodEndMs ??= (Math.floor(timeMs / everyMs) + 1) * everyMs;
      this.#rawBytes += rawBytes;
    }
    this.#nextIndex = asIndex(index + 1);
  }

  #closeRange(nextIndex: LogIndex, timeMs: number): void {
    const settings = this.#settings;
    const dueAtMs = timeMs + (settings.keep.length > 0 ? this.#options.marginMs : 0);
    this.#pendingRanges.push({ first: this.#firstIndex, last: asIndex(nextIndex - 1), settings, dueAtMs });
    this.#firstIndex = nextIndex;
    this.#firstEntryMs = timeMs;
    this.#settings = this.#options.getSettings(nextIndex);
    this.#periodEndMs = null;
    this.#rawBytes = 0;
  }

  #promoteDueRanges(nextIndex: LogIndex, timeMs: number): void {
    for (let range = this.#pendingRanges[0]; range && range.dueAtMs <= timeMs; range = this.#pendingRanges[0]) {
      this.#pendingRanges.shift();
      this.#dueRanges.push({ ...range, seenTo: range.settings.keep.length > 0 ? asIndex(nextIndex - 1) : range.last });
    }
  }

  /** Drops the due ranges up to `index`. Returns false, and drops nothing, unless one of them ends exactly there. */
  dropRangesThrough(index: LogIndex): boolean {
    const position = this.#dueRanges.findIndex(({ last }) => last === index);
    this.#dueRanges.splice(0, position + 1);
    return position >= 0;
  }
}
