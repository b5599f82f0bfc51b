/** What made a trace fail: the deepest failed span, and the reason that it gives. */
import { truncateMiddle } from '../format.ts';
import { decodeSpanDetails, type SpanDetails } from './span-details.ts';
import type { SpanColumns } from './span-columns.ts';
import { childrenOf, endOf, mainRoot, none, saidOf, type Trace } from './trace.ts';

export interface WhatFailed {
  readonly span: number;
  /** Empty: the span gives none. */
  readonly reason: string;
  /** Whether the trace itself failed, and not only a call in it. */
  readonly isWhole: boolean;
}

/** null: nothing failed. */
export function whatFailed(trace: Trace, columns: SpanColumns): WhatFailed | null {
  const root = mainRoot(trace);
  const isWhole = root !== none && trace.isError[root] === 1;
  const span = deepestFailed(trace, isWhole ? root : none);
  return span === none ? null : { span, reason: reasonOf(decodeSpanDetails(columns, span)), isWhole };
}

/**
 * A call fails last because of the call that failed last in it. So the way down goes through failed calls, and through others
 * only where nothing else leads to a failed one.
 */
function deepestFailed(trace: Trace, start: number): number {
  const { isError, errorsBelow } = trace;
  const rank = (span: number): number => (isError[span] === 1 ? 2 : (errorsBelow[span] as number) > 0 ? 1 : 0);
  let deepest = start;
  for (let at = start; ;) {
    let next = none;
    for (const child of childrenOf(trace, at)) {
      const more = rank(child) - (next === none ? 0 : rank(next));
      if (more > 0 || (more === 0 && next !== none && endOf(trace, child) > endOf(trace, next))) next = child;
    }
    if (next === none) return deepest;
    if (isError[next] === 1) deepest = next;
    at = next;
  }
}

/** What the span says about its failure: its exception, the message of its status, or at least the kind of the error. */
export function reasonOf({ events, statusMessage, attributes }: SpanDetails): string {
  const exception = events.findLast(({ name }) => name === 'exception')?.attributes ?? [];
  const valueOf = (list: SpanDetails['attributes'], wanted: string): string =>
    list.find(({ key }) => key === wanted)?.value ?? '';
  return (
    valueOf(exception, 'exception.message') ||
    statusMessage ||
    valueOf(exception, 'exception.type') ||
    valueOf(attributes, 'error.type')
  ).trim();
}

/** Messages of databases can have many lines. The panel has all of them. */
const charactersMost = 120;

/** `no rate for currency XTS, in quotes Quote` */
export function failureText(trace: Trace, { span, reason }: WhatFailed): string {
  const where = saidOf(trace, span);
  const line = reason.split('\n', 1)[0]?.replace(/[\s.]+$/, '') ?? '';
  const short = truncateMiddle(line, charactersMost);
  return short === '' ? `${where} gives no reason` : `${short}, in ${where}`;
}

/** The first sentence about a trace in which something failed. */
export const failureSentence = (trace: Trace, failed: WhatFailed): string =>
  `${failed.isWhole ? 'Failed' : 'A call in it failed'}: ${failureText(trace, failed)}.`;
