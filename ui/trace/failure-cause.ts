/** Finds the cause of a trace's failure: the deepest failed span, and its error message. */
import { truncateMiddle } from '../format.ts';
import { decodeSpanDetails, type SpanDetails } from './span-details.ts';
import type { SpanColumns } from './span-columns.ts';
import { iterateChildren, getEndNs, findMainRoot, noIndex, formatSpanLabel, type Trace } from './trace.ts';

export interface FailureCause {
  readonly span: number;
  /** Empty if the span has no message. */
  readonly reason: string;
  /** Whether the root span failed, rather than only a call below it. */
  readonly isRootFailure: boolean;
}

/** Returns null if no span failed. */
export function findFailureCause(trace: Trace, columns: SpanColumns): FailureCause | null {
  const root = findMainRoot(trace);
  const isRootFailure = root !== noIndex && trace.isError[root] === 1;
  const span = findDeepestFailure(trace, isRootFailure ? root : noIndex);
  return span === noIndex ? null : { span, reason: getFailureReason(decodeSpanDetails(columns, span)), isRootFailure };
}

/**
 * Assumes that a span failed because of the last of its children to fail. The descent follows failed children, and
 * passes through successful ones only if no child failed.
 */
function findDeepestFailure(trace: Trace, startSpan: number): number {
  const { isError, descendantErrors } = trace;
  const rank = (span: number): number => (isError[span] === 1 ? 2 : (descendantErrors[span] as number) > 0 ? 1 : 0);
  let deepest = startSpan;
  for (let current = startSpan; ;) {
    let next = noIndex;
    for (const child of iterateChildren(trace, current)) {
      const rankDifference = rank(child) - (next === noIndex ? 0 : rank(next));
      if (
        rankDifference > 0 ||
        (rankDifference === 0 && next !== noIndex && getEndNs(trace, child) > getEndNs(trace, next))
      )
        next = child;
    }
    if (next === noIndex) return deepest;
    if (isError[next] === 1) deepest = next;
    current = next;
  }
}

/** Returns the exception message, the status message or the error type, in that order of preference. */
export function getFailureReason({ events, statusMessage, attributes }: SpanDetails): string {
  const exception = events.findLast(({ name }) => name === 'exception')?.attributes ?? [];
  const findValue = (list: SpanDetails['attributes'], targetKey: string): string =>
    list.find(({ key }) => key === targetKey)?.value ?? '';
  return (
    findValue(exception, 'exception.message') ||
    statusMessage ||
    findValue(exception, 'exception.type') ||
    findValue(attributes, 'error.type')
  ).trim();
}

/** Database errors can be long. The details panel shows the full text. */
const maxReasonLength = 120;

/** Returns `no rate for currency XTS, in quotes Quote`. */
export function describeFailure(trace: Trace, { span, reason }: FailureCause): string {
  const spanLabel = formatSpanLabel(trace, span);
  const line = reason.split('\n', 1)[0]?.replace(/[\s.]+$/, '') ?? '';
  const truncated = truncateMiddle(line, maxReasonLength);
  return truncated === '' ? `${spanLabel} gives no reason` : `${truncated}, in ${spanLabel}`;
}

/** Returns the headline for a trace with a failure. */
export const summarizeFailure = (trace: Trace, failure: FailureCause): string =>
  `${failure.isRootFailure ? 'Failed' : 'A call in it failed'}: ${describeFailure(trace, failure)}.`;
