/**
 * A deletion must find all matching traces, across any number of pages, including those that expire from the log
 * meanwhile.
 */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { SearchPageRequest } from '../../../src/service/searches.ts';
import { type DeletionSearchService, findTracesToDelete } from '../../../src/service/deletion/traces-to-delete.ts';

const freshness = { applied: asIndex(9), mode: 'cp', consistency: 'linearizable', gaps: [] } as const;
const condition = { query: parseQuery('user.id=4711'), time: { fromNs: 0n, toNs: 9n } };

/**
 * Mocks a search with two traces per page. Each of `traces` is the hex digit that its ID repeats. `files` is the number
 * of archive files that each successive check finds.
 */
function mockSearches(traces: readonly string[], files: readonly number[] = []) {
  const requests: Pick<SearchPageRequest, 'after' | 'archive'>[] = [];
  const remainingCounts = [...files];
  const searches: DeletionSearchService = {
    needsArchive: async () => (remainingCounts.shift() ?? 0) > 0,
    withContinuationView: () => Promise.reject(new Error('too few traces match for a set search')),
    readPage: async ({ after, archive }) => {
      requests.push({ after, ...(archive === undefined ? {} : { archive }) });
      const from = Number(after ?? 0);
      const pageTraces = traces.slice(from, from + 2).map((digit) => ({
        traceId: digit.repeat(32),
        ...{ startNs: 1n, durationNs: 1n, root: null, spans: 3, errors: 0, services: [], rankNs: 1n },
      }));
      const next = from + 2 < traces.length ? String(from + 2) : null;
      return {
        traces: pageTraces,
        end: { next, searchedToNs: 1n, isTruncated: false, gaps: [] },
        ...freshness,
      };
    },
  };
  return { requests, searches };
}

async function collectTraceIds(searches: DeletionSearchService, signal = new AbortController().signal) {
  const ids: string[] = [];
  for await (const { traceIds } of findTracesToDelete(searches, condition, signal)) ids.push(...traceIds);
  return ids.map((id) => id.charAt(0));
}

test('continues each page from the end of the previous one', async () => {
  const { searches, requests } = mockSearches(['a', 'b', 'c', 'd', 'e']);
  expect(await collectTraceIds(searches)).toEqual(['a', 'b', 'c', 'd', 'e']);
  expect(requests.map(({ after }) => after)).toEqual([null, '2', '4']);
});

test('repeats a page with the archive if entries have expired meanwhile', async () => {
  // `needsArchive` is called before the search, and after each page that did not include the archive.
  const { searches, requests } = mockSearches(['a', 'b', 'c', 'd'], [0, 0, 1]);
  expect(await collectTraceIds(searches)).toEqual(['a', 'b', 'c', 'd']);
  expect(requests.map(({ after, archive }) => [after, archive !== undefined])).toEqual([
    [null, false],
    ['2', false],
    ['2', true],
  ]);
});

test('stops searching when the client disconnects', async () => {
  const { searches, requests } = mockSearches(['a', 'b', 'c']);
  await expect(collectTraceIds(searches, AbortSignal.abort(new Error('the client has left')))).rejects.toThrow(
    'has left',
  );
  expect(requests).toEqual([]);
});
