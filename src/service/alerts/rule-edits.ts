/**
 * Brings the state in line with the leader's rules file (rule AL6 in docs/protocol.md). No edit skips a trigger, and a
 * state is dropped only after all its alerts have closed.
 */
import { hourMs } from '../../common/units.ts';
import { sha256Hex } from '../../platform/digest.ts';
import { minFormatLevelForRuleAliases } from '../../raft/format-level.ts';
import { type AlertRule, getRuleKey, type ThresholdRule, type TraceRule } from './alert-rule.ts';
import {
  type AlertState,
  createThresholdState,
  createTraceState,
  describeRule,
  isOpen,
  listAlerts,
  listSeries,
  type RuleState,
  type ThresholdRuleState,
  type TraceRuleState,
} from './alert-state.ts';

interface EditContext {
  readonly nowMs: number;
  /** Closed alerts and former labels are kept from this time on. */
  readonly keepFromMs: number;
  /** Where new rules start. */
  readonly startIndex: number;
  /** The states that an evaluation is still using. Their edits wait for a later round. */
  readonly busyStates: ReadonlySet<RuleState>;
}

/** A rule that returns within this time resumes from its position. */
const removedRuleMs = hourMs;
/** Bounds the requests to Alertmanager if a generated file changes the labels all the time. */
const maxFormerLabels = 4;

const fingerprints = new WeakMap<AlertRule, string>();

const hashKeys = (keys: unknown): string => sha256Hex(Buffer.from(JSON.stringify(keys))).slice(0, 8);

function getFingerprint(rule: AlertRule): string {
  const keys = rule.kind === 'trace' ? [rule.afterMs] : [rule.condition, rule.windowMs, rule.minCount, rule.by];
  // A rule whose meaning changes at format level 17 counts as edited then.
  const meaning = rule.level16 === undefined ? [] : [minFormatLevelForRuleAliases];
  return fingerprints.getOrInsertComputed(rule, () => hashKeys([rule.query, keys, ...meaning]));
}

export function applyRuleEdits({ rules: states }: AlertState, rules: readonly AlertRule[], context: EditContext): void {
  const { nowMs, keepFromMs, busyStates } = context;
  const kinds = new Map(rules.map((rule) => [getRuleKey(rule), rule.kind]));
  for (const [key, kind] of kinds) {
    const [current, former] = [states[key], states[`${key}\n`]];
    if (current?.kind === kind || (current === undefined && former?.kind !== kind)) continue;
    delete states[key];
    delete states[`${key}\n`];
    if (current !== undefined) states[`${key}\n`] = current;
    if (former !== undefined) states[key] = former;
  }
  for (const [key, state] of Object.entries(states)) {
    if (!kinds.has(key)) state.removedAtMs ??= nowMs;
    if (busyStates.has(state)) continue;
    discardClosedAlerts(state, keepFromMs);
    const isDropped = !kinds.has(key) && nowMs - (state.removedAtMs ?? nowMs) >= removedRuleMs;
    if (isDropped && listAlerts(state).length === 0) delete states[key];
  }
  const removed = Object.entries(states).flatMap(([key, state]) =>
    state.kind === 'trace' && !kinds.has(key) ? state : [],
  );
  for (const rule of rules) {
    const key = getRuleKey(rule);
    if (states[key]?.removedAtMs !== null && rule.kind === 'trace') {
      const predecessors = removed.filter(({ description }) => description.tenant === rule.tenant);
      states[key] = startTraceRule(rule, states[key] as TraceRuleState | undefined, predecessors, context);
    }
    const state = (states[key] ??= createThresholdState(rule, nowMs));
    if (state.kind === 'threshold' && state.removedAtMs !== null) restartThreshold(state);
    state.removedAtMs = null;
    if (!busyStates.has(state)) applyEdit(state, rule, nowMs);
  }
}

function discardClosedAlerts(state: RuleState, keepFromMs: number): void {
  const isKept = (alert: { readonly closedAtMs?: number } | null): boolean =>
    (alert?.closedAtMs ?? Infinity) > keepFromMs;
  state.formerLabels = state.formerLabels.filter(({ untilMs }) => untilMs > keepFromMs);
  if (state.kind === 'threshold') {
    for (const series of [state, ...Object.values(state.groups)]) if (!isKept(series.alert)) series.alert = null;
    return;
  }
  state.traces = state.traces.filter(isKept);
  if (!isKept(state.overflow)) state.overflow = null;
}

