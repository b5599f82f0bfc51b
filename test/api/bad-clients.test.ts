/**
 * The exact responses to broken and hostile clients: first tables of malformed inputs, then connections that are slow,
 * half-closed or dropped. After each test the node must still accept spans. Valid spans in the same request as an
 * invalid one are stored where OTLP requires it.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { deflateSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { encodeSpanAttribute, encodeSpansAsExport, encodeNestedAnyValue } from '../otlp/bytes.ts';
import { decodeReference } from '../otlp/reference.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../support/protobuf-writer.ts';
import { eventually } from '../support/quorate-client.ts';
import { TestNode } from './test-node.ts';

useProductionDeadlines();

let node: TestNode;
let traceIdCount = 0;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());
afterEach(async () => {
  const response = await post(
    { 'content-type': 'application/json' },
    encodeJsonExport([createJsonSpan(createTraceId())]),
  );
  expect(response.status, 'the node still accepts spans').toBe(200);
});

/** Returns a trace ID that is unique within this file. */
function createTraceId(): string {
  traceIdCount += 1;
  return traceIdCount.toString(16).padStart(31, '0').padStart(32, 'c');
}
const spanId = '0102030405060708';
const encodeSpan = (traceId: string, ...fields: Uint8Array[]): Buffer =>
  Buffer.concat([bytesField(1, Buffer.from(traceId, 'hex')), bytesField(2, Buffer.from(spanId, 'hex')), ...fields]);
const createJsonSpan = (traceId: string, overrides: object = {}): object => ({
  traceId,
  spanId,
  name: 'good',
  ...overrides,
});
const encodeJsonExport = (spans: readonly (object | null)[], scope: object = {}): string =>
  JSON.stringify({ resourceSpans: [{ scopeSpans: [{ ...scope, spans }] }] });

async function post(headers: Record<string, string>, body: Uint8Array | string): Promise<Response> {
  return fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(Buffer.from(body)) });
}

async function isStored(traceId: string): Promise<boolean> {
  return (await fetch(`${node.url}/api/v1/traces/${traceId}`)).status === 200;
}

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');
const encodeSingleSpanExport = (traceId: string, ...fields: Uint8Array[]): Uint8Array =>
  encodeSpansAsExport(encodeSpan(traceId, ...fields));
const protobuf = { 'content-type': 'application/x-protobuf' };
const json = { 'content-type': 'application/json' };

