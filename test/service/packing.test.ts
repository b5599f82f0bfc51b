/**
 * When a cluster packs its log, and how packs interact with its other features (rules P1 to P5 in docs/protocol.md).
 */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { recoverDirectory } from '../../src/recovery/recover-directory.ts';
import { planRecovery } from '../../src/recovery/recovery-plan.ts';
import { readRecoverySource } from '../../src/recovery/recovery-source.ts';
import { reindexDirectory } from '../../src/recovery/reindex-directory.ts';
import { restoreBackup } from '../../src/recovery/restore-backup.ts';
import { KiB } from '../../src/common/units.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { asNodeId } from '../../src/raft/types.ts';
import { decodeEntry, encodeEntry } from '../../src/store/log/entry.ts';
import { FieldBuffer } from '../../src/store/packs/field-buffer.ts';
import { spanIdsStream } from '../../src/store/packs/pack-constants.ts';
import { PackStore, packStoreName } from '../../src/store/packs/pack-store.ts';
import { PackedLogStore } from '../../src/store/packs/packed-log-store.ts';
import { toHex } from '../../src/store/record.ts';
import { MemoryWorker } from '../archive/memory-worker.ts';
import { bootPlatform, createBackup, startSingleNode } from '../recovery/simulated-recovery.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { encodeTestExport } from '../store/export-fixtures.ts';
import { alterStream, otherCodec } from '../store/packs/pack-fixtures.ts';
import { sampleCases } from '../support/depth.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import {
  corruptStoredPack,
  listStoredPacks,
  getAppliedIndex,
  getPackingStatus,
  packAfterMs,
  restartNode,
  startPackingCluster,
  verifyNode,
  waitUntilPacked,
} from './packing-cluster.ts';
import { ClusterNode, scrubIntervalMs, type StoreCluster } from './store-cluster.ts';

const traces = Array.from({ length: 12 }, (_, position) => position + 1);
const formatsWithoutPacks = { oldest: 1, newest: 6 };
const tooNewPattern = /newer version \(format level \d+\)/;

async function expectTraces(cluster: StoreCluster, node: ClusterNode, expected = traces): Promise<void> {
  const names: string[] = [];
  for (const trace of expected) names.push(...(await cluster.readSpanNames(node, trace)));
  expect(names).toEqual(expected.map((trace) => `span of ${trace}`));
}

/** Returns a cluster in which every node has packed `traces`. */
async function startPackedCluster(configure?: (node: ClusterNode) => void): Promise<StoreCluster> {
  const cluster = await startPackingCluster({}, configure);
  await cluster.write(cluster.nodes[0], traces);
  await waitUntilPacked(cluster, ...cluster.nodes);
  return cluster;
}

describe('a faulty pack', () => {
  const storeWrongSpans = (): { mockRestore(): void } => {
    const write: PackStore['write'] = Reflect.get(PackStore.prototype, 'write');
    return vi.spyOn(PackStore.prototype, 'write').mockImplementation(function (this: PackStore, packs) {
      const alter = (record: Uint8Array): Uint8Array =>
        alterStream(record, spanIdsStream, (bytes) => bytes.fill(7), simCodec);
      return write.call(
        this,
        packs.map(({ range, record }) => ({ range, record: alter(record) })),
      );
    });
  };
  const failAssembly = (): { mockRestore(): void } =>
    vi.spyOn(FieldBuffer.prototype, 'append').mockThrow(new TypeError('a planted bug'));

  test.each([
    ['has wrong spans', storeWrongSpans],
    ['cannot be read', failAssembly],
  ])('that %s makes each node stop packing until it restarts, without losing spans', async (_, plantBug) => {
    const cluster = await startPackingCluster({}, (node) => (node.packAfterMs = 2_000));
    const bug = plantBug();
    onTestFinished(() => bug.mockRestore());
    const [first] = cluster.nodes;
    await cluster.write(first, traces);
    await cluster.runUntil(() => cluster.nodes.every((node) => getPackingStatus(node).state === 'failed'));
    bug.mockRestore();
    const packCounts = cluster.nodes.map((node) => getPackingStatus(node).packCount);
    await cluster.write(first, [13]);
    await cluster.runFor(6_000);
    for (const [position, node] of cluster.nodes.entries()) {
      const packCount = packCounts[position];
      expect(getPackingStatus(node)).toMatchObject({ state: 'failed', packCount, error: expect.any(String) });
      expect(listStoredPacks(node)).toHaveLength(packCount ?? 0);
      expect(node.logLines.filter((line) => line.startsWith('error'))).toEqual([expect.stringContaining('pack')]);
      await expectTraces(cluster, node, [...traces, 13]);
    }
    await restartNode(cluster, first);
    await waitUntilPacked(cluster, first);
    expect(getPackingStatus(first)).toMatchObject({ state: 'on', error: null });
    await expectTraces(cluster, first, [...traces, 13]);
  });
});

