/** Compares the responses of the Jaeger v3 HTTP API with those recorded from a real Jaeger that held the same spans. */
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
import { TestNode } from '../test-node.ts';

const timeShift = computeShiftSeconds();

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  await sendRecordedSpans(node.url, timeShift);
});
afterAll(async () => node.stop());

/** The expected responses where Quorate deliberately differs from Jaeger. */
const deliberateDifferences: Readonly<Record<string, Pick<RecordedResponse, 'status' | 'traces'>>> = {
  'summaries-depth-0': { status: 400 },
  'summaries-depth-negative': { status: 400 },
  // An unescaped plus sign arrives as a space, which has no other meaning at that position in a timestamp.
  'summaries-time-offset-plus-unescaped': { status: 200, traces: ['000000000000000005a0000000000001'] },
  'tag-array-element': { status: 200, traces: ['03a0000000000000000000000000003a'] },
};

/** Replacements for recorded responses in which Jaeger adds or loses data. */
const corrections: Readonly<Record<string, readonly [wrong: string, right: string]>> = {
  services: ['"empty-service-name",', ''],
  // Jaeger extends a span of 0 ns to 1 ns.
  'summaries-durations': ['10000001"', '10000000"'],
  // Jaeger keeps only the last of two attributes with the same key.
  'trace-attributes': ['{"key":"twice"', '{"key":"twice","value":{"stringValue":"first"}},{"key":"twice"'],
};

/** Jaeger does not serve this route either. */
const unsupportedExchange = 'dependencies-v3';
/** Quorate always reads the whole trace, and ignores the time parameters. */
const ignoredTimeExchange = 'trace-start-text';

const listTraceIds = ({ summaries = [] }: JsonMap): string[] =>
  (summaries as readonly { readonly traceId: string }[]).map(({ traceId }) => traceId);

function normalize(body: JsonMap): Json {
  const { result } = body as { readonly result?: { readonly resourceSpans: readonly JsonMap[] } };
  return result === undefined ? normalizeJson(body) : flattenOtlpSpans(result.resourceSpans);
}

const cases = readCorpus<Exchange>('jaeger-v3', timeShift)
  .filter(({ request }) => request.path.startsWith('/api/v3/') && request.method === 'GET')
  .map((exchange) => [exchange.name.replace('jaeger-v3-', ''), exchange] as const)
  .filter(([name]) => ![unsupportedExchange, ignoredTimeExchange].includes(name));

test.each(cases)('matches Jaeger: %s', async (name, { request, answer: recorded, stores, badger, anyOrder }) => {
  const response = await fetch(`${node.url}/jaeger${request.path}`);
  const body = (await response.json()) as JsonMap;
  const expectResponse = (expected: RecordedResponse): void => {
    expect(response.status, JSON.stringify(body)).toBe(expected.status);
    if (expected.status >= 400)
      expect(body).toMatchObject({ error: { httpCode: expected.status, message: expect.stringMatching(/\w/) } });
    else if (expected.traces === undefined) {
      const [wrong, right] = corrections[name] ?? ['', ''];
      const text = JSON.stringify(expected.body)
        .replace('"service-name-wrong-type",', '')
        .replace(wrong, right)
        // Quorate uses one placeholder for a missing service name, whereas Jaeger uses three.
        .replaceAll(/"(?:empty-service-name|service-name-wrong-type)"/g, '"missing-service-name"');
      expect(normalize(body)).toEqual(normalize(JSON.parse(text) as JsonMap));
    } else if (anyOrder === true) expect(listTraceIds(body).toSorted()).toEqual(expected.traces.toSorted());
    else expect(normalizeTies(listTraceIds(body))).toEqual(normalizeTies(expected.traces));
  };
  const hasSameTraces = (expected: RecordedResponse | undefined): boolean =>
    expected?.traces?.join() === listTraceIds(body).join();
  // Where Jaeger's storage backends responded differently, the corpus may allow the response of its Badger backend too.
  expectResponse(
    deliberateDifferences[name] ??
      (stores === 'either will do' && badger !== undefined && hasSameTraces(badger) ? badger : recorded),
  );
});

const recordingStartSeconds = 1_797_523_200;
const startSeconds = recordingStartSeconds + timeShift;
const formatTime = (seconds: number): string => new Date((startSeconds + seconds) * 1_000).toISOString();

