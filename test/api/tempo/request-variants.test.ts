/** Request variants that Grafana, Kiali and users send to the Tempo API, beyond those in `recorded.test.ts`. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { TestNode } from '../test-node.ts';

/** Never a whole second, because a range excludes a span that starts exactly at its lower bound. */
const nowMs = Math.floor(Date.now() / 1_000) * 1_000 - 500;
const secondMs = 1_000;
const minuteMs = 60 * secondMs;
const keyWithSlash = 'k8s.pod.label.app.kubernetes.io/name';
const uncPath = String.raw`\\till\ticket`;
const statement = 'SELECT\t*\r\nFROM "tills" -- 100%';
const traceId = (n: number): string => `00a${n}`.padEnd(32, '0');

interface SpanSpec {
  readonly service: string;
  readonly name: string;
  readonly agoMs: number;
  readonly attributes?: Readonly<Record<string, string | readonly string[]>>;
  readonly resource?: Readonly<Record<string, string>>;
}
const spans: readonly SpanSpec[] = [
  {
    ...{
      service: 'checkout',
      name: 'pay',
      agoMs: 2 * minuteMs,
      resource: { [keyWithSlash]: 'till', 'a/values': 'odd' },
    },
    attributes: {
      tags: ['red', 'blue'],
      statement,
      share: uncPath,
      'load%fan': 'high',
      'a b': 'spaced',
      'discount%20': 'ten',
    },
  },
  { service: 'checkout-worker', name: 'refund', agoMs: 20 * minuteMs, attributes: { tags: ['red'], note: 'CAPS' } },
  { service: 'stock', name: 'count', agoMs: 40 * minuteMs, attributes: { tags: 'green', note: 'caps' } },
  // This service's clock runs ahead.
  { service: 'sundial', name: 'shine', agoMs: -20 * minuteMs },
];

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  const encodeValue = (value: string | readonly string[]): object =>
    typeof value === 'string'
      ? { stringValue: value }
      : { arrayValue: { values: value.map((stringValue) => ({ stringValue })) } };
  const encodeAttributes = (values: SpanSpec['attributes'] = {}): object[] =>
    Object.entries(values).map(([key, value]) => ({ key, value: encodeValue(value) }));
  const resourceSpans = spans.map(({ service, name, agoMs, attributes, resource }, index) => ({
    resource: { attributes: encodeAttributes({ 'service.name': service, ...resource }) },
    scopeSpans: [
      {
        spans: [
          {
            ...{ traceId: traceId(index), spanId: `${index + 1}`.padStart(16, 'b'), name },
            startTimeUnixNano: `${nowMs - agoMs}000000`,
            endTimeUnixNano: `${nowMs - agoMs + 5}000000`,
            // The sampling threshold `th:c` in the `ot` entry means that this span represents four spans.
            ...(name === 'pay' ? { traceState: 'vendor=th:8,ot=rv:ff;th:c' } : {}),
            attributes: encodeAttributes(attributes),
          },
        ],
      },
    ],
  }));
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers,
    body: JSON.stringify({ resourceSpans }),
  });
  expect(response.status).toBe(200);
});
afterAll(async () => node.stop());

async function request<Body>(path: string, parameters: Readonly<Record<string, string>> = {}): Promise<Body> {
  const response = await fetch(`${node.url}/tempo/api/${path}?${new URLSearchParams(parameters).toString()}`);
  const text = await response.text();
  if (response.status !== 200) return `${response.status} ${text}` as Body;
  return JSON.parse(text) as Body;
}

interface SearchResponse {
  readonly traces: readonly {
    readonly traceID: string;
    readonly spanSet?: object;
    readonly spanSets?: readonly object[];
  }[];
}
/** Returns the indexes in `spans` of the traces that are found, or the error. */
async function find(parameters: Readonly<Record<string, string>>): Promise<readonly number[] | string> {
  const result = await request<SearchResponse | string>('search', parameters);
  return typeof result === 'string'
    ? result
    : spans.flatMap((_, index) => (result.traces.some(({ traceID }) => traceID === traceId(index)) ? [index] : []));
}

