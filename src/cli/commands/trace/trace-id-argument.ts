/** The `<trace-id>` argument of the `quorate trace` commands. */
import { extractTraceId, invalidTraceIdMessage } from '../../../otlp/trace-id.ts';
import { CommandError } from '../../command.ts';

export const traceIdArgs = { 'trace-id': 'Trace ID, as a hex string, a UUID, an X-Ray ID or a traceparent value' };

/** Returns 32 hex digits. Throws CommandError if the argument is not a trace ID, and appends `hint` to the message. */
export function parseTraceIdArgument(argv: Readonly<Record<string, unknown>>, hint = ''): string {
  const argument = String(argv['trace-id']);
  const traceId = extractTraceId(argument);
  if (traceId === null) throw new CommandError(`${JSON.stringify(argument)} ${invalidTraceIdMessage}${hint}`);
  return traceId;
}
