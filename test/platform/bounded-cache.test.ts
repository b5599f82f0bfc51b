import { expect, test } from 'vitest';
import { BoundedCache } from '../../src/platform/bounded-cache.ts';

type Cache = BoundedCache<string, number>;

const listKeys = (cache: Cache): string => ['a', 'b', 'c', 'd'].filter((key) => cache.has(key)).join('');

test.for<[string, (cache: Cache) => unknown, string]>([
  ['get', (cache) => cache.get('a'), 'ac'],
  ['getOrCreate', (cache) => cache.getOrCreate('a', () => 0), 'ac'],
  ['set', (cache) => cache.set('a', 0), 'ac'],
  ['peek', (cache) => cache.peek('a'), 'bc'],
  ['has', (cache) => cache.has('a'), 'bc'],
])('evicts the least recently used entry after %s', ([, access, remaining]) => {
  const cache: Cache = new BoundedCache(2);
  cache.set('a', 1);
  cache.set('b', 2);
  access(cache);
  cache.set('c', 3);
  expect(listKeys(cache)).toBe(remaining);
});

test('getOrCreate creates a value only on a miss', () => {
  const cache: Cache = new BoundedCache(2);
  expect([cache.getOrCreate('a', () => 1), cache.getOrCreate('a', () => 2)]).toEqual([1, 1]);
});

test('evicts by weight, but keeps a new entry that exceeds the capacity', () => {
  const cache: Cache = new BoundedCache(10);
  for (const key of ['a', 'b', 'c']) cache.set(key, 0, 4);
  expect(listKeys(cache)).toBe('bc');
  cache.set('d', 0, 11);
  expect(listKeys(cache)).toBe('d');
});

test('replacing, deleting and clearing entries frees their weight', () => {
  const cache: Cache = new BoundedCache(10);
  cache.set('a', 0, 9);
  cache.clear();
  cache.set('b', 0, 9);
  cache.delete('b');
  cache.set('c', 0, 9);
  cache.set('c', 0, 5);
  cache.set('d', 0, 5);
  expect(listKeys(cache)).toBe('cd');
});
