/** Searches through the nodes of a cluster: pagination, page tokens and permits. */
import { beforeAll, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { crc32 } from '../../src/platform/digest.ts';
import { formatQuery } from '../../src/query/language/format-query.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import type { SearchPageRequest } from '../../src/service/searches.ts';
import { startReadyCluster, type ClusterFixture } from './store-cluster.ts';

let fixture: ClusterFixture;
beforeAll(async () => {
  fixture = await startReadyCluster(0);
  await fixture.cluster.write(fixture.leader, [1, 2, 3]);
});

const createRequest = (overrides: Partial<SearchPageRequest> = {}): SearchPageRequest => ({
  query: parseQuery(''),
  time: { fromNs: 0n, toNs: 1n << 63n },
  limit: 2,
  after: null,
  timeBudgetMs: 1_000,
  ...overrides,
});

test('continues on one node from a page token issued by another', async () => {
  const { cluster, followers } = fixture;
  const [firstNode, secondNode] = followers.map(({ runningStore }) => runningStore.searches);
  const first = await cluster.scheduler.complete(
    firstNode?.readPage(createRequest(), null) ?? Promise.reject(new Error('no node')),
  );
  const { next } = first.end;
  const second = await cluster.scheduler.complete(
    secondNode?.readPage(createRequest({ after: next }), null) ?? Promise.reject(new Error('no node')),
  );
  expect([first, second].map(({ traces }) => traces.map(({ traceId }) => Number(traceId)))).toEqual([[1, 2], [3]]);
  expect(second.end.next).toBeNull();
});

test('releases the permit of a search whose results are abandoned', async () => {
  const { cluster, leader } = fixture;
  const { searches } = leader.runningStore;
  for (let remaining = limits.searchesAtOnce + 1; remaining > 0; remaining -= 1) {
    const { results } = await cluster.scheduler.complete(searches.streamPage(createRequest(), null));
    await cluster.scheduler.complete(results.return({ next: null, searchedToNs: null, isTruncated: true, gaps: [] }));
  }
  const { results } = await cluster.scheduler.complete(searches.streamPage(createRequest({ limit: 9 }), null));
  const traces: number[] = [];
  for (;;) {
    const step = await cluster.scheduler.complete(results.next());
    if (step.done === true) break;
    traces.push(Number(step.value.traceId));
  }
  expect(traces).toEqual([1, 2, 3]);
});

test.each(['1'.repeat(60), '1.'.repeat(60), '..'])(
  'immediately rejects a token with the malformed suffix %s',
  (end) => {
    const after = Buffer.from(`1 1 1 1 1 1  1 ${end}x`).toString('base64url');
    expect(() => fixture.leader.runningStore.searches.readPage(createRequest({ after }), null)).toThrow(
      'invalid `after` cursor',
    );
  },
);

test('immediately rejects a token that refers to an operand that the query does not have', () => {
  const query = parseQuery('{error} {root}');
  const hash = crc32(Buffer.from(formatQuery(query)));
  // The last field is the operand's index. See `encodePageToken` for the other fields.
  const after = Buffer.from(`1 ${hash} 1 0 1 1  1 9`).toString('base64url');
  expect(() => fixture.leader.runningStore.searches.readPage(createRequest({ query, after }), null)).toThrow(
    'invalid `after` cursor',
  );
});
