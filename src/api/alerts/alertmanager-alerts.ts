/** The committed alerts in the form that Alertmanager accepts. */
import { hourMs } from '../../common/units.ts';
import type { AlertTransition } from '../../common/alert-types.ts';
import { formatAlertLink } from '../../service/alerts/alert-event.ts';
import type { AlertRule, RuleSet } from '../../service/alerts/alert-rule.ts';
import { type AlertInterval, type AlertState, findRuleState } from '../../service/alerts/alert-state.ts';
import { formatMeasuredValue } from '../../service/alerts/threshold-evaluation.ts';

/** Fields that are undefined are omitted from the JSON. */
type Strings = Readonly<Record<string, string | undefined>>;

interface Instance extends AlertInterval, Pick<AlertTransition, 'traceId' | 'unconfirmed' | 'unreplicated'> {
  readonly labels?: Strings;
  readonly annotations?: Strings;
}

/** Long enough that an outage of Quorate does not look like a recovery. */
const alertLifetimeMs = hourMs;

function listInstances(rule: AlertRule, state: AlertState): readonly Instance[] {
  if (rule.kind === 'trace') {
    const { traces = [], overflow = null } = findRuleState(state, rule) ?? {};
    return overflow === null ? traces : [...traces, { ...overflow, labels: { overflow: 'true' } }];
  }
  const ruleState = findRuleState(state, rule);
  if (ruleState?.alert == null) return [];
  const { value, unpricedCalls } = ruleState.details;
  const annotations = {
    threshold: rule.condition,
    value: value === undefined ? undefined : formatMeasuredValue(rule, value),
    unpriced_calls: unpricedCalls?.toString(),
  };
  return [{ ...ruleState.alert, ...ruleState.details, annotations }];
}

// oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
const formatTime = (timeMs: number): string => new Date(timeMs).toISOString();

export const listAlertmanagerAlerts = ({ url, rules }: RuleSet, state: AlertState, cluster: string, nowMs: number) =>
  rules.flatMap((rule) =>
    listInstances(rule, state).map(({ traceId, firedAtMs, closedAtMs, ...instance }) => ({
      labels: {
        ...rule.labels,
        alertname: rule.alert,
        tenant: rule.tenant,
        cluster,
        trace_id: traceId,
        ...instance.labels,
      },
      annotations: {
        ...instance.annotations,
        unconfirmed: instance.unconfirmed?.toString(),
        unreplicated: instance.unreplicated?.join(', '),
        ...rule.annotations,
      },
      startsAt: formatTime(firedAtMs),
      endsAt: formatTime(closedAtMs ?? Math.max(nowMs, firedAtMs) + alertLifetimeMs),
      generatorURL: url === null ? undefined : formatAlertLink(url, rule.tenant, traceId),
    })),
  );