describe('malformed protobuf', () => {
  // Each body contains the valid trace ID `good`. The tags a301 and a401 start and end a protobuf group.
  const rows: [string, (good: string) => Uint8Array][] = [
    ['a truncated varint', (good) => encodeSingleSpanExport(good, hex('30 80'))],
    ['an overlong varint', (good) => encodeSingleSpanExport(good, hex('30 ffffffffffffffffffff01'))],
    ['a varint of more than 64 bits', (good) => encodeSingleSpanExport(good, hex('30 ffffffffffffffffff7f'))],
    ['a tag of more than 32 bits', (good) => encodeSingleSpanExport(good, hex('ffffffffff01 00'))],
    ['a wrong wire type', (good) => encodeSingleSpanExport(good, varintField(5, 7))],
    ['wire type 6', (good) => encodeSingleSpanExport(good, hex('2e'))],
    ['wire type 7', (good) => encodeSingleSpanExport(good, hex('2f'))],
    ['field 0', (good) => encodeSingleSpanExport(good, hex('02 00'))],
    ['a length past the end of its message', (good) => encodeSingleSpanExport(good, hex('2a 7f 61'))],
    ['a length of 4 GiB', (good) => encodeSingleSpanExport(good, hex('2a ffffffff0f'))],
    ['a length that reaches into the next span', (good) => encodeSpansAsExport(hex('2a 10'), encodeSpan(good))],
    ['a truncated fixed64', (good) => encodeSingleSpanExport(good, hex('39 0102'))],
    ['a truncated attribute', (good) => encodeSingleSpanExport(good, bytesField(9, hex('0a 05 61')))],
    ['an unterminated group', (good) => encodeSingleSpanExport(good, hex('a301 0801'))],
    ['an unmatched end-group tag', (good) => encodeSingleSpanExport(good, hex('a401'))],
    [
      '101 nested groups',
      (good) => encodeSingleSpanExport(good, Buffer.alloc(202, hex('a301')), Buffer.alloc(202, hex('a401'))),
    ],
    [
      'one group of 100,000 fields',
      (good) => encodeSingleSpanExport(good, hex('a301'), Buffer.alloc(200_000, hex('0801')), hex('a401')),
    ],
    ['JSON labeled as protobuf', (good) => Buffer.from(encodeJsonExport([createJsonSpan(good)]))],
    ['a message without its last byte', (good) => encodeSingleSpanExport(good, bytesField(5, 'name')).subarray(0, -1)],
  ];
  test.each(rows)('returns 400 and stores nothing for %s', async (_, body) => {
    const good = createTraceId();
    const response = await post(protobuf, body(good));
    expect([response.status, response.headers.get('content-type')]).toEqual([400, 'application/x-protobuf']);
    expect(decodeReference('RpcStatus', Buffer.from(await response.arrayBuffer()))).toMatchObject({
      code: 3,
      message: expect.stringMatching(
        /^the request is malformed, or contains logs or metrics instead of traces: .+ \(at byte \d+\)$/,
      ),
    });
    expect(await isStored(good)).toBe(false);
  });

  test('treats groups within the limits as unknown fields', async () => {
    const good = createTraceId();
    expect((await post(protobuf, encodeSingleSpanExport(good, hex('a301 0801 a301 a401 a401')))).status).toBe(200);
    expect(await isStored(good)).toBe(true);
  });
});

describe('an invalid span among valid ones', () => {
  const encodeIds = (traceId: Uint8Array, spanIdBytes: Uint8Array): Buffer =>
    Buffer.concat([bytesField(1, traceId), bytesField(2, spanIdBytes)]);
  const span = (...fields: Uint8Array[]): Buffer => encodeSpan(createTraceId(), ...fields);
  const repeat = (times: number, field: Uint8Array): Buffer =>
    Buffer.concat(Array.from({ length: times }, () => field));
  const attribute = encodeSpanAttribute(bytesField(1, 'v'));
  const rows: [string, () => Uint8Array, string][] = [
    ['no ids', () => Buffer.alloc(0), 'trace ID must be 16 bytes, got 0'],
    [
      'a trace id of 15 bytes',
      () => encodeIds(Buffer.alloc(15, 1), Buffer.alloc(8, 1)),
      'trace ID must be 16 bytes, got 15',
    ],
    ['a trace id of zeros', () => encodeIds(Buffer.alloc(16), Buffer.alloc(8, 1)), 'trace ID must not be all zeros'],
    [
      'a span id of 9 bytes',
      () => encodeIds(Buffer.alloc(16, 1), Buffer.alloc(9, 1)),
      'span ID must be 8 bytes, got 9',
    ],
    ['a span id of zeros', () => encodeIds(Buffer.alloc(16, 1), Buffer.alloc(8)), 'span ID must not be all zeros'],
    [
      'a list nested 10,000 deep',
      () => span(encodeSpanAttribute(encodeNestedAnyValue(10_000, 'list'))),
      'at most 32 levels deep',
    ],
    [
      'a map nested 10,000 deep',
      () => span(encodeSpanAttribute(encodeNestedAnyValue(10_000, 'map'))),
      'at most 32 levels deep',
    ],
    ['33 nested groups', () => span(repeat(33, hex('a301')), repeat(33, hex('a401'))), 'at most 32 levels deep'],
    ['100,000 attributes', () => span(repeat(100_000, attribute)), 'at most 10000 attributes'],
    ['100,000 events', () => span(repeat(100_000, bytesField(11, ''))), 'at most 1280 events'],
    ['100,000 links', () => span(repeat(100_000, bytesField(13, ''))), 'at most 1280 links'],
    ['a key of 2 KiB', () => span(messageField(9, [bytesField(1, 'k'.repeat(2_048))])), 'at most 1024 bytes'],
    [
      'a value of 3.8 MiB',
      () => span(encodeSpanAttribute(bytesField(1, 'v'.repeat(3.8 * 2 ** 20)))),
      'at most 3670016 bytes',
    ],
    ['a name of 5 MiB', () => span(bytesField(5, 'n'.repeat(5 << 20))), 'at most 4194304 bytes'],
  ];
  test.each(rows)('rejects only the span with %s, and identifies it in a 200 response', async (_, bad, message) => {
    const [before, after] = [createTraceId(), createTraceId()];
    const response = await post(protobuf, encodeSpansAsExport(encodeSpan(before), bad(), encodeSpan(after)));
    expect(response.status).toBe(200);
    expect(decodeReference('ExportTraceServiceResponse', Buffer.from(await response.arrayBuffer()))).toEqual({
      partialSuccess: { rejectedSpans: '1', errorMessage: expect.stringMatching(`^span 1: .*${message}`) },
    });
    expect([await isStored(before), await isStored(after)]).toEqual([true, true]);
  });

  test('counts rejected spans by reason', async () => {
    expect(await node.readMetric('quorate_otlp_spans_rejected_total{reason="trace-id"}')).toBe(3);
    expect(await node.readMetric('quorate_otlp_spans_rejected_total{reason="attributes"}')).toBe(1);
    expect(await node.readMetric('quorate_otlp_spans_rejected_total{reason="depth"}')).toBe(3);
  });
});

