/** TraceQL grouping distinguishes values that have the same text but different types, as well as NaN and infinities. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../test-node.ts';

const nowMs = Date.now();
const arrays = [
  [{ stringValue: '1' }],
  [{ intValue: '1' }],
  [{ doubleValue: 1 }],
  [{ stringValue: 'a,b' }],
  [{ stringValue: 'a' }, { stringValue: 'b' }],
];
const amounts = [
  { stringValue: '1' },
  { intValue: '1' },
  ...['NaN', 'Infinity', '-Infinity'].map((doubleValue) => ({ doubleValue })),
];

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  const spans = arrays.map((values, index) => ({
    traceId: 'a'.repeat(32),
    spanId: `${index}`.padStart(16, 'b'),
    name: 'pay',
    startTimeUnixNano: `${nowMs - 120_000}000000`,
    endTimeUnixNano: `${nowMs - 119_000}000000`,
    attributes: [
      { key: 'tags', value: { arrayValue: { values } } },
      { key: 'amount', value: amounts[index] },
    ],
  }));
  const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] });
  const headers = { 'content-type': 'application/json' };
  expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
});
afterAll(async () => node.stop());

async function request<Body>(path: string, query: string): Promise<Body> {
  const end = Math.floor(nowMs / 1_000);
  const parameters = new URLSearchParams({ q: query, start: `${end - 600}`, end: `${end}` });
  const response = await fetch(`${node.url}/tempo/api/${path}?${parameters.toString()}`);
  expect(response.status).toBe(200);
  return (await response.json()) as Body;
}

test('a search has one spanset for each array', async () => {
  const { traces } = await request<{ traces: { spanSets: object[] }[] }>('search', '{} | by(span.tags)');
  expect(traces.map(({ spanSets }) => spanSets.length)).toEqual([arrays.length]);
});

test.each([
  '{} | count_over_time() by (span.tags)',
  '({} | count_over_time() by (span.tags)) + ({} | count_over_time() by (span.tags))',
])('%s has one series for each array', async (query) => {
  const { series } = await request<{ series: { labels: { key: string; value: object }[] }[] }>(
    'metrics/query_range',
    query,
  );
  const labelValues = series.map(({ labels }) => labels.find(({ key }) => key === 'span.tags')?.value);
  expect(labelValues).toHaveLength(arrays.length);
  // Grafana cannot read an `arrayValue`.
  for (const values of arrays)
    expect(labelValues).toContainEqual(values.length === 1 ? values[0] : { stringValue: '["a","b"]' });
});

interface LabeledSeries {
  readonly labels: readonly { readonly key: string; readonly value: object }[];
  readonly samples: readonly { readonly value?: number | string }[];
}

const listAmountLabels = (series: readonly LabeledSeries[]): object[] =>
  series.flatMap(({ labels }) => labels.filter(({ key }) => key === 'span.amount').map(({ value }) => value));

test('encodes NaN and infinities as strings, in both labels and samples', async () => {
  const query = '{} | sum_over_time(span.amount) by (span.amount)';
  const { series } = await request<{ series: LabeledSeries[] }>('metrics/query_range', query);
  expect(listAmountLabels(series)).toEqual(expect.arrayContaining(amounts.slice(1)));
  const values = series.flatMap(({ samples }) => samples.map(({ value }) => value));
  expect(values).toEqual([1, '-Infinity', 'Infinity', 'NaN']);
});

test('compare() orders equally frequent values by type, not by the order of the spans', async () => {
  const { series } = await request<{ series: LabeledSeries[] }>('metrics/query_range', '{} | compare({ name = "" })');
  expect(listAmountLabels(series).slice(1)).toEqual([1, 4, 3, 2, 0].map((index) => amounts[index]));
});

test('lists tag values with the same text in the order of their types', async () => {
  const { tagValues } = await request<{ tagValues: { type: string; value: string }[] }>(
    'v2/search/tag/span.amount/values',
    '{}',
  );
  expect(tagValues.filter(({ value }) => value === '1').map(({ type }) => type)).toEqual(['int', 'string']);
});
