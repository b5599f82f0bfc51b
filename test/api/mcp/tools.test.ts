/** The MCP tools, called through the official SDK client as an agent would, on the data of `make demo`. */
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Shop } from '../../../demo/shop.ts';
import { sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
let client: Client;
beforeAll(async () => {
  node = await TestNode.start();
  const exporter = new OTLPTraceExporter({ url: `${node.url}/v1/traces` });
  const shop = new Shop(() => exporter);
  for (let order = 0; order < 100; order += 1) shop.placeOrder();
  await shop.flush();
  client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
});
afterAll(async () => {
  await client.close();
  await node.stop();
});

async function call(name: string, args: Record<string, unknown>): Promise<{ text: string; isError: boolean }> {
  const { content, isError = false } = await client.callTool({ name, arguments: args });
  const [first] = content;
  return { text: first?.type === 'text' ? first.text : '', isError };
}

/** These are the calls that an agent made when its only hint was that some payments fail. */
test('three tool calls lead to the cause of a failed payment', async () => {
  const { text: traceList } = await call('find_traces', { query: 'error last:15m' });
  expect(traceList.split('\n')[0]).toMatch(/^- [\da-f]{32} .* frontend "POST \/checkout" .* services: .*payment/);

  const { text: explanation } = await call('explain_traces', { query: 'service:payment error last:15m' });
  expect(explanation).toContain('exception.type=CardDeclined: 100% of them, 0% of the others');

  const { text: outline } = await call('read_trace', { traceId: /Examples: ([\da-f]{32})/.exec(explanation)?.[1] });
  expect(outline).toMatch(
    /payment "POST bank\.example\/charges" .* FAILED: card declined \(CardDeclined: the bank refused the card\)/,
  );
  // The outline identifies the affected customer and order.
  expect(outline).toMatch(/user\.id = "customer-\d+"/);
  expect(outline).toMatch(/order\.number = \d+/);
});

test('group_spans counts spans by an attribute', async () => {
  const args = { query: 'service:payment last:15m', by: 'exception.type', first: 'errors' };
  const { text: groups } = await call('group_spans', args);
  expect(groups).toMatch(
    /^Spans by exception.type in the last 15m:\n- "CardDeclined": \d+ calls, 100% failed, p50 .*, longest .*\n/,
  );
  expect(groups).toContain('- (not set): ');
});

test("read_trace with a span ID shows the span's event and resource attributes", async () => {
  const { text: traceList } = await call('find_traces', { query: 'service:payment error', limit: 1 });
  const traceId = /[\da-f]{32}/.exec(traceList)?.[0];
  const { text: outline } = await call('read_trace', { traceId });
  const { text } = await call('read_trace', { traceId, spanId: /charges" .*\[(\w{8})\]/.exec(outline)?.[1] });
  expect(text).toContain('exception.message = "the bank refused the card"');
  expect(text).toContain('deployment.environment.name = "demo"');
});

test('read_conversation shows why a voucher was issued, whichever SDK sent the spans', async () => {
  const random = new SeededRandom(7);
  for (const format of sdkFormatNames) {
    const generator = new ConversationGenerator(format, random, { startMs: getFixtureStartMs(10) });
    for (const { body } of generator.generateAllTurns()) {
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
      expect([response.status, await response.text()]).toEqual([200, '{}']);
    }
    const { text } = await call('read_conversation', { conversation: generator.session });
    expect(text.match(/^Trace /gm), format).toHaveLength(4);
    expect(text, format).toMatch(/calls tool "pay_credit".*\nError:\n\| card declined: the account is closed/);
    expect(text, format).toMatch(/Result:\n\| .*KAFFEE-10/);
  }
  // Each span format stores the tool name in a different attribute.
  const { text: traceList } = await call('find_traces', { query: 'tool:pay_credit error', limit: 50 });
  expect(traceList.match(/^- /gm)).toHaveLength(sdkFormatNames.length);
  const summaries = traceList.match(
    /3 failed, conversation "conv-.*", prompt "Fine, do that.", "pay_credit" failed: ".*", [\d,]+ tokens/g,
  );
  expect(summaries).toHaveLength(sdkFormatNames.length);

  // The agent name, the conversation ID and the failure are on different spans.
  for (const format of sdkFormatNames.slice(0, 3)) {
    const conversation = new RegExp(`conversation "(conv-${format}-.*)", prompt`).exec(traceList)?.[1] ?? '';
    const { text: matches } = await call('find_traces', {
      query: `conversation:${conversation} tool:pay_credit error`,
    });
    expect(matches.match(/^- /gm), format).toHaveLength(1);
    expect((await call('list_usage', { query: `conversation:${conversation}` })).text, format).toMatch(
      /^- "opal-4": 12 calls, 1 failed, .* each, [\d,]+ input tokens .*, [\d,]+ output tokens(, cost .*)?$/m,
    );
    expect(await call('read_conversation', { conversation: conversation.slice(0, -1) })).toEqual({
      isError: true,
      text: expect.stringContaining(`Did you mean conversation:"${conversation}"?`),
    });
  }
});

test('list_usage ranks tools by failures, and reports unknown prices', async () => {
  const { text } = await call('list_usage', { by: 'tool' });
  expect(text.split('\n')[1]).toMatch(/^- "(pay_credit|place_order)": \d+ calls, \d+ failed, /);
  expect((await call('list_usage', {})).text).toContain('No price is known for "opal-4"');
});

test('an empty result states what was searched, and suggests another query', async () => {
  const findTraces = async (query: string): Promise<string> => (await call('find_traces', { query })).text;
  expect(await findTraces('service:paymnt last:2h')).toBe(
    'No matching traces in the last 2h.\nNo service "paymnt" found in the last 2h. Did you mean service:"payment"?',
  );
  expect(await findTraces('agent:nobody* service:payment service:frontend')).toContain(
    '{service:payment} {service:frontend}',
  );
  expect(await findTraces('service:payment service:frontend')).toContain('use: {service:payment} {service:frontend}');
  expect((await call('group_spans', { query: 'service:payment', by: 'tool' })).text).toMatch(
    /^No matching span has tool in the last 1h\.\n- \(not set\): .*\nUse list_usage/,
  );
});

test('compare_traces reports the first step in which two runs differ', async () => {
  const generator = new ConversationGenerator('semconv', new SeededRandom(8), { startMs: getFixtureStartMs(10) });
  const traces = generator.generateAllTurns();
  for (const { body } of traces) {
    const headers = { 'content-type': 'application/json' };
    await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
  }
  const args = { traceId: traces[0]?.traceId, otherTraceId: traces[2]?.traceId };
  expect((await call('compare_traces', args)).text).toMatch(
    /^First step that differs:\n- first: "find_order" \[\w{8}\]\n\| \{"order":4711\}\n- second: "pay_credit" \(failed\) /,
  );
});

test('invalid arguments return a tool error, with a suggestion where possible', async () => {
  expect(await call('find_traces', { query: 'servce:payment' })).toEqual({
    isError: true,
    text: expect.stringMatching(/Try: service:payment$/),
  });
  expect(await call('read_trace', { traceId: 'x' })).toMatchObject({ isError: true });
  expect(await call('read_conversation', {})).toEqual({
    isError: true,
    text: 'Specify exactly one of traceId and conversation.',
  });
  expect(await call('read_conversation', { conversation: 'x' })).toMatchObject({ isError: true });
  expect(await call('list_services', { last: 'yesterday' })).toMatchObject({ isError: true });
});

test('accepts a client that sends a large icon', async () => {
  const icons = [{ src: `data:image/png;base64,${'A'.repeat(900_000)}`, mimeType: 'image/png' }];
  const iconClient = new Client({ name: 'with an icon', version: '1', icons });
  await iconClient.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
  expect((await iconClient.listTools()).tools.length).toBeGreaterThan(0);
  await iconClient.close();
});

test('rejects requests from an unknown web origin', async () => {
  const response = await fetch(`${node.url}/mcp`, {
    method: 'POST',
    headers: { origin: 'https://elsewhere.example', 'content-type': 'application/json' },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list' }),
  });
  expect(response.status).toBe(403);
});

test('group_spans ranks a failing group that is not among the 100 largest', async () => {
  // 120 customers have two successful spans each, and the last customer has one failed span.
  const spans = Array.from({ length: 241 }, (_, index) => ({
    trace: 'ranked',
    id: `span-${index}`,
    service: 'ranked',
    startNs: toNs(Date.now() - 2_000),
    endNs: toNs(Date.now() - 1_000),
    values: { customer: `c${Math.floor(index / 2)}` },
    fields: { status: { code: index === 240 ? 2 : 0 } },
  }));
  await sendSpans(node.url, spans);
  const { text } = await call('group_spans', { query: 'service:ranked', by: 'customer', first: 'errors' });
  expect(text.split('\n')[1]).toContain('"c120": 1 call, 100% failed');
});

test('find_traces finds a trace by its ID, even outside the default time range', async () => {
  const startNs = toNs(Date.now() - 7_200_000);
  await sendSpans(node.url, [{ trace: 'old', id: 'root', startNs, endNs: startNs + 1_000n }]);
  const { text } = await call('find_traces', { query: `trace:${deriveTraceId('old')}` });
  expect(text).toContain(`- ${deriveTraceId('old')}`);
});

test('every tool rejects an unknown argument', async () => {
  const { tools } = await client.listTools();
  expect(new Set(tools.map(({ inputSchema }) => inputSchema['additionalProperties']))).toEqual(new Set([false]));
  expect(await call('find_traces', { query: 'error', last: '7d' })).toEqual({
    isError: true,
    text: expect.stringContaining('last'),
  });
});

test.each([
  ['aggregate_spans', { query: 'last:1h', last: '7d' }],
  ['aggregate_spans', { query: 'last:1h', from: 'now-7d' }],
  ['aggregate_spans', { query: '', range: 'yesterday', to: 'now' }],
  ['list_services', { last: '1h service:payment' }],
  ['explain_traces', { query: 'error', against: '-error last:7d' }],
  ['read_trace', { traceId: deriveTraceId('any'), from: 2 }],
])('%s rejects %j, in which an argument would have no effect', async (name, args) => {
  expect(await call(name, args)).toEqual({ isError: true, text: expect.stringMatching(/last|range|attribute/) });
});

test.each([
  ['list_services', { last: '2h' }],
  ['list_calls', { last: '2h' }],
  ['list_attributes', { last: '2h' }],
  ['list_attributes', { last: '2h', key: 'user.id' }],
  ['find_traces', { query: 'error last:2h' }],
  ['explain_traces', { query: 'error last:2h' }],
  ['group_spans', { query: 'last:2h', by: 'service' }],
  ['list_usage', { query: 'last:2h' }],
])('%s states its time range for %j', async (name, args) => {
  expect((await call(name, args)).text).toContain('the last 2h');
});

test('aggregate_spans covers the range of `last`, and states it', async () => {
  const startNs = toNs(Date.now() - 3 * 3_600_000);
  const payment = { service: 'till', startNs, endNs: startNs + 1n, values: { cents: 50 } };
  await sendSpans(
    node.url,
    Array.from({ length: 10 }, (_, n) => ({ ...payment, trace: `till${n}`, id: 'a' })),
  );
  const { text } = await call('aggregate_spans', { query: 'service:till', measures: ['sum(cents)'], last: '7d' });
  const [, from = '', to = ''] = /^500$[^]* from (\S+) to (\S+)\.$/m.exec(text) ?? [];
  expect(Date.parse(to) - Date.parse(from), text).toBe(7 * 24 * 3_600_000);
});
