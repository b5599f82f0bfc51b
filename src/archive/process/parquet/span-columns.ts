/**
 * The queryable columns for a batch of spans, as stored in an archive file. They are filled from encoded spans
 * (span-column-decoder.ts) or from a file (stored-spans.ts). `SpanRebuilder` (span-form.ts) reconstructs the encoded
 * spans from them.
 */
import { nsPerUs } from '../../../common/units.ts';
import { AttributeColumn, ListOffsets, ArrowStringColumn } from './string-column.ts';

/** The Parquet names of the string columns, with their fields in `SpanColumns`. */
export const stringColumns = Object.entries({
  TraceId: 'traceId',
  SpanId: 'spanId',
  ParentSpanId: 'parentSpanId',
  TraceState: 'traceState',
  SpanName: 'name',
  SpanKind: 'kind',
  StatusCode: 'statusCode',
  StatusMessage: 'statusMessage',
} as const);

/** The columns with the encoded span (`Exact`), resource and scope. They suffice to restore a log record. */
export const rawColumnNames = ['Exact', 'ResourcePart', 'ScopePart'];

/** The columns that are needed to rebuild an encoded span. */
export const rebuildColumnNames = stringColumns
  .map(([name]) => name)
  .concat('Timestamp', 'StartNanos', 'Duration', 'SpanAttributes', 'Form', rawColumnNames);

/** The longest duration that fits in a signed 64-bit integer. */
const maxDurationNs = 2n ** 63n - 1n;

/** A column of unsigned nanosecond values. */
class TimeColumn {
  valuesNs = new BigUint64Array(256);
  length = 0;

  add(ns: bigint): void {
    if (this.length === this.valuesNs.length) {
      const grownValues = new BigUint64Array(2 * this.length);
      grownValues.set(this.valuesNs);
      this.valuesNs = grownValues;
    }
    this.valuesNs[this.length] = ns;
    this.length += 1;
  }

  clear(): void {
    this.length = 0;
  }

  /** The values in microseconds, because Spark rejects nanoseconds. */
  get micros(): BigInt64Array<ArrayBuffer> {
    return BigInt64Array.from(this.valuesNs.subarray(0, this.length), (ns) => ns / nsPerUs);
  }

  /** The sub-microsecond remainders that `micros` drops. */
  get remainderNanos(): Int32Array<ArrayBuffer> {
    return Int32Array.from(this.valuesNs.subarray(0, this.length), (ns) => Number(ns % nsPerUs));
  }
}

export class SpanColumns {
  readonly traceId = new ArrowStringColumn();
  readonly spanId = new ArrowStringColumn();
  readonly parentSpanId = new ArrowStringColumn();
  readonly traceState = new ArrowStringColumn();
  readonly name = new ArrowStringColumn();
  readonly kind = new ArrowStringColumn();
  readonly statusCode = new ArrowStringColumn();
  readonly statusMessage = new ArrowStringColumn();
  readonly attributes = new AttributeColumn();
  readonly start = new TimeColumn();
  /** In nanoseconds. 0 if the span ends before it starts. */
  readonly duration = new TimeColumn();

  readonly events = new ListOffsets();
  readonly eventTime = new TimeColumn();
  readonly eventName = new ArrowStringColumn();
  readonly eventAttributes = new AttributeColumn();

  readonly links = new ListOffsets();
  readonly linkTraceId = new ArrowStringColumn();
  readonly linkSpanId = new ArrowStringColumn();
  readonly linkTraceState = new ArrowStringColumn();
  readonly linkAttributes = new AttributeColumn();

  get length(): number {
    return this.start.length;
  }

  addTimes(startNs: bigint, endNs: bigint): void {
    this.start.add(startNs);
    const durationNs = endNs > startNs ? endNs - startNs : 0n;
    this.duration.add(durationNs > maxDurationNs ? maxDurationNs : durationNs);
  }

  clear(): void {
    for (const column of Object.values(this) as { clear(): void }[]) column.clear();
  }

  /** Replaces invalid UTF-8 in all client-supplied strings. */
  sanitizeUtf8(): void {
    const textColumns = [this.traceState, this.name, this.statusMessage, this.eventName, this.linkTraceState];
    for (const column of [...textColumns, this.attributes, this.eventAttributes, this.linkAttributes])
      column.sanitizeUtf8();
  }
}