test('a retryable error is cleared by the next successful round, even if a backlog remains', async () => {
  const cluster = await startPackingCluster({ tuning: { packRoundBytes: 1 } }, (node) => (node.packAfterMs = null));
  const [node] = cluster.nodes;
  for (const trace of traces) await cluster.write(node, [trace, 100 + trace, 200 + trace]);
  await cluster.runFor(2 * packAfterMs);
  const install = vi.spyOn(PackedLogStore.prototype, 'install').mockRejectedValueOnce(new Error('transient failure'));
  onTestFinished(() => install.mockRestore());
  await cluster.scheduler.complete(node.stop());
  node.packAfterMs = packAfterMs;
  await cluster.start(node);
  await cluster.runUntil(() => getPackingStatus(node).error === 'transient failure');

  // Each round writes one pack, so the first round has ended by now.
  await cluster.runUntil(() => getPackingStatus(node).packCount === 2);
  const { error, pendingBytes } = getPackingStatus(node);
  expect(pendingBytes).toBeGreaterThan(0);
  expect(error).toBeNull();
});

describe('enabling packs', () => {
  test('with packing off, existing packs stay readable and new entries are not packed', async () => {
    const cluster = await startPackedCluster();
    const [node, other] = cluster.nodes;
    const { packCount } = getPackingStatus(node);
    await restartNode(cluster, node, { packAfterMs: null });
    const indexByTrace = await cluster.write(node, [13]);
    await waitUntilPacked(cluster, other);
    await cluster.runFor(1_000);
    expect(getPackingStatus(node)).toMatchObject({ state: 'off', packCount });
    expect(node.readEntryFromDisk(indexByTrace.get(13) ?? 0)).toBeDefined();
    await expectTraces(cluster, node, [...traces, 13]);
  });

  test('entries stay unpacked if a pack would save too little', async () => {
    const cluster = await startPackingCluster({ tuning: { packSavingsPercentMin: 99 } });
    const [node] = cluster.nodes;
    await cluster.write(node, traces);
    await cluster.runFor(3_000);
    expect(getPackingStatus(node)).toMatchObject({ state: 'on', packCount: 0, pendingBytes: 0 });
    await expectTraces(cluster, node);
  });
});

test.each(
  sampleCases(2, [
    { isPacking: true, limitBytes: 8_000, hasOldest: true },
    { isPacking: true, limitBytes: 3_500, hasOldest: false },
    { isPacking: false, limitBytes: 8_000, hasOldest: false },
  ]),
)('retention by size counts the bytes that are stored: %o', async ({ isPacking, limitBytes, hasOldest }) => {
  // A trim entry takes about 1,000 bytes. At these tiny limits, a series of trims would displace the newest spans.
  const cluster = await startPackingCluster(
    { retention: { ageMs: null, bytes: limitBytes }, tuning: { retentionWindowBytesMin: 100, trimEveryMs: 1_000 } },
    (node) => (node.packAfterMs = isPacking ? packAfterMs : null),
  );
  const [node] = cluster.nodes;
  // The entries take about 13,000 bytes, and their packs about 5,000.
  for (let first = 1; first < 48; first += 8) {
    await cluster.write(
      node,
      Array.from({ length: 8 }, (_, offset) => first + offset),
    );
    await cluster.runFor(2_000);
  }
  expect(await cluster.readSpanNames(node, 1)).toEqual(hasOldest ? ['span of 1'] : []);
  expect(getPackingStatus(node).bytes).toBeLessThanOrEqual(limitBytes);
  await expectTraces(cluster, node, [41, 48]);
});

test('a restored log that fits the size limit only when it is packed keeps its oldest spans', async () => {
  const cluster = await startPackingCluster({
    retention: { ageMs: null, bytes: 8_000 },
    tuning: { retentionWindowBytesMin: 100, trimEveryMs: 100 },
  });
  const [node] = cluster.nodes;
  // The entries take about 13,000 bytes, and their packs about 5,000.
  for (let first = 1; first < 48; first += 8) {
    await cluster.write(
      node,
      Array.from({ length: 8 }, (_, offset) => first + offset),
    );
    await cluster.runFor(2_000);
  }
  const files = [await createBackup(cluster, node)];
  for (const member of cluster.nodes) member.crash();
  const [id, disk] = [asNodeId('n7'), new SimDiskState(cluster.random.fork('restored'))];
  await cluster.scheduler.complete(
    restoreBackup({ platform: bootPlatform(cluster, disk), node: id, until: null, files }),
  );

  const restored = new ClusterNode(id, cluster, [id], disk);
  restored.packAfterMs = packAfterMs;
  // Packing a real log takes much longer than the interval between trims.
  disk.latency = { ...disk.latency, readMs: [20, 20], slowChance: 0 };
  cluster.joiningNodes.push(restored);
  await cluster.start(restored);
  await cluster.runUntil(() => restored.runningStore.ready);
  await cluster.runFor(10_000);
  await expectTraces(cluster, restored, [1, 48]);
});

