/** Deleted traces leave the disks of all nodes, whatever happens meanwhile. The simulated disks are not compressed. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { IndexScanner } from '../../../src/store/index/index-scanner.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { toByteKey } from '../../sim/platform/ordered-bytes.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, readyStage, smallExport, StoreCluster } from '../store-cluster.ts';

const secret = 7;
const others = Array.from({ length: 12 }, (_, at) => 100 + at);

/** The stores of a node that have the text of the trace in any value. */
function storesWith({ disk }: ClusterNode, trace: number): string[] {
  const text = Buffer.from(`span of ${trace}`);
  return [...disk.keyValues].flatMap(([name, { contents }]) =>
    contents.all().some((key) => Buffer.from(contents.get(key) ?? []).includes(text)) ? [name] : [],
  );
}

const deleteSecret = (cluster: StoreCluster, node: ClusterNode): Promise<number> =>
  cluster.scheduler.complete(
    node.opened.deletions.deleteTraces({ traceIds: makeTraceId(secret), spans: 1, ticket: null, by: null }),
  );

const areClean = (node: ClusterNode): boolean =>
  node.opened.deletions.getNodeStatuses(1).every(({ state, sinceMs }) => state === 'clean' && sinceMs !== null);

/** Every other trace is answered whole, and nothing of the secret is left. */
async function expectForgotten(cluster: StoreCluster, nodes: readonly ClusterNode[]): Promise<void> {
  for (const node of nodes) {
    expect([node.id, ...storesWith(node, secret)]).toEqual([node.id]);
    for (const trace of others) expect(await cluster.textsOf(node, trace)).toEqual([`span of ${trace}`]);
    expect(node.failure).toBeNull();
  }
}

test('also of a node that was away, after the leader died, and of nodes that start again', async () => {
  const { cluster, leader, followers } = await readyStage(1_000);
  await cluster.write(leader, [...others.slice(0, 6), secret, ...others.slice(6)]);
  await cluster.caughtUp();
  const [away, other] = followers;
  expect(storesWith(away, secret)).toContain('log');
  for (const { id } of cluster.nodes) cluster.network.cut(away.id, id);
  away.crash();
  expect(await deleteSecret(cluster, other)).toBe(1);
  expect(other.opened.deletions.getNodeStatuses(1)).toContainEqual({ id: away.id, state: 'away', sinceMs: null });
  leader.crash();
  cluster.network.heal();
  await cluster.start(leader, away);
  await cluster.until(() => away.opened.ready);
  expect((await cluster.read(away, secret, 'stale')).trace).toBeNull();
  await cluster.caughtUp();
  await cluster.until(() => areClean(other));
  await expectForgotten(cluster, cluster.nodes);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    await cluster.start(node);
  }
  await cluster.caughtUp();
  await cluster.until(() => areClean(other));
  await expectForgotten(cluster, cluster.nodes);
});

test('hundreds of traces are found by reading the whole index, in memory and on disk', async () => {
  const { cluster, leader } = await readyStage(1_000);
  const [early, late] = [2_000, 3_000].map((first) => Array.from({ length: 400 }, (_, at) => first + at)) as [
    number[],
    number[],
  ];
  const send = (traces: readonly number[]): Promise<unknown> =>
    cluster.scheduler.complete(leader.opened.write(Buffer.concat(traces.map((trace) => smallExport(trace)))));
  await send([...others, ...early]);
  await cluster.caughtUp();
  // A node that stops writes its index to the disk.
  for (const node of cluster.nodes) await cluster.scheduler.complete(node.stop());
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await send(late);
  const walks = vi.spyOn(IndexScanner.prototype, 'findBlocks');
  onTestFinished(() => walks.mockRestore());
  const traceIds = Buffer.concat([...early, ...late].map(makeTraceId));
  await cluster.scheduler.complete(
    leader.opened.deletions.deleteTraces({ traceIds, spans: 800, ticket: null, by: null }),
  );
  await cluster.until(() => areClean(leader));
  expect(walks).toHaveBeenCalledTimes(3);
  for (const node of cluster.nodes)
    for (const trace of [2_000, 2_217, 2_399, 3_000, 3_399]) expect(storesWith(node, trace)).toEqual([]);
  await expectForgotten(cluster, cluster.nodes);
});

test('a repair does not bring them back from a node that still has them', async () => {
  const { cluster, leader, followers } = await readyStage(1_000);
  const index = (await cluster.write(leader, [...others, secret])).get(secret) ?? 0;
  await cluster.caughtUp();
  const [first, second] = followers;
  const before = Buffer.from(second.entryOnDisk(index) ?? '', 'hex');
  await deleteSecret(cluster, first);
  await cluster.until(() => areClean(first));
  expect(storesWith(second, secret)).toEqual([]);
  // The others have the entry as it was, and the first one has lost it.
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    const value = node === first ? undefined : before;
    node.disk.keyValue('log').apply([{ key: toByteKey(entryKey(index)), value }], true);
  }
  await cluster.start(...cluster.nodes);
  await cluster.until(() => first.entryOnDisk(index) !== undefined);
  expect(storesWith(second, secret)).toContain('log');
  expect(storesWith(first, secret)).toEqual([]);
});

test('what a node has acknowledged alone in mode ap is gone, too, before it calls itself clean', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = 'ap';
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  const [node] = cluster.nodes;
  await cluster.write(node, [...others, secret]);
  await cluster.runFor(1_000);
  expect(storesWith(node, secret)).toContain('log-own');
  await deleteSecret(cluster, node);
  await cluster.until(() => areClean(node));
  for (const each of cluster.nodes) expect([each.id, ...storesWith(each, secret)]).toEqual([each.id]);
});
