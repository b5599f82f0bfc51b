/**
 * Brings the state in line with the leader's rules file (rule AL6 in docs/protocol.md). No edit skips a trigger, and a
 * state is dropped only after all its alerts have closed.
 */
import { hourMs } from '../../common/units.ts';
import { sha256Hex } from '../../platform/digest.ts';
import { type AlertRule, getRuleKey, type TraceRule } from './alert-rule.ts';
import {
  type AlertState,
  createThresholdState,
  createTraceState,
  describeRule,
  isOpen,
  listAlerts,
  type RuleState,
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

function getFingerprint(rule: AlertRule): string {
  const keys = rule.kind === 'trace' ? [rule.afterMs] : [rule.condition, rule.windowMs, rule.minCount, rule.by];
  const fingerprint = fingerprints.get(rule) ?? sha256Hex(Buffer.from(JSON.stringify([rule.query, keys]))).slice(0, 8);
  fingerprints.set(rule, fingerprint);
  return fingerprint;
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
    state.removedAtMs = kinds.has(key) ? null : (state.removedAtMs ?? nowMs);
    if (busyStates.has(state)) continue;
    discardClosedAlerts(state, keepFromMs);
    if (nowMs - (state.removedAtMs ?? nowMs) >= removedRuleMs && listAlerts(state).length === 0) delete states[key];
  }
  for (const rule of rules) {
    const state = (states[getRuleKey(rule)] ??=
      rule.kind === 'trace' ? startTraceRule(rule, Object.values(states), context) : createThresholdState(rule, nowMs));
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
 * A new rule may be a removed one under another name, or one of several that replace it. It therefore starts at the
 * position of a removed rule with the same query, or else at the earliest of those that the same edit has removed.
 */
function startTraceRule(rule: TraceRule, states: readonly RuleState[], context: EditContext): TraceRuleState {
  const { nowMs, startIndex } = context;
  const removed = states
    .filter((state) => state.kind === 'trace')
    .filter(({ removedAtMs, description }) => removedAtMs !== null && description.tenant === rule.tenant);
  // After several renames, the latest name is furthest ahead.
  const [renamed] = removed
    .filter(({ fingerprint }) => fingerprint === getFingerprint(rule))
    .toSorted((a, b) => b.cursor.index - a.cursor.index);
  const predecessors = renamed === undefined ? removed.filter(({ removedAtMs }) => removedAtMs === nowMs) : [renamed];
  for (const state of removed)
    if (state.fingerprint === getFingerprint(rule) || (predecessors.includes(state) && state.successor === undefined))
      state.successor = getRuleKey(rule);
  if (renamed === undefined)
    return createTraceState(rule, Math.min(startIndex, ...predecessors.map(({ cursor }) => cursor.index)), nowMs);
  const { cursor, coverage } = renamed;
  return { ...createTraceState(rule, renamed.startIndex, nowMs), cursor: { ...cursor }, coverage: { ...coverage } };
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
    } else {
      // The edit takes effect now, and not only when the next window is due.
      state.windowEndMs = 0;
      state.evaluatedAtMs = null;
    }
  }
  if (state.kind === 'trace') delete state.successor;
  else if (rule.kind === 'threshold') state.condition = rule.condition;
  state.description = describeRule(rule);
  state.fingerprint = fingerprint;
}
