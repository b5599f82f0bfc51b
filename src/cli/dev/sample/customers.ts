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

/** Adds a customer, a currency and a merchant to the order's payment. They are derived from its user. */
export function addCustomer(order: SampleCall): SampleCall {
  const user = Number(String(order.attributes?.['user.id']).slice(1));
  const [customer, currency] = customers[Math.floor(customers.length * ((user % 100) / 100) ** 2)] ?? customers[0];
  const payment = {
    'customer.id': customer,
    'payment.currency': currency,
    'payment.merchant': merchants[user % merchants.length] ?? '',
  };
  const annotate = (call: SampleCall): SampleCall => ({
    ...call,
    ...(call.service === 'payment' && { attributes: { ...call.attributes, ...payment } }),
    calls: (call.calls ?? []).map(annotate),
  });
  return annotate(order);
}
