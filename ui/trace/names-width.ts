/** Estimates how wide the waterfall's name column must be, so that no name is cut off. */
import { formatCall, getServiceName, type Trace } from './trace.ts';

/** An average for the UI font. Measuring every name would delay the first paint. */
const characterWidthPx = 7.5;
const indentPx = 12;
/** The padding, the expander and the error mark. */
const decorationPx = 70;
const maxExaminedSpans = 500;

export function estimateNamesWidthPx(trace: Trace): number {
  const widths = Array.from(trace.order.subarray(0, maxExaminedSpans), (span) => {
    const length = getServiceName(trace, span).length + formatCall(trace, span).length;
    return (trace.depth[span] as number) * indentPx + length * characterWidthPx;
  });
  return decorationPx + Math.max(0, ...widths);
}
