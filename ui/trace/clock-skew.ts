/**
 * Clock skew adjustment. A call between services cannot start before its parent, and a synchronous call cannot end
 * after its client span. A call that violates either rule is centered in its parent, because the network latency is
 * unknown. The call's descendants are shifted by the same amount.
 */
import { isClient, isConsumer } from './span-columns.ts';
import { shiftSpans, noIndex, type Trace } from './trace.ts';

export function adjustClockSkew(trace: Trace): Trace {
  const { order, parent, service, kind, startNs, durationNs } = trace;
  const shiftNs = new Float64Array(trace.count);
  for (const span of order) {
    const parentSpan = parent[span] as number;
    if (parentSpan === noIndex || trace.isPlaceholder[parentSpan] === 1) continue;
    const inheritedNs = shiftNs[parentSpan] as number;
    /** The span fits inside its parent if its start offset is between 0 and the slack. */
    const startOffsetNs = (startNs[span] as number) - (startNs[parentSpan] as number);
    const slackNs = (durationNs[parentSpan] as number) - (durationNs[span] as number);
    // The parent did not wait for a span that is longer than itself, or for a message consumer.
    const isSynchronous = slackNs >= 0 && !isConsumer(kind[span] as number);
    const endsAfterParent = isSynchronous && isClient(kind[parentSpan] as number) && startOffsetNs > slackNs;
    const isSkewed = service[span] !== service[parentSpan] && (startOffsetNs < 0 || endsAfterParent);
    // Assume that the request and the response each took half of the slack.
    shiftNs[span] = isSkewed ? inheritedNs - startOffsetNs + (isSynchronous ? slackNs / 2 : 0) : inheritedNs;
  }
  return shiftNs.every((ns) => ns === 0) ? trace : shiftSpans(trace, shiftNs);
}

/** Restores the timestamps that the senders reported. */
export const undoSkewAdjustment = (trace: Trace): Trace =>
  shiftSpans(
    trace,
    trace.adjustmentNs.map((ns) => -ns),
  );

interface SkewSummary {
  /** Number of calls that did not fit inside their parents, excluding descendants that moved with them. */
  readonly callCount: number;
  /** The largest adjustment. */
  readonly maxNs: number;
}

/** Summarizes the adjustments made by `adjustClockSkew`. */
export function summarizeSkew({ parent, adjustmentNs }: Trace): SkewSummary {
  let callCount = 0;
  let maxNs = 0;
  for (const [span, ns] of adjustmentNs.entries()) {
    const shiftNs = Math.abs(ns - (adjustmentNs[parent[span] as number] ?? 0));
    if (shiftNs > 0) callCount += 1;
    maxNs = Math.max(maxNs, shiftNs);
  }
  return { callCount, maxNs };
}
