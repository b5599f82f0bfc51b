/** Finds the cause of a trace's failure: the deepest failed span, and its error message. */
import { truncateMiddle } from '../format.ts';
import { decodeSpanDetails, type SpanDetails } from './span-details.ts';
import type { SpanColumnTable } from './span-columns.ts';
import { iterateChildren, getEndNs, findMainRoot, noIndex, formatSpanLabel, type Trace } from './trace.ts';

export interface FailureCause {
  readonly span: number;
  /** Empty if the span has no message. */
  readonly reason: string;
  /** Whether the root span failed, rather than only a call below it. */
  readonly isRootFailure: boolean;
}

/** Returns null if no span failed. */
export function findFailureCause(trace: Trace, columns: SpanColumnTable): FailureCause | null {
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
  const rankFailure = (span: number): number =>
    isError[span] === 1 ? 2 : (descendantErrors[span] as number) > 0 ? 1 : 0;
  let deepestFailedSpan = startSpan;
  for (let currentSpan = startSpan; ;) {
    let nextSpan = noIndex;
    for (const child of iterateChildren(trace, currentSpan)) {
      const rankDifference = rankFailure(child) - (nextSpan === noIndex ? 0 : rankFailure(nextSpan));
      if (
        rankDifference > 0 ||
        (rankDifference === 0 && nextSpan !== noIndex && getEndNs(trace, child) > getEndNs(trace, nextSpan))
      )
        nextSpan = child;
    }
    if (nextSpan === noIndex) return deepestFailedSpan;
    if (isError[nextSpan] === 1) deepestFailedSpan = nextSpan;
    currentSpan = nextSpan;
  }
}

/** Returns the exception message, the status message or the error type, in that order of preference. */
export function getFailureReason({ events, statusMessage, attributes }: SpanDetails): string {
  const exceptionAttributes = events.findLast(({ isException }) => isException)?.attributes ?? [];
  const findValue = (list: SpanDetails['attributes'], targetKey: string): string =>
    list.find(({ key }) => key === targetKey)?.value ?? '';
  return (
    findValue(exceptionAttributes, 'exception.message') ||
    statusMessage ||
    findValue(exceptionAttributes, 'exception.type') ||
    findValue(attributes, 'error.type')
  ).trim();
}

/** Database errors can be long. The details panel shows the full text. */
const maxReasonLength = 120;

/** Returns `in quotes Quote: no rate for currency XTS`. */
export function describeFailureCause(trace: Trace, { span, reason }: FailureCause): string {
  const spanLabel = formatSpanLabel(trace, span);
  // The lookbehind matches each run of spaces and dots only from its start, which avoids quadratic time.
  const firstLine = reason.split('\n', 1)[0]?.replace(/(?<![\s.])[\s.]+$/, '') ?? '';
  const shortReason = truncateMiddle(firstLine, maxReasonLength);
  return `in ${spanLabel}${shortReason === '' ? ' (no error message)' : `: ${shortReason}`}`;
}

/** Returns the headline for a trace with a failure. */
export const summarizeFailure = (trace: Trace, failure: FailureCause): string =>
  `${failure.isRootFailure ? 'Failed' : 'A call failed'} ${describeFailureCause(trace, failure)}.`;
