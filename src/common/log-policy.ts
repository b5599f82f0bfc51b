/**
 * The values of `--logs`, which selects the OTLP log records that are stored. `events` stores exceptions and events, if
 * they have a span ID. `all` stores every record that has a trace ID.
 */
export const logPolicies = ['events', 'all', 'off'] as const;
export type LogPolicy = (typeof logPolicies)[number];
export const defaultLogPolicy: LogPolicy = 'all';

/** A gateway reports in this header how many records its own policy dropped from an export. */
export const droppedRecordsHeader = 'quorate-dropped-records';
