/** Answers to the requests of newer Jaeger UIs, compared with those of a real Jaeger that held the same spans. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import {
  type Exchange,
  type Json,
  type JsonMap,
  computeShiftSeconds,
  normalizeTies,
  flattenOtlpSpans,
  readCorpus,
  type RecordedResponse,
  sendRecordedSpans,
  normalizeJson,
} from '../../support/corpus.ts';
import { OneNode } from '../one-node.ts';

const movedBy = computeShiftSeconds();

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  await sendRecordedSpans(node.url, movedBy);
});
afterAll(async () => node.stop());

/** Where Quorate answers otherwise, on purpose. */
const ours: Readonly<Record<string, Pick<RecordedResponse, 'status' | 'traces'>>> = {
  'summaries-depth-0': { status: 400 },
  'summaries-depth-negative': { status: 400 },
  // The plus sign arrives as a space, and a time cannot have one there.
  'summaries-time-offset-plus-unescaped': { status: 200, traces: ['000000000000000005a0000000000001'] },
  'tag-array-element': { status: 200, traces: ['03a0000000000000000000000000003a'] },
};

/** Where an answer of Jaeger has more than the spans say, or less. */
const corrected: Readonly<Record<string, readonly [wrong: string, right: string]>> = {
  services: ['"empty-service-name",', ''],
  // A span that lasts 0 ns gets 1 ns in Jaeger.
  'summaries-durations': ['10000001"', '10000000"'],
  // Jaeger keeps the last of two attributes with one key.
  'trace-attributes': ['{"key":"twice"', '{"key":"twice","value":{"stringValue":"first"}},{"key":"twice"'],
};

/** Not served by Jaeger either. */
const notThere = 'dependencies-v3';
/** Quorate reads a trace whole, whatever time is given. */
const ignoredTime = 'trace-start-text';

const idsIn = ({ summaries = [] }: JsonMap): string[] =>
  (summaries as readonly { readonly traceId: string }[]).map(({ traceId }) => traceId);

function comparable(body: JsonMap): Json {
  const { result } = body as { readonly result?: { readonly resourceSpans: readonly JsonMap[] } };
  return result === undefined ? normalizeJson(body) : flattenOtlpSpans(result.resourceSpans);
}

const named = readCorpus<Exchange>('jaeger-v3', movedBy)
  .filter(({ request }) => request.path.startsWith('/api/v3/') && request.method === 'GET')
  .map((exchange) => [exchange.name.replace('jaeger-v3-', ''), exchange] as const)
  .filter(([name]) => ![notThere, ignoredTime].includes(name));

test.each(named)('%s', async (name, { request, answer, stores, badger, anyOrder }) => {
  const got = await fetch(`${node.url}/jaeger${request.path}`);
  const body = (await got.json()) as JsonMap;
  const matches = (wanted: RecordedResponse): void => {
    expect(got.status, JSON.stringify(body)).toBe(wanted.status);
    if (wanted.status >= 400)
      expect(body).toMatchObject({ error: { httpCode: wanted.status, message: expect.stringMatching(/\w/) } });
    else if (wanted.traces === undefined) {
      const [wrong, right] = corrected[name] ?? ['', ''];
      const text = JSON.stringify(wanted.body)
        .replace('"service-name-wrong-type",', '')
        .replace(wrong, right)
        // Quorate has one name for services without one, where Jaeger has three.
        .replaceAll(/"(?:empty-service-name|service-name-wrong-type)"/g, '"missing-service-name"');
      expect(comparable(body)).toEqual(comparable(JSON.parse(text) as JsonMap));
    } else if (anyOrder === true) expect(idsIn(body).toSorted()).toEqual(wanted.traces.toSorted());
    else expect(normalizeTies(idsIn(body))).toEqual(normalizeTies(wanted.traces));
  };
  const hasFound = (wanted: RecordedResponse | undefined): boolean => wanted?.traces?.join() === idsIn(body).join();
  matches(ours[name] ?? (stores === 'either will do' && badger !== undefined && hasFound(badger) ? badger : answer));
});

const startSeconds = 1_797_523_200 + movedBy;
const at = (seconds: number): string => new Date((startSeconds + seconds) * 1_000).toISOString();

