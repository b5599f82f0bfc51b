/**
 * Sends the committed alerts to Prometheus Alertmanager (rule AL5 in docs/protocol.md). Each request holds all current
 * alerts, so there is no queue: any later request makes up for a lost one, or for a restart of Alertmanager.
 */
import { minuteMs } from '../../common/units.ts';
import type { Warn } from '../../config/settings.ts';
import type { AlertState } from '../../service/alerts/alert-state.ts';
import { parseWebhookTarget, splitLines, type WebhookTarget } from '../webhook-client.ts';
import { listAlertmanagerAlerts } from './alertmanager-alerts.ts';
import { type DeliveryDeps, DeliveryLoop } from './delivery-loop.ts';

const apiPath = '/api/v2/alerts';
const resendIntervalMs = minuteMs;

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
