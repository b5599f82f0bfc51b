/** Tests how plain words in a query are turned into conditions, based on the stored values. */
import { expect, test } from 'vitest';
import {
  isPlainText,
  resolvePlainText,
  type ConditionLookup,
  suggestQueries,
} from '../../ui/search-box/query-correction.ts';

const stored: Readonly<Record<string, readonly string[]>> = {
  acme: ['owner=acme', 'tenant.id=acme'],
  'POST /trips': ['operation:"POST /trips"'],
  POST: ['http.request.method=POST'],
  trips: ['service:trips'],
  tri: ['service:trips'],
};
const lookUp: ConditionLookup = (text) =>
  Promise.resolve((stored[text] ?? []).map((condition) => ({ condition, isExact: text !== 'tri' })));

test.each([
  ['acme', ['owner=acme', 'tenant.id=acme']],
  ['tenant:acme POST /trips', ['tenant.id=acme operation:"POST /trips"']],
  ['error -trips POST >2s last:1h', ['error -service:trips http.request.method=POST >2s last:1h']],
  ['servce:trips', ['service:trips']],
  ['tool:acme text:"steel burr" version:2 to:db trips', ['tool:acme text:"steel burr" version:2 to:db service:trips']],
  ['error OR trips', ['error OR service:trips']],
  ['acme nobody', []],
  ['user.id:tri', []],
  ['(acme)', []],
])('suggests corrections for %s', async (query, expected) => {
  expect(await suggestQueries(query, lookUp)).toEqual(expected);
});

test.each([
  ['ORD-17755', '*=ORD-17755'],
  ['ada@example.com', '*="ada@example.com"'],
  ['Ada Lovelace', '*="Ada Lovelace"'],
  ['(555) 123-4567', '*="(555) 123-4567"'],
  ['(checkout error)', null],
  ['()', null],
  ['"order:17"', '*="order:17"'],
  ['urn:order:17', '*="urn:order:17"'],
  ['00f067aa0ba902b7', '*=00f067aa0ba902b7 or span_id:00f067aa0ba902b7'],
  ['checkout', 'service:checkout'],
  ['servce:checkout', null],
  ['checkout error', null],
  ['duration>2', null],
])('resolves the text %s to %s', async (text, expected) => {
  // A value that merely contains the text must not replace it.
  const lookup = async (word: string) => [{ condition: 'service:checkout', isExact: word === 'checkout' }];
  expect(isPlainText(text) ? await resolvePlainText(text, lookup) : null).toBe(expected);
});