describe('unusual but valid requests', () => {
  test('preserves invalid UTF-8 in a protobuf string', async () => {
    const good = createTraceId();
    const body = encodeSingleSpanExport(good, bytesField(5, hex('ff fe 61')));
    expect((await post(protobuf, body)).status).toBe(200);
    const stored = await fetch(`${node.url}/api/v1/traces/${good}`, { headers: { accept: 'application/x-protobuf' } });
    expect(Buffer.from(await stored.arrayBuffer()).equals(body)).toBe(true);
  });

  test('accepts GenAI spans with 10,000 attributes or a 3 MiB value', async () => {
    const good = createTraceId();
    const attributes = Array.from({ length: 10_000 }, (_, index) =>
      messageField(9, [bytesField(1, `llm.messages.${index}`), bytesField(2, bytesField(1, 'part'))]),
    );
    const prompt = encodeSpanAttribute(bytesField(1, 'word '.repeat((3 << 20) / 5)));
    const body = encodeSpansAsExport(encodeSpan(good, ...attributes), encodeSpan(good, prompt));
    const response = await post(protobuf, body);
    expect([response.status, (await response.arrayBuffer()).byteLength]).toEqual([200, 0]);
    const stored = await fetch(`${node.url}/api/v1/traces/${good}`, { headers: { accept: 'application/x-protobuf' } });
    expect((await stored.arrayBuffer()).byteLength).toBeGreaterThan(3 << 20);
    const search = await fetch(`${node.url}/api/v1/traces?q=${encodeURIComponent('llm.messages.9999=part')}`);
    expect(await search.text()).toContain(good);
  });

  test('accepts an end time before the start time, an unknown kind, an empty attribute value and a duplicate key', async () => {
    const good = createTraceId();
    const unusualFields = [
      fixed64Field(7, 9n),
      fixed64Field(8, 1n),
      varintField(6, 99),
      bytesField(9, ''),
      encodeSpanAttribute(hex('')),
    ];
    expect((await post(protobuf, encodeSingleSpanExport(good, ...unusualFields, ...unusualFields))).status).toBe(200);
    expect(await isStored(good)).toBe(true);
  });

  test('accepts a message that is split across several gzip members', async () => {
    const good = createTraceId();
    const body = encodeSingleSpanExport(good);
    const members = [body.subarray(0, 9), body.subarray(9)].map((part) => gzipSync(part));
    const response = await post({ ...protobuf, 'content-encoding': 'gzip' }, Buffer.concat(members));
    expect([response.status, await isStored(good)]).toEqual([200, true]);
  });

  test.each([
    ['gzip', gzipSync],
    ['GZip', gzipSync],
    [' x-gzip ', gzipSync],
    ['deflate', deflateSync],
    ['zlib', deflateSync],
    ['zstd', zstdCompressSync],
    ['identity', (bytes: Uint8Array) => Buffer.from(bytes)],
  ] as const)('accepts Content-Encoding "%s"', async (name, compress) => {
    const good = createTraceId();
    expect((await post({ ...protobuf, 'content-encoding': name }, compress(encodeSingleSpanExport(good)))).status).toBe(
      200,
    );
    expect(await isStored(good)).toBe(true);
  });
});

