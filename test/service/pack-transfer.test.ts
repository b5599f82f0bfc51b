/** How a node that is catching up receives whole packs from the leader (rule P6 in docs/protocol.md). */
import { expect, onTestFinished, test, vi } from 'vitest';
import { spanIdsStream } from '../../src/store/packs/pack-constants.ts';
import { PackStore } from '../../src/store/packs/pack-store.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { alterStream } from '../store/packs/pack-fixtures.ts';
import {
  corruptStoredPack,
  listStoredPacks,
  disableStateTransfer,
  startPackingCluster,
  verifyNode,
  waitUntilPacked,
} from './packing-cluster.ts';
import type { ClusterNode, StoreCluster } from './store-cluster.ts';

const traces = Array.from({ length: 40 }, (_, position) => position + 1);

interface Scenario {
  readonly cluster: StoreCluster;
  readonly leader: ClusterNode;
  readonly follower: ClusterNode;
}

/** Returns a cluster that has packed `traces`, with one follower stopped and wiped. */
async function loseDisk(): Promise<Scenario> {
  disableStateTransfer();
  const cluster = await startPackingCluster({ tuning: { packEntriesMax: 24 } });
  await cluster.write(cluster.nodes[0], traces);
  await waitUntilPacked(cluster, ...cluster.nodes);
  const leader = cluster.leader as ClusterNode;
  const follower = cluster.nodes.find((node) => node !== leader) as ClusterNode;
  follower.crash();
  follower.disk.wipe();
  // By itself, the new node would choose other pack boundaries.
  Object.assign(cluster.tuning ?? {}, { packEntriesMax: 5 });
  cluster.sentMessages.length = 0;
  return { cluster, leader, follower };
}

async function replaceAndVerify({ cluster, follower }: Scenario): Promise<void> {
  await cluster.start(follower);
  await waitUntilPacked(cluster, follower);
  for (const trace of traces) expect(await cluster.readSpanNames(follower, trace)).toEqual([`span of ${trace}`]);
  await cluster.scheduler.complete(follower.stop());
  expect(await verifyNode(cluster, follower)).toEqual({ findings: [], blocks: traces.length });
}

const countMessages = ({ sentMessages }: StoreCluster, kind: string): number =>
  sentMessages.filter((message) => message.endsWith(` ${kind}`)).length;

test('a replaced node installs the packs of the leader, and only that node rebuilds their entries', async () => {
  const scenario = await loseDisk();
  const { cluster, leader, follower } = scenario;
  const packs = listStoredPacks(leader);
  const rebuild = vi.spyOn(PackStore.prototype, 'rebuild');
  onTestFinished(() => rebuild.mockRestore());
  await cluster.start(follower);
  await waitUntilPacked(cluster, follower);
  expect(listStoredPacks(follower).slice(0, packs.length)).toEqual(packs);
  expect(new Set(rebuild.mock.contexts).size).toBe(1);
  expect(rebuild).toHaveBeenCalledTimes(packs.length);
  await cluster.scheduler.complete(follower.stop());
  await replaceAndVerify(scenario);
});

test('a pack that does not match the hash chain is rejected, and its entries are sent instead', async () => {
  const scenario = await loseDisk();
  const read: PackStore['readVerifiedRecord'] = Reflect.get(PackStore.prototype, 'readVerifiedRecord');
  const fault = vi.spyOn(PackStore.prototype, 'readVerifiedRecord').mockImplementation(async function (
    this: PackStore,
    range,
  ) {
    return alterStream(await read.call(this, range), spanIdsStream, (bytes) => bytes.fill(7), simCodec);
  });
  onTestFinished(() => fault.mockRestore());
  await replaceAndVerify(scenario);
  expect(countMessages(scenario.cluster, 'pack-rejected')).toBeGreaterThan(0);
});

test('a leader does not send a corrupt pack', async () => {
  const scenario = await loseDisk();
  corruptStoredPack(scenario.leader);
  await replaceAndVerify(scenario);
  expect(countMessages(scenario.cluster, 'pack-rejected')).toBe(0);
});
