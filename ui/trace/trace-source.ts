/** Interprets the response headers of a trace. This runs on the page, which keeps the gap parser out of the worker. */
import { parseGapHeaders } from '../../src/common/gap-encoding.ts';
import { hasGap, mergeGaps, selectGaps } from '../../src/common/gaps.ts';
import type { TraceResponses, TraceSource } from './worker-protocol.ts';

export function toTraceSource({ pageHeaders, requestedAtMs }: TraceResponses): TraceSource {
  const headers = new Headers(pageHeaders[0]);
  const gaps = mergeGaps(...pageHeaders.map(parseGapHeaders));
  const warnings = selectGaps(gaps, 'cell-gone', 'cell-unreachable', 'unrecognized').map((gap) =>
    gap.kind === 'unrecognized'
      ? `Spans may be missing: ${gap.item}.`
      : `Cell ${gap.cell} was skipped, and may have more spans.`,
  );
  return {
    node: headers.get('quorate-node') ?? '',
    mode: headers.get('quorate-mode') ?? '',
    isLinearizable: headers.get('quorate-consistency') === 'linearizable',
    askedMs: requestedAtMs,
    hasExpired: hasGap(gaps, 'expired', 'expiry-unknown', 'lost'),
    ...(hasGap(gaps, 'lost') && { hasLostSpans: true }),
    ...(warnings.length > 0 && { warnings }),
    lacksArchive: hasGap(gaps, 'archive-unreachable', 'faulty-file'),
    unsettled: selectGaps(gaps, 'unreplicated')
      .map(({ member }) => member)
      .join(', '),
  };
}
