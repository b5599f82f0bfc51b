/** The duration and failure status of a span. Shared with the web UI, so it must not use Node.js APIs. */
import { statusCode } from './constants.ts';
import type { DecodedSpan } from './read-trace.ts';

/** Returns 0 for a span that has not ended. */
export const computeDurationNs = ({
  startTimeUnixNano,
  endTimeUnixNano,
}: Pick<DecodedSpan, 'startTimeUnixNano' | 'endTimeUnixNano'>): bigint =>
  endTimeUnixNano > startTimeUnixNano ? endTimeUnixNano - startTimeUnixNano : 0n;

export const hasFailed = ({ status }: Pick<DecodedSpan, 'status'>): boolean => status.code === statusCode.error;

export type FailedSpan = Pick<DecodedSpan, 'status'> & {
  readonly events: readonly Pick<DecodedSpan['events'][number], 'name' | 'attributes'>[];
};

/**
 * Summarizes a failure from the status message and exception event, for example
 * `card declined (CardDeclined: the bank refused the card)`. The generic exception type `Error` is omitted.
 */
export function describeFailure({ status, events }: FailedSpan): string {
  const exception = events.find(({ name }) => name === 'exception');
  const exceptionSummary = ['exception.type', 'exception.message']
    .map((key) => exception?.attributes.find(([name]) => name === key)?.[1])
    .filter((part): part is string => typeof part === 'string' && !['', 'Error', status.message].includes(part))
    .join(': ');
  if (status.message === '') return exceptionSummary || 'no message';
  return exceptionSummary === '' ? status.message : `${status.message} (${exceptionSummary})`;
}
