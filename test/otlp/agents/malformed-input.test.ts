/** Agent spans can contain arbitrary data. None of it may crash the reader or make it slow. */
import { expect, test } from 'vitest';
import { ConversationReader, type TracedSpan, type TraceSteps } from '../../../src/otlp/agents/conversation.ts';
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
const read = (...spans: readonly TracedSpan[]): TraceSteps => runSync(new ConversationReader().readSteps(spans));

test('keeps truncated messages as text', () => {
  const text = '[{"role":"user","parts":[{"type":"text","content":"Where is';
  expect(read(span(1, 0, [chat, ['gen_ai.input.messages', text]])).steps[0]?.said).toEqual([
    { role: 'user', parts: [{ kind: 'text', text }] },
  ]);
});

test.each(['[]', '[[]]', '{"messages":[[]]}', '{"generations":[[],[]]}'])(
  'falls back to another attribute if the messages are %s',
  (emptyMessages) => {
    const attributes: Attribute[] = [chat, ['gen_ai.input.messages', emptyMessages], ['gen_ai.prompt', 'Hello']];
    expect(read(span(1, 0, attributes)).steps[0]?.said).toEqual([
      { role: 'user', parts: [{ kind: 'text', text: 'Hello' }] },
    ]);
  },
);

const malformedValues: readonly AttributeValue[] = [
  ...[null, 5n, true, NaN, -5, new Uint8Array(3), [null], new Map([['role', null]])],
  ...['{', '""', 'null', '[[[[', '[null]', '{"messages":5}', '{"role":{"a":1}}', '[{"tool_calls":[null,"x"]}]'],
  ...['{"generations":[[{"message":null}]]}', '{"__proto__":{"role":"x"},"constructor":1}'],
];
test.each([
  ...['gen_ai.operation.name', 'gen_ai.request.model', 'gen_ai.usage.input_tokens', 'gen_ai.tool.name'],
  ...['gen_ai.input.messages', 'gen_ai.output.messages', 'gen_ai.prompt', 'gen_ai.prompt.0', 'gen_ai.prompt..x'],
  ...['gen_ai.completion', 'gen_ai.tool.call.arguments', 'ai.response.toolCalls', 'ai.toolCall.result'],
])('tolerates any value in %s', (key) => {
  for (const value of malformedValues) {
    const { tokens } = read(span(1, 0, [chat, [key, value]]));
    expect(Number.isFinite(tokens.read) && tokens.read >= 0).toBe(true);
  }
});

test('reads 5,000 messages from a span with 10,000 attributes', () => {
  const attributes = Array.from({ length: 5_000 }, (_, index): Attribute[] => [
    [`llm.input_messages.${index}.message.role`, index % 2 === 0 ? 'user' : 'assistant'],
    [`llm.input_messages.${index}.message.content`, `text ${index}`],
  ]).flat();
  const [step] = read(span(1, 0, [chat, ...attributes])).steps;
  // `earlier` counts the messages of earlier turns, and `said` holds the others.
  expect((step?.earlier ?? 0) + (step?.said.length ?? 0)).toBe(5_000);
});

test('shortens a very long chain of agents, keeping its first and last names', () => {
  const agents = Array.from({ length: 500 }, (_, index) =>
    span(index + 1, index, [
      ['gen_ai.operation.name', 'invoke_agent'],
      ['gen_ai.agent.name', `agent ${index + 1}`],
    ]),
  );
  const [step] = read(...agents, span(501, 500, [chat])).steps;
  expect(step?.agents).toHaveLength(16);
  expect([step?.agents[0], step?.agents.at(-1)]).toEqual(['agent 1', 'agent 500']);
});

test('terminates on spans with cyclic parent links', () => {
  expect(read(span(1, 2, [chat]), span(2, 1, [chat]), span(3, 3, [chat])).steps).toHaveLength(2);
});
