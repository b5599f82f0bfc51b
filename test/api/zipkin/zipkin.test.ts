/** Compares the responses of the Zipkin API with those recorded from a real Zipkin that held the same spans. */
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  type Exchange,
  type Json,
  type JsonMap,
  computeShiftSeconds,
  normalizeTies,
  readCorpus,
  type RecordedResponse,
  sendRecordedSpans,
  normalizeJson,
} from '../../support/corpus.ts';
import { listOfSpans } from '../../../src/api/zipkin/messages.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import type { JsonObject } from '../../../src/otlp/read-object.ts';
import { fetchMetric } from '../../support/metrics.ts';
import { allocatePort } from '../../../src/cli/dev/local-ports.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { TestNode } from '../test-node.ts';

interface ZipkinExchange extends Exchange {
  /** For a write, a subsequent read and the response that Zipkin gave to it. */
  readonly thenZipkin?: { readonly path: string; readonly status: number; readonly body: Json };
}

const timeShift = computeShiftSeconds();
const exchanges = readCorpus<ZipkinExchange>('zipkin', timeShift).map(
  (exchange) => [exchange.name.replace('zipkin-', ''), exchange] as const,
);

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  await sendRecordedSpans(node.url, timeShift);
});
afterAll(async () => node.stop());

const createLink = (parent: string, child: string, callCount: number, errorCount?: number): JsonMap => ({
  parent,
  child,
  callCount,
  errorCount,
});
/** The expected responses where Quorate deliberately differs from Zipkin. */
const deliberateDifferences: Readonly<Record<string, RecordedResponse>> = {
  // Links connect only instrumented services and message brokers, and self-calls are omitted.
  'dependencies-end-only': {
    status: 200,
    body: [
      createLink('caller', 'callee', 1),
      createLink('checkout', 'payment', 2),
      createLink('clock-right', 'clock-behind', 1),
      createLink('frontend', 'checkout', 2),
      createLink('frontend', 'payment', 1, 1),
      createLink('kafka', 'kinds-of-spans', 1),
      createLink('kinds-of-spans', 'kafka', 1),
      createLink('pair', 'pair-other', 1),
      createLink('split', 'split-other', 1),
    ],
  },
  // The Collector removes the `error` tag from spans that did not fail.
  'search-service-and-span': { status: 200, traces: ['02b0000000000000000000000000002b'] },
  'search-tag-status': { status: 200, traces: ['02a0000000000000000000000000002a'] },
  'trace-upper-case': { status: 200, traces: ['02b0000000000000000000000000002b'] },
  'in-tag-null': { status: 202 },
  // Like the Collector, Quorate accepts a lowercase kind, which is unambiguous.
  'in-bad-kind': { status: 202 },
  'in-upper-case-id': { status: 202 },
};
/** Quorate has its own health, info and root routes, and Zipkin's autocomplete keys depend on its configuration. */
const skippedExchanges = ['health', 'info', 'root', 'autocomplete-keys'];

const buildUrl = (path: string): string => `${node.url}${path.startsWith('/zipkin/') ? '' : '/zipkin'}${path}`;

/** Returns the distinct trace IDs in a search result or a single trace. */
const listTraceIds = (body: Json): string[] => [
  ...new Set((body as readonly { readonly traceId: string }[]).flat().map(({ traceId }) => traceId.padStart(32, '0'))),
];

/** Removes or restores the tags that the Collector adds or rewrites when it exports to Zipkin. */
function removeCollectorTags(value: Json): Json {
  const text = JSON.stringify(value)
    .replaceAll('STATUS_CODE_', '')
    .replaceAll(/"(?:12|otlpresourcenoservicename)",/g, '')
    .replaceAll(/"http\.status_code":"\d+",/g, '')
    .replaceAll(/"otlp\.link\.\d":"(?:[^"\\]|\\.)*",/g, '');
  return JSON.parse(text) as Json;
}

function expectResponse(body: Json, status: number, expected: RecordedResponse): void {
  expect(status, JSON.stringify(body)).toBe(expected.status);
  if (expected.status >= 400) expect(JSON.stringify(body)).toMatch(/\w/);
  else if (expected.traces !== undefined)
    expect(normalizeTies(listTraceIds(body))).toEqual(normalizeTies(expected.traces));
  else expect(normalizeJson(body)).toEqual(normalizeJson(removeCollectorTags(expected.body as Json)));
}

const readBody = async (response: Response): Promise<Json> => {
  const text = await response.text();
  return response.headers.get('content-type')?.includes('json') === true ? (JSON.parse(text) as Json) : text;
};

