/**
 * Decides which entries at the end of a log to trust, examining them one at a time from the last entry backward. The
 * log is truncated below a corrupt or missing entry, unless that entry is committed. In that case it becomes a hole,
 * and is repaired from a peer using the hash in the entry above it (rule A4 in docs/protocol.md). Each hole must
 * satisfy these conditions:
 *
 * - The durable tail recorded in the hard state is above the hole, with matching index, term and hash, and the log is
 *   intact from that tail to its end. A log that has lost its durable tail may have reverted to stale entries, to which
 *   the commit index does not apply.
 * - The hole is at or below the hard state's commit index. Its entry was therefore on a majority of disks and is never
 *   truncated.
 * - The nearest intact entries above and below the hole have the same term. The leader of that term had both, and by
 *   the Log Matching Property, a log with the upper entry equals that leader's log up to that entry. The lower entry
 *   therefore cannot be a stale entry that corruption resurrected, even though no hash chain leads to it. At a term
 *   boundary, neither this nor the term of the hole would be certain.
 */
import { asIndex, type Entry, type LogIndex, type LogPosition } from '../../raft/types.ts';

export interface LogHole {
  readonly index: LogIndex;
  /** For example `record is missing`. */
  readonly reason: string;
}

/** The last log position and the commit index that the hard state records. */
export interface DurableTail {
  readonly tail: LogPosition;
  readonly commit: LogIndex;
}

export class VerifiedTail {
  readonly #base: LogPosition;
  readonly #durableTail: DurableTail | null;
  #lastTrustedEntry: Entry | null = null;
  #truncationReason: string | null = null;
  #lowestTrustedEntry: Entry | null = null;
  #lowestSeenIndex: LogIndex | null = null;
  #hasDurableTail = false;
  #holes: LogHole[] = [];
  /**
   * Corrupt or missing entries below the lowest trusted entry. They become holes once an intact entry of the same term
   * is found below them.
   */
  #pendingHoles: LogHole[] = [];
  /** In descending order. */
  #configurations: Entry[] = [];
  #formatLevelEntries: Entry[] = [];
  #trims: Entry[] = [];
  #newestPolicy: Entry | null = null;
  #staleIndexes: LogIndex[] = [];

  constructor(base: LogPosition, durableTail: DurableTail | null) {
    this.#base = base;
    this.#durableTail = durableTail;
  }

  /** The last trusted entry, or null if the log ends at its base. */
  get end(): Entry | null {
    return this.#lastTrustedEntry;
  }
  /** The problem directly after `end` that caused the truncation, or null if the log was not truncated. */
  get reason(): string | null {
    return this.#truncationReason;
  }
  /** In descending order. */
  get holes(): readonly LogHole[] {
    return this.#holes;
  }
  /** The holes that are occupied by an intact but stale entry, which must not be read. */
  get staleIndexes(): readonly LogIndex[] {
    return this.#staleIndexes;
  }

  /** The trusted configuration entries in ascending order. */
  get configurations(): readonly Entry[] {
    return this.#configurations.toReversed();
  }
  /** The trusted entries that raise the format level, in ascending order. */
  get formatLevelEntries(): readonly Entry[] {
    return this.#formatLevelEntries.toReversed();
  }
  /** The trusted trim entries in ascending order. */
  get trims(): readonly Entry[] {
    return this.#trims.toReversed();
  }

  /** The newest trusted `policy` entry. */
  get newestPolicy(): Entry | null {
    return this.#newestPolicy;
  }

  /** Whether the disk lost entries that it had synced. If so, it may also have lost the base record of a trim. */
  get hasLostSyncedEntries(): boolean {
    return this.#durableTail !== null && !this.#hasDurableTail;
  }

  /**
   * Processes the next lower key, with its entry or the reason why the entry is corrupt. Returns false if verification
   * must continue further down: after corruption or a gap, and when pending holes are resolved.
   */
  add(index: LogIndex | null, decoded: Entry | { readonly fault: string }): boolean {
    if (index === null) {
      this.#truncate('log contains an invalid key');
      return false;
    }
    const isContiguous = this.#lowestSeenIndex === null || index === this.#lowestSeenIndex - 1;
    if (!isContiguous) this.#handleGap(index);
    this.#lowestSeenIndex = index;
    if ('fault' in decoded) {
      this.#handleCorruption(index, decoded.fault, `log entry ${index} is corrupt: ${decoded.fault}`);
      return false;
    }
    return this.#addIntactEntry(decoded) && isContiguous;
  }

