/** Tests how spans are split into row groups, and row groups into batches for the Parquet writer. */
import { expect, test } from 'vitest';
import {
  splitIntoBatches,
  type BlockSpanOptions,
  type SpanRow,
  type RowGroup,
  buildRowGroups,
  readSpanBatches,
} from '../../../../src/archive/process/parquet/row-groups.ts';
import { realCodec as codec } from '../../../../src/platform/real/codec.ts';
import { type Fingerprint, computeFingerprint } from '../../../../src/store/blocks/fingerprint.ts';
import { createSmallExport } from '../../../support/otlp-workload.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { buildBlock, toAsyncIterable } from '../block-fixtures.ts';

const mib = 1024 * 1024;
const raw = new Uint8Array(0);

/** Returns the number of rows in each batch, given the size of each row and of the resource that the rows share. */
function computeBatchSizes(rowBytes: readonly number[], resourceBytes: number): number[] {
  const rows = rowBytes.map((end): SpanRow => ({
    raw,
    start: 0,
    end,
    traceIdOffset: 0,
    scope: 0,
    key: '',
  }));
  const scopes = [{ resourceBytes: new Uint8Array(resourceBytes), scopeBytes: raw }];
  return [...splitIntoBatches({ rows, scopes })].map(({ length }) => length);
}

test.each([
  ['small spans', Array<number>(2_500).fill(500), 100, [1_024, 1_024, 452]],
  ['spans of 0.5 MiB', Array<number>(9).fill(mib / 2), 0, [4, 4, 1]],
  ['small spans of a large resource, which each row repeats twice', Array<number>(9).fill(0), mib / 4, [4, 4, 1]],
  ['a span that is larger than a batch', [1, 3 * mib, 1], 0, [1, 1, 1]],
  ['no spans', [], 0, []],
])('splits into batches: %s', (_, rowBytes, resourceBytes, expected) => {
  expect(computeBatchSizes(rowBytes, resourceBytes)).toEqual(expected);
});

async function collectRowGroups(
  blocks: readonly Uint8Array[],
  includesTrace: BlockSpanOptions['includesTrace'],
): Promise<RowGroup[]> {
  const groups: RowGroup[] = [];
  const spans = readSpanBatches(toAsyncIterable(blocks), { codec, includesTrace });
  for await (const group of buildRowGroups(spans, { maxGroupSpans: 10, maxGroupBytes: mib })) groups.push(group);
  return groups;
}

test.each([
  ['small spans are limited by span count', 0, [10, 10, 4]],
  ['large spans are limited by size', 0.2 * mib, [4, 4, 4, 4, 4, 4]],
])('row groups of %s', async (_, noiseBytes, expected) => {
  const random = new SeededRandom(1);
  const blocks = Array.from({ length: 12 }, (__, n) =>
    buildBlock(createSmallExport(random, { spans: 2, noiseBytes }).body, n),
  );
  const groups = await collectRowGroups(blocks, null);
  expect(groups.map(({ rows }) => rows.length)).toEqual(expected);
});

test('row groups of selected traces do not retain the memory of other traces', async () => {
  const random = new SeededRandom(2);
  const [large, small] = [mib, 0].map((noiseBytes) => createSmallExport(random, { spans: 1, noiseBytes }));
  const block = buildBlock(Buffer.concat([large?.body ?? raw, small?.body ?? raw]));
  const selected = computeFingerprint(Buffer.from(small?.traceId ?? '', 'hex'));
  const isSelected = (trace: Fingerprint): boolean => trace === selected;
  const [group] = await collectRowGroups([block], isSelected);
  expect(group?.rows.map((row) => row.raw.buffer.byteLength < 1_000)).toEqual([true]);
});
