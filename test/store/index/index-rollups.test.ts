/** The per-minute span counts in a node's index must always match a full scan of the exports. */
import { describe, expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import type { Fingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { readIndexedBlock } from '../../../src/store/blocks/indexed-block.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { IndexVerifier } from '../../../src/store/index/index-verifier.ts';
import {
  verifyRecord,
  rollupsKey,
  addRecordChecksum,
  legacyTimesKey,
  summaryKey,
  timesKey,
  windowKey,
} from '../../../src/store/index/index-records.ts';
import type { RollupFormat } from '../../../src/store/index/window-rollups.ts';
import { decodeCompressed, encodeCompressed, getUint32, setUint32 } from '../../../src/store/record.ts';
import type { Codec } from '../../../src/platform/codec.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { isDeep } from '../../support/depth.ts';
import { randomExport } from '../blocks/random-spans.ts';
import { IndexedNode, nowMs } from './indexed-node.ts';

const lowCardinality = { nowMs, serviceCount: 2, versionCount: 2, operationCount: 3, addressCount: 4 };
/** Windows of a few entries each, flushed as soon as they are full. */
const smallWindows = { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 };

async function startNode(seed: number, entries: number, format: RollupFormat = 2): Promise<IndexedNode> {
  const node = new IndexedNode(seed, { ...smallWindows, getRollupFormat: () => format });
  await node.start();
  for (let i = 0; i < entries; i += 1) await node.append();
  return node;
}

const flush = (node: IndexedNode): Promise<void> => node.machine.wait(node.indexer.maybeFlush());

test('rollups match a full scan after any sequence of flushes, crashes and trims', async () => {
  for (let seed = 1; seed <= (isDeep ? 300 : 8); seed += 1) {
    const node = await startNode(seed, 3);
    for (let step = 0; step < 12; step += 1) {
      const { random, base, exports } = node;
      switch (random.below(6)) {
        case 0:
          await flush(node);
          break;
        case 1:
          await node.crash();
          break;
        case 2:
          if (base + 1 < exports.length) await node.trimTo(base + 1 + random.below(exports.length - base - 1));
          break;
        default:
          await node.append();
      }
      expect(await node.readCounts(), `seed ${seed}, step ${step}`).toEqual(node.expectedCounts);
    }
  }
});

/** Deletes the rollups of the oldest window from disk, and restarts the node. */
async function deleteOldestRollups(node: IndexedNode): Promise<void> {
  node.machine.crash('process');
  const { disk } = node.machine.platform;
  await node.machine.run(async () => {
    const store = await disk.openKeyValue('index');
    expect(await store.get(rollupsKey(0))).toBeDefined();
    await store.batch([{ type: 'del', key: rollupsKey(0) }], { sync: true });
    await store.close();
  });
  await node.start();
}

const waitForRebuild = (node: IndexedNode): Promise<unknown> =>
  node.machine.scheduler.run({ afterEvent: () => !node.indexer.isRebuilding });

// The prefix of a title is the ID of the planted bug in test/sim/plants.ts that the test would catch.
describe('cases that catch planted bugs', () => {
  test('open-window-forgotten: counts spans before their window is flushed', async () => {
    const node = await startNode(1, 1);
    expect(node.indexer.getSearchableWindowsAfter(node.base)).toHaveLength(1);
    expect(await node.readCounts()).toEqual(node.expectedCounts);
  });

  test('a result covers the log up to one applied entry, even if more are applied meanwhile', async () => {
    const node = await startNode(2, 2);
    const { expectedCounts } = node;
    const windows = node.indexer.getSearchableWindowsAfter(node.base);
    for (let i = 0; i < 5; i += 1) await node.append();
    await flush(node);
    expect(await node.readWindowCounts(windows)).toEqual(expectedCounts);
  });

  test('rows-not-in-batch: a flushed window has its rollups after a power failure at any point', async () => {
    for (let events = 0; events < 40; events += 2) {
      const node = await startNode(3, 8);
      void node.indexer.maybeFlush();
      await node.machine.runEvents(events);
      await node.crash();
      expect(await node.readCounts()).toEqual(node.expectedCounts);
    }
  });

  test('rows-not-in-batch: missing rollups trigger a rebuild and are never read as zero spans', async () => {
    const node = await startNode(4, 12);
    await flush(node);
    await deleteOldestRollups(node);
    await expect(node.readCounts()).rejects.toMatchObject({ code: 'not-ready' });
    await waitForRebuild(node);
    expect(await node.readCounts()).toEqual(node.expectedCounts);
  });

  test('expired-rows-kept: counts only the retained blocks of a partially trimmed window', async () => {
    const node = await startNode(5, 12);
    await flush(node);
    for (let base = 1; base < 12; base += 1) {
      await node.trimTo(base);
      expect(await node.readCounts(), `base ${base}`).toEqual(node.expectedCounts);
    }
  });

  test('rebuilt-on-top: a rebuild discards all earlier rollups, including cached ones', async () => {
    const node = await startNode(6, 12);
    await flush(node);
    // The last window is in memory.
    await node.append([randomExport(node.random, 1, lowCardinality)]);
    for (const base of [3, 6]) {
      expect(await node.readCounts()).toEqual(node.expectedCounts);
      // After the rebuild, window numbers restart at zero and cover different entries.
      await node.trimTo(base);
      // Report a missing trace to trigger an online rebuild.
      expect(await node.machine.wait(node.indexer.verifyBlock(asIndex(12), [0 as Fingerprint]))).toBe(false);
      await waitForRebuild(node);
      await flush(node);
      expect(await node.readCounts(), `base ${base}`).toEqual(node.expectedCounts);
    }
  });

  test('joined-block-first-only: counts every block of a merged entry and of a window', async () => {
    const node = await startNode(7, 0);
    for (let entry = 0; entry < 5; entry += 1)
      await node.append(
        [1, 2, 3].map(() => randomExport(node.random, 4, lowCardinality)),
        { isMerged: true },
      );
    expect(await node.readCounts()).toEqual(node.expectedCounts);
  });
});

describe('data of version 0.3', () => {
  /** Returns a node with ten flushed blocks whose summaries have no rollups. */
  async function startWithOldBlocks(): Promise<IndexedNode> {
    const node = await startNode(8, 0);
    for (let i = 0; i < 10; i += 1) await node.append(undefined, { format: 1 });
    return node;
  }

  /** Moves the time ranges of window 0 to the key that 0.3 used. */
  const moveTimes = (node: IndexedNode): Promise<void> =>
    node.withStoppedIndex(async (store) => {
      const times = verifyRecord(timesKey(0), await store.get(timesKey(0)), 'times');
      const value = addRecordChecksum(legacyTimesKey(0), times);
      await store.batch(
        [
          { type: 'put', key: legacyTimesKey(0), value },
          { type: 'del', key: timesKey(0) },
        ],
        { sync: true },
      );
    });

  test('a block is counted as soon as it is applied', async () => {
    const node = await startWithOldBlocks();
    expect(await node.readCounts()).toEqual(node.expectedCounts);
    await flush(node);
    await node.crash();
    expect(await node.readCounts()).toEqual(node.expectedCounts);
    expect(await verifyIndex(node)).toEqual([]);
  });

  test('an index that a later release completed is kept', async () => {
    const node = await startWithOldBlocks();
    await moveTimes(node);
    expect(node.indexer.flushedIndex).toBe(10);
    expect(await verifyIndex(node)).toEqual([]);
  });

  test('an index without rollups is rebuilt, and still knows which traces have expired', async () => {
    const node = await startWithOldBlocks();
    const [trace] = new BlockReader(
      (await node.machine.wait(node.log.read(asIndex(2)))).payload,
      node.machine.platform.codec,
    ).fingerprints();
    await node.trimTo(4);
    await node.withStoppedIndex(async (store) => {
      for (let number = 0; (await store.get(windowKey(number))) !== undefined; number += 1) {
        const key = windowKey(number);
        // The second byte is the flag for rollups.
        const record = verifyRecord(key, await store.get(key), 'window').with(1, 0);
        await store.batch(
          [
            { type: 'put', key, value: addRecordChecksum(key, record) },
            { type: 'del', key: rollupsKey(number) },
          ],
          { sync: true },
        );
      }
    });
    for (const isRestarted of [false, true]) {
      expect([node.indexer.first, node.indexer.lacksMarkers], `restarted: ${isRestarted}`).toEqual([5, false]);
      expect(await node.readCounts()).toEqual(node.expectedCounts);
      expect(await node.machine.wait(node.indexer.lookupWithDropped(trace ?? expect.fail('no trace')))).toContain(2);
      await node.withStoppedIndex(async () => undefined);
    }
  });
});

test('rollup digests depend on the spans, but not on window boundaries', async () => {
  const digests = new Set<string | null>();
  for (const windowBytes of [1, 3_000, 20_000, Infinity]) {
    const node = new IndexedNode(9, { ...smallWindows, windowBytes });
    await node.start();
    for (let i = 0; i < 14; i += 1) await node.append();
    await flush(node);
    await node.trimTo(3);
    digests.add((await node.machine.wait(node.indexer.digest(node.base, asIndex(11)))).rollupDigest);
  }
  expect([...digests]).toEqual([expect.stringMatching(/^1-[0-9a-f]{16}$/)]);
  const other = await startNode(10, 14);
  await other.trimTo(3);
  const { rollupDigest } = await other.machine.wait(other.indexer.digest(other.base, asIndex(11)));
  expect(digests).not.toContain(rollupDigest);
});

/** Returns the findings of `quorate verify` for the index. */
function verifyIndex(node: IndexedNode): Promise<string[]> {
  const { codec } = node.machine.platform;
  return node.withStoppedIndex(async (kvStore) => {
    const findings: string[] = [];
    const verifier = await IndexVerifier.open({
      kvStore,
      codec,
      onFinding: ({ where, what }) => findings.push(`${where}: ${what}`),
    });
    const summarizer = new Summarizer();
    for (let index = asIndex(1); index <= node.log.last.index; index = asIndex(index + 1)) {
      const entry = await node.log.read(index);
      await verifier?.addEntry(index, entry, readIndexedBlock(entry, { codec, summarizer }));
    }
    return findings;
  });
}

/** Stores a changed copy of the record at `sourceKey` under `key`, with a valid checksum. */
function rewriteRecord(
  node: IndexedNode,
  key: Uint8Array,
  change: (record: Uint8Array, codec: Codec) => Uint8Array,
  sourceKey = key,
): Promise<void> {
  return node.withStoppedIndex(async (store) => {
    const record = change(verifyRecord(sourceKey, await store.get(sourceKey), 'record'), node.machine.platform.codec);
    await store.batch([{ type: 'put', key, value: addRecordChecksum(key, record) }], { sync: true });
  });
}

test.each<RollupFormat>([1, 2])(
  'verify reports rollups in format %i that are missing or do not match their blocks',
  async (format) => {
    const node = await startNode(11, 10, format);
    await flush(node);
    expect(await verifyIndex(node)).toEqual([]);
    await rewriteRecord(node, rollupsKey(0), (record) => record, rollupsKey(1));
    expect(await verifyIndex(node)).toEqual([
      'window 0: rollup record does not match the blocks, so statistics are incorrect',
    ]);
    await node.withStoppedIndex((store) => store.batch([{ type: 'del', key: rollupsKey(0) }], { sync: true }));
    expect(await verifyIndex(node)).toEqual(['window 0: rollup record is missing']);
  },
);

describe('a malformed part that is decoded only on first use', () => {
  const headerBytes = 9;
  /** Replaces the durations of a rollup record in format 2. */
  const changeDurations =
    (change: (part: Uint8Array, codec: Codec) => Uint8Array) =>
    (record: Uint8Array, codec: Codec): Uint8Array => {
      const countsEnd = headerBytes + getUint32(record, 1);
      const part = change(record.subarray(countsEnd), codec);
      const changed = Buffer.concat([record.subarray(0, countsEnd), part]);
      setUint32(changed, 5, part.length);
      return changed;
    };
  const changeContents =
    (change: (bytes: Uint8Array) => Uint8Array) =>
    (part: Uint8Array, codec: Codec): Uint8Array =>
      encodeCompressed(change(decodeCompressed(part, 2, codec, 'part')), part[0] as number, codec);
  const changeCounts = (record: Uint8Array, codec: Codec): Uint8Array => {
    // The span count of the last row comes last.
    const countsEnd = headerBytes + getUint32(record, 1);
    const part = changeContents((bytes) => bytes.with(bytes.length - 1, (bytes.at(-1) as number) + 1))(
      record.subarray(headerBytes, countsEnd),
      codec,
    );
    const changed = Buffer.concat([record.subarray(0, headerBytes), part, record.subarray(countsEnd)]);
    setUint32(changed, 1, part.length);
    return changed;
  };
  const readDigest = (node: IndexedNode): Promise<unknown> => node.indexer.digest(node.base, node.indexer.applied);
  const readBlocks = async (node: IndexedNode): Promise<unknown> =>
    (await node.indexer.getSearchableWindowsAfter(node.base)[0]?.summary(unlimited))?.blocks;

  test.each([
    {
      name: 'durations that do not decompress',
      key: rollupsKey(0),
      change: changeDurations((part) => part.subarray(0, 5)),
      read: readDigest,
    },
    {
      name: 'truncated durations',
      key: rollupsKey(0),
      change: changeDurations(changeContents((bytes) => bytes.subarray(0, -1))),
      read: readDigest,
    },
    {
      name: 'an invalid histogram',
      key: rollupsKey(0),
      change: changeDurations(changeContents((bytes) => bytes.with(bytes.length - 1, 0xff))),
      read: readDigest,
    },
    { name: 'a count that differs from its histogram', key: rollupsKey(0), change: changeCounts, read: readDigest },
    {
      name: 'truncated blocks of a summary',
      key: summaryKey(0),
      change: changeContents((bytes) => bytes.subarray(0, -12)),
      read: readBlocks,
    },
  ])('$name: verify reports it, and a read starts a rebuild', async ({ key, change, read }) => {
    const node = await startNode(11, 10);
    await flush(node);
    await rewriteRecord(node, key, change);
    expect(await verifyIndex(node)).toEqual([expect.stringMatching(/^window 0: .* cannot be read/)]);
    await expect(node.machine.wait(read(node))).rejects.toMatchObject({ code: 'not-ready' });
    // The replica keeps applying entries until the rebuild starts.
    await node.append();
    await node.runBackgroundWork();
    expect(node.indexer.generation).toBe(1);
    await node.machine.wait(read(node));
    expect(await node.readCounts()).toEqual(node.expectedCounts);
    expect(await verifyIndex(node)).toEqual([]);
  });
});
