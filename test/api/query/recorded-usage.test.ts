/** Usage counts each call of Codex and Claude Code once, whether a log record, a span or both report it. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ModelUsage } from '../../../src/common/api-types.ts';
import { hourMs } from '../../../src/common/units.ts';
import {
  chatValues,
  createClaudeRecord,
  createCodexRecord,
  createSpan,
  type RecordedTrace,
} from '../../support/agents/record-formats.ts';
import { type JsonLogRecord, type PlainAttributes, sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

// Every call has 100 input tokens, of which 60 are cached, and 7 output tokens.
const claudeTokens = { input_tokens: 30, cache_read_tokens: 60, cache_creation_tokens: 10, output_tokens: 7 };
const codexTokens = { input_token_count: '100', cached_token_count: 60, output_token_count: '7' };
const toStandardTokens = (calls: number) => ({
  'gen_ai.usage.input_tokens': 100 * calls,
  'gen_ai.usage.output_tokens': 7 * calls,
});
const claude = (values: PlainAttributes = {}): JsonLogRecord =>
  createClaudeRecord(90, 'api_request', { model: 'opal-4', ...claudeTokens, ...values });
const codex = (values: PlainAttributes = codexTokens): JsonLogRecord =>
  createCodexRecord(90, 'sse_event', { 'event.kind': 'response.completed', ...values });
const turn = createSpan('turn', 0, {});
const request = (values: Record<string, string | number>) =>
  createSpan('llm', 1, { 'span.type': 'llm_request', ...values }, 'turn');

const cases: [name: string, calls: number, spans: RecordedTrace['spans'], records: JsonLogRecord[]][] = [
  ['Claude Code records', 2, [turn], [claude(), claude()]],
  ['Codex records, one without tokens', 2, [turn], [codex(), codex(), codex({})]],
  ['a record whose span is missing', 1, [], [codex()]],
  ['a Codex event in two forms', 1, [turn], [codex(), codex({ ...codexTokens, level: 'INFO' })]],
  [
    'a span with the same request ID',
    1,
    [turn, request({ request_id: 'a', input_tokens: 1 })],
    [claude({ request_id: 'a' })],
  ],
  ['a span with the same tokens', 1, [turn, request(claudeTokens)], [claude()]],
  ['a span without cache counts', 1, [turn, request({ input_tokens: 30, output_tokens: 7 })], [claude()]],
  ['a span without tokens', 1, [turn, request({})], [claude()]],
  ['a span for one of two equal calls', 2, [turn, request(claudeTokens)], [claude(), claude()]],
  [
    'a span with another request ID',
    2,
    [turn, request({ ...chatValues, ...claudeTokens, request_id: 'a' })],
    [claude({ request_id: 'b' })],
  ],
  [
    'two records on the span of one call',
    2,
    [createSpan('turn', 0, { ...chatValues, ...claudeTokens })],
    [claude(), claude()],
  ],
  ['a Codex span with the same tokens', 1, [turn, createSpan('response', 1, toStandardTokens(1), 'turn')], [codex()]],
  ['a span with the total', 2, [createSpan('turn', 0, toStandardTokens(2))], [codex(), codex()]],
];

let node: TestNode;
beforeAll(async () => (node = await TestNode.start()));
afterAll(() => node.stop());

const fetchUsage = async (q: string, by = 'model'): Promise<ModelUsage[]> =>
  (await getJson<{ usage: ModelUsage[] }>(`${node.url}/api/v1/usage`, { q: `last:1h ${q}`, by })).usage;

test.each(cases)('%s: %i calls', async (trace, calls, spans, records) => {
  if (spans.length > 0)
    await sendSpans(
      node.url,
      spans.map((span) => ({ ...span, trace })),
    );
  for (let attempt = 0; attempt < 2; attempt += 1)
    await sendLogs(
      node.url,
      records.map((record) => ({ ...record, trace })),
    );
  const value = deriveTraceId(trace);
  const expected = [{ model: 'opal-4', calls, read: 100 * calls, cached: 60 * calls, written: 7 * calls }];
  for (const q of ['', 'model:opal-4'])
    expect(
      (await fetchUsage(q, 'trace')).filter((row) => row.value === value),
      q,
    ).toMatchObject(expected);
  expect(await fetchUsage(`trace:${value} model:other`)).toEqual([]);
});

test.each([
  ['agent:support', 1],
  ['conversation:long', 1],
  ['said:refund', 1],
  ['agent:support service:desk', 1],
  ['(agent:support or agent:sales)', 1],
  ['agent:sales', 0],
  ['-agent:support service:desk', 0],
])('%s selects %i calls of an agent that started long before the time range', async (q, calls) => {
  const agent = {
    'gen_ai.operation.name': 'invoke_agent',
    'gen_ai.agent.name': 'support',
    'session.id': 'long',
    user_prompt: 'refund',
  };
  const spans = [
    createSpan('agent', -30 * hourMs, agent),
    createSpan('early', -29 * hourMs, chatValues, 'agent'),
    createSpan('chat', 0, chatValues, 'agent'),
    createSpan('tool', 0, { 'gen_ai.tool.name': 'pay' }, 'agent'),
  ];
  await sendSpans(
    node.url,
    spans.map((span) => ({ ...span, trace: 'long run', service: 'desk' })),
  );
  for (const by of ['model', 'tool']) expect(await fetchUsage(q, by), by).toMatchObject(calls === 0 ? [] : [{ calls }]);
});
