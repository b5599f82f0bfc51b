/**
 * Search requests as users typically write them either find every matching span, or return a message that explains what
 * to change.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestNode } from '../test-node.ts';

const hourMs = 3_600_000;
const longPrompt = `${'a long prompt '.repeat(5_000)}about a parcel`;
/** The IDs of a current trace, and of one from a client whose clock is two hours ahead. */
const ids = { now: 'a1'.repeat(16), ahead: 'b2'.repeat(16) };

let node: TestNode;

async function send(traceId: string, startMs: number, attributes: object): Promise<void> {
  const startTimeUnixNano = `${startMs}000000`;
  const span = {
    traceId,
    spanId: '00000000000000a1',
    name: 'ask',
    startTimeUnixNano,
    endTimeUnixNano: startTimeUnixNano,
  };
  const keyValues = Object.entries(attributes).map(([key, value]) => ({ key, value: value as object }));
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'agent' } }] };
  const body = JSON.stringify({
    resourceSpans: [{ resource, scopeSpans: [{ spans: [{ ...span, attributes: keyValues }] }] }],
  });
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body,
  });
  expect(response.status).toBe(200);
}

interface SearchResponse {
  readonly traces: readonly { readonly traceId: string }[];
  readonly error: { readonly message: string };
}

const fetchJson = async (path: string): Promise<SearchResponse> =>
  (await (await fetch(`${node.url}${path}`)).json()) as SearchResponse;
const findTraceIds = async (parameters: Record<string, string>): Promise<string[]> =>
  (await fetchJson(`/api/v1/traces?${String(new URLSearchParams(parameters))}`)).traces.map(({ traceId }) => traceId);

beforeAll(async () => {
  node = await TestNode.start();
  const message = { kvlistValue: { values: [{ key: 'role', value: { stringValue: 'user' } }] } };
  await send(ids.now, Date.now() - 1_000, {
    prompt: { stringValue: longPrompt },
    messages: { arrayValue: { values: [message] } },
  });
  await send(ids.ahead, Date.now() + 2 * hourMs, {});
});
afterAll(() => node.stop());

test('finds a span with a future timestamp, unless the request sets an end time', async () => {
  expect(await findTraceIds({ q: 'service:agent' })).toEqual([ids.ahead, ids.now]);
  expect(await findTraceIds({ q: 'service:agent last:1h' })).toEqual([ids.ahead, ids.now]);
  expect(await findTraceIds({ to: 'now' })).toEqual([ids.now]);
});

test('finds a trace by its ID, also in combination with other conditions', async () => {
  expect(await findTraceIds({ q: `trace_id=${ids.now}` })).toEqual([ids.now]);
  expect(await findTraceIds({ q: `{trace:${ids.now}} or {trace:${ids.ahead}}`, limit: '5' })).toEqual([
    ids.ahead,
    ids.now,
  ]);
  expect(await findTraceIds({ q: `trace:${ids.now} error` })).toEqual([]);
  expect(await findTraceIds({ q: `-trace:${ids.now}` })).toEqual([ids.ahead]);
  const unknownId = 'c3'.repeat(16);
  expect(await findTraceIds({ q: `trace:${unknownId}` })).toEqual([]);
  // See jaegertracing/jaeger#310: an unknown ID must not hide the other traces.
  expect(await findTraceIds({ q: `trace:${unknownId} or trace:${ids.now}` })).toEqual([ids.now]);
  // See SigNoz/signoz#5163: the selected time range must not hide a trace that is requested by ID.
  expect(await findTraceIds({ q: `trace:${ids.now}`, to: '2020-01-01' })).toEqual([ids.now]);
});

// See jaegertracing/jaeger-ui#4165: agent messages are lists of maps.
test('searches long values and maps in full', async () => {
  for (const q of ['prompt=/a parcel$/', '*=/(?i)PARCEL/', 'messages=user', '*=user'])
    expect(await findTraceIds({ q }), q).toEqual([ids.now]);
});

