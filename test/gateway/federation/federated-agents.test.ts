/**
 * The turns of a conversation are spread over two cells, and the gateway serves agent queries as if they were in one.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { TurnOverview, UsageResponse } from '../../../src/common/api-types.ts';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { modelName } from '../../support/agents/sdk-formats.ts';
import { ConversationGenerator, type TurnTrace } from '../../support/agents/conversation-generator.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { FederatedCells } from './federated-cells.ts';

let cells: FederatedCells;
const conversation = new ConversationGenerator('semconv', new SeededRandom(5), { startMs: getFixtureStartMs(10) });
let traces: readonly TurnTrace[];

beforeAll(async () => {
  cells = await FederatedCells.start(2);
  traces = conversation.generateAllTurns();
  for (const [index, { body }] of traces.entries()) {
    const headers = { 'content-type': 'application/json' };
    const url = `${cells.nodes[index % 2]?.url}/v1/traces`;
    expect((await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })).status).toBe(200);
  }
});
afterAll(() => cells.stop());

test('usage is the sum of all cells', async () => {
  const response = await fetch(`${cells.url}/api/v1/usage?q=last:1h`);
  const { usage, overTime } = (await response.json()) as UsageResponse;
  const sum = (field: 'calls' | 'input' | 'output'): number =>
    traces.reduce((total, { expectedUsage }) => total + expectedUsage[field], 0);
  // `read` and `written` are the input and output tokens.
  expect(usage).toMatchObject([{ value: modelName, calls: sum('calls'), read: sum('input'), written: sum('output') }]);
  expect(overTime.calls.reduce((total, calls) => total + calls, 0)).toBe(sum('calls'));
  expect(usage[0]?.overTime).toEqual(overTime);
  expect(await (await fetch(`${cells.url}/api/v1/prices?model=${modelName}`)).json()).toEqual({ prices: [] });
});

test('the read_conversation tool returns the turns of all cells in order', async () => {
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${cells.url}/mcp`)));
  const toolCall = { name: 'read_conversation', arguments: { conversation: conversation.session } };
  const [first] = (await client.callTool(toolCall)).content;
  await client.close();
  const text = first?.type === 'text' ? first.text : '';
  expect(Array.from(text.matchAll(/^Trace (\w+)/gm), ([, id]) => id)).toEqual(traces.map(({ traceId }) => traceId));
  expect(text).toContain('The history was rewritten');
});

test('the turns route returns the turns of all cells in order', async () => {
  const response = await fetch(`${cells.url}/api/v1/turns?q=conversation:${conversation.session}`);
  const { turns, next } = (await response.json()) as TurnsResponse;
  expect([turns.map(({ traceId }) => traceId), next]).toEqual([traces.map(({ traceId }) => traceId), null]);
});

test('a trace list includes the prompt of each turn, and usage can be grouped by trace', async () => {
  const response = await fetch(`${cells.url}/api/v1/traces?q=conversation:${conversation.session}&turns=true`);
  const { traces: listed } = (await response.json()) as { traces: { traceId: string; turn: TurnOverview }[] };
  expect(listed.map(({ traceId }) => traceId)).toEqual(traces.map(({ traceId }) => traceId).toReversed());
  expect(listed.map(({ turn }) => turn.asked?.slice(0, 8))).toEqual(['Thanks! ', 'Fine, do', 'Then I w', 'My order']);
  const byTrace = await fetch(`${cells.url}/api/v1/usage?q=last:1h&by=trace`);
  const { usage } = (await byTrace.json()) as UsageResponse;
  expect(new Set(usage.map(({ value }) => value))).toEqual(new Set(traces.map(({ traceId }) => traceId)));
});
