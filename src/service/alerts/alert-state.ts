/**
 * The replicated state of the alert rules (rule AL1 in docs/protocol.md). Property names are serialized keys, and times
 * are log times. The state has trace IDs, groups and measured values, but no other span content and no query text.
 */
import type {
  AlertCloseReason,
  AlertCoverage,
  AlertDeliveryFailure,
  AlertGroup,
  AlertTransition,
  OpenAlertTrace,
} from '../../common/alert-types.ts';
import type { AlertSnapshot } from '../../raft/types.ts';
import { type AlertRule, getRuleKey, type RuleDescription } from './alert-rule.ts';

/** A position in the sequence of a rule's triggers. */
export interface TriggerCursor {
  /** All triggers up to this entry have been evaluated. */
  index: number;
  /** So have the triggers up to `lastIndex` of the traces whose IDs sort at or before `traceId`. */
  batch: { readonly lastIndex: number; readonly traceId: string } | null;
}

/** The lifetime of an alert. A closed alert is kept for a while, so that its end reaches Alertmanager. */
export interface AlertInterval {
  readonly firedAtMs: number;
  closedAtMs?: number;
  reason?: AlertCloseReason;
  /** The rule has been edited, and the alert has not been evaluated since. */
  isEdited?: true;
}

export type TrackedTrace = AlertInterval & OpenAlertTrace;

/** The alerts of the overflow that fired in one event. Only that event has their trace IDs. */
export interface OverflowBatch extends Pick<AlertInterval, 'firedAtMs' | 'isEdited'> {
  /** The event's entry, or 0 until it has been proposed. */
  index: number;
  /** In hex. Bit n is set while the alert that the event's transition n opened is open. */
  open: string;
}

/** The alerts that fired while all slots were in use. */
export interface Overflow extends AlertInterval {
  /** Oldest first. */
  batches: OverflowBatch[];
}

interface BaseRuleState {
  /** When evaluation was last attempted. Null before the first attempt. */
  evaluatedAtMs: number | null;
  /** When the rule last had no overdue work. */
  caughtUpAtMs: number;
  error: string | null;
  /** When a leader first ran without this rule. */
  removedAtMs: number | null;
  coverage: { -readonly [Key in keyof AlertCoverage]: AlertCoverage[Key] };
  /** Lets the alerts of a removed rule be delivered and closed. */
  description: RuleDescription;
  /** A short hash of the keys that decide whether the rule fires. Empty if 1.0.0 created the state. */
  fingerprint: string;
  /** Labels identify an alert in Alertmanager, so the alerts with a replaced set must be ended there. */
  formerLabels: { readonly labels: RuleDescription['labels']; readonly untilMs: number }[];
}

export interface TraceRuleState extends BaseRuleState {
  readonly kind: 'trace';
  /** Triggers up to this entry precede the rule, or its latest edit. */
  startIndex: number;
  readonly cursor: TriggerCursor;
  traces: TrackedTrace[];
  overflow: Overflow | null;
  gapAtMs: number | null;
  /** The keys of the rules that were added while this removed one had open alerts. */
  successors?: string[];
}

/** The alert of a threshold rule, or of one of its groups. */
export interface ThresholdSeries {
  details: Pick<AlertTransition, 'value' | 'formattedValue' | 'unpricedCalls' | 'unreplicated'>;
  exceededSinceMs: number | null;
  alert: AlertInterval | null;
}

export interface GroupSeries extends ThresholdSeries {
  readonly group: AlertGroup;
  /** Since when the windows have had no span of the group. */
  absentSinceMs?: number;
}

export interface ThresholdRuleState extends BaseRuleState, ThresholdSeries {
  readonly kind: 'threshold';
  /** The end of the last window that was evaluated, or 0. */
  windowEndMs: number;
  /** Keyed by the rule's `by` and the group's values. */
  readonly groups: Record<string, GroupSeries>;
  condition: string;
  /** No group of the latest window reached `min_count`. */
  hasTooFew?: true | undefined;
  /** The rule's `after`, and a short hash of its query. */
  source?: { readonly afterMs: number; readonly query: string };
  /** The latest window must be evaluated again. After `query-edit`, the groups that it lacks are retired. */
  due?: 'again' | 'query-edit';
}

export type RuleState = TraceRuleState | ThresholdRuleState;

