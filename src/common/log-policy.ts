/**
 * The values of `--logs`, which selects the OTLP log records that are stored. `events` selects the exceptions and
 * events that have a span ID.
 */
export const logPolicies = ['events', 'all', 'off'] as const;
export type LogPolicy = (typeof logPolicies)[number];