test('the archive receives the original entries after they were packed', async () => {
  const worker = new MemoryWorker();
  const cluster = await startPackingCluster({
    archive: { location: 'memory', settings: { everyMs: 8_000, keep: [] }, worker },
  });
  const [node] = cluster.nodes;
  const indexByTrace = await cluster.write(node, traces);
  const originals = Array.from(indexByTrace.values(), (index) => node.readEntryFromDisk(index));
  await waitUntilPacked(cluster, ...cluster.nodes);
  expect(worker.files.size).toBe(0);
  // The restart empties the cache of entries.
  for (const member of cluster.nodes) member.crash();
  await cluster.start(...cluster.nodes);
  await cluster.runFor(12_000);
  expect([...worker.files.values()].flat().map((entry) => toHex(encodeEntry(entry)))).toEqual(originals);
});

test('the scrub finds a corrupt pack, and its entries are fetched from a peer and packed again', async () => {
  const cluster = await startPackedCluster();
  const [node] = cluster.nodes;
  await expectTraces(cluster, node);
  corruptStoredPack(node);
  await cluster.runFor(scrubIntervalMs + 2_000);
  const { scrubStatus, logRepairs } = node.runningStore.cluster;
  expect(scrubStatus?.findings).toBeGreaterThan(0);
  expect(logRepairs.repaired).toBeGreaterThan(0);
  expect(logRepairs.damaged).toBe(0);
  await waitUntilPacked(cluster, node);
  await expectTraces(cluster, node);
  await cluster.scheduler.complete(node.stop());
  expect(await verifyNode(cluster, node)).toEqual({ findings: [], blocks: traces.length });
});

test.each([
  { where: 'inside a pack', packEntriesMax: 64 },
  { where: 'between packs', packEntriesMax: 1 },
])('nodes start although no copy of their packs is left, with term boundaries $where', async ({ packEntriesMax }) => {
  const cluster = await startPackingCluster({ tuning: { packEntriesMax } }, (node) => (node.packAfterMs = null));
  const [first] = cluster.nodes;
  const restartAll = async (change: (node: ClusterNode) => unknown): Promise<void> => {
    await cluster.scheduler.complete(Promise.all(cluster.nodes.map((node) => node.stop())));
    for (const node of cluster.nodes) change(node);
    await cluster.start(...cluster.nodes);
    await cluster.waitUntilCaughtUp();
  };
  for (const trace of [1, 2, 3]) {
    await cluster.write(first, [trace]);
    await restartAll((node) => (node.packAfterMs = trace === 3 ? packAfterMs : null));
  }
  await waitUntilPacked(cluster, ...cluster.nodes);
  await restartAll((node) => (node.packAfterMs = null));
  await cluster.write(first, [4]);

  await restartAll((node) => node.disk.keyValues.delete(packStoreName));
  await cluster.write(first, [5]);
  await expectTraces(cluster, first, [4, 5]);
  await expect(cluster.readSpanNames(first, 1)).rejects.toThrow();
});

describe('offline commands on a packed directory', () => {
  test('verify checks the packed blocks, and reports a corrupt pack', async () => {
    const cluster = await startPackedCluster();
    const [node] = cluster.nodes;
    node.crash();
    expect(await verifyNode(cluster, node)).toEqual({ findings: [], blocks: traces.length });
    corruptStoredPack(node);
    expect((await verifyNode(cluster, node)).findings).not.toEqual([]);
  });

  test('reindex rebuilds a lost index', async () => {
    const cluster = await startPackedCluster();
    const [node] = cluster.nodes;
    const applied = getAppliedIndex(node);
    await cluster.scheduler.complete(node.stop());
    node.disk.loseStore('index');
    const reindexing = reindexDirectory({ platform: bootPlatform(cluster, node.disk), shouldStop: () => false });
    expect(await cluster.scheduler.complete(reindexing)).toMatchObject({ indexedTo: applied });
    expect(await verifyNode(cluster, node)).toEqual({ findings: [], blocks: traces.length });
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
    await expectTraces(cluster, node);
  });

  test('recover makes a new cluster with all traces, even if every entry is packed', async () => {
    const cluster = await startPackedCluster();
    const [{ id, disk }] = cluster.nodes;
    for (const node of cluster.nodes) node.crash();
    const source = await cluster.scheduler.complete(readRecoverySource(bootPlatform(cluster, disk), id));
    const { chosen, rejectionReason } = planRecovery([source], { keep: null, acceptLoss: false });
    expect(rejectionReason).toBeNull();
    await cluster.scheduler.complete(recoverDirectory(bootPlatform(cluster, disk), chosen));
    const recovered = await startSingleNode(cluster, id, disk);
    await cluster.write(recovered, [13]);
    await expectTraces(cluster, recovered, [...traces, 13]);
    expect(getPackingStatus(recovered).packCount).toBeGreaterThan(0);
    await cluster.scheduler.complete(recovered.stop());
    expect(await verifyNode(cluster, recovered)).toEqual({ findings: [], blocks: traces.length + 1 });
  });
});

