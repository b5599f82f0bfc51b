/** How slow the selected span is for its kind. */
import { describeSlowness } from '../shared/latency-baseline.ts';
import { useRequest } from '../shared/use-request.ts';
import type { SpanDetails } from './span-details.ts';
import { kinds } from './span-columns.ts';
import type { TraceState } from './state.ts';
import { nameOf, sentNsOf, serviceOf, type Trace } from './trace.ts';

/** People who go through the spans quickly do not read each. */
const waitMs = 200;

export interface SlownessProps {
  readonly state: TraceState;
  readonly trace: Trace;
  readonly span: number;
  readonly details: SpanDetails;
}

export function Slowness({ state, trace, span, details }: SlownessProps) {
  const { value } = useRequest(`${state.traceId} ${span}`, async (stop) => {
    await new Promise((resolve) => setTimeout(resolve, waitMs));
    stop.throwIfAborted();
    const call = {
      service: serviceOf(trace, span),
      name: nameOf(trace, span),
      kind: kinds[trace.kind[span] ?? 0] ?? '',
      atNs: sentNsOf(trace, span),
      durationNs: trace.durationNs[span] ?? 0,
      attributes: details.attributes,
    };
    return describeSlowness(call, stop);
  });
  return value === null ? null : <span class="quiet">, {value}</span>;
}
