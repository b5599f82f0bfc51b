/** The rows of many blocks, joined, are those of a full scan, also when they come back from the disk. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { UnsupportedFormatError } from '../../../src/store/storage-errors.ts';
import { RollupAccumulator } from '../../../src/store/index/rollup-accumulator.ts';
import { WindowRollups } from '../../../src/store/index/window-rollups.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { anySpan, type PlainSpan, rowsOf, scanned, spanOf, toldBy } from './plain-rows.ts';

const anyBlocks = fc.array(fc.array(anySpan, { maxLength: 40 }), { maxLength: 12 });

function joined(blocks: readonly (readonly PlainSpan[])[]): WindowRollups {
  const sums = new RollupAccumulator();
  for (const spans of blocks) sums.add(rowsOf(spans));
  return sums.snapshot()();
}

test('joined rows are those of a full scan, in memory and from the disk', () => {
  fc.assert(
    fc.property(anyBlocks, (blocks) => {
      const rows = joined(blocks);
      expect(toldBy(rows)).toEqual(scanned(blocks.flat()));
      expect(toldBy(WindowRollups.decode(rows.encode(realCodec), realCodec))).toEqual(scanned(blocks.flat()));
    }),
  );
});

test('rows of windows can be joined, too', () => {
  fc.assert(
    fc.property(anyBlocks, anyBlocks, (some, others) => {
      const sums = new RollupAccumulator();
      for (const blocks of [some, others]) sums.add(joined(blocks));
      expect(toldBy(sums.snapshot()())).toEqual(scanned([...some, ...others].flat()));
    }),
    { numRuns: 20 },
  );
});

test('thousands of operations and minutes have no limit', () => {
  const random = new SeededRandom(35);
  const thousand = [...Array(1_000).keys()];
  const blocks = [...Array(9).keys()].map((block) =>
    thousand.map((at) =>
      spanOf({ operation: `${block} ${at}`, startMs: random.below(1e9), durationNs: random.below(1e9) }),
    ),
  );
  const rows = joined(blocks);
  expect(rows.labels).toHaveLength(9_001);
  expect(toldBy(WindowRollups.decode(rows.encode(realCodec), realCodec))).toEqual(scanned(blocks.flat()));
});

test('what was noted stays, whatever comes later', () => {
  fc.assert(
    fc.property(anyBlocks, anyBlocks, (before, after) => {
      const sums = new RollupAccumulator();
      for (const spans of before) sums.add(rowsOf(spans));
      const noted = sums.snapshot();
      for (const spans of after) sums.add(rowsOf(spans));
      expect(toldBy(noted())).toEqual(scanned(before.flat()));
      expect(toldBy(sums.snapshot()())).toEqual(scanned([...before, ...after].flat()));
    }),
    { numRuns: 30 },
  );
});

test('no damage is taken for rows', () => {
  const record = joined([[spanOf({}), spanOf({ to: 'ledger', startMs: 0 })]]).encode(realCodec);
  const where = 'the rows of an index window';
  for (let length = 0; length < record.length; length += 1)
    expect(() => WindowRollups.decode(record.subarray(0, length), realCodec)).toThrow(where);
  const newer = Uint8Array.from(record);
  newer[0] = 2;
  expect(() => WindowRollups.decode(newer, realCodec)).toThrow(UnsupportedFormatError);
});

test('columns that do not fit together are refused, or read within their bounds', () => {
  const plain = { compress: (bytes: Uint8Array) => bytes, decompress: (bytes: Uint8Array) => bytes };
  const codec = { ...realCodec, ...plain };
  const record = joined([[spanOf({}), spanOf({ to: 'ledger', startMs: 0 }), spanOf({ durationNs: 1e9 })]]).encode(
    codec,
  );
  fc.assert(
    fc.property(fc.integer({ min: 5, max: record.length - 1 }), fc.nat(255), (at, byte) => {
      const damaged = Uint8Array.from(record);
      damaged[at] = byte;
      try {
        const { labels, rows } = WindowRollups.decode(damaged, codec);
        for (const { series, buckets } of rows) {
          expect(series).toBeLessThan(labels.length);
          expect(Math.max(0, ...buckets)).toBeLessThan(1_024);
        }
      } catch (error) {
        expect(String(error)).toContain('the rows of an index window');
      }
    }),
    { numRuns: 500 },
  );
});
