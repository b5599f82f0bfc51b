/** Answers to the requests of Zipkin's clients, compared with those of a real Zipkin that held the same spans. */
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
import { allocatePort } from '../../../cluster/local-ports.ts';
import { OneGateway } from '../../gateway/one-gateway.ts';
import { OneNode } from '../one-node.ts';

interface ZipkinExchange extends Exchange {
  readonly thenZipkin?: { readonly path: string; readonly status: number; readonly body: Json };
}

const movedBy = computeShiftSeconds();
const exchanges = readCorpus<ZipkinExchange>('zipkin', movedBy).map(
  (exchange) => [exchange.name.replace('zipkin-', ''), exchange] as const,
);

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  await sendRecordedSpans(node.url, movedBy);
});
afterAll(async () => node.stop());

const calls = (parent: string, child: string, callCount: number, errorCount?: number): JsonMap => ({
  parent,
  child,
  callCount,
  errorCount,
});
/** Where Quorate answers otherwise, on purpose. */
const ours: Readonly<Record<string, RecordedResponse>> = {
  // Callers and callees are services that sent spans, and brokers. A service does not call itself.
  'dependencies-end-only': {
    status: 200,
    body: [
      calls('caller', 'callee', 1),
      calls('checkout', 'payment', 2),
      calls('clock-right', 'clock-behind', 1),
      calls('frontend', 'checkout', 2),
      calls('frontend', 'payment', 1, 1),
      calls('kafka', 'kinds-of-spans', 1),
      calls('kinds-of-spans', 'kafka', 1),
      calls('pair', 'pair-other', 1),
      calls('split', 'split-other', 1),
    ],
  },
  // The Collector takes the tag `error` out if the span has not failed.
  'search-service-and-span': { status: 200, traces: ['02b0000000000000000000000000002b'] },
  'search-tag-status': { status: 200, traces: ['02a0000000000000000000000000002a'] },
  'trace-upper-case': { status: 200, traces: ['02b0000000000000000000000000002b'] },
  'in-tag-null': { status: 202 },
  // As the Collector: the kind in lower case has one meaning.
  'in-bad-kind': { status: 202 },
  'in-upper-case-id': { status: 202 },
};
/** Paths of the whole server, which Quorate has others for, and a list that depends on a setting. */
const elsewhere = ['health', 'info', 'root', 'autocomplete-keys'];

const urlOf = (path: string): string => `${node.url}${path.startsWith('/zipkin/') ? '' : '/zipkin'}${path}`;

/** Of a search, or of one trace. */
const idsIn = (body: Json): string[] => [
  ...new Set((body as readonly { readonly traceId: string }[]).flat().map(({ traceId }) => traceId.padStart(32, '0'))),
];

/** Tags that the Collector adds or names otherwise on its way to Zipkin. */
function withoutCollector(value: Json): Json {
  const text = JSON.stringify(value)
    .replaceAll('STATUS_CODE_', '')
    .replaceAll(/"(?:12|otlpresourcenoservicename)",/g, '')
    .replaceAll(/"http\.status_code":"\d+",/g, '')
    .replaceAll(/"otlp\.link\.\d":"(?:[^"\\]|\\.)*",/g, '');
  return JSON.parse(text) as Json;
}

function matches(body: Json, status: number, wanted: RecordedResponse): void {
  expect(status, JSON.stringify(body)).toBe(wanted.status);
  if (wanted.status >= 400) expect(JSON.stringify(body)).toMatch(/\w/);
  else if (wanted.traces !== undefined) expect(normalizeTies(idsIn(body))).toEqual(normalizeTies(wanted.traces));
  else expect(normalizeJson(body)).toEqual(normalizeJson(withoutCollector(wanted.body as Json)));
}

const jsonOf = async (answer: Response): Promise<Json> => {
  const text = await answer.text();
  return answer.headers.get('content-type')?.includes('json') === true ? (JSON.parse(text) as Json) : text;
};

describe('reads', () => {
  const reads = exchanges
    .filter(([, { request }]) => request.method === 'GET')
    .filter(([name]) => !elsewhere.includes(name));
  test.each(reads)('%s', async (name, { request, answer }) => {
    const got = await fetch(urlOf(request.path));
    matches(await jsonOf(got), got.status, ours[name] ?? answer);
  });
});

describe('writes', () => {
  const writes = exchanges.filter(([, { request }]) => request.method === 'POST');
  test.each(writes)('%s', async (name, { request, answer, thenZipkin }) => {
    const { headers = {}, body = '' } = request;
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    const bytes = headers['content-encoding'] === 'gzip' ? gzipSync(text) : Buffer.from(text);
    const got = await fetch(urlOf(request.path), { method: 'POST', headers, body: bytes });
    matches(await jsonOf(got), got.status, { ...(ours[name] ?? answer), body: '' });
    if (thenZipkin === undefined || answer.status !== 202) return;
    const then = await fetch(urlOf(thenZipkin.path));
    matches(await jsonOf(then), then.status, thenZipkin);
  });
});

