/** Encodes each span and log record of an export as it was stored. */
import type { TraceCondition } from '../language/query.ts';
import { getJoinedRecords } from '../records/joined-records.ts';
import type { SpanEncoding } from './span-page.ts';
import { anyRecord, encodeStoredSpan } from './span-records.ts';

export const createOtlpEncoding = (traces: TraceCondition): SpanEncoding => ({
  traces,
  orphans: { traces, measuredRecords: anyRecord },
  includesRecords: true,
  keepsVersions: true,
  amounts: [],
  // The log records that a condition needed would become events of the imported span.
  encode: (scope, bytes, { start, end }) =>
    encodeStoredSpan(scope, bytes.subarray(start, getJoinedRecords(bytes)?.[0]?.start ?? end)),
  encodeOrphan: ({ record }) => encodeStoredSpan(record.origin.scope, record.bytes),
});
