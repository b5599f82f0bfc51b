/**
 * Deleted traces must leave no bytes on a node's disk. The first test searches the files of a real LevelDB.
 *
 * A deletion is a tombstone in a log entry of the kind `erase`. `cleanTo` is the purge watermark: the log index up to
 * which all deletions have been purged. `uncleanBlocks` counts the blocks that still contain deleted traces.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { type VerifiedDirectory, verifyDirectory } from '../../../src/recovery/verify-directory.ts';
import type { SpaceLevel } from '../../../src/platform/disk-space.ts';
import { Sleeper } from '../../../src/platform/timers.ts';
import type { Platform } from '../../../src/platform/platform.ts';
import { openRealPlatform } from '../../../src/platform/real/platform.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import {
  asIndex,
  asReplicaId,
  emptyLog,
  type Entry,
  type LogIndex,
  type LogPosition,
} from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { readSpanCount } from '../../../src/store/blocks/block-format.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { MutableTombstoneSet } from '../../../src/store/tombstone-set.ts';
import type { Finding } from '../../../src/store/finding.ts';
import { TraceIndexer } from '../../../src/store/index/trace-indexer.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { findHashError, getPosition, sealEntry } from '../../../src/store/log/entry.ts';
import { encodeTombstoneRecord, type TombstoneRecord } from '../../../src/store/log/tombstone-record.ts';
import { LogReader } from '../../../src/store/log/log-reader.ts';
import { TracePurger, type TracePurgerOptions } from '../../../src/replication/maintenance/trace-purger.ts';
import { encodeTestExport, type TestSpan, makeTraceId } from '../../store/export-fixtures.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';
import { noPacks } from '../../support/no-packs.ts';
import { createPackInfo, PackCatalog } from '../../../src/store/packs/pack-catalog.ts';

const secret = 'Ada-Lovelace-4711';
const retained = 'Charles-Babbage-12';

/** Entry n has spans of traces n and n + 1, except that entry 21 has trace 5 instead of trace 21. */
function buildEntries(platform: Platform, count: number): Entry[] {
  const built: Entry[] = [];
  for (let index = 1; index <= count; index += 1) {
    const spans = [index === 21 ? 5 : index, index + 1].map((trace): TestSpan => ({
      ...{ trace, startNs: index, endNs: index + 5, scope: 'http' },
      resource: trace === 5 ? `resource of ${secret}` : 'shop',
      text: trace === 5 ? secret : trace === 6 ? retained : `operation ${index}`,
    }));
    const request = encodeTestExport(spans);
    const builder = new BlockBuilder({ codec: platform.codec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    const last = built.at(-1);
    const { payload } = builder.seal(index, 1_000, 2);
    built.push(makeEntryAfter(last === undefined ? emptyLog : getPosition(last), { payload }));
  }
  return built;
}

async function openNode(dataDir: string) {
  const platform = await openRealPlatform({ dataDir });
  const log = await BlockLog.open({ kvStore: await platform.disk.openKeyValue('log') });
  if (log.base === null)
    await log.bootstrap({
      clusterId: 'c1',
      configuration: createVoterConfiguration([asReplicaId('n1#i1')]),
      formatLevel: 5,
    });
  const fatal = (error: Error): void => expect.fail(error.message);
  const common = { platform, log, logger: silentLogger, clock: platform.clock };
  const reader = new LogReader({ ...common, peers: () => [], sendFetch: () => false, fatal });
  const index = await TraceIndexer.open({ ...common, entries: reader, incarnation: 'i1' });
  return { ...common, logReader: reader, index };
}

/**
 * Runs `quorate verify`, asserts that the log and the index are intact, and returns its deletion counts. Hard state
 * findings are ignored, because these tests have no hard state.
 */
async function verifyDeletions(dataDir: string): Promise<Partial<VerifiedDirectory>> {
  const findings: Finding[] = [];
  const onFinding = (finding: Finding): void => void (finding.part !== 'hard state' && findings.push(finding));
  const { deletedTraces, uncleanBlocks } = await verifyDirectory({
    ...(await openRealPlatform({ dataDir })),
    onFinding,
  });
  expect(findings).toEqual([]);
  return { deletedTraces, uncleanBlocks };
}

// Without a restart, the old bytes may still be in LevelDB's memtable.
test.each([
  ['stored before a restart', true],
  ['that was just stored', false],
])('purges a trace %s from all files, compressed or not, and leaves the directory valid', async (_, restarts) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'quorate-purger-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  let node = await openNode(dataDir);
  const [uncommitted, ...reversed] = buildEntries(node.platform, 21).toReversed();
  const blocks = reversed.toReversed();
  const record: TombstoneRecord = {
    ...{ previous: emptyLog, deletion: 1, isLast: true, ticket: null, by: null, atMs: 0, spans: 2 },
    traceIds: makeTraceId(5),
  };
  const payload = encodeTombstoneRecord(record);
  const draft = makeEntryAfter(getPosition(blocks[19] as Entry), { payload, term: 2 });
  const tombstoneEntry = sealEntry({ ...draft, kind: 'erase' });
  const written = [...blocks, tombstoneEntry];
  // A leader appended an entry and crashed, and its successor overwrites that entry.
  node.log.stage({ sequence: 1, truncateFrom: null, entries: [...blocks, uncommitted as Entry] });
  await node.log.flush();
  node.log.stage({ sequence: 2, truncateFrom: tombstoneEntry.index, entries: [tombstoneEntry] });
  await node.log.flush();
  for (const entry of written) node.index.apply(entry);
  if (restarts) {
    await node.index.close();
    await node.log.close();
    expect(await findStoredKeywords(dataDir, [secret, retained])).toEqual([secret, retained]);
    expect(await verifyDeletions(dataDir)).toEqual({ deletedTraces: 1, uncleanBlocks: 2 });
    node = await openNode(dataDir);
  }
  const tombstones = new MutableTombstoneSet();
  const fingerprint = computeFingerprint(makeTraceId(5));
  const purged = new Set<LogIndex>();
  const purger = new TracePurger({
    ...noPacks,
    diskMonitor: { level: 'ample' },
    ...node,
    tombstones,
    localLog: {
      lastIndex: null,
      isBacklogUnknown: false,
      isPurgedThrough: () => true,
      compactTrimmedEntries: async () => true,
    },
    unpurgedBlocks: {
      isEmpty: true,
      listBlocks: async () => (await node.index.lookup(fingerprint)).filter((block) => !purged.has(block)),
      markPurged: (block) => purged.add(block),
    },
  });
  purger.poll();
  expect(purger.state.cleanTo).toBe(0);
  tombstones.apply({ ...record, index: tombstoneEntry.index });
  purger.poll();
  await purger.job.idle();
  expect(purger.state.cleanTo).toBe(21);
  expect(purged).toEqual(new Set([4, 5]));
  expect(await node.index.lookup(fingerprint)).toEqual([]);
  expect(await node.index.lookup(computeFingerprint(makeTraceId(6)))).toEqual([5, 6]);
  expect(await node.log.compactor.readPurgeRecord()).toMatchObject({ cleanTo: 21, blocks: [] });
  await node.index.close();
  await node.log.close();
  expect(await findStoredKeywords(dataDir, [secret, retained])).toEqual([retained]);

  expect(await verifyDeletions(dataDir)).toEqual({ deletedTraces: 1, uncleanBlocks: 0 });
});

/** Creates a purger over in-memory entries. `addTombstone(n)` deletes trace n, with a tombstone at log index 10 + n. */
function createPurger(
  machine: SimulatedMachine,
  stored: Map<LogIndex, Entry>,
  {
    corruptIndex,
    onIndexed = () => undefined,
    ...overrides
  }: { readonly corruptIndex?: LogIndex; readonly onIndexed?: () => void } & Partial<
    Pick<TracePurgerOptions, 'packs' | 'packer' | 'diskMonitor'>
  >,
  log: { base: { readonly position: LogPosition } | null; deletedTo: number } = { base: null, deletedTo: 0 },
) {
  const tombstones = new MutableTombstoneSet();
  const addTombstone = (deletion: number): void =>
    tombstones.apply({
      ...{ previous: emptyLog, deletion, isLast: true, ticket: null, by: null, atMs: 0, spans: 1 },
      ...{ traceIds: makeTraceId(deletion), index: asIndex(10 + deletion) },
    });
  const unpurgedBlocks = new Set(stored.keys());
  const disk = {
    hasDroppedWindows: false,
    hasTrimmedLocalBlocks: false,
    compacted: [] as (readonly [first: number, last: number])[],
  };
  const index = {
    applied: asIndex(100),
    compactDroppedWindows: async () => !disk.hasDroppedWindows,
    endPurge: vi.fn<() => void>(),
    purgeTraces: async () => {
      onIndexed();
      return new Map<LogIndex, Error>();
    },
  };
  const localLog = {
    lastIndex: null as LogIndex | null,
    isBacklogUnknown: false,
    base: 0,
    isPurgedThrough: (block: LogIndex): boolean => block <= localLog.base,
    compactTrimmedEntries: async () => !disk.hasTrimmedLocalBlocks,
  };
  const purger = new TracePurger({
    ...noPacks,
    diskMonitor: { level: 'ample' },
    ...overrides,
    ...{ platform: machine.platform, logger: silentLogger, tombstones },
    localLog,
    log: {
      get base() {
        return log.base as BlockLog['base'];
      },
      compactor: {
        hasDeletedThrough: (last) => last <= log.deletedTo,
        hasReplacedEntries: false,
        compactReplacedEntries: async () => undefined,
        compactRange: async (first, last) => void disk.compacted.push([first, last]),
        readPurgeRecord: async () => null,
        writePurgeRecord: async () => undefined,
      },
    },
    logReader: {
      readStoredEntry: async (block) => {
        if (block === corruptIndex) throw new CorruptEntryError(block, 'its checksum is wrong');
        return stored.get(block) ?? null;
      },
      rewrite: async (entry) => stored.set(entry.index, entry).has(entry.index),
    },
    index,
    unpurgedBlocks: {
      isEmpty: true,
      listBlocks: async () => [...unpurgedBlocks],
      markPurged: (block) => unpurgedBlocks.delete(block),
    },
  });
  return { purger, addTombstone, tombstones, unpurgedBlocks, index, disk, localLog };
}

test('applies a deletion that arrives while the block is being purged for another one', async () => {
  const machine = new SimulatedMachine(1);
  const [first] = buildEntries(machine.platform, 1) as [Entry];
  const stored = new Map([[first.index, first]]);
  const { purger, addTombstone, tombstones } = createPurger(machine, stored, {
    onIndexed: () => tombstones.size === 1 && addTombstone(2),
  });
  addTombstone(1);
  purger.poll();
  await machine.wait(purger.job.idle());
  const rewritten = stored.get(first.index) ?? first;
  expect(readSpanCount(rewritten.payload)).toBe(0);
  expect(findHashError(rewritten)).toBeNull();
});

test('does not report a deletion loaded from disk as purged until the index has caught up to it', async () => {
  const machine = new SimulatedMachine(1);
  const [first] = buildEntries(machine.platform, 1) as [Entry];
  const stored = new Map([[first.index, first]]);
  const { purger, addTombstone, unpurgedBlocks, index } = createPurger(machine, stored, {});
  // The node started with an empty index, which lists no blocks yet.
  index.applied = emptyLog.index;
  unpurgedBlocks.clear();
  addTombstone(1);
  purger.poll();
  await machine.wait(purger.job.idle());
  expect(purger.state.cleanTo).toBe(0);

  index.applied = asIndex(11);
  unpurgedBlocks.add(first.index);
  await machine.wait(new Sleeper(machine.platform.clock).sleep(2 * limits.purgePollMs));
  purger.poll();
  await machine.wait(purger.job.idle());
  expect(purger.state.cleanTo).toBe(11);
  expect(readSpanCount((stored.get(first.index) ?? first).payload)).toBe(1);
});

test('does not report a purge until the local log has been opened and trimmed', async () => {
  const machine = new SimulatedMachine(1);
  const { purger, addTombstone, localLog } = createPurger(machine, new Map(), {});
  const poll = async (): Promise<LogIndex> => {
    await machine.wait(new Sleeper(machine.platform.clock).sleep(2 * limits.purgePollMs));
    purger.poll();
    await machine.wait(purger.job.idle());
    return purger.state.cleanTo;
  };
  localLog.isBacklogUnknown = true;
  addTombstone(1);
  expect(await poll(), 'opening').toBe(0);
  Object.assign(localLog, { isBacklogUnknown: false, lastIndex: asIndex(5) });
  expect(await poll(), 'open').toBe(0);
  localLog.base = 5;
  expect(await poll(), 'trimmed').toBe(11);
});

test('a corrupt block does not prevent purging the others, but keeps the purge incomplete', async () => {
  const machine = new SimulatedMachine(1);
  const stored = new Map(buildEntries(machine.platform, 3).map((entry) => [entry.index, entry]));
  const { purger, addTombstone, unpurgedBlocks, index } = createPurger(machine, stored, { corruptIndex: asIndex(2) });
  addTombstone(3);
  purger.poll();
  await machine.wait(purger.job.idle());
  expect(index.endPurge).toHaveBeenCalledOnce();
  expect([...stored.values()].map(({ payload }) => readSpanCount(payload))).toEqual([2, 2, 1]);
  expect([...unpurgedBlocks]).toEqual([2]);
  expect(purger.state).toEqual({ cleanTo: 0, sinceMs: null });
});

test.each(['an unreadable block', 'a full disk', 'an untrimmed local log', 'a pause'] as const)(
  'reports a purge that %s has stalled, until it completes',
  async (cause) => {
    const machine = new SimulatedMachine(1);
    const [entry] = buildEntries(machine.platform, 1) as [Entry];
    const stored = new Map([[entry.index, entry]]);
    const { purger, addTombstone, localLog } = createPurger(machine, stored, {});
    const pollForMinutes = async (minutes: number, canRun: boolean): Promise<void> => {
      for (let minute = 0; minute < minutes; minute += 1) {
        purger.poll({ canRun });
        await machine.wait(new Sleeper(machine.platform.clock).sleep(minuteMs));
      }
    };
    await pollForMinutes(2, true);
    expect(purger.stalledMs).toBe(0);

    if (cause === 'an unreadable block') stored.clear();
    if (cause === 'an untrimmed local log') localLog.lastIndex = asIndex(5);
    const resume = cause === 'a pause' ? await purger.pause() : null;
    addTombstone(1);
    await pollForMinutes(10, cause !== 'a full disk');
    expect(purger.stalledMs).toBeGreaterThan(9 * minuteMs);
    expect(purger.job.status.failureCount > 0).toBe(cause === 'an unreadable block');

    stored.set(entry.index, entry);
    localLog.base = 5;
    resume?.();
    await pollForMinutes(2, true);
    expect([purger.state.cleanTo, purger.stalledMs]).toEqual([11, 0]);
  },
);

test('does not unpack entries while the disk is almost full, and keeps the purge incomplete', async () => {
  const machine = new SimulatedMachine(1);
  const entries = buildEntries(machine.platform, 1);
  const catalog = new PackCatalog();
  catalog.add(createPackInfo(entries, { bytes: 1, entryBytes: 3 }));
  const unpacked: LogIndex[] = [];
  const { purger, addTombstone } = createPurger(machine, new Map(entries.map((entry) => [entry.index, entry])), {
    packs: { ...noPacks.packs, catalog, unpack: async (block) => void unpacked.push(block) },
    diskMonitor: { level: 'reserve' },
  });
  addTombstone(1);
  purger.poll();
  await machine.wait(purger.job.idle());
  expect(unpacked).toEqual([]);
  expect(purger.state.cleanTo).toBe(0);
});

test.each([
  ['ample', limits.purgeBatchPacksMax],
  ['low', 1],
] as const)(
  'a purge that a full disk interrupted resumes in bounded batches when space is %s',
  async (level, maxBatchSize) => {
    const machine = new SimulatedMachine(1);
    const entries = buildEntries(machine.platform, limits.purgeBatchPacksMax + 2);
    // Every block has a pack of its own, and a span of a deleted trace.
    const catalog = new PackCatalog();
    for (const entry of entries) catalog.add(createPackInfo([entry], { bytes: 1, entryBytes: 3 }));
    const batchSizes: number[] = [];
    let unpackedCount = 0;
    const diskMonitor = { level: 'reserve' as SpaceLevel };
    const { purger, addTombstone, unpurgedBlocks } = createPurger(
      machine,
      new Map(entries.map((entry) => [entry.index, entry])),
      {
        packs: { ...noPacks.packs, catalog, unpack: async () => void (unpackedCount += 1) },
        packer: {
          repackGaps: async () => {
            batchSizes.push(unpackedCount);
            unpackedCount = 0;
          },
        },
        diskMonitor,
      },
    );
    for (const { index } of entries) addTombstone(index);
    purger.poll();
    await machine.wait(purger.job.idle());

    diskMonitor.level = level;
    await machine.wait(new Sleeper(machine.platform.clock).sleep(limits.summaryRetryMs));
    purger.poll();
    await machine.wait(purger.job.idle());
    expect(Math.max(...batchSizes)).toBe(maxBatchSize);
    expect(unpurgedBlocks.size).toBe(0);
    expect(purger.state.cleanTo).toBe(10 + entries.length);
  },
);

test('if a block expires between two batches, the purge stays incomplete until the block is deleted', async () => {
  const machine = new SimulatedMachine(1);
  const entries = buildEntries(machine.platform, 2);
  const catalog = new PackCatalog();
  for (const entry of entries) catalog.add(createPackInfo([entry], { bytes: 1, entryBytes: 3 }));
  const log = { base: null as { position: LogPosition } | null, deletedTo: 0 };
  const expireAll = async (): Promise<void> => {
    log.base = { position: getPosition(entries[1] as Entry) };
    unpurgedBlocks.clear();
  };
  const { purger, addTombstone, unpurgedBlocks } = createPurger(
    machine,
    new Map(entries.map((entry) => [entry.index, entry])),
    // Low space limits each batch to one pack.
    { packs: { ...noPacks.packs, catalog }, packer: { repackGaps: expireAll }, diskMonitor: { level: 'low' } },
    log,
  );
  addTombstone(2);
  purger.poll();
  await machine.wait(purger.job.idle());
  expect(purger.state.cleanTo).toBe(0);

  log.deletedTo = 2;
  await machine.wait(new Sleeper(machine.platform.clock).sleep(2 * limits.purgePollMs));
  purger.poll();
  await machine.wait(purger.job.idle());
  expect(purger.state.cleanTo).toBe(12);
});

test('if a block expires during a purge, the purge stays incomplete until the block and its index window are compacted away', async () => {
  const machine = new SimulatedMachine(1);
  const built = buildEntries(machine.platform, 3);
  const log = { base: null as { position: LogPosition } | null, deletedTo: 0 };
  const expire = (): void => void (log.base = { position: getPosition(built[1] as Entry) });
  const { purger, addTombstone, disk } = createPurger(
    machine,
    new Map(built.map((entry) => [entry.index, entry])),
    { onIndexed: expire },
    log,
  );
  addTombstone(1);
  const pollOnce = async (): Promise<number> => {
    await machine.wait(new Promise<void>((resolve) => machine.scheduler.after(limits.purgePollMs, resolve)));
    purger.poll();
    await machine.wait(purger.job.idle());
    return purger.state.cleanTo;
  };
  expect(await pollOnce()).toBe(0);
  log.deletedTo = 2;
  disk.hasDroppedWindows = true;
  expect(await pollOnce()).toBe(0);
  disk.hasDroppedWindows = false;
  disk.hasTrimmedLocalBlocks = true;
  expect(await pollOnce()).toBe(0);
  disk.hasTrimmedLocalBlocks = false;
  vi.spyOn(machine.platform.compute, 'isWarmingUp', 'get').mockReturnValueOnce(true);
  expect(await pollOnce()).toBe(0);
  expect(await pollOnce()).toBe(11);
  expect(disk.compacted).toContainEqual([0, 2]);
});