/** Returns the IDs of the traces in which a span of `service` matches the tags. */
async function findTraceIds(
  service: string,
  tags: object,
  from = formatTime(0),
  to = formatTime(3_600),
): Promise<readonly string[]> {
  const query = new URLSearchParams({
    'query.serviceName': service,
    'query.startTimeMin': from,
    'query.startTimeMax': to,
    'query.attributes': JSON.stringify(tags),
  });
  const response = await fetch(`${node.url}/jaeger/api/v3/trace-summaries?${query.toString()}`);
  return listTraceIds((await response.json()) as JsonMap);
}

/** The recorded trace of the service `kinds`, which has attributes of every type. */
const kindsTraceIds = ['03a0000000000000000000000000003a'];
test.each<readonly [name: string, value: string, expectedIds: readonly string[]]>([
  ['resource.where', 'resource', kindsTraceIds],
  ['resource.where', 'span', []],
  ['resource.service.name', 'kinds', kindsTraceIds],
  ['resource.r.int', '5', kindsTraceIds],
  ['resource.r.array', '["1","2"]', kindsTraceIds],
  ['scope.name', 'kinds.scope', kindsTraceIds],
  ['scope.version', '0.9', kindsTraceIds],
  ['scope.version', '1.0', []],
  ['where', 'scope', kindsTraceIds],
  ['where', 'event', kindsTraceIds],
  ['a.array', '["x",1,true,2.5]', kindsTraceIds],
  ['a.array', '["x", 1, true, 2.5]', kindsTraceIds],
  ['a.array', '["x"]', []],
  ['a.array.empty', '[]', kindsTraceIds],
  ['a.map', '{"b":1,"deep":{"x":false},"z":"last"}', kindsTraceIds],
  ['a.map', '{"b":2}', []],
  ['span.kind', 'INTERNAL', kindsTraceIds],
  ['span.status', 'unset', kindsTraceIds],
  ['error', 'False', kindsTraceIds],
  ['error', '1', []],
])('searches by the tag %s=%s', async (name, value, expectedIds) => {
  expect(await findTraceIds('kinds', { [name]: value })).toEqual(expectedIds);
});

test('the summary of a trace without a root counts its orphan spans', async () => {
  const query = `query.serviceName=orphans&query.startTimeMin=${formatTime(0)}&query.startTimeMax=${formatTime(3_600)}`;
  const response = await fetch(`${node.url}/jaeger/api/v3/trace-summaries?${query}`);
  expect(await response.json()).toEqual({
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

test.each(['', '?rawTraces=true'])('substitutes a placeholder for missing service names: %s', async (query) => {
  const response = await fetch(`${node.url}/jaeger/api/v3/traces/11a0000000000000000000000000011a${query}`);
  const names = [...(await response.text()).matchAll(/"service.name","value":(\{.*?\})/g)].map(([, value]) => value);
  expect(names).toEqual(Array.from({ length: 4 }, () => '{"stringValue":"missing-service-name"}'));
});

test('the time range of a search includes both bounds', async () => {
  const firstTraceId = '17000000000000000000000000000170';
  expect(await findTraceIds('ticker', {}, formatTime(-60), formatTime(0))).toEqual([firstTraceId]);
  expect(await findTraceIds('ticker', {}, formatTime(0), formatTime(0.001))).toEqual([firstTraceId]);
  expect(await findTraceIds('ticker', {}, formatTime(-60), formatTime(-0.001))).toEqual([]);
});

test('reports an operation without a span kind as internal, because the UI requires a kind', async () => {
  const span = {
    traceId: 'ab'.repeat(16),
    spanId: '01'.repeat(8),
    name: 'plain',
    startTimeUnixNano: String(Date.now() * 1e6),
  };
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'kindless' } }] };
  const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] });
  await fetch(`${node.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  const response = await fetch(`${node.url}/jaeger/api/v3/operations?service=kindless`);
  expect(await response.json()).toEqual({ operations: [{ name: 'plain', spanKind: 'internal' }] });
});

test('rejects query.filter, because ignoring it would return the wrong traces', async () => {
  const response = await fetch(
    `${node.url}/jaeger/api/v3/traces?query.startTimeMin=${formatTime(0)}&query.startTimeMax=${formatTime(9)}&query.filter={}`,
  );
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('query.filter')]);
});

test.each(['traces/', 'v3/traces/'])('/api/%s accepts base64 trace IDs', async (path) => {
  for (const [hex, encoding] of [
    ['01a0000000000000000000000000001a', 'base64'],
    ['01a0000000000000000000000000001a', 'base64url'],
    ['05a0000000000001', 'base64'],
  ] as const) {
    const id = encodeURIComponent(Buffer.from(hex, 'hex').toString(encoding));
    expect((await fetch(`${node.url}/jaeger/api/${path}${id}`)).status).toBe(200);
  }
});
