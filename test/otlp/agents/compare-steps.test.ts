/** Step-by-step comparison of two agent runs. */
import { expect, test } from 'vitest';
import { type ComparedSteps, compareSteps } from '../../../src/otlp/agents/compare-steps.ts';
import { ConversationReader } from '../../../src/otlp/agents/conversation.ts';
import { toTurnSteps, type TurnStep } from '../../../src/otlp/agents/turn.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { type SdkFormatName, sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { decodeTurnSpans } from '../../support/agents/read-spans.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const readTurnSteps = (sdkFormat: SdkFormatName): TurnStep[][] =>
  new ConversationGenerator(sdkFormat, new SeededRandom(1), { startMs: 1_798_000_000_000 })
    .generateAllTurns()
    .map((trace) => {
      const spans = decodeTurnSpans(trace);
      return [...toTurnSteps(spans, runSync(new ConversationReader().readSteps(spans)).steps)];
    });

const listDivergentTools = (compared: ComparedSteps | null): (string | undefined)[] =>
  (compared?.divergence ?? []).map((step) => step?.tool?.name);

test.each(sdkFormatNames)('%s: finds that turns 1 and 3 diverge at the first tool call', (sdkFormat) => {
  const [first = [], , third = []] = readTurnSteps(sdkFormat);
  const compared = compareSteps(first, third);
  expect([compared?.commonPrefix, listDivergentTools(compared)]).toEqual([[], ['find_order', 'pay_credit']]);
  expect(compareSteps(first, first)).toMatchObject({
    divergence: [null, null],
    differingArgs: null,
    instructionDiff: [[], []],
  });
});

/** Creates an empty step. `said` holds the new messages of a model call, and `tool` describes a tool call. */
const step = (overrides: Partial<TurnStep>): TurnStep => ({
  ...{ spanId: 's', agents: [], model: null, said: [], earlier: 0, rewritten: null, tool: null, failedBelow: null },
  ...{ tokens: { read: 0, cached: 0, written: 0 }, startNs: '0', durationNs: '0', error: null, evaluations: [] },
  ...overrides,
});
const tool = (name: string, args: string | null = null, error: string | null = null): TurnStep =>
  step({ tool: { name, id: null, args, result: null }, error });
const message = (role: string, text: string): TurnStep => step({ said: [{ role, parts: [{ kind: 'text', text }] }] });

test('reports the common prefix, differing arguments, and the first divergent steps', () => {
  const [find, findOther, pay, reply] = [
    tool('find', '1'),
    tool('find', '2'),
    tool('pay'),
    message('assistant', 'Done.'),
  ];
  expect(compareSteps([find, pay], [findOther, reply])).toEqual({
    ...{ commonPrefix: [find], divergence: [pay, reply], differingArgs: [find, findOther], instructionDiff: [[], []] },
  });
  expect(compareSteps([find], [find, tool('pay', null, 'declined')])?.divergence).toMatchObject([
    null,
    { error: 'declined' },
  ]);
  expect(compareSteps([pay], [tool('pay', null, 'declined')])?.commonPrefix).toEqual([]);
});

test('ignores a rejected call that was retried', () => {
  const rejected = step({ error: '429' });
  const reply = message('assistant', 'Hello.');
  expect(compareSteps([rejected, reply], [reply])?.divergence).toEqual([null, null]);
  expect(compareSteps([rejected], [reply])?.divergence).toEqual([rejected, reply]);
});

test('compares instructions line by line', () => {
  const withInstructions = (text: string): TurnStep[] => [message('system', text), message('assistant', 'Hello.')];
  const compared = compareSteps(withInstructions('Be kind.\nNever pay.'), withInstructions('Be kind.\n\nPay at once.'));
  expect(compared?.instructionDiff).toEqual([['Never pay.'], ['Pay at once.']]);
});

test('returns null if a trace has no agent steps', () => {
  expect(compareSteps([], [tool('find')])).toBeNull();
});
