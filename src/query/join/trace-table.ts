/**
 * The build side of a join: a growing set of trace IDs, each with the first and last start of its selected spans. Its
 * reservation in the memory budget also covers the state that the join derives from it.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { createMemoryBusyError, type MemoryReservation, type QueryMemory } from '../budget/memory-budget.ts';
import { findTraceRow, TraceIdSet } from '../tasks/trace-id-set.ts';
import { allTime, intersectTimeRanges, type TimeRangeNs } from '../time/time-range.ts';
import type { RowVisitor, TraceBatch, TraceSink } from './join-source.ts';

export const rowsPerYield = 1_024;
/** Bounds the error of a time, or of a difference of times, that has been computed with doubles. */
export const roundingErrorNs = 8_192;
/** The table and one subset of it, two times, and lists of rows. */
const baseBytesPerRow = 84;
const minCapacity = 256;

export class TraceTable implements TraceSink {
  readonly maxSize: number;
  ids = new TraceIdSet(0);
  /** Whether a trace has been dropped. */
  isFull = false;
  /** The latest time of a dropped trace. */
  #droppedNs = 0;
  #timesNs = new Float64Array(0);
  readonly #bytesPerRow: number;
  readonly #reservation: MemoryReservation;

  constructor(memory: QueryMemory, maxSize: number, extraBytesPerRow = 0) {
    this.#bytesPerRow = baseBytesPerRow + extraBytesPerRow;
    this.maxSize = Math.floor(Math.min(maxSize, memory.tableBytesMax / this.#bytesPerRow));
    this.#reservation = memory.reserve();
  }

  get size(): number {
    return this.ids.size;
  }

  /** Raises the time down to which a search is complete above the spans of the dropped traces. */
  includeDropped(searchedToNs: bigint): bigint {
    const droppedToNs = BigInt(this.#droppedNs + roundingErrorNs);
    return droppedToNs > searchedToNs ? droppedToNs : searchedToNs;
  }

  /** Throws `overloaded` if other queries have taken the memory. */
  *add({ ids, timesNs }: TraceBatch): Generator<void, void, void> {
    for (let trace = 0; trace * traceIdBytes < ids.length; trace += 1) {
      const { size } = this;
      if (2 * size === this.#timesNs.length && size < this.maxSize) yield* this.#grow();
      const row = this.ids.add(ids, trace * traceIdBytes);
      const firstNs = timesNs[2 * trace] ?? 0;
      const lastNs = timesNs[2 * trace + 1] ?? 0;
      if (row < 0) {
        this.isFull = true;
        this.#droppedNs = Math.max(this.#droppedNs, lastNs);
      } else {
        if (row === size || firstNs < (this.#timesNs[2 * row] as number)) this.#timesNs[2 * row] = firstNs;
        if (lastNs > this.#getLastNs(row)) this.#timesNs[2 * row + 1] = lastNs;
      }
      if (trace % rowsPerYield === 0) yield;
    }
  }

  *#grow(): Generator<void, void, void> {
    const capacity = Math.min(this.maxSize, Math.max(minCapacity, 2 * this.size));
    if (!this.#reservation.tryResize(capacity * this.#bytesPerRow)) throw createMemoryBusyError();
    const timesNs = new Float64Array(2 * capacity);
    timesNs.set(this.#timesNs);
    const ids = new TraceIdSet(capacity);
    for (let row = 0; row < this.size; row += 1) {
      ids.addDistinct(this.ids, row);
      if (row % rowsPerYield === 0) yield;
    }
    this.ids = ids;
    this.#timesNs = timesNs;
  }

  #getLastNs(row: number): number {
    return this.#timesNs[2 * row + 1] as number;
  }

  toBatch(): TraceBatch {
    return { ids: listTraceIds(this.ids), timesNs: this.#timesNs.subarray(0, 2 * this.size) };
  }

  /** Tests all rows, or only those `among` some. */
  *selectRows(isSelected: (row: number) => boolean, among?: Uint32Array): Generator<void, Uint32Array, void> {
    const rows = new Uint32Array(among?.length ?? this.size);
    let count = 0;
    for (let position = 0; position < rows.length; position += 1) {
      const row = among === undefined ? position : (among[position] as number);
      if (isSelected(row)) rows[(count += 1) - 1] = row;
      if (position % (4 * rowsPerYield) === 0) yield;
    }
    return rows.subarray(0, count);
  }

  /** If `rows` is ascending, the row of a trace in the result is its position there. */
  *selectIds(rows: Uint32Array): Generator<void, TraceIdSet, void> {
    if (rows.length === this.size) return this.ids;
    const subset = new TraceIdSet(rows.length);
    for (let position = 0; position < rows.length; position += 1) {
      subset.addDistinct(this.ids, rows[position] as number);
      if (position % rowsPerYield === 0) yield;
    }
    return subset;
  }

  /** Returns a range that includes the times of the rows, of which there must be at least one. */
  getTimeRange(rows: ArrayLike<number>): TimeRangeNs {
    let [firstNs, lastNs] = [Infinity, 0];
    for (let position = 0; position < rows.length; position += 1) {
      firstNs = Math.min(firstNs, this.#timesNs[2 * (rows[position] as number)] as number);
      lastNs = Math.max(lastNs, this.#getLastNs(rows[position] as number));
    }
    const range = { fromNs: BigInt(firstNs - roundingErrorNs), toNs: BigInt(lastNs + roundingErrorNs) };
    return intersectTimeRanges(range, allTime);
  }

  /** A bottom-up merge sort, because the built-in sort cannot yield. It overwrites its argument. */
  *sortNewestFirst(rows: Uint32Array): Generator<void, Uint32Array, void> {
    let [source, target]: [Uint32Array, Uint32Array] = [rows, new Uint32Array(rows.length)];
    const getNs = (position: number): number => this.#getLastNs(source[position] as number);
    for (let width = 1; width < rows.length; width *= 2) {
      for (let start = 0; start < rows.length; start += 2 * width) {
        const middle = Math.min(start + width, rows.length);
        const end = Math.min(middle + width, rows.length);
        for (let next = start, left = start, right = middle; next < end; next += 1) {
          const takesLeft = right === end || (left < middle && getNs(left) >= getNs(right));
          target[next] = source[(takesLeft ? (left += 1) : (right += 1)) - 1] as number;
          if (next % (8 * rowsPerYield) === 0) yield;
        }
      }
      [source, target] = [target, source];
    }
    return source;
  }

  release(): void {
    this.#reservation.release();
  }
}

export const listTraceIds = ({ ids, size }: TraceIdSet): Uint8Array => ids.subarray(0, size * traceIdBytes);

export function* toTraceIdSet(ids: Uint8Array): Generator<void, TraceIdSet, void> {
  const set = new TraceIdSet(ids.length / traceIdBytes);
  for (let trace = 0; trace * traceIdBytes < ids.length; trace += 1) {
    set.add(ids, trace * traceIdBytes);
    if (trace % rowsPerYield === 0) yield;
  }
  return set;
}

/** Returns a sink that reports the row of each trace that is in `set`. */
export const createRowSink = (set: TraceIdSet, visit: RowVisitor): TraceSink => ({
  byRow: { set, visit },
  isFull: false,
  maxSize: set.size,
  *add({ ids, timesNs }) {
    for (let trace = 0; trace * traceIdBytes < ids.length; trace += 1) {
      const row = findTraceRow(set, ids, trace * traceIdBytes);
      if (row >= 0) visit(row, timesNs[2 * trace] ?? 0, timesNs[2 * trace + 1] ?? 0);
      if (trace % rowsPerYield === 0) yield;
    }
  },
});
