/**
 * Each model call counts once, even if several instrumentation layers record it. The usage report, the conversation and
 * the trace list agree on its tokens. In the API, `read` and `written` count input and output tokens.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { TurnOverview, ModelUsage, UsageResponse } from '../../../src/common/api-types.ts';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import {
  getJson,
  type JsonSpan,
  sendSpans,
  toNs,
  deriveTraceId,
  type AttributeValues,
} from '../../support/json-spans.ts';

let cells: FederatedCells;
let url = '';
beforeAll(async () => {
  cells = await FederatedCells.start(2);
  url = cells.nodes[0]?.url ?? '';
});
afterAll(() => cells.stop());

/** One span. `path` is "PARENT/SPAN", or just "SPAN" for a root. A trailing digit is not part of the span's name. */
type Row = readonly [path: string, values: AttributeValues, startMs?: number, endMs?: number];

const baseMs = Date.now() - 60_000;
const buildSpans = (trace: string, rows: readonly Row[]): JsonSpan[] =>
  rows.map(([path, values, startMs = 0, endMs = 100]) => {
    const [id = '', parent] = path.split('/').toReversed();
    return {
      trace,
      id,
      name: id.replace(/\d$/, ''),
      ...(parent !== undefined && { parent }),
      startNs: toNs(baseMs + startMs),
      endNs: toNs(baseMs + endMs),
      values,
    };
  });

const tokens = (read: number, written = 10): AttributeValues => ({
  'gen_ai.usage.input_tokens': read,
  'gen_ai.usage.output_tokens': written,
});
const model = { 'gen_ai.request.model': 'opal-4' };
const chat = (extra: AttributeValues = {}): AttributeValues => ({
  'gen_ai.operation.name': 'chat',
  ...model,
  ...extra,
});
const agent = (extra: AttributeValues = {}): AttributeValues => ({
  'gen_ai.operation.name': 'invoke_agent',
  'gen_ai.agent.name': 'desk',
  ...extra,
});
const tool = { 'gen_ai.operation.name': 'execute_tool', 'gen_ai.tool.name': 'ask' };
const responseId = (id: string): AttributeValues => ({ 'gen_ai.response.id': id });

const getUsage = async (baseUrl: string, q: string, by = 'model'): Promise<readonly ModelUsage[]> =>
  (await getJson<UsageResponse>(`${baseUrl}/api/v1/usage`, { q, by })).usage;
const sum = (usage: readonly ModelUsage[], name: 'calls' | 'read' | 'cached'): number =>
  usage.reduce((total, entry) => total + entry[name], 0);

