/**
 * The format level during a rolling upgrade (rule B4 in docs/protocol.md). The level is the cluster-wide version of the
 * entry and message formats. It is raised once every member has announced that it supports the new level.
 */
import { expect, test } from 'vitest';
import { asReplicaId } from '../../../src/raft/types.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import {
  type FormatAnnouncement,
  collectAnnouncements,
  findUpgradeLevel,
} from '../../../src/replication/upgrade/format-upgrade.ts';
import packageJson from '../../../package.json' with { type: 'json' };
import { version } from '../../../src/common/version.ts';
import { DiskView } from '../../sim/disk-view.ts';
import { type ClusterNode, StoreCluster } from '../../service/store-cluster.ts';

const oldFormats = { oldest: 1, newest: 16 };
const newFormats = { oldest: 1, newest: 17 };

test('the version constant matches package.json', () => {
  expect(packageJson.version).toBe(version);
});

const announce = (name: string, formats: FormatAnnouncement['formats']): FormatAnnouncement => ({
  replica: asReplicaId(name),
  version: '9',
  formats,
});

test('upgrades to the highest level that all members and learners support, and only if all have announced one', () => {
  const threeVoters = createVoterConfiguration(['n1#a', 'n2#b', 'n3#c'].map(asReplicaId));
  const members = { ...threeVoters, learners: [{ replica: asReplicaId('n4#d'), replaces: null }] };
  const [n1, n2, n3] = [
    announce('n1#a', newFormats),
    announce('n2#b', { oldest: 1, newest: 18 }),
    announce('n3#c', newFormats),
  ];
  const findLevel = (...present: readonly FormatAnnouncement[]): number | null =>
    findUpgradeLevel(16, collectAnnouncements(members, present));
  expect(findLevel(n1, n2, n3, announce('n4#d', newFormats))).toBe(17);
  expect(findLevel(n1, n2, n3, announce('n4#d', oldFormats))).toBeNull();
  expect(findLevel(n1, n2, n3)).toBeNull();
  // A node that lost its disk needs the upgrade to rejoin, so its new incarnation announces in place of the old one.
  expect(findLevel(n1, n2, announce('n3#z', newFormats), announce('n4#d', newFormats))).toBe(17);
  expect(findLevel(n1, n2, announce('n3#z', oldFormats), announce('n4#d', newFormats))).toBeNull();
  expect(findUpgradeLevel(17, collectAnnouncements(threeVoters, [n1, n2, n3]))).toBeNull();
});

const getLevels = (cluster: StoreCluster): unknown[] =>
  cluster.nodes.map(({ store }) => store?.cluster.replicaStatus?.formatLevel);

/** Watches each disk, and records entries that are written before the hard state allows their format level. */
function watchDisks(nodes: readonly ClusterNode[]): { views: readonly DiskView[]; violations: string[] } {
  const violations: string[] = [];
  const views = nodes.map(({ id, disk }) => {
    const view: DiskView = new DiskView(disk, {
      onPacksChanged: () => undefined,
      onWritten: ({ kind, index, formatLevel }) => {
        if (formatLevel > (view.hardState()?.formatLevelWritten ?? 0))
          violations.push(`${id}: entry ${index}, ${kind}`);
      },
    });
    view.findIndexBeforeTail(0);
    return view;
  });
  return { views, violations };
}

test('an old node holds the cluster at level 16 until it is upgraded, and then cannot be downgraded', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [n1, n2, n3] = cluster.nodes;
  [n1.formats, n2.formats, n3.formats] = [newFormats, newFormats, oldFormats];
  await cluster.start(n1, n2, n3);
  await cluster.waitUntilCaughtUp();
  const { views, violations } = watchDisks(cluster.nodes);
  await cluster.write(n1, [1, 2]);
  await cluster.runFor(2_000);
  expect(getLevels(cluster)).toEqual([16, 16, 16]);
  await cluster.scheduler.complete(n3.stop());
  await cluster.runFor(2_000);
  expect(views.map((view) => view.hardState()?.formatLevelWritten)).toEqual([16, 16, 16]);
  expect(cluster.unreadableMessages).toEqual([]);

  n3.formats = newFormats;
  await cluster.start(n3);
  await cluster.runUntil(() => getLevels(cluster).every((level) => level === 17));
  await cluster.waitUntilCaughtUp();
  await cluster.write(n3, [3]);
  expect(views.map((view) => view.hardState()?.formatLevelWritten)).toEqual([17, 17, 17]);
  expect(violations).toEqual([]);
  for (const trace of [1, 2, 3]) expect(await cluster.readSpanNames(n2, trace)).toEqual([`span of ${trace}`]);

  await cluster.scheduler.complete(n3.stop());
  n3.formats = oldFormats;
  const counter = views[2]?.hardStateCounter;
  await expect(cluster.scheduler.complete(n3.start())).rejects.toThrow(
    /was written by a newer version \(format level 17\): start Quorate 2\.0\.0 or newer/,
  );
  expect(views[2]?.hardStateCounter).toBe(counter);
  n3.formats = newFormats;
  n3.crash();
  await cluster.start(n3);
  await cluster.waitUntilCaughtUp();
});

test('--max-format-level on one voter keeps a new cluster at that level, until the flag is removed', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [n1, n2, n3] = cluster.nodes;
  n2.maxFormatLevel = 16;
  await cluster.start(n1, n2, n3);
  await cluster.waitUntilCaughtUp();
  await cluster.write(n1, [1]);
  expect(n3.runningStore.cluster.status.members.map(({ maxFormatLevel }) => maxFormatLevel)).toEqual([
    undefined,
    16,
    undefined,
  ]);
  // The level must not rise while that voter is down, or for a node that the others have not seen with the flag.
  for (const node of cluster.nodes) node.crash();
  await cluster.start(n1, n3);
  await cluster.runFor(5_000);
  expect(getLevels(cluster)).toEqual([16, undefined, 16]);
  for (const node of cluster.nodes) {
    node.crash();
    node.formats = oldFormats;
  }
  await cluster.start(n1, n2, n3);
  await cluster.waitUntilCaughtUp();
  expect(await cluster.readSpanNames(n3, 1)).toEqual(['span of 1']);

  for (const node of cluster.nodes) {
    node.crash();
    Object.assign(node, { formats: newFormats, maxFormatLevel: null });
  }
  await cluster.start(n1, n2, n3);
  await cluster.runUntil(() => getLevels(cluster).every((level) => level === 17));
  await cluster.scheduler.complete(n2.stop());
  n2.maxFormatLevel = 16;
  await expect(cluster.start(n2)).rejects.toThrow('format level 17');
});

test('a node that lost its disk at level 16 and returns upgraded rejoins, and the level is raised', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [n1, n2, n3] = cluster.nodes;
  [n1.formats, n2.formats, n3.formats] = [newFormats, newFormats, oldFormats];
  await cluster.start(n1, n2, n3);
  await cluster.waitUntilCaughtUp();
  await cluster.write(n1, [1]);
  n3.crash();
  n3.disk.wipe();
  n3.formats = newFormats;
  await cluster.start(n3);
  await cluster.runUntil(() => getLevels(cluster).every((level) => level === 17));
  await cluster.waitUntilCaughtUp();
  expect(await cluster.readSpanNames(n3, 1)).toEqual(['span of 1']);
});
