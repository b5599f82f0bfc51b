/** Two runs of agents are compared by their steps. */
import { expect, test } from 'vitest';
import { type ComparedSteps, compareSteps } from '../../../src/otlp/agents/compare-steps.ts';
import { Conversation } from '../../../src/otlp/agents/conversation.ts';
import { toTurnSteps, type TurnStep } from '../../../src/otlp/agents/turn.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { type SdkFormatName, sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { decodeTurnSpans } from '../../support/agents/read-spans.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const stepsOf = (form: SdkFormatName): TurnStep[][] =>
  new ConversationGenerator(form, new SeededRandom(1), { startMs: 1_798_000_000_000 }).all().map((trace) => {
    const spans = decodeTurnSpans(trace);
    return [...toTurnSteps(spans, runSync(new Conversation().readSteps(spans)).steps)];
  });

const toolsIn = (compared: ComparedSteps | null): (string | undefined)[] =>
  (compared?.divergence ?? []).map((step) => step?.tool?.name);

test.each(sdkFormatNames)('%s: turns 1 and 3 differ from the first tool on', (form) => {
  const [first = [], , third = []] = stepsOf(form);
  const compared = compareSteps(first, third);
  expect([compared?.commonPrefix, toolsIn(compared)]).toEqual([[], ['find_order', 'pay_credit']]);
  expect(compareSteps(first, first)).toMatchObject({
    divergence: [null, null],
    differingArgs: null,
    instructionDiff: [[], []],
  });
});

const step = (its: Partial<TurnStep>): TurnStep => ({
  ...{ spanId: 's', agents: [], model: null, said: [], earlier: 0, rewritten: null, tool: null, failedBelow: null },
  ...{ tokens: { read: 0, cached: 0, written: 0 }, startNs: '0', durationNs: '0', error: null, evaluations: [] },
  ...its,
});
const tool = (name: string, args: string | null = null, error: string | null = null): TurnStep =>
  step({ tool: { name, id: null, args, result: null }, error });
const say = (role: string, text: string): TurnStep => step({ said: [{ role, parts: [{ kind: 'text', text }] }] });

test('what both did first, with which arguments, and what only one did', () => {
  const [find, other, pay, answer] = [tool('find', '1'), tool('find', '2'), tool('pay'), say('assistant', 'Done.')];
  expect(compareSteps([find, pay], [other, answer])).toEqual({
    ...{ commonPrefix: [find], divergence: [pay, answer], differingArgs: [find, other], instructionDiff: [[], []] },
  });
  expect(compareSteps([find], [find, tool('pay', null, 'declined')])?.divergence).toMatchObject([
    null,
    { error: 'declined' },
  ]);
  expect(compareSteps([pay], [tool('pay', null, 'declined')])?.commonPrefix).toEqual([]);
});

test('a call that was refused and then repeated is no difference', () => {
  const refused = step({ error: '429' });
  const answer = say('assistant', 'Hello.');
  expect(compareSteps([refused, answer], [answer])?.divergence).toEqual([null, null]);
  expect(compareSteps([refused], [answer])?.divergence).toEqual([refused, answer]);
});

test('instructions are compared line by line', () => {
  const told = (text: string): TurnStep[] => [say('system', text), say('assistant', 'Hello.')];
  const compared = compareSteps(told('Be kind.\nNever pay.'), told('Be kind.\n\nPay at once.'));
  expect(compared?.instructionDiff).toEqual([['Never pay.'], ['Pay at once.']]);
});

test('a trace without an agent cannot be compared so', () => {
  expect(compareSteps([], [tool('find')])).toBeNull();
});
