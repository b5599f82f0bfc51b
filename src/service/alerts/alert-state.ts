/**
 * The replicated state of the alert rules (rule AL1 in docs/protocol.md). Property names are serialized keys, and times
 * are log times. The state has trace IDs and measured values, but neither span content nor query text.
 */
import type { AlertTransition, OpenAlertTrace } from '../../common/alert-types.ts';
import type { AlertSnapshot } from '../../raft/types.ts';
import { type AlertRule, getRuleKey } from './alert-rule.ts';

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
}

export type TrackedTrace = AlertInterval & OpenAlertTrace;

/** The range of triggers that fired while all slots were in use. */
interface Overflow extends AlertInterval {
  readonly cursor: TriggerCursor;
  lastIndex: number;
}

interface BaseRuleState {
  /** When evaluation was last attempted. Null before the first attempt. */
  evaluatedAtMs: number | null;
  /** When the rule last had no overdue work. */
  caughtUpAtMs: number;
  error: string | null;
  /** When a leader first ran without this rule. */
  removedAtMs: number | null;
}

export interface TraceRuleState extends BaseRuleState {
  readonly kind: 'trace';
  /** Triggers up to this entry precede the rule. */
  readonly startIndex: number;
  readonly cursor: TriggerCursor;
  traces: TrackedTrace[];
  overflow: Overflow | null;
  gapAtMs: number | null;
}

export interface ThresholdRuleState extends BaseRuleState {
  readonly kind: 'threshold';
  /** The end of the last window that was evaluated successfully, or 0. */
  windowEndMs: number;
  details: Pick<AlertTransition, 'value' | 'unpricedCalls' | 'unreplicated'>;
  exceededSinceMs: number | null;
  alert: AlertInterval | null;
}

export type RuleState = TraceRuleState | ThresholdRuleState;

export interface AlertState {
  /** Keyed by `getRuleKey`. */
  readonly rules: Record<string, RuleState>;
  /** The latest entry that has an event, or 0. */
  lastEventIndex: number;
  /** The webhook has received all events up to this entry. Null until a leader has a webhook. */
  deliveredIndex: number | null;
}

export const isOpen = (alert: AlertInterval | null): boolean => alert !== null && alert.closedAtMs === undefined;

/** Returns a copy that the caller may modify. */
export const decodeAlertState = (snapshot: AlertSnapshot | undefined): AlertState =>
  snapshot === undefined
    ? { rules: {}, lastEventIndex: 0, deliveredIndex: null }
    : (JSON.parse(snapshot.state) as AlertState);

/** Returns null if the rule is new, or has changed its kind. */
export function findRuleState<Rule extends AlertRule>({ rules }: AlertState, rule: Rule) {
  const state = rules[getRuleKey(rule)];
  return state?.kind === rule.kind ? (state as Extract<RuleState, { kind: Rule['kind'] }>) : null;
}

const createBaseState = (nowMs: number): BaseRuleState => ({
  evaluatedAtMs: null,
  caughtUpAtMs: nowMs,
  error: null,
  removedAtMs: null,
});

export const createTraceState = (startIndex: number, nowMs: number): TraceRuleState => ({
  kind: 'trace',
  ...createBaseState(nowMs),
  startIndex,
  cursor: { index: startIndex, batch: null },
  traces: [],
  overflow: null,
  gapAtMs: null,
});

export const createThresholdState = (nowMs: number): ThresholdRuleState => ({
  kind: 'threshold',
  ...createBaseState(nowMs),
  windowEndMs: 0,
  details: {},
  exceededSinceMs: null,
  alert: null,
});

/** Serializes the state without the progress that a new leader can recompute. Any other change is committed at once. */
export const summarizeState = (state: AlertState): string =>
  JSON.stringify(state, (key, value: unknown) => {
    if (key === 'evaluatedAtMs' || key === 'error') return value !== null;
    return key === 'cursor' || key === 'caughtUpAtMs' ? undefined : value;
  });
