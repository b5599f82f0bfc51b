/**
 * The leader catches up a new node with packs: runs of entries stored as columns. Tests leader changes, deletions and
 * expiry that occur while the node is rebuilding the entries of such a pack (rule P6 in docs/protocol.md).
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Pack } from '../../../src/store/packs/pack.ts';
import { PackStore } from '../../../src/store/packs/pack-store.ts';
import {
  listStoredPacks,
  disableStateTransfer,
  startPackingCluster,
  verifyNode,
  waitUntilPacked,
} from '../../service/packing-cluster.ts';
import type { ClusterNode, StoreCluster } from '../../service/store-cluster.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';

const traces = Array.from({ length: 20 }, (_, position) => position + 1);

interface PausedTransfer {
  readonly cluster: StoreCluster;
  readonly leader: ClusterNode;
  readonly follower: ClusterNode;
  readonly other: ClusterNode;
  /** Lets the follower continue, and waits until it has caught up and packed its log. */
  readonly resume: () => Promise<void>;
}

/** Replaces a follower's disk, and pauses the rebuild of the first pack that it receives. */
async function pauseTransfer(): Promise<PausedTransfer> {
  // Allow only one trim. A trim entry is larger than these blocks, so each trim would exceed the size limit again.
  const cluster = await startPackingCluster(
    { tuning: { retentionWindowBytesMin: 100, trimEveryMs: 60_000 } },
    disableStateTransfer,
  );
  await cluster.write(cluster.nodes[0], traces);
  await waitUntilPacked(cluster, ...cluster.nodes);
  const leader = cluster.leader as ClusterNode;
  const [follower, other] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  follower.crash();
  follower.disk.wipe();
  const gate = Promise.withResolvers<void>();
  const rebuild: PackStore['rebuild'] = Reflect.get(PackStore.prototype, 'rebuild');
  const spy = vi.spyOn(PackStore.prototype, 'rebuild').mockImplementationOnce(async function (
    this: PackStore,
    ...args
  ) {
    await gate.promise;
    return rebuild.apply(this, args);
  });
  onTestFinished(() => spy.mockRestore());
  await cluster.start(follower);
  await cluster.runUntil(() => spy.mock.calls.length > 0);
  const resume = async (): Promise<void> => {
    gate.resolve();
    await waitUntilPacked(cluster, follower);
  };
  return { cluster, leader, follower, other, resume };
}

async function expectTraces({ cluster, follower }: PausedTransfer, remaining: readonly number[]): Promise<void> {
  for (const trace of traces)
    expect(await cluster.readSpanNames(follower, trace)).toEqual(remaining.includes(trace) ? [`span of ${trace}`] : []);
  await cluster.scheduler.complete(follower.stop());
  expect((await verifyNode(cluster, follower)).findings).toEqual([]);
  expect(cluster.nodes.map(({ failure }) => failure)).toEqual([null, null, null]);
}

test('the transfer completes under a new leader', async () => {
  const transfer = await pauseTransfer();
  const { cluster, leader, other, resume } = transfer;
  await cluster.scheduler.complete(leader.runningStore.cluster.transferLeadership(other.id));
  await resume();
  await expectTraces(transfer, traces);
});

test('a trace that is deleted during the transfer does not remain in the packs of the new node', async () => {
  const transfer = await pauseTransfer();
  const { cluster, leader, follower, resume } = transfer;
  const { deletions } = leader.runningStore;
  const traceId = Buffer.from(makeTraceId(1));
  const isPacked = (node: ClusterNode): boolean =>
    listStoredPacks(node).some(([, record]) => Buffer.from(new Pack(record, node.codec).traceIds).includes(traceId));
  expect(isPacked(leader)).toBe(true);
  const request = { tenant: 'default', traceIds: traceId, spans: 1, ticket: null, by: null };
  const deletion = await cluster.scheduler.complete(deletions.deleteTraces(request));
  await cluster.runUntil(() => !isPacked(leader));
  await resume();
  await cluster.runUntil(() => deletions.getNodeStatuses(deletion).every(({ state }) => state === 'clean'));
  expect(isPacked(follower)).toBe(false);
  await expectTraces(transfer, traces.slice(1));
});

test('entries that expire during the transfer do not return on the new node', async () => {
  const transfer = await pauseTransfer();
  const { cluster, leader, other, resume } = transfer;
  cluster.retention = { ageMs: null, bytes: 2_500 };
  other.policy = { policyConfirmations: ['retention-bytes:0'] };
  await cluster.scheduler.complete(other.stop());
  await cluster.start(other);
  await cluster.runUntil(() => other.runningStore.ready);
  await cluster.scheduler.complete(leader.runningStore.cluster.transferLeadership(other.id));
  await cluster.runUntil(() => other.runningStore.cluster.status.retention.trimmedTo > 0);
  await resume();
  const remaining: number[] = [];
  for (const trace of traces) if ((await cluster.readSpanNames(other, trace)).length > 0) remaining.push(trace);
  expect(remaining).not.toContain(1);
  expect(remaining).toContain(traces.at(-1));
  await expectTraces(transfer, remaining);
});
