/** Agents write what they like into their spans. Nothing of it may stop a reader, or cost it much. */
import { expect, test } from 'vitest';
import { Conversation, type TracedSpan, type TraceSteps } from '../../../src/otlp/agents/conversation.ts';
import type { AttributeValue } from '../../../src/otlp/read-trace.ts';
import { runSync } from '../../../src/platform/executor.ts';

type Attribute = readonly [key: string, value: AttributeValue];

const span = (id: number, parent: number, attributes: readonly Attribute[]): TracedSpan => ({
  ...{
    spanId: `s${id}`,
    parentSpanId: `s${parent}`,
    startTimeUnixNano: BigInt(id),
    endTimeUnixNano: BigInt(id),
    droppedAttributesCount: 0,
  },
  ...{ name: 'x', events: [], status: { code: 0, message: '' }, attributes },
});
const chat: Attribute = ['gen_ai.operation.name', 'chat'];
const read = (...spans: readonly TracedSpan[]): TraceSteps => runSync(new Conversation().readSteps(spans));

test('messages that were cut off stay a text', () => {
  const text = '[{"role":"user","parts":[{"type":"text","content":"Where is';
  expect(read(span(1, 0, [chat, ['gen_ai.input.messages', text]])).steps[0]?.said).toEqual([
    { role: 'user', parts: [{ kind: 'text', text }] },
  ]);
});

const odd: readonly AttributeValue[] = [
  ...[null, 5n, true, NaN, -5, new Uint8Array(3), [null], new Map([['role', null]])],
  ...['{', '""', 'null', '[[[[', '[null]', '{"messages":5}', '{"role":{"a":1}}', '[{"tool_calls":[null,"x"]}]'],
  ...['{"generations":[[{"message":null}]]}', '{"__proto__":{"role":"x"},"constructor":1}'],
];
test.each([
  ...['gen_ai.operation.name', 'gen_ai.request.model', 'gen_ai.usage.input_tokens', 'gen_ai.tool.name'],
  ...['gen_ai.input.messages', 'gen_ai.output.messages', 'gen_ai.prompt', 'gen_ai.prompt.0', 'gen_ai.prompt..x'],
  ...['gen_ai.completion', 'gen_ai.tool.call.arguments', 'ai.response.toolCalls', 'ai.toolCall.result'],
])('%s can have any value', (key) => {
  for (const value of odd) {
    const { tokens } = read(span(1, 0, [chat, [key, value]]));
    expect(Number.isFinite(tokens.read) && tokens.read >= 0).toBe(true);
  }
});

test('a span with 10,000 attributes has 5,000 messages', () => {
  const attributes = Array.from({ length: 5_000 }, (_, at): Attribute[] => [
    [`llm.input_messages.${at}.message.role`, at % 2 === 0 ? 'user' : 'assistant'],
    [`llm.input_messages.${at}.message.content`, `text ${at}`],
  ]).flat();
  const [step] = read(span(1, 0, [chat, ...attributes])).steps;
  expect((step?.earlier ?? 0) + (step?.said.length ?? 0)).toBe(5_000);
});

test('agents that call each other without end are named in part', () => {
  const agents = Array.from({ length: 500 }, (_, at) =>
    span(at + 1, at, [
      ['gen_ai.operation.name', 'invoke_agent'],
      ['gen_ai.agent.name', `agent ${at + 1}`],
    ]),
  );
  const [step] = read(...agents, span(501, 500, [chat])).steps;
  expect(step?.agents).toHaveLength(16);
  expect([step?.agents[0], step?.agents.at(-1)]).toEqual(['agent 1', 'agent 500']);
});

test('spans that are their own parents are read once', () => {
  expect(read(span(1, 2, [chat]), span(2, 1, [chat]), span(3, 3, [chat])).steps).toHaveLength(2);
});
