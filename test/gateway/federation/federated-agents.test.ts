/** The turns of a conversation lie in two cells, and the gateway answers about agents as if they were one. */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { TurnOverview, UsageResponse } from '../../../src/common/api-types.ts';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { model } from '../../support/agents/forms.ts';
import { Talk, type TurnTrace } from '../../support/agents/talk.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { JoinedCells } from './federated-cells.ts';

let cells: JoinedCells;
const talk = new Talk('semconv', new SeededRandom(5), { startMs: Date.now() - 600_000 });
let traces: readonly TurnTrace[];

beforeAll(async () => {
  cells = await JoinedCells.start(2);
  traces = talk.all();
  for (const [at, { body }] of traces.entries()) {
    const headers = { 'content-type': 'application/json' };
    const url = `${cells.nodes[at % 2]?.url}/v1/traces`;
    expect((await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })).status).toBe(200);
  }
});
afterAll(() => cells.stop());

test('usage is the sum of all cells', async () => {
  const answer = await fetch(`${cells.url}/api/v1/usage?q=last:1h`);
  const { usage, overTime } = (await answer.json()) as UsageResponse;
  const sum = (fact: 'calls' | 'input' | 'output'): number => traces.reduce((all, { truth }) => all + truth[fact], 0);
  expect(usage).toMatchObject([{ value: model, calls: sum('calls'), read: sum('input'), written: sum('output') }]);
  expect(overTime.calls.reduce((all, calls) => all + calls, 0)).toBe(sum('calls'));
  expect(usage[0]?.overTime).toEqual(overTime);
  expect(await (await fetch(`${cells.url}/api/v1/prices?model=${model}`)).json()).toEqual({ prices: [] });
});

test('a conversation has the turns of all cells, in their order', async () => {
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${cells.url}/mcp`)));
  const asked = { name: 'read_conversation', arguments: { conversation: talk.session } };
  const [first] = (await client.callTool(asked)).content;
  await client.close();
  const text = first?.type === 'text' ? first.text : '';
  expect(Array.from(text.matchAll(/^Trace (\w+)/gm), ([, id]) => id)).toEqual(traces.map(({ traceId }) => traceId));
  expect(text).toContain('The history was rewritten');
});

test('so has the page of its turns', async () => {
  const answer = await fetch(`${cells.url}/api/v1/turns?q=conversation:${talk.session}`);
  const { turns, next } = (await answer.json()) as TurnsResponse;
  expect([turns.map(({ traceId }) => traceId), next]).toEqual([traces.map(({ traceId }) => traceId), null]);
});

test('a list says what was asked in each of them', async () => {
  const answer = await fetch(`${cells.url}/api/v1/traces?q=conversation:${talk.session}&turns=true`);
  const { traces: found } = (await answer.json()) as { traces: { traceId: string; turn: TurnOverview }[] };
  expect(found.map(({ traceId }) => traceId)).toEqual(traces.map(({ traceId }) => traceId).toReversed());
  expect(found.map(({ turn }) => turn.asked?.slice(0, 8))).toEqual(['Thanks! ', 'Fine, do', 'Then I w', 'My order']);
  const by = await fetch(`${cells.url}/api/v1/usage?q=last:1h&by=trace`);
  const { usage } = (await by.json()) as UsageResponse;
  expect(new Set(usage.map(({ value }) => value))).toEqual(new Set(traces.map(({ traceId }) => traceId)));
});