describe('reads match the recorded responses', () => {
  const reads = exchanges
    .filter(([, { request }]) => request.method === 'GET')
    .filter(([name]) => !skippedExchanges.includes(name));
  test.each(reads)('%s', async (name, { request, answer: recorded }) => {
    const response = await fetch(buildUrl(request.path));
    expectResponse(await readBody(response), response.status, deliberateDifferences[name] ?? recorded);
  });
});

describe('writes match the recorded responses', () => {
  const writes = exchanges.filter(([, { request }]) => request.method === 'POST');
  test.each(writes)('%s', async (name, { request, answer: recorded, thenZipkin }) => {
    const { headers = {}, body = '' } = request;
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    const bytes = headers['content-encoding'] === 'gzip' ? gzipSync(text) : Buffer.from(text);
    const response = await fetch(buildUrl(request.path), { method: 'POST', headers, body: bytes });
    expectResponse(await readBody(response), response.status, {
      ...(deliberateDifferences[name] ?? recorded),
      body: '',
    });
    if (thenZipkin === undefined || recorded.status !== 202) return;
    const readResponse = await fetch(buildUrl(thenZipkin.path));
    expectResponse(await readBody(readResponse), readResponse.status, thenZipkin);
  });
});

test('ignores a port that cannot be converted to a number', async () => {
  const response = await fetch(`${node.url}/zipkin/api/v2/spans`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify([{ traceId: 'f0f1', id: 'f2', timestamp: 1e15, localEndpoint: { port: { toString: 1 } } }]),
  });
  expect(response.status).toBe(202);
});

test('accepts null for absent span fields', async () => {
  const span = {
    traceId: '4bf92f3577b34da6a3ce929d0e0e4738',
    id: '1',
    parentId: null,
    kind: null,
    name: 'a',
    tags: null,
  };
  const response = await fetch(buildUrl('/api/v2/spans'), { method: 'POST', body: JSON.stringify([span]) });
  expect(response.status).toBe(202);
});

/** Posts the body unchanged, and returns the response status and text. */
const postSpans = async (body: string | Uint8Array, type = 'application/json'): Promise<readonly [number, string]> => {
  const response = await fetch(buildUrl('/api/v2/spans'), {
    method: 'POST',
    headers: { 'content-type': type },
    body: Buffer.from(body),
  });
  return [response.status, await response.text()];
};
const fetchTrace = async (traceId: string): Promise<readonly JsonMap[]> =>
  (await (await fetch(buildUrl(`/api/v2/trace/${traceId}`))).json()) as readonly JsonMap[];
const nowUs = Date.now() * 1_000;

describe('an invalid span does not affect the others in its request', () => {
  const traceId = '33000000000000000000000000000033';
  const good = { traceId, id: 'a', name: 'good', timestamp: nowUs };
  test.each<readonly [name: string, invalid: unknown]>([
    ['a trace id that is not hex', { ...good, traceId: 'xyz' }],
    ['a trace id that is a number', { ...good, traceId: 17 }],
    ['no id', { traceId }],
    ['an id of zeros', { ...good, id: '0000000000000000' }],
    ['a parent that is not hex', { ...good, id: 'b', parentId: 'root' }],
    ['null instead of an object', null],
    ['a string instead of an object', 'span'],
    ['an array instead of an object', [good]],
  ])('%s', async (_, invalid) => {
    const countRejected = async (): Promise<number> =>
      (await fetchMetric(node.url, 'quorate_otlp_spans_rejected_total{reason="trace-id"}')) +
      (await fetchMetric(node.url, 'quorate_otlp_spans_rejected_total{reason="span-id"}'));
    const before = await countRejected();
    const [status, text] = await postSpans(JSON.stringify([good, invalid, { ...good, id: 'c' }]));
    expect([status, text]).toEqual([202, expect.stringMatching(/^1 of 3 spans were not stored: span 1: \w/)]);
    expect((await fetchTrace(traceId)).map(({ id }) => id)).toEqual(['000000000000000a', '000000000000000c']);
    expect(await countRejected()).toBe(before + 1);
    // If all spans are invalid, the reporter gets an error status.
    expect(await postSpans(JSON.stringify([invalid]))).toEqual([400, expect.stringMatching(/span 0: \w/)]);
  });

  test('through a gateway', async () => {
    const gateway = await TestGateway.start({ members: [node.url] });
    const body = JSON.stringify([{ ...good, id: 'd' }, { id: 'e' }]);
    const response = await fetch(`${gateway.url}/zipkin/api/v2/spans`, { method: 'POST', body });
    expect([response.status, await response.text()]).toEqual([
      202,
      expect.stringMatching(/^1 of 2 .* span 1: traceId/),
    ]);
    await gateway.stop();
  });

  test('in protobuf', async () => {
    const id = '0000000000000001';
    const [firstId, secondId] = ['35', '36'].map((start) => `${start}000000000000000000000000000035`);
    const encoded = (span: JsonObject): Uint8Array => writeObject(listOfSpans, { spans: [span] });
    // The name field has the wrong wire type.
    const malformed = Buffer.from([0x0a, 2, 0x28, 1]);
    const body = [encoded({ traceId: firstId ?? '', id }), malformed, encoded({ traceId: secondId ?? '', id })];
    expect(await postSpans(Buffer.concat(body), 'application/x-protobuf')).toEqual([
      202,
      expect.stringMatching(/^1 of 3/),
    ]);
    expect([await fetchTrace(firstId ?? ''), await fetchTrace(secondId ?? '')]).toEqual([
      [expect.objectContaining({ id })],
      [expect.objectContaining({ id })],
    ]);
  });
});

