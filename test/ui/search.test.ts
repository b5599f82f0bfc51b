/** What the page Traces does while a node is gone, and while nothing is there yet. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { Cluster } from '../../ui/cluster-status.ts';
import { getPeerLinks } from '../../ui/shared/peer-links.tsx';
import { hasRecovered } from '../../ui/shared/error-message.tsx';
import { retrySearch, search, searchFurther, startSearch, type Wanted } from '../../ui/views/traces/search.ts';
import { lookAgainMs } from '../../ui/views/traces/use-search.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

const wanted: Wanted = { q: '', from: null, to: null, over: null, upTo: null, order: 'newest', columns: '' };
/** What the node has; null: it is gone. */
let pages: Readonly<Record<string, readonly object[]>> | null = {};

beforeEach(() => {
  vi.stubGlobal('fetch', async (path: string) => {
    if (pages === null) throw new TypeError('Failed to fetch');
    const after = new URL(path, 'http://node').searchParams.get('after') ?? '';
    return new Response((pages[after] ?? []).map((line) => `${JSON.stringify(line)}\n`).join(''));
  });
});
afterEach(() => vi.unstubAllGlobals());

const ids = (): readonly string[] | undefined => search.value?.traces.map(({ traceId }) => traceId);
const asked = (): Promise<void> =>
  vi.waitFor(() => expect(search.value?.isAsking).toBe(false), { timeout: hangTimeoutMs });
const end = { searchedTo: null, next: null };

test('a list stays while its node is gone, and goes on when it is back', async () => {
  pages = { '': [{ traceId: 'a' }, { ...end, next: 'more' }], more: [{ traceId: 'b' }, end] };
  startSearch(wanted);
  await asked();
  expect(ids()).toEqual(['a']);
  const there = pages;
  pages = null;
  for (const ask of [() => startSearch(wanted), searchFurther]) {
    ask();
    await asked();
    expect([ids(), search.value?.error]).toMatchObject([['a'], { code: 'no-answer' }]);
  }
  pages = there;
  retrySearch();
  await asked();
  expect([ids(), search.value?.error]).toEqual([['a', 'b'], null]);
});

test('an empty page looks again, and more seldom if that is much work', async () => {
  pages = { '': [end] };
  startSearch({ ...wanted, q: 'service:new' });
  expect(search.value && lookAgainMs(search.value)).toBeNull();
  await asked();
  const empty = search.value;
  if (empty === null) throw new Error('there was a search');
  expect(lookAgainMs(empty)).toBe(2_000);
  expect(lookAgainMs({ ...empty, tookMs: 4_000 })).toBe(80_000);
  // Nothing new can come.
  expect(lookAgainMs({ ...empty, wanted: { ...wanted, to: '1' } })).toBeNull();
  pages = { '': [{ traceId: 'first' }, end] };
  startSearch(empty.wanted);
  await asked();
  expect(ids()).toEqual(['first']);
  expect(search.value && lookAgainMs(search.value)).toBeNull();
});

test('an error ends with its reason', () => {
  const [led, unled] = [
    { ready: true, leader: 'n2' },
    { ready: false, leader: null },
  ];
  expect(['no-answer', 'unavailable', 'bad-request'].map((code) => hasRecovered(code, led))).toEqual([
    true,
    true,
    false,
  ]);
  expect(['no-answer', 'unavailable'].map((code) => hasRecovered(code, unled))).toEqual([true, false]);
});

test('other nodes have the same page', () => {
  const member = (id: string, connected = true) => ({ id, http: `http://${id}:4318`, connected });
  const known = { id: 'n1', members: [member('n1'), member('n2'), member('n3', false)] } as unknown as Cluster;
  expect(getPeerLinks(known, { path: '/ui/', parameters: { q: 'error' } })).toEqual([
    { node: 'n2', url: 'http://n2:4318/ui/?q=error' },
  ]);
});
