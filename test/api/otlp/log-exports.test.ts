/** Exports of logs get the same treatment as exports of spans, over every protocol. */
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { KiB } from '../../../src/common/units.ts';
import { recordScopeMarker } from '../../../src/otlp/logs/stored-record.ts';
import { decodeExportResponse, decodeRpcStatus } from '../../../src/otlp/responses.ts';
import { encodeNestedAnyValue, encodeSpanFields, encodeSpansAsExport } from '../../otlp/bytes.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId } from '../../support/json-spans.ts';
import { bytesField, messageField, varintField } from '../../support/protobuf-writer.ts';
import { TestNode } from '../test-node.ts';

const grpcPath = '/opentelemetry.proto.collector.logs.v1.LogsService/Export';
let node: TestNode;
let grpc: GrpcClient;

beforeAll(async () => {
  node = await TestNode.start({
    requestBytesMax: 256 * KiB,
    spanBytesMax: 64 * KiB,
    valueBytesMax: 16 * KiB,
    spansPerRequestMax: 50,
    fieldsMax: 1_000,
  });
  grpc = new GrpcClient(node.grpcAddress);
});
afterAll(async () => {
  grpc.close();
  await node.stop();
});

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');
/** Encodes a valid LogRecord with a trace ID, a span ID and an event name, followed by `fields`. */
const encodeRecord = (trace: string, ...fields: Uint8Array[]): Buffer =>
  Buffer.concat([
    bytesField(9, hex(deriveTraceId(trace))),
    bytesField(10, hex('0102030405060708')),
    bytesField(12, 'event'),
    ...fields,
  ]);
const encodeLogs = (...records: Uint8Array[]): Buffer =>
  messageField(1, [
    messageField(
      2,
      records.map((record) => bytesField(2, record)),
    ),
  ]);

async function countRecords(trace: string): Promise<number> {
  const logs = await (await fetch(`${node.url}/api/v1/traces/${deriveTraceId(trace)}/logs`)).text();
  return logs.match(/"traceId"/g)?.length ?? 0;
}

