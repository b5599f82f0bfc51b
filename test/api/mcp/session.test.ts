/** An agent looks for the cause of failed payments in the data of `make demo`, with the client of the protocol's SDK. */
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Shop } from '../../../demo/shop.ts';
import { sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

let node: OneNode;
let client: Client;
beforeAll(async () => {
  node = await OneNode.start();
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

async function call(name: string, asked: Record<string, unknown>): Promise<{ text: string; isError: boolean }> {
  const { content, isError = false } = await client.callTool({ name, arguments: asked });
  const [first] = content;
  return { text: first?.type === 'text' ? first.text : '', isError };
}

/** These are the calls of an agent that was only told that some payments fail, and that had these tools alone. */
test('three calls lead to the cause of a failed payment', async () => {
  const { text: found } = await call('find_traces', { query: 'error last:15m' });
  expect(found.split('\n')[0]).toMatch(/^- [\da-f]{32} .* frontend "POST \/checkout" .* services: .*payment/);

  const { text: common } = await call('explain_traces', { query: 'service:payment error last:15m' });
  expect(common).toContain('exception.type=CardDeclined: 100 % of them, 0 % of the others');

  const { text: tree } = await call('read_trace', { traceId: /Examples: ([\da-f]{32})/.exec(common)?.[1] });
  expect(tree).toMatch(
    /payment "POST bank\.example\/charges" .* FAILED: card declined \(CardDeclined: the bank refused the card\)/,
  );
  // Whom it concerns.
  expect(tree).toMatch(/user\.id = "customer-\d+"/);
  expect(tree).toMatch(/order\.number = \d+/);
});

test('spans are counted by who or what they are about', async () => {
  const asked = { query: 'service:payment last:15m', by: 'exception.type', first: 'errors' };
  const { text: failed } = await call('group_spans', asked);
  expect(failed).toMatch(/^Spans by exception.type:\n- "CardDeclined": \d+ calls, 100 % failed, p50 .*, longest .*\n/);
  expect(failed).toContain('- without it: ');
});

test('a span shows all that it says', async () => {
  const { text: found } = await call('find_traces', { query: 'service:payment error', limit: 1 });
  const traceId = /[\da-f]{32}/.exec(found)?.[0];
  const { text: tree } = await call('read_trace', { traceId });
  const { text } = await call('read_trace', { traceId, spanId: /charges" .*\[(\w{8})\]/.exec(tree)?.[1] });
  expect(text).toContain('exception.message = "the bank refused the card"');
  expect(text).toContain('deployment.environment.name = "demo"');
});

test('an agent finds out why a voucher was paid, whichever SDK sent the spans', async () => {
  const random = new SeededRandom(7);
  for (const form of sdkFormatNames) {
    const talk = new ConversationGenerator(form, random, { startMs: Date.now() - 600_000 });
    for (const { body } of talk.all()) {
      const headers = { 'content-type': 'application/json' };
      const sent = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
      expect([sent.status, await sent.text()]).toEqual([200, '{}']);
    }
    const { text } = await call('read_conversation', { conversation: talk.session });
    expect(text.match(/^Trace /gm), form).toHaveLength(4);
    expect(text, form).toMatch(/uses the tool "pay_credit".*\nIt failed:\n\| card declined: the account is closed/);
    expect(text, form).toMatch(/Result:\n\| .*KAFFEE-10/);
  }
  // Each form has another name for the tool.
  const { text: found } = await call('find_traces', { query: 'tool:pay_credit error', limit: 50 });
  expect(found.split('\n')).toHaveLength(sdkFormatNames.length);
  const told = found.match(
    /3 failed, conversation "conv-.*", asked "Fine, do that.", "pay_credit" failed: ".*", \d+ tokens/g,
  );
  expect(told).toHaveLength(sdkFormatNames.length);

  // The name of the agent, the id of the conversation and the failure are on different spans.
  for (const form of sdkFormatNames.slice(0, 3)) {
    const conversation = new RegExp(`conversation "(conv-${form}-.*)", asked`).exec(found)?.[1] ?? '';
    const { text: same } = await call('find_traces', { query: `conversation:${conversation} tool:pay_credit error` });
    expect(same.split('\n'), form).toHaveLength(1);
    expect((await call('list_usage', { query: `conversation:${conversation}` })).text, form).toMatch(
      /^- "opal-4": 12 calls, 1 failed, .* each, read \d+ tokens .*, wrote \d+(, cost .*)?$/m,
    );
    expect(await call('read_conversation', { conversation: conversation.slice(0, -1) })).toEqual({
      isError: true,
      text: expect.stringContaining(`Did you mean conversation:"${conversation}"?`),
    });
  }
});

test('an agent learns which tool fails most', async () => {
  const { text } = await call('list_usage', { by: 'tool' });
  expect(text.split('\n')[1]).toMatch(/^- "(pay_credit|place_order)": \d+ calls, \d+ failed, /);
  expect((await call('list_usage', {})).text).toContain('No price is known for "opal-4"');
});

test('an answer without results says what was searched, and what else to ask', async () => {
  const ask = async (query: string): Promise<string> => (await call('find_traces', { query })).text;
  expect(await ask('service:paymnt last:2h')).toBe(
    'No trace matches in the last 2h.\nIn the last 2h, there is no service "paymnt". Did you mean service:"payment"?',
  );
  expect(await ask('agent:nobody* service:payment service:frontend')).toContain('{service:payment} {service:frontend}');
  expect(await ask('service:payment service:frontend')).toContain('ask: {service:payment} {service:frontend}');
  expect((await call('group_spans', { query: 'service:payment', by: 'tool' })).text).toMatch(
    /^No span that matches has tool in the last 1h\.\n- without it: .*\nlist_usage counts/,
  );
});

test('a comparison names the first different step of two runs', async () => {
  const talk = new ConversationGenerator('semconv', new SeededRandom(8), { startMs: Date.now() - 600_000 });
  const traces = talk.all();
  for (const { body } of traces) {
    const headers = { 'content-type': 'application/json' };
    await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
  }
  const asked = { traceId: traces[0]?.traceId, otherTraceId: traces[2]?.traceId };
  expect((await call('compare_traces', asked)).text).toMatch(
    /^The first different step:\n- first: "find_order" \[\w{8}\]\n\| \{"order":4711\}\n- second: "pay_credit" \(failed\) /,
  );
});

test('mistakes are answered with what to write instead', async () => {
  expect(await call('find_traces', { query: 'servce:payment' })).toEqual({
    isError: true,
    text: expect.stringMatching(/Try: service:payment$/),
  });
  expect(await call('read_trace', { traceId: 'x' })).toMatchObject({ isError: true });
  expect(await call('read_conversation', {})).toEqual({ isError: true, text: 'Give either traceId or conversation.' });
  expect(await call('read_conversation', { conversation: 'x' })).toMatchObject({ isError: true });
  expect(await call('list_services', { last: 'yesterday' })).toMatchObject({ isError: true });
});

test('a client may send an icon of itself', async () => {
  const icons = [{ src: `data:image/png;base64,${'A'.repeat(900_000)}`, mimeType: 'image/png' }];
  const other = new Client({ name: 'with an icon', version: '1', icons });
  await other.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
  expect((await other.listTools()).tools.length).toBeGreaterThan(0);
  await other.close();
});

test('a foreign web page may not use the tools', async () => {
  const answer = await fetch(`${node.url}/mcp`, {
    method: 'POST',
    headers: { origin: 'https://elsewhere.example', 'content-type': 'application/json' },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list' }),
  });
  expect(answer.status).toBe(403);
});
