/** Tests the traces view's search while the node is down, and while there are no results yet. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { setDefaultParameters } from '../../ui/api.ts';
import type { ClusterInfo } from '../../ui/cluster-status.ts';
import { getPeerLinks } from '../../ui/shared/peer-links.tsx';
import { hasRecovered } from '../../ui/shared/error-message.tsx';
import {
  ensureSearch,
  retrySearch,
  currentSearch,
  isStoreEmpty,
  loadNextPage,
  startSearch,
  type SearchCriteria,
} from '../../ui/views/traces/search.ts';
import { getSearchPollMs } from '../../ui/views/traces/use-search.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

const baseQuery: SearchCriteria = { q: '', from: null, to: null, over: null, upTo: null, order: 'newest', columns: '' };
/** The mock node's pages, by cursor. Null while the node is down. */
let pages: Readonly<Record<string, readonly object[]>> | null = {};

beforeEach(() => {
  vi.stubGlobal('fetch', async (path: string) => {
    if (pages === null) throw new TypeError('Failed to fetch');
    const after = new URL(path, 'http://node').searchParams.get('after') ?? '';
    return new Response((pages[after] ?? []).map((line) => `${JSON.stringify(line)}\n`).join(''));
  });
});
afterEach(() => vi.unstubAllGlobals());

const getTraceIds = (): readonly string[] | undefined => currentSearch.value?.traces.map(({ traceId }) => traceId);
const waitForSearch = (): Promise<void> =>
  vi.waitFor(() => expect(currentSearch.value?.isLoading).toBe(false), { timeout: hangTimeoutMs });
const lastPage = { searchedTo: null, next: null };

test('keeps the list while the node is down, and resumes when it is back', async () => {
  pages = { '': [{ traceId: 'a' }, { ...lastPage, next: 'more' }], more: [{ traceId: 'b' }, lastPage] };
  startSearch(baseQuery);
  await waitForSearch();
  expect(getTraceIds()).toEqual(['a']);
  const savedPages = pages;
  pages = null;
  for (const action of [() => startSearch(baseQuery), loadNextPage]) {
    action();
    await waitForSearch();
    expect([getTraceIds(), currentSearch.value?.error]).toMatchObject([['a'], { code: 'no-answer' }]);
  }
  pages = savedPages;
  retrySearch();
  await waitForSearch();
  expect([getTraceIds(), currentSearch.value?.error]).toEqual([['a', 'b'], null]);
});

test('polls an empty result again, less often if the search was slow', async () => {
  pages = { '': [lastPage] };
  startSearch({ ...baseQuery, q: 'service:new' });
  expect(currentSearch.value && getSearchPollMs(currentSearch.value)).toBeNull();
  await waitForSearch();
  const empty = currentSearch.value;
  if (empty === null) throw new Error('expected a current search');
  expect(getSearchPollMs(empty)).toBe(2_000);
  expect(getSearchPollMs({ ...empty, elapsedMs: 4_000 })).toBe(80_000);
  // A range with a fixed end is not polled.
  expect(getSearchPollMs({ ...empty, criteria: { ...baseQuery, to: '1' } })).toBeNull();
  pages = { '': [{ traceId: 'first' }, lastPage] };
  startSearch(empty.criteria);
  await waitForSearch();
  expect(getTraceIds()).toEqual(['first']);
  expect(currentSearch.value && getSearchPollMs(currentSearch.value)).toBeNull();
});

test.each([
  ['reuses the list if nothing has changed', () => undefined, ['old'], ['old']],
  ['discards the list when stale reads are disabled', () => setDefaultParameters(() => ({})), [], ['new']],
])('%s', async (_, change, idsWhileLoading, ids) => {
  setDefaultParameters(() => ({ consistency: 'stale' }));
  pages = { '': [{ traceId: 'old' }, lastPage] };
  startSearch(baseQuery);
  await waitForSearch();
  pages = { '': [{ traceId: 'new' }, lastPage] };
  change();
  ensureSearch(baseQuery);
  expect(getTraceIds()).toEqual(idsWhileLoading);
  await waitForSearch();
  expect(getTraceIds()).toEqual(ids);
});

test.each([
  ['as many pages as it had', { traceCount: 2, rowId: null }, ['a', 'b']],
  ['further pages until it finds the selected row', { traceCount: 1, rowId: 'c-span' }, ['a', 'b', 'c']],
])('restores a list with %s', async (_, position, ids) => {
  const toPage = (traceId: string, next: string | null): object[] => [{ traceId }, { ...lastPage, next }];
  pages = { '': toPage('a', 'b'), b: toPage('b', 'c'), c: toPage('c', 'd'), d: toPage('d', null) };
  const start = { atMs: 1_000 + position.traceCount, scrolledRows: null, ...position };
  ensureSearch(baseQuery, start);
  await waitForSearch();
  expect(getTraceIds()).toEqual(ids);
  // The rows of a position are reused however old they are, but never shown as the current ones.
  pages = { '': toPage('new', null) };
  ensureSearch(baseQuery, start);
  expect(currentSearch.value?.isLoading).toBe(false);
  ensureSearch(baseQuery);
  await waitForSearch();
  expect(getTraceIds()).toEqual(['new']);
});

test('considers an error resolved once its cause is gone', () => {
  const [withLeader, withoutLeader] = [
    { ready: true, leader: 'n2' },
    { ready: false, leader: null },
  ];
  expect(['no-answer', 'unavailable', 'bad-request'].map((code) => hasRecovered(code, withLeader))).toEqual([
    true,
    true,
    false,
  ]);
  expect(['no-answer', 'unavailable'].map((code) => hasRecovered(code, withoutLeader))).toEqual([true, false]);
});

test('links to the same page on the other connected nodes', () => {
  const createMember = (id: string, connected = true) => ({ id, http: `http://${id}:4318`, connected });
  const status = {
    id: 'n1',
    members: [createMember('n1'), createMember('n2'), createMember('n3', false)],
  } as unknown as ClusterInfo;
  expect(getPeerLinks(status, { path: '/ui/', parameters: { q: 'error' } })).toEqual([
    { node: 'n2', url: 'http://n2:4318/ui/?q=error' },
  ]);
});

test.each([
  [{}, lastPage, true],
  [{}, { ...lastPage, gaps: ['expired'] }, false],
  [{}, { ...lastPage, truncated: true }, false],
  [{ q: 'error' }, lastPage, false],
  [{ order: 'oldest' as const }, lastPage, true],
  [{ order: 'longest' as const }, { ...lastPage, gaps: ['expired; archived=true'] }, false],
])('an empty search for %j that ends with %j proves that there are no spans: %s', async (changes, trailer, isEmpty) => {
  pages = { '': [trailer] };
  startSearch({ ...baseQuery, ...changes });
  await waitForSearch();
  expect(currentSearch.value && isStoreEmpty(currentSearch.value)).toBe(isEmpty);
});