describe('requests that are rejected entirely', () => {
  const gzip = { ...protobuf, 'content-encoding': 'gzip' };
  const zstd = { ...protobuf, 'content-encoding': 'zstd' };
  const zeros = Buffer.alloc(200 << 20);
  const rows: [string, Record<string, string>, () => Uint8Array | string, number, string][] = [
    ['a gzip bomb', gzip, () => gzipSync(zeros), 413, 'larger than 67108864 bytes'],
    ['a zstd bomb', zstd, () => zstdCompressSync(zeros), 413, 'larger than 67108864 bytes'],
    ['65 MiB', protobuf, () => zeros.subarray(0, 65 << 20), 413, 'larger than 67108864 bytes'],
    [
      'an uncompressed body labeled as gzip',
      gzip,
      () => encodeSingleSpanExport(createTraceId()),
      400,
      'not valid gzip',
    ],
    [
      'a body that is compressed twice',
      gzip,
      () => gzipSync(gzipSync(encodeSingleSpanExport(createTraceId()))),
      400,
      'malformed',
    ],
    [
      'truncated gzip',
      gzip,
      () => gzipSync(encodeSingleSpanExport(createTraceId())).subarray(0, -9),
      400,
      'not valid gzip',
    ],
    ['an unknown coding', { ...protobuf, 'content-encoding': 'br' }, () => 'x', 415, 'gzip, deflate, zstd, snappy'],
    ['the coding "none"', { ...protobuf, 'content-encoding': 'none' }, () => 'x', 415, 'or omit the header'],
    ['two codings', { ...protobuf, 'content-encoding': 'gzip, gzip' }, () => 'x', 415, 'gzip, deflate, zstd, snappy'],
    [
      'a coding named after a property of Object.prototype',
      { ...protobuf, 'content-encoding': 'constructor' },
      () => 'x',
      415,
      'zstd',
    ],
  ];
  test.each(rows)('rejects %s', async (_, headers, body, status, expectedMessage) => {
    const response = await post(headers, body());
    expect([response.status, response.headers.get('content-type')]).toEqual([status, 'application/x-protobuf']);
    const { message } = decodeReference('RpcStatus', Buffer.from(await response.arrayBuffer()));
    expect(message).toContain(expectedMessage);
    expect(response.headers.get('accept-encoding')).toBe(status === 415 ? 'gzip, deflate, zstd, snappy' : null);
  });

  test.each([
    ['no Content-Type', '', 415],
    ['plain text', 'text/plain', 415],
    ['an incomplete media type', 'application/', 415],
    ['a form', 'multipart/form-data; boundary=x', 415],
  ])('returns 415 for %s', async (_, type, status) => {
    const response = await rawRequest(
      `POST /v1/traces HTTP/1.1\r\nhost: n1\r\n${type === '' ? '' : `content-type: ${type}\r\n`}content-length: 1\r\n\r\nx`,
    );
    expect(response).toContain(`HTTP/1.1 ${status} `);
    expect(response).toContain('"code":3');
  });

  test.each(['GET', 'PUT', 'DELETE', 'PATCH', 'OPTIONS', 'HEAD'])(
    'returns 405 for %s, and allows only POST',
    async (method) => {
      const response = await fetch(`${node.url}/v1/traces`, { method });
      expect([response.status, response.headers.get('allow')]).toEqual([405, 'POST']);
    },
  );

  test.each([
    ['/v1/metrics', 'does not store this signal'],
    ['/v1/trace', '/v1/trace'],
  ])('returns 404 with an RPC status for %s', async (path, message) => {
    const response = await fetch(node.url + path, { method: 'POST', headers: json, body: '{}' });
    expect([response.status, await response.json()]).toEqual([
      404,
      { code: 5, message: expect.stringContaining(message) },
    ]);
  });

  test('compresses a sufficiently large response if the client accepts gzip', async () => {
    const request = (accept: string): Promise<Response> =>
      fetch(`${node.url}/v1/${'x'.repeat(200)}`, { method: 'POST', headers: { ...json, 'accept-encoding': accept } });
    expect((await request('gzip;q=0')).headers.get('content-encoding')).toBeNull();
    const response = await request('deflate, gzip;q=0.5');
    // `fetch` has already decompressed the body.
    expect([response.headers.get('content-encoding'), await response.json()]).toMatchObject(['gzip', { code: 5 }]);
  });
});

