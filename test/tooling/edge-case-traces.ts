/**
 * Traces that are hard to render: long and non-Latin names, extreme durations, clock skew, and every type of attribute
 * value.
 */
import { randomBytes } from 'node:crypto';
import type { SeededRandom } from '../support/seeded-random.ts';

type AttributeValue =
  | string
  | number
  | boolean
  | readonly AttributeValue[]
  | { readonly [key: string]: AttributeValue };

/** Times are relative to the start of the trace. */
interface SpanTemplate {
  readonly service: string;
  readonly name: string;
  /** The OTLP span kind: 2 is server, and 3 is client. */
  readonly kind?: number;
  readonly offsetMs?: number;
  readonly durationMs: number;
  /** The index of the parent span, or `lost` for a parent that is never sent. */
  readonly parentIndex?: number | 'lost';
  readonly attributes?: Readonly<Record<string, AttributeValue>>;
  /** The error message, if the span failed. */
  readonly failure?: string;
  readonly stack?: string;
}

const repeatToLongName = (word: string): string => word.repeat(Math.ceil(300 / word.length)).slice(0, 300);
const longService = `orders-${repeatToLongName('of-the-department-for-parcels-')}`.slice(0, 300);

/** JSON, SQL, a long URL, nested values, and more attributes than fit on a screen. */
const values: Readonly<Record<string, AttributeValue>> = {
  'request.body': JSON.stringify({
    order: { id: 17, lines: [{ sku: 'A-1', count: 2, price: { amount: '12.90', currency: 'EUR' } }] },
    note: 'ring twice\nthen wait',
    flags: [true, false, null],
  }),
  'db.query.text':
    "SELECT o.id, o.state, c.name FROM orders o JOIN customers c ON c.id = o.customer_id WHERE o.state = $1 AND o.created_at > now() - interval '7 days' ORDER BY o.created_at DESC LIMIT 50",
  'url.full': `https://shop.example/orders?${Array.from({ length: 30 }, (_, index) => `filter${index}=${index}`).join('&')}`,
  'a.list': ['one', 'two', 'three'],
  'a.map': { inner: { deep: 1, list: [1, 2.5, true] } },
  'empty.text': '',
  'markup.as.text': '<b>bold</b> &amp; "quotes"',
  ...Object.fromEntries(Array.from({ length: 123 }, (_, index) => [`app.setting.${index}`, `value ${index * 7}`])),
};
const stack = [
  'TypeError: cannot read properties of undefined (reading "id")',
  ...Array.from(
    { length: 30 },
    (_, index) => `    at handle${index} (/srv/app/node_modules/framework/layer-${index}.js:${index}:9)`,
  ),
].join('\n');

export const edgeCaseTraces = {
  'long-names': [
    {
      service: longService,
      name: repeatToLongName('com.example.shop.AbstractSingletonProxyFactoryBean.'),
      kind: 2,
      durationMs: 400,
    },
    {
      ...{ service: longService, name: `SELECT ${repeatToLongName('column_with_a_long_name, ')}`, kind: 3 },
      ...{
        parentIndex: 0,
        offsetMs: 10,
        durationMs: 200,
        failure: repeatToLongName('deadline exceeded while waiting for the pool, '),
      },
    },
    { service: repeatToLongName('x'), name: repeatToLongName('y'), parentIndex: 0, offsetMs: 220, durationMs: 150 },
  ],
  'right-to-left': [
    {
      service: 'خدمة-الدفع',
      name: 'إنشاء طلب جديد',
      kind: 2,
      durationMs: 300,
      attributes: { 'customer.name': 'محمد بن عبد الله' },
    },
    {
      ...{
        service: 'שירות-הזמנות',
        name: 'בדיקת מלאי GET /items/{id}',
        kind: 2,
        parentIndex: 0,
        offsetMs: 20,
        durationMs: 120,
      },
      ...{ failure: 'פריט 17 אזל מהמלאי', attributes: { note: 'הלקוח ביקש משלוח ל-3 כתובות (דחוף!)' } },
    },
    { service: '訂單服務', name: '检查库存 🧾 naïve café', parentIndex: 1, offsetMs: 30, durationMs: 60 },
  ],
  'no-length': [{ service: 'clockless', name: 'tick', durationMs: 0 }],
  'half-an-hour': [
    { service: 'nightly', name: 'import all orders', durationMs: 1_800_000 },
    ...Array.from({ length: 12 }, (_, index) => ({
      ...{
        service: 'nightly',
        name: `import file ${index}`,
        parentIndex: 0,
        offsetMs: index * 150_000,
        durationMs: 140_000,
      },
    })),
  ],
  values: [
    {
      service: 'orders',
      name: 'POST /orders',
      kind: 2,
      durationMs: 90,
      attributes: values,
      failure: 'out of stock',
      stack,
    },
    { service: 'orders', name: 'nothing at all', parentIndex: 0, offsetMs: 10, durationMs: 0 },
  ],
  'lost-parents': [
    { service: 'orphan-a', name: 'part without its parent', kind: 2, parentIndex: 'lost', durationMs: 120 },
    { service: 'orphan-a', name: 'below it', parentIndex: 0, offsetMs: 10, durationMs: 60 },
    {
      service: 'orphan-b',
      name: 'another part',
      kind: 5,
      parentIndex: 'lost',
      offsetMs: 300,
      durationMs: 150,
      failure: 'rejected',
    },
  ],
  clocks: [
    { service: 'clock-right', name: 'GET /skewed', kind: 2, durationMs: 220 },
    { service: 'clock-right', name: 'GET', kind: 3, parentIndex: 0, offsetMs: 10, durationMs: 90 },
    { service: 'clock-7s-behind', name: 'GET /behind', kind: 2, parentIndex: 1, offsetMs: -6_980, durationMs: 70 },
    { service: 'clock-right', name: 'GET', kind: 3, parentIndex: 0, offsetMs: 110, durationMs: 100 },
    { service: 'clock-90s-ahead', name: 'GET /ahead', kind: 2, parentIndex: 3, offsetMs: 90_120, durationMs: 80 },
  ],
  'one-call': [{ service: 'called-once', name: 'GET /once', kind: 2, durationMs: 300 }],
} as const satisfies Readonly<Record<string, readonly SpanTemplate[]>>;

