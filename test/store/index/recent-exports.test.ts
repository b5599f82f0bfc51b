/** Exports that were sent twice: the index says how many spans came again, as a scan of all exports does (issue 35, step 7). */
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { decodeExports, encodeExports } from '../../../src/store/blocks/export-list.ts';
import type { Fingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { RecentExports } from '../../../src/store/index/recent-exports.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { randomExport } from '../blocks/random-spans.ts';
import { CountedNode, nowMs } from './counted-node.ts';

const few = { nowMs, services: 2, versions: 2, operations: 3, addresses: 4 };
const small = { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 };

test('whatever is joined, flushed, crashed and trimmed', async () => {
  let most = 0;
  for (let seed = 1; seed <= (isDeep ? 200 : 6); seed += 1) {
    const node = new CountedNode(seed, small);
    await node.start();
    const { random } = node;
    for (let step = 0; step < 25; step += 1) {
      const { base, exports } = node;
      const known = exports.flat();
      const next = (): Uint8Array =>
        known.length > 0 && random.below(3) === 0
          ? (known[random.below(known.length)] as Uint8Array)
          : randomExport(random, 1 + random.below(8), few);
      const what = random.below(9);
      if (what === 0) await node.machine.wait(node.indexer.maybeFlush());
      else if (what === 1) await node.crash();
      else if (what === 2 && base + 1 < exports.length)
        await node.trimTo(base + 1 + random.below(exports.length - base - 1));
      else await node.take([next(), next()], { isJoined: random.below(2) === 0 });
      expect(node.repeated, `seed ${seed}, step ${step}`).toEqual(node.sentAgain);
      most = Math.max(most, Object.keys(node.repeated).length);
    }
    // Equal logs give equal numbers, whatever was in memory.
    const { repeated } = node;
    expect(await node.machine.wait(node.indexer.verifyBlock(node.log.last.index, [0 as Fingerprint]))).toBe(false);
    await node.machine.scheduler.run({ afterEvent: () => !node.indexer.rebuilding });
    expect(node.repeated, `seed ${seed}, rebuilt`).toEqual(repeated);
  }
  expect(most).toBeGreaterThan(3);
});

test('an export that did not fit into one block comes again, cut at another place', () => {
  const request = randomExport(new SeededRandom(1), 60, few);
  const walked = walkExportSync(request, limits);
  const recent = new RecentExports();
  let entry = 0;
  const store = (blockRawBytesTarget: number): number => {
    let again = 0;
    for (let from = 0; from < walked.spanCount;) {
      const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), blockRawBytesTarget });
      from = builder.add(request, walked, from);
      entry += 1;
      const { exportList } = new BlockReader(builder.seal(entry, nowMs, 2).payload, realCodec);
      for (const { spans } of recent.add(asIndex(entry), nowMs, exportList)) again += spans;
    }
    return again;
  };
  expect(store(4_000)).toBe(0);
  expect(entry).toBeGreaterThan(1);
  expect(store(7_000)).toBe(60);
  expect(store(1e6)).toBe(60);
  expect(store(3_000)).toBe(60);
});

test('a gateway joins an export with others when it comes again', () => {
  const random = new SeededRandom(3);
  const [one, two, three] = [5, 9, 20].map((spans) => randomExport(random, spans, few)) as [Buffer, Buffer, Buffer];
  const recent = new RecentExports();
  const store = (entry: number, requests: readonly Uint8Array[]): number => {
    const request = Buffer.concat(requests);
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits), 0, { isFromGateway: true });
    const { exportList } = new BlockReader(builder.seal(entry, nowMs, 2).payload, realCodec);
    return recent.add(asIndex(entry), nowMs, exportList).reduce((sum, { spans }) => sum + spans, 0);
  };
  expect(store(1, [one, two])).toBe(0);
  expect(store(2, [two, three])).toBe(9);
  expect(store(3, [three])).toBe(20);
});

describe('a list of exports', () => {
  const one = { fingerprint: (2 ** 45 - 1) as Fingerprint, spans: 131_071, isContinuation: false, isSecondTry: true };

  test('keeps names, numbers and what a gateway said', () => {
    const exports = [one, { fingerprint: 1 as Fingerprint, spans: 1, isContinuation: true, isSecondTry: false }];
    expect(decodeExports(encodeExports(exports))).toEqual(exports);
    expect(encodeExports(exports)).toHaveLength(16);
  });

  test('has more spans than fit into one place', () => {
    const pieces = decodeExports(encodeExports([{ ...one, spans: 300_000 }]));
    expect(pieces.reduce((sum, { spans }) => sum + spans, 0)).toBe(300_000);
    expect(
      new RecentExports().add(asIndex(1), nowMs, encodeExports([{ ...one, isSecondTry: false, spans: 300_000 }])),
    ).toEqual([]);
  });

  test('is not in blocks that 0.3 must compare with their spans', () => {
    const request = randomExport(new SeededRandom(2), 3, few);
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    expect(new BlockReader(builder.seal(1, nowMs, 1).payload, realCodec).exportList).toHaveLength(0);
  });
});

test('what comes again after more than ten minutes is new; what a gateway sent to two cells is not', () => {
  const recent = new RecentExports();
  const list = (isSecondTry = false): Uint8Array =>
    encodeExports([{ fingerprint: 7 as Fingerprint, spans: 5, isContinuation: false, isSecondTry }]);
  expect(recent.add(asIndex(1), nowMs, list())).toEqual([]);
  expect(recent.add(asIndex(2), nowMs + 600_000, list())).toEqual([{ block: 2, original: 1, spans: 5 }]);
  expect(recent.add(asIndex(3), nowMs + 1_200_001, list())).toEqual([]);
  expect(recent.add(asIndex(4), nowMs + 2_000_000, list(true))).toEqual([{ block: 4, original: 4, spans: 5 }]);
});
