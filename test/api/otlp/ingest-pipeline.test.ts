/**
 * `IngestPipeline` is the entry point for all exports. Where possible, it rejects an export before reading the body. It
 * always releases the reserved memory.
 */
import { describe, expect, test } from 'vitest';
import { type ClientAcknowledgement, IngestPipeline } from '../../../src/api/otlp/ingest-pipeline.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { encodeSpansAsExport, encodeSpanFields, walkTestExport } from '../../otlp/bytes.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';

const overloaded = new QuorateError('overloaded', 'behind', { limit: 'queueWaitMsMax' });

function setUp({ admissionError = null }: { admissionError?: QuorateError | null } = {}) {
  const written: Uint8Array[] = [];
  const warnings: unknown[][] = [];
  const metrics = new ServerMetrics();
  const ingestPipeline = new IngestPipeline({
    tenants: { admitExport: () => null },
    store: {
      getAdmissionError: () => admissionError,
      write: async (request) => {
        written.push(request);
        const { spanCount, rejected } = walkTestExport(request);
        return { accepted: spanCount, rejected: rejected.count, storedBytes: 0, mode: 'cp', ...rejected };
      },
    },
    json: { decode: async (text, decodeLimits) => decodeJsonExport(text, decodeLimits) },
    limits,
    metrics,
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
  const ingest = (
    encoding: 'protobuf' | 'json',
    requestBody: ReturnType<typeof body>,
  ): Promise<ClientAcknowledgement> =>
    ingestPipeline.ingest({ protocol: 'http', encoding, body: requestBody, client, principal: { quota: null } });
  return { ingestPipeline, ingest, written, warnings, metrics, body, reads: () => reads };
}

const request = encodeSpansAsExport(encodeSpanFields());

test('rejects an export before reading its body if the store is overloaded', async () => {
  const { ingestPipeline, ingest, body, reads } = setUp({ admissionError: overloaded });
  await expect(ingest('protobuf', body(request))).rejects.toBe(overloaded);
  expect([reads(), ingestPipeline.admittedBytes]).toEqual([0, 0]);
});

test('reports an oversized export as too large even if the store is overloaded, so that it is not retried', async () => {
  const { ingest, body, reads } = setUp({ admissionError: overloaded });
  const large = body(request, limits.requestBytesMax + 1);
  await expect(ingest('protobuf', large)).rejects.toMatchObject({
    code: 'too-large',
    limit: 'requestBytesMax',
  });
  expect(reads()).toBe(0);
});

test.each([
  ['log records', { signal: 'logs' }],
  ['Zipkin spans', { translate: async () => Promise.reject(new Error('not admitted')) }],
] as const)('reports %s that can never fit in the memory budget as too large', async (_, format) => {
  const write = async () => ({ mode: 'cp', rejectedSpans: 0, message: '' }) as const;
  const ingestPipeline = new IngestPipeline({
    tenants: { admitExport: () => null },
    store: { getAdmissionError: () => null, write, writeLogs: write },
    json: { decode: async () => Promise.reject(new Error('not JSON')) },
    limits: { ...limits, requestBytesMax: 1_000, admissionBytesMax: 1_500 },
    metrics: new ServerMetrics(),
    warnings: { warn: () => undefined },
  });
  const result = ingestPipeline.ingest({
    ...format,
    protocol: 'http',
    encoding: 'protobuf',
    // Converting these formats needs memory beyond the body, so 800 bytes exceed the budget of 1,500.
    body: setUp().body(new Uint8Array(800)),
    client: { address: '', userAgent: '' },
    principal: { quota: null },
  });
  await expect(result).rejects.toMatchObject({ code: 'too-large' });
  expect(ingestPipeline.admittedBytes).toBe(0);
});

test('passes protobuf through, converts JSON to protobuf, and releases the reserved memory', async () => {
  const { ingestPipeline, ingest, body, written } = setUp();
  const json = Buffer.from(
    '{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"a1a2a3a4a5a6a7a8"}]}]}]}',
  );
  await ingest('protobuf', body(request));
  expect(await ingest('json', body(json))).toEqual({
    mode: 'cp',
    rejectedSpans: 0,
    message: '',
  });
  expect(written.map((bytes) => Buffer.from(bytes).toString('hex'))).toEqual([
    Buffer.from(request).toString('hex'),
    Buffer.from(request).toString('hex'),
  ]);
  await expect(ingest('json', body(Buffer.from('{')))).rejects.toMatchObject({ code: 'bad-request' });
  expect(ingestPipeline.admittedBytes).toBe(0);
});

describe('a non-empty export without spans', () => {
  const advice = 'send spans in resourceSpans[].scopeSpans[].spans[]';
  const span = { traceId: '0102030405060708090a0b0c0d0e0f10', spanId: 'a1a2a3a4a5a6a7a8' };

  test.each<[string, object | Uint8Array, string]>([
    ['no envelope', { scopeSpans: [{ spans: [span] }] }, `"scopeSpans" was ignored; ${advice}`],
    [
      'field names of another trace store',
      { batches: [{ scopeSpans: [{ spans: [span] }] }] },
      `"batches" was ignored; ${advice}`,
    ],
    ['a missing nesting level', { version: 1, resourceSpans: [{ spans: [span] }] }, `"spans" was ignored; ${advice}`],
    ['logs', { resourceLogs: [{}] }, 'it contained logs; send them to /v1/logs'],
    [
      'metrics',
      { resourceMetrics: [{}] },
      'it contained metrics, but Quorate stores only traces; send metrics to another backend',
    ],
    ['snake_case field names', { resource_spans: [{}] }, advice],
    ['an empty resource', { resourceSpans: [{}] }, advice],
    ['a scope without spans', { resourceSpans: [{ scopeSpans: [{ scope: { name: 'lib' }, spans: [] }] }] }, advice],
    ['unknown protobuf fields', bytesField(7, 'x'), advice],
    ['an empty scope in protobuf', messageField(1, [messageField(2, [])]), advice],
  ])('%s: returns a warning with the cause, counts it and logs it', async (_, document, reason) => {
    const { ingest, body, warnings, metrics } = setUp();
    const message = `the request contained no spans, so nothing was stored: ${reason}`;
    const result =
      document instanceof Uint8Array
        ? ingest('protobuf', body(document))
        : ingest('json', body(Buffer.from(JSON.stringify(document))));
    expect(await result).toEqual({ mode: 'cp', rejectedSpans: 0, message });
    expect(await metrics.registry.metrics()).toContain('exports_without_spans_total{protocol="http"} 1');
    const fields = { userAgent: 'OTel-Test/1', why: message };
    expect(warnings).toEqual([['10.0.0.7', expect.stringContaining('export with no spans'), fields]]);
  });

  test.each(['{}', '{"resourceSpans":[]}', '{"resourceSpans":null}', null])(
    '%s counts as empty, and succeeds without a warning',
    async (text) => {
      const { ingest, body, warnings } = setUp();
      const result =
        text === null ? ingest('protobuf', body(Buffer.alloc(0))) : ingest('json', body(Buffer.from(text)));
      expect(await result).toEqual({ mode: 'cp', rejectedSpans: 0, message: '' });
      expect(warnings).toEqual([]);
    },
  );
});

test('logs rejected spans with their sender, because many exporters do not report them', async () => {
  const { ingest, body, warnings } = setUp();
  const reason = 'span 1: trace ID must be 16 bytes, got 0';
  expect(await ingest('protobuf', body(encodeSpansAsExport(encodeSpanFields(), Buffer.alloc(0))))).toEqual({
    mode: 'cp',
    rejectedSpans: 1,
    message: reason,
  });
  expect(warnings).toEqual([
    [
      '10.0.0.7',
      expect.stringContaining('rejected invalid spans'),
      { userAgent: 'OTel-Test/1', spans: 1, why: reason },
    ],
  ]);
});

test('does not reuse a buffer that a gateway may still be sending after the acknowledgment', async () => {
  const forwarded: Uint8Array[] = [];
  const ingestPipeline = new IngestPipeline({
    tenants: { admitExport: () => null },
    store: {
      getAdmissionError: () => null,
      write: async (bytes) => {
        forwarded.push(bytes);
        return { mode: 'cp', rejectedSpans: 0, message: '' };
      },
    },
    json: { decode: async () => Promise.reject(new Error('not JSON')) },
    limits,
    metrics: new ServerMetrics(),
    warnings: { warn: () => undefined },
  });
  // This size is large enough for the buffer pool, which never reuses small buffers.
  const declaredBytes = 100_000;
  for (const value of [1, 2]) {
    const body = {
      coding: null,
      declaredBytes,
      source: (async function* () {})(),
      fill: async (buffer: Uint8Array) => void buffer.fill(value),
    };
    const client = { address: '', userAgent: '' };
    await ingestPipeline.ingest({ protocol: 'http', encoding: 'protobuf', body, client, principal: { quota: null } });
  }
  expect(forwarded.map((bytes) => new Set(bytes))).toEqual([new Set([1]), new Set([2])]);
});
