/**
 * AI agent conversations and evaluations that arrive as log records, read through the API of a real node. A turn is one
 * trace of a conversation. In the API, `said` holds or searches its messages, `asked` is its prompt, and `read` counts
 * its input tokens.
 */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { TurnsResponse, TurnStep } from '../../../src/otlp/agents/turn.ts';
import {
  at,
  chatValues,
  createClaudeRecord,
  createCodexRecord,
  createDetailsRecord,
  createJavaRecord,
  createPythonRecord,
  createSpan,
  type RecordedTrace,
} from '../../support/agents/record-formats.ts';
import { type JsonLogRecord, sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const chat = createSpan('chat', 0, chatValues);
const toolCalls = [{ id: 'c1', type: 'function', function: { name: 'weather', arguments: '{"city":"Oslo"}' } }];
const createToolLoop = (create: typeof createJavaRecord, stepMs: number): JsonLogRecord[] => [
  create(0, 'system.message', { content: 'Be brief.' }),
  create(stepMs, 'user.message', { content: 'Is it raining?' }),
  create(2 * stepMs, 'assistant.message', { tool_calls: toolCalls }),
  create(3 * stepMs, 'tool.message', { id: 'c1', content: 'drizzle' }),
  create(90, 'choice', { message: { content: 'A bit.' }, index: 1, finish_reason: 'stop' }),
  create(90, 'choice', { message: { role: 'assistant', content: 'Yes, it is.' }, index: 0, finish_reason: 'stop' }),
];
const toolLoopTranscript = [
  'system: Be brief. | user: Is it raining? | assistant: weather {"city":"Oslo"} | tool: drizzle | assistant: Yes, it is. | assistant: A bit.',
];
const createScore = (span: string, name: string, responseId?: string): JsonLogRecord => ({
  span,
  timeNs: at(500_000),
  eventName: 'gen_ai.evaluation.result',
  values: {
    'gen_ai.evaluation.name': name,
    'gen_ai.evaluation.score.value': 0.5,
    ...(responseId !== undefined && { 'gen_ai.response.id': responseId }),
  },
});
const longPrompt = `Summarize: ${'word '.repeat(5_000)}`;

const traces: Readonly<Record<string, RecordedTrace & { readonly transcript: readonly string[] }>> = {
  java: { spans: [chat], records: createToolLoop(createJavaRecord, 1), transcript: toolLoopTranscript },
  'java, equal times': { spans: [chat], records: createToolLoop(createJavaRecord, 0), transcript: toolLoopTranscript },
  'python, equal times': {
    spans: [chat],
    records: createToolLoop(createPythonRecord, 0),
    transcript: toolLoopTranscript,
  },
  'content capture off': { spans: [chat], records: [createJavaRecord(0, 'user.message', {})], transcript: [''] },
  'attributes and records': {
    spans: [
      createSpan('chat', 0, { ...chatValues, 'gen_ai.system_instructions': 'Be kind.', 'gen_ai.completion': 'Hi' }),
    ],
    records: [
      createPythonRecord(0, 'system.message', { content: 'Be kind.' }),
      createPythonRecord(1, 'user.message', 'Hello'),
      createPythonRecord(2, 'choice', { index: 0, message: { content: 'Hi' } }),
    ],
    transcript: ['system: Be kind. | user: Hello | assistant: Hi'],
  },
  details: {
    spans: [chat],
    records: [createDetailsRecord('Name a fruit.', 'Quince')],
    transcript: ['user: Name a fruit. | assistant: Quince'],
  },
  'lost call': {
    spans: [],
    records: [createPythonRecord(0, 'user.message', { content: 'Anyone there?' })],
    transcript: ['user: Anyone there?'],
  },
  'lost call with details': {
    spans: [],
    records: [createDetailsRecord(longPrompt, 'Words')],
    transcript: [`user: ${longPrompt} | assistant: Words`],
  },
  'lost span of another kind': {
    spans: [createSpan('request', 0, {})],
    records: [{ span: 'lost', timeNs: at(0), values: { 'exception.type': 'Timeout' } }, createScore('lost', 'x')],
    transcript: [],
  },
  codex: {
    spans: [createSpan('turn', 0, {}), createSpan('item', 10, { tool_name: 'shell' }, 'turn')],
    records: [
      createCodexRecord(1, 'user_prompt', { prompt: 'Fix the build.' }),
      createCodexRecord(30, 'tool_result', { tool_name: 'shell', call_id: 'a', arguments: 'make', output: 'no rule' }),
      createCodexRecord(50, 'tool_result', {
        ...{ tool_name: 'apply_patch', call_id: 'b', arguments: 'diff', output: 'conflict' },
        ...{ success: 'false', duration_ms: '5' },
      }),
      createCodexRecord(90, 'agent_response', { response: 'I gave up.' }),
    ],
    transcript: [
      'user: Fix the build.',
      'shell(make) = no rule',
      'apply_patch(diff) = conflict, failed',
      'assistant: I gave up.',
    ],
  },
  claude: {
    spans: [
      createSpan('turn', 0, { 'span.type': 'interaction', user_prompt: 'List the files.' }),
      createSpan('tool', 10, { 'span.type': 'tool', tool_name: 'Bash', tool_use_id: 't1' }, 'turn'),
      createSpan('llm', 20, { 'span.type': 'llm_request', request_id: 'req_1', input_tokens: 5 }, 'turn'),
    ],
    records: [
      createClaudeRecord(1, 'user_prompt', { prompt: 'List the files.' }),
      createClaudeRecord(15, 'tool_result', {
        tool_name: 'Bash',
        tool_use_id: 't1',
        tool_input: 'ls',
        success: 'true',
      }),
      createClaudeRecord(90, 'api_request', { request_id: 'req_1', input_tokens: 5 }),
      createClaudeRecord(90, 'assistant_response', { request_id: 'req_1', response: 'There are none.' }),
      createClaudeRecord(95, 'assistant_response', { request_id: 'req_2', response: '<REDACTED>' }),
    ],
    transcript: ['user: List the files.', 'Bash(ls) = null', 'assistant: There are none.'],
  },
  scores: {
    spans: [
      createSpan('request', 0, {}),
      createSpan('first', 1, { ...chatValues, 'gen_ai.response.id': 'r1' }, 'request'),
      createSpan('second', 200, { ...chatValues, 'gen_ai.response.id': 'r2' }, 'request'),
    ],
    records: [
      createScore('first', 'on the call'),
      createScore('request', 'on an ancestor'),
      createScore('request', 'by ID', 'r1'),
      createScore('evaluator', 'by ID on a missing span', 'r2'),
      createScore('request', 'of another trace', 'r3'),
    ],
    transcript: ['', ''],
  },
};

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  const entries = Object.entries(traces);
  await sendSpans(
    node.url,
    // Each trace gets its own session, because a turn omits the messages that an earlier turn of its session contains.
    entries.flatMap(([trace, { spans }]) =>
      spans.map((span) => ({
        ...span,
        trace,
        values: { ...span.values, ...(span.id === 'chat' && { 'session.id': trace }) },
      })),
    ),
  );
  const records = entries.flatMap(([trace, sample]) => sample.records.map((record) => ({ ...record, trace })));
  expect(await sendLogs(node.url, records)).toEqual({});
});
afterAll(() => node.stop());

