/** Conditions that the UI generates must parse as intended, and completions must replace the right word. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { rankMatches, suggestionsByKind } from '../../ui/search-box/completion.ts';
import { getWordBeforeCaret } from '../../ui/search-box/query-syntax.ts';
import { conditionKinds } from '../../src/query/filter/condition-kinds.ts';
import { formatAttributeCondition, formatQueryValue } from '../../ui/search-box/query-syntax.ts';

const texts = fc.oneof(
  fc.string({ unit: 'grapheme', minLength: 1 }),
  fc.constantFrom('4711', 'true', '-5', '/cart/', 'GET /cart', '*', 'a*', 'or', 'error', 'status', 'say "hi"', 'a\nb'),
);

test('builds a condition that round-trips for any attribute', async () => {
  await fc.assert(
    fc.property(texts, texts, (key, value) => {
      const { traces } = parseQuery(formatAttributeCondition(key, value, true));
      expect(traces).toMatchObject({ spans: { kind: 'attribute', key, test: { kind: 'equals', text: value } } });
    }),
  );
});

test('builds a condition that round-trips for any service name', async () => {
  await fc.assert(
    fc.property(texts, (name) => {
      const { traces } = parseQuery(`service:${formatQueryValue(name)}`);
      expect(traces).toMatchObject({ spans: { kind: 'service', test: { kind: 'equals', text: name } } });
    }),
  );
});

test('quotes a numeric string, but not a number', () => {
  expect(formatAttributeCondition('http.status_code', '500', false)).toBe('http.status_code=500');
  expect(formatAttributeCondition('user.id', '500', true)).toBe('user.id="500"');
});

test.each([
  ['service:che', 11, { from: 0, text: 'service:che' }],
  ['error -ser', 10, { from: 7, text: 'ser' }],
  ['{service:cart} {err', 19, { from: 16, text: 'err' }],
  ['operation:"GET /c', 17, { from: 0, text: 'operation:"GET /c' }],
  ['operation:"GET /cart" serv', 26, { from: 22, text: 'serv' }],
  ['a="x" b="y" ', 12, { from: 12, text: '' }],
  ['error root', 5, { from: 0, text: 'error' }],
  ['error ', 6, { from: 6, text: '' }],
])('finds the word before the caret in %j', (query, caret, word) => {
  expect(getWordBeforeCaret(query, caret)).toEqual(word);
});

test('ranks prefix matches first', () => {
  expect(rankMatches(['recart', 'cart', 'shop', 'Cartel'], 'cart')).toEqual(['cart', 'Cartel', 'recart']);
});

test('has a suggestion entry for every kind of condition', () => {
  expect(Object.keys(suggestionsByKind)).toEqual(expect.arrayContaining(Object.keys(conditionKinds)));
});

test.each([
  ['trace_id', '4bf92f3577b34da6a3ce929d0e0e4736'],
  ['traceId', '4bf92f3577b34da6a3ce929d0e0e4736'],
  ['has_error', 'false'],
  ['event.name', 'login'],
  ['resource.id', 'a'],
  ['span.kind', 'server'],
  ['service_name', 'cart'],
  ['otel.status_code', 'ok'],
])('matches only the attribute %s, although its key is an alias', (key, value) => {
  const { traces } = parseQuery(formatAttributeCondition(key, value, true));
  expect(traces).toMatchObject({ spans: { kind: 'attribute', key } });
});
