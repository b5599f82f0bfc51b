/** The sample shop's customers, which give aggregations something to group by. */
import type { SampleCall } from './sample-traces.ts';

/** The largest customers come first. */
const customers = [
  ['alder', 'USD'],
  ['birch', 'EUR'],
  ['cedar', 'USD'],
  ['elm', 'GBP'],
  ['hazel', 'EUR'],
  ['juniper', 'USD'],
  ['larch', 'CHF'],
  ['maple', 'CAD'],
  ['olive', 'EUR'],
  ['poplar', 'USD'],
  ['rowan', 'GBP'],
  ['willow', 'USD'],
] as const;
const merchants = ['books', 'garden', 'kitchen'];

/** Adds the customer to which the order's user belongs, and the merchant and the currency of its payment. */
export function addCustomer(order: SampleCall): SampleCall {
  const user = Number(String(order.attributes?.['user.id']).slice(1));
  const [customer, currency] = customers[Math.floor(customers.length * ((user % 100) / 100) ** 2)] ?? customers[0];
  const payment = { 'payment.currency': currency, 'payment.merchant': merchants[user % merchants.length] ?? '' };
  const annotate = (call: SampleCall): SampleCall => ({
    ...call,
    attributes: {
      ...call.attributes,
      ...(['frontend', 'checkout', 'payment'].includes(call.service) && { 'customer.id': customer }),
      ...(call.service === 'payment' && payment),
    },
    calls: (call.calls ?? []).map(annotate),
  });
  return annotate(order);
}
