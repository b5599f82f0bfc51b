/** The committed alerts in the form that Alertmanager accepts. They include those of removed rules until they close. */
import type { AlertTransition } from '../../common/alert-types.ts';
import { hourMs } from '../../common/units.ts';
import { formatAlertLink } from '../../service/alerts/alert-event.ts';
import type { RuleSet } from '../../service/alerts/alert-rule.ts';
import { type AlertInterval, type AlertState, listSeries, type RuleState } from '../../service/alerts/alert-state.ts';
import { expandAnnotations } from '../../common/annotation-templates.ts';

/** Fields that are undefined are omitted from the JSON. */
type Strings = Readonly<Record<string, string | undefined>>;

interface Instance extends AlertInterval, Pick<AlertTransition, 'traceId' | 'unconfirmed' | 'unreplicated'> {
  readonly labels?: Strings;
  readonly annotations?: Strings;
}

/** Long enough that an outage of Quorate does not look like a recovery. */
const alertLifetimeMs = hourMs;

function listInstances(state: RuleState): readonly Instance[] {
  if (state.kind === 'trace') {
    const { traces, overflow } = state;
    return overflow === null ? traces : [...traces, { ...overflow, labels: { overflow: 'true' } }];
  }
  return listSeries(state).flatMap(({ alert, details, group = {} }) => {
    const annotations = {
      threshold: state.condition,
      value: details.formattedValue ?? details.value?.toString(),
      unpriced_calls: details.unpricedCalls?.toString(),
    };
    // Alertmanager drops an empty label, and would merge this group with that of the spans without the key.
    const emptyKeys = Object.keys(group).filter((key) => group[key as keyof typeof group] === '');
    return alert === null
      ? []
      : {
          ...alert,
          ...details,
          labels: { ...group, ...(emptyKeys.length > 0 && { empty_keys: emptyKeys.join() }) },
          annotations,
        };
  });
}

// oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
const formatTime = (timeMs: number): string => new Date(timeMs).toISOString();

/** Labels identify an alert, and the last one in a request wins. After an edit, a closed alert can have those of an open one. */
export function listAlertmanagerAlerts(ruleSet: RuleSet, state: AlertState, cluster: string, nowMs: number) {
  const groups = Map.groupBy(formatAlerts(ruleSet, state, cluster, nowMs), ({ labels }) => {
    const names = Object.entries<string | undefined>(labels).flatMap(([name, value]) => (value ? [name] : []));
    return JSON.stringify(labels, names.toSorted());
  });
  return [...groups.values()].map((alerts) =>
    alerts.reduce((last, alert) => (alert.endsAt > last.endsAt ? alert : last)),
  );
}

const formatAlerts = ({ url }: RuleSet, { rules }: AlertState, cluster: string, nowMs: number) =>
  Object.values(rules).flatMap((state) => {
    // A state that only 1.0.0 has written lacks its labels. The leader adds them in its first round.
    if (state.fingerprint === '') return [];
    const { alert, tenant, labels: currentLabels, annotations } = state.description;
    const format = ({ traceId, firedAtMs, closedAtMs, reason, ...instance }: Instance, ruleLabels: Strings) => {
      const labels = { ...ruleLabels, alertname: alert, tenant, cluster, trace_id: traceId, ...instance.labels };
      return {
        labels,
        annotations: {
          ...instance.annotations,
          unconfirmed: instance.unconfirmed?.toString(),
          unreplicated: instance.unreplicated?.join(', '),
          ...annotations,
          ...expandAnnotations(annotations, labels, instance.annotations?.['value']),
          ...(closedAtMs !== undefined && { close_reason: reason }),
        },
        startsAt: formatTime(firedAtMs),
        endsAt: formatTime(closedAtMs ?? Math.max(nowMs, firedAtMs) + alertLifetimeMs),
        generatorURL: url === null ? undefined : formatAlertLink(url, tenant, traceId),
      };
    };
    return listInstances(state).flatMap((instance) => [
      ...state.formerLabels
        .filter(({ untilMs }) => instance.firedAtMs <= untilMs)
        .map(({ labels, untilMs }) =>
          (instance.closedAtMs ?? Infinity) <= untilMs
            ? format(instance, labels)
            : format({ ...instance, closedAtMs: untilMs, reason: 'rule-changed' }, labels),
        ),
      format(instance, currentLabels),
    ]);
  });