describe('JSON', () => {
  const malformedDocuments: [string, string, string][] = [
    ['a truncated document', '{"resourceSpans":[', 'JSON'],
    ['an empty body', '', 'JSON'],
    ['two documents', '{}{}', 'JSON'],
    ['a top-level array', '[]', 'must be an object'],
    ['a string instead of an array', '{"resourceSpans":"x"}', 'resourceSpans'],
    ['an object instead of an array', '{"resourceSpans":{"length":1}}', 'resourceSpans'],
  ];
  test.each(malformedDocuments)('returns 400 with the location of the error for %s', async (_, body, path) => {
    const response = await post(json, body);
    expect(response.status).toBe(400);
    expect(await response.json()).toMatchObject({ code: 3, message: expect.stringContaining(path) });
  });

  const invalidSpans: [string, object | null, string][] = [
    ['a fraction instead of an integer', { startTimeUnixNano: 1.5 }, 'startTimeUnixNano'],
    ['an integer of 65 bits', { startTimeUnixNano: '18446744073709551616' }, 'startTimeUnixNano'],
    ['a negative time', { startTimeUnixNano: '-1' }, 'startTimeUnixNano'],
    ['null instead of an object', null, 'spans[0]'],
    ['an object instead of an array', { attributes: { 'http.method': 'GET' } }, 'attributes'],
    ['a parent ID that is not hexadecimal', { parentSpanId: 'xyz' }, 'parentSpanId'],
  ];
  test.each(invalidSpans)('rejects only the span with %s, and reports the path', async (_, span, path) => {
    const [bad, good] = [createTraceId(), createTraceId()];
    const response = await post(json, encodeJsonExport([span && createJsonSpan(bad, span), createJsonSpan(good)]));
    expect([response.status, await response.json()]).toEqual([
      200,
      { partialSuccess: { rejectedSpans: '1', errorMessage: expect.stringContaining(`${path}: must be`) } },
    ]);
    expect([await isStored(bad), await isStored(good)]).toEqual([false, true]);
  });

  test('returns 400 for invalid UTF-8', async () => {
    expect((await post(json, Buffer.concat([Buffer.from('{"a":"'), hex('ff'), Buffer.from('"}')]))).status).toBe(400);
  });

  const deepValue = (depth: number): string => `${'{"arrayValue":{"values":['.repeat(depth)}${']}}'.repeat(depth)}`;
  const acceptedRequests: [name: string, body: (bad: string, good: string) => string, rejectedSpans: number][] = [
    [
      'a value nested 10,000 deep',
      (bad, good) => formatExport(bad, `"attributes":[{"key":"k","value":${deepValue(10_000)}}]`, good),
      1,
    ],
    [
      '100,000 attributes',
      (bad, good) =>
        formatExport(bad, `"attributes":[${'{"key":"k","value":{"intValue":"1"}},'.repeat(99_999)}{"key":"k"}]`, good),
      1,
    ],
    [
      'an unknown field nested 10,000 deep',
      (bad, good) => formatExport(bad, `"x":${'['.repeat(10_000)}${']'.repeat(10_000)}`, good),
      0,
    ],
    [
      '__proto__ and constructor',
      (bad, good) => formatExport(bad, '"__proto__":{"name":"x"},"constructor":null', good),
      0,
    ],
    [
      'null for default values',
      (bad, good) => formatExport(bad, '"name":null,"attributes":null,"status":null', good),
      0,
    ],
  ];
  function formatExport(bad: string, extraFields: string, good: string): string {
    return `{"resourceSpans":[{"scopeSpans":[{"spans":[
      {"traceId":"${bad}","spanId":"${spanId}",${extraFields}},{"traceId":"${good.toUpperCase()}","spanId":"${spanId}"}]}]}]}`;
  }
  test.each(acceptedRequests)(
    'returns 200 and stores the valid spans of a request with %s',
    async (_, body, rejected) => {
      const [bad, good] = [createTraceId(), createTraceId()];
      const response = await post(json, body(bad, good));
      const { partialSuccess } = (await response.json()) as { partialSuccess?: { rejectedSpans: string } };
      expect([response.status, partialSuccess?.rejectedSpans ?? '0']).toEqual([200, String(rejected)]);
      expect([await isStored(bad), await isStored(good)]).toEqual([rejected === 0, true]);
      // The `__proto__` key must not pollute Object.prototype.
      expect(({} as { name?: string }).name).toBeUndefined();
    },
  );
});

