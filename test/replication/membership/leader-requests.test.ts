/**
 * An operator's change succeeds only if the committed log reflects it (rule G5 in docs/protocol.md). Besides mode
 * switches and membership changes, an operator can place or release a legal hold on a trace, skip a range that cannot
 * be archived, stop the archive, or take over the archive of another cluster. `what` names the kind of archive change.
 */
import { describe, expect, test } from 'vitest';
import type { QuorateError } from '../../../src/common/errors.ts';
import { asIndex, type Mode, type NodeId } from '../../../src/raft/types.ts';
import type { TraceStore } from '../../../src/service/trace-store.ts';
import { toHeldTrace } from '../../../src/store/log/hold-list.ts';
import { MemoryWorker } from '../../archive/memory-worker.ts';
import { type ClusterNode, StoreCluster } from '../../service/store-cluster.ts';

type Change = (store: TraceStore) => Promise<unknown>;

const traceId = '1'.repeat(32);
/** The interval between archive files. */
const everyMs = 2_000;
const hold =
  (tenant?: string): Change =>
  ({ archive }) =>
    archive.requestChange({
      what: 'hold',
      ...toHeldTrace(traceId, tenant),
      ticket: 'case 12',
      by: 'ada',
      // The newest archive entry at the time when the trace was confirmed to exist.
      seen: archive.latestEntryIndex,
    });
const release =
  (ticket: string | null): Change =>
  ({ archive }) =>
    archive.requestChange({ what: 'release', traceId, ticket });
const abandon =
  (what: 'skip' | 'stop'): Change =>
  ({ archive }) =>
    archive.requestChange({ what, expected: asIndex(archive.status?.archivedTo ?? 0) });
const takeOver: Change = ({ archive }) =>
  archive.requestChange({ what: 'take-over', from: null, inPlace: true, by: 'ada' });
const switchTo =
  (mode: Mode): Change =>
  ({ cluster }) =>
    cluster.changeMode({ mode, expected: null });

/** Resolves with `ok` or an error code. */
const submit = (node: ClusterNode, change: Change): Promise<string> =>
  change(node.runningStore).then(
    () => 'ok',
    (error: unknown) => (error as QuorateError).code,
  );

async function startCluster(): Promise<StoreCluster> {
  const worker = new MemoryWorker();
  // Uploads fail, so that there is an unarchived range to skip.
  worker.failureMessage = 'the bucket is full';
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs, keep: [] }, worker },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(3 * everyMs);
  return cluster;
}

function getRoles({ leader, nodes }: StoreCluster): { leader: ClusterNode; followers: ClusterNode[] } {
  if (leader === null) throw new Error('the cluster has no leader');
  return { leader, followers: nodes.filter((node) => node !== leader) };
}

async function commit(cluster: StoreCluster, change: Change, node = getRoles(cluster).leader): Promise<void> {
  expect(await cluster.scheduler.complete(submit(node, change))).toBe('ok');
}

function isolateLeader(cluster: StoreCluster): ReturnType<typeof getRoles> {
  const roles = getRoles(cluster);
  for (const { id } of roles.followers) {
    cluster.network.cut(roles.leader.id, id);
    cluster.network.cut(id, roles.leader.id);
  }
  return roles;
}

async function restartWithoutArchive(cluster: StoreCluster): Promise<void> {
  for (const node of cluster.nodes) {
    node.crash();
    node.archive = null;
  }
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
}

const placeHold = (cluster: StoreCluster): Promise<void> => commit(cluster, hold());

test.each<{ name: string; change: Change; prepare?: (cluster: StoreCluster) => Promise<void> }>([
  { name: 'a hold', change: hold() },
  { name: 'a hold on a trace ID that is held in another tenant', change: hold('blue'), prepare: placeHold },
  { name: 'a release', change: release('case 12'), prepare: placeHold },
  { name: 'a release without a ticket', change: release(null), prepare: placeHold },
  { name: 'a skip', change: abandon('skip') },
  { name: 'stopping the archive', change: abandon('stop'), prepare: restartWithoutArchive },
  { name: 'a take-over', change: takeOver },
  { name: 'a mode switch', change: switchTo('ap') },
])('$name fails if a new leader overwrites its entry, and can be retried', async ({ change, prepare }) => {
  const cluster = await startCluster();
  await prepare?.(cluster);
  const { leader, followers } = isolateLeader(cluster);
  const outcome = submit(leader, change);
  await cluster.runUntil(() => followers.some(({ store }) => store?.cluster.replicaStatus?.role === 'leader'));
  cluster.network.heal();
  expect(await cluster.scheduler.complete(outcome)).toBe('unavailable');

  await cluster.runFor(3 * everyMs);
  await commit(cluster, change, leader);
});

