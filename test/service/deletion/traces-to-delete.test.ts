/** A deletion finds all traces that match, however many pages that takes, and also those that leave the log meanwhile. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { Searches, SearchRequest } from '../../../src/service/searches.ts';
import { findTracesToDelete } from '../../../src/service/deletion/traces-to-delete.ts';

const freshness = { applied: asIndex(9), mode: 'cp', consistency: 'linearizable', undrainedMembers: [] } as const;
const wanted = { query: parseQuery('user.id=4711'), time: { fromNs: 0n, toNs: 9n } };

/** Searches with two traces on each page. `files`: how many files of the archive are needed before each step. */
function searchesWith(traces: readonly string[], files: readonly number[] = []) {
  const asked: Pick<SearchRequest, 'after' | 'archive'>[] = [];
  const filesLeft = [...files];
  const searches: Pick<Searches, 'page' | 'estimateArchiveSearch'> = {
    estimateArchiveSearch: async () => ({ hasArchive: true, files: filesLeft.shift() ?? 0, bytes: 0 }),
    page: async ({ after, archive }) => {
      asked.push({ after, ...(archive === undefined ? {} : { archive }) });
      const from = Number(after ?? 0);
      const found = traces.slice(from, from + 2).map((traceId) => ({
        ...{ traceId, startNs: 1n, durationNs: 1n, root: null, spans: 3, errors: 0, services: [], rankNs: 1n },
      }));
      const next = from + 2 < traces.length ? String(from + 2) : null;
      return { traces: found, end: { next, searchedToNs: 1n, isTruncated: false, hasExpired: false }, ...freshness };
    },
  };
  return { asked, searches };
}

async function idsOf(
  searches: Pick<Searches, 'page' | 'estimateArchiveSearch'>,
  signal = new AbortController().signal,
) {
  const ids: string[] = [];
  for await (const { traceIds } of findTracesToDelete(searches, wanted, signal)) ids.push(...traceIds);
  return ids;
}

test('each page goes on where the one before ended', async () => {
  const { searches, asked } = searchesWith(['a', 'b', 'c', 'd', 'e']);
  expect(await idsOf(searches)).toEqual(['a', 'b', 'c', 'd', 'e']);
  expect(asked.map(({ after }) => after)).toEqual([null, '2', '4']);
});

test('a page is searched again with the archive if entries have expired meanwhile', async () => {
  // Asked before the search, and after each page without the archive.
  const { searches, asked } = searchesWith(['a', 'b', 'c', 'd'], [0, 0, 1]);
  expect(await idsOf(searches)).toEqual(['a', 'b', 'c', 'd']);
  expect(asked.map(({ after, archive }) => [after, archive !== undefined])).toEqual([
    [null, false],
    ['2', false],
    ['2', true],
  ]);
});

test('the search ends with its client', async () => {
  const { searches, asked } = searchesWith(['a', 'b', 'c']);
  await expect(idsOf(searches, AbortSignal.abort(new Error('the client has left')))).rejects.toThrow('has left');
  expect(asked).toEqual([]);
});
