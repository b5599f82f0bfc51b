/**
 * The scrub finds corruption in data that is never read, while peers can still repair it (rules F2, F3 in
 * docs/protocol.md).
 */
import { expect, test } from 'vitest';
import { bucketKey, verifyRecord, addRecordChecksum } from '../../../src/store/index/index-records.ts';
import { decodePostings, encodePostings } from '../../../src/store/index/postings.ts';
import { asIndex, emptyLog, type Entry, type LogPosition } from '../../../src/raft/types.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { limits } from '../../../src/common/limits.ts';
import { hourMs } from '../../../src/common/units.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import type { BaseRecord } from '../../../src/store/log/base-record.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { getPosition } from '../../../src/store/log/entry.ts';
import { Scrubber } from '../../../src/replication/maintenance/scrub.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { type ClusterNode, scrubIntervalMs, StoreCluster } from '../../service/store-cluster.ts';
import { noPacks } from '../../support/no-packs.ts';

const traces = Array.from({ length: 12 }, (_, i) => i + 1);
/** Long enough for one pass over this small log, and for the repair. */
const passMs = 10_000;
const defaultOptions = {
  ...noPacks,
  index: { verifyBlock: async () => true },
  logger: silentLogger,
  isBusy: () => false,
  getRecentEntryBytes: () => 0,
  bytesPerSecond: 1_000_000,
  passDelayMs: 1_000_000,
};

async function startClusterWithTraces(): Promise<{
  cluster: StoreCluster;
  nodes: readonly [ClusterNode, ClusterNode];
  oldIndex: number;
}> {
  const cluster = new StoreCluster({ logVerifyBytes: 600 });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const { leader } = cluster;
  if (leader === null) throw new Error('expected a leader');
  const other = cluster.nodes.find((node) => node !== leader);
  if (other === undefined) throw new Error('expected a follower');
  const entryByTrace = await cluster.write(leader, traces);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  return { cluster, nodes: [other, leader], oldIndex: entryByTrace.get(4) ?? 0 };
}

test('finds a corrupt entry that is never read, and repairs it from a peer', async () => {
  const { cluster, nodes, oldIndex } = await startClusterWithTraces();
  const [victim, healthy] = nodes;
  victim.crash();
  victim.corruptEntry(oldIndex);
  await cluster.start(victim);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(passMs);
  expect(victim.readEntryFromDisk(oldIndex)).toBe(healthy.readEntryFromDisk(oldIndex));
  expect(victim.logLines).toContain('warn: log scrub found a corrupt entry; repairing it from another node');
  expect(victim.store?.cluster.scrubStatus).toMatchObject({ findings: 1 });
  expect(victim.store?.cluster.logRepairs).toEqual({ damaged: 0, repaired: 1 });
});

test('repairs a corrupt entry from the cache, even with all peers down', async () => {
  const { cluster, nodes, oldIndex } = await startClusterWithTraces();
  const [victim, other] = nodes;
  const before = victim.readEntryFromDisk(oldIndex);
  for (const node of cluster.nodes) if (node !== victim) node.crash();
  victim.corruptEntry(oldIndex);
  await cluster.runFor(passMs + scrubIntervalMs);
  expect(victim.readEntryFromDisk(oldIndex)).toBe(before);
  expect(victim.store?.cluster.logRepairs).toEqual({ damaged: 0, repaired: 1 });
  expect(other.store).toBeNull();
});

test('finds nothing in a healthy log, and starts another pass after a delay', async () => {
  const { cluster, nodes } = await startClusterWithTraces();
  const [node] = nodes;
  await cluster.runFor(passMs);
  const status = node.store?.cluster.scrubStatus;
  expect(status).toMatchObject({ findings: 0 });
  expect(status?.lastPassMs).not.toBeNull();
  expect(status?.entries).toBeLessThanOrEqual(node.store?.cluster.replicaStatus?.applied ?? 0);
  await cluster.runFor(scrubIntervalMs + passMs);
  expect(node.store?.cluster.scrubStatus?.entries).toBeGreaterThan(status?.entries ?? Infinity);
});

test('rebuilds the index if a trace does not map to its block', async () => {
  const { cluster, nodes } = await startClusterWithTraces();
  const [victim] = nodes;
  await cluster.scheduler.complete(victim.stop());
  clearFirstBucket(victim);
  await cluster.start(victim);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(passMs);
  expect(victim.logLines).toContain('warn: rebuilding the index from the log');
  expect(victim.logFields).toContainEqual({ reason: expect.stringMatching(/missing a trace in entry \d+/) });
  for (const trace of traces) expect(await cluster.readSpanNames(victim, trace)).toEqual([`span of ${trace}`]);
});

test('skips entries that are trimmed during a pass, without reporting corruption', async () => {
  const machine = new SimulatedMachine(1);
  const entries: Entry[] = [];
  const getEnd = (): LogPosition => entries.map(getPosition).at(-1) ?? emptyLog;
  while (entries.length < 12) entries.push(makeEntryAfter(getEnd(), { payload: new Uint8Array(0) }));
  let base = 0;
  const readIndexes: number[] = [];
  const makeBase = (index: number): BaseRecord => ({
    clusterId: 'c1',
    position: entries.slice(0, index).map(getPosition).at(-1) ?? emptyLog,
    timeMs: 0,
    configuration: createVoterConfiguration([]),
    configurationIndex: emptyLog.index,
    formatLevel: 1,
  });
  const scrub = Scrubber.start({
    ...defaultOptions,
    platform: machine.platform,
    log: {
      get base() {
        return makeBase(base);
      },
    },
    logReader: {
      readStoredEntry: async (index) => {
        readIndexes.push(index);
        if (index === 3) base = 8;
        if (index <= base) throw new CorruptEntryError(index, 'it is missing');
        return entries[index - 1] ?? null;
      },
    },
    getAppliedIndex: () => asIndex(12),
  });
  await machine.scheduler.run({ afterEvent: () => scrub.status.lastPassMs !== null });
  expect(readIndexes).toEqual([1, 2, 3, 9, 10, 11, 12]);
  expect(scrub.status.findings).toBe(0);
  scrub.job.stop();
});