const services = Array.from({ length: 100 }, (_, index) => {
  const suffix = ['gate', 'user', 'cart', 'price', 'stock', 'mail', 'pay', 'ship', 'tax', 'feed'][index % 10];
  return `svc-${String(index).padStart(2, '0')}-${suffix}`;
});

/** Generates a trace through a tree of a hundred services, which widens toward the leaves. */
export function generateManyServicesTrace(random: SeededRandom): SpanTemplate[] {
  const spans: SpanTemplate[] = [];
  const addCall = (serviceIndex: number, offsetMs: number, durationMs: number, parentIndex?: number): void => {
    const failureFields = random.below(150) === 0 ? { failure: 'unavailable' } : {};
    const parent = parentIndex === undefined ? {} : { parentIndex };
    const span = {
      service: services[serviceIndex] ?? '',
      name: `GET /${serviceIndex}`,
      kind: 2,
      offsetMs,
      durationMs,
      ...parent,
      ...failureFields,
    };
    const spanIndex = spans.push(span) - 1;
    const callCount = durationMs < 3 ? 0 : random.between(1, 3);
    for (let callIndex = 0; callIndex < callCount; callIndex += 1) {
      const calleeIndex = 3 * serviceIndex + random.between(4, 8);
      const slotMs = durationMs / callCount;
      if (calleeIndex < services.length)
        addCall(calleeIndex, offsetMs + slotMs * (callIndex + 0.1), slotMs * 0.8, spanIndex);
    }
  };
  addCall(random.below(4), 0, random.between(60, 400));
  return spans;
}

/** Sends the trace with its last span ending now, and returns its ID. */
export async function sendEdgeCaseTrace(url: string, spans: readonly SpanTemplate[]): Promise<string> {
  const traceId = randomBytes(16).toString('hex');
  const ids = spans.map(() => randomBytes(8).toString('hex'));
  const startMs = Date.now() - Math.max(...spans.map(({ offsetMs = 0, durationMs }) => offsetMs + durationMs));
  const resourceSpans = spans.map((span, index) => ({
    resource: { attributes: toAttributes({ 'service.name': span.service }) },
    scopeSpans: [{ spans: [{ traceId, spanId: ids[index], ...toSpanFields(span, ids, startMs) }] }],
  }));
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`${url}/v1/traces`, {
    method: 'POST',
    headers,
    body: JSON.stringify({ resourceSpans }),
  });
  if (!response.ok) throw new Error(`${url} returned ${response.status}: ${await response.text()}`);
  return traceId;
}

function toSpanFields({ name, kind = 1, ...span }: SpanTemplate, ids: readonly string[], traceStartMs: number): object {
  const { parentIndex, offsetMs = 0, durationMs, attributes = {}, failure, stack: frames } = span;
  const toNsString = (ms: number): string => `${Math.round((traceStartMs + ms) * 1_000)}000`;
  const exception = {
    ...{ 'exception.type': 'TypeError', 'exception.message': failure ?? '' },
    ...(frames === undefined ? {} : { 'exception.stacktrace': frames }),
  };
  return {
    ...{ name, kind, startTimeUnixNano: toNsString(offsetMs), endTimeUnixNano: toNsString(offsetMs + durationMs) },
    ...(parentIndex === undefined ? {} : { parentSpanId: parentIndex === 'lost' ? 'f'.repeat(16) : ids[parentIndex] }),
    attributes: toAttributes(attributes),
    ...(failure === undefined
      ? {}
      : {
          status: { code: 2, message: failure },
          events: [{ timeUnixNano: toNsString(offsetMs), name: 'exception', attributes: toAttributes(exception) }],
        }),
  };
}

const toAttributes = (record: Readonly<Record<string, AttributeValue>>): object[] =>
  Object.entries(record).map(([key, value]) => ({ key, value: toAnyValue(value) }));

function toAnyValue(value: AttributeValue): object {
  if (typeof value === 'string') return { stringValue: value };
  if (typeof value === 'boolean') return { boolValue: value };
  if (typeof value === 'number') return Number.isInteger(value) ? { intValue: value } : { doubleValue: value };
  if (isList(value)) return { arrayValue: { values: value.map(toAnyValue) } };
  return { kvlistValue: { values: toAttributes(value) } };
}

const isList = (
  value: readonly AttributeValue[] | { readonly [key: string]: AttributeValue },
): value is readonly AttributeValue[] => Array.isArray(value);
