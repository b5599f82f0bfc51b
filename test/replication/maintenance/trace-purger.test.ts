/** Deleted traces leave the disk of a node: real LevelDB, read byte by byte. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { type VerifiedDirectory, verifyDirectory } from '../../../src/cli/offline/verify-directory.ts';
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
import { TombstoneTable } from '../../../src/store/tombstone-set.ts';
import type { Finding } from '../../../src/store/finding.ts';
import { TraceIndexer } from '../../../src/store/index/trace-indexer.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { findHashError, getPosition, sealEntry } from '../../../src/store/log/entry.ts';
import { encodeTombstoneRecord, type TombstoneRecord } from '../../../src/store/log/tombstone-record.ts';
import { LogReader } from '../../../src/store/log/log-reader.ts';
import { TracePurger } from '../../../src/replication/maintenance/trace-purger.ts';
import { encodeTestExport, type TestSpan, makeTraceId } from '../../store/export-fixtures.ts';
import { Machine } from '../../store/machine.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';

const secret = 'Ada-Lovelace-4711';
const kept = 'Charles-Babbage-12';

/** Entry n has spans of the traces n and n + 1; entry 21 has some of trace 5, too. */
function entries(platform: Platform, count: number): Entry[] {
  const made: Entry[] = [];
  for (let at = 1; at <= count; at += 1) {
    const spans = [at === 21 ? 5 : at, at + 1].map((trace): TestSpan => ({
      ...{ trace, startNs: at, endNs: at + 5, scope: 'http' },
      resource: trace === 5 ? `resource of ${secret}` : 'shop',
      text: trace === 5 ? secret : trace === 6 ? kept : `operation ${at}`,
    }));
    const request = encodeTestExport(spans);
    const builder = new BlockBuilder({ codec: platform.codec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    const last = made.at(-1);
    const { payload } = builder.seal(at, 1_000, 2);
    made.push(makeEntryAfter(last === undefined ? emptyLog : getPosition(last), { payload }));
  }
  return made;
}

async function openNode(dataDir: string) {
  const platform = await openRealPlatform({ dataDir });
  const log = await BlockLog.open({ keyValue: await platform.disk.openKeyValue('log') });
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
  return { ...common, entries: reader, index };
}

/** What `quorate verify` says of deletions, if the log and the index are sound. These tests have no hard state. */
async function verified(dataDir: string): Promise<Partial<VerifiedDirectory>> {
  const findings: Finding[] = [];
  const onFinding = (finding: Finding): void => void (finding.part !== 'hard state' && findings.push(finding));
  const { deletedTraces, uncleanBlocks } = await verifyDirectory({
    ...(await openRealPlatform({ dataDir })),
    onFinding,
  });
  expect(findings).toEqual([]);
  return { deletedTraces, uncleanBlocks };
}

// LevelDB may still have in memory what it is told to replace.
test.each([
  ['that was stored long ago', true],
  ['that has just been stored', false],
])(
  'nothing of a deleted trace %s is left in any file, packed or unpacked, and all is sound',
  async (_, startsAgain) => {
    const dataDir = mkdtempSync(join(tmpdir(), 'quorate-cleaner-'));
    onTestFinished(() => rmSync(dataDir, { recursive: true }));
    let node = await openNode(dataDir);
    const [lost, ...reversed] = entries(node.platform, 21).toReversed();
    const blocks = reversed.toReversed();
    const record: TombstoneRecord = {
      ...{ previous: emptyLog, deletion: 1, isLast: true, ticket: null, by: null, atMs: 0, spans: 2 },
      traceIds: makeTraceId(5),
    };
    const payload = encodeTombstoneRecord(record);
    const draft = makeEntryAfter(getPosition(blocks[19] as Entry), { payload, term: 2 });
    const erase = sealEntry({ ...draft, kind: 'erase' });
    const written = [...blocks, erase];
    // The leader of an entry died, and the next one has never seen it.
    node.log.stage({ sequence: 1, truncateFrom: null, entries: [...blocks, lost as Entry] });
    await node.log.flush();
    node.log.stage({ sequence: 2, truncateFrom: erase.index, entries: [erase] });
    await node.log.flush();
    for (const entry of written) node.index.apply(entry);
    if (startsAgain) {
      await node.index.close();
      await node.log.close();
      expect(await findStoredKeywords(dataDir, [secret, kept])).toEqual([secret, kept]);
      expect(await verified(dataDir)).toEqual({ deletedTraces: 1, uncleanBlocks: 2 });
      node = await openNode(dataDir);
    }
    const tombstones = new TombstoneTable();
    const fingerprint = computeFingerprint(makeTraceId(5));
    const cleaned = new Set<LogIndex>();
    const cleaner = new TracePurger({
      ...node,
      tombstones,
      localLog: { end: null, isPurgedTo: () => true, compactTrimmed: async () => true },
      unpurged: {
        isEmpty: true,
        find: async () => (await node.index.lookup(fingerprint)).filter((block) => !cleaned.has(block)),
        markPurged: (block) => cleaned.add(block),
      },
    });
    cleaner.poll();
    expect(cleaner.state.cleanTo).toBe(0);
    tombstones.apply({ ...record, index: erase.index });
    // What it rewrote stays in memory, too, for other nodes.
    cleaner.poll();
    await cleaner.idle();
    expect(cleaner.state.cleanTo).toBe(21);
    expect(cleaned).toEqual(new Set([4, 5]));
    expect(await node.index.lookup(fingerprint)).toEqual([]);
    expect(await node.index.lookup(computeFingerprint(makeTraceId(6)))).toEqual([5, 6]);
    expect(await node.log.compactor.readPurgeRecord()).toMatchObject({ cleanTo: 21, blocks: [] });
    await node.index.close();
    await node.log.close();
    expect(await findStoredKeywords(dataDir, [secret, kept])).toEqual([kept]);

    expect(await verified(dataDir)).toEqual({ deletedTraces: 1, uncleanBlocks: 0 });
  },
);

/** A cleaner of these entries, without a disk. */
function cleanerOf(
  machine: Machine,
  stored: Map<LogIndex, Entry>,
  { damaged, onIndexed = () => undefined }: { readonly damaged?: LogIndex; readonly onIndexed?: () => void },
  log: { base: { readonly position: LogPosition } | null; deletedTo: number } = { base: null, deletedTo: 0 },
) {
  const tombstones = new TombstoneTable();
  const erase = (deletion: number): void =>
    tombstones.apply({
      ...{ previous: emptyLog, deletion, isLast: true, ticket: null, by: null, atMs: 0, spans: 1 },
      ...{ traceIds: makeTraceId(deletion), index: asIndex(10 + deletion) },
    });
  const unclean = new Set(stored.keys());
  const disk = {
    hasDroppedWindows: false,
    hasTrimmedOwnBlocks: false,
    compacted: [] as (readonly [first: number, last: number])[],
  };
  const index = {
    applied: asIndex(100),
    compactDropped: async () => !disk.hasDroppedWindows,
    purgeTraces: async () => {
      onIndexed();
      return new Map<LogIndex, Error>();
    },
  };
  const cleaner = new TracePurger({
    ...{ platform: machine.platform, logger: silentLogger, tombstones },
    localLog: { end: null, isPurgedTo: () => true, compactTrimmed: async () => !disk.hasTrimmedOwnBlocks },
    log: {
      get base() {
        return log.base as BlockLog['base'];
      },
      compactor: {
        hasDeletedTo: (last) => last <= log.deletedTo,
        hasReplaced: false,
        compactReplaced: async () => undefined,
        compactRange: async (first, last) => void disk.compacted.push([first, last]),
        readPurgeRecord: async () => null,
        writePurgeRecord: async () => undefined,
      },
    },
    entries: {
      readStored: async (block) => {
        if (block === damaged) throw new CorruptEntryError(block, 'its checksum is wrong');
        return stored.get(block) ?? null;
      },
      rewrite: async (entry) => stored.set(entry.index, entry).has(entry.index),
    },
    index,
    unpurged: { isEmpty: true, find: async () => [...unclean], markPurged: (block) => unclean.delete(block) },
  });
  return { cleaner, erase, erased: tombstones, unclean, index, disk };
}

test('a deletion that comes while a block is cleaned for another one counts for this block, too', async () => {
  const machine = new Machine(1);
  const [first] = entries(machine.platform, 1) as [Entry];
  const stored = new Map([[first.index, first]]);
  const { cleaner, erase, erased } = cleanerOf(machine, stored, { onIndexed: () => erased.size === 1 && erase(2) });
  erase(1);
  cleaner.poll();
  await machine.wait(cleaner.idle());
  const left = stored.get(first.index) ?? first;
  expect(readSpanCount(left.payload)).toBe(0);
  expect(findHashError(left)).toBeNull();
});

test('a node that knows a deletion from its disk is not clean before it has applied the log up to there', async () => {
  const machine = new Machine(1);
  const [first] = entries(machine.platform, 1) as [Entry];
  const stored = new Map([[first.index, first]]);
  const { cleaner, erase, unclean, index } = cleanerOf(machine, stored, {});
  // The node has started with an empty index, which names no block yet.
  index.applied = emptyLog.index;
  unclean.clear();
  erase(1);
  cleaner.poll();
  await machine.wait(cleaner.idle());
  expect(cleaner.state.cleanTo).toBe(0);

  index.applied = asIndex(11);
  unclean.add(first.index);
  await machine.wait(new Sleeper(machine.platform.clock).sleep(2 * limits.cleaningEveryMs));
  cleaner.poll();
  await machine.wait(cleaner.idle());
  expect(cleaner.state.cleanTo).toBe(11);
  expect(readSpanCount((stored.get(first.index) ?? first).payload)).toBe(1);
});

test('a damaged block does not keep the others from being cleaned, and the node does not call itself clean', async () => {
  const machine = new Machine(1);
  const stored = new Map(entries(machine.platform, 3).map((entry) => [entry.index, entry]));
  const { cleaner, erase, unclean } = cleanerOf(machine, stored, { damaged: asIndex(2) });
  erase(3);
  cleaner.poll();
  await machine.wait(cleaner.idle());
  expect([...stored.values()].map(({ payload }) => readSpanCount(payload))).toEqual([2, 2, 1]);
  expect([...unclean]).toEqual([2]);
  expect(cleaner.state).toEqual({ cleanTo: 0, sinceMs: null });
});

test('a block that expires while it is cleaned counts until the disk has deleted it and its window, and compacted both', async () => {
  const machine = new Machine(1);
  const made = entries(machine.platform, 3);
  const log = { base: null as { position: LogPosition } | null, deletedTo: 0 };
  const expire = (): void => void (log.base = { position: getPosition(made[1] as Entry) });
  const { cleaner, erase, disk } = cleanerOf(
    machine,
    new Map(made.map((entry) => [entry.index, entry])),
    { onIndexed: expire },
    log,
  );
  erase(1);
  const looked = async (): Promise<number> => {
    await machine.wait(new Promise<void>((resolve) => machine.scheduler.after(limits.cleaningEveryMs, resolve)));
    cleaner.poll();
    await machine.wait(cleaner.idle());
    return cleaner.state.cleanTo;
  };
  expect(await looked()).toBe(0);
  log.deletedTo = 2;
  disk.hasDroppedWindows = true;
  expect(await looked()).toBe(0);
  disk.hasDroppedWindows = false;
  disk.hasTrimmedOwnBlocks = true;
  expect(await looked()).toBe(0);
  disk.hasTrimmedOwnBlocks = false;
  expect(await looked()).toBe(11);
  expect(disk.compacted).toContainEqual([0, 2]);
});
