/** Messages as SDKs write them beyond the ten forms, and what no SDK should send. */
import { expect, test } from 'vitest';
import { type GenAiCall, readCall } from '../../../src/otlp/agents/call.ts';
import { parseEmbeddedJson } from '../../../src/otlp/agents/json-value.ts';
import type { MessagePart } from '../../../src/otlp/agents/messages.ts';
import type { Attributes, AttributeValue } from '../../../src/otlp/read-trace.ts';

const chat = ['gen_ai.operation.name', 'chat'] as const;
const call = (...attributes: Attributes): GenAiCall | null => readCall({ name: 'x', attributes, events: [] });
const sent = (content: unknown, role = 'user'): readonly MessagePart[] =>
  call(chat, ['gen_ai.input.messages', JSON.stringify([{ role, content }])])?.input[0]?.parts ?? [];

test.each<[string, unknown, MessagePart]>([
  [
    'OpenAI, an image',
    [{ type: 'image_url', image_url: { url: 'https://x/a.png' } }],
    file('https://x/a.png', 'image_url'),
  ],
  [
    'Anthropic, an image',
    [{ type: 'image', source: { type: 'base64', media_type: 'image/png', data: 'AQI=' } }],
    file('AQI=', 'image'),
  ],
  [
    'Anthropic, the result of a tool',
    [{ type: 'tool_result', tool_use_id: 't1', content: [{ type: 'text', text: 'sunny' }] }],
    { kind: 'result', id: 't1', value: 'sunny' },
  ],
  [
    'Bedrock, a call',
    [{ toolUse: { toolUseId: 't1', name: 'weather', input: { city: 'Lübeck' } } }],
    { kind: 'call', id: 't1', name: 'weather', args: new Map([['city', 'Lübeck']]) },
  ],
  [
    'Bedrock, a result',
    [{ toolResult: { toolUseId: 't1', content: [{ text: 'sunny' }] } }],
    { kind: 'result', id: 't1', value: [new Map([['text', 'sunny']])] },
  ],
  [
    'Gemini, a call',
    [{ functionCall: { name: 'weather', args: { days: 2 } } }],
    { kind: 'call', id: null, name: 'weather', args: new Map([['days', 2]]) },
  ],
  ['a text that is JSON stays one', '{"a":1}', { kind: 'text', text: '{"a":1}' }],
  ['a list of numbers stays one', '[1,2]', { kind: 'text', text: '[1,2]' }],
  [
    'a new kind of part',
    [{ type: 'dance', steps: 3 }],
    { kind: 'other', value: new Map<string, AttributeValue>([['type', 'dance']]).set('steps', 3) },
  ],
])('%s', (_, content, part) => {
  expect(sent(content)).toEqual([part]);
});

function file(source: string, type: string): MessagePart {
  return { kind: 'file', type, source };
}

test.each([
  ['OpenInference', (message: object) => ({ type: 'tool', data: message })],
  ['LangSmith', (message: object) => ({ output: { lc: 1, type: 'constructor', kwargs: message } })],
  ['LangGraph', (message: object) => ({ output: message })],
])('the answer of a LangChain tool is in a message: %s', (_, write) => {
  const message = { type: 'tool', name: 'find_order', tool_call_id: 'call_1', content: '{"city": "Lübeck"}' };
  const tool = call(
    ['gen_ai.operation.name', 'execute_tool'],
    ['gen_ai.completion', JSON.stringify(write(message))],
  )?.tool;
  expect(tool?.result).toEqual(new Map([['city', 'Lübeck']]));
});

test('long numbers keep their digits', () => {
  expect(parseEmbeddedJson('{"id":9007199254740993,"text":"\\"9007199254740993","n":1.5}')).toEqual(
    new Map<string, AttributeValue>([['id', 9_007_199_254_740_993n]]).set('text', '"9007199254740993').set('n', 1.5),
  );
});

test.each([
  ['cut off', '[{"role":"user","content":"hel'],
  ['nested too deep', '['.repeat(5_000) + ']'.repeat(5_000)],
  ['only brackets', '['.repeat(1_000_000)],
])('JSON that is %s stays a text', (_, text) => {
  expect(parseEmbeddedJson(text)).toBe(text);
  expect(call(chat, ['gen_ai.input.messages', text])?.input).toEqual([
    { role: 'user', parts: [{ kind: 'text', text }] },
  ]);
});

test('names from outside mean nothing to JavaScript', () => {
  expect(call(['gen_ai.operation.name', 'constructor'])?.kind).toBe('step');
  const odd = call(chat, ['gen_ai.prompt.__proto__.content', 'x'], ['gen_ai.prompt.0.content', 'y']);
  expect(odd?.input.length).toBeGreaterThan(0);
  expect(Object.prototype).not.toHaveProperty('content');
});

test('a span without agents is no call', () => {
  expect(call(['http.route', '/cart'], ['span.type', 'web'], ['model', 'T'])).toBeNull();
});

test('odd tokens count as none', () => {
  const tokens = (value: AttributeValue): unknown => call(chat, ['gen_ai.usage.input_tokens', value])?.tokens.read;
  expect([7n, 7, '7', -7n, Number.NaN, 'many', null].map(tokens)).toEqual([7, 7, 7, 0, 0, 0, 0]);
});

test('a long integer keeps its digits beside numbers with many decimals', () => {
  expect(parseEmbeddedJson('[12345678901234567,0.30000000000000004,-1e-17]')).toEqual([
    12_345_678_901_234_567n,
    0.300_000_000_000_000_04,
    -1e-17,
  ]);
});
