/**
 * How the CLI, MCP, the live tail, exception groups and trace summaries present log records and placeholders. A
 * placeholder is a span that a read creates to hold the records of a missing span.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { isExceptionEvent } from '../../src/otlp/span-outcome.ts';
import { runCli } from '../cli/run-quorate.ts';
import { getFixtureStartMs } from '../support/fixture-time.ts';
import { sendLogs, toKeyValues } from '../support/json-logs.ts';
import { deriveSpanId, deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { TestNode } from './test-node.ts';

const startMs = getFixtureStartMs(10);
const at = (offsetMs: number): bigint => toNs(startMs + offsetMs);
const values = { 'exception.type': 'CardDeclined', 'exception.message': 'the bank refused' };
/**
 * The same exception as a span event, as a log record, as both, and as a record with a custom event name. Each form has
 * its own trace and service.
 */
const forms = ['event', 'record', 'both', 'renamed'] as const;

let node: TestNode;
const client = new Client({ name: 'test', version: '1' });

beforeAll(async () => {
  node = await TestNode.start();
  const events = [{ name: 'exception', timeUnixNano: String(at(5)), attributes: toKeyValues(values) }];
  await sendSpans(node.url, [
    ...forms.map((form) => ({
      trace: form,
      service: form,
      id: 'charge',
      startNs: at(0),
      endNs: at(10),
      fields: { status: { code: 2 }, events: form === 'event' || form === 'both' ? events : [] },
    })),
    { trace: 'partial', id: 'query', parent: 'lost', service: 'db', startNs: at(0), endNs: at(10) },
  ]);
  const exception = { span: 'charge', timeNs: at(5), values };
  await sendLogs(node.url, [
    { ...exception, trace: 'record', service: 'record', eventName: 'rpc.client.call.exception' },
    { ...exception, trace: 'both', service: 'both', eventName: 'rpc.client.call.exception' },
    { ...exception, trace: 'renamed', service: 'renamed', eventName: 'payment.failed' },
    { trace: 'partial', span: 'query', timeNs: at(2), eventName: 'retry', severityText: 'WARN', body: 'too\nslow' },
    { trace: 'partial', span: 'query', timeNs: at(3), eventName: 'plan', body: { rows: 7 } },
    { trace: 'partial', span: 'lost', timeNs: at(60_000), values: { 'exception.type': 'OutOfMemory' } },
    { trace: 'crash', span: 'lost', timeNs: at(20), values: { 'exception.type': 'Segfault' } },
  ]);
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
});
afterAll(async () => {
  await client.close();
  await node.stop();
});

async function callTool(name: string, args: Record<string, unknown>): Promise<string> {
  const [first] = (await client.callTool({ name, arguments: args })).content;
  return first?.type === 'text' ? first.text : '';
}

const getTrace = async (trace: string, ...flags: string[]): Promise<string> =>
  (await runCli(['trace', 'get', deriveTraceId(trace), '--url', node.url, ...flags])).stdout;

describe('exceptions', () => {
  test.for([
    ['exception', [], true],
    ['http.server.request.exception', [], true],
    ['payment.failed', ['exception.type'], true],
    ['log', ['exception.message'], true],
    ['noexception', [], false],
    ['exception.handled', ['error.type'], false],
  ] as const)('an event named %s with the attributes %j is an exception: %s', ([name, keys, expected]) => {
    expect(isExceptionEvent({ name, attributes: keys.map((key) => [key, 'x']) })).toBe(expected);
  });

  test.for(forms)('the form "%s" counts once in the query of the Exceptions page', async (form) => {
    const q = `{ resource.service.name = "${form}" && (event.exception.type != nil || event.exception.message != nil) } | count_over_time() by (event.exception.type, event.exception.message)`;
    expect(await getJson(`${node.url}/tempo/api/metrics/query`, { q, since: '1h' })).toMatchObject({
      series: [{ labels: Object.values(values).map((stringValue) => ({ value: { stringValue } })), value: 1 }],
    });
  });

  test.for(forms)('the form "%s" matches a TraceQL test for an attribute that it lacks', async (form) => {
    const q = `{ resource.service.name = "${form}" && event.exception.stacktrace = nil }`;
    expect(await getJson(`${node.url}/tempo/api/search`, { q })).toMatchObject({ traces: [{}] });
    expect(
      await getJson(`${node.url}/tempo/api/metrics/query`, { q: `${q} | count_over_time()`, since: '1h' }),
    ).toMatchObject({ series: [{ value: 1 }] });
  });

  test.for(['!(event.log.severity = "WARN")', '(event.log.severity = "WARN") = false'])(
    '%s counts a span if one of its records lacks the attribute',
    async (condition) => {
      const q = `{ resource.service.name = "db" && ${condition} } | count_over_time()`;
      expect(await getJson(`${node.url}/tempo/api/metrics/query`, { q, since: '1h' })).toMatchObject({
        series: [{ value: 1 }],
      });
    },
  );

  test.for(forms)('the form "%s" gives the same group and failure in MCP', async (form) => {
    expect(await callTool('group_spans', { query: `service:${form}`, by: 'exception.type' })).toContain(
      '"CardDeclined": 1 call, 100% failed',
    );
    expect(await callTool('read_trace', { traceId: deriveTraceId(form) })).toContain(
      'FAILED: CardDeclined: the bank refused',
    );
  });
});