describe('strings and names in TraceQL', () => {
  const quoteLikeGrafana = (value: string): string =>
    `"${value
      .replaceAll('\\', '\\\\')
      .replaceAll('\n', String.raw`\n`)
      .replaceAll('"', String.raw`\"`)}"`;
  test.each([
    [`{ span.statement = ${quoteLikeGrafana(statement)} }`, [0]],
    [`{ span.statement = \`${statement}\` }`, [0]],
    [String.raw`{ span.note = "\x43\101\u0050\U00000053" }`, [1]],
    [String.raw`{ span.share = "\\\\till\\ticket" }`, [0]],
    ['{ span."load%fan" = "high" && span."a b" != nil }', [0]],
    ['{ // comment\n name = /* which? */ "pay" } // end', [0]],
    ['{ nestedSetLeft < maxInt && nestedSetLeft > minInt && name = "pay" }', [0]],
    ['{ span.tags != "red" }', [2]],
    ['{ span.tags != "green" }', [0, 1]],
    ['{ "blue" != span.tags }', [1, 2]],
    ['{ span.tags !~ "r.*" }', [2]],
    ['{ span.tags !~ "b.*" && span.tags =~ "r.*" }', [1]],
    ['{ .tags != "red" && name != "none" }', [2]],
    ['{ name = "shine" }', [3]],
    // grafana/grafana#72735: a multi-value variable.
    ['{ name =~ "{pay,count}" && span.tags =~ "{green,blue}" }', [0, 2]],
    ['{ event.x = nil || link.x = nil }', []],
    ['{ event.x = nil || name = "pay" }', [0]],
  ])('%s finds the spans %j', async (q, expected) => expect(await find({ q })).toEqual(expected));

  test.each([
    ['{ name = "first\nsecond" }', 'unescaped line break'],
    ['{ name = "pay }', 'unterminated string (missing closing ")'],
    [String.raw`{ name = "C:\Windows" }`, String.raw`invalid escape sequence \W`],
    ['{ constructor = 1 }', 'unknown identifier constructor'],
    ['{ name =~ {pay,get_/v1/users/me_} }', 'multiple values must be in one quoted string'],
    ['{} | compare({ status = error }) with(extrapolate=true)', 'extrapolate cannot be used with compare()'],
  ])('rejects %s with the reason', async (q, reason) => expect(await find({ q })).toContain(reason));
});

test("serves MCP at the path that Grafana's MCP server uses", async () => {
  const clientInfo = { name: 'test', version: '1' };
  const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo };
  const response = await fetch(`${node.url}/tempo/api/mcp`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params }),
  });
  expect([response.status, await response.text()]).toEqual([200, expect.stringContaining('"serverInfo"')]);
});

test('returns the full trace ID, and a single span set as both spanSet and spanSets', async () => {
  const { traces } = await request<SearchResponse>('search', { q: '{ name = "pay" }' });
  expect(traces).toEqual([expect.objectContaining({ traceID: traceId(0), spanSet: traces[0]?.spanSets?.[0] })]);
  const grouped = await request<SearchResponse>('search', { q: '{ name = "pay" } | by(name)' });
  expect(grouped.traces[0]?.spanSets).toHaveLength(1);
});

describe('tag names and values', () => {
  const listValues = async (tag: string, q = ''): Promise<unknown> => {
    const result = await request<{ tagValues: { value: string }[] } | string>(`v2/search/tag/${tag}/values`, { q });
    return typeof result === 'string' ? result : result.tagValues.map(({ value }) => value);
  };
  test.each([
    [`resource.${keyWithSlash}`, ['till']],
    [encodeURIComponent(`resource.${keyWithSlash}`), ['till']],
    [encodeURIComponent(encodeURIComponent(`resource.${keyWithSlash}`)), ['till']],
    ['resource.a/values', ['odd']],
    ['span.load%25fan', ['high']],
    ['span.discount%2520', ['ten']],
    ['span.%22a%20b%22', ['spaced']],
    ['span.tags', ['blue', 'green', 'red']],
  ])('lists the values of %s', async (tag, expected) => expect(await listValues(tag)).toEqual(expected));

  test('are served by the v1 routes too', async () => {
    for (const [tag, value] of [
      [keyWithSlash, 'till'],
      ['load%25fan', 'high'],
    ])
      expect(await request(`search/tag/${tag}/values`)).toEqual({ tagValues: [value], metrics: {} });
    const { tagNames } = await request<{ tagNames: string[] }>('search/tags', { scope: 'intrinsic' });
    expect(tagNames).toContain('rootServiceName');
  });

  test.each([
    '{ resource.service.name = "checkout" && name = ',
    '{ resource.service.name = "checkout" && name = }',
    '{ resource.service.name = "checkout" && name = "p',
    '{ resource.service.name = "checkout" && ',
    '{ resource.service.name = "checkout" && na',
    '{ resource.service.name = "checkout" && status = err',
    '{ name != && resource.service.name = "checkout" && (span.x =~ ',
    '{ resource.service.name = "checkout" && !span.x = ',
    '{ resource.service.name = "checkout" } | rate() by (',
    '{ resource.service.name = "checkout" } | select(name)',
  ])('are filtered by the complete conditions of the unfinished query %s', async (q) =>
    expect(await listValues('name', q)).toEqual(['pay']),
  );

  test.each(['{ name = ', '{', '{ .a = "x" || .b = }', '{ name = "pay" } > { '])(
    'are not filtered for the query %s',
    async (q) => expect(await listValues('name', q)).toEqual(['count', 'pay', 'refund', 'shine']),
  );
});

