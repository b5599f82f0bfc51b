/** Receives the rows of trace-value-task.ts on the main thread, and indexes them by trace. */
import { traceIdBytes } from '../../otlp/constants.ts';
import { hashKey } from '../../store/byte-keys.ts';
import { toDataView } from '../../store/record.ts';
import { findTraceRow, TraceIdSet } from '../tasks/trace-id-set.ts';
import type { TraceValues } from '../vector/trace-values.ts';
import { conflictingTraceValues, listMarker, missingMarker, noTraceValue } from '../vector/vector-constants.ts';
import type { SpanSink } from './span-sink.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import type { StepGrid } from '../time/step-grid.ts';
import { type TraceValueRows, type TraceValueSource, traceValuesTask } from './trace-value-task.ts';

const itemsPerYield = 2_048;

const recentValueCount = 1_024;

/** Stores values with their lengths. Each task copies the pool, so it keeps most repeated values only once. */
class ValuePool {
  readonly #bytes: Uint8Array;
  /** A direct-mapped cache of offsets, by the hash of a value. */
  readonly #recent = new Int32Array(recentValueCount).fill(-1);
  #length = 0;

  constructor(capacityBytes: number) {
    this.#bytes = new Uint8Array(new SharedArrayBuffer(capacityBytes));
  }

  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** A value starts with its length, so none is a prefix of another. */
  hasAt(offset: number, source: Uint8Array, start: number, end: number): boolean {
    for (let index = start; index < end; index += 1)
      if (this.#bytes[offset + index - start] !== source[index]) return false;
    return true;
  }

  /** Returns the offset of the value. */
  add(source: Uint8Array, start: number, end: number): number {
    const slot = hashKey(source, start, end) & (recentValueCount - 1);
    const recent = this.#recent[slot] as number;
    if (recent >= 0 && this.hasAt(recent, source, start, end)) return recent;
    const offset = this.#length;
    for (let index = start; index < end; index += 1) this.#bytes[offset + index - start] = source[index] as number;
    this.#length += end - start;
    return (this.#recent[slot] = offset);
  }
}

/** Receives the spans or log records of a scan. */
export class TraceValueSink implements SpanSink {
  readonly columns: NonNullable<SpanSink['columns']>;
  readonly caveats = new Set<string>();
  readonly #sources: readonly TraceValueSource[];
  readonly #chunks: Uint8Array[] = [];
  /** The traces of the spans that arrived whole. Their values count as conflicting. */
  readonly #wholeIds: Uint8Array[] = [];
  #itemCount = 0;
  #chunkBytes = 0;

  constructor(grid: StepGrid, sources: readonly TraceValueSource[]) {
    const merge = ({ output }: { readonly output: unknown }): [] => {
      const { chunks, rowCount, caveats } = output as TraceValueRows;
      for (const chunk of chunks) {
        this.#chunks.push(chunk);
        this.#chunkBytes += chunk.length;
      }
      this.#itemCount += rowCount;
      for (const caveat of caveats) this.caveats.add(caveat);
      return [];
    };
    this.#sources = sources;
    this.columns = { task: traceValuesTask, params: { grid, sources }, ignoresRepeatedValues: true, merge };
  }

  /** An upper bound on the number of traces. */
  get traceCount(): number {
    return this.#itemCount + this.#wholeIds.length;
  }

  get memoryBytes(): number {
    return this.#chunkBytes + traceIdBytes * this.#wholeIds.length;
  }

  readonly addSpan: SpanVisitor = (_scope, bytes, { traceIdOffset }) => {
    this.#wholeIds.push(new Uint8Array(bytes.subarray(traceIdOffset, traceIdOffset + traceIdBytes)));
  };

  /** Returns the traces that the scan has found, and their values. */
  *collect(): Generator<void, TraceValues & { readonly traceIds: TraceIdSet }, void> {
    const traceIds = new TraceIdSet(this.traceCount);
    const values = yield* this.#index(this.traceCount, (bytes, offset) => traceIds.add(bytes, offset));
    return { ...values, traceIds };
  }

  /** Returns the values of the traces in a set. */
  indexBy(traceIds: TraceIdSet): Generator<void, TraceValues, void> {
    return this.#index(traceIds.size, (bytes, offset) => findTraceRow(traceIds, bytes, offset));
  }

  *#index(
    rowCount: number,
    findRow: (bytes: Uint8Array, offset: number) => number,
  ): Generator<void, TraceValues, void> {
    const pool = new ValuePool(this.#chunkBytes);
    const offsets = this.#sources.map(() => new Int32Array(new SharedArrayBuffer(4 * rowCount)).fill(noTraceValue));
    const mayBeMissing = this.#sources.map(({ kind }) => kind === 'record-attribute');
    for (const chunk of this.#chunks) {
      const view = toDataView(chunk);
      // Each item ends with its step. An unused row has only a negative length, which takes the same space.
      for (let offset = 0; offset < chunk.length; offset += 4) {
        if (view.getInt32(offset, true) < 0) continue;
        const row = findRow(chunk, offset + 4);
        offset += 4 + traceIdBytes;
        for (let position = 0; position < offsets.length; position += 1) {
          const rows = offsets[position] as Int32Array;
          const known = rows[row] ?? conflictingTraceValues;
          const end = offset + 4 + view.getInt32(offset, true);
          const marker = end === offset + 4 ? 0 : chunk[offset + 4];
          if (known !== conflictingTraceValues && !(marker === missingMarker && mayBeMissing[position] === true)) {
            if (marker === listMarker || (known >= 0 && !pool.hasAt(known, chunk, offset, end)))
              rows[row] = conflictingTraceValues;
            else if (known < 0) rows[row] = pool.add(chunk, offset, end);
          }
          offset = end;
        }
      }
      yield;
    }
    for (const [count, id] of this.#wholeIds.entries()) {
      const row = findRow(id, 0);
      if (row >= 0) for (const rows of offsets) rows[row] = conflictingTraceValues;
      if (count % itemsPerYield === 0) yield;
    }
    return { offsets, bytes: pool.bytes };
  }
}