test('with a zstd that compresses differently, packs verify and can repair a peer', async () => {
  const cluster = await startPackingCluster({}, (node) => {
    node.codec = realCodec;
    if (node.id === 'n3') node.packAfterMs = null;
  });
  const [first, second, unpacked] = cluster.nodes;
  const workload = new OtlpWorkload({ seed: 1, batches: 1, spansPerBatch: 400, startMs: 0 });
  await cluster.scheduler.complete(first.runningStore.write(workload.body(0)));
  const summarizedIndex = getAppliedIndex(first);
  await cluster.write(first, traces);
  await waitUntilPacked(cluster, first, second);
  for (const node of cluster.nodes) await cluster.scheduler.complete(node.stop());
  for (const node of cluster.nodes) node.codec = otherCodec;
  expect(await verifyNode(cluster, first)).toEqual({ findings: [], blocks: traces.length + 1 });

  unpacked.corruptEntry(summarizedIndex);
  await cluster.start(...cluster.nodes);
  await cluster.runUntil(() => unpacked.runningStore.cluster.logRepairs.repaired > 0);
  const repaired = decodeEntry(Buffer.from(unpacked.readEntryFromDisk(summarizedIndex) ?? '', 'hex'));
  expect(repaired.rewritten).toMatchObject({ cleanTo: 0 });
  await cluster.waitUntilCaughtUp();
  await expectTraces(cluster, first);
  await cluster.scheduler.complete(unpacked.stop());
  expect(await verifyNode(cluster, unpacked)).toEqual({ findings: [], blocks: traces.length + 1 });
});

test.each(
  sampleCases(2, [
    ['was upgraded after it stored those entries', formatsWithoutPacks],
    ['has supported packs from the start', supportedFormatLevels],
  ]),
)('a joining node packs old entries while it catches up with a cluster that %s', async (_, formats) => {
  const [blockCount, blockBytes] = [20, 256 * KiB];
  const limitBytes = 4 * blockBytes;
  const cluster = await startPackingCluster(
    { tuning: { packRawBytesTarget: limitBytes, packRoundBytes: limitBytes, packBacklogBytesMax: limitBytes } },
    (node) => Object.assign(node, { formats, packAfterMs: null }),
  );
  const [member] = cluster.nodes;
  const text = 'x'.repeat(blockBytes);
  for (let trace = 1; trace <= blockCount; trace += 1) {
    const request = encodeTestExport([{ trace, resource: 'r', scope: 's', text, startNs: 1, endNs: 2 }]);
    await cluster.scheduler.complete(member.runningStore.write(request));
  }
  const lastBlock = getAppliedIndex(member);
  // The restarts also empty the caches of entries.
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    node.formats = supportedFormatLevels;
  }
  await cluster.start(...cluster.nodes);
  await cluster.runFor(2_000);

  const node = cluster.createJoiningNode('n4');
  node.packAfterMs = packAfterMs;
  await cluster.start(node);
  await cluster.runUntil(() => cluster.leader?.runningStore.cluster.status.applicants.length === 1);
  // With fast reads, the node would catch up before its packer has been polled.
  for (const { disk } of cluster.nodes) disk.latency = { ...disk.latency, readMs: [200, 200], slowChance: 0 };
  const change = { kind: 'add', node: node.id, replaces: null, expected: null } as const;
  member.runningStore.cluster.changeMembers(change).catch(() => undefined);
  await cluster.runUntil(() => (node.runningStore.cluster.packingStatus?.packCount ?? 0) > 0);
  expect(getAppliedIndex(node)).toBeLessThan(lastBlock);

  // The node has packs, even though its log may not have reached the entry that raised the level.
  node.crash();
  for (const { disk } of cluster.nodes) disk.heal();
  node.formats = formatsWithoutPacks;
  await expect(cluster.start(node)).rejects.toThrow(tooNewPattern);
  node.crash();
  node.formats = supportedFormatLevels;
  await cluster.start(node);
  await cluster.runUntil(() => node.runningStore.ready);
  await waitUntilPacked(cluster, node);
  for (const trace of [1, blockCount]) expect(await cluster.readSpanNames(node, trace)).toEqual([text]);
});
