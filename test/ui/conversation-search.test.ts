/** Tests that a search selects conversations without changing them, and that it finds the matching text. */
import { expect, test } from 'vitest';
import type { RankedTrace, TurnOverview } from '../../src/common/api-types.ts';
import type { TurnStep } from '../../src/otlp/agents/turn.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { buildAgentsQuery, groupConversations } from '../../ui/views/usage/conversation-rows.ts';
import {
  type ConversationSearches,
  fetchConversations,
  type TraceSearch,
} from '../../ui/views/usage/fetch-conversations.ts';
import { findExcerpt, parseSearchTerms } from '../../ui/views/usage/match-excerpts.ts';

const createTrace = (start: number, conversation: string | null, turn: Partial<TurnOverview> = {}): RankedTrace => ({
  ...{ traceId: `t${start}`, startNs: `${start}`, rankNs: `${start}`, durationNs: '1' },
  ...{ root: null, spans: 1, errors: 0, services: [] },
  turn: { agent: 'support', conversation, asked: '', first: 'Hi', failed: null, tokens: 10, cost: 1, ...turn },
});

/** Newest first. `asked` is the user's prompt. The failure and the word `money` are in different turns. */
const traces = [
  createTrace(6, 'a'),
  createTrace(5, 'b', { asked: 'money' }),
  createTrace(4, null, { asked: 'money' }),
  createTrace(3, 'a', { asked: 'money' }),
  createTrace(2, 'c'),
  createTrace(1, 'a', { first: 'Hello', failed: { name: 'pay', error: 'declined' } }),
];

const createSearch =
  (pageSize: number, from = 0): TraceSearch =>
  async (q, cursor) => {
    parseQuery(q);
    const matches = traces.filter(({ startNs, turn }) => {
      if (Number(startNs) < from) return false;
      if (q.includes('conversation:')) return q.includes(`conversation:${turn?.conversation}`);
      if (q.includes('text:')) return turn?.asked === 'money';
      return !q.includes('error') || turn?.failed !== null;
    });
    const end = Number(cursor) + pageSize;
    return {
      traces: matches.slice(Number(cursor), end),
      next: end < matches.length ? `${end}` : null,
      searchedTo: null,
    };
  };
const createSearches = (pageSize: number, from = 0): ConversationSearches => ({
  inPeriod: createSearch(pageSize, from),
  allTime: createSearch(pageSize),
});
const allRows = groupConversations(traces, []);

// A trace without a conversation is keyed by a space followed by its ID.
test.each([
  ['a text search', buildAgentsQuery('text:money', false), createSearches(200), ['a', 'b', ' t4']],
  ['the failure filter', buildAgentsQuery('', true), createSearches(200), ['a']],
  ['a page boundary', buildAgentsQuery('', false), createSearches(2), ['a', 'b']],
  ['the start of the period', buildAgentsQuery('', false), createSearches(200, 5), ['a', 'b']],
])('%s does not change the summary row of a conversation', async (_, q, searches, keys) => {
  const loaded = await fetchConversations(q, null, searches, () => undefined);
  expect(groupConversations(loaded.traces, [])).toEqual(allRows.filter(({ key }) => keys.includes(key)));
  expect(loaded.isIncomplete).toBe(false);
});

test('counts each turn once across pages, and remembers which turns matched', async () => {
  const q = buildAgentsQuery('text:money', false);
  const searches = createSearches(2);
  const firstPage = await fetchConversations(q, null, searches, () => undefined);
  const loaded = await fetchConversations(q, firstPage, searches, () => undefined);
  expect(groupConversations(loaded.traces, [])).toEqual(allRows.slice(0, 3));
  expect([...loaded.matchingIds]).toEqual(['t5', 't4', 't3']);
});

test('reports that turns may be missing if the search for them does not finish', async () => {
  const search: TraceSearch = async () => ({ traces: traces.slice(0, 1), next: 'more', searchedTo: '5' });
  expect(
    await fetchConversations('{text:money}', null, { inPeriod: search, allTime: search }, () => undefined),
  ).toMatchObject({ isIncomplete: true });
});

test.each([
  ['text:money', [{ text: 'money', role: null }]],
  [String.raw`{agent:a text:"say \"hi\""}`, [{ text: 'say "hi"', role: null }]],
  ['(said.user:refund)', [{ text: 'refund', role: 'user' }]],
  ['-text:money context:x note="a text:b"', []],
])('extracts the search terms of %s', (q, terms) => {
  expect(parseSearchTerms(q)).toEqual(terms);
});

test('returns an excerpt and its source for the first match in a message, tool result or error', () => {
  const createMessage = (role: string, text: string) => ({ role, parts: [{ kind: 'text', text }] });
  const steps = [
    {
      said: [createMessage('user', `${'x'.repeat(99)} my money back`), createMessage('assistant', 'No money.')],
      tool: null,
      error: null,
    },
    { said: [], tool: { name: 'pay', id: null, args: null, result: '{"voucher":1}' }, error: 'card declined' },
  ] as unknown as TurnStep[];
  const find = (q: string) => findExcerpt(steps, parseSearchTerms(q));
  expect(find('text:money')).toEqual({
    source: 'User',
    before: `…${'x'.repeat(26)} my `,
    match: 'money',
    after: ' back',
  });
  expect(['said.assistant:money', 'text:voucher', 'text:declined'].map((q) => find(q)?.source)).toEqual([
    'Assistant',
    'pay',
    'Error',
  ]);
  expect(find('text:Money')).toBeNull();
});
