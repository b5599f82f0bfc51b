/**
 * AP mode and live mode switches, tested with real stores on a simulated cluster (rules H1 to H13 in docs/protocol.md).
 *
 * In AP mode, a node acknowledges a write from its *local log*, without a quorum. That log is *drained* once all its
 * blocks are in the Raft log. `mode.unsettled` lists the members that may not be drained yet, and `mode.epoch` counts
 * the mode switches.
 */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { LocalLog, localStoreNames } from '../../../src/replication/ap/local-log.ts';
import { LocalWriteService } from '../../../src/replication/ap/local-writes.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { asIndex, asNodeId, type LogIndex, type Mode } from '../../../src/raft/types.ts';
import { PeerRegistry } from '../../../src/replication/membership/peers.ts';
import { Replica } from '../../../src/replication/replica/replica.ts';
import { entriesEndKey, entryKey } from '../../../src/store/log/log-keys.ts';
import type { TraceReadResult } from '../../../src/service/trace-store.ts';
import { SimRandom } from '../../sim/platform/random.ts';
import { encodeTestExport, decodeTestSpans, makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, createSingleSpanExport, StoreCluster } from '../../service/store-cluster.ts';

async function startCluster(mode: Mode, logVerifyBytes = 1e6): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runUntil(() => cluster.leader !== null);
  return cluster;
}

