/** The JSON of the alert API and of alert events (docs/alerts.md). Times are Unix milliseconds. */

export const alertRuleStates = ['waiting', 'ok', 'pending', 'firing'] as const;

export const alertTransitionStates = ['firing', 'resolved', 'expired', 'gap'] as const;

export const alertCloseReasons = ['recovered', 'expired', 'deleted', 'no-data', 'rule-changed'] as const;

export type AlertCloseReason = (typeof alertCloseReasons)[number];

/** Their values reach receivers and outlive deletions, so no other key is allowed. */
export const alertGroupKeys = ['service', 'version', 'model'] as const;

export type AlertGroupKey = (typeof alertGroupKeys)[number];

/** The values of a rule's `by` keys. A key that the spans lack is absent. */
export type AlertGroup = Readonly<Partial<Record<AlertGroupKey, string>>>;

/** A change in the state of one alert. It contains no span content other than its group. */
export interface AlertTransition {
  readonly alert: string;
  readonly tenant: string;
  /** `gap`: retention removed spans before the rule had evaluated them. */
  readonly state: (typeof alertTransitionStates)[number];
  readonly timeMs: number;
  /** Why the alert closed. Only for `resolved` and `expired`, and absent in the events of 1.0.0. */
  readonly reason?: AlertCloseReason;
  /** Only for a rule with `by`. */
  readonly group?: AlertGroup;
  /** How many alerts of the overflow this closes at once, because retention has removed their trace IDs. */
  readonly count?: number;
  /** The rule's annotations that have templates, expanded for this alert. */
  readonly annotations?: Readonly<Record<string, string>>;
  /** `value` with its unit, for display. */
  readonly formattedValue?: string;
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

/** What a rule has examined. */
export interface AlertCoverage {
  /** The triggers of a trace rule since it was loaded, or the matching spans in a threshold's window. */
  readonly examined: number;
  /** When the rule last examined any. Null if it never has. */
  readonly lastSeenAtMs: number | null;
  /** How many of them had no value that the rule could read. For a trace rule, the traces that could not be read. */
  readonly unreadable: number;
  /** The spans that arrived too late for all their windows, since the rule was loaded. For a trace rule, the imported triggers of a backtest. */
  readonly late: number;
}

export interface AlertGroupStatus {
  readonly group: AlertGroup;
  readonly state: 'pending' | 'firing';
  readonly sinceMs: number;
  readonly value: number | null;
  readonly formattedValue: string | null;
}

export interface AlertRuleStatus extends AlertCoverage {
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
  /** How many open alerts `openTraces` omits. */
  readonly overflowCount: number;
  /** Why the rule may be unable to fire, as sentences. */
  readonly warnings: readonly string[];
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
    /** With any keys, `value` is null, and `groups` lists those that exceed the threshold. */
    readonly by: readonly AlertGroupKey[];
    readonly groups: readonly AlertGroupStatus[];
  } | null;
}

export interface AlertDeliveryFailure {
  /** Such as `--alert-webhook`. Never the URL, which may hold a secret. */
  readonly target: string;
  /** The reason, including the start of the receiver's response. */
  readonly error: string;
  readonly sinceMs: number;
}

export interface AlertsResponse {
  readonly rules: readonly AlertRuleStatus[];
  /** The receivers to which the leader's latest delivery failed. */
  readonly deliveryFailures: readonly AlertDeliveryFailure[];
  /** Present while the node rejects its rules file. `rules` then comes from the last valid version. */
  readonly rejectedFile?: { readonly node: string; readonly problem: string };
  /** Present while the node knows no leader, which alone evaluates rules. */
  readonly isStopped?: true;
}

/** For a threshold, `examined` and `unreadable` describe the window with the most unreadable values, or the fullest. */
export interface AlertBacktest extends Pick<AlertRuleStatus, 'alert' | 'tenant' | 'kind' | 'warnings'>, AlertCoverage {
  /** A sentence that states what was examined. */
  readonly summary: string;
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

/** Returns the sentences that must accompany a list of rules, because it is not what the user expects. */
export const listAlertNotices = ({ rejectedFile, isStopped }: AlertsResponse): string[] => [
  ...(isStopped ? ['Evaluation has stopped, because the cluster has no leader. These are the last known states.'] : []),
  ...(rejectedFile
    ? [
        `The --alert-rules file of ${rejectedFile.node} ${rejectedFile.problem}. Until you fix the file, the node keeps its previous rules, and a restart would fail.`,
      ]
    : []),
];
