/**
 * A paginated search in ap mode covers the blocks that existed at its first page, even if they have since moved from
 * the local log to the Raft log (rule S3 in docs/protocol.md). A suffix of the page token, after `=`, records the end
 * of the local log.
 */
import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { SearchPageRequest } from '../../../src/service/searches.ts';
import { FakeArchive } from '../../archive/fake-archive.ts';
import { MemoryWorker } from '../../archive/memory-worker.ts';
import { encodeTestExport, makeTraceId } from '../../store/export-fixtures.ts';
import { restartNode, startPackingCluster, waitUntilPacked } from '../packing-cluster.ts';
import type { ClusterNode, StoreCluster } from '../store-cluster.ts';

const request: SearchPageRequest = {
  query: parseQuery(''),
  time: { fromNs: 0n, toNs: 1n << 63n },
  limit: 1,
  after: null,
  timeBudgetMs: 1_000,
};

/** Starts a cluster in ap mode. Traces 1 and 9 are in the Raft log, and n1 is cut off from its peers. */
async function startCluster(): Promise<StoreCluster> {
  const archive = { location: 'memory', settings: { everyMs: 3_600_000, keep: [] }, worker: new MemoryWorker() };
  const cluster = await startPackingCluster({ archive }, (node) => {
    node.mode = 'ap';
    node.archiveReader = new FakeArchive([]);
  });
  const [n1, ...peers] = cluster.nodes;
  await writeSpan(cluster, n1, 1, 10);
  await writeSpan(cluster, n1, 9, 90);
  await replicate(cluster);
  for (const { id } of peers) {
    cluster.network.cut(n1.id, id);
    cluster.network.cut(id, n1.id);
  }
  return cluster;
}

async function writeSpan(
  cluster: StoreCluster,
  node: ClusterNode,
  trace: number,
  startNs: number,
  tenant?: string,
): Promise<void> {
  const span = { trace, resource: 'r', scope: 's', text: `at ${startNs}`, startNs, endNs: startNs + 1 };
  await cluster.scheduler.complete(node.runningStore.write(encodeTestExport([span]), { tenant }));
}

async function replicate(cluster: StoreCluster): Promise<void> {
  cluster.network.heal();
  await cluster.runUntil(() => cluster.nodes.every((node) => node.runningStore.cluster.unreplicated.blocks === 0));
  await cluster.waitUntilCaughtUp();
}