const zeros = '0000000000000000';
let unusualSpanCount = 0;
test.each<readonly [name: string, sent: JsonMap, returned: JsonMap]>([
  ['a parent of zeros', { parentId: zeros }, { parentId: undefined }],
  ['an empty parent ID', { parentId: '' }, { parentId: undefined }],
  ['itself as its parent', { parentId: '1' }, { parentId: undefined }],
  ['a negative duration', { duration: -5 }, { duration: undefined }],
  ['a duration with a fraction', { duration: 12.7 }, { duration: 12 }],
  ['a timestamp as a string', { timestamp: String(nowUs) }, { timestamp: nowUs }],
  ['a timestamp in nanoseconds', { timestamp: nowUs * 1_000 }, { timestamp: nowUs }],
  ['an absurdly long duration', { duration: 1e300 }, { duration: undefined }],
  ['a kind in lower case', { kind: 'server' }, { kind: 'SERVER' }],
  ['an unknown kind', { kind: 'LOCAL' }, { kind: undefined }],
  ['non-string tags', { tags: { a: 1, b: true, c: ['x'] } }, { tags: { a: '1', b: 'true', c: '["x"]' } }],
  ['a tag named __proto__', { tags: { ['__proto__']: 'x' } }, { tags: { ['__proto__']: 'x' } }],
  ['tags as a list', { tags: ['a'] }, { tags: undefined }],
  // zipkin-js can send the port as a string (zipkin-js#276).
  [
    'a port as a string',
    { remoteEndpoint: { serviceName: 'redis', port: '6379' } },
    { remoteEndpoint: { serviceName: 'redis', port: 6379 } },
  ],
  [
    'an invalid port',
    { localEndpoint: { port: 1e21, ipv4: '10.0.0.1' } },
    { localEndpoint: { ipv4: '10.0.0.1', serviceName: '' } },
  ],
  [
    'invalid annotations',
    { annotations: [null, 'ws', { timestamp: nowUs, value: 'ws' }] },
    { annotations: [{ timestamp: nowUs, value: 'ws' }] },
  ],
])('stores a span with %s', async (_, sent, returned) => {
  unusualSpanCount += 1;
  const traceId = `34${String(unusualSpanCount).padStart(30, '0')}`;
  const span = { traceId, id: '0000000000000001', name: 'odd', timestamp: nowUs };
  expect(await postSpans(JSON.stringify([{ ...span, ...sent }]))).toEqual([202, '']);
  expect(await fetchTrace(traceId)).toEqual([{ ...span, ...returned }]);
});

test('a search returns the traces that start within its time range, including both bounds', async () => {
  const recordingStartSeconds = 1_797_523_200;
  const startMs = (recordingStartSeconds + timeShift) * 1_000;
  const find = async (from: number, to: number, service = 'ticker'): Promise<readonly string[]> => {
    const query = `serviceName=${service}&endTs=${startMs + to}&lookback=${to - from}`;
    return listTraceIds((await (await fetch(buildUrl(`/api/v2/traces?${query}`))).json()) as Json);
  };
  const first = '17000000000000000000000000000170';
  expect(await find(-1_000, 0)).toEqual([first]);
  expect(await find(0, 1)).toEqual([first]);
  expect(await find(-1_000, -1)).toEqual([]);
  // Another trace has a span in this range, but started 42 minutes before it.
  expect(await find(3_060_000, 3_180_000)).toEqual([]);
  // This service's clock is half a second behind its caller's.
  expect(await find(840_000, 840_500, 'clock-behind')).toEqual(['09a0000000000000000000000000009a']);
  expect(await find(839_000, 839_900, 'clock-behind')).toEqual([]);
});

