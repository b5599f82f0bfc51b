/**
 * Decides which entries at the end of a log to trust. It takes them one by one, from the last one downwards. The log
 * ends below the first fault, unless the fault lies among committed entries. Then it is a hole: the entry is repaired
 * from another node, by the hash that the entry above it names (rule A4). Must hold for each hole:
 *
 * - The tail that the hard state promised stands above the hole, with the same index, term and hash, and there is no
 *   fault from that tail to the end. A log that lost its promise may have fallen back to replaced entries, and the
 *   commit index says nothing about those.
 * - The hole is at or below the commit index of that hard state. So its entry was on a majority of disks, and is never
 *   truncated.
 * - The next intact entries above and below the hole have the same term. The leader of that term had both, and a log
 *   with the upper entry equals that leader's log up to there. So the lower entry is no replaced one that damage
 *   brought back, although no hash chain leads to it. At the edge of a term this would not be certain, nor would the
 *   term of the hole.
 */
import type { Entry, LogIndex, LogPosition } from '../../raft/types.ts';
import { asIndex } from '../../raft/types.ts';

export interface Hole {
  readonly index: LogIndex;
  /** What is wrong there: `it is missing`. */
  readonly reason: string;
}

/** What the hard state says of the log beside it. */
export interface LogPromise {
  readonly tail: LogPosition;
  readonly commit: LogIndex;
}

export class VerifiedTail {
  readonly #base: LogPosition;
  readonly #promise: LogPromise | null;
  #end: Entry | null = null;
  #reason: string | null = null;
  /** The lowest trusted entry. */
  #above: Entry | null = null;
  /** The lowest index that was looked at. */
  #lowest: LogIndex | null = null;
  #holdsPromise = false;
  #holes: Hole[] = [];
  /** Faults below `above`. They become holes once an intact entry of the same term is found below them. */
  #open: Hole[] = [];
  /** Highest first. */
  #configurations: Entry[] = [];
  #raises: Entry[] = [];
  #trims: Entry[] = [];
  /** Indices where an intact entry stands that does not belong there. */
  #strangers: LogIndex[] = [];

  constructor(base: LogPosition, promise: LogPromise | null) {
    this.#base = base;
    this.#promise = promise;
  }

  /** The last entry of the log; null when that is the base. */
  get end(): Entry | null {
    return this.#end;
  }
  /** Why the log was cut: what is wrong right behind its end; null when nothing is. */
  get reason(): string | null {
    return this.#reason;
  }
  /** Highest first. */
  get holes(): readonly Hole[] {
    return this.#holes;
  }
  /** Holes where an intact entry stands that does not belong there. It must not be read. */
  get strangers(): readonly LogIndex[] {
    return this.#strangers;
  }

  /** The trusted configuration entries, lowest first. */
  get configurations(): readonly Entry[] {
    return this.#configurations.toReversed();
  }
  /** The trusted entries that raise the format level, lowest first. */
  get raises(): readonly Entry[] {
    return this.#raises.toReversed();
  }
  /** The trusted trim entries, lowest first. */
  get trims(): readonly Entry[] {
    return this.#trims.toReversed();
  }

  /** Whether the disk lost entries that it had synced. It may then have lost the base record of a trim as well. */
  get lostSyncedEntries(): boolean {
    return this.#promise !== null && !this.#holdsPromise;
  }

  /** Takes the next key downwards, with its entry or fault. Returns false at a fault, and when faults became holes. */
  take(index: LogIndex | null, found: Entry | { readonly fault: string }): boolean {
    if (index === null) {
      this.#cut('a key of the log is damaged');
      return false;
    }
    const isNext = this.#lowest === null || index === this.#lowest - 1;
    if (!isNext) this.#missing(index);
    this.#lowest = index;
    if ('fault' in found) {
      this.#fault(index, found.fault, `entry ${index} of the log is damaged: ${found.fault}`);
      return false;
    }
    return this.#takeWhole(found) && isNext;
  }

  #takeWhole(entry: Entry): boolean {
    const above = this.#above;
    if (above === null) {
      this.#believe(entry);
      return true;
    }
    if (this.#open.length > 0) {
      if (entry.term === above.term) this.#holes.push(...this.#open.splice(0));
      else this.#cut(faultSentence(this.#open.at(-1)));
      this.#believe(entry);
      return false;
    }
    if (above.previousHash === entry.hash) {
      this.#believe(entry);
      return true;
    }
    this.#fault(entry.index, `entry ${above.index} does not follow it`, chainSentence(above, entry));
    if (this.#open.length > 0) this.#strangers.push(entry.index);
    else this.#believe(entry);
    return false;
  }

  #believe(entry: Entry): void {
    this.#end ??= entry;
    this.#above = entry;
    if (entry.kind === 'configuration') this.#configurations.push(entry);
    if (entry.kind === 'format-level') this.#raises.push(entry);
    if (entry.kind === 'trim') this.#trims.push(entry);
    const tail = this.#promise?.tail;
    if (entry.index === tail?.index) this.#holdsPromise = entry.term === tail.term && entry.hash === tail.hash;
  }

  /** The entries between `index` and `lowest` are missing. */
  #missing(index: LogIndex): void {
    const missing = `entry ${index + 1} of the log is missing`;
    if (!this.#holdsPromise) {
      if (this.#above !== null) this.#cut(missing);
      return;
    }
    for (let at = (this.#lowest ?? 0) - 1; at > index && this.#holdsPromise; at -= 1) {
      this.#fault(asIndex(at), 'it is missing', missing);
    }
  }

  #fault(index: LogIndex, reason: string, message: string): void {
    if (this.#holdsPromise && index <= (this.#promise?.commit ?? 0)) this.#open.push({ index, reason });
    else this.#cut(message);
  }

  /** Ends the log below the entries seen so far. */
  #cut(message: string): void {
    this.#reason = message;
    this.#end = null;
    this.#above = null;
    this.#holdsPromise = false;
    this.#holes = [];
    this.#open = [];
    this.#strangers = [];
    this.#configurations = [];
    this.#raises = [];
    this.#trims = [];
  }

  /**
   * No entry is left above the base. The base is known to be intact, so it decides open faults like an entry of its
   * term. An entry right above the base must chain to it.
   */
  reachedBase(): void {
    const { index, term, hash } = this.#base;
    if (this.#above !== null && (this.#lowest ?? 0) > index + 1) this.#missing(index);
    const above = this.#above;
    if (above === null) return;
    if (this.#open.length > 0) {
      if (term === above.term) this.#holes.push(...this.#open.splice(0));
      else this.#cut(faultSentence(this.#open.at(-1)));
    } else if (this.#lowest === index + 1 && above.index === index + 1 && above.previousHash !== hash) {
      this.#cut(chainSentence(above, this.#base));
    }
  }
}

const chainSentence = (above: LogPosition, below: LogPosition): string =>
  `entry ${above.index} of the log does not follow entry ${below.index}: the hash chain is broken`;

const faultSentence = (hole: Hole | undefined): string =>
  `entry ${hole?.index} of the log is damaged, where a term may begin: ${hole?.reason}`;