export interface AlertState {
  /** Keyed by `getRuleKey`. After a change of kind, the former state has that key followed by a newline. */
  readonly rules: Record<string, RuleState>;
  /** The latest entry that has an event, or 0. */
  lastEventIndex: number;
  /** The webhook has received all events up to this entry. Null until a leader has a webhook. */
  deliveredIndex: number | null;
  deliveryFailures?: readonly AlertDeliveryFailure[] | undefined;
  /** The entry that has this state. Any other value shows that 1.0.0 wrote it. */
  index?: number;
}

export const isOpen = (alert: AlertInterval | null): boolean => alert !== null && alert.closedAtMs === undefined;

export function closeAlert(alert: AlertInterval, timeMs: number, reason: AlertCloseReason): void {
  alert.closedAtMs = Math.max(timeMs, alert.firedAtMs);
  alert.reason = reason;
  delete alert.isEdited;
}

export const listSeries = (state: ThresholdRuleState): (ThresholdSeries & { readonly group?: AlertGroup })[] => [
  state,
  ...Object.values(state.groups),
];

/** Includes the closed alerts that are still kept. */
export const listAlerts = (state: RuleState): AlertInterval[] =>
  (state.kind === 'trace' ? [...state.traces, state.overflow] : listSeries(state).map(({ alert }) => alert)).filter(
    (alert) => alert !== null,
  );

/** Returns a copy that the caller may modify. Properties that 1.0.0 did not write get their initial values. */
export function decodeAlertState(snapshot: AlertSnapshot | undefined): AlertState {
  if (snapshot === undefined) return { rules: {}, lastEventIndex: 0, deliveredIndex: null };
  const state = JSON.parse(snapshot.state) as AlertState;
  for (const [key, stored] of Object.entries(state.rules)) {
    const slash = key.indexOf('/');
    const description = { alert: key.slice(slash + 1), tenant: key.slice(0, slash), labels: {}, annotations: {} };
    const initial =
      stored.kind === 'trace' ? createTraceState(description, 0, 0) : createThresholdState(description, 0);
    if (stored.kind === 'trace' && stored.overflow !== null) stored.overflow.batches ??= [];
    state.rules[key] = Object.assign(initial, stored);
  }
  return state;
}

/** Returns null if the rule is new, or has changed its kind. */
export function findRuleState<Rule extends AlertRule>({ rules }: AlertState, rule: Rule) {
  const state = rules[getRuleKey(rule)];
  return state?.kind === rule.kind ? (state as Extract<RuleState, { kind: Rule['kind'] }>) : null;
}

export const describeRule = ({ alert, tenant, labels, annotations }: RuleDescription): RuleDescription => ({
  alert,
  tenant,
  labels,
  annotations,
});

const createBaseState = (rule: RuleDescription, nowMs: number): BaseRuleState => ({
  evaluatedAtMs: null,
  caughtUpAtMs: nowMs,
  error: null,
  removedAtMs: null,
  coverage: { examined: 0, lastSeenAtMs: null, unreadable: 0, late: 0 },
  description: describeRule(rule),
  fingerprint: '',
  formerLabels: [],
});

export const createTraceState = (rule: RuleDescription, startIndex: number, nowMs: number): TraceRuleState => ({
  kind: 'trace',
  ...createBaseState(rule, nowMs),
  startIndex,
  cursor: { index: startIndex, batch: null },
  traces: [],
  overflow: null,
  gapAtMs: null,
});

export const createThresholdState = (rule: RuleDescription, nowMs: number): ThresholdRuleState => ({
  kind: 'threshold',
  ...createBaseState(rule, nowMs),
  windowEndMs: 0,
  details: {},
  exceededSinceMs: null,
  alert: null,
  groups: {},
  condition: '',
});

const progressKeys = new Set(['cursor', 'caughtUpAtMs', 'examined']);
const presenceKeys = new Set(['evaluatedAtMs', 'error', 'lastSeenAtMs']);

/** Serializes the state without the progress that a new leader can recompute. Any other change is committed at once. */
export const summarizeState = (state: AlertState): string =>
  JSON.stringify(state, (key, value: unknown) => {
    if (presenceKeys.has(key)) return value !== null;
    return progressKeys.has(key) ? undefined : value;
  });