/**
 * A rule that is new or has returned may be a removed one under another name, or one of several that replace it. It
 * therefore starts at the position of a removed rule with the same query. Without one, a new rule starts at the earliest
 * position of those that the same edit has removed.
 */
function startTraceRule(
  rule: TraceRule,
  previous: TraceRuleState | undefined,
  removed: readonly TraceRuleState[],
  { nowMs, startIndex, busyStates }: EditContext,
): TraceRuleState {
  for (const state of removed)
    if (listAlerts(state).some(isOpen)) state.successors = [...new Set(state.successors).add(getRuleKey(rule))];
  // After several renames, the latest name is furthest ahead.
  const [renamed] = removed
    .filter(({ fingerprint }) => fingerprint === getFingerprint(rule))
    .toSorted((a, b) => b.cursor.index - a.cursor.index);
  const replaced = removed.filter(({ removedAtMs }) => removedAtMs === nowMs);
  const firstIndex = renamed?.startIndex ?? Math.min(startIndex, ...replaced.map(({ cursor }) => cursor.index));
  const state = previous ?? createTraceState(rule, firstIndex, nowMs);
  if (renamed !== undefined && renamed.cursor.index >= state.cursor.index && !busyStates.has(state)) {
    Object.assign(state.cursor, renamed.cursor);
    state.coverage = { ...renamed.coverage };
  }
  delete state.successors;
  return state;
}

/** An edit takes effect now, and not only when the next window is due. The time for `for` starts again. */
function restartThreshold(state: ThresholdRuleState): void {
  state.due ??= 'again';
  for (const series of listSeries(state)) if (!isOpen(series.alert)) series.exceededSinceMs = null;
}

function recordThresholdSource(state: ThresholdRuleState, { condition, afterMs, query }: ThresholdRule): void {
  const source = { afterMs, query: hashKeys(query) };
  if ((state.source ?? source).query !== source.query) state.due = 'query-edit';
  if ((state.source ?? source).afterMs !== afterMs) state.coverage.late = 0;
  Object.assign(state, { condition, source });
}

const serializeLabels = (labels: AlertRule['labels']): string => JSON.stringify(labels, Object.keys(labels).toSorted());

function applyEdit(state: RuleState, rule: AlertRule, nowMs: number): void {
  const [fingerprint, isKnown] = [getFingerprint(rule), state.fingerprint !== ''];
  const openAlerts = listAlerts(state).filter(isOpen);
  const hasOtherLabels = ({ labels }: Pick<AlertRule, 'labels'>): boolean =>
    serializeLabels(labels) !== serializeLabels(rule.labels);
  if (isKnown && hasOtherLabels(state.description)) {
    const replaced = listAlerts(state).length === 0 ? [] : [{ labels: state.description.labels, untilMs: nowMs }];
    state.formerLabels = [...state.formerLabels.filter(hasOtherLabels), ...replaced].slice(-maxFormerLabels);
  }
  if (isKnown && fingerprint !== state.fingerprint) {
    for (const alert of openAlerts) alert.isEdited = true;
    state.coverage = { examined: 0, lastSeenAtMs: null, unreadable: 0, late: 0 };
    if (state.kind === 'trace') {
      // An earlier trigger that the new query matches did not fire, so it must not suppress a later one.
      state.startIndex = state.cursor.index;
      for (const batch of state.overflow?.batches ?? []) batch.isEdited = true;
    } else restartThreshold(state);
  }
  if (state.kind === 'threshold' && rule.kind === 'threshold') recordThresholdSource(state, rule);
  state.description = describeRule(rule);
  state.fingerprint = fingerprint;
}

/** Whether the rule takes over those open alerts of a removed rule that match it. */
export const isSuccessor = (rule: TraceRule, removed: TraceRuleState): boolean =>
  rule.tenant === removed.description.tenant &&
  (removed.fingerprint === getFingerprint(rule) || removed.successors?.includes(getRuleKey(rule)) === true);