test('null stands for what a span does not have', async () => {
  const span = {
    traceId: '4bf92f3577b34da6a3ce929d0e0e4738',
    id: '1',
    parentId: null,
    kind: null,
    name: 'a',
    tags: null,
  };
  const answer = await fetch(urlOf('/api/v2/spans'), { method: 'POST', body: JSON.stringify([span]) });
  expect(answer.status).toBe(202);
});

/** Sends spans as they stand, and returns the answer. */
const report = async (body: string | Uint8Array, type = 'application/json'): Promise<readonly [number, string]> => {
  const got = await fetch(urlOf('/api/v2/spans'), {
    method: 'POST',
    headers: { 'content-type': type },
    body: Buffer.from(body),
  });
  return [got.status, await got.text()];
};
const traceOf = async (traceId: string): Promise<readonly JsonMap[]> =>
  (await (await fetch(urlOf(`/api/v2/trace/${traceId}`))).json()) as readonly JsonMap[];
const nowUs = Date.now() * 1_000;

describe('an odd span costs at most that span', () => {
  const traceId = '33000000000000000000000000000033';
  const good = { traceId, id: 'a', name: 'good', timestamp: nowUs };
  test.each<readonly [what: string, odd: unknown]>([
    ['a trace id that is not hex', { ...good, traceId: 'xyz' }],
    ['a trace id that is a number', { ...good, traceId: 17 }],
    ['no id', { traceId }],
    ['an id of zeros', { ...good, id: '0000000000000000' }],
    ['a parent that is not hex', { ...good, id: 'b', parentId: 'root' }],
    ['null', null],
    ['a text', 'span'],
    ['a list', [good]],
  ])('%s', async (_, odd) => {
    const counted = async (): Promise<number> =>
      (await fetchMetric(node.url, 'quorate_otlp_spans_rejected_total{reason="trace-id"}')) +
      (await fetchMetric(node.url, 'quorate_otlp_spans_rejected_total{reason="span-id"}'));
    const before = await counted();
    const [status, text] = await report(JSON.stringify([good, odd, { ...good, id: 'c' }]));
    expect([status, text]).toEqual([202, expect.stringMatching(/^1 of 3 spans were not stored: span 1: \w/)]);
    expect((await traceOf(traceId)).map(({ id }) => id)).toEqual(['000000000000000a', '000000000000000c']);
    expect(await counted()).toBe(before + 1);
    // A reporter whose spans are all wrong should hear it.
    expect(await report(JSON.stringify([odd]))).toEqual([400, expect.stringMatching(/span 0: \w/)]);
  });

  test('through a gateway', async () => {
    const gateway = await OneGateway.start({ members: [node.url] });
    const body = JSON.stringify([{ ...good, id: 'd' }, { id: 'e' }]);
    const got = await fetch(`${gateway.url}/zipkin/api/v2/spans`, { method: 'POST', body });
    expect([got.status, await got.text()]).toEqual([202, expect.stringMatching(/^1 of 2 .* span 1: traceId/)]);
    await gateway.stop();
  });

  test('in protobuf', async () => {
    const id = '0000000000000001';
    const [one, other] = ['35', '36'].map((start) => `${start}000000000000000000000000000035`);
    const encoded = (span: JsonObject): Uint8Array => writeObject(listOfSpans, { spans: [span] });
    // The name has a wire type that the format does not allow.
    const damaged = Buffer.from([0x0a, 2, 0x28, 1]);
    const body = [encoded({ traceId: one ?? '', id }), damaged, encoded({ traceId: other ?? '', id })];
    expect(await report(Buffer.concat(body), 'application/x-protobuf')).toEqual([
      202,
      expect.stringMatching(/^1 of 3/),
    ]);
    expect([await traceOf(one ?? ''), await traceOf(other ?? '')]).toEqual([
      [expect.objectContaining({ id })],
      [expect.objectContaining({ id })],
    ]);
  });
});

