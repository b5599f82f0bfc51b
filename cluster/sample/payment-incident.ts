/** The incident in the sample shop: a new version of the payment service reaches half of the instances, and fails. */
import type { SampleCall, SampleShop } from './sample-traces.ts';
import type { SeededRandom } from './seeded-random.ts';

const faultyVersion = '2.5.0';
const failurePercent = 60;
const failure = 'TLS handshake with the payment provider failed: unknown certificate authority';

/** Generates an order that is placed during the incident. */
export function createCheckoutDuringIncident(
  shop: Pick<SampleShop, 'createCheckoutTrace'>,
  random: SeededRandom,
): SampleCall {
  if (random.below(2) === 0) return shop.createCheckoutTrace();
  if (random.below(100) >= failurePercent) return mapCalls(shop.createCheckoutTrace(), upgradePayment);
  // A declined order has the same shape: it stops at the payment, and the failure propagates to the root.
  return mapCalls(shop.createCheckoutTrace(true), (call) => {
    if (call.failure === undefined) return call;
    const attributes = { ...call.attributes, ...(call.service === 'frontend' && { 'http.status_code': 502 }) };
    return upgradePayment({ ...call, attributes, failure: call.service === 'payment' ? failure : 'payment failed' });
  });
}

const upgradePayment = (call: SampleCall): SampleCall =>
  call.service === 'payment' ? { ...call, version: faultyVersion } : call;

const mapCalls = (call: SampleCall, transform: (call: SampleCall) => SampleCall): SampleCall =>
  transform({ ...call, calls: (call.calls ?? []).map((child) => mapCalls(child, transform)) });
