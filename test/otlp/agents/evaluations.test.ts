/** Evaluations are attached to the response that they refer to, wherever an SDK records them. */
import { expect, test } from 'vitest';
import { ConversationReader, type TracedSpan } from '../../../src/otlp/agents/conversation.ts';
import { runSync } from '../../../src/platform/executor.ts';

const span = (spanId: string, parentSpanId: string, overrides: Partial<TracedSpan>): TracedSpan => ({
  ...{
    spanId,
    parentSpanId,
    startTimeUnixNano: BigInt(spanId),
    endTimeUnixNano: BigInt(spanId),
    droppedAttributesCount: 0,
    name: 'x',
  },
  ...{ attributes: [['gen_ai.operation.name', 'chat']], events: [], status: { code: 0, message: '' } },
  ...overrides,
});

test('attaches the evaluation of an agent to its last response', () => {
  const evaluationEvent = {
    name: 'gen_ai.evaluation.result',
    attributes: [
      ['gen_ai.evaluation.name', 'politeness'],
      ['gen_ai.evaluation.score.value', 0.95],
      ['gen_ai.evaluation.score.label', 'pass'],
    ] as const,
  };
  const agent = span('1', '', { attributes: [['gen_ai.operation.name', 'invoke_agent']], events: [evaluationEvent] });
  const { steps } = runSync(
    new ConversationReader().readSteps([agent, span('2', '1', {}), span('3', '1', {}), span('4', '', {})]),
  );
  const evaluation = { name: 'politeness', score: '0.95', label: 'pass', explanation: null };
  expect(steps.map(({ evaluations }) => evaluations)).toEqual([[], [evaluation], []]);
});

test('reads evaluations from OpenInference attributes', () => {
  const attributes = [
    ['openinference.span.kind', 'LLM'],
    ['evaluations.0.evaluation.name', 'truth'],
    ['evaluations.0.evaluation.explanation', 'It has a source.'],
    ['evaluations.1.evaluation.name', 'length'],
    ['evaluations.1.evaluation.score', 12n],
  ] as const;
  const { steps } = runSync(new ConversationReader().readSteps([span('1', '', { attributes })]));
  expect(steps[0]?.evaluations).toEqual([
    { name: 'truth', score: null, label: null, explanation: 'It has a source.' },
    { name: 'length', score: '12', label: null, explanation: null },
  ]);
});