test('starts at different entries after restarts, and reads every entry once per pass', async () => {
  const [baseIndex, entryCount] = [500, 3_500];
  const allIndexes = Array.from({ length: entryCount }, (_, offset) => baseIndex + 1 + offset);
  const startIndexes = new Set<number | undefined>();
  for (let seed = 1; seed <= 8; seed += 1) {
    const machine = new SimulatedMachine(seed);
    const readIndexes: number[] = [];
    const scrub = Scrubber.start({
      ...defaultOptions,
      platform: machine.platform,
      log: { base: { position: { index: baseIndex } } as BaseRecord },
      logReader: {
        readStoredEntry: async (index) => {
          readIndexes.push(index);
          return null;
        },
      },
      getAppliedIndex: () => asIndex(baseIndex + entryCount),
    });
    await machine.scheduler.run({ afterEvent: () => scrub.status.lastPassMs !== null });
    scrub.job.stop();
    expect(readIndexes.toSorted((a, b) => a - b)).toEqual(allIndexes);
    startIndexes.add(readIndexes[0]);
  }
  expect(startIndexes.size).toBeGreaterThan(2);
});

test.each([
  { scenario: 'a quiet node', initialCount: 10, failedReadCount: 0, expectedHours: [0, 24] },
  { scenario: 'a node that starts empty', initialCount: 0, failedReadCount: 0, expectedHours: [1, 25] },
  { scenario: 'a node whose first pass fails', initialCount: 10, failedReadCount: 1, expectedHours: [0, 1, 25] },
])(
  '$scenario scrubs at hours $expectedHours after startup',
  async ({ initialCount, failedReadCount, expectedHours }) => {
    const { platform, scheduler } = new SimulatedMachine(1);
    const startMs = platform.clock.monotonicMs();
    const getHour = (): number => Math.round((platform.clock.monotonicMs() - startMs) / hourMs);
    const passHours: number[] = [];
    let entryCount = initialCount;
    const scrub = Scrubber.start({
      ...defaultOptions,
      platform,
      passDelayMs: limits.scrubRestMs,
      log: { base: null },
      logReader: {
        readStoredEntry: async (index) => {
          if (index === 1) passHours.push(getHour());
          if (passHours.length <= failedReadCount) throw new Error('out of memory');
          return null;
        },
      },
      getAppliedIndex: () => asIndex(entryCount),
    });
    entryCount = 10;
    await scheduler.run({ afterEvent: () => getHour() > 25 });
    scrub.job.stop();
    expect(passHours).toEqual(expectedHours);
  },
);

/** Scrubs a log that receives 2.6 MB per second, or 30,000 spans, and retains 200 seconds of them. */
async function scrubUnderIngest(isBusy: () => boolean) {
  const { platform, scheduler } = new SimulatedMachine(1);
  const [entry, retainedCount] = [{ kind: 'noop', payload: new Uint8Array(2_600_000) } as Entry, 200];
  const startMs = platform.clock.monotonicMs();
  const getBaseIndex = (): number => Math.floor((platform.clock.monotonicMs() - startMs) / 1_000);
  const unchecked = new Set(Array.from({ length: 800 }, (_, offset) => retainedCount + 1 + offset));
  const scrub = Scrubber.start({
    ...defaultOptions,
    platform,
    isBusy,
    log: {
      get base() {
        return { position: { index: getBaseIndex() } } as BaseRecord;
      },
    },
    logReader: {
      readStoredEntry: async (index) => {
        unchecked.delete(index);
        return entry;
      },
    },
    getAppliedIndex: () => asIndex(getBaseIndex() + retainedCount),
    getRecentEntryBytes: () => entry.payload.length,
  });
  await scheduler.run({ afterEvent: () => getBaseIndex() >= 1_000 });
  scrub.job.stop();
  return { ...scrub.status, uncheckedCount: unchecked.size };
}

test('checks every entry before it expires, although ingest exceeds the configured rate', async () => {
  const result = await scrubUnderIngest(() => false);
  expect(result).toMatchObject({ uncheckedCount: 0, missedEntries: 0 });
  expect(result.lagMs).toBeLessThan(400_000);
});

test('reports its lag and the missed entries while writes keep it paused', async () => {
  const { missedEntries, lagMs } = await scrubUnderIngest(() => true);
  expect(missedEntries).toBeGreaterThanOrEqual(799);
  expect(lagMs).toBeGreaterThanOrEqual(1_000_000);
});

/** Empties the posting lists in the first stored hash bucket of the trace index, and keeps the checksum valid. */
function clearFirstBucket(node: ClusterNode): void {
  const index = node.disk.keyValue('index');
  for (let window = 0; window < traces.length; window += 1) {
    for (let bucket = 0; bucket < 256; bucket += 1) {
      const key = bucketKey(window, bucket);
      const record = index.contents.get(toByteKey(key));
      if (record === undefined) continue;
      const postings = decodePostings(verifyRecord(key, record, 'a bucket'), bucket, asIndex(1));
      const changed = (postings ?? []).map((posting) => ({ ...posting, indices: [] }));
      index.apply([{ key: toByteKey(key), value: addRecordChecksum(key, encodePostings(changed, asIndex(1))) }], true);
      return;
    }
  }
  throw new Error('there is nothing in the index');
}
