/**
 * Startup and failure handling of a single node: how far it trusts its own disk, and which peers it admits. `promised`
 * is the hard state's key for the durable tail. Titles cite docs/protocol.md, test/sim/invariants.ts and
 * test/raft/known-bugs.ts.
 */
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { version } from '../../src/common/version.ts';
import { describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import {
  asBootId,
  asHash,
  asIndex,
  asNodeId,
  asReplicaId,
  asTerm,
  emptyLog,
  type Entry,
} from '../../src/raft/types.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';
import type { Hello, PeerMessage, TransportHandlers } from '../../src/replication/transport/transport.ts';
import { encodeSpansAsExport, encodeSpanFields, traceIdA } from '../otlp/bytes.ts';
import { makeEntryAfter } from '../store/entry-fixtures.ts';
import { createTestConsumer } from '../support/log-consumer.ts';
import { bytesField } from '../support/protobuf-writer.ts';
import { makeReport } from '../replication/transport/samples.ts';
import { initialHardState, IsolatedNode, voters } from './isolated-node.ts';

function createThreeEntries(): Entry[] {
  const entries: Entry[] = [];
  for (let count = 0; count < 3; count += 1)
    entries.push(makeEntryAfter(entries.at(-1) ?? emptyLog, { payload: new Uint8Array(0) }));
  return entries;
}

describe('startup', () => {
  test('ignores the stored commit index if the log has reverted to entries that were replaced', async () => {
    // Entries 1 to 3 of term 1 were replaced by entries of term 2, which committed. Then the disk lost that batch.
    const node = new IsolatedNode();
    const promised = { index: asIndex(3), term: asTerm(2), hash: asHash('77'.repeat(16)) };
    await node.prepareDisk(
      { ...initialHardState, term: asTerm(2), promised, commit: asIndex(3) },
      { voters, entries: createThreeEntries() },
    );
    const store = await node.open(['n1', 'n2', 'n3']);
    await node.runFor(1_000);
    expect(store.cluster.replicaStatus).toMatchObject({ lostTail: promised, last: 3, commit: 0, applied: 0 });
    expect(node.committedEntries).toEqual([]);
  });

  test('applies an intact log up to the stored commit index, without a leader', async () => {
    const node = new IsolatedNode();
    const entries = createThreeEntries();
    const { index, term, hash } = entries[2] as Entry;
    const promised = { index, term, hash };
    await node.prepareDisk({ ...initialHardState, term: asTerm(1), promised, commit: asIndex(2) }, { voters, entries });
    const store = await node.open(['n1', 'n2', 'n3']);
    await node.runFor(100);
    expect(store.cluster.replicaStatus).toMatchObject({ lostTail: null, commit: 2, applied: 2 });
  });

  test('delivers to each log consumer only the entries that it has not applied', async () => {
    const node = new IsolatedNode();
    const entries = createThreeEntries();
    const { index, term, hash } = entries[2] as Entry;
    const promised = { index, term, hash };
    await node.prepareDisk({ ...initialHardState, term: asTerm(1), promised, commit: asIndex(3) }, { voters, entries });
    const laterIndexes: number[] = [];
    node.consumers.push({ ...createTestConsumer((entry) => laterIndexes.push(entry.index)), applied: asIndex(2) });
    await node.open(['n1', 'n2', 'n3']);
    await node.runFor(100);
    expect(node.committedEntries.map((entry) => entry.index)).toEqual([1, 2, 3]);
    expect(laterIndexes).toEqual([3]);
  });

  test('completes a bootstrap that was interrupted between writing the log and the hard state, without peers', async () => {
    const node = new IsolatedNode();
    await node.prepareDisk({ ...initialHardState, clusterId: null }, { voters: [asReplicaId('n1#i1')], entries: [] });
    const store = await node.open(['n1']);
    await node.runFor(2_000);
    expect(store.cluster.status).toMatchObject({ clusterId: 'c1', ready: true });
  });

  test.each([
    ['unreadable', (node: IsolatedNode) => [0, 1, 2, 3].forEach((slot) => node.corruptSlot(slot))],
    ['lost', (node: IsolatedNode) => node.machine.disk.slotFiles.delete('hard-state')],
  ])(
    'starts as a new non-voting incarnation if the hard state is %s, and leaves the log intact (rule A3, invariant Z6)',
    async (_, damage) => {
      const node = new IsolatedNode();
      const entries = createThreeEntries();
      const { index, term, hash } = entries[2] as Entry;
      await node.prepareDisk(
        { ...initialHardState, term: asTerm(1), promised: { index, term, hash } },
        { voters, entries },
      );
      damage(node);
      const before = node.machine.disk.entries('log');
      const store = await node.open(['n1', 'n2', 'n3']);
      await node.runFor(2_000);
      expect(node.transport.hello().replica).not.toBe('n1#i1');
      expect(node.transport.hello()).toMatchObject({ clusterId: 'c1', founded: false });
      expect(store.cluster.status).toMatchObject({ ready: false, replica: null });
      expect(node.machine.disk.entries('log')).toEqual(before);
    },
  );
});

describe('peer admission', () => {
  const hello = (boot: string, hardStateCounter: number): Hello => ({
    protocol: 1,
    node: asNodeId('n2'),
    replica: asReplicaId('n2#i2'),
    boot: asBootId(boot),
    clusterId: 'c1',
    founded: true,
    hardStateCounter,
    http: 'http://n2',
    peer: 'n2:4319',
    members: {},
    version,
    formats: supportedFormatLevels,
    formatLevel: supportedFormatLevels.newest,
    mode: null,
  });
  const report = (hardStateCounter: number): PeerMessage => makeReport({ hardStateCounter });

  async function startBootstrappedNode(): Promise<TransportHandlers> {
    const node = new IsolatedNode();
    await node.prepareDisk(initialHardState, { voters, entries: [] });
    await node.open(['n1', 'n2', 'n3']);
    if (node.transport.handlers === null) throw new Error('the transport was not started');
    return node.transport.handlers;
  }

  test('rejects a peer whose disk was rolled back', async () => {
    const handlers = await startBootstrappedNode();
    handlers.onUp(hello('b1', 5));
    handlers.onMessage(hello('b1', 5), report(9));
    expect(handlers.admit(hello('b2', 8))).toMatchObject({ code: 'disk-went-back' });
    expect(handlers.admit(hello('b2', 9))).toBeNull();
  });

  test('advertises the hard state counter found at startup, because later writes would hide lost ones', async () => {
    const node = new IsolatedNode();
    await node.prepareDisk(initialHardState, { voters, entries: [] });
    const startAndGetCounter = async (): Promise<number> => {
      await node.open(['n1', 'n2', 'n3']);
      return node.transport.hello().hardStateCounter;
    };
    const firstCounter = await startAndGetCounter();
    node.machine.crash('process');
    const secondCounter = await startAndGetCounter();
    expect(secondCounter).toBeGreaterThan(firstCounter);
    node.machine.crash('process');
    expect(node.machine.disk.revertSlotWrites('hard-state', 1)).toBe(true);
    const lostWrites = 1;
    const writesPerBoot = secondCounter - firstCounter;
    expect(await startAndGetCounter()).toBe(secondCounter + writesPerBoot - lostWrites);
  });

  test('does not suspect a disk rollback if a hello arrives after a newer report from the same boot', async () => {
    const handlers = await startBootstrappedNode();
    handlers.onUp(hello('b1', 5));
    handlers.onMessage(hello('b1', 5), report(9));
    expect(handlers.admit(hello('b1', 8))).toBeNull();
    handlers.onUp(hello('b1', 8));
    expect(handlers.admit(hello('b2', 8))).toMatchObject({ code: 'disk-went-back' });
  });
});

describe('an index rebuild on a full disk', () => {
  test.each([
    ['detected at startup', true],
    ['detected by a lookup', false],
  ])('keeps running if corruption is %s, and serves reads once there is space', async (_, atStart) => {
    const node = new IsolatedNode();
    await node.prepareDisk(initialHardState, { voters: [asReplicaId('n1#i1')], entries: [] });
    const first = await node.open(['n1']);
    await node.runFor(2_000);
    await node.machine.wait(first.write(encodeSpansAsExport(encodeSpanFields())));
    await node.machine.wait(first.close());
    node.machine.crash('process');
    /** Corrupts the index records whose keys have this type byte. Startup reads type 0, and lookups read type 1. */
    const damage = (kind: number): void => {
      const range = { gte: Uint8Array.of(0, 0, 0, 0, kind), lt: Uint8Array.of(0, 0, 0, 0, kind + 1) };
      for (let bit = 0; bit < 40; bit += 1) node.machine.disk.flipBit('index', range);
    };
    if (atStart) damage(0);
    node.machine.disk.failWrites('index', 'full');
    const store = await node.open(['n1']);
    await node.runFor(2_000);
    if (!atStart) damage(1);
    await expect(node.machine.wait(store.read(traceIdA, 'stale'))).rejects.toMatchObject({ code: 'not-ready' });
    await node.runFor(3_000);
    expect(store.ready).toBe(false);
    expect(node.failure).toBeNull();
    node.machine.disk.heal();
    await node.runFor(2_000);
    expect(store.ready).toBe(true);
    expect((await node.machine.wait(store.read(traceIdA, 'linearizable'))).trace).not.toBeNull();
  });
});

test('rejects requests asynchronously, instead of throwing, before the node is ready and after it has stopped', async () => {
  const node = new IsolatedNode();
  const store = await node.open(['n1', 'n2', 'n3']);
  const removal = { kind: 'remove', node: asNodeId('n2'), replaces: null, expected: null } as const;
  const sendRequests = (): readonly Promise<unknown>[] => [
    store.write(encodeSpansAsExport(encodeSpanFields())),
    store.read(traceIdA, 'stale'),
    store.cluster.changeMembers(removal),
    store.cluster.transferLeadership(null),
    store.cluster.computeDigest(asIndex(1)),
  ];
  for (const request of sendRequests()) await expect(request).rejects.toMatchObject({ code: 'not-ready' });
  await node.machine.wait(store.close());
  for (const request of sendRequests())
    await expect(request).rejects.toMatchObject({
      code: 'not-ready',
      message: 'this node is stopping: try another node',
    });
});

test('never becomes ready after a fatal error during bootstrap', async () => {
  let isBootstrapped = false;
  for (let events = 0; !isBootstrapped; events += 1) {
    const node = new IsolatedNode();
    const store = await node.open(['n1']);
    await node.machine.runEvents(events);
    isBootstrapped = store.cluster.replicaStatus !== null;
    const message = 'the cluster was recovered without n1';
    node.transport.handlers?.onRejected(asNodeId('n1'), { code: 'recovered-without-you', sentence: message });
    expect(node.failure?.message).toContain(message);
    await node.runFor(2_000);
    expect(store.ready).toBe(false);
    await node.machine.wait(store.close());
  }
});

test('stops the node and fails all pending requests if an entry cannot be applied (bug l11)', async () => {
  const node = new IsolatedNode();
  const unreadable = makeEntryAfter(emptyLog, { payload: new TextEncoder().encode('no block at all') });
  await node.prepareDisk(initialHardState, { voters: [asReplicaId('n1#i1')], entries: [unreadable] });
  const store = await node.open(['n1']);
  const waiting = [store.write(encodeSpansAsExport(encodeSpanFields())), store.read(traceIdA, 'linearizable')];
  const outcomes = Promise.allSettled(waiting);
  await node.runFor(2_000);
  expect(node.failure?.message).toContain('block');
  expect(await outcomes).toMatchObject([
    { status: 'rejected', reason: { code: 'unavailable' } },
    { status: 'rejected', reason: { code: 'unavailable' } },
  ]);
});

describe('a stalled disk', () => {
  /** Restarts the node after writing, so that the trace's blocks are on disk but not in any cache. */
  async function startWithTraceOnDisk(): Promise<{ node: IsolatedNode; store: TraceStore }> {
    const node = new IsolatedNode();
    await node.prepareDisk(initialHardState, { voters: [asReplicaId('n1#i1')], entries: [] });
    const first = await node.open(['n1']);
    await node.runFor(2_000);
    // Write more blocks than a lookup reads in two rounds of disk I/O.
    for (let block = 0; block < 20; block += 1)
      await node.machine.wait(first.write(encodeSpansAsExport(encodeSpanFields())));
    node.machine.crash('process');
    const store = await node.open(['n1']);
    await node.runFor(2_000);
    expect(store.ready).toBe(true);
    return { node, store };
  }

  test('rejects a read with not-ready if the node stops before it completes', async () => {
    const { node, store } = await startWithTraceOnDisk();
    node.machine.disk.stall(node.machine.scheduler.nowMs + 1_000);
    const read = store.read(traceIdA, 'stale').catch((error: unknown) => error);
    await node.runFor(1);
    await node.machine.wait(store.close());
    expect(await node.machine.wait(read)).toMatchObject({ code: 'not-ready' });
  });

  test('fails a read with unavailable at its deadline', async () => {
    const { node, store } = await startWithTraceOnDisk();
    node.machine.disk.stall(Infinity);
    const read = store.read(traceIdA, 'stale').catch((error: unknown) => error);
    await node.runFor(limits.readDeadlineMs + 100);
    expect(await Promise.race([read, Promise.resolve('still waiting')])).toMatchObject({ code: 'unavailable' });
  });
});

describe('a node with a full ingest queue', () => {
  /** An export that fills a whole block. */
  const largeExport = encodeSpansAsExport(encodeSpanFields(bytesField(5, 'n'.repeat(limits.spanBytesMax - 100))));

  test('rejects further exports as unavailable, not as overloaded, if there is no leader', async () => {
    const node = new IsolatedNode();
    await node.prepareDisk(initialHardState, { voters, entries: [] });
    const store = await node.open(['n1', 'n2', 'n3']);
    const writes = Array.from({ length: limits.blocksInFlightMax + 2 }, async () =>
      store.write(largeExport).catch((error: unknown) => error),
    );
    expect(store.getAdmissionError()).toBeNull();
    await node.runFor(limits.queueWaitMsMax + 500);
    expect(store.getAdmissionError()).toMatchObject({ code: 'unavailable' });
    await node.runFor(limits.writeDeadlineMs);
    for (const outcome of await Promise.all(writes)) expect(outcome).toMatchObject({ code: 'unavailable' });
  });
});