async function post(
  path: string,
  body: Uint8Array | string,
  headers: Record<string, string> = {},
): Promise<{ status: number; body: Buffer }> {
  const response = await fetch(`${node.url}${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/x-protobuf', ...headers },
    body: new Uint8Array(Buffer.from(body)),
  });
  return { status: response.status, body: Buffer.from(await response.arrayBuffer()) };
}

/** Each resolves with the gRPC status code, and the body of a successful response. */
const protocols = {
  async HTTP(request: Buffer) {
    const { status, body } = await post('/v1/logs', request);
    return { code: status === 200 ? 0 : decodeRpcStatus(body).code, body };
  },
  async 'compressed HTTP'(request: Buffer) {
    const { status, body } = await post('/v1/logs', gzipSync(request), { 'content-encoding': 'gzip' });
    return { code: status === 200 ? 0 : decodeRpcStatus(body).code, body };
  },
  gRPC: (request: Buffer) => grpc.call(grpcPath, request),
};

describe.each(Object.entries(protocols))('%s', (protocol, send) => {
  test.each([
    ['a truncated varint', hex('10 80')],
    ['a wrong wire type', varintField(12, 7)],
    ['a length past the end of its message', hex('1a 7f 61')],
    ['a truncated attribute', bytesField(6, hex('0a 05 61'))],
    ['a malformed body', bytesField(5, hex('0a 05 61'))],
    ['an unterminated group', hex('a301 0801')],
  ])('rejects the whole request for %s', async (name, field) => {
    const trace = `${protocol} ${name}`;
    expect((await send(encodeLogs(encodeRecord(trace), encodeRecord(trace, field)))).code).toBe(3);
    expect(await countRecords(trace)).toBe(0);
  });

  test.each([
    ['a short trace ID', bytesField(9, hex('01')), /trace ID must be 16 bytes/],
    ['too many unknown fields', hex('7801'.repeat(1_000)), /at most 1000 fields/],
    ['too many fields in a group', hex(`a301 ${'0801'.repeat(1_000)} a401`), /at most 1000 fields/],
    ['a body that is repeated too often', hex('2a00'.repeat(1_000)), /at most 1000 fields/],
    ['a severity that is repeated too often', hex('1009'.repeat(1_000)), /at most 1000 fields/],
    ['too many bytes', bytesField(3, 'x'.repeat(65 * KiB)), /log record size must be at most 65536/],
    [
      'a large body',
      messageField(5, [bytesField(1, 'x'.repeat(17 * KiB))]),
      /body and attribute values must be at most 16384/,
    ],
    ['a deeply nested body', bytesField(5, encodeNestedAnyValue(200, 'map')), /nested at most/],
  ])(
    'rejects and identifies a record with %s and one without a trace ID, but stores the valid record',
    async (name, field, pattern) => {
      const trace = `${protocol} ${name}`;
      const withoutTrace = bytesField(12, 'event');
      const { code, body } = await send(encodeLogs(withoutTrace, encodeRecord(trace), encodeRecord(trace, field)));
      const { rejectedSpans: rejectedRecords, message } = decodeExportResponse(body);
      expect([code, rejectedRecords, await countRecords(trace)]).toEqual([0, 2, 1]);
      expect(message).toMatch(/^log record 2: .*; log record 0 has no trace ID/);
      expect(message).toMatch(pattern);
    },
  );

  test('rejects the records beyond the limit for one request', async () => {
    const trace = `${protocol} many`;
    const { body } = await send(
      encodeLogs(...Array.from({ length: 53 }, (_, n) => encodeRecord(trace, varintField(7, n)))),
    );
    expect(decodeExportResponse(body)).toEqual({
      rejectedSpans: 3,
      message: expect.stringMatching(/^log record 50: .*at most 50/),
    });
    expect(await countRecords(trace)).toBe(50);
  });

  test('counts unselected records toward the limit for one request', async () => {
    const { body } = await send(encodeLogs(...Array.from({ length: 50 }, () => hex('')), encodeRecord('last')));
    expect(decodeExportResponse(body)).toEqual({ rejectedSpans: 51, message: expect.stringContaining('at most 50') });
  });

  test('rejects an oversized request with the same status code as an oversized export of spans', async () => {
    const request = encodeLogs(encodeRecord('oversized', bytesField(3, 'x'.repeat(300 * KiB))));
    expect((await send(request)).code).toBe((await grpc.export(request)).code);
    expect(await countRecords('oversized')).toBe(0);
  });
});

test('an export of spans that is sent to /v1/logs is rejected', async () => {
  const { status, body } = await post('/v1/logs', encodeSpansAsExport(encodeSpanFields()));
  expect([status, decodeRpcStatus(body).message]).toEqual([400, expect.stringContaining('instead of logs')]);
  const json = await post('/v1/logs', '{"resourceSpans":[]}', { 'content-type': 'application/json' });
  expect(json.body.toString()).toContain('/v1/traces');
});

test('an export of spans cannot pose as log records', async () => {
  // Log records are stored as spans whose scope carries this marker.
  const request = messageField(1, [
    messageField(2, [Buffer.from(recordScopeMarker), bytesField(2, encodeSpanFields())]),
  ]);
  expect((await post('/v1/traces', request)).status).toBe(400);
});

test('a retried record without a time is stored once', async () => {
  for (let attempt = 0; attempt < 2; attempt += 1)
    await sendLogs(node.url, [{ trace: 'timeless', span: 'a', eventName: 'tick' }]);
  expect(await countRecords('timeless')).toBe(1);
  const trace = await (await fetch(`${node.url}/tempo/api/v2/traces/${deriveTraceId('timeless')}`)).text();
  expect(trace.match(/"tick"/g)).toHaveLength(1);
});

test('metrics count records separately from spans', async () => {
  const names = [
    'log_records_accepted_total',
    'log_records_rejected_total{reason="not-selected"}',
    'spans_accepted_total',
  ];
  const readAll = (): Promise<number[]> => Promise.all(names.map((name) => node.readMetric(`quorate_otlp_${name}`)));
  const before = await readAll();
  await sendLogs(node.url, [{ trace: 'm', span: 'a', eventName: 'tick' }, { body: 'one' }, { body: 'two' }]);
  expect((await readAll()).map((value, index) => value - (before[index] ?? 0))).toEqual([1, 2, 0]);
});

test('large JSON exports, which a worker thread decodes, are stored', async () => {
  const records = Array.from({ length: 16 }, (_, n) => ({
    trace: 'large',
    span: 'a',
    eventName: `e${n}`,
    body: 'x'.repeat(15 * KiB),
  }));
  expect(await sendLogs(node.url, records)).toEqual({});
  expect(await countRecords('large')).toBe(16);
});
