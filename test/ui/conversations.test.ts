/** The list of conversations: traces put together, and what was used in each. */
import { expect, test } from 'vitest';
import type { FoundTurn } from '../../src/common/http-answers.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import {
  agentsQuery,
  conversationsOf,
  conversationsSentence,
  dearestIn,
  meantText,
} from '../../ui/views/usage/conversation-rows.ts';
import type { Row } from '../../ui/views/usage/rows.ts';
import { whenText } from '../../ui/views/usage/when.tsx';

const turn: FoundTurn = {
  ...{ agent: 'support', conversation: 'c-17', asked: 'Fine.', first: 'Where is it?', failed: null, tokens: 100 },
  cost: 0.5,
};
const trace = (traceId: string, changes: Partial<FoundTurn> = {}) => ({
  ...{ traceId, startNs: '1797908928407550000', turn: { ...turn, ...changes } },
});
const sum = (value: string, read: number, cost: number | null): Row => ({
  ...{ value, calls: 3, errors: 0, tookNs: 1, read, cached: 0, written: 0, cost, unpriced: 0, overTime: null },
});

test('traces with the same conversation are one row, with the first words and the last failure', () => {
  const failed = { name: 'pay_credit', error: 'card declined' };
  const rows = conversationsOf(
    [trace('d'), { traceId: 'c', startNs: '1' }, trace('b', { failed }), trace('a', { first: 'Hello' })],
    [],
  );
  expect(rows).toMatchObject([{ first: 'Hello', failed, turns: 3, tokens: 300, cost: 1.5, isPart: false }]);
  expect(rows[0]?.href).toBe('/ui/story?q=conversation:c-17');
});

test('a trace that names no conversation is one', () => {
  const unnamed = { conversation: null, cost: null };
  const rows = conversationsOf([trace('b', unnamed), trace('a', unnamed)], [sum('c-17', 900, 1)]);
  expect(rows.map(({ href }) => href)).toEqual(['b', 'a'].map((id) => `/ui/trace/${id}?view=conversation`));
  expect(rows[0]).toMatchObject({ turns: 1, tokens: 100, cost: null });
});

test('turns that are not in the list count, too', () => {
  expect(conversationsOf([trace('a')], [sum('c-17', 900, 4)])).toMatchObject([{ turns: null, tokens: 900, cost: 4 }]);
  // The list can be newer than the sums.
  expect(conversationsOf([trace('a')], [sum('c-17', 50, 4)])).toMatchObject([{ turns: 1, tokens: 100, cost: 0.5 }]);
});

test('the sentence says which ones there are, and how many had a failure', () => {
  const words = 'in the last hour';
  const rows = conversationsOf(
    [trace('b', { conversation: null, failed: { name: null, error: 'x' } }), trace('a')],
    [],
  );
  const said = (some: typeof rows) => conversationsSentence(some, { which: '', words });
  expect(said(rows)).toBe('2 conversations of AI agents in the last hour. 1 had a failure.');
  expect(said(rows.slice(0, 1))).toBe('1 conversation of AI agents in the last hour. It had a failure.');
  expect(said(rows.slice(1))).toBe('1 conversation of AI agents in the last hour. None had a failure.');
  expect(said([])).toBe('No conversations of AI agents in the last hour.');
  expect(conversationsSentence(rows, { which: 'newest', words })).toMatch(/^The newest 2 conversations of/);
});

test('queries that find them', () => {
  for (const q of ['', 'agent:support', 'a=1 or b=2', '{error} {root}', meantText('steel "burr" (x)')])
    for (const isFailed of [false, true]) expect(() => parseQuery(agentsQuery(q, isFailed))).not.toThrow();
  const dearest = dearestIn([sum('cheap', 9, 1), sum('a "b"', 1, 2), { ...sum('', 1, 9), value: null }]);
  expect(dearest).toBe('{conversation:"a \\"b\\"" or conversation:cheap}');
  expect(() => parseQuery(`${dearest} ${agentsQuery('', true)}`)).not.toThrow();
});

test('words are looked for in what was said, and conditions stay as they are', () => {
  for (const typed of ['steel burr', '"steel burr"']) expect(meantText(typed)).toBe('text:"steel burr"');
  expect(meantText('Where is "it"?')).toBe('text:"Where is \\"it\\"?"');
  for (const condition of ['', 'error', '-error', 'agent:support', 'order.id=4711', '{root}'])
    expect(meantText(condition)).toBe(condition);
});

test('times of other days have their date', () => {
  const ms = Date.UTC(2026, 11, 23, 20, 51, 7);
  expect([whenText(ms, 'utc', ms + 1), whenText(ms, 'utc', ms + 4 * 3_600_000)]).toEqual(['20:51:07', '12-23 20:51']);
});
