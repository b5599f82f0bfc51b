import { expect, test } from 'vitest';
import { getClientCacheKey } from '../../../src/gateway/federation/fan-out.ts';

const createKey = (authorization: string, isPartialAllowed: boolean): string =>
  getClientCacheKey({
    headers: { authorization },
    permitOwner: undefined,
    isPartialAllowed,
    missingCells: new Set(),
    hasSentHeaders: false,
    signal: new AbortController().signal,
  });

test('requests share cached results only if they have the same credentials and the same tolerance for missing cells', () => {
  expect(createKey('a', false)).toBe(createKey('a', false));
  expect(new Set([createKey('a', false), createKey('a', true), createKey('b', false)]).size).toBe(3);
});