test.for<[string, readonly Row[], calls: number, read: number]>([
  [
    'a framework around its client',
    [
      ['a', agent()],
      ['a/f', chat(tokens(200))],
      ['f/c', chat(tokens(200))],
    ],
    1,
    200,
  ],
  [
    'three layers with an HTTP span between them',
    [
      ['f', chat(tokens(200))],
      ['f/c', chat(tokens(200))],
      ['c/http', {}],
      ['http/proxy', chat(tokens(200))],
    ],
    1,
    200,
  ],
  [
    'tokens on the outer layer only',
    [
      ['f', chat(tokens(200))],
      ['f/c', chat()],
    ],
    1,
    200,
  ],
  [
    'tokens on the inner layer only',
    [
      ['f', chat()],
      ['f/c', chat(tokens(200))],
    ],
    1,
    200,
  ],
  [
    'a retry below a framework',
    [
      ['f', chat(tokens(200))],
      ['f/c1', chat(), 0, 40],
      ['f/c2', chat(tokens(200)), 50, 90],
    ],
    2,
    200,
  ],
  [
    'siblings with one response ID',
    [
      ['r', {}],
      ['r/x', chat({ ...tokens(200), ...responseId('m1') })],
      ['r/y', chat({ ...tokens(190), ...responseId('m1') }), 1, 101],
    ],
    1,
    200,
  ],
  [
    'siblings from two libraries without IDs',
    [
      ['r', {}],
      ['r/x', chat(tokens(200))],
      ['r/y', chat(tokens(200)), 1, 99],
    ],
    1,
    200,
  ],
  [
    'equal parallel calls from one library',
    [
      ['r', {}],
      ['r/x1', chat(tokens(200))],
      ['r/x2', chat(tokens(200)), 1, 99],
    ],
    2,
    400,
  ],
  [
    'equal parallel calls with different IDs',
    [
      ['r', {}],
      ['r/x', chat({ ...tokens(200), ...responseId('m2') })],
      ['r/y', chat({ ...tokens(200), ...responseId('m3') })],
    ],
    2,
    400,
  ],
  [
    'a repeated ID in consecutive calls',
    [
      ['r', {}],
      ['r/x', chat({ ...tokens(200), ...responseId('m4') }), 0, 40],
      ['r/y', chat({ ...tokens(200), ...responseId('m4') }), 50, 90],
    ],
    2,
    400,
  ],
  [
    'an agent total above plain spans',
    [
      ['a', agent(tokens(500, 20))],
      ['a/cycle', {}],
      ['cycle/c1', chat(tokens(200))],
      ['cycle/c2', chat(tokens(300))],
    ],
    2,
    500,
  ],
  [
    'an agent total with a lost call',
    [
      ['a', agent(tokens(500, 20))],
      ['a/c', chat(tokens(200))],
    ],
    2,
    500,
  ],
  [
    'the running total of Strands',
    [
      ['a', agent({ ...tokens(900, 50), 'gen_ai.system': 'strands-agents' })],
      ['a/c', chat(tokens(200))],
    ],
    1,
    200,
  ],
  ['an agent without calls', [['a', agent({ ...model, ...tokens(500) })]], 1, 500],
  [
    'a call in a tool below a call',
    [
      ['c', chat(tokens(200))],
      ['c/t', tool],
      ['t/d', chat(tokens(300))],
    ],
    2,
    500,
  ],
  ['embeddings', [['e', { 'gen_ai.operation.name': 'embeddings', ...model, ...tokens(500, 0) }]], 1, 500],
  [
    'embeddings of OpenInference',
    [['e', { 'openinference.span.kind': 'EMBEDDING', 'embedding.model_name': 'e', 'llm.token_count.prompt': 500 }]],
    1,
    500,
  ],
  [
    'embeddings of the AI SDK',
    [
      ['embed', { 'ai.model.id': 'e', 'ai.usage.tokens': 500 }],
      ['embed/doEmbed', { 'ai.model.id': 'e', 'ai.usage.tokens': 500 }],
    ],
    1,
    500,
  ],
  ['a call without an operation name', [['c', { ...model, ...tokens(500) }]], 1, 500],
])('counts calls and tokens once for %s', async ([trace, rows, calls, read]) => {
  await sendSpans(url, buildSpans(trace, rows));
  const q = `trace:${deriveTraceId(trace)}`;
  for (const baseUrl of [url, cells.url])
    for (const by of ['model', 'agent']) {
      const usage = await getUsage(baseUrl, q, by);
      expect([sum(usage, 'calls'), sum(usage, 'read')]).toEqual([calls, read]);
    }
  const [turn] = (await getJson<TurnsResponse>(`${url}/api/v1/turns`, { q })).turns;
  expect(turn?.tokens.read).toBe(read);
  const { traces } = await getJson<{ traces: { turn: TurnOverview }[] }>(`${url}/api/v1/traces`, { q, turns: 'true' });
  expect(traces[0]?.turn.tokens).toBe(read + (turn?.tokens.written ?? 0));
});

test.for<[AttributeValues, read: number, cached: number]>([
  ...[
    'cache_read.input_tokens',
    'cache_read_tokens',
    'cached_tokens',
    'input_tokens.cached',
    'details.cache_read_tokens',
    'details.cache_read_input_tokens',
  ].map((name): [AttributeValues, number, number] => [{ [`gen_ai.usage.${name}`]: 900 }, 1_000, 900]),
  [{ 'gen_ai.usage.input_token_details': "{'cache_read': 900, 'cache_creation': 0}" }, 1_000, 900],
  [{ 'gen_ai.usage.input_token_details': '{"priority_cache_read":900}' }, 1_000, 900],
  [{ 'gen_ai.usage.cache_read_input_tokens': 4_000 }, 5_000, 4_000],
  [{ 'gen_ai.usage.cache_read_input_tokens': 600, 'gen_ai.usage.cache_write_input_tokens': 600 }, 2_200, 600],
  [{ 'gen_ai.usage.cache_read_input_tokens': 900, 'gen_ai.usage.total_tokens': 1_910 }, 1_900, 900],
  [{ 'gen_ai.usage.cache_read_input_tokens': 900, 'gen_ai.usage.total_tokens': 1_010 }, 1_000, 900],
])(
  'a call with 1,000 input tokens and %j counts as %i input tokens, %i of them cached',
  async ([values, read, cached]) => {
    const trace = JSON.stringify(values);
    await sendSpans(url, buildSpans(trace, [['c', chat({ ...tokens(1_000), ...values })]]));
    expect(await getUsage(url, `trace:${deriveTraceId(trace)}`)).toMatchObject([{ read, cached }]);
  },
);

test('a filter that matches only the agent does not count its total again', async () => {
  await sendSpans(
    url,
    buildSpans('filter', [
      ['a', agent({ ...tokens(200), layer: 'agent' })],
      ['a/c', chat(tokens(200))],
    ]),
  );
  expect(await getUsage(url, 'layer=agent')).toEqual([]);
});

