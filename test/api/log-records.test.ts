/**
 * Log records on a real node: which are stored, and how each API presents them. If a record's span is missing, a read
 * creates a placeholder span to hold the record.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { getFixtureStartMs } from '../support/fixture-time.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { buildLogsExport, type JsonLogRecord, postLogs, sendLogs } from '../support/json-logs.ts';
import { deriveSpanId, deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { TestNode } from './test-node.ts';

const startMs = getFixtureStartMs(10);
const at = (offsetMs: number): bigint => toNs(startMs + offsetMs);
const exceptionValues = { 'exception.type': 'CardDeclined', 'exception.message': 'the bank refused' };
const exception: JsonLogRecord = {
  trace: 'pay',
  span: 'charge',
  timeNs: at(5),
  severityText: 'ERROR',
  body: 'charging failed for zebra',
  values: exceptionValues,
  eventName: 'http.server.request.exception',
};
const score: JsonLogRecord = {
  trace: 'pay',
  span: 'checkout',
  timeNs: at(500_000),
  eventName: 'gen_ai.evaluation.result',
  values: { 'gen_ai.evaluation.name': 'relevance' },
};
const orphan: JsonLogRecord = {
  trace: 'crash',
  span: 'lost',
  timeNs: at(20),
  values: { 'exception.type': 'OutOfMemory' },
};

let node: TestNode;
let traceBeforeRecords: string;
const fetchText = async (path: string): Promise<string> => (await fetch(`${node.url}${path}`)).text();

interface FoundTrace {
  readonly traceId: string;
  readonly spans: number;
}
const search = async (q: string, toMs = Date.now()): Promise<readonly FoundTrace[]> =>
  (
    await getJson<{ traces: FoundTrace[] }>(`${node.url}/api/v1/traces`, {
      q,
      from: new Date(startMs - 1_000).toISOString(),
      to: new Date(toMs).toISOString(),
    })
  ).traces;

beforeAll(async () => {
  node = await TestNode.start();
  await sendSpans(node.url, [
    { trace: 'pay', id: 'checkout', startNs: at(0), endNs: at(10) },
    { trace: 'pay', id: 'charge', parent: 'checkout', startNs: at(1), endNs: at(9) },
    { trace: 'other', id: 'charge', startNs: at(2), endNs: at(9) },
  ]);
  traceBeforeRecords = await fetchText(`/api/v1/traces/${deriveTraceId('pay')}`);
  // The second export is a retry.
  for (let attempt = 0; attempt < 2; attempt += 1)
    expect(await sendLogs(node.url, [exception, score, orphan])).toEqual({});
});
afterAll(() => node.stop());

describe('lookups', () => {
  test('the native lookup omits records, and does not find a trace that has only records', async () => {
    expect(await fetchText(`/api/v1/traces/${deriveTraceId('pay')}`)).toBe(traceBeforeRecords);
    expect((await fetch(`${node.url}/api/v1/traces/${deriveTraceId('crash')}`)).status).toBe(404);
  });

  test('/logs returns each record once, as it was sent', async () => {
    const { resourceLogs } = buildLogsExport([exception, score]) as {
      resourceLogs: { resource: object; scopeLogs: { logRecords: object[] }[] }[];
    };
    const logRecords = resourceLogs.flatMap(({ scopeLogs }) => scopeLogs[0]?.logRecords ?? []);
    expect(await getJson(`${node.url}/api/v1/traces/${deriveTraceId('pay')}/logs`)).toEqual({
      resourceLogs: [{ resource: resourceLogs[0]?.resource, scopeLogs: [{ logRecords }] }],
    });
    expect(await getJson(`${node.url}/api/v1/traces/${deriveTraceId('other')}/logs`)).toEqual({});
  });

  test.for([
    ['Jaeger v1', '/jaeger/api/traces/'],
    ['Jaeger v3', '/jaeger/api/v3/traces/'],
    ['Tempo', '/tempo/api/v2/traces/'],
    ['Zipkin', '/zipkin/api/v2/trace/'],
  ])('%s shows a record once as an event, and a placeholder for a missing span', async ([, path]) => {
    const trace = await fetchText(`${path}${deriveTraceId('pay')}`);
    expect(trace.match(/charging failed for zebra/g), trace).toHaveLength(1);
    expect(trace).toContain('gen_ai.evaluation.result');
    expect(trace).not.toContain('missing span');
    const crashedTrace = await fetchText(`${path}${deriveTraceId('crash')}`);
    expect(crashedTrace).toContain('OutOfMemory');
    expect(crashedTrace).toContain('missing span');
  });
});

describe('searches', () => {
  test.for([
    ['exception.type=CardDeclined', ['pay']],
    ['text:zebra', ['pay']],
    ['log.severity=ERROR', ['pay']],
    ['{operation:charge exception.type=CardDeclined}', ['pay']],
    ['{operation:checkout exception.type=CardDeclined}', []],
    ['operation:charge -exception.type=CardDeclined', ['other']],
    ['exception.type=*', ['crash', 'pay']],
    ['service:shop', ['other', 'pay']],
  ] as const)('%s finds %j', async ([query, traces]) => {
    expect((await search(query)).map(({ traceId }) => traceId)).toEqual(traces.map(deriveTraceId));
  });

  test('a span within the time range matches through a record that is dated after the range', async () => {
    expect(await search('gen_ai.evaluation.name=relevance', startMs + 1_000)).toMatchObject([
      { traceId: deriveTraceId('pay'), spans: 2 },
    ]);
  });

  test('a placeholder does not count as a span', async () => {
    expect(await search('exception.type=OutOfMemory')).toMatchObject([{ spans: 0 }]);
  });

  test.for([
    '{ event.exception.type = "CardDeclined" }',
    '{ event:name = "http.server.request.exception" && name = "charge" }',
  ])('TraceQL %s finds the span', async (q) => {
    const { traces } = await getJson<{ traces: { spanSet: { spans: object[] } }[] }>(`${node.url}/tempo/api/search`, {
      q,
    });
    expect(traces).toMatchObject([{ spanSet: { spans: [{ spanID: deriveSpanId('charge') }] } }]);
  });
});

describe('exports', () => {
  test.for([
    ['has no trace ID', { body: 'starting', eventName: 'start' }, /no trace ID.*--logs/],
    ['has no span ID', { trace: 'x', eventName: 'start' }, /no span ID.*--logs all/],
    ['is a plain message', { trace: 'x', span: 'x', body: 'hello' }, /neither an exception nor an event.*--logs all/],
  ] as const)('a record that %s is rejected with a message that names the setting', async ([, record, message]) => {
    const { partialSuccess } = await sendLogs(node.url, [exception, record]);
    expect(partialSuccess?.rejectedLogRecords).toBe('1');
    expect(partialSuccess?.errorMessage).toMatch(/^log record 1 /);
    expect(partialSuccess?.errorMessage).toMatch(message);
  });

  test('--logs all stores every record that has a trace ID', async () => {
    const other = await TestNode.start({ logs: 'all' });
    try {
      const response = await sendLogs(other.url, [
        { trace: 'x', body: 'no span' },
        { trace: 'x', span: 'y', body: 'plain' },
        { body: 'no trace' },
      ]);
      expect(response.partialSuccess?.rejectedLogRecords).toBe('1');
      const trace = await (await fetch(`${other.url}/tempo/api/v2/traces/${deriveTraceId('x')}`)).text();
      for (const text of ['no span', 'plain', 'log records without a span']) expect(trace).toContain(text);
    } finally {
      await other.stop();
    }
  });

  test('--logs off returns 404, as earlier releases do', async () => {
    const other = await TestNode.start({ logs: 'off' });
    try {
      const response = await postLogs(other.url, [exception]);
      expect([response.status, await response.text()]).toEqual([404, expect.stringContaining('--logs off')]);
      const client = new GrpcClient(other.grpcAddress);
      const path = '/opentelemetry.proto.collector.logs.v1.LogsService/Export';
      expect((await client.call(path, Buffer.alloc(0)).finally(() => client.close())).code).toBe(12);
    } finally {
      await other.stop();
    }
  });
});
