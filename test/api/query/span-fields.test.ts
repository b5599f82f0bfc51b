/** The columns of exports as conditions and keys, destinations, and the explanations of tests that cannot match. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { deriveSpanId, deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const startNs = toNs(Date.now() - 60_000);
const createSpan = (id: string, fields: Partial<JsonSpan> = {}): JsonSpan => ({
  trace: id,
  id,
  startNs,
  endNs: startNs + toNs(5),
  ...fields,
});
const longMessage = 'x'.repeat(2_000);
const spans = [
  createSpan('slow', { endNs: startNs + toNs(900), fields: { status: { code: 2, message: 'timeout' } } }),
  createSpan('child', { parent: 'slow', values: { code: 500, sql: 'SELECT id\nFROM cart\nWHERE id = $1' } }),
  createSpan('own', {
    endNs: startNs + toNs(900),
    fields: { status: { code: 2, message: 'timeout' } },
    values: { failed: 'false', duration_ms: 1, status_message: 'mine', span_id: 'mine' },
  }),
  createSpan('call', { service: 'web', kind: 3, values: { 'http.url': 'https://rates.example:8443/v1?to=a@b' } }),
  createSpan('verbose', { service: 'web', fields: { status: { code: 1, message: longMessage } } }),
];
const slowId = deriveSpanId('slow');

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  await sendSpans(node.url, spans);
});
afterAll(() => node.stop());

interface Page {
  readonly traces: readonly { readonly traceId: string }[];
  readonly warnings?: readonly string[];
}
const search = (q: string): Promise<Page> => getJson(`${node.url}/api/v1/traces`, { q });

async function findSpans(q: string): Promise<string[]> {
  const ids = new Set((await search(q)).traces.map(({ traceId }) => traceId));
  return spans.filter(({ trace }) => ids.has(deriveTraceId(trace))).map(({ id }) => id);
}

async function getError(q: string): Promise<{ message: string; suggestion: string | null }> {
  const response = await fetch(`${node.url}/api/v1/traces?${String(new URLSearchParams({ q }))}`);
  return ((await response.json()) as { error: { message: string; suggestion: string | null } }).error;
}

interface Aggregate {
  readonly total: { readonly spans: number };
  readonly groups: readonly { readonly key: readonly string[]; readonly spans: number; readonly query: string }[];
}
const aggregate = (parameters: Record<string, string>): Promise<Aggregate> =>
  getJson(`${node.url}/api/v1/aggregate`, { measure: 'count', ...parameters });

const slowTrace = deriveTraceId('slow');
const xrayId = `1-${slowTrace.slice(0, 8)}-${slowTrace.slice(8)}`;

test.each([
  [`span_id:${slowId}`, ['slow']],
  [`span_id=${slowId.toUpperCase()}`, ['slow']],
  [`spanId=${deriveSpanId('own')}`, ['own']],
  [`span_id=${deriveSpanId('own')}`, []],
  ['span_id=mine', ['own']],
  [`service:shop span_id!=${slowId}`, ['child', 'own']],
  [`parent_span_id=${slowId}`, ['child']],
  ['parent_span_id=*', ['child']],
  ['service:shop parent_span_id=""', ['slow', 'own']],
  ['status_message:timeout', ['slow', 'own']],
  ['status_message:/^time/', ['slow', 'own']],
  ['status_message:*', ['slow', 'own', 'verbose']],
  ['status_message=timeout', ['slow']],
  ['statusMessage=time*', ['slow', 'own']],
  ['otel.status_description=timeout', ['slow', 'own']],
  ['failed=true', ['slow']],
  ['service:shop failed=false', ['child', 'own']],
  ['"failed"=true', []],
  ['resource.failed=true', []],
  ['duration_ms>500', ['slow']],
  ['duration_ms=900.0', ['slow']],
  ['to:rates.example', ['call']],
  [`trace:${xrayId}`, ['slow']],
  [`trace_id=${xrayId}`, ['slow']],
])('%s finds and counts %j', async (q, expected) => {
  expect(await findSpans(q)).toEqual(expected);
  expect((await aggregate({ q })).total.spans).toBe(expected.length);
});

test.each([
  ['status_message', { timeout: 1, mine: 1, '': 1 }],
  ['statusMessage', { timeout: 2, '': 1 }],
  ['failed', { true: 1, false: 2 }],
  ['span_id', { [slowId]: 1, [deriveSpanId('child')]: 1, mine: 1 }],
  ['parent_span_id', { [slowId]: 1, '': 2 }],
])('the query of each group of %s finds its spans', async (by, expected) => {
  const { groups } = await aggregate({ q: 'service:shop', by });
  expect(Object.fromEntries(groups.map(({ key, spans: count }) => [key[0], count]))).toEqual(expected);
  for (const { query, spans: count } of groups) expect(await findSpans(query)).toHaveLength(count);
});

test('an export has the whole status message', async () => {
  const parameters = new URLSearchParams({ q: 'operation:verbose', column: 'status_message', format: 'csv' });
  const response = await fetch(`${node.url}/api/v1/export/spans?${String(parameters)}`);
  expect(await response.text()).toContain(longMessage);
});

test('the map has the host of a call that has only a URL', async () => {
  expect(await getJson(`${node.url}/api/v1/map`)).toMatchObject({ edges: [{ from: 'web', to: 'rates.example' }] });
});

describe('corrections', () => {
  test.each([
    'sql=*cart*',
    'sql=SELECT*cart*',
    'sql=*id*$1',
    "sql LIKE 'SELECT%cart%'",
    "sql LIKE 'SELECT id_FROM%'",
    "sql ILIKE 'select%CART%'",
    'sql=~"SELECT.*1"',
    '{ span.sql =~ "SELECT.*cart.*" }',
    'sql:SELECT*cart* AND _exists_:code',
    `spanId:${deriveSpanId('child')}`,
    `{ span:parentID = "${slowId}" && true }`,
  ])('the one for %s finds the span', async (q) => {
    expect(await findSpans((await getError(q)).suggestion ?? '')).toEqual(['child']);
  });

  test.each(['sql=~"cart"', "sql = 'SELECT*' AND code IS NOT NULL", "sql LIKE 'select%'"])(
    'the one for %s matches no more than the original',
    async (q) => {
      expect(await findSpans((await getError(q)).suggestion ?? '')).toEqual([]);
    },
  );

  test.each(['last:1M', 'timeout>5s', 'start>2026-12-21T13:52:00Z'])('there is none for %s', async (q) => {
    expect((await getError(q)).suggestion).toBeNull();
  });

  test.each([`trace:${slowTrace}0`, `trace=${slowTrace}0`, 'trace:abc', `trace:${'0'.repeat(32)}`, 'span_id:abc'])(
    'the error for %s is about the ID',
    async (q) => {
      expect((await getError(q)).message).toMatch(/not a valid (trace|span) ID/);
    },
  );
});

test.each([
  ['code=/^5/', 'only strings'],
  [String.raw`code=/^5\d\d$/`, 'only strings'],
  ['code=/(?s)^5..$/', 'only strings'],
  ['code=500..599', 'not a range'],
  ['duration>500', 'omit the name'],
  ['start=2026-12-21T13:52:00Z', 'time range'],
  ['end<1798552320000', 'time range'],
  ['root.operation=slow', 'root span'],
])('%s has a warning', async (q, reason) => {
  expect((await search(q)).warnings).toEqual([expect.stringContaining(reason)]);
});

test.each(['code=5*', 'sql=/v1/', String.raw`host=/^10\.0\./`, 'start=5'])('%s has no warning', async (q) => {
  expect((await search(q)).warnings ?? []).toEqual([]);
});
