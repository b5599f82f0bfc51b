/**
 * Sends the committed alerts to Prometheus Alertmanager (rule AL5 in docs/protocol.md). Each round sends all current
 * alerts, so there is no queue: any later round makes up for a lost one, or for a restart of Alertmanager.
 */
import { minuteMs } from '../../common/units.ts';
import type { Warn } from '../../config/settings.ts';
import type { AlertState } from '../../service/alerts/alert-state.ts';
import { DeliveryLoop } from '../outbound/delivery-loop.ts';
import type { OutboundError } from '../outbound/outbound-client.ts';
import { parseWebhookTarget, splitLines, type WebhookTarget } from '../outbound/webhook-target.ts';
import { createAlertLoopOptions, type DeliveryDeps } from './alert-delivery.ts';
import { listAlertmanagerAlerts } from './alertmanager-alerts.ts';

const apiPath = '/api/v2/alerts';
const resendIntervalMs = minuteMs;
/** A quarter of the default body limit of nginx, which often fronts Alertmanager. */
const maxBatchBytes = 256 * 1_024;
/** An interrupted round starts over after this time, so that the alerts which it has sent are renewed. */
const maxRoundMs = 10 * minuteMs;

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

interface AlertmanagerOptions extends DeliveryDeps {
  /** Added to each alert that has no label of the same name. */
  readonly labels: Readonly<Record<string, string>>;
}

/** One pass over all alerts. After a failure it resumes, so that a rate limit cannot starve the last batches. */
interface Round {
  /** Fixed, so that an unchanged alert has the same JSON in each attempt. */
  readonly logTimeMs: number;
  readonly acceptedAlerts: Set<string>;
}

export function startAlertmanagerDelivery(
  target: WebhookTarget,
  position: number,
  { labels, ...deps }: AlertmanagerOptions,
): DeliveryLoop {
  const { clock, store } = deps;
  let round: Round | null = null;
  let sent: { readonly state: AlertState; readonly atMs: number; readonly failure: string | null } | null = null;
  return new DeliveryLoop(createAlertLoopOptions(`URL ${position + 1} of --alertmanager`, deps), async (post) => {
    if (sent?.state === store.alerts.state && clock.monotonicMs() - sent.atMs < resendIntervalMs) return sent.failure;
    // A deposed leader, or one that is still applying the log, could reopen an alert that has been resolved.
    await store.cluster.linearize();
    const [{ ruleSet, state }, { logTimeMs }] = [store.alerts, store.events];
    if (round === null || round.acceptedAlerts.size === 0 || logTimeMs - round.logTimeMs > maxRoundMs)
      round = { logTimeMs, acceptedAlerts: new Set() };
    const { acceptedAlerts } = round;
    const alerts = listAlertmanagerAlerts(ruleSet, state, store.cluster.status.clusterId ?? '', round.logTimeMs)
      .map((alert) => JSON.stringify({ ...alert, labels: addLabels(alert.labels, labels) }))
      .filter((alert) => !acceptedAlerts.has(alert));
    const failure = await sendAlerts(alerts, async (batch) => {
      const rejection = await post(target, `[${batch.join(',')}]`);
      if (rejection === null) for (const alert of batch) acceptedAlerts.add(alert);
      return rejection;
    });
    [round, sent] = [null, { state, atMs: clock.monotonicMs(), failure }];
    return failure;
  });
}

const addLabels = (own: object, defaults: object): object => ({
  ...defaults,
  ...Object.fromEntries(Object.entries(own).filter(([, value]) => value !== undefined)),
});

/**
 * Sends alerts, given as JSON, and bisects each rejected batch, so that a size limit or an invalid alert does not block
 * the others. Resolves with a description of the first alert that is rejected on its own, or with null.
 */
async function sendAlerts(
  alerts: readonly string[],
  postBatch: (batch: readonly string[]) => Promise<OutboundError | null>,
): Promise<string | null> {
  let failure: string | null = null;
  let isServerWorking = false;
  const send = async (batch: readonly string[]): Promise<void> => {
    const rejection = await postBatch(batch);
    // If even an empty list is rejected, the alerts are not the cause.
    if (rejection !== null && !isServerWorking && (batch.length === 0 || (await postBatch([])) !== null))
      throw rejection;
    isServerWorking = true;
    if (rejection === null) return;
    if (batch.length > 1) {
      await send(batch.slice(0, batch.length >> 1));
      await send(batch.slice(batch.length >> 1));
    } else failure ??= `some alerts were rejected, and the others delivered: ${rejection.message}`;
  };
  for (const batch of splitIntoBatches(alerts)) await send(batch);
  return failure;
}

/** Yields an empty batch if there are no alerts, so that a wrong URL is noticed before the first alert. */
function* splitIntoBatches(alerts: readonly string[]): Generator<string[]> {
  let [batch, batchBytes]: [string[], number] = [[], 1];
  for (const alert of alerts) {
    const bytes = Buffer.byteLength(alert) + 1;
    if (batch.length > 0 && batchBytes + bytes > maxBatchBytes) {
      yield batch;
      [batch, batchBytes] = [[], 1];
    }
    batch.push(alert);
    batchBytes += bytes;
  }
  yield batch;
}