/** Writes the traces, and returns the mode in which each was acknowledged. */
async function write(cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<Mode[]> {
  const ackModes: Mode[] = [];
  for (const trace of traces)
    ackModes.push((await cluster.scheduler.complete(node.runningStore.write(createSingleSpanExport(trace)))).mode);
  return ackModes;
}

const read = (cluster: StoreCluster, node: ClusterNode, trace: number): Promise<TraceReadResult> =>
  cluster.scheduler.complete(node.runningStore.read(makeTraceId(trace), null));

/** Returns the names of all spans that the node serves for these traces. */
async function readSpanNames(cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<string[]> {
  const names: string[] = [];
  for (const trace of traces)
    names.push(
      ...decodeTestSpans((await read(cluster, node, trace)).trace ?? new Uint8Array(0)).map(({ text }) => text),
    );
  return names;
}

const expectedNames = (traces: readonly number[]): string[] => traces.map((trace) => `span of ${trace}`);

const switchTo = (cluster: StoreCluster, node: ClusterNode, mode: Mode, expected: number | null = null) =>
  cluster.scheduler.complete(node.runningStore.cluster.changeMode({ mode, expected }));

function isolate({ network, nodes }: StoreCluster, node: ClusterNode): void {
  for (const other of nodes.filter((peer) => peer !== node)) {
    network.cut(node.id, other.id);
    network.cut(other.id, node.id);
  }
}

/** Returns the error as `code: message`. */
async function describeRejection(work: Promise<unknown>): Promise<string> {
  const error = await work.then(
    () => null,
    (thrown: unknown) => thrown,
  );
  return error instanceof QuorateError ? `${error.code}: ${error.message}` : `not a QuorateError: ${String(error)}`;
}

describe('in AP mode', () => {
  test('an isolated node accepts and serves writes across a power failure, and later replicates each exactly once', async () => {
    const cluster = await startCluster('ap');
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
    expect(await readSpanNames(cluster, n3, [1, 2, 3, 4])).toEqual(expectedNames([1, 2, 3, 4]));
    expect(n3.runningStore.cluster.unreplicated).toMatchObject({ blocks: 3, spans: 3 });
    await cluster.start(n1, n2);
    await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
    await cluster.waitUntilCaughtUp();
    for (const node of cluster.nodes)
      expect(await readSpanNames(cluster, node, [1, 2, 3, 4])).toEqual(expectedNames([1, 2, 3, 4]));
  });

  test('reads report that they are stale, and linearizable reads are rejected', async () => {
    const cluster = await startCluster('ap');
    const [n1] = cluster.nodes;
    await write(cluster, n1, [1]);
    expect(await read(cluster, n1, 1)).toMatchObject({ mode: 'ap', consistency: 'stale', gaps: [] });
    expect(await describeRejection(cluster.read(n1, 1, 'linearizable'))).toBe(
      'conflict: linearizable reads are unavailable in ap mode: omit the consistency parameter, or run `quorate cluster mode cp`',
    );
  });

  test('rejects a linearizable read that was pending during the switch to AP (rule D2)', async () => {
    const cluster = await startCluster('cp');
    const [n1] = cluster.nodes;
    await write(cluster, n1, [1]);
    const readIndex = Promise.withResolvers<LogIndex>();
    const linearize = vi.spyOn(Replica.prototype, 'linearize').mockReturnValueOnce(readIndex.promise);
    onTestFinished(() => linearize.mockRestore());
    const rejection = describeRejection(n1.runningStore.read(makeTraceId(1), 'linearizable'));
    await cluster.runFor(10);
    expect(linearize).toHaveBeenCalledTimes(1);
    await switchTo(cluster, n1, 'ap');
    readIndex.resolve(asIndex(1));
    expect(await cluster.scheduler.complete(rejection)).toMatch(
      /^conflict: linearizable reads are unavailable in ap mode/,
    );
  });

  test('a node drains its local log before stopping, so its disk can be discarded (H11)', async () => {
    const cluster = await startCluster('ap');
    const [n1, n2, n3] = cluster.nodes;
    await write(cluster, n3, [1]);
    await cluster.scheduler.complete(n3.stop());
    n3.disk.wipe();
    await cluster.runFor(500);
    for (const node of [n1, n2]) expect(await readSpanNames(cluster, node, [1])).toEqual(expectedNames([1]));
  });

  test('logs a corrupt block of the local log as lost, and replicates all others (H12)', async () => {
    const cluster = await startCluster('ap');
    const [n1, n2, n3] = cluster.nodes;
    for (const node of [n1, n2]) node.crash();
    await cluster.runFor(1_000);
    await write(cluster, n3, [1, 2, 3]);
    n3.crash();
    n3.disk.flipBit(localStoreNames.log, { gte: entryKey(2), lt: entryKey(3) });
    await cluster.start(n1, n2, n3);
    await cluster.runUntil(() => n3.runningStore.ready && n3.runningStore.cluster.unreplicated.blocks === 0);
    await cluster.waitUntilCaughtUp();
    expect(await readSpanNames(cluster, n1, [1, 2, 3])).toEqual(expectedNames([1, 3]));
    expect(n3.logLines.filter((line) => line.startsWith('error: corrupt block in the local log'))).toHaveLength(1);
  });

  test.each(['flipBit', 'loseStore'] as const)(
    'verification fails after a local block is lost through %s, until that is accepted (F5)',
    async (damage) => {
      const cluster = await startCluster('ap');
      const [n1, n2, n3] = cluster.nodes;
      const verify = () => cluster.scheduler.complete(n3.runningStore.cluster.computeDigest(asIndex(0)));
      const failure = { code: 'damaged', message: expect.stringContaining('local log') };
      const restart = async (...peers: ClusterNode[]): Promise<void> => {
        await cluster.start(n3, ...peers);
        await cluster.runFor(15_000);
      };
      for (const node of [n1, n2]) node.crash();
      await cluster.runFor(3_000);
      await write(cluster, n3, [1, 2, 3]);
      await cluster.runFor(1_000);
      await verify();
      if (damage === 'flipBit') {
        n3.disk.flipBit(localStoreNames.log, { gte: entryKey(2), lt: entryKey(3) });
        await expect(verify()).rejects.toMatchObject(failure);
      }
      n3.crash();
      if (damage === 'loseStore') n3.disk.loseStore(localStoreNames.log);
      await restart(n1, n2);
      n3.crash();
      await restart();
      await expect(verify()).rejects.toMatchObject(failure);
      n3.crash();
      n3.disk.slotFiles.delete('faults');
      await restart();
      await verify();
    },
  );

  test('reports blocks that the disk lost, and does not mistake later blocks for them (H4)', async () => {
    const cluster = await startCluster('ap');
    const [n1, n2, n3] = cluster.nodes;
    await write(cluster, n3, [1, 2]);
    await cluster.runFor(500);
    for (const node of [n1, n2]) node.crash();
    await cluster.runFor(1_000);
    await write(cluster, n3, [3]);
    await cluster.runFor(1_000);
    n3.crash();
    n3.disk.loseTable(localStoreNames.log, { gte: entryKey(0), lt: entriesEndKey });
    n3.disk.loseStore(localStoreNames.log);
    await cluster.start(n3);
    expect(n3.logLines.filter((line) => line.includes('missing its newest blocks'))).toHaveLength(1);
    await write(cluster, n3, [4, 5]);
    await cluster.start(n1, n2);
    await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
    await cluster.waitUntilCaughtUp();
    expect(await readSpanNames(cluster, n1, [1, 2, 4, 5])).toEqual(expectedNames([1, 2, 4, 5]));
  });
});

describe('mode switch', () => {
  test('reaches every node in both directions, and each acknowledgement reports its mode', async () => {
    const cluster = await startCluster('cp');
    const [n1, n2, n3] = cluster.nodes;
    expect(await write(cluster, n1, [1])).toEqual(['cp']);
    expect(await switchTo(cluster, n2, 'ap')).toMatchObject({ mode: 'ap', epoch: 1 });
    await cluster.runUntil(() => cluster.nodes.every(({ runningStore }) => runningStore.cluster.mode.mode === 'ap'));
    expect(await write(cluster, n3, [2])).toEqual(['ap']);
    expect(await switchTo(cluster, n3, 'cp', 1)).toMatchObject({ mode: 'cp', epoch: 2 });
    expect(await write(cluster, n3, [3])).toEqual(['cp']);
    await cluster.runUntil(() => n1.runningStore.cluster.mode.unsettled.length === 0);
    for (const node of cluster.nodes)
      expect(await readSpanNames(cluster, node, [1, 2, 3])).toEqual(expectedNames([1, 2, 3]));
    expect(await read(cluster, n1, 1)).toMatchObject({ mode: 'cp', consistency: 'linearizable' });
  });

  test('is a no-op for the current mode, and is rejected with a stale epoch', async () => {
    const cluster = await startCluster('cp');
    const [n1] = cluster.nodes;
    expect(await switchTo(cluster, n1, 'cp')).toMatchObject({ mode: 'cp', epoch: 0 });
    await switchTo(cluster, n1, 'ap');
    expect(await describeRejection(switchTo(cluster, n1, 'cp', 0))).toBe(
      'conflict: the mode was changed concurrently (now ap, epoch 1): check `quorate cluster status`, then retry',
    );
  });

  test('a partitioned node stays in AP mode, and linearizable reads list it until it has drained (H7, H10)', async () => {
    const cluster = await startCluster('ap');
    const [n1, , n3] = cluster.nodes;
    isolate(cluster, n3);
    await cluster.runFor(3_000);
    await switchTo(cluster, n1, 'cp');
    expect(await write(cluster, n1, [1])).toEqual(['cp']);
    expect(await write(cluster, n3, [2])).toEqual(['ap']);
    await cluster.runFor(1_000);
    expect(await readSpanNames(cluster, n3, [2])).toEqual(expectedNames([2]));
    expect(await read(cluster, n1, 2)).toMatchObject({
      trace: null,
      consistency: 'linearizable',
      gaps: [{ kind: 'unreplicated', member: 'n3' }],
    });
    cluster.network.heal();
    await cluster.runUntil(() => n1.runningStore.cluster.mode.unsettled.length === 0);
    expect(await read(cluster, n1, 2)).toMatchObject({ gaps: [] });
    for (const node of cluster.nodes) expect(await readSpanNames(cluster, node, [1, 2])).toEqual(expectedNames([1, 2]));
  });

  test('a node that restarts before draining stays undrained until its spans arrive (H7)', async () => {
    const cluster = await startCluster('ap', 1_000);
    const [n1, n2, n3] = cluster.nodes;
    await write(cluster, n1, [2, 3, 4, 5, 6, 7, 8, 9]);
    await cluster.runFor(1_000);
    isolate(cluster, n3);
    await cluster.runFor(3_000);
    const text = Buffer.from(new SimRandom(1).bytes(20_000)).toString('base64');
    const span = { trace: 1, resource: 'r', scope: 's', text, startNs: 1, endNs: 2 };
    await cluster.scheduler.complete(n3.runningStore.write(encodeTestExport([span])));
    await switchTo(cluster, n1, 'cp');
    // n3 receives the switch, but its spans do not get through.
    cluster.network.heal();
    for (const other of [n1, n2]) cluster.network.cut(n3.id, other.id, 'large');
    await cluster.runUntil(() => n3.runningStore.cluster.mode.epoch === 2);
    n3.crash();
    // The corrupt entry forces n3 to contact its peers before it opens its local log.
    n3.corruptEntry(1);
    cluster.network.heal();
    const started = n3.start();
    await cluster.runUntil(() => n1.runningStore.cluster.mode.unsettled.length === 0);
    expect(await readSpanNames(cluster, n1, [1])).toEqual([text]);
    await started;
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
      'this node has --mode cp, but n2 has --mode ap: start all initial members with the same --mode',
    );
  });

  test('is ignored with a warning once the cluster has switched to another mode (H13)', async () => {
    const cluster = await startCluster('cp');
    const [n1, n2, n3] = cluster.nodes;
    await switchTo(cluster, n1, 'ap');
    for (const node of [n1, n2, n3]) node.crash();
    await cluster.start(n1, n2, n3);
    await cluster.waitUntilCaughtUp();
    expect(await write(cluster, n2, [1])).toEqual(['ap']);
    expect(n2.logLines.filter((line) => line.includes('ignoring --mode cp'))).toHaveLength(1);
  });
});

test('a new member acknowledges locally only once its promotion is committed (H6)', async () => {
  const cluster = await startCluster('ap');
  const leader = cluster.leader ?? expect.unreachable();
  const followers = cluster.nodes.filter((node) => node !== leader);
  const newcomer = cluster.createJoiningNode('n4');
  const listVoters = ({ runningStore }: ClusterNode): readonly string[] =>
    runningStore.cluster.replicaStatus?.configuration.configuration.voters ?? [];
  await cluster.start(newcomer);
  await cluster.runUntil(() => leader.runningStore.cluster.status.applicants.length === 1);
  const change = { kind: 'add', node: newcomer.id, replaces: null, expected: null } as const;
  await cluster.scheduler.complete(leader.runningStore.cluster.changeMembers(change));
  // Only the newcomer receives the entry that promotes it, so the followers later replace that entry.
  for (const follower of followers) cluster.network.cut(leader.id, follower.id);
  await cluster.runUntil(() => listVoters(newcomer).length === 4);
  for (const node of [leader, newcomer]) isolate(cluster, node);
  await cluster.runFor(2_000);
  expect(followers.map((follower) => listVoters(follower).length)).toEqual([3, 3]);
  expect(await describeRejection(write(cluster, newcomer, [1]))).toMatch(/^unavailable: /);

  cluster.network.heal();
  await cluster.runUntil(() => newcomer.runningStore.ready);
  await cluster.runFor(2_000);
  expect(await write(cluster, newcomer, [2])).toEqual(['ap']);
});

test('a node that lost its hard state serves no linearizable read while it opens its local log (H7)', async () => {
  const cluster = await startCluster('cp');
  const [n1, , n3] = cluster.nodes;
  await switchTo(cluster, n1, 'ap');
  await cluster.runFor(1_000);
  isolate(cluster, n3);
  expect(await write(cluster, n3, [1])).toEqual(['ap']);
  n3.crash();
  n3.disk.slotFiles.delete('hard-state');
  await cluster.runFor(3_000);
  await switchTo(cluster, n1, 'cp');

  const { promise: gate, resolve: openGate } = Promise.withResolvers<void>();
  const open = LocalLog.open.bind(LocalLog);
  const spy = vi.spyOn(LocalLog, 'open').mockImplementation((options) => gate.then(() => open(options)));
  onTestFinished(() => spy.mockRestore());
  cluster.network.heal();
  await cluster.start(n3);
  await cluster.runFor(10_000);
  expect(n3.runningStore.ready).toBe(false);
  expect(await describeRejection(read(cluster, n3, 1))).toMatch(/^unavailable: this node is still replicating/);
  expect(cluster.nodes.flatMap(({ logLines }) => logLines).join()).toContain('run `quorate export`');

  openGate();
  await cluster.runUntil(() => n3.runningStore.ready);
  expect(await readSpanNames(cluster, n3, [1])).toEqual(expectedNames([1]));
});

describe('removing a member in AP mode (H11)', () => {
  const removal = { kind: 'remove', node: asNodeId('n3'), replaces: null, expected: null } as const;

  test("replicates the member's local log first, and the removed member then rejects writes", async () => {
    const cluster = await startCluster('ap');
    const [n1, , n3] = cluster.nodes;
    await write(cluster, n3, [1]);
    await cluster.scheduler.complete(n1.runningStore.cluster.changeMembers(removal));
    expect(await readSpanNames(cluster, n1, [1])).toEqual(expectedNames([1]));
    await cluster.runFor(15_000);
    expect(await describeRejection(write(cluster, n3, [2]))).toMatch(/^unavailable: /);
  });

  test.each([
    ['removing', removal],
    ['replacing', { kind: 'add', node: asNodeId('n4'), replaces: asNodeId('n3'), expected: null } as const],
  ])('%s a connected member is rejected until the member has opened its local log', async (_, change) => {
    const cluster = await startCluster('ap');
    const [n1, , n3] = cluster.nodes;
    await cluster.start(cluster.createJoiningNode('n4'));
    isolate(cluster, n3);
    await write(cluster, n3, [1]);
    // Without its hard state, n3 must write to its disk before it can rejoin and open its local log.
    n3.crash();
    n3.disk.slotFiles.delete('hard-state');
    await cluster.start(n3);
    n3.disk.stall(Infinity);
    cluster.network.heal();
    await cluster.runFor(5_000);
    const changeMembers = () => cluster.scheduler.complete(n1.runningStore.cluster.changeMembers(change));
    expect(await describeRejection(changeMembers())).toMatch(/^conflict: n3 is starting or catching up/);

    n3.disk.heal();
    await cluster.runUntil(() => n3.runningStore.ready);
    await cluster.runFor(2_000);
    await changeMembers();
    expect(await readSpanNames(cluster, n1, [1])).toEqual(expectedNames([1]));
  });

  test("is rejected if the member's last report precedes the switch to AP mode", async () => {
    const cluster = await startCluster('ap');
    const leader = cluster.leader ?? expect.unreachable();
    const follower = cluster.nodes.find((node) => node !== leader) ?? expect.unreachable();
    await cluster.runFor(1_000);
    await switchTo(cluster, leader, 'cp');
    await cluster.runFor(1_000);
    const recordReport = vi.spyOn(PeerRegistry.prototype, 'recordReport').mockReturnValue();
    onTestFinished(() => recordReport.mockRestore());
    await switchTo(cluster, leader, 'ap');
    await cluster.runFor(500);
    expect(await write(cluster, follower, [1])).toEqual(['ap']);
    const change = leader.runningStore.cluster.changeMembers({ ...removal, node: follower.id });
    expect(await describeRejection(cluster.scheduler.complete(change))).toMatch(/^conflict: /);
  });

  test('is rejected if the member has applied the switch to AP mode, but the leader has not', async () => {
    const cluster = await startCluster('ap');
    const leader = cluster.leader ?? expect.unreachable();
    const follower = cluster.nodes.find((node) => node !== leader) ?? expect.unreachable();
    await cluster.runFor(1_000);
    cluster.network.cut(follower.id, leader.id);
    expect(await write(cluster, follower, [1])).toEqual(['ap']);
    const appliedEpoch = vi.spyOn(LocalWriteService.prototype, 'modeEpoch', 'get').mockReturnValue(0);
    onTestFinished(() => appliedEpoch.mockRestore());
    const change = leader.runningStore.cluster.changeMembers({ ...removal, node: follower.id });
    expect(await describeRejection(cluster.scheduler.complete(change))).toMatch(/^conflict: /);
  });

  describe.each(['remove', 'replace'] as const)('%s', (command) => {
    async function prepareChange() {
      const cluster = await startCluster('ap');
      await cluster.start(cluster.createJoiningNode('n4'));
      await cluster.runFor(1_000);
      const leader = cluster.leader ?? expect.unreachable();
      const follower = cluster.nodes.find((node) => node !== leader) ?? expect.unreachable();
      const requestChange = (requester: ClusterNode, { id }: ClusterNode) =>
        requester.runningStore.cluster.changeMembers(
          command === 'remove'
            ? { ...removal, node: id }
            : { kind: 'add', node: asNodeId('n4'), replaces: id, expected: null },
        );
      return { cluster, leader, follower, requestChange };
    }

    test('fails if the member restarts without having stored the change, and then acknowledges more spans', async () => {
      const { cluster, leader, follower, requestChange } = await prepareChange();
      const rejection = describeRejection(requestChange(leader, follower));
      await cluster.runUntil(() => leader.runningStore.cluster.replicaStatus?.configuration.index !== 0);
      isolate(cluster, follower);
      follower.crash();
      await cluster.start(follower);
      expect(await write(cluster, follower, [1])).toEqual(['ap']);
      expect(await cluster.scheduler.complete(rejection)).toMatch(/^conflict: .*quorate export/);
    });

    test.each([
      ['follower', 'leader'],
      ['follower', 'follower'],
      ['leader', 'leader'],
      ['leader', 'follower'],
    ] as const)(
      'a departing %s rejects writes even after a restart, if the change was sent to the %s',
      async (role, requester) => {
        const { cluster, requestChange, ...nodes } = await prepareChange();
        const departingNode = nodes[role];
        await cluster.scheduler.complete(requestChange(nodes[requester], departingNode));
        isolate(cluster, departingNode);
        for (const node of [departingNode, ...cluster.joiningNodes]) node.crash();
        await cluster.start(departingNode);
        expect(await describeRejection(write(cluster, departingNode, [1]))).toMatch(/^unavailable: /);
      },
    );
  });

  test('requires force if the member is unreachable', async () => {
    const cluster = await startCluster('ap');
    const [n1, n2, n3] = cluster.nodes;
    isolate(cluster, n3);
    await cluster.runFor(3_000);
    const [leader = n1] = [n1, n2].filter((node) => node === cluster.leader);
    expect(
      await describeRejection(cluster.scheduler.complete(leader.runningStore.cluster.changeMembers(removal))),
    ).toMatch(/^conflict: n3 is disconnected and may have unreplicated spans/);
    const { configuration } = await cluster.scheduler.complete(
      leader.runningStore.cluster.changeMembers({ ...removal, force: true }),
    );
    expect(configuration.voters).toHaveLength(2);
  });
});
