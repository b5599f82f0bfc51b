/** Tests the conversation list: grouping traces into conversations, and summing their usage. */
import { expect, test } from 'vitest';
import type { TurnOverview } from '../../src/common/api-types.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import {
  buildAgentsQuery,
  groupConversations,
  summarizeConversations,
  buildCostliestQuery,
  interpretSearchText,
} from '../../ui/views/usage/conversation-rows.ts';
import type { UsageRow } from '../../ui/views/usage/usage-rows.ts';
import { formatTurnTime } from '../../ui/views/usage/turn-time.tsx';

/** `asked` is the prompt of this turn, and `first` is the first prompt in its chat history. */
const turn: TurnOverview = {
  ...{ agent: 'support', conversation: 'c-17', asked: 'Fine.', first: 'Where is it?', failed: null, tokens: 100 },
  cost: 0.5,
};
const createTurnTrace = (traceId: string, overrides: Partial<TurnOverview> = {}) => ({
  ...{ traceId, startNs: '1797908928407550000', turn: { ...turn, ...overrides } },
});
const createUsageRow = (value: string, inputTokens: number, cost: number | null): UsageRow => ({
  ...{ value, calls: 3, errors: 0, tookNs: 1, read: inputTokens, cached: 0, written: 0 },
  ...{ cost, unpricedCalls: 0, overTime: null },
});

test('merges the traces of a conversation into one row, with its first message and last failure', () => {
  const failure = { name: 'pay_credit', error: 'card declined' };
  const rows = groupConversations(
    [
      createTurnTrace('d'),
      { traceId: 'c', startNs: '1' },
      createTurnTrace('b', { failed: failure }),
      createTurnTrace('a', { first: 'Hello' }),
    ],
    [],
  );
  expect(rows).toMatchObject([
    { firstMessage: 'Hello', failure, turnCount: 3, tokens: 300, cost: 1.5, isCostPartial: false },
  ]);
  expect(rows[0]?.href).toBe('/ui/story?q=conversation:c-17');
});

test('treats a trace without a conversation ID as its own conversation', () => {
  const unnamed = { conversation: null, cost: null };
  const rows = groupConversations(
    [createTurnTrace('b', unnamed), createTurnTrace('a', unnamed)],
    [createUsageRow('c-17', 900, 1)],
  );
  expect(rows.map(({ href }) => href)).toEqual(['b', 'a'].map((id) => `/ui/trace/${id}?view=conversation`));
  expect(rows[0]).toMatchObject({ turnCount: 1, tokens: 100, cost: null });
});

test('includes the usage of turns that are not in the list', () => {
  expect(groupConversations([createTurnTrace('a')], [createUsageRow('c-17', 900, 4)])).toMatchObject([
    { turnCount: null, tokens: 900, cost: 4 },
  ]);
  // The list may be newer than the totals.
  expect(groupConversations([createTurnTrace('a')], [createUsageRow('c-17', 50, 4)])).toMatchObject([
    { turnCount: 1, tokens: 100, cost: 0.5 },
  ]);
});

test('summarizes the number of conversations and failures', () => {
  const periodLabel = 'in the last hour';
  const rows = groupConversations(
    [createTurnTrace('b', { conversation: null, failed: { name: null, error: 'x' } }), createTurnTrace('a')],
    [],
  );
  const summarize = (subset: typeof rows) => summarizeConversations(subset, { selection: '', periodLabel });
  expect(summarize(rows)).toBe('2 conversations in the last hour, 1 with failures.');
  expect(summarize(rows.slice(0, 1))).toBe('1 conversation in the last hour, with failures.');
  expect(summarize(rows.slice(1))).toBe('1 conversation in the last hour, with no failures.');
  expect(summarize([])).toBe('No conversations in the last hour.');
  expect(summarizeConversations(rows, { selection: 'most recent', periodLabel })).toMatch(
    /^The 2 most recent conversations /,
  );
  expect(summarizeConversations(rows, { selection: '', periodLabel, isFiltered: true })).toMatch(/^2 matching /);
  // An empty page does not prove that there are no conversations.
  expect(summarizeConversations([], { selection: 'most recent', periodLabel })).toContain('so far');
});

test('builds valid queries for conversations', () => {
  for (const q of ['', 'agent:support', 'a=1 or b=2', '{error} {root}', interpretSearchText('steel "burr" (x)')])
    for (const isFailed of [false, true]) expect(() => parseQuery(buildAgentsQuery(q, isFailed))).not.toThrow();
  const mostExpensive = buildCostliestQuery([
    createUsageRow('cheap', 9, 1),
    createUsageRow('a "b"', 1, 2),
    { ...createUsageRow('', 1, 9), value: null },
  ]);
  expect(mostExpensive).toBe('{conversation:"a \\"b\\"" or conversation:cheap}');
  expect(() => parseQuery(buildAgentsQuery(mostExpensive, false))).not.toThrow();
});

test('turns plain words into a text search, and leaves conditions unchanged', () => {
  for (const typed of ['steel burr', '"steel burr"']) expect(interpretSearchText(typed)).toBe('text:"steel burr"');
  expect(interpretSearchText('Where is "it"?')).toBe('text:"Where is \\"it\\"?"');
  for (const condition of ['', 'error', '-error', 'agent:support', 'order.id=4711', '{root}'])
    expect(interpretSearchText(condition)).toBe(condition);
});

test('includes the date in times from another day', () => {
  const ms = Date.UTC(2026, 11, 23, 20, 51, 7);
  expect([formatTurnTime(ms, 'UTC', ms + 1), formatTurnTime(ms, 'UTC', ms + 4 * 3_600_000)]).toEqual([
    '20:51:07',
    '12-23 20:51',
  ]);
});

test.each([
  ['agent:a tool:pay', '{model:*} {tool:pay} {agent:a}'],
  ['text:"Dear {name}" agent:a', '{model:*} {text:"Dear {name}"} {agent:a}'],
  ['http.route=/users/{id} agent:a', '{model:*} {http.route=/users/{id}} {agent:a}'],
  ["said:'a b' error", "{model:*} {error} {said:'a b'}"],
  ['agent:a trace>2s', '{model:*} {agent:a} trace>2s'],
  ['-agent:a', '{model:*} !{agent:a}'],
  ['said.user:"a b" text:"x agent:y"', '{model:*} {text:"x agent:y"} {said.user:"a b"}'],
  ['conversation:a or conversation:b', '{model:*} {conversation:a or conversation:b}'],
])('the search %s applies agent keywords to the whole trace', (q, expected) => {
  expect(buildAgentsQuery(q, false)).toBe(expected);
});