describe('the legacy tag search', () => {
  test.each([
    [String.raw`share="\\\\till\\ticket"`, [0]],
    [`share=${uncPath}`, [0]],
    [String.raw`statement="SELECT\t*\r\nFROM \"tills\" -- 100%"`, [0]],
    ['service.name=checkout', [0, 1]],
    ['service.name="out-work"', [1]],
    ['service.name=Checkout', []],
    ['name=o', [2]],
    ['name=.', []],
    ['note=caps', [2]],
  ])('tags=%s finds the spans %j', async (tags, expected) => expect(await find({ tags })).toEqual(expected));

  test('accepts a separate parameter for each tag', async () => {
    expect(await find({ 'service.name': 'checkout', note: 'CAPS', limit: '5' })).toEqual([1]);
    expect(await find({ q: '{}', tags: 'a=b' })).toContain('use only one of them');
  });
});

describe('time ranges and metrics', () => {
  const toEpochSeconds = (agoMs: number): number => Math.floor((nowMs - agoMs) / secondMs);
  const count = async (parameters: Readonly<Record<string, string>>): Promise<number | string> => {
    const q = '{} | count_over_time()';
    const result = await request<{ series: { value?: number }[] } | string>('metrics/query', { q, ...parameters });
    return typeof result === 'string' ? result : (result.series[0]?.value ?? 0);
  };
  const rangeMs = 30 * minuteMs;
  const start = toEpochSeconds(rangeMs);
  test.each([
    ['the default', {}, 3],
    ['since', { since: '5m' }, 1],
    ['since in seconds', { since: '1800' }, 2],
    ['since before an end', { since: '15m', end: `${toEpochSeconds(10 * minuteMs)}` }, 1],
    ['only a start', { start: `${start}` }, 2],
    ['milliseconds', { start: `${start}000`, end: `${nowMs}` }, 2],
    ['microseconds', { start: `${start}000000`, end: `${nowMs}000` }, 2],
    ['nanoseconds', { start: `${start}000000000`, end: `${nowMs}000000` }, 2],
    ['fractions', { start: `${start}.5`, end: `${toEpochSeconds(0)}.25` }, 2],
    ['RFC 3339', { start: new Date(nowMs - rangeMs).toISOString() }, 2],
    // grafana/tempo#5004: zooming into a chart until it covers less than a second.
    ['one second', { start: `${toEpochSeconds(2 * minuteMs)}`, end: `${toEpochSeconds(2 * minuteMs)}` }, 1],
    ['a month', { since: '30d' }, 3],
  ])('a metric query accepts a range given as: %s', async (_, parameters, expected) =>
    expect(await count(parameters)).toBe(expected),
  );

  test.each([
    [{ since: 'soon' }, 'is not a duration'],
    [{ start: 'yesterday' }, 'must be a time'],
    [{ start: `${toEpochSeconds(0)}`, end: `${start}` }, 'start must be before end'],
  ])('rejects %j', async (parameters, reason) => expect(await count(parameters)).toContain(reason));

  test('a search accepts time ranges and large limits', async () => {
    const q = '{}';
    expect(await find({ q, start: `${start}000`, end: `${nowMs}` })).toEqual([0, 1]);
    expect(await find({ q, since: '5m' })).toEqual([0]);
    expect(await find({ q, start: `${toEpochSeconds(90 * 24 * 60 * minuteMs)}`, end: `${toEpochSeconds(0)}` })).toEqual(
      [0, 1, 2],
    );
    expect(await find({ q, limit: '5000' })).toEqual([0, 1, 2, 3]);
    expect(await find({ q, limit: '5000', spss: '100' })).toContain('between 1 and 1000');
  });

  test('with(extrapolate=true) accounts for spans that a sampler dropped', async () => {
    const extrapolated = '({} | count_over_time()) with(extrapolate=true)';
    expect(await count({ q: extrapolated })).toBe(6);
    expect(await count({ q: '{ name = "pay" } | count_over_time() with(extrapolate=true)' })).toBe(4);
    expect(await count({ q: '({} | count_over_time()) / ({} | count_over_time()) with(extrapolate=true)' })).toBe(1);
    expect(await count({ q: '{} | max_over_time(duration) by (status) with(extrapolate=true)' })).toBe(0.005);
  });

  test('a sum does not depend on the step (grafana/tempo#7857)', async () => {
    const sumWithStep = async (step: string): Promise<number> => {
      const range = { start: `${toEpochSeconds(60 * minuteMs)}`, end: `${toEpochSeconds(-minuteMs)}` };
      const result = await request<{ series: { samples: { value?: number }[] }[] }>('metrics/query_range', {
        ...{ q: '{ nestedSetParent < 0 && name != "shine" } | sum_over_time(duration)', step },
        ...range,
      });
      return result.series.flatMap(({ samples }) => samples).reduce((sum, { value = 0 }) => sum + value, 0);
    };
    for (const step of ['1s', '7s', '1m', '30m', '2h']) expect(await sumWithStep(step), step).toBeCloseTo(0.015, 9);
  });

  test.each([
    [30, 0.1],
    [300, 1],
    [3_600, 15],
    [6 * 3_600, 60],
    [86_400, 300],
    [7 * 86_400, 2_400],
  ])('a range of %i s defaults to steps of %d s', async (range, step) => {
    const end = toEpochSeconds(0);
    const parameters = { q: '{} | rate()', start: `${end - range}`, end: `${end}` };
    const { series } = await request<{ series: { samples: { timestampMs: string }[] }[] }>(
      'metrics/query_range',
      parameters,
    );
    const [first, second] = (series[0]?.samples ?? []).map(({ timestampMs }) => Number(timestampMs));
    expect(((second ?? 0) - (first ?? 0)) / secondMs).toBe(step);
  });
});

