/** The `<trace-id>` argument of the `quorate trace` commands, and the flag that replaces it with a list. */
import { createFileSetting } from '../../../config/flag-values.ts';
import { extractTraceId, invalidTraceIdMessage } from '../../../otlp/trace-id.ts';
import { CommandError } from '../../command.ts';

export const traceIdArgs = { 'trace-id': 'Trace ID, as a hex string, a UUID, an X-Ray ID or a traceparent value' };

export const idsFileSetting = createFileSetting(
  'File that lists the traces, instead of a trace ID: one ID on each line, or a CSV file with a column trace_id.',
);

/** Returns 32 hex digits. Throws CommandError if the argument is not a trace ID, and appends `hint` to the message. */
export function parseTraceIdArgument(argv: Readonly<Record<string, unknown>>, hint = ''): string {
  const argument = String(argv['trace-id']);
  const traceId = extractTraceId(argument);
  if (traceId === null) throw new CommandError(`${JSON.stringify(argument)} ${invalidTraceIdMessage}${hint}`);
  return traceId;
}
