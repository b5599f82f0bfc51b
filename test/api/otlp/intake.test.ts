/** The one door for exports: what is refused there before a byte of it is read, and that room is given back. */
import { describe, expect, test } from 'vitest';
import { type Acknowledgement, Intake } from '../../../src/api/otlp/intake.ts';
import { Meters } from '../../../src/api/metrics/meters.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { exportOf, spanFields, walk } from '../../otlp/bytes.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';

const overloaded = new QuorateError('overloaded', 'behind', { limit: 'queueWaitMsMax' });

function setUp({ refusal: admissionError = null }: { refusal?: QuorateError | null } = {}) {
  const written: Uint8Array[] = [];
  const warnings: unknown[][] = [];
  const meters = new Meters();
  const intake = new Intake({
    store: {
      admissionError,
      write: async (request) => {
        written.push(request);
        const { spanCount, rejected } = walk(request);
        return { accepted: spanCount, rejected: rejected.count, mode: 'cp', ...rejected };
      },
    },
    json: { decode: async (text, decodeLimits) => decodeJsonExport(text, decodeLimits) },
    limits,
    meters,
    warnings: { warn: (...warning) => warnings.push(warning) },
  });
  let reads = 0;
  const body = (bytes: Uint8Array, declaredBytes: number | null = bytes.length) => ({
    coding: null,
    declaredBytes,
    source: (async function* () {
      reads += 1;
      yield bytes;
    })(),
  });
  const client = { address: '10.0.0.7', userAgent: 'OTel-Test/1' };
  const take = (encoding: 'protobuf' | 'json', of: ReturnType<typeof body>): Promise<Acknowledgement> =>
    intake.ingest({ protocol: 'http', encoding, body: of, client, principal: { quota: null } });
  return { intake, take, written, warnings, meters, body, reads: () => reads };
}

const request = exportOf(spanFields());

test('a store that is behind refuses before the body is read', async () => {
  const { intake, take, body, reads } = setUp({ refusal: overloaded });
  await expect(take('protobuf', body(request))).rejects.toBe(overloaded);
  expect([reads(), intake.admittedBytes]).toEqual([0, 0]);
});

test('what can never be taken is told so, also by a store that is behind: it must not be sent again', async () => {
  const { take, body, reads } = setUp({ refusal: overloaded });
  const large = body(request, limits.requestBytesMax + 1);
  await expect(take('protobuf', large)).rejects.toMatchObject({
    code: 'too-large',
    limit: 'requestBytesMax',
  });
  expect(reads()).toBe(0);
});

test('protobuf goes on as it came, JSON as protobuf; room is given back', async () => {
  const { intake, take, body, written } = setUp();
  const json = Buffer.from(
    '{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"a1a2a3a4a5a6a7a8"}]}]}]}',
  );
  await take('protobuf', body(request));
  expect(await take('json', body(json))).toEqual({
    mode: 'cp',
    rejectedSpans: 0,
    message: '',
  });
  expect(written.map((bytes) => Buffer.from(bytes).toString('hex'))).toEqual([
    Buffer.from(request).toString('hex'),
    Buffer.from(request).toString('hex'),
  ]);
  await expect(take('json', body(Buffer.from('{')))).rejects.toMatchObject({ code: 'bad-request' });
  expect(intake.admittedBytes).toBe(0);
});

describe('an export that is not empty and from which no span is read', () => {
  const place = 'send spans in resourceSpans[].scopeSpans[].spans[]';
  const span = { traceId: '0102030405060708090a0b0c0d0e0f10', spanId: 'a1a2a3a4a5a6a7a8' };

  test.each<[string, object | Uint8Array, string]>([
    ['no envelope', { scopeSpans: [{ spans: [span] }] }, `"scopeSpans" was ignored; ${place}`],
    ['names of another store', { batches: [{ scopeSpans: [{ spans: [span] }] }] }, `"batches" was ignored; ${place}`],
    ['a level left out', { version: 1, resourceSpans: [{ spans: [span] }] }, `"spans" was ignored; ${place}`],
    ['logs', { resourceLogs: [{}] }, 'it held logs, and Quorate stores traces only. Send logs elsewhere'],
    ['metrics', { resourceMetrics: [{}] }, 'it held metrics, and Quorate stores traces only. Send metrics elsewhere'],
    ['names of protobuf', { resource_spans: [{}] }, place],
    ['an empty resource', { resourceSpans: [{}] }, place],
    ['a scope without spans', { resourceSpans: [{ scopeSpans: [{ scope: { name: 'lib' }, spans: [] }] }] }, place],
    ['unknown fields of protobuf', bytesField(7, 'x'), place],
    ['an empty scope in protobuf', messageField(1, [messageField(2, [])]), place],
  ])('%s: a warning that names the mistake, a counter and a log line', async (_, document, mistake) => {
    const { take, body, warnings, meters } = setUp();
    const message = `the request held no spans, so nothing was stored: ${mistake}`;
    const answer =
      document instanceof Uint8Array
        ? take('protobuf', body(document))
        : take('json', body(Buffer.from(JSON.stringify(document))));
    expect(await answer).toEqual({ mode: 'cp', rejectedSpans: 0, message });
    expect(await meters.registry.metrics()).toContain('exports_without_spans_total{protocol="http"} 1');
    const fields = { userAgent: 'OTel-Test/1', why: message };
    expect(warnings).toEqual([['10.0.0.7', expect.stringMatching(/^an export of a client held no spans, /), fields]]);
  });

  test.each(['{}', '{"resourceSpans":[]}', '{"resourceSpans":null}', null])('%s is empty: a success', async (text) => {
    const { take, body, warnings } = setUp();
    const answer = text === null ? take('protobuf', body(Buffer.alloc(0))) : take('json', body(Buffer.from(text)));
    expect(await answer).toEqual({ mode: 'cp', rejectedSpans: 0, message: '' });
    expect(warnings).toEqual([]);
  });
});

test('rejected spans are in the log, with their sender: many exporters do not tell', async () => {
  const { take, body, warnings } = setUp();
  const why = 'span 1: trace id must be 16 bytes, not 0';
  expect(await take('protobuf', body(exportOf(spanFields(), Buffer.alloc(0))))).toEqual({
    mode: 'cp',
    rejectedSpans: 1,
    message: why,
  });
  expect(warnings).toEqual([
    [
      '10.0.0.7',
      expect.stringMatching(/^spans of a client were rejected and not stored: /),
      { userAgent: 'OTel-Test/1', spans: 1, why },
    ],
  ]);
});

test('a gateway may still be sending an export after its acknowledgement, so the next export does not overwrite it', async () => {
  const sent: Uint8Array[] = [];
  const intake = new Intake({
    store: {
      admissionError: null,
      write: async (bytes) => {
        sent.push(bytes);
        return { mode: 'cp', rejectedSpans: 0, message: '' };
      },
    },
    json: { decode: async () => Promise.reject(new Error('not JSON')) },
    limits,
    meters: new Meters(),
    warnings: { warn: () => undefined },
  });
  // Smaller buffers are never reused.
  const declaredBytes = 100_000;
  for (const value of [1, 2]) {
    const body = {
      coding: null,
      declaredBytes,
      source: (async function* () {})(),
      fill: async (buffer: Uint8Array) => void buffer.fill(value),
    };
    const client = { address: '', userAgent: '' };
    await intake.ingest({ protocol: 'http', encoding: 'protobuf', body, client, principal: { quota: null } });
  }
  expect(sent.map((bytes) => new Set(bytes))).toEqual([new Set([1]), new Set([2])]);
});
