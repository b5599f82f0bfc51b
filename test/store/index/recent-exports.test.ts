/** The index's count of resent spans must match a scan of all exports. */
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { decodeExports, encodeExports } from '../../../src/store/blocks/export-list.ts';
import type { Fingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { RecentExportTracker } from '../../../src/store/index/recent-exports.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { randomExport } from '../blocks/random-spans.ts';
import { IndexedNode, nowMs } from './indexed-node.ts';

const lowCardinality = { nowMs, serviceCount: 2, versionCount: 2, operationCount: 3, addressCount: 4 };
const smallWindows = { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 };

test('counts resent spans correctly across merges, flushes, crashes and trims', async () => {
  let maxEntriesWithResends = 0;
  for (let seed = 1; seed <= (isDeep ? 200 : 6); seed += 1) {
    const node = new IndexedNode(seed, smallWindows);
    await node.start();
    const { random } = node;
    for (let step = 0; step < 25; step += 1) {
      const { base, exports } = node;
      const previousExports = exports.flat();
      const pickExport = (): Uint8Array =>
        previousExports.length > 0 && random.below(3) === 0
          ? (previousExports[random.below(previousExports.length)] as Uint8Array)
          : randomExport(random, 1 + random.below(8), lowCardinality);
      const action = random.below(9);
      if (action === 0) await node.machine.wait(node.indexer.maybeFlush());
      else if (action === 1) await node.crash();
      else if (action === 2 && base + 1 < exports.length)
        await node.trimTo(base + 1 + random.below(exports.length - base - 1));
      else await node.append([pickExport(), pickExport()], { isMerged: random.below(2) === 0 });
      expect(node.indexedResentSpans, `seed ${seed}, step ${step}`).toEqual(node.expectedResentSpans);
      maxEntriesWithResends = Math.max(maxEntriesWithResends, Object.keys(node.indexedResentSpans).length);
    }
    // Trigger a rebuild by reporting a missing trace. The counts must not change, because they depend only on the log.
    const { indexedResentSpans } = node;
    expect(await node.machine.wait(node.indexer.verifyBlock(node.log.last.index, [0 as Fingerprint]))).toBe(false);
    await node.machine.scheduler.run({ afterEvent: () => !node.indexer.isRebuilding });
    expect(node.indexedResentSpans, `seed ${seed}, rebuilt`).toEqual(indexedResentSpans);
  }
  expect(maxEntriesWithResends).toBeGreaterThan(3);
});

test('detects a resent export that is split across blocks differently', () => {
  const request = randomExport(new SeededRandom(1), 60, lowCardinality);
  const walked = walkExportSync(request, limits);
  const recent = new RecentExportTracker();
  let entry = 0;
  const store = (blockRawBytesTarget: number): number => {
    let resentSpans = 0;
    for (let from = 0; from < walked.spanCount;) {
      const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), blockRawBytesTarget });
      from = builder.add(request, walked, from);
      entry += 1;
      const { exportList } = new BlockReader(builder.seal(entry, nowMs, 2).payload, realCodec);
      for (const { spans } of recent.add(asIndex(entry), nowMs, exportList)) resentSpans += spans;
    }
    return resentSpans;
  };
  expect(store(4_000)).toBe(0);
  expect(entry).toBeGreaterThan(1);
  expect(store(7_000)).toBe(60);
  expect(store(1e6)).toBe(60);
  expect(store(3_000)).toBe(60);
});

test('detects a resent export that a gateway batched with different exports', () => {
  const random = new SeededRandom(3);
  const [first, second, third] = [5, 9, 20].map((spans) => randomExport(random, spans, lowCardinality)) as [
    Buffer,
    Buffer,
    Buffer,
  ];
  const recent = new RecentExportTracker();
  const store = (entry: number, requests: readonly Uint8Array[]): number => {
    const request = Buffer.concat(requests);
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits), 0, { isFromGateway: true });
    const { exportList } = new BlockReader(builder.seal(entry, nowMs, 2).payload, realCodec);
    return recent.add(asIndex(entry), nowMs, exportList).reduce((sum, { spans }) => sum + spans, 0);
  };
  expect(store(1, [first, second])).toBe(0);
  expect(store(2, [second, third])).toBe(9);
  expect(store(3, [third])).toBe(20);
});

// Each block lists its exports. `isSecondTry` marks one that a gateway had first sent to another cell.
describe('export list', () => {
  const listed = {
    fingerprint: (2 ** 45 - 1) as Fingerprint,
    spanCount: 131_071,
    isContinuation: false,
    isSecondTry: true,
  };

  test('round-trips fingerprints, span counts and flags', () => {
    const exports = [listed, { fingerprint: 1 as Fingerprint, spanCount: 1, isContinuation: true, isSecondTry: false }];
    expect(decodeExports(encodeExports(exports))).toEqual(exports);
    expect(encodeExports(exports)).toHaveLength(16);
  });

  test('splits an export whose span count does not fit in one item', () => {
    const pieces = decodeExports(encodeExports([{ ...listed, spanCount: 300_000 }]));
    expect(pieces.reduce((sum, { spanCount }) => sum + spanCount, 0)).toBe(300_000);
    expect(
      new RecentExportTracker().add(
        asIndex(1),
        nowMs,
        encodeExports([{ ...listed, isSecondTry: false, spanCount: 300_000 }]),
      ),
    ).toEqual([]);
  });

  test('is omitted from blocks that version 0.3 must verify', () => {
    const request = randomExport(new SeededRandom(2), 3, lowCardinality);
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    expect(new BlockReader(builder.seal(1, nowMs, 1).payload, realCodec).exportList).toHaveLength(0);
  });
});

test('an export is new again after ten minutes, but one that a gateway sent to two cells always counts as resent', () => {
  const recent = new RecentExportTracker();
  const encodeList = (isSecondTry = false): Uint8Array =>
    encodeExports([{ fingerprint: 7 as Fingerprint, spanCount: 5, isContinuation: false, isSecondTry }]);
  expect(recent.add(asIndex(1), nowMs, encodeList())).toEqual([]);
  expect(recent.add(asIndex(2), nowMs + 600_000, encodeList())).toEqual([{ block: 2, original: 1, spans: 5 }]);
  expect(recent.add(asIndex(3), nowMs + 1_200_001, encodeList())).toEqual([]);
  expect(recent.add(asIndex(4), nowMs + 2_000_000, encodeList(true))).toEqual([{ block: 4, original: 4, spans: 5 }]);
});
