/** Deletions in a cluster whose nodes are down, behind or cut off, in both modes: each node is either searched or named. */
import { expect, test } from 'vitest';
import {
  accumulateMatches,
  collectTotals,
  parseDeletionRequest,
  resolveDeletion,
  parseDeletionCondition,
} from '../../../src/api/deletion/deletion-request.ts';
import type { DeletionBackend } from '../../../src/api/deletion/deletion-backend.ts';
import { createNodeDeletionBackend } from '../../../src/api/deletion/node-deletion-backend.ts';
import type { Principal } from '../../../src/api/auth/authorizer.ts';
import type { DeletionPreview, DeletionGap, DeletionResult } from '../../../src/common/api-types.ts';
import type { Mode } from '../../../src/raft/types.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, smallExport, type Stage, StoreCluster } from '../store-cluster.ts';

const admin: Principal = { name: 'ada', services: null, quota: null };
const { signal } = new AbortController();

async function startCluster(mode: Mode): Promise<Stage> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.runFor(1_000);
  const { leader } = cluster;
  if (leader === null) throw new Error('the cluster has no leader');
  return { cluster, leader, followers: cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode] };
}

const deletingOn = ({ opened: store }: ClusterNode): DeletionBackend =>
  createNodeDeletionBackend({
    store,
    archive: store.archive,
    cluster: store.cluster,
    deletions: store.deletions,
    redaction: null,
  });

/** Searches for the span of trace 1. */
function find({ cluster }: Stage, node: ClusterNode): Promise<DeletionPreview> {
  const wanted = parseDeletionCondition({ where: 'operation:"span of 1"' }, 0);
  return cluster.scheduler.complete(collectTotals(accumulateMatches(deletingOn(node).find(wanted, admin, signal))));
}

function erase({ cluster }: Stage, node: ClusterNode): Promise<DeletionResult> {
  const order = { traceIds: makeTraceId(1), spans: 1, ticket: null, by: null };
  return cluster.scheduler.complete(deletingOn(node).deleteTraces(order, admin));
}

const write = ({ cluster }: Stage, node: ClusterNode, trace = 1): Promise<unknown> =>
  cluster.scheduler.complete(node.opened.write(smallExport(trace)));

function cutOff({ cluster }: Stage, node: ClusterNode): void {
  for (const { id } of cluster.nodes) {
    cluster.network.cut(node.id, id);
    cluster.network.cut(id, node.id);
  }
}

/** `reason node,node` for each gap but that of backups. An exclamation mark means that a match may remain readable. */
const formatGaps = ({ gaps = [] }: { readonly gaps?: readonly DeletionGap[] }): string[] =>
  gaps
    .filter(({ reason }) => reason !== 'backups')
    .map(({ reason, names, mayRemainReadable }) => `${reason}${mayRemainReadable ? '!' : ''} ${names.join()}`.trim());

test.each(['cp', 'ap'] as const)(
  'in mode %s, a span that another node has just acknowledged is found',
  async (mode) => {
    const stage = await startCluster(mode);
    const [asked, other] = stage.followers;
    await write(stage, other);
    expect(await find(stage, asked)).toMatchObject({ traces: 1, complete: true, uncopied: [] });
    expect(formatGaps(await erase(stage, asked))).toEqual([]);
  },
);

test('in mode ap, nodes that keep acknowledging spans do not make the search incomplete', async () => {
  const stage = await startCluster('ap');
  const { cluster, leader, followers } = stage;
  await write(stage, followers[0]);
  const keepWriting = (trace: number): void => {
    for (const node of [leader, followers[0]]) void node.opened.write(smallExport(trace));
    if (trace < 3_000) cluster.scheduler.after(2, () => keepWriting(trace + 1));
  };
  keepWriting(2);
  await cluster.runFor(100);
  expect(await find(stage, leader)).toMatchObject({ traces: 1, complete: true });
  expect(followers[0].opened.cluster.unreplicated.blocks).toBeGreaterThan(0);
});

