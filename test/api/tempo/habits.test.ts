/** What Grafana, Kiali and people send to the Tempo API in other forms than those of `recorded.test.ts`. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { OneNode } from '../one-node.ts';

const nowMs = Date.now();
const secondMs = 1_000;
const minuteMs = 60 * secondMs;
const slashed = 'k8s.pod.label.app.kubernetes.io/name';
const share = String.raw`\\till\ticket`;
const statement = 'SELECT\t*\r\nFROM "tills" -- 100%';
const traceId = (n: number): string => `00a${n}`.padEnd(32, '0');

interface Sent {
  readonly service: string;
  readonly name: string;
  readonly agoMs: number;
  readonly attributes?: Readonly<Record<string, string | readonly string[]>>;
  readonly resource?: Readonly<Record<string, string>>;
}
const spans: readonly Sent[] = [
  {
    ...{ service: 'checkout', name: 'pay', agoMs: 2 * minuteMs, resource: { [slashed]: 'till', 'a/values': 'odd' } },
    attributes: { tags: ['red', 'blue'], statement, share, 'load%fan': 'high', 'a b': 'spaced', 'discount%20': 'ten' },
  },
  { service: 'checkout-worker', name: 'refund', agoMs: 20 * minuteMs, attributes: { tags: ['red'], note: 'CAPS' } },
  { service: 'stock', name: 'count', agoMs: 40 * minuteMs, attributes: { tags: 'green', note: 'caps' } },
  // Its clock is ahead.
  { service: 'sundial', name: 'shine', agoMs: -20 * minuteMs },
];

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  const valueOf = (value: string | readonly string[]): object =>
    typeof value === 'string'
      ? { stringValue: value }
      : { arrayValue: { values: value.map((stringValue) => ({ stringValue })) } };
  const attributesOf = (values: Sent['attributes'] = {}): object[] =>
    Object.entries(values).map(([key, value]) => ({ key, value: valueOf(value) }));
  const resourceSpans = spans.map(({ service, name, agoMs, attributes, resource }, at) => ({
    resource: { attributes: attributesOf({ 'service.name': service, ...resource }) },
    scopeSpans: [
      {
        spans: [
          {
            ...{ traceId: traceId(at), spanId: `${at + 1}`.padStart(16, 'b'), name },
            startTimeUnixNano: `${nowMs - agoMs}000000`,
            endTimeUnixNano: `${nowMs - agoMs + 5}000000`,
            ...(name === 'pay' ? { traceState: 'vendor=th:8,ot=rv:ff;th:c' } : {}),
            attributes: attributesOf(attributes),
          },
        ],
      },
    ],
  }));
  const headers = { 'content-type': 'application/json' };
  const answer = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers,
    body: JSON.stringify({ resourceSpans }),
  });
  expect(answer.status).toBe(200);
});
afterAll(async () => node.stop());

async function ask<Body>(path: string, parameters: Readonly<Record<string, string>> = {}): Promise<Body> {
  const answer = await fetch(`${node.url}/tempo/api/${path}?${new URLSearchParams(parameters).toString()}`);
  const text = await answer.text();
  if (answer.status !== 200) return `${answer.status} ${text}` as Body;
  return JSON.parse(text) as Body;
}

interface Found {
  readonly traces: readonly {
    readonly traceID: string;
    readonly spanSet?: object;
    readonly spanSets?: readonly object[];
  }[];
}
/** The numbers of the spans whose traces are found, or the error. */
async function find(parameters: Readonly<Record<string, string>>): Promise<readonly number[] | string> {
  const found = await ask<Found | string>('search', parameters);
  return typeof found === 'string'
    ? found
    : spans.flatMap((_, at) => (found.traces.some(({ traceID }) => traceID === traceId(at)) ? [at] : []));
}

