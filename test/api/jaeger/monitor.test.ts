/** The requests of Jaeger's Monitor page (jaeger-ui 2.19), and the response fields that the page reads. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../test-node.ts';

let node: TestNode;
const nowNs = BigInt(Date.now()) * 1_000_000n;

interface Call {
  readonly name: string;
  readonly kind?: number;
  readonly ms: number;
  readonly hasFailed?: boolean;
}
const calls: readonly Call[] = [
  ...Array.from({ length: 9 }, () => ({ name: 'GET /cart', ms: 100 })),
  { name: 'GET /cart', ms: 100, hasFailed: true },
  { name: 'POST /order', ms: 2_000, hasFailed: true },
  { name: 'SELECT cart', kind: 3, ms: 5 },
];

beforeAll(async () => {
  node = await TestNode.start();
  const spans = calls.map(({ name, kind = 2, ms, hasFailed = false }, index) => ({
    traceId: String(index + 1).padStart(32, '0'),
    spanId: String(index + 1).padStart(16, '0'),
    name,
    kind,
    startTimeUnixNano: String(nowNs),
    endTimeUnixNano: String(nowNs + BigInt(ms) * 1_000_000n),
    status: hasFailed ? { code: 2 } : {},
  }));
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'shop' } }] };
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans }] }] }),
  });
  expect(response.status).toBe(200);
});
afterAll(async () => node.stop());

interface MetricFamily {
  readonly name: string;
  readonly metrics: readonly {
    readonly labels: readonly { readonly name: string; readonly value: string }[];
    readonly metricPoints: readonly {
      readonly gaugeValue: { readonly doubleValue: number | 'NaN' };
      readonly timestamp: string;
    }[];
  }[];
}

/** Returns the last value of each series, keyed by its labels. That value covers the last ten minutes. */
async function queryMetric(metric: string, extraQuery = ''): Promise<{ readonly name: string; readonly last: object }> {
  const time = `endTs=${Date.now() + 60_000}&lookback=3600000&ratePer=600000&step=60000`;
  const response = await fetch(
    `${node.url}/jaeger/api/metrics/${metric}?service=shop&${time}&quantile=0.95&spanKind=server${extraQuery}`,
  );
  expect(response.status).toBe(200);
  const { name, metrics } = (await response.json()) as MetricFamily;
  const last = metrics.map(({ labels, metricPoints }) => {
    expect(metricPoints.length).toBeGreaterThanOrEqual(60);
    for (const { timestamp } of metricPoints) expect(Date.parse(timestamp) % 60_000).toBe(0);
    return [labels.map(({ value }) => value).join(' '), metricPoints.at(-1)?.gaugeValue.doubleValue];
  });
  return { name, last: Object.fromEntries(last) as object };
}

test('returns the call rate, error rate and latency of a service', async () => {
  expect(await queryMetric('calls')).toEqual({ name: 'service_call_rate', last: { shop: 11 / 600 } });
  expect(await queryMetric('errors')).toEqual({ name: 'service_error_rate', last: { shop: 2 / 11 } });
  // In milliseconds. The p95 is exact here, because it is the slowest call.
  expect(await queryMetric('latencies')).toEqual({ name: 'service_latencies', last: { shop: 2_000 } });
});

test('groups call rate, error rate and latency by operation', async () => {
  const byOperation = '&groupByOperation=true';
  expect(await queryMetric('calls', byOperation)).toEqual({
    name: 'service_operation_call_rate',
    last: { 'GET /cart shop': 10 / 600, 'POST /order shop': 1 / 600 },
  });
  expect(await queryMetric('errors', byOperation)).toEqual({
    name: 'service_operation_error_rate',
    last: { 'GET /cart shop': 0.1, 'POST /order shop': 1 },
  });
  expect(await queryMetric('latencies', byOperation)).toEqual({
    name: 'service_operation_latencies',
    last: { 'GET /cart shop': 100, 'POST /order shop': 2_000 },
  });
  expect((await queryMetric('calls', `${byOperation}&spanKind=client`)).last).toMatchObject({
    'SELECT cart shop': 1 / 600,
  });
});

test('reports NaN latency for an interval without calls', async () => {
  const response = await fetch(
    `${node.url}/jaeger/api/metrics/latencies?service=shop&quantile=0.5&endTs=${Date.now() + 60_000}&ratePer=60000`,
  );
  const { metrics } = (await response.json()) as MetricFamily;
  expect(metrics[0]?.metricPoints[0]?.gaugeValue).toEqual({ doubleValue: 'NaN' });
});

test.each(['quantile=2', 'quantile=', 'quantile=0.5&spanKind=none', 'quantile=0.5&lookback=0', 'quantile=0.5&step=x'])(
  'rejects %s',
  async (query) => {
    const response = await fetch(`${node.url}/jaeger/api/metrics/latencies?service=shop&${query}`);
    expect(await response.json()).toMatchObject({ data: null, errors: [{ code: 400 }] });
  },
);
