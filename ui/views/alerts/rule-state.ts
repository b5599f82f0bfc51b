/** The state that the Alerts view shows for a rule. `OK` is reserved for a rule that has seen data and could fire. */
import type { AlertRuleStatus } from '../../../src/common/alert-types.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { pluralize } from '../../format.ts';

export const highLagMs = minuteMs;

/** In the order of the list. */
export const stateBadges = {
  firing: { label: 'Firing', color: 'error' },
  pending: { label: 'Pending', color: 'warn' },
  unknown: { label: 'Unknown', color: 'warn' },
  noData: { label: 'No data', color: 'warn' },
  warning: { label: 'Warning', color: 'warn' },
  waiting: { label: 'Waiting', color: '' },
  ok: { label: 'OK', color: 'good' },
} as const;

type DisplayState = keyof typeof stateBadges;

/** A rule, and whether the evaluation of its cell has stopped. */
export type ListedRule = AlertRuleStatus & { readonly isStopped: boolean };

export function getDisplayState(rule: ListedRule): DisplayState {
  const { state, error, lagMs, lastSeenAtMs, warnings, examined, unreadable } = rule;
  if (state !== 'ok') return state;
  // A rule that is failing or far behind keeps its last state.
  if (rule.isStopped || error !== null || lagMs >= highLagMs) return 'unknown';
  if (lastSeenAtMs === null) return 'noData';
  return warnings.length > 0 || (unreadable > 0 && unreadable >= examined) ? 'warning' : 'ok';
}

export const getStateRank = (rule: ListedRule): number => Object.keys(stateBadges).indexOf(getDisplayState(rule));

/** Returns the headline. `isComplete` is false if a cell did not respond, or rejects its rules file. */
export function describeRules(rules: readonly ListedRule[], isComplete: boolean): string {
  const describe = (states: readonly DisplayState[], singular: string, plural = singular): string | null => {
    const count = rules.filter((rule) => states.includes(getDisplayState(rule))).length;
    if (count === 0) return null;
    return `${count === rules.length ? '' : `${count} of `}${pluralize(rules.length, 'alert rule')} ${count === 1 ? singular : plural}.`;
  };
  return (
    describe(['firing'], 'is firing', 'are firing') ??
    (isComplete ? null : 'Not all alert rules could be checked.') ??
    describe(['unknown', 'waiting'], 'is not up to date', 'are not up to date') ??
    describe(['noData', 'warning'], 'may be unable to fire') ??
    (rules.length === 0 ? 'Alerts' : 'No alert rule is firing.')
  );
}