test('an overwritten mode switch fails, even if other switches have advanced the mode epoch in the meantime', async () => {
  const cluster = await startCluster();
  const { leader, followers } = isolateLeader(cluster);
  const outcome = submit(leader, switchTo('ap'));
  await cluster.runFor(1_500);
  for (const mode of ['ap', 'cp'] as const) await commit(cluster, switchTo(mode), followers[0]);
  cluster.network.heal();
  expect(await cluster.scheduler.complete(outcome)).toBe('conflict');
});

test.each([
  { name: 'a replacement fails', isReplacement: true, expected: 'unavailable' },
  { name: 'an addition succeeds', isReplacement: false, expected: 'ok' },
])(
  '$name if a new leader overwrites it with a plain addition of the same node',
  async ({ isReplacement, expected }) => {
    const cluster = await startCluster();
    const newcomer = cluster.createJoiningNode('n4');
    await cluster.start(newcomer);
    await cluster.runUntil(() => cluster.nodes.every((node) => node.runningStore.cluster.status.applicants.length > 0));
    const add =
      (replaces: NodeId | null): Change =>
      (store) =>
        store.cluster.changeMembers({ kind: 'add', node: newcomer.id, replaces, expected: null });
    const leader = cluster.leader ?? newcomer;
    const outcome = submit(leader, add(isReplacement ? leader.id : null));
    // The leader first checks that it has a quorum, so isolate it only once it has appended the change.
    await cluster.runUntil(() => leader.runningStore.cluster.replicaStatus?.configuration.index !== 0);
    const { followers } = isolateLeader(cluster);
    cluster.network.cut(leader.id, newcomer.id);
    await cluster.runFor(1_500);
    await commit(cluster, add(null), followers[0]);
    cluster.network.heal();
    expect(await cluster.scheduler.complete(outcome)).toBe(expected);
  },
);

const countHolds = ({ archive }: TraceStore): number => archive.holds.length;
const getMode = ({ cluster }: TraceStore): Mode => cluster.mode.mode;

describe.each([
  { name: 'a hold', change: hold(), opposite: release(null), read: countHolds, expected: 1 },
  { name: 'a release', change: release(null), opposite: hold(), read: countHolds, expected: 0 },
  { name: 'a switch to cp', change: switchTo('cp'), opposite: switchTo('ap'), read: getMode, expected: 'cp' },
  { name: 'a switch to ap', change: switchTo('ap'), opposite: switchTo('cp'), read: getMode, expected: 'ap' },
])('repeating $name', ({ change, opposite, read, expected }) => {
  async function startWithChange(): Promise<StoreCluster> {
    const cluster = await startCluster();
    await placeHold(cluster);
    await commit(cluster, change);
    return cluster;
  }

  test('fails on a leader that has lost its majority', async () => {
    const cluster = await startWithChange();
    const { leader } = isolateLeader(cluster);
    expect(await cluster.scheduler.complete(submit(leader, change))).toBe('unavailable');
  });

  test.each(['leader', 'follower'])('through the %s overrides an uncommitted opposite change', async (role) => {
    const cluster = await startWithChange();
    const { leader, followers } = getRoles(cluster);
    const node = role === 'leader' ? leader : (followers[0] as ClusterNode);
    for (const { disk } of followers) disk.stall(cluster.scheduler.nowMs + 500);
    void submit(leader, opposite);
    await cluster.runFor(100);
    await commit(cluster, change, node);
    await cluster.runFor(2_000);
    await cluster.scheduler.complete(node.runningStore.archive.loadFiles());
    expect(read(node.runningStore)).toBe(expected);
  });
});
