/**
 * The leader's disk hangs without returning errors (`fsfreeze` on a dedicated loop device), while its process stays
 * alive. Writes continue through the other nodes, and any response from the frozen node is correct. Once thawed, it
 * catches up and serves again.
 */
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { TestCluster } from '../support/cluster.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { LoopDisk } from '../support/loop-disk.ts';
import { eventually } from '../support/quorate-client.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

const rounds = 2;
/** Longer than the write deadline. */
const frozenMs = limits.writeDeadlineMs + 1_000;

/** Returns the modification times of the hard state files. */
function readHardStateMtimes(data: string): number[] {
  const files = readdirSync(data).filter((name) => name.startsWith('hard-state'));
  expect(files).not.toEqual([]);
  return files.map((name) => statSync(join(data, name)).mtimeMs);
}

/** Starts a cluster in which each node has its own loop device. */
async function startOnLoopDisks(
  ids: readonly string[],
): Promise<{ cluster: TestCluster; disk: (id: string) => LoopDisk }> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-disks-'));
  const disks = new Map<string, LoopDisk>();
  // Registered first, so it runs last, after the nodes have exited.
  onTestFinished(() => {
    for (const disk of disks.values()) disk.unmount();
    rmSync(directory, { recursive: true });
  });
  for (const id of ids) disks.set(id, new LoopDisk(directory, id));
  const disk = (id: string): LoopDisk => {
    const loopDisk = disks.get(id);
    if (loopDisk === undefined) throw new Error(`${id} has no disk`);
    return loopDisk;
  };
  const cluster = await TestCluster.start({ nodes: ids.length, data: (id) => disk(id).dataDir });
  onTestFinished(async () => {
    // A process that is blocked on a frozen disk cannot exit.
    for (const loopDisk of disks.values()) loopDisk.thaw();
    await cluster.stop();
  });
  return { cluster, disk };
}

test("the other nodes keep serving and nothing is lost while the leader's disk is frozen under load", async () => {
  const { cluster, disk } = await startOnLoopDisks(['n1', 'n2', 'n3']);
  const traffic = new TrafficGenerator(cluster, 21);
  traffic.start();
  for (let round = 0; round < rounds; round += 1) {
    await traffic.waitForAcks(100);
    const { id: frozen } = await cluster.leader();
    const others = cluster.clientsExcept(frozen).map(({ id }) => id);
    disk(frozen).freeze();
    try {
      const mtimes = readHardStateMtimes(cluster.node(frozen).data);
      await delay(frozenMs);
      await Promise.all(others.map(async (id) => traffic.waitForAcks(30, [id])));
      // The hard state is unchanged, so no acknowledgement relied on this disk.
      expect(readHardStateMtimes(cluster.node(frozen).data)).toEqual(mtimes);
    } finally {
      disk(frozen).thaw();
    }
    await Promise.all(cluster.ids.map(async (id) => traffic.waitForAcks(30, [id])));
    await eventually(`${frozen} to be ready`, async () => cluster.client(frozen).isReady());
  }
  const counts = await traffic.finish();
  expect(counts.acked).toBeGreaterThan(rounds * 100);
});
