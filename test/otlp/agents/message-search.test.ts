import { expect, test } from 'vitest';
import { containsMessageText, type Speaker } from '../../../src/otlp/agents/message-search.ts';
import { sdkFormatNames } from '../../support/agents/sdk-formats.ts';
import { decodeTurnSpans } from '../../support/agents/read-spans.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

test.each(sdkFormatNames)('%s: a text is found in the turn in which it was said, by those who said it', (form) => {
  const talk = new ConversationGenerator(form, new SeededRandom(3), { startMs: 1_798_000_000_000 });
  const turns = talk.all().map(decodeTurnSpans);
  const turnsWith = (text: string, by: Speaker | null): number[] =>
    turns.flatMap((spans, at) => (spans.some((span) => containsMessageText(span, text, by)) ? [at + 1] : []));
  // Claude Code sends no answers.
  const answered = (turn: number): number[] => (form === 'claude-code' ? [] : [turn]);
  expect(turnsWith('I want my money back', 'user')).toEqual([2]);
  expect(turnsWith('I want my money back', null)).toEqual([2]);
  expect(turnsWith('I want my money back', 'assistant')).toEqual([]);
  expect(turnsWith('The card did not work', 'assistant')).toEqual(answered(3));
  expect(turnsWith('at the depot', 'tool')).toEqual([1]);
  // Instructions are nobody's words.
  expect(turnsWith('Never promise more', null)).toEqual([]);
});
