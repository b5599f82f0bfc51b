/** Messages that arrive both as span events and as log records. */
import { expect, test } from 'vitest';
import { type GenAiEvent, readChoiceEvents, readInputEvents } from '../../../src/otlp/agents/message-events.ts';

const name = 'gen_ai.user.message';
const toSpanEvent = (text: string): GenAiEvent => ({ name, attributes: [['content', text]] });
const toRecord = (text: string): GenAiEvent => ({ name, attributes: [['log.body', new Map([['content', text]])]] });

test.for<[string, GenAiEvent[], string[]]>([
  ['both forms', [toSpanEvent('a'), toSpanEvent('b'), toRecord('a'), toRecord('b')], ['a', 'b']],
  ['a repeated message', [toSpanEvent('a'), toSpanEvent('a'), toRecord('a'), toRecord('a')], ['a', 'a']],
  ['a dropped span event', [toSpanEvent('b'), toRecord('a'), toRecord('b')], ['a', 'b']],
  ['a span event without the body', [{ name, attributes: [] }, toRecord('a')], ['a']],
  ['a body that is a JSON string', [{ name, attributes: [['log.body', '{"content":"a"}']] }], ['a']],
])('with %s, each message appears as often as it was sent', ([, events, texts]) => {
  expect(readInputEvents(events)).toEqual(texts.map((text) => ({ role: 'user', parts: [{ kind: 'text', text }] })));
});

test('a choice that arrives in both forms appears once', () => {
  const body = new Map([['message', new Map([['content', 'Hi']])]]);
  expect(
    readChoiceEvents([
      { name: 'gen_ai.choice', attributes: [['message', 'Hi']] },
      { name: 'gen_ai.choice', attributes: [['log.body', body]] },
    ]),
  ).toEqual([{ role: 'assistant', parts: [{ kind: 'text', text: 'Hi' }] }]);
});
