/** Searches through a node of a cluster: their pages, and what they give back. */
import { beforeAll, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { crc32 } from '../../src/platform/digest.ts';
import { formatQuery } from '../../src/query/language/format-query.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import type { SearchRequest } from '../../src/service/searches.ts';
import { readyStage, type Stage } from './store-cluster.ts';

let stage: Stage;
beforeAll(async () => {
  stage = await readyStage(0);
  await stage.cluster.write(stage.leader, [1, 2, 3]);
});

const request = (changes: Partial<SearchRequest> = {}): SearchRequest => ({
  query: parseQuery(''),
  time: { fromNs: 0n, toNs: 1n << 63n },
  limit: 2,
  after: null,
  workMs: 1_000,
  ...changes,
});

test('a page goes on where another node ended', async () => {
  const { cluster, followers } = stage;
  const [one, other] = followers.map(({ opened }) => opened.searches);
  const first = await cluster.scheduler.complete(one?.page(request(), null) ?? Promise.reject(new Error('no node')));
  const { next } = first.end;
  const second = await cluster.scheduler.complete(
    other?.page(request({ after: next }), null) ?? Promise.reject(new Error('no node')),
  );
  expect([first, second].map(({ traces }) => traces.map(({ traceId }) => Number(traceId)))).toEqual([[1, 2], [3]]);
  expect(second.end.next).toBeNull();
});

test('a search that nobody reads gives its turn back', async () => {
  const { cluster, leader } = stage;
  const { searches } = leader.opened;
  for (let left = limits.searchesAtOnce + 1; left > 0; left -= 1) {
    const { results } = await cluster.scheduler.complete(searches.stream(request(), null));
    await cluster.scheduler.complete(
      results.return({ next: null, searchedToNs: null, isTruncated: true, hasExpired: false }),
    );
  }
  const { results } = await cluster.scheduler.complete(searches.stream(request({ limit: 9 }), null));
  const traces: number[] = [];
  for (;;) {
    const step = await cluster.scheduler.complete(results.next());
    if (step.done === true) break;
    traces.push(Number(step.value.traceId));
  }
  expect(traces).toEqual([1, 2, 3]);
});

test.each(['1'.repeat(60), '1.'.repeat(60), '..'])('a token with the wrong end %s is refused at once', (end) => {
  const after = Buffer.from(`1 1 1 1 1 1  1 ${end}x`).toString('base64url');
  expect(() => stage.leader.opened.searches.page(request({ after }), null)).toThrow('after is not the start of a page');
});

test('a token that names a group which the query does not have is refused at once', () => {
  const query = parseQuery('{error} {root}');
  const hash = crc32(Buffer.from(formatQuery(query)));
  const after = Buffer.from(`1 ${hash} 1 0 1 1  1 9`).toString('base64url');
  expect(() => stage.leader.opened.searches.page(request({ query, after }), null)).toThrow(
    'after is not the start of a page',
  );
});
