/** Mode AP and the live switch, through real stores: what each node acknowledges, shows, keeps and says (rules H1 to H13). */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { localStores } from '../../../src/replication/ap/local-log.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { asIndex, asNodeId, type LogIndex, type Mode } from '../../../src/raft/types.ts';
import { Replica } from '../../../src/replication/replica/replica.ts';
import { entriesEnd, entryKey } from '../../../src/store/log/log-keys.ts';
import type { TraceReadResult } from '../../../src/service/trace-store.ts';
import { SimRandom } from '../../sim/platform/random.ts';
import { encodeTestExport, decodeTestSpans, makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, createSingleSpanExport, StoreCluster } from '../../service/store-cluster.ts';

async function founded(mode: Mode, logVerifyBytes = 1e6): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runUntil(() => cluster.leader !== null);
  return cluster;
}

/** The mode in which each trace was acknowledged. */
async function write(cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<Mode[]> {
  const given: Mode[] = [];
  for (const trace of traces)
    given.push((await cluster.scheduler.complete(node.runningStore.write(createSingleSpanExport(trace)))).mode);
  return given;
}

const read = (cluster: StoreCluster, node: ClusterNode, trace: number): Promise<TraceReadResult> =>
  cluster.scheduler.complete(node.runningStore.read(makeTraceId(trace), null));

/** The traces that a node shows, each with all its spans. */
async function shown(cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<string[]> {
  const found: string[] = [];
  for (const trace of traces)
    found.push(
      ...decodeTestSpans((await read(cluster, node, trace)).trace ?? new Uint8Array(0)).map(({ text }) => text),
    );
  return found;
}

const textsOf = (traces: readonly number[]): string[] => traces.map((trace) => `span of ${trace}`);

const switchTo = (cluster: StoreCluster, node: ClusterNode, mode: Mode, expected: number | null = null) =>
  cluster.scheduler.complete(node.runningStore.cluster.changeMode({ mode, expected }));

function isolate({ network, nodes }: StoreCluster, node: ClusterNode): void {
  for (const other of nodes.filter((one) => one !== node)) {
    network.cut(node.id, other.id);
    network.cut(other.id, node.id);
  }
}

/** `code: sentence` of the error. */
async function refusal(work: Promise<unknown>): Promise<string> {
  const error = await work.then(
    () => null,
    (thrown: unknown) => thrown,
  );
  return error instanceof QuorateError ? `${error.code}: ${error.message}` : `no refusal: ${String(error)}`;
}

describe('in mode ap', () => {
  test('a node alone takes writes and shows them, also after a power loss; back together, every node has each once', async () => {
    const cluster = await founded('ap');
    const [n1, n2, n3] = cluster.nodes;
    expect(await write(cluster, n1, [1])).toEqual(['ap']);
    await cluster.runFor(500);
    for (const node of [n1, n2]) node.crash();
    await cluster.runFor(3_000);
    expect(n3.runningStore.ready).toBe(true);
    expect(await write(cluster, n3, [2, 3])).toEqual(['ap', 'ap']);
    n3.crash();
    await cluster.start(n3);
    expect(await write(cluster, n3, [4])).toEqual(['ap']);
    expect(await shown(cluster, n3, [1, 2, 3, 4])).toEqual(textsOf([1, 2, 3, 4]));
    expect(n3.runningStore.cluster.unreplicated).toMatchObject({ blocks: 3, spans: 3 });
    await cluster.start(n1, n2);
    await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
    await cluster.waitUntilCaughtUp();
    for (const node of cluster.nodes) expect(await shown(cluster, node, [1, 2, 3, 4])).toEqual(textsOf([1, 2, 3, 4]));
  });

  test('no read is linearizable, and an answer says what it is', async () => {
    const cluster = await founded('ap');
    const [n1] = cluster.nodes;
    await write(cluster, n1, [1]);
    expect(await read(cluster, n1, 1)).toMatchObject({ mode: 'ap', consistency: 'stale', undrainedMembers: [] });
    expect(await refusal(cluster.read(n1, 1, 'linearizable'))).toBe(
      'conflict: the cluster is in mode ap, where no read is linearizable: ask without consistency, or switch with `quorate cluster mode cp`',
    );
  });

  test('a linearizable read that waited while the cluster switched to ap is refused (rule D2)', async () => {
    const cluster = await founded('cp');
    const [n1] = cluster.nodes;
    await write(cluster, n1, [1]);
    const round = Promise.withResolvers<LogIndex>();
    const waits = vi.spyOn(Replica.prototype, 'linearize').mockReturnValueOnce(round.promise);
    onTestFinished(() => waits.mockRestore());
    const answer = refusal(n1.runningStore.read(makeTraceId(1), 'linearizable'));
    await cluster.runFor(10);
    expect(waits).toHaveBeenCalledTimes(1);
    await switchTo(cluster, n1, 'ap');
    round.resolve(asIndex(1));
    expect(await cluster.scheduler.complete(answer)).toMatch(/^conflict: the cluster is in mode ap/);
  });

  test('a node that is stopped copies what it took first, so its disk may go (H11)', async () => {
    const cluster = await founded('ap');
    const [n1, n2, n3] = cluster.nodes;
    await write(cluster, n3, [1]);
    await cluster.scheduler.complete(n3.stop());
    n3.disk.wipe();
    await cluster.runFor(500);
    for (const node of [n1, n2]) expect(await shown(cluster, node, [1])).toEqual(textsOf([1]));
  });

  test('a damaged block of the own log is named and lost, and all others arrive (H12)', async () => {
    const cluster = await founded('ap');
    const [n1, n2, n3] = cluster.nodes;
    for (const node of [n1, n2]) node.crash();
    await cluster.runFor(1_000);
    await write(cluster, n3, [1, 2, 3]);
    n3.crash();
    n3.disk.flipBit(localStores.log, { gte: entryKey(2), lt: entryKey(3) });
    await cluster.start(n1, n2, n3);
    await cluster.runUntil(() => n3.runningStore.ready && n3.runningStore.cluster.unreplicated.blocks === 0);
    await cluster.waitUntilCaughtUp();
    expect(await shown(cluster, n1, [1, 2, 3])).toEqual(textsOf([1, 3]));
    expect(n3.logLines.filter((line) => line.startsWith('error: a block of spans'))).toHaveLength(1);
  });

  test('blocks that the disk forgot are counted, and later ones are not taken for them (H4)', async () => {
    const cluster = await founded('ap');
    const [n1, n2, n3] = cluster.nodes;
    await write(cluster, n3, [1, 2]);
    await cluster.runFor(500);
    for (const node of [n1, n2]) node.crash();
    await cluster.runFor(1_000);
    await write(cluster, n3, [3]);
    await cluster.runFor(1_000);
    n3.crash();
    n3.disk.forget(localStores.log, { gte: entryKey(0), lt: entriesEnd });
    n3.disk.loseStore(localStores.log);
    await cluster.start(n3);
    expect(n3.logLines.filter((line) => line.includes('lost the newest blocks'))).toHaveLength(1);
    await write(cluster, n3, [4, 5]);
    await cluster.start(n1, n2);
    await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
    await cluster.waitUntilCaughtUp();
    expect(await shown(cluster, n1, [1, 2, 4, 5])).toEqual(textsOf([1, 2, 4, 5]));
  });
});

describe('a switch', () => {
  test('reaches every node, there and back, and each says by what it acknowledges', async () => {
    const cluster = await founded('cp');
    const [n1, n2, n3] = cluster.nodes;
    expect(await write(cluster, n1, [1])).toEqual(['cp']);
    expect(await switchTo(cluster, n2, 'ap')).toMatchObject({ mode: 'ap', epoch: 1 });
    await cluster.runUntil(() => cluster.nodes.every(({ runningStore }) => runningStore.cluster.mode.mode === 'ap'));
    expect(await write(cluster, n3, [2])).toEqual(['ap']);
    expect(await switchTo(cluster, n3, 'cp', 1)).toMatchObject({ mode: 'cp', epoch: 2 });
    expect(await write(cluster, n3, [3])).toEqual(['cp']);
    await cluster.runUntil(() => n1.runningStore.cluster.mode.unsettled.length === 0);
    for (const node of cluster.nodes) expect(await shown(cluster, node, [1, 2, 3])).toEqual(textsOf([1, 2, 3]));
    expect(await read(cluster, n1, 1)).toMatchObject({ mode: 'cp', consistency: 'linearizable' });
  });

  test('to the mode in force changes nothing, and one that names an old epoch is refused', async () => {
    const cluster = await founded('cp');
    const [n1] = cluster.nodes;
    expect(await switchTo(cluster, n1, 'cp')).toMatchObject({ mode: 'cp', epoch: 0 });
    await switchTo(cluster, n1, 'ap');
    expect(await refusal(switchTo(cluster, n1, 'cp', 0))).toBe(
      'conflict: the mode has changed in the meantime (epoch 1, mode ap): look at `quorate cluster status`, then retry',
    );
  });

  test('that a node misses leaves it in ap: linearizable reads name it until its spans have come (H7, H10)', async () => {
    const cluster = await founded('ap');
    const [n1, , n3] = cluster.nodes;
    isolate(cluster, n3);
    await cluster.runFor(3_000);
    await switchTo(cluster, n1, 'cp');
    expect(await write(cluster, n1, [1])).toEqual(['cp']);
    expect(await write(cluster, n3, [2])).toEqual(['ap']);
    await cluster.runFor(1_000);
    expect(await shown(cluster, n3, [2])).toEqual(textsOf([2]));
    expect(await read(cluster, n1, 2)).toMatchObject({
      trace: null,
      consistency: 'linearizable',
      undrainedMembers: ['n3'],
    });
    cluster.network.heal();
    await cluster.runUntil(() => n1.runningStore.cluster.mode.unsettled.length === 0);
    expect(await read(cluster, n1, 2)).toMatchObject({ undrainedMembers: [] });
    for (const node of cluster.nodes) expect(await shown(cluster, node, [1, 2])).toEqual(textsOf([1, 2]));
  });

  test('is not over for a node that starts again before its spans have come: reads name it (H7)', async () => {
    const cluster = await founded('ap', 1_000);
    const [n1, n2, n3] = cluster.nodes;
    await write(cluster, n1, [2, 3, 4, 5, 6, 7, 8, 9]);
    await cluster.runFor(1_000);
    isolate(cluster, n3);
    await cluster.runFor(3_000);
    const text = Buffer.from(new SimRandom(1).bytes(20_000)).toString('base64');
    const span = { trace: 1, resource: 'r', scope: 's', text, startNs: 1, endNs: 2 };
    await cluster.scheduler.complete(n3.runningStore.write(encodeTestExport([span])));
    await switchTo(cluster, n1, 'cp');
    // It hears of the switch, and its spans do not get through.
    cluster.network.heal();
    for (const other of [n1, n2]) cluster.network.cut(n3.id, other.id, 'large');
    await cluster.runUntil(() => n3.runningStore.cluster.mode.epoch === 2);
    n3.crash();
    // So it needs the others before it looks into its own log.
    n3.corruptEntry(1);
    cluster.network.heal();
    const started = n3.start();
    await cluster.runUntil(() => n1.runningStore.cluster.mode.unsettled.length === 0);
    expect(await shown(cluster, n1, [1])).toEqual([text]);
    await started;
  });

  test('to ap waits for the last node of an old version', async () => {
    const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
    const [n1, , n3] = cluster.nodes;
    n3.formats = { oldest: 1, newest: 1 };
    await cluster.start(...cluster.nodes);
    await cluster.waitUntilCaughtUp();
    expect(await refusal(switchTo(cluster, n1, 'ap'))).toBe(
      'conflict: mode ap needs Quorate 0.3 or newer on every member: upgrade them first. `quorate cluster status` shows their versions',
    );
  });
});

describe('--mode', () => {
  test('must be the same on all nodes of a new cluster', async () => {
    const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
    const [n1, n2] = cluster.nodes;
    n2.mode = 'ap';
    await cluster.start(...cluster.nodes);
    await cluster.runFor(1_000);
    expect(n1.runningStore.cluster.status.waiting).toBe(
      'this node has --mode cp, but n2 has --mode ap: give the same --mode to all nodes of the new cluster',
    );
  });

  test('is a warning once the cluster has another mode, and changes nothing (H13)', async () => {
    const cluster = await founded('cp');
    const [n1, n2, n3] = cluster.nodes;
    await switchTo(cluster, n1, 'ap');
    for (const node of [n1, n2, n3]) node.crash();
    await cluster.start(n1, n2, n3);
    await cluster.waitUntilCaughtUp();
    expect(await write(cluster, n2, [1])).toEqual(['ap']);
    expect(n2.logLines.filter((line) => line.includes('--mode cp of this node has no effect'))).toHaveLength(1);
  });
});

describe('a member that leaves in mode ap (H11)', () => {
  const removal = { kind: 'remove', node: asNodeId('n3'), replaces: null, expected: null } as const;

  test('copies its spans first, and from then on takes none', async () => {
    const cluster = await founded('ap');
    const [n1, , n3] = cluster.nodes;
    await write(cluster, n3, [1]);
    await cluster.scheduler.complete(n1.runningStore.cluster.changeMembers(removal));
    expect(await shown(cluster, n1, [1])).toEqual(textsOf([1]));
    await cluster.runFor(15_000);
    expect(await refusal(write(cluster, n3, [2]))).toMatch(/^unavailable: /);
  });

  test('goes without them only by force, if it is away', async () => {
    const cluster = await founded('ap');
    const [n1, n2, n3] = cluster.nodes;
    isolate(cluster, n3);
    await cluster.runFor(3_000);
    const [leader = n1] = [n1, n2].filter((node) => node === cluster.leader);
    expect(await refusal(cluster.scheduler.complete(leader.runningStore.cluster.changeMembers(removal)))).toMatch(
      /^conflict: n3 is not connected, and may have acknowledged spans in mode ap that no other node has/,
    );
    const { configuration } = await cluster.scheduler.complete(
      leader.runningStore.cluster.changeMembers({ ...removal, force: true }),
    );
    expect(configuration.voters).toHaveLength(2);
  });
});
