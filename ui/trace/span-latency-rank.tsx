/** Shows how the duration of the selected span ranks among similar calls. */
import { fetchLatencyRank } from '../shared/latency-baseline.ts';
import { debounce, useRequest } from '../shared/use-request.ts';
import type { SpanDetails } from './span-details.ts';
import { spanKindNames } from './span-columns.ts';
import type { TraceState } from './trace-state.ts';
import { getReportedStartNs, getSpanOperation, type Trace } from './trace.ts';

export interface SpanLatencyRankProps {
  readonly state: TraceState;
  readonly trace: Trace;
  readonly span: number;
  readonly details: SpanDetails;
}

export function SpanLatencyRank({ state, trace, span, details }: SpanLatencyRankProps) {
  const { value: rankText } = useRequest(`${state.traceId} ${span}`, async (signal) => {
    await debounce(signal);
    const call = {
      ...getSpanOperation(trace, span),
      kind: spanKindNames[trace.kind[span] ?? 0] ?? '',
      atNs: getReportedStartNs(trace, span),
      durationNs: trace.durationNs[span] ?? 0,
      attributes: details.attributes,
    };
    return fetchLatencyRank(call, signal);
  });
  return rankText === null ? null : <div class="quiet">{rankText}</div>;
}