/** The ids of the traces in which a span of the service meets the tags. */
async function find(service: string, tags: object, from = at(0), to = at(3_600)): Promise<readonly string[]> {
  const query = new URLSearchParams({
    'query.serviceName': service,
    'query.startTimeMin': from,
    'query.startTimeMax': to,
    'query.attributes': JSON.stringify(tags),
  });
  const got = await fetch(`${node.url}/jaeger/api/v3/trace-summaries?${query.toString()}`);
  return idsIn((await got.json()) as JsonMap);
}

const kinds = ['03a0000000000000000000000000003a'];
test.each<readonly [name: string, value: string, found: readonly string[]]>([
  ['resource.where', 'resource', kinds],
  ['resource.where', 'span', []],
  ['resource.service.name', 'kinds', kinds],
  ['resource.r.int', '5', kinds],
  ['resource.r.array', '["1","2"]', kinds],
  ['scope.name', 'kinds.scope', kinds],
  ['scope.version', '0.9', kinds],
  ['scope.version', '1.0', []],
  ['where', 'scope', kinds],
  ['where', 'event', kinds],
  ['a.array', '["x",1,true,2.5]', kinds],
  ['a.array', '["x", 1, true, 2.5]', kinds],
  ['a.array', '["x"]', []],
  ['a.array.empty', '[]', kinds],
  ['a.map', '{"b":1,"deep":{"x":false},"z":"last"}', kinds],
  ['a.map', '{"b":2}', []],
  ['span.kind', 'INTERNAL', kinds],
  ['span.status', 'unset', kinds],
  ['error', 'False', kinds],
  ['error', '1', []],
])('the tag %s=%s', async (name, value, found) => {
  expect(await find('kinds', { [name]: value })).toEqual(found);
});

test('a trace without a root says how many spans miss their parent', async () => {
  const query = `query.serviceName=orphans&query.startTimeMin=${at(0)}&query.startTimeMax=${at(3_600)}`;
  const got = await fetch(`${node.url}/jaeger/api/v3/trace-summaries?${query}`);
  expect(await got.json()).toEqual({
    summaries: [
      {
        traceId: '06a0000000000000000000000000006a',
        minStartTimeUnixNano: `${startSeconds + 660}000000000`,
        maxEndTimeUnixNano: `${startSeconds + 660}040000000`,
        spanCount: 3,
        orphanSpanCount: 2,
        services: [{ name: 'orphans', spanCount: 3 }],
      },
    ],
  });
});

test.each(['', '?rawTraces=true'])('all services of a trace have a name: %s', async (form) => {
  const got = await fetch(`${node.url}/jaeger/api/v3/traces/11a0000000000000000000000000011a${form}`);
  const names = [...(await got.text()).matchAll(/"service.name","value":(\{.*?\})/g)].map(([, value]) => value);
  expect(names).toEqual(Array.from({ length: 4 }, () => '{"stringValue":"missing-service-name"}'));
});

test('a search has the spans that start at its end', async () => {
  const first = '17000000000000000000000000000170';
  expect(await find('ticker', {}, at(-60), at(0))).toEqual([first]);
  expect(await find('ticker', {}, at(0), at(0.001))).toEqual([first]);
  expect(await find('ticker', {}, at(-60), at(-0.001))).toEqual([]);
});

test('an operation whose spans have no kind is internal: the UI demands a kind', async () => {
  const span = {
    traceId: 'ab'.repeat(16),
    spanId: '01'.repeat(8),
    name: 'plain',
    startTimeUnixNano: String(Date.now() * 1e6),
  };
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'kindless' } }] };
  const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] });
  await fetch(`${node.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  const got = await fetch(`${node.url}/jaeger/api/v3/operations?service=kindless`);
  expect(await got.json()).toEqual({ operations: [{ name: 'plain', spanKind: 'internal' }] });
});

test('a filter is refused, because the answer would have other traces', async () => {
  const got = await fetch(
    `${node.url}/jaeger/api/v3/traces?query.startTimeMin=${at(0)}&query.startTimeMax=${at(9)}&query.filter={}`,
  );
  expect([got.status, await got.text()]).toEqual([400, expect.stringContaining('query.filter')]);
});

test.each(['traces/', 'v3/traces/'])('/api/%s takes ids in base64', async (path) => {
  for (const [hex, code] of [
    ['01a0000000000000000000000000001a', 'base64'],
    ['01a0000000000000000000000000001a', 'base64url'],
    ['05a0000000000001', 'base64'],
  ] as const) {
    const id = encodeURIComponent(Buffer.from(hex, 'hex').toString(code));
    expect((await fetch(`${node.url}/jaeger/api/${path}${id}`)).status).toBe(200);
  }
});
