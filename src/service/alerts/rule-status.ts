/** Describes a rule and its state for the API. */
import type { AlertCoverage, AlertGroupStatus, AlertRuleStatus } from '../../common/alert-types.ts';
import { formatCount, pluralize } from '../../common/format.ts';
import type { AlertRule, ThresholdRule } from './alert-rule.ts';
import { isOpen, listAlerts, listSeries, type RuleState, type ThresholdRuleState } from './alert-state.ts';
import { maxCountedLateSpans } from './missed-spans.ts';
import { countOverflow } from './trace-alerts.ts';
import { formatMeasuredValue } from './window-measurement.ts';

interface StatusContext {
  readonly lagMs: number;
  readonly nameWarnings: readonly string[];
  /** The leader's figures can be newer than the committed ones. */
  readonly coverage: AlertCoverage | undefined;
  readonly isDeleted: (traceId: string) => boolean;
}

const noCoverage: AlertCoverage = { examined: 0, lastSeenAtMs: null, unreadable: 0, late: 0 };

/** Returns the reasons why a rule that has been evaluated may have been unable to fire. */
export function listCoverageWarnings(rule: AlertRule, coverage: AlertCoverage, hasTooFew = false): string[] {
  const { examined, lastSeenAtMs, unreadable, late } = coverage;
  const warnings: string[] = [];
  if (lastSeenAtMs === null)
    warnings.push(`The rule has examined no spans: check its query, and that tenant ${rule.tenant} receives them.`);
  if (rule.kind === 'trace') return warnings;
  const { measure } = rule;
  if (unreadable > 0)
    warnings.push(
      'operand' in measure
        ? `${formatCount(unreadable)} of ${pluralize(examined, 'span')} had no ${measure.kind === 'distinct' ? '' : 'numeric '}value of ${measure.operand}: check its name and format.`
        : `The cost omits ${pluralize(unreadable, 'model call')} without a price or token counts: check --prices.`,
    );
  if (hasTooFew)
    warnings.push(
      `Fewer than ${pluralize(rule.minCount, 'span')} were measured${rule.by.length > 0 ? ' in each group' : ''}, so the rule could not fire: lower \`min_count\`, or use a longer window.`,
    );
  if (late > 0)
    warnings.push(
      `${late >= maxCountedLateSpans ? 'At least ' : ''}${pluralize(late, 'span')} arrived too late for a running rule to count them: raise \`after\` if that is usual.`,
    );
  return warnings;
}

export function describeRuleStatus(rule: AlertRule, state: RuleState | null, context: StatusContext): AlertRuleStatus {
  const { alert, tenant, kind, query, afterMs, labels, annotations } = rule;
  const { lagMs, nameWarnings, coverage = noCoverage, isDeleted } = context;
  const [traceState, thresholdState] = state?.kind === 'trace' ? [state, null] : [null, state];
  const openTraces = (traceState?.traces ?? [])
    .filter((trace) => isOpen(trace) && !isDeleted(trace.traceId))
    .map(({ isEdited: _isEdited, ...trace }) => trace);
  const overflow = traceState?.overflow ?? null;
  const openAlerts = thresholdState ? listAlerts(thresholdState) : [...openTraces, ...(overflow ? [overflow] : [])];
  const firedAtMs = Math.min(...openAlerts.filter(isOpen).map((open) => open.firedAtMs));
  const series = thresholdState ? listSeries(thresholdState) : [];
  const pendingSinceMs = Math.min(...series.map(({ exceededSinceMs }) => exceededSinceMs ?? Infinity));
  const hasResult = thresholdState ? thresholdState.windowEndMs > 0 : traceState?.evaluatedAtMs != null;
  return {
    alert,
    tenant,
    kind,
    query,
    afterMs,
    labels,
    annotations,
    state: firedAtMs < Infinity ? 'firing' : pendingSinceMs < Infinity ? 'pending' : hasResult ? 'ok' : 'waiting',
    sinceMs: [firedAtMs, pendingSinceMs].find(Number.isFinite) ?? null,
    lagMs,
    error: state?.error ?? null,
    gapAtMs: traceState?.gapAtMs ?? null,
    openTraces,
    hasOverflow: isOpen(overflow),
    overflowCount: traceState ? countOverflow(traceState) : 0,
    ...coverage,
    warnings: [...(hasResult ? listCoverageWarnings(rule, coverage, thresholdState?.hasTooFew) : []), ...nameWarnings],
    threshold: rule.kind === 'trace' ? null : describeThreshold(rule, thresholdState),
  };
}

function describeThreshold(rule: ThresholdRule, state: ThresholdRuleState | null): AlertRuleStatus['threshold'] {
  const { condition, windowMs, forMs, by } = rule;
  const describeValue = ({ value, formattedValue }: ThresholdRuleState['details'] = {}) => ({
    value: value ?? null,
    formattedValue: formattedValue ?? (value === undefined ? null : formatMeasuredValue(rule, value)),
  });
  const groups = Object.values(state?.groups ?? {}).flatMap(
    ({ group, alert, exceededSinceMs, details }): AlertGroupStatus[] => {
      if (exceededSinceMs === null) return [];
      const sinceMs = alert !== null && isOpen(alert) ? alert.firedAtMs : exceededSinceMs;
      return [{ group, state: isOpen(alert) ? 'firing' : 'pending', sinceMs, ...describeValue(details) }];
    },
  );
  return { condition, windowMs, forMs, ...describeValue(state?.details), by, groups };
}
