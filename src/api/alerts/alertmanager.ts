/**
 * Sends the committed alerts to Prometheus Alertmanager (rule AL5 in docs/protocol.md). Each request holds all current
 * alerts, so there is no queue: any later request makes up for a lost one, or for a restart of Alertmanager.
 */
import type { AlertTransition } from '../../common/alert-types.ts';
import { hourMs, minuteMs } from '../../common/units.ts';
import type { Warn } from '../../config/settings.ts';
import { formatAlertLink } from '../../service/alerts/alert-event.ts';
import type { AlertRule, RuleSet } from '../../service/alerts/alert-rule.ts';
import { type AlertInterval, type AlertState, findRuleState } from '../../service/alerts/alert-state.ts';
import { formatMeasuredValue } from '../../service/alerts/threshold-evaluation.ts';
import { parseWebhookTarget, splitLines, type WebhookTarget } from '../webhook-client.ts';
import { type DeliveryDeps, DeliveryLoop } from './delivery-loop.ts';

/** Fields that are undefined are omitted from the JSON. */
type Strings = Readonly<Record<string, string | undefined>>;

interface Instance extends AlertInterval, Pick<AlertTransition, 'traceId' | 'unconfirmed' | 'unreplicated'> {
  readonly labels?: Strings;
  readonly annotations?: Strings;
}

const apiPath = '/api/v2/alerts';
const resendIntervalMs = minuteMs;
/** Long enough that an outage of Quorate does not look like a recovery. */
const alertLifetimeMs = hourMs;

/** Each URL is followed by its own headers. */
export function parseAlertmanagerTargets(content: string, warn: Warn): WebhookTarget[] {
  const lines = splitLines(content);
  const starts = [0, ...lines.flatMap((line, index) => (/^https?:\/\//i.test(line) ? [index] : [])).slice(1)];
  return starts.map((start, position) => {
    // The blank lines keep the line numbers in warnings correct.
    const { url, headers } = parseWebhookTarget(lines.slice(0, starts[position + 1]).fill('', 0, start), warn);
    const endpoint = new URL(url);
    const path = endpoint.pathname.replace(/\/+$/, '');
    endpoint.pathname = path.endsWith(apiPath) ? path : path + apiPath;
    return { url: endpoint.href, headers };
  });
}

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

/** Each Alertmanager has its own loop, so one that hangs does not delay the others. */
export function startAlertmanagerDelivery(target: WebhookTarget, position: number, deps: DeliveryDeps): DeliveryLoop {
  const { clock, store } = deps;
  let sent: { readonly state: AlertState; readonly atMs: number } | null = null;
  return new DeliveryLoop(`URL ${position + 1} of --alertmanager`, deps, async (client) => {
    if (sent?.state === store.alerts.state && clock.monotonicMs() - sent.atMs < resendIntervalMs) return null;
    // A deposed leader, or one that is still applying the log, could reopen an alert that has been resolved.
    await store.cluster.linearize();
    const { ruleSet, state } = store.alerts;
    const alerts = listAlertmanagerAlerts(ruleSet, state, store.cluster.status.clusterId ?? '', store.events.logTimeMs);
    // An empty list is sent too, so that a wrong URL is noticed before the first alert.
    const failure = await client.post(target, JSON.stringify(alerts));
    if (failure === null) sent = { state, atMs: clock.monotonicMs() };
    return failure;
  });
}