describe.each<[string, Partial<SearchPageRequest>]>([
  ['the log', {}],
  ['the log and the archive', { archive: new AbortController().signal }],
])('a search of %s', (_, options) => {
  const readPage = (cluster: StoreCluster, node: ClusterNode, after: string | null) =>
    cluster.scheduler.complete(
      node.runningStore
        .getScopedReadApi({ services: null, tenants: new Set(['default']) })
        .searches.readPage({ ...request, ...options, after }, null),
    );

  /** Returns the token that follows the first page, which holds trace 9. */
  async function readFirstPage(cluster: StoreCluster): Promise<string> {
    const { traces, end } = await readPage(cluster, cluster.nodes[0], null);
    expect(traces.map(({ traceId }) => Number(traceId))).toEqual([9]);
    return end.next ?? expect.unreachable();
  }

  /** Returns the remaining results as `trace: span count`. */
  async function readRemainingPages(cluster: StoreCluster, node: ClusterNode, token: string): Promise<string[]> {
    const results: string[] = [];
    for (let after: string | null = token; after !== null && results.length < 10;) {
      const { traces, end } = await readPage(cluster, node, after);
      results.push(...traces.map(({ traceId, spans }) => `${Number(traceId)}: ${spans}`));
      after = end.next;
    }
    return results;
  }

  /**
   * If a search included these spans, trace 1 would rank first, trace 2 would grow, and traces 4 and 5 would appear.
   */
  async function writeLaterSpans(cluster: StoreCluster): Promise<void> {
    const [n1, n2] = cluster.nodes;
    await writeSpan(cluster, n1, 1, 100);
    await writeSpan(cluster, n1, 2, 15);
    await writeSpan(cluster, n1, 4, 24);
    await writeSpan(cluster, n2, 5, 25);
  }

  async function replicateAndPack(cluster: StoreCluster): Promise<void> {
    await replicate(cluster);
    await waitUntilPacked(cluster, ...cluster.nodes);
    // The local logs are trimmed every 5 s.
    await cluster.runFor(12_000);
  }

  test.each<[string, 0 | 1, (cluster: StoreCluster) => Promise<void>]>([
    ['still unreplicated', 0, async () => undefined],
    ['replicated', 0, replicate],
    ['replicated, on another node', 1, replicate],
    ['arriving, on another node', 1, async ({ network }) => network.heal()],
    ['packed and trimmed from the local log', 0, replicateAndPack],
    [
      'packed, after a restart',
      0,
      (cluster) => replicateAndPack(cluster).then(() => restartNode(cluster, cluster.nodes[0])),
    ],
  ])('continues with the same local blocks when they are %s', async (_name, nodeIndex, betweenPages) => {
    const cluster = await startCluster();
    await writeSpan(cluster, cluster.nodes[0], 2, 20);
    await writeSpan(cluster, cluster.nodes[0], 3, 30);
    const token = await readFirstPage(cluster);
    await writeLaterSpans(cluster);
    await betweenPages(cluster);
    expect(await readRemainingPages(cluster, cluster.nodes[nodeIndex], token)).toEqual(['3: 1', '2: 1', '1: 1']);
  });

  test.each([0, 1] as const)(
    'ignores the local log of node %i if the first page had no local blocks',
    async (index) => {
      const cluster = await startCluster();
      const token = await readFirstPage(cluster);
      await writeLaterSpans(cluster);
      expect(await readRemainingPages(cluster, cluster.nodes[index], token)).toEqual(['1: 1']);
    },
  );

  test.each([0, 1] as const)('continues on node %i with the local blocks of an earlier incarnation', async (index) => {
    const cluster = await startCluster();
    const [n1, ...peers] = cluster.nodes;
    const text = createHash('shake256', { outputLength: 8_192 }).digest('hex');
    const span = { trace: 2, resource: 'r', scope: 's', text, startNs: 20, endNs: 21 };
    await cluster.scheduler.complete(n1.runningStore.write(encodeTestExport([span])));
    n1.crash();
    n1.disk.slotFiles.delete('hard-state');
    await cluster.start(n1);
    cluster.network.heal();
    // The node can rejoin, but cannot replicate its large block before the first page.
    for (const { id } of peers) cluster.network.cut(n1.id, id, 'large');
    await cluster.runUntil(() => n1.runningStore.ready);
    const token = await readFirstPage(cluster);
    expect(token).toMatch(/=[\da-f]{16}\./);
    await replicateAndPack(cluster);
    expect(await readRemainingPages(cluster, cluster.nodes[index], token)).toEqual(['2: 1', '1: 1']);
  });

  test('omits a trace of the local blocks that is deleted between two pages', async () => {
    const cluster = await startCluster();
    const [n1] = cluster.nodes;
    await writeSpan(cluster, n1, 2, 20);
    await writeSpan(cluster, n1, 3, 30);
    const token = await readFirstPage(cluster);
    await replicate(cluster);
    const deletion = { traceIds: makeTraceId(3), spans: 1, ticket: null, by: null };
    await cluster.scheduler.complete(n1.runningStore.deletions.deleteTraces(deletion));
    expect(await readRemainingPages(cluster, n1, token), 'before the purge').toEqual(['2: 1', '1: 1']);
    await replicateAndPack(cluster);
    expect(await readRemainingPages(cluster, n1, token), 'after the purge').toEqual(['2: 1', '1: 1']);
  });

  test("omits another tenant's spans in the local blocks", async () => {
    const cluster = await startCluster();
    const [n1] = cluster.nodes;
    await writeSpan(cluster, n1, 2, 20);
    await writeSpan(cluster, n1, 2, 21, 'other');
    await writeSpan(cluster, n1, 3, 30, 'other');
    const token = await readFirstPage(cluster);
    expect(await readRemainingPages(cluster, n1, token), 'unreplicated').toEqual(['2: 1', '1: 1']);
    await replicate(cluster);
    expect(await readRemainingPages(cluster, n1, token), 'replicated').toEqual(['2: 1', '1: 1']);
  });

  test('covers the current local log if the token has no suffix, as versions before 1.0 did', async () => {
    const cluster = await startCluster();
    const [n1] = cluster.nodes;
    await writeSpan(cluster, n1, 2, 20);
    await writeSpan(cluster, n1, 3, 30);
    const oldToken = (await readFirstPage(cluster)).replace(/=.*/, '');
    expect(await readRemainingPages(cluster, n1, oldToken)).toEqual(['3: 1', '2: 1', '1: 1']);
  });

  test('fails on a node that cannot receive the local blocks', async () => {
    const cluster = await startCluster();
    await writeSpan(cluster, cluster.nodes[0], 2, 20);
    const token = await readFirstPage(cluster);
    await expect(readPage(cluster, cluster.nodes[1], token)).rejects.toMatchObject({ code: 'not-ready' });
  });
});

test('a token decodes to the same fields with and without its suffix', async () => {
  const cluster = await startCluster();
  const [n1] = cluster.nodes;
  const readToken = async (): Promise<string> =>
    (await cluster.scheduler.complete(n1.runningStore.searches.readPage(request, null))).end.next ?? '';
  const firstToken = await readToken();
  const plainToken = firstToken.replace(/=.*/, '');
  expect(Buffer.from(firstToken, 'base64url')).toEqual(Buffer.from(plainToken, 'base64url'));
  await writeSpan(cluster, n1, 2, 5);
  const token = await readToken();
  expect(token).not.toBe(firstToken);
  expect(Buffer.from(token, 'base64url')).toEqual(Buffer.from(plainToken, 'base64url'));
  expect(() => n1.runningStore.searches.readPage({ ...request, after: `${token}x` }, null)).toThrow(
    'invalid `after` cursor',
  );
});
