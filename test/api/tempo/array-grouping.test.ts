/** TraceQL keeps arrays in separate groups if they differ only in the types or the boundaries of their elements. */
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

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  const spans = arrays.map((values, index) => ({
    traceId: 'a'.repeat(32),
    spanId: `${index}`.padStart(16, 'b'),
    name: 'pay',
    startTimeUnixNano: `${nowMs - 120_000}000000`,
    endTimeUnixNano: `${nowMs - 119_000}000000`,
    attributes: [{ key: 'tags', value: { arrayValue: { values } } }],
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
  for (const values of arrays) expect(labelValues).toContainEqual({ arrayValue: { values } });
});
