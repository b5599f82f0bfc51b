/** The JSON of `GET /api/v1/alerts/history` and `GET /api/v1/alerts/summary` (docs/alerts.md). */
import type { AlertTransition } from './alert-types.ts';

export const olderAlertHistoryStates = ['none', 'unread', 'expired'] as const;

export interface AlertHistory {
  /** Newest first. */
  readonly transitions: readonly AlertTransition[];
  /** What precedes `transitions`. Unless this is `none`, the rule may have had earlier transitions. */
  readonly older: (typeof olderAlertHistoryStates)[number];
}

export interface AlertSummary {
  /** How many rules are firing. Null if the client may not list rules. */
  readonly firing: number | null;
}