const zeros = '0000000000000000';
test.each<readonly [what: string, sent: JsonMap, shown: JsonMap]>([
  ['a parent of zeros', { parentId: zeros }, { parentId: undefined }],
  ['a parent without digits', { parentId: '' }, { parentId: undefined }],
  ['itself as its parent', { parentId: '1' }, { parentId: undefined }],
  ['a negative duration', { duration: -5 }, { duration: undefined }],
  ['a duration with a fraction', { duration: 12.7 }, { duration: 12 }],
  ['a time as text', { timestamp: String(nowUs) }, { timestamp: nowUs }],
  ['a time in ns', { timestamp: nowUs * 1_000 }, { timestamp: nowUs }],
  ['a duration without end', { duration: 1e300 }, { duration: undefined }],
  ['a kind in lower case', { kind: 'server' }, { kind: 'SERVER' }],
  ['an unknown kind', { kind: 'LOCAL' }, { kind: undefined }],
  ['tags that are no texts', { tags: { a: 1, b: true, c: ['x'] } }, { tags: { a: '1', b: 'true', c: '["x"]' } }],
  ['tags as a list', { tags: ['a'] }, { tags: undefined }],
  // zipkin-js#276.
  [
    'a port as text',
    { remoteEndpoint: { serviceName: 'redis', port: '6379' } },
    { remoteEndpoint: { serviceName: 'redis', port: 6379 } },
  ],
  [
    'a port that is none',
    { localEndpoint: { port: 1e21, ipv4: '10.0.0.1' } },
    { localEndpoint: { ipv4: '10.0.0.1', serviceName: '' } },
  ],
  [
    'annotations that are none',
    { annotations: [null, 'ws', { timestamp: nowUs, value: 'ws' }] },
    { annotations: [{ timestamp: nowUs, value: 'ws' }] },
  ],
])('a span with %s is stored', async (_, sent, shown) => {
  oddSpans += 1;
  const traceId = `34${String(oddSpans).padStart(30, '0')}`;
  const span = { traceId, id: '0000000000000001', name: 'odd', timestamp: nowUs };
  expect(await report(JSON.stringify([{ ...span, ...sent }]))).toEqual([202, '']);
  expect(await traceOf(traceId)).toEqual([{ ...span, ...shown }]);
});
let oddSpans = 0;

test('a search has the traces that begin in its time, both ends included', async () => {
  const startMs = (1_797_523_200 + movedBy) * 1_000;
  const find = async (from: number, to: number, service = 'ticker'): Promise<readonly string[]> => {
    const query = `serviceName=${service}&endTs=${startMs + to}&lookback=${to - from}`;
    return idsIn((await (await fetch(urlOf(`/api/v2/traces?${query}`))).json()) as Json);
  };
  const first = '17000000000000000000000000000170';
  expect(await find(-1_000, 0)).toEqual([first]);
  expect(await find(0, 1)).toEqual([first]);
  expect(await find(-1_000, -1)).toEqual([]);
  // Another trace has a span in this time, but began 42 minutes before it.
  expect(await find(3_060_000, 3_180_000)).toEqual([]);
  // The clock of this service is half a second behind that of its caller.
  expect(await find(840_000, 840_500, 'clock-behind')).toEqual(['09a0000000000000000000000000009a']);
  expect(await find(839_000, 839_900, 'clock-behind')).toEqual([]);
});

test('a word finds annotations, too', async () => {
  const find = async (text: string): Promise<number> => {
    const query = new URLSearchParams({ annotationQuery: text, serviceName: 'annotated' });
    return ((await (await fetch(urlOf(`/api/v2/traces?${query.toString()}`))).json()) as readonly Json[]).length;
  };
  const annotations = [{ timestamp: nowUs, value: 'cache miss' }];
  const span = { traceId: '36a', id: '1', timestamp: nowUs, annotations, tags: { region: 'eu' } };
  await report(JSON.stringify([{ ...span, localEndpoint: { serviceName: 'annotated' } }]));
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

test('the tags to choose from are those that spans have', async () => {
  const keys = (await (await fetch(urlOf('/api/v2/autocompleteKeys'))).json()) as readonly string[];
  expect(keys).toEqual(expect.arrayContaining(['http.request.method', 'http.route']));
});

test('a span comes back as a reporter sent it, also in protobuf', async () => {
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
      await fetch(urlOf('/api/v2/spans'), {
        method: 'POST',
        headers: { 'content-type': type },
        body: Buffer.from(body),
      })
    ).status;
  expect(await post(JSON.stringify([span]), 'application/json')).toBe(202);
  const other = { ...span, traceId: '4bf92f3577b34da6a3ce929d0e0e4737' };
  const { tags, kind, ...same } = other;
  const encoded = writeObject(listOfSpans, {
    spans: [
      {
        ...same,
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
  for (const sent of [span, other])
    expect(await (await fetch(urlOf(`/api/v2/trace/${sent.traceId}`))).json()).toEqual([sent]);
});

test('with --zipkin-port and --jaeger-port, both are served at ports of their own', async () => {
  const [zipkin, jaeger] = [await allocatePort(), await allocatePort()];
  const at = (port: number): { host: string; port: number } => ({ host: '127.0.0.1', port });
  const other = await OneNode.start({ toolPorts: { zipkin: at(zipkin), jaeger: at(jaeger) } });
  // Lens asks below /zipkin/, and all others do not.
  for (const path of ['api/v2/services', 'zipkin/api/v2/services'])
    expect(await (await fetch(`http://127.0.0.1:${zipkin}/${path}`)).json()).toEqual([]);
  expect(await (await fetch(`http://127.0.0.1:${jaeger}/api/services`)).json()).toMatchObject({ data: [] });
  await other.stop();
});
