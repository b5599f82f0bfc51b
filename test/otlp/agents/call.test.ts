/** Parsing of GenAI spans: message formats that the SDK fixtures in test/support/agents lack, and malformed input. */
import { expect, test } from 'vitest';
import { type GenAiCall, readGenAiCall } from '../../../src/otlp/agents/call.ts';
import { parseEmbeddedJson } from '../../../src/otlp/agents/json-value.ts';
import type { MessagePart } from '../../../src/otlp/agents/messages.ts';
import type { Attributes, AttributeValue } from '../../../src/otlp/read-trace.ts';

const chat = ['gen_ai.operation.name', 'chat'] as const;
const parseCall = (...attributes: Attributes): GenAiCall | null => readGenAiCall({ name: 'x', attributes, events: [] });
const parseContent = (content: unknown, role = 'user'): readonly MessagePart[] =>
  parseCall(chat, ['gen_ai.input.messages', JSON.stringify([{ role, content }])])?.input[0]?.parts ?? [];

test.each<[string, unknown, MessagePart]>([
  [
    'an OpenAI image',
    [{ type: 'image_url', image_url: { url: 'https://x/a.png' } }],
    createFilePart('https://x/a.png', 'image_url'),
  ],
  [
    'an Anthropic image',
    [{ type: 'image', source: { type: 'base64', media_type: 'image/png', data: 'AQI=' } }],
    createFilePart('AQI=', 'image'),
  ],
  [
    'an Anthropic tool result',
    [{ type: 'tool_result', tool_use_id: 't1', content: [{ type: 'text', text: 'sunny' }] }],
    { kind: 'result', id: 't1', value: 'sunny' },
  ],
  [
    'a Bedrock tool call',
    [{ toolUse: { toolUseId: 't1', name: 'weather', input: { city: 'Lübeck' } } }],
    { kind: 'call', id: 't1', name: 'weather', args: new Map([['city', 'Lübeck']]) },
  ],
  [
    'a Bedrock tool result',
    [{ toolResult: { toolUseId: 't1', content: [{ text: 'sunny' }] } }],
    { kind: 'result', id: 't1', value: [new Map([['text', 'sunny']])] },
  ],
  [
    'a Gemini function call',
    [{ functionCall: { name: 'weather', args: { days: 2 } } }],
    { kind: 'call', id: null, name: 'weather', args: new Map([['days', 2]]) },
  ],
  ['a string that contains a JSON object as text', '{"a":1}', { kind: 'text', text: '{"a":1}' }],
  ['a string that contains an array of numbers as text', '[1,2]', { kind: 'text', text: '[1,2]' }],
  [
    'an unknown kind of part',
    [{ type: 'dance', steps: 3 }],
    { kind: 'other', value: new Map<string, AttributeValue>([['type', 'dance']]).set('steps', 3) },
  ],
])('parses %s', (_, content, part) => {
  expect(parseContent(content)).toEqual([part]);
});

function createFilePart(source: string, type: string): MessagePart {
  return { kind: 'file', type, source };
}

test.each([
  ['OpenInference', (message: object) => ({ type: 'tool', data: message })],
  ['LangSmith', (message: object) => ({ output: { lc: 1, type: 'constructor', kwargs: message } })],
  ['LangGraph', (message: object) => ({ output: message })],
])('unwraps the result of a LangChain tool from its message: %s', (_, wrap) => {
  const message = { type: 'tool', name: 'find_order', tool_call_id: 'call_1', content: '{"city": "Lübeck"}' };
  const tool = parseCall(
    ['gen_ai.operation.name', 'execute_tool'],
    ['gen_ai.completion', JSON.stringify(wrap(message))],
  )?.tool;
  expect(tool?.result).toEqual(new Map([['city', 'Lübeck']]));
});

test('preserves the digits of large integers', () => {
  expect(parseEmbeddedJson('{"id":9007199254740993,"text":"\\"9007199254740993","n":1.5}')).toEqual(
    new Map<string, AttributeValue>([['id', 9_007_199_254_740_993n]]).set('text', '"9007199254740993').set('n', 1.5),
  );
});

test.each([
  ['truncated', '[{"role":"user","content":"hel'],
  ['nested too deeply', '['.repeat(5_000) + ']'.repeat(5_000)],
  ['only opening brackets', '['.repeat(1_000_000)],
])('keeps JSON that is %s as a string', (_, text) => {
  expect(parseEmbeddedJson(text)).toBe(text);
  expect(parseCall(chat, ['gen_ai.input.messages', text])?.input).toEqual([
    { role: 'user', parts: [{ kind: 'text', text }] },
  ]);
});

test('treats names such as __proto__ and constructor as ordinary data', () => {
  expect(parseCall(['gen_ai.operation.name', 'constructor'])?.kind).toBe('step');
  const parsed = parseCall(chat, ['gen_ai.prompt.__proto__.content', 'x'], ['gen_ai.prompt.0.content', 'y']);
  expect(parsed?.input.length).toBeGreaterThan(0);
  expect(Object.prototype).not.toHaveProperty('content');
});

test('returns null for a span without GenAI attributes', () => {
  expect(parseCall(['http.route', '/cart'], ['span.type', 'web'], ['model', 'T'])).toBeNull();
});

test('counts invalid token values as zero', () => {
  const tokens = (value: AttributeValue): unknown => parseCall(chat, ['gen_ai.usage.input_tokens', value])?.tokens.read;
  expect([7n, 7, '7', -7n, Number.NaN, 'many', null].map(tokens)).toEqual([7, 7, 7, 0, 0, 0, 0]);
});

test('preserves a large integer next to numbers with many decimals', () => {
  expect(parseEmbeddedJson('[12345678901234567,0.30000000000000004,-1e-17]')).toEqual([
    12_345_678_901_234_567n,
    0.300_000_000_000_000_04,
    -1e-17,
  ]);
});

test.each<[string, Record<string, string>]>([
  ['indexed attributes', { 'gen_ai.prompt.0.role': 'user', 'gen_ai.prompt.0.content': 'Hi' }],
  ['one attribute', { 'gen_ai.prompt': 'Hi' }],
  ['an event', {}],
])('reads the prompt from %s if the span also names its template', (_, prompt) => {
  const call = readGenAiCall({
    name: 'chat',
    attributes: [chat, ['gen_ai.prompt.name', 'greeting'], ...Object.entries(prompt)],
    events: [{ name: 'gen_ai.user.message', attributes: [['content', 'Hi']] }],
  });
  expect(call?.input).toEqual([{ role: 'user', parts: [{ kind: 'text', text: 'Hi' }] }]);
});

test.each(['[{"text":"Paris","label":"city"}]', '[{"type":"search_result","title":"Paris"}]', '[]'])(
  'keeps the structured output %s as text',
  (text) => expect(parseContent(text, 'assistant')).toEqual([{ kind: 'text', text }]),
);

test.each(['[{"text":"Hi"}]', '[{"type":"text","text":"Hi"}]'])('parses the serialized parts %s', (content) => {
  expect(parseContent(content)).toEqual([{ kind: 'text', text: 'Hi' }]);
});

test.each([
  { type: 'temperature', value: 21 },
  { type: 'text', value: 'Ada', field: 'name' },
])('keeps all fields of the tool result %j', (result) => {
  const call = parseCall(['gen_ai.tool.name', 'read'], ['gen_ai.tool.call.result', JSON.stringify(result)]);
  expect(call?.tool?.result).toEqual(new Map(Object.entries(result)));
});
