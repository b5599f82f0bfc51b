import { expect, test } from 'vitest';
import { containsMessageText, type Speaker } from '../../../src/otlp/agents/message-search.ts';
import { sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { decodeTurnSpans } from '../../support/agents/read-spans.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

test.each(sdkFormatNames)(
  '%s: finds text only in the turn that introduced it, and only for its speaker',
  (sdkFormat) => {
    const generator = new ConversationGenerator(sdkFormat, new SeededRandom(3), { startMs: 1_798_000_000_000 });
    const turns = generator.generateAllTurns().map(decodeTurnSpans);
    const findTurns = (text: string, by: Speaker | null): number[] =>
      turns.flatMap((spans, index) => (spans.some((span) => containsMessageText(span, text, by)) ? [index + 1] : []));
    // Claude Code does not record responses.
    const expectedResponseTurns = (turn: number): number[] => (sdkFormat === 'claude-code' ? [] : [turn]);
    expect(findTurns('I want my money back', 'user')).toEqual([2]);
    expect(findTurns('I want my money back', null)).toEqual([2]);
    expect(findTurns('I want my money back', 'assistant')).toEqual([]);
    expect(findTurns('The card did not work', 'assistant')).toEqual(expectedResponseTurns(3));
    expect(findTurns('at the depot', 'tool')).toEqual([1]);
    // System instructions belong to no speaker.
    expect(findTurns('Never promise more', null)).toEqual([]);
  },
);

test.each([
  [
    ['user', 'user'],
    [0, 1],
  ],
  [
    ['system', 'user', 'system', 'user'],
    [1, 3],
  ],
  [
    ['user', 'assistant', 'user', 'user'],
    [2, 3],
  ],
  [
    ['user', 'user', 'assistant', 'tool'],
    [0, 1],
  ],
])('finds every user message of the last turn in %j', (roles, expected) => {
  const messages = JSON.stringify(roles.map((role, index) => ({ role, content: `message ${index}` })));
  const attributes = Object.entries({ 'gen_ai.operation.name': 'chat', 'gen_ai.input.messages': messages });
  const span = { name: 'chat', attributes, events: [] };
  expect([...roles.keys()].filter((index) => containsMessageText(span, `message ${index}`, 'user'))).toEqual(expected);
});