async function readTurn(trace: string): Promise<TurnsResponse['turns'][number] | undefined> {
  // Every trace contains the letter "e".
  const { turns } = await getJson<TurnsResponse>(`${node.url}/api/v1/turns`, { q: 'text:e' });
  return turns.find(({ traceId }) => traceId === deriveTraceId(trace));
}

function formatStep({ tool, said, error }: TurnStep): string {
  if (tool !== null) return `${tool.name}(${tool.args}) = ${tool.result}${error === null ? '' : ', failed'}`;
  const lines = said.flatMap(({ role, parts }) =>
    parts.map((part) => {
      if (part.kind === 'call') return `${role}: ${part.name} ${part.args?.replaceAll(' ', '')}`;
      return `${role}: ${'text' in part ? part.text : 'value' in part ? part.value : part.source}`;
    }),
  );
  return lines.join(' | ');
}

test.for(Object.entries(traces))('%s: the turn has each message once, in order', async ([trace, { transcript }]) => {
  expect((await readTurn(trace))?.steps.map(formatStep)).toEqual(transcript);
});

test('a step without a span takes its start time and duration from its log record', async () => {
  const turn = await readTurn('codex');
  expect(turn?.conversation).toBe('codex-1');
  expect(turn?.steps[2]).toMatchObject({ startNs: String(at(45)), durationNs: '5000000' });
  expect(Object.keys(turn?.steps[2] ?? {}).toSorted()).toEqual(Object.keys(turn?.steps[1] ?? {}).toSorted());
});

