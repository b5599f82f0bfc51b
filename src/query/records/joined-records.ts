/**
 * Associates the buffer of a joined span with its log records. This information is not in the span's bytes, where a
 * client could forge it. A copy of the buffer is an ordinary span.
 */
import { QuorateError } from '../../common/errors.ts';
import type { JoinedRecord, JoinedSpan } from '../../otlp/logs/record-joiner.ts';
import { readFieldValues } from '../../otlp/encoded-fields.ts';
import { traceIdTag } from '../../otlp/span-tags.ts';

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

/** Receives the trace of a span that did not get its records (see `RecordJoiner.join`), as 32 hex digits. */
export type OmittedRecordsHandler = (traceId: string) => void;

export const describeSharedSpanId = (traceId: string): string =>
  `Too many spans of trace ${traceId} share a span ID, so some were read without their log records: use a time range without this trace, or delete it by ID.`;

/** If the span did not get its records, calls `onOmitted`, which by default throws `too-large`. */
export function assertRecordsJoined(bytes: Uint8Array, onOmitted: OmittedRecordsHandler = rejectOmittedRecords): void {
  if (unjoinedBuffers.has(bytes))
    onOmitted(Buffer.concat(readFieldValues(bytes, traceIdTag).slice(-1)).toString('hex'));
}

/** Calls `onOmitted`, if there is one, for the first span of a trace that did not get its records. */
export function reportOmittedRecords(
  spans: readonly { readonly bytes: Uint8Array }[],
  onOmitted: OmittedRecordsHandler | undefined,
): void {
  const span = onOmitted && spans.find(({ bytes }) => unjoinedBuffers.has(bytes));
  if (span !== undefined) assertRecordsJoined(span.bytes, onOmitted);
}

function rejectOmittedRecords(traceId: string): never {
  throw new QuorateError(
    'too-large',
    `too many spans of trace ${traceId} share a span ID to be tested with their log records: use a time range without this trace, or delete it by ID`,
  );
}
