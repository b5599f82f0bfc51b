/** How a span ended. It runs in the server and in browsers, so it uses nothing of Node.js. */
import { statusCode } from './constants.ts';
import type { ReadSpan } from './read-trace.ts';

/** ns. A span that has not ended took no time. */
export const durationOf = ({
  startTimeUnixNano,
  endTimeUnixNano,
}: Pick<ReadSpan, 'startTimeUnixNano' | 'endTimeUnixNano'>): bigint =>
  endTimeUnixNano > startTimeUnixNano ? endTimeUnixNano - startTimeUnixNano : 0n;

export const hasFailed = ({ status }: Pick<ReadSpan, 'status'>): boolean => status.code === statusCode.error;

export type FailedSpan = Pick<ReadSpan, 'status'> & {
  readonly events: readonly Pick<ReadSpan['events'][number], 'name' | 'attributes'>[];
};

/** `card declined (CardDeclined: the bank refused the card)`. The type `Error` says nothing. */
export function whyFailed({ status, events }: FailedSpan): string {
  const exception = events.find(({ name }) => name === 'exception');
  const thrown = ['exception.type', 'exception.message']
    .map((key) => exception?.attributes.find(([name]) => name === key)?.[1])
    .filter((part): part is string => typeof part === 'string' && !['', 'Error', status.message].includes(part))
    .join(': ');
  if (status.message === '') return thrown || 'no message';
  return thrown === '' ? status.message : `${status.message} (${thrown})`;
}