test.for([
  ['said.user:raining', ['java', 'java, equal times', 'python, equal times']],
  ['said.assistant:raining', []],
  ['said:"Be brief"', []],
  ['said.assistant:Quince', ['details']],
  ['said.user:Anyone', ['lost call']],
  ['said.user:"Fix the"', ['codex']],
  ['said.tool:conflict', ['codex']],
  ['said.user:conflict', []],
  ['said.assistant:"are none"', ['claude']],
  ['conversation:codex-1', ['codex']],
] as const)('the query %s finds the traces %j', async ([q, labels]) => {
  const found = await getJson<{ traces: { traceId: string }[] }>(`${node.url}/api/v1/traces`, { q });
  expect(found.traces.map(({ traceId }) => traceId).toSorted()).toEqual(labels.map(deriveTraceId).toSorted());
});

test.for([
  ['said:Quince', { asked: 'Name a fruit.', tokens: 77 }],
  ['said:Anyone', { asked: 'Anyone there?', tokens: 0 }],
  ['said:Summarize', { tokens: 77 }],
  ['said:conflict', { asked: 'Fix the build.', conversation: 'codex-1', failed: { name: 'apply_patch' } }],
] as const)('the search result for %s summarizes its turn', async ([q, turn]) => {
  expect(await getJson(`${node.url}/api/v1/traces`, { q, turns: 'true' })).toMatchObject({ traces: [{ turn }] });
});

test('the usage report counts a call once, and a missing span only if its records describe a call', async () => {
  const { usage } = await getJson<{ usage: { value: string; calls: number; read: number }[] }>(
    `${node.url}/api/v1/usage`,
    { q: 'last:1h', by: 'trace' },
  );
  const findUsage = (trace: string): unknown => usage.find(({ value }) => value === deriveTraceId(trace));
  expect(['details', 'lost call with details', 'claude', 'lost span of another kind'].map(findUsage)).toMatchObject([
    { calls: 1, read: 70 },
    { calls: 1, read: 70 },
    { calls: 1, read: 5 },
    undefined,
  ]);
});

test('a late score appears on the call that it rates', async () => {
  const steps = (await readTurn('scores'))?.steps ?? [];
  expect(steps.map(({ evaluations }) => evaluations.map(({ name }) => name).toSorted())).toEqual([
    ['by ID', 'on the call'],
    ['by ID on a missing span', 'on an ancestor'],
  ]);
});

test('read_conversation shows messages, failed tools and scores from records', async () => {
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
  onTestFinished(() => client.close());
  const read = async (trace: string): Promise<string> => {
    const { content } = await client.callTool({
      name: 'read_conversation',
      arguments: { traceId: deriveTraceId(trace) },
    });
    return content[0]?.type === 'text' ? content[0].text : '';
  };
  expect(await read('java')).toContain('| Is it raining?');
  expect(await read('codex')).toMatch(/apply_patch.*took 5.*\nError/);
  expect(await read('scores')).toMatch(/^1\. .*Evaluation "by ID":\n\| 0\.5.*^2\. /ms);
});
