/**
 * A leader with a slow disk transfers leadership once, and only to a voter with a better disk (rule G3 in
 * docs/protocol.md).
 */
import { describe, expect, test } from 'vitest';
import { encodeTestExport } from '../../store/export-fixtures.ts';
import { deepTest, isDeep } from '../../support/depth.ts';
import { type ClusterNode, StoreCluster } from '../../service/store-cluster.ts';

interface Fixture {
  readonly cluster: StoreCluster;
  readonly leader: ClusterNode;
}

async function startCluster(): Promise<Fixture> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const { leader } = cluster;
  if (leader === null) throw new Error('expected a leader');
  return { cluster, leader };
}

/** Sets the latency range of the node's synced writes. */
function slowDown(node: ClusterNode, syncMs: readonly [number, number]): void {
  node.disk.latency = { ...node.disk.latency, syncMs, slowChance: 0 };
}

let traceCount = 0;

/** Writes continuously through all nodes. Failures are ignored, because a leader change may interrupt a write. */
async function writeFor({ cluster }: Fixture, durationMs: number): Promise<void> {
  const deadlineMs = cluster.scheduler.nowMs + durationMs;
  while (cluster.scheduler.nowMs < deadlineMs) {
    traceCount += 1;
    const span = { trace: traceCount, resource: 'r', scope: 's', text: 'span', startNs: 1, endNs: 2 };
    const node = cluster.nodes[traceCount % 3];
    await cluster.scheduler.complete(
      Promise.resolve(node?.runningStore.write(encodeTestExport([span])).catch(() => undefined)),
    );
    await cluster.runFor(50);
  }
}

const getTransferWarnings = ({ cluster }: Fixture): string[] =>
  cluster.nodes.flatMap(({ id, logLines }) =>
    logLines.filter((line) => line.startsWith('warn: transferring leadership')).map((line) => `${id} ${line}`),
  );

const getTerm = (node: ClusterNode): number => node.runningStore.cluster.replicaStatus?.term ?? 0;

describe('a leader with a slow disk', () => {
  test('transfers leadership to a fast voter after a few seconds, and every node reports it', async () => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    const [slow, fast] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
    slowDown(leader, [100, 150]);
    slowDown(slow, [90, 140]);
    await writeFor(fixture, 4_000);
    expect(cluster.leader?.id).toBe(leader.id);
    await writeFor(fixture, 15_000);
    expect(cluster.leader?.id).toBe(fast.id);
    expect(getTransferWarnings(fixture)).toEqual([
      `${leader.id} warn: transferring leadership because of a disk problem`,
    ]);
    // `lastHandOver` is the most recent leadership transfer.
    for (const node of cluster.nodes)
      expect(node.runningStore.cluster.status.lastHandOver).toMatchObject({
        from: leader.id,
        to: fast.id,
        why: 'slow disk',
      });
  });

  test.each([
    { scenario: 'one slow write on an idle cluster', slowMs: 1, fastWrites: 0 },
    { scenario: 'a burst of slow writes on an idle cluster', slowMs: 2_000, fastWrites: 0 },
    { scenario: 'a burst of slow writes that outnumber the later fast ones', slowMs: 3_000, fastWrites: 8 },
  ])('remains the leader after $scenario', async ({ slowMs, fastWrites }) => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    await cluster.runFor(11_000);
    slowDown(leader, [100, 150]);
    await writeFor(fixture, slowMs);
    slowDown(leader, [0.2, 3]);
    for (let second = 0; second < 12; second += 1) {
      await cluster.runFor(1_000);
      if (second < fastWrites) await writeFor(fixture, 1);
    }
    expect([cluster.leader?.id, getTransferWarnings(fixture)]).toEqual([leader.id, []]);
  });

  test('transfers leadership if writes are infrequent but always slow', async () => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    slowDown(leader, [100, 150]);
    for (let write = 0; write < 6; write += 1) {
      await writeFor(fixture, 1);
      await cluster.runFor(4_000);
    }
    expect(leader.runningStore.cluster.status.lastHandOver).toMatchObject({ from: leader.id, why: 'slow disk' });
  });

  deepTest('remains the leader after a brief slowdown', async () => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    slowDown(leader, [100, 150]);
    await writeFor(fixture, 3_000);
    slowDown(leader, [0.2, 3]);
    await writeFor(fixture, 20_000);
    expect([cluster.leader?.id, getTransferWarnings(fixture)]).toEqual([leader.id, []]);
  });

  deepTest('is replaced if its disk hangs while the others commit', async () => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    await writeFor(fixture, 2_000);
    leader.disk.stall(Infinity);
    await writeFor(fixture, 25_000);
    expect(cluster.leader?.id).not.toBe(leader.id);
  });

  deepTest('transfers at most once a minute if every leader becomes slow', async () => {
    const fixture = await startCluster();
    const { cluster } = fixture;
    const startMs = cluster.scheduler.nowMs;
    while (cluster.scheduler.nowMs - startMs < 150_000) {
      for (const node of cluster.nodes) slowDown(node, node === cluster.leader ? [100, 150] : [0.2, 3]);
      await writeFor(fixture, 500);
    }
    // The first transfer happens after a few seconds, and the others at one-minute intervals.
    expect(getTransferWarnings(fixture)).toHaveLength(3);
  });
});

describe('when all nodes share one disk', () => {
  test.each<[string, readonly [number, number]]>([
    ['steadily slow', [100, 120]],
    ['slow and uneven', [5, 400]],
  ])('%s: there is no transfer and no election', async (_, syncMs) => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    const term = getTerm(leader);
    for (const node of cluster.nodes) slowDown(node, syncMs);
    await writeFor(fixture, isDeep ? 180_000 : 60_000);
    expect([cluster.leader?.id, getTerm(leader), getTransferWarnings(fixture)]).toEqual([leader.id, term, []]);
  });
});
