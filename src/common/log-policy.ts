import { pluralize } from './format.ts';

/**
 * The values of `--logs`, which selects the OTLP log records that are stored. `events` stores exceptions and events, if
 * they have a span ID. `all` stores every record that has a trace ID.
 */
export const logPolicies = ['events', 'all', 'off'] as const;
export type LogPolicy = (typeof logPolicies)[number];

/** A gateway reports in this header how many records its own policy dropped from an export. */
export const droppedRecordsHeader = 'quorate-dropped-records';

/** Returns a note for status pages, or null if no records were dropped. */
export function describeDroppedRecords(
  members: readonly { readonly droppedLogRecords?: number | null }[],
): string | null {
  const count = members.reduce((sum, { droppedLogRecords }) => sum + (droppedLogRecords ?? 0), 0);
  if (count === 0) return null;
  return `The \`--logs events\` policy dropped ${pluralize(count, 'log record')} with a trace ID since the nodes started. To keep such records, start the nodes and any gateways with \`--logs all\`.`;
}
