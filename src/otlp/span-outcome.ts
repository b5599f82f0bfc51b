/** The duration and failure status of a span. Shared with the web UI, so it must not use Node.js APIs. */
import { statusCode } from './constants.ts';
import type { DecodedEvent, DecodedSpan } from './read-trace.ts';

/** Returns 0 for a span that has not ended. */
export const computeDurationNs = ({
  startTimeUnixNano,
  endTimeUnixNano,
}: Pick<DecodedSpan, 'startTimeUnixNano' | 'endTimeUnixNano'>): bigint =>
  endTimeUnixNano > startTimeUnixNano ? endTimeUnixNano - startTimeUnixNano : 0n;

export const hasFailed = ({ status }: Pick<DecodedSpan, 'status'>): boolean => status.code === statusCode.error;

/**
 * Whether an event reports an exception. Log records use names such as `http.server.request.exception`, and any other
 * event can carry an exception in its attributes.
 */
export const isExceptionEvent = ({ name, attributes }: Pick<DecodedEvent, 'name' | 'attributes'>): boolean =>
  name === 'exception' || name.endsWith('.exception') || attributes.some(([key]) => exceptionKeys.includes(key));

const exceptionKeys = ['exception.type', 'exception.message'];

export type SpanOutcomeFields = Pick<DecodedSpan, 'status'> & {
  readonly events: readonly Pick<DecodedEvent, 'name' | 'attributes'>[];
};

/**
 * Summarizes a failure from the status message and exception event, for example
 * `card declined (CardDeclined: the bank refused the card)`. The generic exception type `Error` is omitted.
 */
export function describeFailure({ status, events }: SpanOutcomeFields): string {
  const exception = events.find(isExceptionEvent);
  const exceptionSummary = exception === undefined ? '' : describeException(exception, ['Error', status.message]);
  if (status.message === '') return exceptionSummary || 'no message';
  return exceptionSummary === '' ? status.message : `${status.message} (${exceptionSummary})`;
}

/** Returns `type: message`, without the parts that are missing or in `omittedParts`. */
export const describeException = (
  { attributes }: Pick<DecodedEvent, 'attributes'>,
  omittedParts: readonly string[],
): string =>
  exceptionKeys
    .map((key) => attributes.find(([name]) => name === key)?.[1])
    .filter((part): part is string => typeof part === 'string' && part !== '' && !omittedParts.includes(part))
    .join(': ');
