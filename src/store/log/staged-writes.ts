/**
 * A queue of log writes that are not yet on disk. They are written in the order in which they were staged. No write is
 * lost or reordered, even if the log is truncated, extended and truncated again during a flush.
 */
import { invariant } from '../../raft/invariant.ts';
import {
  asIndex,
  type BaseWrite,
  type Entry,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type LogWrite,
} from '../../raft/types.ts';
import { getEntryBytes, getPosition } from './entry.ts';

export const isBaseWrite = (write: LogWrite): write is BaseWrite => 'base' in write;

/** The net effect of several staged writes, applied atomically. */
export interface WriteBatch {
  /** Consecutive entries in ascending order. */
  readonly puts: readonly Entry[];
  /** The new base, or null if it is unchanged. */
  readonly base: LogBase | null;
  /** The position that the batch continues from: the durable end of the log, or a base that replaces the log. */
  readonly previous: LogPosition;
  /** The last entry of the batch, which becomes the end of the log on disk. Any later entries are deleted. */
  readonly position: LogPosition;
  /** The sequence number of the newest write that is at least partly in the batch. */
  readonly sequence: number;
}

export class StagedWrites {
  #writes: LogWrite[] = [];
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#writes.length === 0;
  }

  /** The total size of the staged entries. */
  get bytes(): number {
    return this.#bytes;
  }

  push(write: LogWrite): void {
    const lastSequence = this.#writes.at(-1)?.sequence ?? 0;
    invariant(write.sequence > lastSequence, 'writes must be staged in sequence order');
    this.#writes.push(write);
    if (!isBaseWrite(write)) for (const entry of write.entries) this.#bytes += getEntryBytes(entry);
  }

  /**
   * Dequeues writes up to `maxBytes`, but at least one entry. A write that does not fit is split at an entry boundary.
   * `durableEnd` is the end of the log on disk.
   */
  dequeueBatch(durableEnd: LogPosition, maxBytes: number): WriteBatch {
    let puts: Entry[] = [];
    let base: LogBase | null = null;
    let previous = durableEnd;
    let bytes = 0;
    let sequence = 0;
    for (let [write] = this.#writes; write !== undefined; [write] = this.#writes) {
      if (isBaseWrite(write)) {
        // A batch must have no gaps, so entries that the base replaces go into a separate batch.
        if (write.replacesLog && puts.length > 0) break;
        ({ base, sequence } = write);
        if (write.replacesLog) previous = base.position;
        this.#writes.shift();
        continue;
      }
      const { truncateFrom, entries } = write;
      let entryCount = 0;
      for (const entry of entries) {
        if (bytes + getEntryBytes(entry) > maxBytes && puts.length + entryCount > 0) break;
        bytes += getEntryBytes(entry);
        entryCount += 1;
      }
      if (entryCount === 0) break;
      if (truncateFrom !== null) puts = puts.filter(({ index }) => index < truncateFrom);
      puts.push(...entries.slice(0, entryCount));
      ({ sequence } = write);
      this.#writes.shift();
      if (entryCount === entries.length) continue;
      this.#writes.unshift({ sequence, truncateFrom: null, entries: entries.slice(entryCount) });
      break;
    }
    this.#bytes -= bytes;
    const lastEntry = puts.at(-1);
    return { puts, base, previous, position: lastEntry === undefined ? previous : getPosition(lastEntry), sequence };
  }

  /** Given a log on disk that ends at `lastIndex`, returns the highest index that the staged writes leave unchanged. */
  getLastUnchangedIndex(lastIndex: LogIndex): LogIndex {
    let lastUnchangedIndex: number = lastIndex;
    for (const write of this.#writes) {
      if (!isBaseWrite(write)) lastUnchangedIndex = Math.min(lastUnchangedIndex, (write.truncateFrom ?? Infinity) - 1);
      else if (write.replacesLog) lastUnchangedIndex = write.base.position.index;
    }
    return asIndex(lastUnchangedIndex);
  }
}
