/**
 * The readable columns of some spans, as a file of the archive has them. They are filled from the bytes of spans
 * (span-reader.ts), or from a file (stored-spans.ts). `rebuildSpan` (span-form.ts) makes the bytes from them again.
 */
import { nsPerUs } from '../../../common/units.ts';
import { AttributeColumn, ListOffsets, TextColumn } from './text-column.ts';

export const kindNames = ['Unspecified', 'Internal', 'Server', 'Client', 'Producer', 'Consumer'];
export const statusNames = ['Unset', 'Ok', 'Error'];

/** The longest duration that a signed number of 64 bits can hold. */
const durationMax = 2n ** 63n - 1n;

/** Times in ns, unsigned. */
class TimeColumn {
  times = new BigUint64Array(256);
  length = 0;

  add(ns: bigint): void {
    if (this.length === this.times.length) {
      const next = new BigUint64Array(2 * this.length);
      next.set(this.times);
      this.times = next;
    }
    this.times[this.length] = ns;
    this.length += 1;
  }

  clear(): void {
    this.length = 0;
  }

  /** Spark refuses nanoseconds. */
  get micros(): BigInt64Array<ArrayBuffer> {
    return BigInt64Array.from(this.times.subarray(0, this.length), (ns) => ns / nsPerUs);
  }

  /** What `micros` lacks. */
  get nanos(): Int32Array<ArrayBuffer> {
    return Int32Array.from(this.times.subarray(0, this.length), (ns) => Number(ns % nsPerUs));
  }
}

export class SpanColumns {
  readonly traceId = new TextColumn();
  readonly spanId = new TextColumn();
  readonly parentSpanId = new TextColumn();
  readonly traceState = new TextColumn();
  readonly name = new TextColumn();
  readonly kind = new TextColumn();
  readonly statusCode = new TextColumn();
  readonly statusMessage = new TextColumn();
  readonly attributes = new AttributeColumn();
  readonly start = new TimeColumn();
  /** In ns. 0 if the span ends before it starts. */
  readonly duration = new TimeColumn();

  readonly events = new ListOffsets();
  readonly eventTime = new TimeColumn();
  readonly eventName = new TextColumn();
  readonly eventAttributes = new AttributeColumn();

  readonly links = new ListOffsets();
  readonly linkTraceId = new TextColumn();
  readonly linkSpanId = new TextColumn();
  readonly linkTraceState = new TextColumn();
  readonly linkAttributes = new AttributeColumn();

  get length(): number {
    return this.start.length;
  }

  addTimes(startNs: bigint, endNs: bigint): void {
    this.start.add(startNs);
    const duration = endNs > startNs ? endNs - startNs : 0n;
    this.duration.add(duration > durationMax ? durationMax : duration);
  }

  clear(): void {
    for (const column of Object.values(this) as { clear(): void }[]) column.clear();
  }

  /** Replaces what is not UTF-8 in all texts that clients choose. */
  makeUtf8(): void {
    const texts = [this.traceState, this.name, this.statusMessage, this.eventName, this.linkTraceState];
    for (const column of [...texts, this.attributes, this.eventAttributes, this.linkAttributes]) column.makeUtf8();
  }
}
