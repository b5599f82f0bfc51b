/**
 * Associates the buffer of a joined span with its log records. This information is not in the span's bytes, where a
 * client could forge it. A copy of the buffer is an ordinary span.
 */
import { QuorateError } from '../common/errors.ts';
import type { JoinedRecord, JoinedSpan } from '../otlp/logs/record-joiner.ts';
import { readFieldValues } from '../otlp/encoded-fields.ts';
import { traceIdTag } from '../otlp/span-tags.ts';

const recordsByBuffer = new WeakMap<Uint8Array, readonly JoinedRecord[]>();
const unjoinedBuffers = new WeakSet<Uint8Array>();

/** Returns a buffer that holds only the span. */
export function registerJoinedSpan({ span, records }: JoinedSpan): Buffer {
  const bytes = Buffer.from(span.buffer, span.byteOffset, span.length);
  if (records.length === 0) unjoinedBuffers.add(bytes);
  else recordsByBuffer.set(bytes, records);
  return bytes;
}

/** Returns the records in order of time, or undefined if the span has none. */
export const getJoinedRecords = (bytes: Uint8Array): readonly JoinedRecord[] | undefined => recordsByBuffer.get(bytes);

/** Throws `too-large` if the span did not get its records (see `RecordJoiner.join`). */
export function assertRecordsJoined(bytes: Uint8Array): void {
  if (!unjoinedBuffers.has(bytes)) return;
  const traceId = Buffer.concat(readFieldValues(bytes, traceIdTag).slice(-1)).toString('hex');
  throw new QuorateError(
    'too-large',
    `too many spans of trace ${traceId} share a span ID to be tested with their log records: use a time range without this trace, or delete it by ID`,
  );
}
