/**
 * No state that `kill -9` can leave is reported as corruption. Each test drives one multi-step write through all of its
 * states.
 */
import { describe, expect, test } from 'vitest';
import { hardStateSlots } from '../../src/store/log/hard-state.ts';
import { entryKey, journalKey } from '../../src/store/log/log-keys.ts';
import { disconnect } from '../sim/faults/network.ts';
import { toByteKey } from '../sim/platform/sorted-byte-map.ts';
import type { SimNode } from '../sim/sim-node.ts';
import { isDeep } from '../support/depth.ts';
import { CrashPointCluster, type CrashPointOptions, verifyDisk } from './crash-points.ts';

interface Fixture {
  readonly cluster: CrashPointCluster;
  readonly leader: SimNode;
  readonly follower: SimNode;
}

async function startFixture(options: CrashPointOptions): Promise<Fixture> {
  const cluster = new CrashPointCluster(options);
  await cluster.start();
  const leader = await cluster.findLeader();
  // Discard any findings from the bootstrap, which has its own test.
  cluster.findings.clear();
  return { cluster, leader, follower: cluster.nodes.find((node) => node !== leader) as SimNode };
}

const getLastIndex = ({ store }: SimNode): number => store?.cluster.replicaStatus?.last ?? 0;

describe.each(isDeep ? [1, 2, 3, 4] : [1])('verify passes at every crash point (seed %i)', (seed) => {
  test('while bootstrapping a cluster', async () => {
    const cluster = new CrashPointCluster({ seed });
    await cluster.start();
    expect([...cluster.findings]).toEqual([]);
  });

  test('while purging deleted traces from the log and the index', async () => {
    const { cluster, leader } = await startFixture({ seed });
    const traceIds = await cluster.writeTraces(leader, 6);
    for (const deleted of [traceIds.slice(0, 2), traceIds.slice(4)]) {
      await cluster.deleteTraces(leader, deleted);
      await cluster.runFor(100);
      await cluster.runUntil(() => cluster.nodes.every((node) => node.reportsPurged));
    }
    expect([...cluster.findings]).toEqual([]);
  });

  test('while replacing the uncommitted entries of a former leader', async () => {
    const { cluster, leader } = await startFixture({ seed });
    disconnect(cluster.links, leader, cluster.nodes);
    const committed = getLastIndex(leader);
    // Append several uncommitted blocks, so that replacing them also shortens the log.
    for (let sent = 0; sent < 3; sent += 1) cluster.sendTrace(leader, 2_000);
    await cluster.runUntil(() => getLastIndex(leader) >= committed + 2);
    const newLeader = await cluster.findLeader(cluster.nodes.filter((node) => node !== leader));
    cluster.links.heal();
    await cluster.writeTraces(newLeader, 3);
    await cluster.runFor(2_000);
    expect([...cluster.findings]).toEqual([]);
  });

  test('while flushing an index that is ahead of the log', async () => {
    const { cluster, leader, follower } = await startFixture({ seed });
    follower.crash('process');
    await cluster.writeTraces(leader, 26);
    follower.disk.latency = { ...follower.disk.latency, syncMs: [1, 800] };
    await cluster.start();
    await cluster.writeTraces(leader, 26);
    await cluster.runFor(3_000);
    expect([...cluster.findings]).toEqual([]);
  });

  test('while trimming, and while catching up after the deletions have been trimmed', async () => {
    const { cluster, leader, follower } = await startFixture({ seed, retentionBytes: 4_000 });
    const traceIds = await cluster.writeTraces(leader, 2);
    follower.crash('process');
    for (const traceId of traceIds) await cluster.deleteTraces(leader, [traceId]);
    const deletionIndex = getLastIndex(leader);
    await cluster.writeTraces(leader, 12);
    await cluster.runUntil(() => leader.view.base > deletionIndex);
    await cluster.start();
    await cluster.runUntil(() => cluster.nodes.every((node) => node.reportsPurged));
    expect([...cluster.findings]).toEqual([]);
  });

  test('while writing and draining the local log in AP mode', async () => {
    const { cluster, leader, follower } = await startFixture({ seed, mode: 'ap' });
    disconnect(cluster.links, follower, cluster.nodes);
    const traceIds = await cluster.writeTraces(follower, 5);
    cluster.links.heal();
    await cluster.runFor(5_000);
    await cluster.deleteTraces(leader, traceIds.slice(0, 1));
    await cluster.runUntil(() => cluster.nodes.every((node) => node.reportsPurged));
    expect([...cluster.findings]).toEqual([]);
  });
});

test('verify passes if a kill falls between the two copies of the hard state', async () => {
  const { cluster, leader } = await startFixture({ seed: 1 });
  await cluster.writeTraces(leader, 1);
  const { slotBytes } = hardStateSlots;
  const { offset, bytes } =
    leader.disk.slotFiles.get('hard-state')?.undoLog.at(-1) ?? expect.fail('nothing was written');
  // Undo the second copy of the last write, as a kill would. Zeroing that copy afterwards is real corruption.
  leader.disk.overwriteSlot('hard-state', offset / slotBytes + 1, bytes.subarray(slotBytes));
  expect(await verifyDisk(leader.disk)).toEqual([]);
  leader.disk.overwriteSlot('hard-state', offset / slotBytes + 1, new Uint8Array(slotBytes));
  expect(await verifyDisk(leader.disk)).toEqual([expect.stringMatching(/one of the two copies is corrupt/)]);
});

describe('verify still reports corruption that resembles a crash', () => {
  test('an acknowledged entry is missing', async () => {
    const { cluster, leader, follower } = await startFixture({ seed: 1 });
    await cluster.writeTraces(leader, 2);
    await cluster.runFor(500);
    follower.disk.keyValue('log').contents.set(toByteKey(entryKey(getLastIndex(follower))), undefined);
    expect(await verifyDisk(follower.disk)).toEqual([expect.stringMatching(/^hard state, the end of the log/)]);
  });

  test('an applied and trimmed deletion is missing from the journal', async () => {
    const { cluster, leader } = await startFixture({ seed: 1, retentionBytes: 4_000 });
    await cluster.deleteTraces(leader, await cluster.writeTraces(leader, 1));
    const index = leader.store?.deletions.completedDeletions[0]?.index ?? expect.fail('nothing was deleted');
    await cluster.writeTraces(leader, 12);
    await cluster.runUntil(() => leader.view.base > index && leader.reportsPurged);
    leader.disk.keyValue('log').contents.set(toByteKey(journalKey(index, 'erase')), undefined);
    expect(await verifyDisk(leader.disk)).toEqual([expect.stringMatching(/missing from the list of deleted traces/)]);
  });
});