describe('common mistakes in OTLP JSON', () => {
  test('rejects a span with base64 IDs, and explains why', async () => {
    const response = await post(json, encodeJsonExport([{ traceId: 'AQIDBAUGBwgJCgsMDQ4PEA==', spanId }]));
    expect([response.status, await response.json()]).toEqual([
      200,
      {
        partialSuccess: {
          rejectedSpans: '1',
          errorMessage:
            'span 0: trace ID must be 16 bytes, got 0; resourceSpans[0].scopeSpans[0].spans[0].traceId: ' +
            'must be 32 hex digits; OTLP JSON encodes IDs as hex, not base64',
        },
      },
    ]);
  });

  test('accepts a number in a string field, and drops an object in one with a warning', async () => {
    const good = createTraceId();
    const response = await post(
      json,
      encodeJsonExport([createJsonSpan(good, { name: 7, status: { code: 2, message: {} } })]),
    );
    expect([response.status, await response.json(), await isStored(good)]).toEqual([
      200,
      { partialSuccess: { errorMessage: expect.stringContaining('status.message: must be a string') } },
      true,
    ]);
  });
});

/** Sends raw bytes, and resolves with everything received until the server closes the connection. */
async function rawRequest(...parts: (string | Buffer)[]): Promise<string> {
  const socket = connect({ port: node.node.http.port, host: '127.0.0.1', allowHalfOpen: true });
  const response = receiveAll(socket);
  for (const part of parts) socket.write(part);
  // Half-close the connection: the client sends nothing more, but still reads the response.
  socket.end();
  return response;
}

async function receiveAll(socket: Socket): Promise<string> {
  const received: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => received.push(chunk));
  socket.on('error', () => undefined);
  await once(socket, 'close');
  return Buffer.concat(received).toString('latin1');
}

