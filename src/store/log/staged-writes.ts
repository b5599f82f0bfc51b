/**
 * Changes of the log that wait for the disk. They get there in the order of their staging. None is lost or overtaken, even
 * when the log is truncated, grows and is truncated again during a write (bug e9).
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
import { entryHeadBytes, getPosition } from './entry.ts';

export const isBase = (write: LogWrite): write is BaseWrite => 'base' in write;

/** The net effect of some staged writes, applied at once. */
export interface Batch {
  /** Gapless, ascending. */
  readonly puts: readonly Entry[];
  /** The new base record; null: as it is. */
  readonly base: LogBase | null;
  /** Where the batch continues the log on disk: at its durable end, or at a base that replaces the log. */
  readonly below: LogPosition;
  /** The last entry of the batch, and of the log on disk afterwards. Entries behind it are deleted. */
  readonly position: LogPosition;
  readonly sequence: number;
}

const bytesOf = ({ payload }: Entry): number => payload.length + entryHeadBytes;

export class StagedWrites {
  #writes: LogWrite[] = [];
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#writes.length === 0;
  }

  /** Bytes of all entries. */
  get bytes(): number {
    return this.#bytes;
  }

  push(write: LogWrite): void {
    const before = this.#writes.at(-1)?.sequence ?? 0;
    invariant(write.sequence > before, 'writes are staged in the order of their sequence');
    this.#writes.push(write);
    if (!isBase(write)) for (const entry of write.entries) this.#bytes += bytesOf(entry);
  }

  /**
   * Takes writes up to `bytesMax`, but at least one entry. A write that does not fit any more is split between its
   * entries. `durable` is the end of the log on disk.
   */
  takeBatch(durable: LogPosition, bytesMax: number): Batch {
    let puts: Entry[] = [];
    let base: LogBase | null = null;
    let below = durable;
    let bytes = 0;
    let sequence = 0;
    for (let [write] = this.#writes; write !== undefined; [write] = this.#writes) {
      if (isBase(write)) {
        // The entries that the base replaces go into a batch of their own: a batch has no gap.
        if (write.replacesLog && puts.length > 0) break;
        ({ base, sequence } = write);
        if (write.replacesLog) below = base.position;
        this.#writes.shift();
        continue;
      }
      const { truncateFrom, entries } = write;
      let taken = 0;
      for (const entry of entries) {
        if (bytes + bytesOf(entry) > bytesMax && puts.length + taken > 0) break;
        bytes += bytesOf(entry);
        taken += 1;
      }
      if (taken === 0) break;
      if (truncateFrom !== null) puts = puts.filter(({ index }) => index < truncateFrom);
      puts.push(...entries.slice(0, taken));
      ({ sequence } = write);
      this.#writes.shift();
      if (taken === entries.length) continue;
      this.#writes.unshift({ sequence, truncateFrom: null, entries: entries.slice(taken) });
      break;
    }
    this.#bytes -= bytes;
    const last = puts.at(-1);
    return { puts, base, below, position: last === undefined ? below : getPosition(last), sequence };
  }

  /** How far a disk that holds the log up to `end` agrees with it once all these writes are done. */
  agreesUpTo(end: LogIndex): LogIndex {
    let agreed: number = end;
    for (const write of this.#writes) {
      if (!isBase(write)) agreed = Math.min(agreed, (write.truncateFrom ?? Infinity) - 1);
      else if (write.replacesLog) agreed = write.base.position.index;
    }
    return asIndex(agreed);
  }
}
