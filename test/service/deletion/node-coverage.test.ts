/**
 * Deletions while nodes are down, lagging or partitioned, in both modes. Each node is either searched or reported as a
 * gap in the deletion's coverage. `uncopied` lists the nodes that may have unreplicated spans.
 */
import { expect, test } from 'vitest';
import { parseDeletionRequest, parseDeletionCondition } from '../../../src/api/parameters/deletion-request.ts';
import type { DeletionBackend } from '../../../src/service/deletion/deletion-backend.ts';
import { createNodeDeletionBackend } from '../../../src/service/deletion/node-deletion-backend.ts';
import type { Principal } from '../../../src/api/auth/authorizer.ts';
import type { DeletionPreview, DeletionGap, DeletionResult } from '../../../src/common/api-types.ts';
import type { Mode } from '../../../src/raft/types.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, createSingleSpanExport, type ClusterFixture, StoreCluster } from '../store-cluster.ts';
import { accumulateMatches, collectTotals, resolveDeletion } from '../../../src/service/deletion/deletion-resolver.ts';

const admin: Principal = { name: 'ada', services: null, quota: null };
const { signal } = new AbortController();

async function startCluster(mode: Mode): Promise<ClusterFixture> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  const { leader } = cluster;
  if (leader === null) throw new Error('the cluster has no leader');
  return { cluster, leader, followers: cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode] };
}

const createBackend = ({ runningStore: store }: ClusterNode): DeletionBackend =>
  createNodeDeletionBackend({
    store,
    archive: store.archive,
    cluster: store.cluster,
    deletions: store.deletions,
    redaction: null,
  });

/** By default, searches for the span of trace 1. */
function find(
  { cluster }: ClusterFixture,
  node: ClusterNode,
  where = 'operation:"span of 1"',
): Promise<DeletionPreview> {
  const condition = parseDeletionCondition({ where }, 0);
  return cluster.scheduler.complete(
    collectTotals(accumulateMatches(createBackend(node).find(condition, admin, signal))),
  );
}

function deleteTrace({ cluster }: ClusterFixture, node: ClusterNode): Promise<DeletionResult> {
  const command = { traceIds: makeTraceId(1), spans: 1, ticket: null, by: null };
  return cluster.scheduler.complete(createBackend(node).deleteTraces(command, admin));
}

const write = ({ cluster }: ClusterFixture, node: ClusterNode, trace = 1): Promise<unknown> =>
  cluster.scheduler.complete(node.runningStore.write(createSingleSpanExport(trace)));

function isolate({ cluster }: ClusterFixture, node: ClusterNode): void {
  for (const { id } of cluster.nodes) {
    cluster.network.cut(node.id, id);
    cluster.network.cut(id, node.id);
  }
}

/**
 * Formats each gap, except for backups, as `reason node,node`. An exclamation mark means that a match may remain
 * readable.
 */
const formatGaps = ({ gaps = [] }: { readonly gaps?: readonly DeletionGap[] }): string[] =>
  gaps
    .filter(({ reason }) => reason !== 'backups')
    .map(({ reason, names, mayRemainReadable }) => `${reason}${mayRemainReadable ? '!' : ''} ${names.join()}`.trim());

test.each(['cp', 'ap'] as const)('in mode %s, finds a span that another node has just acknowledged', async (mode) => {
  const fixture = await startCluster(mode);
  const [coordinator, writer] = fixture.followers;
  await write(fixture, writer);
  expect(await find(fixture, coordinator)).toMatchObject({ traces: 1, complete: true, uncopied: [] });
  expect(formatGaps(await deleteTrace(fixture, coordinator))).toEqual([]);
});

test('in mode ap, nodes that keep acknowledging spans do not make the search incomplete', async () => {
  const fixture = await startCluster('ap');
  const { cluster, leader, followers } = fixture;
  await write(fixture, followers[0]);
  const keepWriting = (trace: number): void => {
    for (const node of [leader, followers[0]]) void node.runningStore.write(createSingleSpanExport(trace));
    if (trace < 3_000) cluster.scheduler.after(2, () => keepWriting(trace + 1));
  };
  keepWriting(2);
  await cluster.runFor(100);
  expect(await find(fixture, leader)).toMatchObject({ traces: 1, complete: true });
  expect(followers[0].runningStore.cluster.unreplicated.blocks).toBeGreaterThan(0);
});

test.each([
  ['{operation:"span of 1"} !{error}', 'conflict'],
  ['{operation:"span of 1"} trace<1s', 'conflict'],
  ['operation:"span of 1" -log.severity=ERROR', 'conflict'],
  ['operation:"span of 1" -error', 1],
])('in mode ap, a search for %s yields %s while a node is partitioned', async (where, expected) => {
  const fixture = await startCluster('ap');
  await write(fixture, fixture.leader);
  expect(await find(fixture, fixture.leader, where)).toMatchObject({ traces: 1, complete: true });
  isolate(fixture, fixture.followers[0]);
  await fixture.cluster.runFor(1_000);
  const result = await find(fixture, fixture.leader, where).then(
    ({ traces }) => traces,
    (error: unknown) => (error as { readonly code: string }).code,
  );
  expect(result).toBe(expected);
});