test('in mode cp, a node that is down is named, and the deletion is complete', async () => {
  const stage = await startCluster('cp');
  const [down] = stage.followers;
  await write(stage, down);
  // The simulated network drops the connections of a crashed node only if they are cut.
  cutOff(stage, down);
  down.crash();
  expect(await find(stage, stage.leader)).toMatchObject({ traces: 1, complete: true });
  expect(formatGaps(await erase(stage, stage.leader))).toEqual([`node-down ${down.id}`]);
});

test('a connected node that cannot apply the deletion makes it incomplete', async () => {
  const stage = await startCluster('cp');
  const [behind] = stage.followers;
  await write(stage, behind);
  behind.disk.stall(stage.cluster.scheduler.nowMs + 60_000);
  expect(formatGaps(await erase(stage, stage.leader))).toEqual([`node-behind! ${behind.id}`]);
});

test.each([
  ['is down', (node: ClusterNode) => node.crash()],
  ['is cut off', () => undefined],
])('in mode ap, a node that %s with an uncopied span makes a deletion by condition incomplete', async (_, fail) => {
  const stage = await startCluster('ap');
  const { cluster, leader, followers } = stage;
  const [away] = followers;
  // Its last report has no uncopied spans.
  cutOff(stage, away);
  await write(stage, away);
  fail(away);
  const found = await find(stage, leader);
  expect(found).toMatchObject({ traces: 0, complete: false, uncopied: [away.id] });
  expect(formatGaps(found)).toEqual([`uncopied-spans! ${away.id}`]);

  const traceId = Buffer.from(makeTraceId(2)).toString('hex');
  const byId = resolveDeletion(parseDeletionRequest({ traceId }, 0), (wanted) =>
    deletingOn(leader).find(wanted, admin, signal),
  );
  expect(formatGaps(await cluster.scheduler.complete(byId))).toEqual([]);

  cluster.network.heal();
  if (away.store === null) await cluster.start(away);
  await cluster.runFor(3_000);
  expect(await find(stage, leader)).toMatchObject({ traces: 1, complete: true });
});

test('after a switch to mode cp, a node that is down is named until it has copied its spans', async () => {
  const stage = await startCluster('ap');
  const { cluster, leader, followers } = stage;
  const [down] = followers;
  cutOff(stage, down);
  await write(stage, down);
  down.crash();
  await cluster.scheduler.complete(leader.opened.cluster.changeMode({ mode: 'cp', expected: null }));
  expect(formatGaps(await find(stage, leader))).toEqual([`uncopied-spans! ${down.id}`]);
  cluster.network.heal();
  await cluster.start(down);
  await cluster.runFor(3_000);
  expect(await find(stage, leader)).toMatchObject({ traces: 1, complete: true });
});

test('a node without a leader reports a stale search in mode ap, and rejects the search in mode cp', async () => {
  const findWhileCutOff = async (mode: Mode): Promise<DeletionPreview> => {
    const stage = await startCluster(mode);
    cutOff(stage, stage.followers[0]);
    await write(stage, stage.leader);
    return find(stage, stage.followers[0]);
  };
  expect(formatGaps(await findWhileCutOff('ap'))).toContain('stale-read!');
  await expect(findWhileCutOff('cp')).rejects.toMatchObject({ code: 'unavailable' });
});

test('a lagging node does not acknowledge a span of a deleted trace, and rejects it on the retry', async () => {
  const stage = await startCluster('cp');
  const { cluster, leader, followers } = stage;
  const [lagging] = followers;
  await write(stage, leader);
  cutOff(stage, lagging);
  await erase(stage, leader);
  cluster.network.heal();
  await cluster.until(() => lagging.opened.admissionError === null);
  expect(lagging.opened.deletions.all).toEqual([]);
  const writes = [1, 2].map((trace) => lagging.opened.write(smallExport(trace)));
  expect(await cluster.scheduler.complete(Promise.allSettled(writes))).toMatchObject([
    { reason: { code: 'unavailable', message: expect.stringContaining('deleted') } },
    { value: { accepted: 1 } },
  ]);
  expect(await write(stage, lagging)).toMatchObject({ accepted: 0, rejected: 1 });
});
