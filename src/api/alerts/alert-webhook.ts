/** `--alert-webhook`: delivers each alert event in order and at least once, with a Standard Webhooks signature. */
import { createHmac } from 'node:crypto';
import type { Warn } from '../../config/settings.ts';
import type { BlockEvent } from '../../service/block-event.ts';
import { parseWebhookTarget, splitLines, type WebhookTarget } from '../webhook-client.ts';
import { type DeliveryDeps, DeliveryLoop } from './delivery-loop.ts';

export interface SignedTarget extends WebhookTarget {
  /** Each one signs every request, so that a secret can be rotated. */
  readonly keys: readonly Buffer[];
}

const secretPrefix = 'whsec_';

/** A line that starts with `whsec_` is a signing secret. */
export function parseSignedTarget(content: string, warn: Warn): SignedTarget {
  const lines = splitLines(content);
  const keys = lines.flatMap((line, index) => {
    // A line such as `Secret: whsec_...` must not be sent as a header.
    if (!line.includes(secretPrefix)) return [];
    if (/^whsec_[A-Za-z\d+/]{32,}={0,2}$/.test(line)) return [Buffer.from(line.slice(secretPrefix.length), 'base64')];
    throw new Error(`line ${index + 1} must consist of ${secretPrefix} and at least 24 random bytes in base64`);
  });
  const otherLines = lines.map((line) => (line.startsWith(secretPrefix) ? '' : line));
  return { ...parseWebhookTarget(otherLines, warn), keys };
}

function sign({ url, headers, keys }: SignedTarget, { id, json }: BlockEvent, nowMs: number): WebhookTarget {
  const timestamp = String(Math.floor(nowMs / 1_000));
  const signatures = keys.map(
    (key) => `v1,${createHmac('sha256', key).update(`${id}.${timestamp}.${json}`).digest('base64')}`,
  );
  return {
    url,
    headers: {
      ...headers,
      'webhook-id': id,
      'webhook-timestamp': timestamp,
      ...(keys.length > 0 && { 'webhook-signature': signatures.join(' ') }),
    },
  };
}

export function startWebhookDelivery(getTarget: () => SignedTarget, deps: DeliveryDeps): DeliveryLoop {
  const { alerts, cluster } = deps.store;
  return new DeliveryLoop('--alert-webhook', deps, async (client) => {
    let failure: string | null = null;
    await alerts.outbox.drain(alerts.state, async (event) => {
      if (cluster.replicaStatus?.role !== 'leader') return false;
      failure = await client.post(sign(getTarget(), event, deps.clock.nowMs()), event.json);
      return failure === null;
    });
    return failure;
  });
}
