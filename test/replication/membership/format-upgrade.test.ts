/** The format level of a cluster whose nodes are upgraded one by one to a newer level, which is invented here (rule B4). */
import { expect, test } from 'vitest';
import { asReplicaId } from '../../../src/raft/types.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import {
  type FormatAnnouncement,
  collectAnnouncements,
  findUpgradeLevel,
} from '../../../src/replication/membership/format-upgrade.ts';
import packageJson from '../../../package.json' with { type: 'json' };
import { version } from '../../../src/common/version.ts';
import { DiskView } from '../../sim/disk-view.ts';
import { type ClusterNode, StoreCluster } from '../../service/store-cluster.ts';

/** A node of before: it announces, and reads, level 1 alone. */
const old = { oldest: 1, newest: 1 };
const current = { oldest: 1, newest: 2 };

test('what this version calls itself is what its package says', () => {
  expect(packageJson.version).toBe(version);
});

const said = (name: string, formats: FormatAnnouncement['formats']): FormatAnnouncement => ({
  replica: asReplicaId(name),
  version: '9',
  formats,
});

test('the level is the least that all members announced, learners among them; who is absent keeps it where it is', () => {
  const three = createVoterConfiguration(['n1#a', 'n2#b', 'n3#c'].map(asReplicaId));
  const members = { ...three, learners: [{ replica: asReplicaId('n4#d'), replaces: null }] };
  const [n1, n2, n3] = [said('n1#a', current), said('n2#b', { oldest: 1, newest: 3 }), said('n3#c', current)];
  const raised = (...present: readonly FormatAnnouncement[]): number | null =>
    findUpgradeLevel(1, collectAnnouncements(members, present));
  expect(raised(n1, n2, n3, said('n4#d', current))).toBe(2);
  expect(raised(n1, n2, n3, said('n4#d', old))).toBeNull();
  expect(raised(n1, n2, n3)).toBeNull();
  // A node whose disk was lost waits for the level itself, and speaks for the disk that will not return.
  expect(raised(n1, n2, said('n3#z', current), said('n4#d', current))).toBe(2);
  expect(raised(n1, n2, said('n3#z', old), said('n4#d', current))).toBeNull();
  expect(findUpgradeLevel(2, collectAnnouncements(three, [n1, n2, n3]))).toBeNull();
});

const levels = (cluster: StoreCluster): unknown[] =>
  cluster.nodes.map(({ store }) => store?.cluster.replicaStatus?.formatLevel);

/** Each disk, with a check that nothing of a newer level gets onto it before its hard state says so. */
function watched(nodes: readonly ClusterNode[]): { views: readonly DiskView[]; early: string[] } {
  const early: string[] = [];
  const views = nodes.map(({ id, disk }) => {
    const view: DiskView = new DiskView(disk, ({ kind, index, formatLevel }) => {
      if (formatLevel > (view.hardState()?.formatLevelWritten ?? 0)) early.push(`${id}: entry ${index}, ${kind}`);
    });
    view.findIndexBeforeTail(0);
    return view;
  });
  return { views, early };
}

test('an old node keeps all at level 1, on disk and on the wire; once it is upgraded the level is raised, and it refuses to go back', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [n1, n2, n3] = cluster.nodes;
  [n1.formats, n2.formats, n3.formats] = [current, current, old];
  await cluster.start(n1, n2, n3);
  await cluster.waitUntilCaughtUp();
  const { views, early } = watched(cluster.nodes);
  await cluster.write(n1, [1, 2]);
  await cluster.runFor(2_000);
  expect(levels(cluster)).toEqual([1, 1, 1]);
  await cluster.scheduler.complete(n3.stop());
  await cluster.runFor(2_000);
  expect(views.map((view) => view.hardState()?.formatLevelWritten)).toEqual([1, 1, 1]);
  expect(cluster.unreadableMessages).toEqual([]);

  n3.formats = current;
  await cluster.start(n3);
  await cluster.runUntil(() => levels(cluster).every((level) => level === 2));
  await cluster.waitUntilCaughtUp();
  await cluster.write(n3, [3]);
  expect(views.map((view) => view.hardState()?.formatLevelWritten)).toEqual([2, 2, 2]);
  expect(early).toEqual([]);
  for (const trace of [1, 2, 3]) expect(await cluster.readSpanNames(n2, trace)).toEqual([`span of ${trace}`]);

  await cluster.scheduler.complete(n3.stop());
  n3.formats = old;
  const counter = views[2]?.hardStateCounter;
  await expect(cluster.scheduler.complete(n3.start())).rejects.toThrow(
    /was written by a newer version \(format level 2\): start Quorate 0\.3\.0 or newer/,
  );
  expect(views[2]?.hardStateCounter).toBe(counter);
  n3.formats = current;
  n3.crash();
  await cluster.start(n3);
  await cluster.waitUntilCaughtUp();
});

test('a disk that was lost at level 1 does not keep the cluster there: its node comes back with a new version, and is brought in', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [n1, n2, n3] = cluster.nodes;
  [n1.formats, n2.formats, n3.formats] = [current, current, old];
  await cluster.start(n1, n2, n3);
  await cluster.waitUntilCaughtUp();
  await cluster.write(n1, [1]);
  n3.crash();
  n3.disk.wipe();
  n3.formats = current;
  await cluster.start(n3);
  await cluster.runUntil(() => levels(cluster).every((level) => level === 2));
  await cluster.waitUntilCaughtUp();
  expect(await cluster.readSpanNames(n3, 1)).toEqual(['span of 1']);
});