describe('quorate trace get', () => {
  test('the tree lists records, and does not count or time a placeholder', async () => {
    const [tree, crash, failure] = await Promise.all([getTrace('partial'), getTrace('crash'), getTrace('record')]);
    expect(tree).toMatch(/^1 span, 1 service, 10(\.0+)? ms,/m);
    for (const text of ['(missing span)', 'exception: OutOfMemory', 'WARN retry: too slow', 'plan: {"rows":7}'])
      expect(tree).toContain(text);
    expect(crash).toMatch(/0 spans.*Segfault/s);
    expect(failure).toContain('✗ the bank refused');
  });

  test.for([
    ['json', ''],
    ['logs', '/logs'],
  ] as const)('--format %s prints the same document as the HTTP API', async ([format, suffix]) => {
    expect(JSON.parse(await getTrace('partial', '--format', format))).toEqual(
      await getJson(`${node.url}/api/v1/traces/${deriveTraceId('partial')}${suffix}`),
    );
  });
});

describe('MCP', () => {
  const traceId = deriveTraceId('partial');

  test('read_trace shows records and placeholders, and can return every body', async () => {
    const outline = await callTool('read_trace', { traceId });
    expect(outline).toMatch(/^1 span:\n- shop \(missing span, 1 log record\)/);
    for (const text of ['OutOfMemory', '"WARN retry": "too slow"', 'at +0 ']) expect(outline).toContain(text);
    expect(await callTool('read_trace', { traceId, spanId: deriveSpanId('query'), attribute: 'log.body' })).toMatch(
      /too\n\| slow.*"rows":7/s,
    );
  });

  test('compare_traces ignores placeholders, and find_traces lists a trace without spans', async () => {
    const comparison = await callTool('compare_traces', { traceId, otherTraceId: deriveTraceId('crash') });
    expect(comparison).toMatch(/First: .*, 1 span, .*Second: .*, 0 spans/);
    expect(comparison).not.toContain('missing span');
    expect(await callTool('find_traces', { query: 'exception.type=Segfault' })).toMatch(/log records only$/m);
  });
});

describe('Jaeger and Tempo', () => {
  test('Jaeger reports the parent as missing, rather than clock skew', async () => {
    const trace = await (await fetch(`${node.url}/jaeger/api/traces/${deriveTraceId('partial')}`)).text();
    expect(trace).toContain(`parent span ${deriveSpanId('lost')} is not in the trace`);
    expect(trace).toContain('this is a placeholder');
    expect(trace).not.toContain('skewed');
  });

  test('compare() does not count placeholders', async () => {
    const q = '{ event.exception.type != nil } | compare({ status = error })';
    const body = JSON.stringify(await getJson(`${node.url}/tempo/api/metrics/query`, { q, since: '1h' }));
    expect(body).toContain('CardDeclined');
    expect(body).not.toContain('missing span');
  });

  test.for([
    ['{ name = "query" && traceDuration < 1s }', ['partial']],
    ['{ rootName = "missing span" }', []],
    ['{ event.exception.type = "Segfault" }', ['crash']],
  ] as const)('TraceQL %s finds %j', async ([q, expected]) => {
    const { traces } = await getJson<{ traces: { traceID: string }[] }>(`${node.url}/tempo/api/search`, { q });
    expect(traces.map(({ traceID }) => traceID)).toEqual(expected.map(deriveTraceId));
  });
});

test('the live tail reports a trace whether its record arrives before or after its span', async () => {
  const q = 'operation:tailed exception.type=Late';
  const response = await fetch(`${node.url}/api/v1/tail?${String(new URLSearchParams({ q }))}`);
  expect(response.status).toBe(200);
  const reader = (response.body as ReadableStream<Uint8Array>).getReader();
  let stream = '';
  const readUntil = async (text: string): Promise<void> => {
    while (!stream.includes(text)) {
      const { done, value } = await reader.read();
      if (done) throw new Error(`the stream ended: ${stream}`);
      stream += Buffer.from(value).toString();
    }
  };
  const sendSpan = (trace: string) => sendSpans(node.url, [{ trace, id: 'tailed', startNs: at(0), endNs: at(1) }]);
  const sendRecord = (trace: string) =>
    sendLogs(node.url, [{ trace, span: 'tailed', timeNs: at(1), values: { 'exception.type': 'Late' } }]);
  await readUntil('id:');
  await sendSpan('span first');
  await sendRecord('record first');
  await sendRecord('span first');
  await readUntil(deriveTraceId('span first'));
  expect(stream).not.toContain(deriveTraceId('record first'));
  await sendSpan('record first');
  await readUntil(deriveTraceId('record first'));
  await reader.cancel();
});