  #addIntactEntry(entry: Entry): boolean {
    const entryAbove = this.#lowestTrustedEntry;
    if (entryAbove === null) {
      this.#trustEntry(entry);
      return true;
    }
    if (this.#pendingHoles.length > 0) {
      if (entry.term === entryAbove.term) this.#confirmPendingHoles();
      else this.#truncate(describeCorruptBoundary(this.#pendingHoles.at(-1)));
      this.#trustEntry(entry);
      return false;
    }
    if (entryAbove.previousHash === entry.hash) {
      this.#trustEntry(entry);
      return true;
    }
    this.#handleCorruption(
      entry.index,
      `hash chain is broken at entry ${entryAbove.index}`,
      describeBrokenChain(entryAbove, entry),
    );
    if (this.#pendingHoles.length > 0) this.#staleIndexes.push(entry.index);
    else this.#trustEntry(entry);
    return false;
  }

  /** A gap can have more entries than a call can have arguments, so they must not be spread. */
  #confirmPendingHoles(): void {
    for (const hole of this.#pendingHoles.splice(0)) this.#holes.push(hole);
  }

  #trustEntry(entry: Entry): void {
    this.#lastTrustedEntry ??= entry;
    this.#lowestTrustedEntry = entry;
    if (entry.kind === 'configuration') this.#configurations.push(entry);
    if (entry.kind === 'format-level') this.#formatLevelEntries.push(entry);
    if (entry.kind === 'trim') this.#trims.push(entry);
    if (entry.kind === 'policy') this.#newestPolicy ??= entry;
    const tail = this.#durableTail?.tail;
    if (entry.index === tail?.index) this.#hasDurableTail = entry.term === tail.term && entry.hash === tail.hash;
  }

  /** Handles the missing entries between `index` and the lowest index seen so far. */
  #handleGap(index: LogIndex): void {
    const message = `log entry ${index + 1} is missing`;
    if (!this.#hasDurableTail) {
      if (this.#lowestTrustedEntry !== null) this.#truncate(message);
      return;
    }
    for (
      let missingIndex = (this.#lowestSeenIndex ?? 0) - 1;
      missingIndex > index && this.#hasDurableTail;
      missingIndex -= 1
    ) {
      this.#handleCorruption(asIndex(missingIndex), 'record is missing', message);
    }
  }

  #handleCorruption(index: LogIndex, reason: string, message: string): void {
    if (this.#hasDurableTail && index <= (this.#durableTail?.commit ?? 0)) this.#pendingHoles.push({ index, reason });
    else this.#truncate(message);
  }

  /** Discards all entries seen so far, so that the log ends below them. */
  #truncate(message: string): void {
    this.#truncationReason = message;
    this.#lastTrustedEntry = null;
    this.#lowestTrustedEntry = null;
    this.#hasDurableTail = false;
    this.#holes = [];
    this.#pendingHoles = [];
    this.#staleIndexes = [];
    this.#configurations = [];
    this.#formatLevelEntries = [];
    this.#trims = [];
    this.#newestPolicy = null;
  }

  /**
   * Called when no entries remain above the base. The base is known to be intact, so it resolves pending holes like an
   * entry of its term. An entry directly above the base must chain to it.
   */
  finishAtBase(): void {
    const { index, term, hash } = this.#base;
    if (this.#lowestTrustedEntry !== null && (this.#lowestSeenIndex ?? 0) > index + 1) this.#handleGap(index);
    const entryAbove = this.#lowestTrustedEntry;
    if (entryAbove === null) return;
    if (this.#pendingHoles.length > 0) {
      if (term === entryAbove.term) this.#confirmPendingHoles();
      else this.#truncate(describeCorruptBoundary(this.#pendingHoles.at(-1)));
    } else if (
      this.#lowestSeenIndex === index + 1 &&
      entryAbove.index === index + 1 &&
      entryAbove.previousHash !== hash
    ) {
      this.#truncate(describeBrokenChain(entryAbove, this.#base));
    }
  }
}

const describeBrokenChain = (entryAbove: LogPosition, entryBelow: LogPosition): string =>
  `hash chain is broken between log entries ${entryBelow.index} and ${entryAbove.index}`;

const describeCorruptBoundary = (hole: LogHole | undefined): string =>
  `log entry ${hole?.index} is corrupt at a possible term boundary: ${hole?.reason}`;