describe('connections', () => {
  test('responds to a client that half-closes after its request', async () => {
    const good = createTraceId();
    const body = encodeSingleSpanExport(good);
    const head = `POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/x-protobuf\r\ncontent-length: ${body.length}\r\n\r\n`;
    expect(await rawRequest(head, Buffer.from(body))).toContain('HTTP/1.1 200 OK');
    expect(await isStored(good)).toBe(true);
  });

  test('stores nothing and releases the reserved memory if the client half-closes in the middle of the body', async () => {
    const good = createTraceId();
    const body = encodeSingleSpanExport(good);
    const head = `POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/x-protobuf\r\ncontent-length: ${body.length}\r\n\r\n`;
    const response = await rawRequest(head, Buffer.from(body.subarray(0, -1)));
    expect(response).not.toContain('200 OK');
    await eventually('the memory to be released', async () => (await node.readMetric('quorate_admitted_bytes')) === 0);
    expect(await isStored(good)).toBe(false);
  });

  test('a client that is still sending a rejected body can read the error', async () => {
    const declaredBytes = limits.requestBytesMax * 10;
    const head = `POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\ncontent-length: ${declaredBytes}\r\n\r\n`;
    const response = await rawRequest(head, Buffer.alloc(1 << 20, ' '));
    expect(response).toContain('HTTP/1.1 413 ');
    expect(response).toContain('"code":8');
  });

  test('rejects a chunked body once it exceeds the limit, and serves the next request on the connection', async () => {
    const limitedNode = await TestNode.start({ requestBytesMax: 100_000 });
    const chunk = `${(30_000).toString(16)}\r\n${' '.repeat(30_000)}\r\n`;
    const head = 'POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\n';
    const socket = connect(limitedNode.node.http.port, '127.0.0.1');
    const responses = receiveAll(socket);
    socket.write(`${head}transfer-encoding: chunked\r\n\r\n`);
    for (let sent = 0; sent < 7; sent += 1) {
      socket.write(chunk);
      await new Promise((resolve) => setImmediate(resolve));
    }
    socket.end(`0\r\n\r\n${head}content-length: 2\r\n\r\n{}`);
    expect(await responses).toMatch(/^HTTP\/1.1 413 .*HTTP\/1.1 200 /s);
    await limitedNode.stop();
  });

  test('keeps the connection open after a body that slightly exceeds the limit, so that the error arrives', async () => {
    const limitedNode = await TestNode.start({ requestBytesMax: 100_000 });
    const head = 'POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\n';
    const socket = connect(limitedNode.node.http.port, '127.0.0.1');
    const responses = receiveAll(socket);
    socket.write(`${head}content-length: 190000\r\n\r\n${' '.repeat(190_000)}`);
    socket.end(`${head}content-length: 2\r\n\r\n{}`);
    expect(await responses).toMatch(/^HTTP\/1.1 413 .*HTTP\/1.1 200 /s);
    await limitedNode.stop();
  });

  test.each([
    ['gzip', gzipSync],
    ['zstd', zstdCompressSync],
  ] as const)('rejects a %s bomb even if its client stalls before the end of the body', async (coding, compress) => {
    const bomb = compress(Buffer.alloc(200 << 20));
    const socket = connect(node.node.http.port, '127.0.0.1');
    socket.on('error', () => undefined);
    socket.write(
      `POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\ncontent-encoding: ${coding}\r\n` +
        `content-length: ${bomb.length + 1}\r\n\r\n`,
    );
    socket.write(bomb);
    const [response] = (await once(socket, 'data')) as [Buffer];
    expect(response.toString()).toContain('HTTP/1.1 413 ');
    socket.destroy();
    await eventually('the memory to be released', async () => (await node.readMetric('quorate_admitted_bytes')) === 0);
  });

  test('returns 400 for data that is not HTTP, and 431 for oversized headers', async () => {
    expect(await rawRequest('\u0000\u0001\u0002\r\n\r\n')).toContain('HTTP/1.1 400 ');
    expect(await rawRequest(`GET / HTTP/1.1\r\nx: ${'y'.repeat(100_000)}\r\n\r\n`)).toContain('HTTP/1.1 431 ');
  });

  test('responds to all pipelined requests on a connection', async () => {
    const formatRequest = (id: string): string => {
      const body = encodeJsonExport([createJsonSpan(id)]);
      return `POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
    };
    const response = await rawRequest(
      formatRequest(createTraceId()) + formatRequest(createTraceId()) + formatRequest(createTraceId()),
    );
    expect(response.split('HTTP/1.1 200 OK')).toHaveLength(4);
  });

  test('limits the number of pipelined requests that it processes', async () => {
    const response = await rawRequest('GET /metrics HTTP/1.1\r\nhost: n1\r\n\r\n'.repeat(1_000));
    expect(response.split('HTTP/1.1 200 OK').length).toBeLessThan(limits.pipelinedRequestsMax + 2);
    expect(await node.readMetric('quorate_limits_met_total{limit="pipelinedRequestsMax"}')).toBe(1);
  });
});

describe('timeouts and resource limits', () => {
  test('returns 408 for stalled headers and 503 for a stalled body, and releases the reserved memory', async () => {
    const limitedNode = await TestNode.start({ headersTimeoutMs: 1_000, requestTimeoutMs: 2_000 });
    const { port } = limitedNode.node.http;
    const missingHeaders = connect(port, '127.0.0.1');
    const missingBody = connect(port, '127.0.0.1');
    const responses = Promise.all([receiveAll(missingHeaders), receiveAll(missingBody)]);
    missingHeaders.write('POST /v1/traces HTTP/1.1\r\nhost: ');
    missingBody.write(
      'POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\ncontent-length: 9\r\n\r\n{',
    );
    const [missingHeadersResponse, missingBodyResponse] = await responses;
    expect(missingHeadersResponse).toContain(' 408 ');
    // A stalled body gets 503, because exporters retry after a 503 but drop their spans after a 408.
    expect(missingBodyResponse).toContain(' 503 ');
    expect(
      await limitedNode.readMetric('quorate_otlp_requests_total{protocol="http",encoding="json",code="unavailable"}'),
    ).toBe(1);
    expect(await limitedNode.readMetric('quorate_limits_met_total{limit="requestTimeoutMs"}')).toBe(2);
    expect(await limitedNode.readMetric('quorate_admitted_bytes')).toBe(0);
    await limitedNode.stop();
  });

  test('limits the connections per source address, and accepts new ones after some close', async () => {
    const limitedNode = await TestNode.start({ connectionsPerSourceMax: 8 });
    const sockets = Array.from({ length: 12 }, () => connect(limitedNode.node.http.port, '127.0.0.1'));
    let closed = 0;
    for (const socket of sockets) {
      socket.on('error', () => undefined);
      socket.on('close', () => (closed += 1));
    }
    // `fetch` has held one of the eight connections since startup.
    await eventually('the excess connections to be closed', async () => closed >= 4);
    for (const socket of sockets) socket.destroy();
    expect(
      await eventually('a new connection to be accepted', async () =>
        limitedNode.readMetric('quorate_limits_met_total{limit="connectionsPerSourceMax"}').catch(() => false),
      ),
    ).toBeGreaterThanOrEqual(4);
    await limitedNode.stop();
  });

  test('when the admission budget is exhausted, returns 503 before reading the body, marked as busy and without a retry delay', async () => {
    const limitedNode = await TestNode.start({ requestBytesMax: 1 << 20, admissionBytesMax: 1.5 * (1 << 20) });
    const head = `POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\ncontent-length: ${1 << 20}\r\n\r\n`;
    const first = connect(limitedNode.node.http.port, '127.0.0.1');
    first.on('error', () => undefined);
    first.write(head);
    await eventually(
      'the first request to be admitted',
      async () => (await limitedNode.readMetric('quorate_admitted_bytes')) === 1 << 20,
    );
    const second = connect(limitedNode.node.http.port, '127.0.0.1');
    second.write(head);
    const [response] = (await once(second, 'data')) as [Buffer];
    expect(response.toString()).toMatch(/^HTTP\/1.1 503 .*\r\nquorate-busy: node\r\n/s);
    expect(response.toString()).not.toMatch(/retry-after|RetryInfo/);
    second.destroy();
    const zipkin = connect(limitedNode.node.http.port, '127.0.0.1');
    zipkin.write(head.replace('/v1/traces', '/zipkin/api/v2/spans'));
    const [rejection] = (await once(zipkin, 'data')) as [Buffer];
    expect(rejection.toString()).toMatch(/^HTTP\/1.1 503 .*\r\nquorate-busy: node\r\n/s);
    zipkin.destroy();
    first.destroy();
    await eventually(
      'the memory to be released',
      async () => (await limitedNode.readMetric('quorate_admitted_bytes')) === 0,
    );
    await limitedNode.stop();
  });
});
