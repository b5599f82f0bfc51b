/** The values of `--logs`. `events` selects the exceptions and events that have a span ID. */
export const logPolicies = ['events', 'all', 'off'] as const;
export type LogPolicy = (typeof logPolicies)[number];
