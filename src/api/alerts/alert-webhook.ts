/** `--alert-webhook`: delivers each alert event in order and at least once, with a Standard Webhooks signature. */
import { hourMs } from '../../common/units.ts';
import { DeliveryLoop, permanentRejectionCount } from '../outbound/delivery-loop.ts';
import type { OutboundError } from '../outbound/outbound-client.ts';
import { type SignedTarget, signEvent } from '../outbound/webhook-target.ts';
import { createAlertLoopOptions, type DeliveryDeps } from './alert-delivery.ts';

/** How long a skipped transition is reported as a failure, although later deliveries succeed. */
const skipReportMs = hourMs;

export function startWebhookDelivery(target: SignedTarget, deps: DeliveryDeps): DeliveryLoop {
  const { clock, store } = deps;
  let lastSkip: { readonly reason: string; readonly atMs: number } | null = null;
  return new DeliveryLoop(createAlertLoopOptions('--alert-webhook', deps), async (post) => {
    let rejection: OutboundError | null = null;
    const isDrained = await store.alerts.outbox.drain(
      store.alerts.state,
      async (event) => {
        const error = await post(signEvent(target, event, clock.nowMs()), event.json);
        rejection = error ?? rejection;
        return error === null || (error.status === 413 ? 'too-large' : 'rejected');
      },
      {
        afterRejections: permanentRejectionCount,
        onSkip: () => (lastSkip = { reason: rejection?.message ?? '', atMs: clock.monotonicMs() }),
      },
    );
    if (!isDrained) throw rejection ?? new Error('the delivery was interrupted');
    return lastSkip !== null && clock.monotonicMs() - lastSkip.atMs < skipReportMs
      ? `skipped alerts that were rejected permanently: ${lastSkip.reason}`
      : null;
  });
}