describe('texts and names in TraceQL', () => {
  const grafana = (value: string): string =>
    `"${value
      .replaceAll('\\', '\\\\')
      .replaceAll('\n', String.raw`\n`)
      .replaceAll('"', String.raw`\"`)}"`;
  test.each([
    [`{ span.statement = ${grafana(statement)} }`, [0]],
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
    // grafana/grafana#72735: a variable with several values.
    ['{ name =~ "{pay,count}" && span.tags =~ "{green,blue}" }', [0, 2]],
    ['{ event.x = nil || link.x = nil }', []],
    ['{ event.x = nil || name = "pay" }', [0]],
  ])('%s', async (q, expected) => expect(await find({ q })).toEqual(expected));

  test.each([
    ['{ name = "first\nsecond" }', String.raw`must be written as \n`],
    ['{ name = "pay }', 'a text needs a second "'],
    [String.raw`{ name = "C:\Windows" }`, String.raw`\W has no meaning`],
    ['{ constructor = 1 }', 'unknown name constructor'],
    ['{ name =~ {pay,get_/v1/users/me_} }', 'several values stand in quotes'],
    ['{} | compare({ status = error }) with(extrapolate=true)', 'extrapolate is not for compare()'],
  ])('%s is refused with the reason', async (q, reason) => expect(await find({ q })).toContain(reason));
});

test("Grafana's MCP server finds the tools", async () => {
  const clientInfo = { name: 'test', version: '1' };
  const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo };
  const answer = await fetch(`${node.url}/tempo/api/mcp`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params }),
  });
  expect([answer.status, await answer.text()]).toEqual([200, expect.stringContaining('"serverInfo"')]);
});

test('a trace has its whole id, and its only set of spans under both names', async () => {
  const { traces } = await ask<Found>('search', { q: '{ name = "pay" }' });
  expect(traces).toEqual([expect.objectContaining({ traceID: traceId(0), spanSet: traces[0]?.spanSets?.[0] })]);
  const grouped = await ask<Found>('search', { q: '{ name = "pay" } | by(name)' });
  expect(grouped.traces[0]?.spanSets).toHaveLength(1);
});

describe('names and values', () => {
  const valuesOf = async (tag: string, q = ''): Promise<unknown> => {
    const found = await ask<{ tagValues: { value: string }[] } | string>(`v2/search/tag/${tag}/values`, { q });
    return typeof found === 'string' ? found : found.tagValues.map(({ value }) => value);
  };
  test.each([
    [`resource.${slashed}`, ['till']],
    [encodeURIComponent(`resource.${slashed}`), ['till']],
    [encodeURIComponent(encodeURIComponent(`resource.${slashed}`)), ['till']],
    ['resource.a/values', ['odd']],
    ['span.load%25fan', ['high']],
    ['span.discount%2520', ['ten']],
    ['span.%22a%20b%22', ['spaced']],
    ['span.tags', ['blue', 'green', 'red']],
  ])('of %s', async (tag, expected) => expect(await valuesOf(tag)).toEqual(expected));

  test('in the old form', async () => {
    for (const [tag, value] of [
      [slashed, 'till'],
      ['load%25fan', 'high'],
    ])
      expect(await ask(`search/tag/${tag}/values`)).toEqual({ tagValues: [value], metrics: {} });
    const { tagNames } = await ask<{ tagNames: string[] }>('search/tags', { scope: 'intrinsic' });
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
  ])('that fit what is finished of %s', async (q) => expect(await valuesOf('name', q)).toEqual(['pay']));

  test.each(['{ name = ', '{', '{ .a = "x" || .b = }', '{ name = "pay" } > { '])('all of them for %s', async (q) =>
    expect(await valuesOf('name', q)).toEqual(['count', 'pay', 'refund', 'shine']),
  );
});

describe('the old search', () => {
  test.each([
    [String.raw`share="\\\\till\\ticket"`, [0]],
    [`share=${share}`, [0]],
    [String.raw`statement="SELECT\t*\r\nFROM \"tills\" -- 100%"`, [0]],
    ['service.name=checkout', [0, 1]],
    ['service.name="out-work"', [1]],
    ['service.name=Checkout', []],
    ['name=o', [2]],
    ['name=.', []],
    ['note=caps', [2]],
  ])('tags=%s', async (tags, expected) => expect(await find({ tags })).toEqual(expected));

  test('with a parameter for each tag', async () => {
    expect(await find({ 'service.name': 'checkout', note: 'CAPS', limit: '5' })).toEqual([1]);
    expect(await find({ q: '{}', tags: 'a=b' })).toContain('give only one of them');
  });
});

describe('times', () => {
  const seconds = (agoMs: number): number => Math.floor((nowMs - agoMs) / secondMs);
  const count = async (parameters: Readonly<Record<string, string>>): Promise<number | string> => {
    const q = '{} | count_over_time()';
    const found = await ask<{ series: { value?: number }[] } | string>('metrics/query', { q, ...parameters });
    return typeof found === 'string' ? found : (found.series[0]?.value ?? 0);
  };
  const ago = 30 * minuteMs;
  const start = seconds(ago);
  test.each([
    ['nothing', {}, 3],
    ['since', { since: '5m' }, 1],
    ['since in seconds', { since: '1800' }, 2],
    ['since before an end', { since: '15m', end: `${seconds(10 * minuteMs)}` }, 1],
    ['only a start', { start: `${start}` }, 2],
    ['milliseconds', { start: `${start}000`, end: `${nowMs}` }, 2],
    ['microseconds', { start: `${start}000000`, end: `${nowMs}000` }, 2],
    ['nanoseconds', { start: `${start}000000000`, end: `${nowMs}000000` }, 2],
    ['fractions', { start: `${start}.5`, end: `${seconds(0)}.25` }, 2],
    ['RFC 3339', { start: new Date(nowMs - ago).toISOString() }, 2],
    // grafana/tempo#5004: a click into a chart, until it shows less than a second.
    ['one second', { start: `${seconds(2 * minuteMs)}`, end: `${seconds(2 * minuteMs)}` }, 1],
    ['a month', { since: '30d' }, 3],
  ])('of a metric: %s', async (_, parameters, expected) => expect(await count(parameters)).toBe(expected));

  test.each([
    [{ since: 'soon' }, 'is not a duration'],
    [{ start: 'yesterday' }, 'is not a time'],
    [{ start: `${seconds(0)}`, end: `${start}` }, 'start must be before end'],
  ])('%j is refused', async (parameters, reason) => expect(await count(parameters)).toContain(reason));

  test('of a search', async () => {
    const q = '{}';
    expect(await find({ q, start: `${start}000`, end: `${nowMs}` })).toEqual([0, 1]);
    expect(await find({ q, since: '5m' })).toEqual([0]);
    expect(await find({ q, start: `${seconds(90 * 24 * 60 * minuteMs)}`, end: `${seconds(0)}` })).toEqual([0, 1, 2]);
    expect(await find({ q, limit: '5000' })).toEqual([0, 1, 2, 3]);
    expect(await find({ q, limit: '5000', spss: '100' })).toContain('from 1 to 1000');
  });

  test('spans that a sampler dropped count, if that is asked for', async () => {
    const all = '({} | count_over_time()) with(extrapolate=true)';
    expect(await count({ q: all })).toBe(6);
    expect(await count({ q: '{ name = "pay" } | count_over_time() with(extrapolate=true)' })).toBe(4);
    expect(await count({ q: '({} | count_over_time()) / ({} | count_over_time()) with(extrapolate=true)' })).toBe(1);
    expect(await count({ q: '{} | max_over_time(duration) by (status) with(extrapolate=true)' })).toBe(0.005);
  });

  test('a sum does not depend on the step (grafana/tempo#7857)', async () => {
    const sumOf = async (step: string): Promise<number> => {
      const range = { start: `${seconds(60 * minuteMs)}`, end: `${seconds(-minuteMs)}` };
      const found = await ask<{ series: { samples: { value?: number }[] }[] }>('metrics/query_range', {
        ...{ q: '{ nestedSetParent < 0 && name != "shine" } | sum_over_time(duration)', step },
        ...range,
      });
      return found.series.flatMap(({ samples }) => samples).reduce((sum, { value = 0 }) => sum + value, 0);
    };
    for (const step of ['1s', '7s', '1m', '30m', '2h']) expect(await sumOf(step), step).toBeCloseTo(0.015, 9);
  });

  test.each([
    [30, 0.1],
    [300, 1],
    [3_600, 15],
    [6 * 3_600, 60],
    [86_400, 300],
    [7 * 86_400, 2_400],
  ])('in %i s, the steps are %d s long', async (range, step) => {
    const end = seconds(0);
    const parameters = { q: '{} | rate()', start: `${end - range}`, end: `${end}` };
    const { series } = await ask<{ series: { samples: { timestampMs: string }[] }[] }>(
      'metrics/query_range',
      parameters,
    );
    const [first, second] = (series[0]?.samples ?? []).map(({ timestampMs }) => Number(timestampMs));
    expect(((second ?? 0) - (first ?? 0)) / secondMs).toBe(step);
  });
});

test('if there are many spans, steps below a minute are estimated, and the answer says so', async () => {
  const { countedBytesMax } = limits;
  const many = await OneNode.start();
  const endMs = Math.floor(nowMs / minuteMs) * minuteMs;
  const count = async (step: string): Promise<readonly unknown[]> => {
    const q = '{ resource.service.name = "till" } | count_over_time() by (name)';
    const range = { start: `${endMs / secondMs - 120}`, end: `${endMs / secondMs}` };
    const answer = await fetch(
      `${many.url}/tempo/api/metrics/query_range?${new URLSearchParams({ q, step, ...range }).toString()}`,
    );
    const { series } = (await answer.json()) as { series: { samples: { value?: number }[] }[] };
    const values = series.map(({ samples }) => samples.map(({ value = 0 }) => value));
    return [answer.headers.get('quorate-partial'), values.length, values.flat().reduce((sum, value) => sum + value, 0)];
  };
  try {
    const sent = Array.from({ length: 1_000 }, (_, at) => ({
      ...{
        traceId: `${at}`.padStart(32, 'd'),
        spanId: `${at}`.padStart(16, 'd'),
        name: at % 2 === 0 ? 'scan' : 'weigh',
      },
      startTimeUnixNano: `${endMs - 100 * at - 1}000000`,
    }));
    const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'till' } }] };
    const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: sent }] }] });
    await fetch(`${many.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    expect(await count('10s')).toEqual([null, 2, 1_000]);
    Object.assign(limits, { countedBytesMax: 1 });
    const [partial, series, total] = await count('10s');
    expect([partial, series]).toEqual(['sample', 2]);
    expect(Math.abs(Number(total) - 1_000)).toBeLessThan(50);
  } finally {
    Object.assign(limits, { countedBytesMax });
    await many.stop();
  }
});