test('a call that two instrumentations put into two traces counts once', async () => {
  const output = { 'output.value': '{"id": "chatcmpl-0123456789"}', split: 'yes' };
  await sendSpans(url, [
    ...buildSpans('one', [['x', chat({ ...tokens(200), ...output })]]),
    ...buildSpans('two', [['y', chat({ ...tokens(200), ...output })]]),
  ]);
  expect(await getUsage(url, 'split=yes')).toMatchObject([{ calls: 1, read: 200 }]);
});

test("a gateway counts an agent's tokens once if its calls are split across two cells", async () => {
  const spans = buildSpans('cells', [
    ['a', agent(tokens(500, 20))],
    ['a/c1', chat(tokens(200))],
    ['a/c2', chat(tokens(300))],
  ]);
  await sendSpans(url, spans.slice(0, 2));
  await sendSpans(cells.nodes[1]?.url ?? '', spans.slice(2));
  expect(await getUsage(cells.url, `trace:${deriveTraceId('cells')}`)).toMatchObject([{ calls: 2, read: 500 }]);
});

test('attributes a call to its nearest ancestor agent, or to the only one in its trace', async () => {
  const refundAgent = agent({ 'gen_ai.agent.name': 'refunds', 'user.id': 'ada' });
  await sendSpans(
    url,
    buildSpans('owners', [
      ['r', {}],
      ['r/a', agent()],
      ['a/b', refundAgent],
      ['b/step', {}],
      ['step/c1', chat(tokens(300))],
      ['a/c2', chat(tokens(200))],
      ['r/c3', chat(tokens(100))],
    ]),
  );
  const q = `trace:${deriveTraceId('owners')}`;
  expect((await getUsage(url, q, 'agent')).map(({ value }) => value)).toEqual(['refunds', 'desk', null]);
  expect(await getUsage(url, q, 'user')).toMatchObject([{ value: 'ada', calls: 3 }]);
});

test.for<[AttributeValues, number]>([
  [{ 'gen_ai.request.model': 'gemini-2.5-pro', 'llm.token_count.total': 1_900 }, 900],
  [{ 'ai.usage.reasoningTokens': 50, 'ai.usage.totalTokens': 1_150 }, 150],
  [{ 'gen_ai.usage.details.thoughts_tokens': 800 }, 900],
  [{ 'gen_ai.usage.reasoning_tokens': 50, 'llm.usage.total_tokens': 1_100 }, 100],
  [{ 'llm.usage.total_tokens': 1_900 }, 100],
])('100 output tokens with %j are billed as %i', async ([values, written]) => {
  const trace = JSON.stringify(values);
  await sendSpans(url, buildSpans(trace, [['c', chat({ ...tokens(1_000, 100), ...values })]]));
  expect(await getUsage(url, `trace:${deriveTraceId(trace)}`)).toMatchObject([{ read: 1_000, written }]);
});

test('a call is counted in its own hour if its agent started in the previous hour', async () => {
  const hourMs = 3_600_000;
  const boundaryMs = (Math.floor(baseMs / hourMs) - 3) * hourMs;
  const offsetMs = boundaryMs - baseMs;
  const names = { 'gen_ai.agent.name': 'night', 'gen_ai.conversation.id': 'shift' };
  await sendSpans(
    url,
    buildSpans('two hours', [
      ['night', agent(names), offsetMs - 600_000, offsetMs + 9_000],
      ['night/c1', chat(tokens(100)), offsetMs - 2_000, offsetMs - 1_000],
      ['night/t1', tool, offsetMs - 4_000, offsetMs - 3_000],
      ['night/c2', chat(tokens(200)), offsetMs + 1_000, offsetMs + 2_000],
      ['night/t2', tool, offsetMs + 3_000, offsetMs + 4_000],
    ]),
  );
  for (const fromMs of [boundaryMs - hourMs, boundaryMs]) {
    const [from, to] = [new Date(fromMs).toISOString(), new Date(fromMs + hourMs).toISOString()];
    for (const q of ['agent:night', 'conversation:shift', 'agent:night -error'])
      for (const by of ['model', 'tool']) {
        const { usage } = await getJson<UsageResponse>(`${url}/api/v1/usage`, { q, by, from, to });
        expect(sum(usage, 'calls'), `${q} by ${by}`).toBe(1);
      }
    const metric = await getJson(`${url}/tempo/api/metrics/query`, {
      q: '{ name = "night" } >> { name = "c" } | count_over_time()',
      start: String(fromMs / 1_000),
      end: String((fromMs + hourMs) / 1_000),
    });
    expect(metric).toMatchObject({ series: [{ value: 1 }] });
  }
});

test('a streamed call without token counts is unpriced, not free', async () => {
  await sendSpans(
    url,
    buildSpans('stream', [
      ['r', {}],
      ['r/c1', chat({ ...tokens(200), 'gen_ai.usage.cost': 0.5 })],
      ['r/c2', chat()],
    ]),
  );
  expect(await getUsage(url, `trace:${deriveTraceId('stream')}`)).toMatchObject([
    { calls: 2, cost: 0.5, unpriced: { calls: 1 } },
  ]);
});
