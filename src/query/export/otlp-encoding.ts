/** Encodes each span of an export as it was stored, as one entry of `resource_spans`. */
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';
import { getJoinedRecords } from '../records/joined-records.ts';
import type { TraceCondition } from '../language/query.ts';
import type { SpanEncoding } from './span-page.ts';

export const createOtlpEncoding = (traces: TraceCondition): SpanEncoding => ({
  traces,
  omitsRecords: true,
  keepsVersions: true,
  amounts: [],
  encode(scope, bytes, { start, end }) {
    // The log records that a condition needed would become events of the imported span.
    const span = bytes.subarray(start, getJoinedRecords(bytes)?.[0]?.start ?? end);
    return { content: encodeResourceSpans(scope, [span]), rows: 1, warnings: [], notes: [] };
  },
});
