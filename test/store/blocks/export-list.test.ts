import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { countReroutedSpans, encodeExportList } from '../../../src/store/blocks/export-list.ts';
import { decodeReroutedSpans, encodeReroutedSpans } from '../../../src/store/index/rerouted-spans.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { randomExport } from './random-spans.ts';

const nowMs = 1_750_000_000_000;
const lowCardinality = { nowMs, serviceCount: 2, versionCount: 2, operationCount: 3, addressCount: 4 };

test.each([1, 131_071, 131_072, 300_000])('a count of %i rerouted spans round-trips', (spanCount) => {
  expect(encodeExportList(spanCount).map(([, list]) => countReroutedSpans(list))).toEqual([spanCount]);
});

test('a block counts only the spans that a gateway sent to two cells', () => {
  const request = randomExport(new SeededRandom(2), 3, lowCardinality);
  const walked = walkExportSync(request, limits);
  const buildList = (...secondTries: boolean[]): Uint8Array => {
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
    for (const isSecondTry of secondTries) builder.add(request, walked, 0, { isSecondTry });
    return new BlockReader(builder.seal(1, nowMs, 3).payload, realCodec).exportList;
  };
  expect(buildList(false)).toHaveLength(0);
  expect(countReroutedSpans(buildList(true, false, true))).toBe(6);
});

test('reads a list of 1.2.0, which has an item with a fingerprint for every export', () => {
  // Five spans of a first try, and three of a second try that began in the previous block.
  expect(countReroutedSpans(Uint8Array.fromHex('fffffffffff80005fffffffffffe0003'))).toBe(3);
});

test('the rerouted spans of a window omit the resent exports that earlier versions stored with them', () => {
  const items = [4, 9].map((block) => ({ block: asIndex(block), spanCount: 5 }));
  const record = encodeReroutedSpans(items);
  expect(decodeReroutedSpans(record)).toEqual(items);
  // The first item now says that its export was also in block 2.
  record[15] = 2;
  expect(decodeReroutedSpans(record)).toEqual(items.slice(1));
});
