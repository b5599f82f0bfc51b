/** The sample shop's incident: a new version of the payment service reaches half of the instances, and times out. */
import type { SampleCall, SampleShop } from './sample-traces.ts';
import type { SeededRandom } from './seeded-random.ts';

const faultyVersion = '2.5.0';
const timeoutPercent = 60;
const timeoutMs = 5_000;
/** Few cards are declined, so that the incident stands out. */
const declinePercent = 1;

/** The incident makes this rule fire. */
export const sampleAlertRules = `# quorate dev --sample overwrites this file. To use your own, set QUORATE_ALERT_RULES.
rules:
  - alert: LargePaymentWithoutReceipt
    query: '{service:payment payment.cents>80000} !{service:email}'
    after: 2s
    expire_after: 15m
    labels: { severity: page }
    annotations: { summary: A large payment was attempted and no receipt was sent. }
`;

/** Generates an order that is placed before or during the incident. */
export function createScenarioCheckout(
  shop: Pick<SampleShop, 'createCheckoutTrace'>,
  random: SeededRandom,
  isDuringIncident: boolean,
): SampleCall {
  const isUpgraded = isDuringIncident && random.below(2) === 0;
  if (isUpgraded && random.below(100) < timeoutPercent)
    // A declined order has the same shape: it stops at the payment, and the failure propagates to the root.
    return mapCalls(shop.createCheckoutTrace(true), (call) => upgradePayment(replaceDeclineWithTimeout(call)));
  const order = shop.createCheckoutTrace(random.below(100) < declinePercent);
  return isUpgraded ? mapCalls(order, upgradePayment) : order;
}

function replaceDeclineWithTimeout(call: SampleCall): SampleCall {
  if (call.failure === undefined) return call;
  if (call.service === 'payment')
    return { ...call, selfMs: timeoutMs + call.selfMs / 10, failure: 'timed out waiting for a provider connection' };
  const attributes = { ...call.attributes, ...(call.service === 'frontend' && { 'http.status_code': 504 }) };
  return { ...call, attributes, failure: 'payment timed out' };
}

const upgradePayment = (call: SampleCall): SampleCall =>
  call.service === 'payment' ? { ...call, version: faultyVersion } : call;

const mapCalls = (call: SampleCall, transform: (call: SampleCall) => SampleCall): SampleCall =>
  transform({ ...call, calls: (call.calls ?? []).map((child) => mapCalls(child, transform)) });
