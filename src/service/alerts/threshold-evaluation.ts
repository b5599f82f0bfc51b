/** Applies the measurement of a window to the alerts of a threshold rule. Live evaluation and backtests share this. */
import type { AlertCloseReason, AlertGroup, AlertTransition } from '../../common/alert-types.ts';
import { limits } from '../../common/limits.ts';
import { dayMs } from '../../common/units.ts';
import type { ThresholdRule } from './alert-rule.ts';
import { closeAlert, isOpen, listSeries, type ThresholdRuleState, type ThresholdSeries } from './alert-state.ts';
import type { Reading, WindowMeasurement } from './window-measurement.ts';

export interface TransitionSink {
  readonly transitions: AlertTransition[];
  /** Added to each alert that fires. */
  readonly caveats: Pick<AlertTransition, 'unreplicated'>;
  readonly isFull: () => boolean;
}

type Series = ThresholdSeries & { readonly group?: AlertGroup };

/** A group that has had no spans for this long is taken to be retired, so that `count < 1` stops firing for it. */
const absentGroupMs = dayMs;

const getGroupPrefix = ({ by }: ThresholdRule): string => `${by.toSorted().join()} `;

const toGroupId = (rule: ThresholdRule, group: AlertGroup): string =>
  getGroupPrefix(rule) + JSON.stringify(rule.by.toSorted().map((key) => group[key] ?? null));

function emit(
  { description: { alert, tenant } }: ThresholdRuleState,
  { group, details }: Series,
  fields: Pick<AlertTransition, 'state' | 'timeMs' | 'reason'>,
  sink: TransitionSink,
): void {
  sink.transitions.push({ alert, tenant, ...fields, ...(group && { group }), ...details });
}

/** Ends an alert or a pending one. Returns false if the sink is full. */
function closeSeries(
  state: ThresholdRuleState,
  series: Series,
  timeMs: number,
  reason: AlertCloseReason,
  sink: TransitionSink,
): boolean {
  if (series.alert !== null && isOpen(series.alert)) {
    if (sink.isFull()) return false;
    closeAlert(series.alert, timeMs, reason);
    emit(state, series, { state: reason === 'expired' ? 'expired' : 'resolved', reason, timeMs }, sink);
  }
  series.exceededSinceMs = null;
  return true;
}

export function closeRemovedThresholdRule(state: ThresholdRuleState, nowMs: number, sink: TransitionSink): void {
  for (const series of listSeries(state)) closeSeries(state, series, nowMs, 'rule-changed', sink);
}

/**
 * Returns the error to report if an outcome is unknown, or `full` if the sink has no room for all transitions. The
 * window can then be applied again.
 */
export function applyMeasurement(
  rule: ThresholdRule,
  state: ThresholdRuleState,
  windowEndMs: number,
  { readings, absent, omitted, examined, unreadable, hasTooFew, doubts }: WindowMeasurement,
  sink: TransitionSink,
): { readonly error: string | null } | 'full' {
  const [timeMs, isGrouped, { groups, coverage }] = [windowEndMs + rule.afterMs, rule.by.length > 0, state];
  const outcomes: Reading['outcome'][] = isGrouped ? [absent.outcome, omitted] : [];
  const apply = (series: Series, { outcome, details }: Reading): boolean => {
    outcomes.push(outcome);
    if (outcome === 'unknown') return true;
    if (sink.isFull()) return false;
    const [{ alert }, isExceeded] = [series, outcome === 'exceeded'];
    const isFiring = isExceeded && !isOpen(alert) && timeMs - (series.exceededSinceMs ?? timeMs) >= rule.forMs;
    // If the value of each group were stored for each window, the log would grow with the number of open alerts.
    if (!isGrouped || isFiring || alert?.isEdited === true || isExceeded !== (series.exceededSinceMs !== null))
      series.details = { ...details, ...sink.caveats };
    if (!isExceeded) {
      const reason = alert?.isEdited === true ? 'rule-changed' : outcome === 'no-data' ? outcome : 'recovered';
      return closeSeries(state, series, timeMs, reason, sink);
    }
    series.exceededSinceMs ??= timeMs;
    if (alert !== null) delete alert.isEdited;
    if (isFiring) series.alert = { firedAtMs: timeMs };
    if (isFiring) emit(state, series, { state: 'firing', timeMs }, sink);
    return true;
  };
  if (isGrouped && !closeSeries(state, state, timeMs, 'rule-changed', sink)) return 'full';
  if (isGrouped) state.details = {};
  const presentIds = new Set<string>();
  let groupCount = Object.keys(groups).length;
  for (const reading of readings) {
    const [{ group }, id] = [reading, toGroupId(rule, reading.group)];
    presentIds.add(id);
    // A group that is within the threshold is stored only if its absence would fire.
    const isNew =
      isGrouped && groups[id] === undefined && [reading, absent].some(({ outcome }) => outcome === 'exceeded');
    // Closed and absent groups can remain beside the present ones.
    if (isNew && (groupCount += 1) <= 2 * limits.alertGroupsMax)
      groups[id] = { group, details: {}, exceededSinceMs: null, alert: null };
    const series = isGrouped ? groups[id] : state;
    if (series === undefined) outcomes.push(isNew ? 'unknown' : reading.outcome);
    else if (!apply(series, reading)) return 'full';
  }
  for (const [id, series] of Object.entries(groups)) {
    const isExcluded = state.due === 'query-edit' && !presentIds.has(id) && absent.outcome !== 'unknown';
    const isCurrent = isGrouped && id.startsWith(getGroupPrefix(rule));
    if (presentIds.has(id)) delete series.absentSinceMs;
    else if (absent.outcome !== 'unknown') series.absentSinceMs ??= timeMs;
    // The group must stay retired while its closed alert is kept.
    if (isExcluded) series.absentSinceMs = 0;
    const isRetired = !isCurrent || timeMs - (series.absentSinceMs ?? timeMs) >= absentGroupMs;
    const isApplied = isRetired
      ? closeSeries(state, series, timeMs, isCurrent && !isExcluded ? 'expired' : 'rule-changed', sink)
      : presentIds.has(id) || apply(series, absent);
    if (!isApplied) return 'full';
    const isWatched = !isRetired && (absent.outcome === 'exceeded' || absent.outcome === 'unknown');
    if (series.alert === null && series.exceededSinceMs === null && !isWatched) delete groups[id];
  }
  Object.assign(coverage, { examined, unreadable }, examined > 0 && { lastSeenAtMs: timeMs });
  state.hasTooFew = hasTooFew || undefined;
  if (!outcomes.includes('unknown')) return { error: null };
  const reasons = groupCount > 2 * limits.alertGroupsMax ? [...doubts, 'It has too many new groups.'] : doubts;
  return { error: `the window could not be measured exactly. ${reasons.join(' ')}` };
}