test('in mode cp, reports a node that is down, but the deletion is complete', async () => {
  const fixture = await startCluster('cp');
  const [down] = fixture.followers;
  await write(fixture, down);
  // The simulated network drops the connections of a crashed node only if they are cut.
  isolate(fixture, down);
  down.crash();
  expect(await find(fixture, fixture.leader)).toMatchObject({ traces: 1, complete: true });
  expect(formatGaps(await deleteTrace(fixture, fixture.leader))).toEqual([`node-down ${down.id}`]);
});

test('a connected node that cannot apply the deletion makes it incomplete', async () => {
  const fixture = await startCluster('cp');
  const [behind] = fixture.followers;
  await write(fixture, behind);
  behind.disk.stall(fixture.cluster.scheduler.nowMs + 60_000);
  expect(formatGaps(await deleteTrace(fixture, fixture.leader))).toEqual([`node-behind! ${behind.id}`]);
});

test.each([
  ['is down', (node: ClusterNode) => node.crash()],
  ['is cut off', () => undefined],
])('in mode ap, a node that %s with an unreplicated span makes a deletion by condition incomplete', async (_, fail) => {
  const fixture = await startCluster('ap');
  const { cluster, leader, followers } = fixture;
  const [unreachable] = followers;
  // The node's last report shows no unreplicated spans.
  isolate(fixture, unreachable);
  await write(fixture, unreachable);
  fail(unreachable);
  const preview = await find(fixture, leader);
  expect(preview).toMatchObject({ traces: 0, complete: false, uncopied: [unreachable.id] });
  expect(formatGaps(preview)).toEqual([`uncopied-spans! ${unreachable.id}`]);

  const traceId = Buffer.from(makeTraceId(2)).toString('hex');
  const byId = resolveDeletion(parseDeletionRequest({ traceId }, 0), (condition) =>
    createBackend(leader).find(condition, admin, signal),
  );
  expect(formatGaps(await cluster.scheduler.complete(byId))).toEqual([]);

  cluster.network.heal();
  if (unreachable.store === null) await cluster.start(unreachable);
  await cluster.runFor(3_000);
  expect(await find(fixture, leader)).toMatchObject({ traces: 1, complete: true });
});

test('after a switch to mode cp, reports a node that is down until it has replicated its spans', async () => {
  const fixture = await startCluster('ap');
  const { cluster, leader, followers } = fixture;
  const [down] = followers;
  isolate(fixture, down);
  await write(fixture, down);
  down.crash();
  await cluster.scheduler.complete(leader.runningStore.cluster.changeMode({ mode: 'cp', expected: null }));
  expect(formatGaps(await find(fixture, leader))).toEqual([`uncopied-spans! ${down.id}`]);
  cluster.network.heal();
  await cluster.start(down);
  await cluster.runFor(3_000);
  expect(await find(fixture, leader)).toMatchObject({ traces: 1, complete: true });
});

test('a node without a leader reports a stale search in mode ap, and rejects the search in mode cp', async () => {
  const findWhileCutOff = async (mode: Mode): Promise<DeletionPreview> => {
    const fixture = await startCluster(mode);
    isolate(fixture, fixture.followers[0]);
    await write(fixture, fixture.leader);
    return find(fixture, fixture.followers[0]);
  };
  expect(formatGaps(await findWhileCutOff('ap'))).toContain('stale-read!');
  await expect(findWhileCutOff('cp')).rejects.toMatchObject({ code: 'unavailable' });
});

test('a lagging node does not acknowledge a span of a deleted trace, and rejects it on the retry', async () => {
  const fixture = await startCluster('cp');
  const { cluster, leader, followers } = fixture;
  const [lagging] = followers;
  await write(fixture, leader);
  isolate(fixture, lagging);
  await deleteTrace(fixture, leader);
  cluster.network.heal();
  await cluster.runUntil(() => lagging.runningStore.getAdmissionError() === null);
  expect(lagging.runningStore.deletions.completedDeletions).toEqual([]);
  const writes = [1, 2].map((trace) => lagging.runningStore.write(createSingleSpanExport(trace)));
  expect(await cluster.scheduler.complete(Promise.allSettled(writes))).toMatchObject([
    { reason: { code: 'unavailable', message: expect.stringContaining('deleted') } },
    { value: { accepted: 1 } },
  ]);
  expect(await write(fixture, lagging)).toMatchObject({ accepted: 0, rejected: 1 });
});
