/**
 * In AP mode, each node periodically reports whether it has acknowledged spans that are not yet in the Raft log. A
 * report that was delayed in transit must not count as proof that there are none (rule H11 in docs/protocol.md).
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import { PeerLink } from '../../../src/replication/transport/peer-link.ts';
import { StoreCluster } from '../../service/store-cluster.ts';

/** Several report intervals. */
const latencyMs = 800;

/** Starts a cluster in AP mode, in which all messages from one follower arrive `latencyMs` late. */
async function startClusterWithSlowFollower() {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = 'ap';
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  const leader = cluster.leader ?? expect.unreachable();
  const follower = cluster.nodes.find((node) => node !== leader) ?? expect.unreachable();
  const receive = Reflect.get(PeerLink.prototype, 'receive');
  const spy = vi.spyOn(PeerLink.prototype, 'receive').mockImplementation(function (this: PeerLink, from, message) {
    const deliver = (): void => receive.call(this, from, message);
    if (from.node === follower.id) cluster.scheduler.after(latencyMs, deliver);
    else deliver();
  });
  onTestFinished(() => spy.mockRestore());
  await cluster.runFor(2_000);
  return { cluster, leader, follower };
}

test('the search for traces to delete waits for a span that a follower acknowledged after sending its last report', async () => {
  const { cluster, leader, follower } = await startClusterWithSlowFollower();
  await cluster.write(follower, [1]);
  const barrier = await cluster.scheduler.complete(leader.runningStore.deletions.prepareSearch());
  expect(barrier).toEqual({ isStale: false, undrainedMembers: [] });
  expect((await cluster.read(leader, 1, 'stale')).trace).not.toBeNull();
});

test('removing a member waits for a span that the member acknowledged after an earlier, failed removal', async () => {
  const { cluster, leader, follower } = await startClusterWithSlowFollower();
  const remove = (expected: LogIndex | null) =>
    cluster.scheduler.complete(
      leader.runningStore.cluster.changeMembers({ kind: 'remove', node: follower.id, replaces: null, expected }),
    );
  // This attempt suspends the follower's local acknowledgements for ten seconds. It then fails, because the current
  // configuration does not have the expected index.
  await expect(remove(asIndex(999))).rejects.toMatchObject({ code: 'conflict' });
  await cluster.runFor(10_100);
  await cluster.write(follower, [1]);
  expect(follower.runningStore.cluster.unreplicated.spans).toBe(1);

  await remove(null);
  expect((await cluster.read(leader, 1, 'stale')).trace).not.toBeNull();
});
