import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { decodeExports, encodeExports } from '../../../src/store/blocks/export-list.ts';
import type { Fingerprint } from '../../../src/store/blocks/fingerprint.ts';
import {
  countReroutedSpans,
  decodeReroutedSpans,
  encodeReroutedSpans,
} from '../../../src/store/index/rerouted-spans.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { randomExport } from './random-spans.ts';

const nowMs = 1_750_000_000_000;
const lowCardinality = { nowMs, serviceCount: 2, versionCount: 2, operationCount: 3, addressCount: 4 };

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
    expect(countReroutedSpans(encodeExports([{ ...listed, spanCount: 300_000 }]))).toBe(300_000);
  });

  test('is omitted from blocks that version 0.3 must verify', () => {
    const request = randomExport(new SeededRandom(2), 3, lowCardinality);
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    expect(new BlockReader(builder.seal(1, nowMs, 1).payload, realCodec).exportList).toHaveLength(0);
  });
});

test('only the exports that a gateway sent to two cells count as rerouted', () => {
  const listed = { fingerprint: 7 as Fingerprint, spanCount: 5, isContinuation: false, isSecondTry: false };
  expect(countReroutedSpans(encodeExports([listed, listed, { ...listed, spanCount: 3, isSecondTry: true }]))).toBe(3);
});

test('the rerouted spans of a window omit the resent exports that earlier versions stored with them', () => {
  const items = [4, 9].map((block) => ({ block: asIndex(block), spanCount: 5 }));
  const record = encodeReroutedSpans(items);
  expect(decodeReroutedSpans(record)).toEqual(items);
  // The first item now says that its export was also in block 2.
  record[15] = 2;
  expect(decodeReroutedSpans(record)).toEqual(items.slice(1));
});