test('a bare term in annotationQuery matches annotations and tag keys', async () => {
  const find = async (text: string): Promise<number> => {
    const query = new URLSearchParams({ annotationQuery: text, serviceName: 'annotated' });
    return ((await (await fetch(buildUrl(`/api/v2/traces?${query.toString()}`))).json()) as readonly Json[]).length;
  };
  const annotations = [{ timestamp: nowUs, value: 'cache miss' }];
  const span = { traceId: '36a', id: '1', timestamp: nowUs, annotations, tags: { region: 'eu' } };
  await postSpans(JSON.stringify([{ ...span, localEndpoint: { serviceName: 'annotated' } }]));
  const texts = [
    'cache miss',
    'region',
    'cache miss and region = eu',
    'cache',
    'cache miss=1',
    'cache miss and region=us',
  ];
  expect(await Promise.all(texts.map(find))).toEqual([1, 1, 1, 0, 0, 0]);
});

test('autocompleteKeys lists the attribute keys of stored spans', async () => {
  const keys = (await (await fetch(buildUrl('/api/v2/autocompleteKeys'))).json()) as readonly string[];
  expect(keys).toEqual(expect.arrayContaining(['http.request.method', 'http.route']));
});

test('a span round-trips unchanged, whether it is reported as JSON or protobuf', async () => {
  const span = {
    traceId: '4bf92f3577b34da6a3ce929d0e0e4736',
    parentId: '00f067aa0ba902b7',
    id: '00f067aa0ba902b8',
    kind: 'SERVER',
    name: 'get /',
    timestamp: (Date.now() - 1_000) * 1_000,
    duration: 1_500,
    localEndpoint: { serviceName: 'front', ipv4: '10.0.0.1', port: 8080 },
    remoteEndpoint: { serviceName: 'user', ipv6: '2001:db8::1' },
    annotations: [{ timestamp: Date.now() * 1_000, value: 'ws' }],
    tags: { 'http.path': '/' },
    shared: true,
  };
  const post = async (body: Uint8Array | string, type: string): Promise<number> =>
    (
      await fetch(buildUrl('/api/v2/spans'), {
        method: 'POST',
        headers: { 'content-type': type },
        body: Buffer.from(body),
      })
    ).status;
  expect(await post(JSON.stringify([span]), 'application/json')).toBe(202);
  const protobufSpan = { ...span, traceId: '4bf92f3577b34da6a3ce929d0e0e4737' };
  const { tags, kind, ...commonFields } = protobufSpan;
  const encoded = writeObject(listOfSpans, {
    spans: [
      {
        ...commonFields,
        kind: 2,
        localEndpoint: { ...span.localEndpoint, ipv4: Buffer.from([10, 0, 0, 1]).toString('base64') },
        remoteEndpoint: {
          serviceName: 'user',
          ipv6: Buffer.from('20010db8000000000000000000000001', 'hex').toString('base64'),
        },
        tags: Object.entries(tags).map(([key, value]) => ({ key, value })),
      },
    ],
  });
  expect([kind, await post(encoded, 'application/x-protobuf')]).toEqual(['SERVER', 202]);
  for (const sent of [span, protobufSpan])
    expect(await (await fetch(buildUrl(`/api/v2/trace/${sent.traceId}`))).json()).toEqual([sent]);
});

test('with --zipkin-port and --jaeger-port, serves each API on its own port', async () => {
  const [zipkin, jaeger] = [await allocatePort(), await allocatePort()];
  const toAddress = (port: number): { host: string; port: number } => ({ host: '127.0.0.1', port });
  const portNode = await TestNode.start({ toolPorts: { zipkin: toAddress(zipkin), jaeger: toAddress(jaeger) } });
  // Zipkin Lens uses the /zipkin/ prefix, and other clients do not.
  for (const path of ['api/v2/services', 'zipkin/api/v2/services'])
    expect(await (await fetch(`http://127.0.0.1:${zipkin}/${path}`)).json()).toEqual([]);
  expect(await (await fetch(`http://127.0.0.1:${jaeger}/api/services`)).json()).toMatchObject({ data: [] });
  await portNode.stop();
});

test.each([
  ['application/json', '{}'],
  ['application/x-protobuf', ''],
])('the port of a query API does not accept OTLP exports in %s', async (contentType, body) => {
  const port = await allocatePort();
  const portNode = await TestNode.start({ toolPorts: { jaeger: { host: '127.0.0.1', port } } });
  const headers = { 'content-type': contentType };
  const response = await fetch(`http://127.0.0.1:${port}/v1/traces`, { method: 'POST', headers, body });
  await response.arrayBuffer();
  await portNode.stop();
  expect(response.status).toBe(404);
});