test('counts sub-minute steps exactly, even if a longer step would use rollups', async () => {
  const { countedBytesMax } = limits;
  const busyNode = await TestNode.start();
  const endMs = Math.floor(nowMs / minuteMs) * minuteMs;
  /** Returns the `quorate-gaps` header, the number of series, and the sum of all samples. */
  const count = async (step: string): Promise<readonly unknown[]> => {
    const q = '{ resource.service.name = "till" } | count_over_time() by (name)';
    const range = { start: `${endMs / secondMs - 120}`, end: `${endMs / secondMs}` };
    const response = await fetch(
      `${busyNode.url}/tempo/api/metrics/query_range?${new URLSearchParams({ q, step, ...range }).toString()}`,
    );
    const { series } = (await response.json()) as { series: { samples: { value?: number }[] }[] };
    const values = series.map(({ samples }) => samples.map(({ value = 0 }) => value));
    return [response.headers.get('quorate-gaps'), values.length, values.flat().reduce((sum, value) => sum + value, 0)];
  };
  try {
    const manySpans = Array.from({ length: 1_000 }, (_, index) => ({
      ...{
        traceId: `${index}`.padStart(32, 'd'),
        spanId: `${index}`.padStart(16, 'd'),
        name: index % 2 === 0 ? 'scan' : 'weigh',
      },
      startTimeUnixNano: `${endMs - 100 * index - 1}000000`,
    }));
    const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'till' } }] };
    const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: manySpans }] }] });
    await fetch(`${busyNode.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    expect(await count('10s')).toEqual([null, 2, 1_000]);
    Object.assign(limits, { countedBytesMax: 1 });
    expect(await count('10s')).toEqual([null, 2, 1_000]);
  } finally {
    Object.assign(limits, { countedBytesMax });
    await busyNode.stop();
  }
});

test("the probe of Grafana's MCP server succeeds", async () => {
  expect((await fetch(`${node.url}/tempo/api/mcp`, { method: 'DELETE' })).status).toBe(200);
});
