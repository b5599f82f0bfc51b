/** The JSON of the alert API and of alert events (docs/alerts.md). Times are Unix milliseconds. */

export const alertRuleStates = ['waiting', 'ok', 'pending', 'firing'] as const;

export const alertTransitionStates = ['firing', 'resolved', 'expired', 'gap'] as const;

/** A change in the state of one alert. It never contains span content. */
export interface AlertTransition {
  readonly alert: string;
  readonly tenant: string;
  /** `gap`: retention removed spans before the rule had evaluated them. */
  readonly state: (typeof alertTransitionStates)[number];
  readonly timeMs: number;
  /** Absent for threshold rules and gaps. */
  readonly traceId?: string;
  /** The measure of a threshold rule. Absent if the window has too few spans. */
  readonly value?: number;
  /** The model calls that a cost omits because they have no price. */
  readonly unpricedCalls?: number;
  /** The other cells could not be read, and may hold more spans of the trace. */
  readonly unconfirmed?: true;
  /** The nodes that may have had unreplicated spans. */
  readonly unreplicated?: readonly string[];
}

export interface OpenAlertTrace extends Pick<AlertTransition, 'unconfirmed' | 'unreplicated'> {
  readonly traceId: string;
  readonly firedAtMs: number;
}

export interface AlertRuleStatus {
  readonly alert: string;
  readonly tenant: string;
  readonly kind: 'trace' | 'threshold';
  readonly query: string;
  readonly afterMs: number;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  /** `waiting`: not evaluated yet. `pending`: the threshold is exceeded, but not yet for the duration of `for`. */
  readonly state: (typeof alertRuleStates)[number];
  /** When the rule started to fire or became pending. */
  readonly sinceMs: number | null;
  /** How far evaluation is behind schedule. */
  readonly lagMs: number;
  /** Why the latest evaluation failed, or null if it succeeded. */
  readonly error: string | null;
  /** When retention last overtook the rule. */
  readonly gapAtMs: number | null;
  readonly openTraces: readonly OpenAlertTrace[];
  /** Whether more traces have fired than `openTraces` can hold. */
  readonly hasOverflow: boolean;
  /** Null for a trace rule. */
  readonly threshold: {
    /** For example `error_rate > 5%`. */
    readonly condition: string;
    readonly windowMs: number;
    readonly forMs: number;
    /** The latest value, in the unit of the aggregation API. */
    readonly value: number | null;
    /** The same value with its unit, for display. */
    readonly formattedValue: string | null;
  } | null;
}

export interface AlertsResponse {
  readonly rules: readonly AlertRuleStatus[];
}

export interface AlertBacktest extends Pick<AlertRuleStatus, 'alert' | 'tenant' | 'kind'> {
  /** How often the rule would have fired, including firings that `transitions` omits. */
  readonly fired: number;
  /** Oldest first, and at most 1,000. For a trace rule, only the firings. */
  readonly transitions: readonly AlertTransition[];
  /** The evaluations of a threshold rule. */
  readonly values: readonly { readonly timeMs: number; readonly value: number | null }[];
  /** What could not be evaluated. Unless this is empty, the rule might have fired more often. */
  readonly skipped: readonly string[];
}

export interface AlertTestResponse {
  readonly fromMs: number;
  readonly toMs: number;
  readonly rules: readonly AlertBacktest[];
}