describe.each([
  ['prompt=/parce{1}l/', '.prompt =~ ".*parce{1}l"', true],
  ['prompt!=/parce{1}l/', '.prompt !~ ".*parce{1}l"', false],
  // Only the last word has a `c`, so a prefix of the value would match.
  ['prompt=/^[^c]{2,}$/', '.prompt =~ "[^c]{2,}"', false],
])('the complex pattern in %s is tested against the whole value', (q, filter, isMatch) => {
  test.each([
    ['/api/v1/traces', { q }, ids.now],
    ['/api/v1/aggregate', { q, by: 'operation' }, '"ask"'],
    ['/api/v1/groups', { q, by: 'operation' }, '"ask"'],
    ['/tempo/api/search', { q: `{ ${filter} }` }, ids.now],
    ['/tempo/api/metrics/query', { q: `{ ${filter} } | count_over_time() by (name)`, since: '1h' }, '"ask"'],
  ])('by %s', async (path, parameters, expected) => {
    const body = await fetchJson(`${path}?${String(new URLSearchParams(parameters))}`);
    expect(body).not.toHaveProperty('error');
    expect(JSON.stringify(body).includes(expected)).toBe(isMatch);
  });
});

test('marks a value list as incomplete if it omits long values or maps', async () => {
  for (const key of ['prompt', 'messages'])
    expect(await fetchJson(`/api/v1/attributes/${key}/values`)).toMatchObject({ values: [], more: true });
  expect(await fetchJson('/api/v1/conditions?text=a&limit=1')).toMatchObject({ more: true });
});

test.each([
  [`/api/v1/traces/${ids.now}?requestId=7`, 'requestId'],
  ['/api/v1/traces?q=error&t=1&utm_source=mail', 't, utm_source'],
  ['/api/v1/attributes?a%0D%0Ab%E2%82%AC=1', 'a%0D%0Ab%E2%82%AC'],
  ['/api/v1/cluster/history?since=5', 'since'],
  ['/api/v1/services?consistency=stale', null],
])('%s succeeds, and lists the ignored parameters', async (path, ignored) => {
  const response = await fetch(`${node.url}${path}`);
  expect([response.status, response.headers.get('quorate-ignored-parameters')]).toEqual([200, ignored]);
});

test.each(['aggregate', 'export/spans', 'export/groups', 'groups', 'usage', 'services', 'map', 'traces/histogram'])(
  'the report /api/v1/%s rejects any unknown parameter',
  async (path) => {
    const response = await fetch(`${node.url}/api/v1/${path}?currency=EUR`);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('currency')]);
  },
);

test.each([
  ['/api/v1/aggregate?period=last-month', 'unknown parameter "period" for /api/v1/aggregate: did you mean "range"?'],
  [
    '/api/v1/traces?from=2026-07-01&timeZone=Europe/Berlin',
    'unknown parameter "timeZone" for /api/v1/traces: use "from" and "to" with an offset, as in 2026-07-01T00:00%2B02:00',
  ],
  ['/api/v1/traces?query=error', 'unknown parameter "query" for /api/v1/traces: did you mean "q"?'],
  ['/api/v1/traces?q=error&Limit=3', 'unknown parameter "Limit" for /api/v1/traces: did you mean "limit"?'],
  ['/api/v1/traces?start=now-1h', 'unknown parameter "start" for /api/v1/traces: did you mean "from"?'],
  ['/api/v1/traces?service=checkout', 'put the condition in the query, as in q=service:...'],
  ['/api/v1/traces?up_to=5', 'did you mean "upTo"?'],
  ['/api/v1/traces?requestId=7&limti=5', 'did you mean "limit"?'],
  ['/api/v1/services/checkout/red?group=service', 'unknown parameter "group"'],
  [`/api/v1/traces/${'a1'.repeat(16)}?asof=5`, 'did you mean "asOf"?'],
  ['/api/v1/events?error=true', 'did you mean "errors"?'],
])('rejects %s with a suggestion', async (path, message) => {
  const { error } = await fetchJson(path);
  expect(error).toMatchObject({ code: 'bad-request' });
  expect(error.message).toContain(message);
});

test('accepts cache-busting and consistency parameters', async () => {
  for (const path of [
    '/api/v1/traces?_=1798552320',
    '/api/v1/services?consistency=stale',
    '/api/v1/cluster?consistency=stale',
  ])
    expect(await fetchJson(path), path).not.toHaveProperty('error');
});
