/** Compares the rollups of a block with a full scan of its spans. */
import { describe, expect, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { BlockSummary, getSeriesLabels } from '../../../src/store/blocks/block-summary.ts';
import { BlockMerger } from '../../../src/store/blocks/block-merger.ts';
import { toFineBucket, type RollupLabels, type Rollups } from '../../../src/store/blocks/rollups.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import { encodeSpanFields } from '../../otlp/bytes.ts';
import { isDeep } from '../../support/depth.ts';
import { bytesField, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { randomExport, type RandomSpansOptions } from './random-spans.ts';
import {
  formatLabelBits,
  getRollupKey,
  type ReferenceRollup,
  computeReferenceBucket,
  computeReferenceRollups,
} from './reference-rollups.ts';

const nowMs = 1_750_000_000_000;
const summarizer = new Summarizer();

function buildBlock(requests: readonly Uint8Array[], frameRawBytesTarget = limits.frameRawBytesTarget): Uint8Array {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget });
  for (const request of requests) {
    const walked = walkExportSync(request, limits);
    expect(builder.add(request, walked)).toBe(walked.spanCount);
  }
  return builder.seal(1, nowMs, 2).payload;
}

function readRollups(payload: Uint8Array): Rollups {
  const { rollups } = new BlockReader(payload, realCodec).getSummary(summarizer, nowMs);
  if (rollups === null) throw new Error('the summary has no rows');
  return rollups;
}

interface ActualRow extends ReferenceRollup {
  readonly isOverflow: boolean;
}

function toActualRows({ labels, rows }: Rollups): ActualRow[] {
  return Array.from(rows, ({ minute, series, longestUs, buckets, counts }) => {
    const { service, version, operation, to, kind, status, isRoot, isOverflow } = labels[series] as RollupLabels;
    const countsByBucket = new Map(Array.from(buckets, (bucket, i) => [bucket, counts[i] as number]));
    const bits = formatLabelBits(kind, status, isRoot);
    return { service, version, operation, to, bits, minute, longestUs, buckets: countsByBucket, isOverflow };
  });
}

/** Sums the rows across versions, operations and addresses. */
function sumByService(rows: Iterable<ReferenceRollup>): Map<string, ReferenceRollup> {
  const sums = new Map<string, ReferenceRollup>();
  for (const row of rows) {
    const serviceRow = { ...row, version: '', operation: '', to: '' };
    const sum = sums.get(getRollupKey(serviceRow)) ?? {
      ...serviceRow,
      longestUs: 0,
      buckets: new Map<number, number>(),
    };
    sums.set(getRollupKey(serviceRow), sum);
    sum.longestUs = Math.max(sum.longestUs, row.longestUs);
    for (const [bucket, count] of row.buckets) sum.buckets.set(bucket, (sum.buckets.get(bucket) ?? 0) + count);
  }
  return new Map(
    [...sums].map(([serviceRow, { longestUs, buckets, ...row }]) => [
      serviceRow,
      normalize({ ...row, longestUs, buckets }),
    ]),
  );
}

const normalize = ({
  service,
  version,
  operation,
  to,
  bits,
  minute,
  longestUs,
  buckets,
}: ReferenceRollup): ReferenceRollup => ({
  ...{ service, version, operation, to, bits, minute, longestUs },
  buckets: new Map([...buckets].toSorted(([a], [b]) => a - b)),
});

/** Checks a block's rollups against a full scan, and returns its overflow rows. */
function expectMatchesScan(payload: Uint8Array, requests: readonly Uint8Array[]): ActualRow[] {
  const expectedRows = computeReferenceRollups(requests);
  const actualRows = toActualRows(readRollups(payload));
  const regularRows = actualRows.filter(({ isOverflow }) => !isOverflow);
  for (const row of regularRows) {
    const expected = expectedRows.get(getRollupKey(row));
    expect(normalize(row)).toEqual(expected === undefined ? undefined : normalize(expected));
  }
  expect(new Set(regularRows.map(getRollupKey)).size).toBe(regularRows.length);
  expect(sumByService(actualRows)).toEqual(sumByService(expectedRows.values()));
  const overflowRows = actualRows.filter(({ isOverflow }) => isOverflow);
  if (overflowRows.length === 0) expect(regularRows).toHaveLength(expectedRows.size);
  return overflowRows;
}

const lowCardinality: RandomSpansOptions = {
  nowMs,
  serviceCount: 3,
  versionCount: 3,
  operationCount: 4,
  addressCount: 12,
};
const highCardinality: RandomSpansOptions = {
  nowMs,
  serviceCount: 5,
  versionCount: 2,
  operationCount: 2_000,
  addressCount: 300,
};

const randomExports = (random: SeededRandom, count: number, spans: number, options: RandomSpansOptions): Uint8Array[] =>
  Array.from({ length: count }, () => randomExport(random, 1 + random.below(spans), options));

describe('rollups match a full scan', () => {
  test('with few series, in single-frame and multi-frame blocks', () => {
    const random = new SeededRandom(1);
    for (let block = 0; block < (isDeep ? 2_000 : 60); block += 1) {
      const requests = randomExports(random, 6, 20, lowCardinality);
      expect(expectMatchesScan(buildBlock(requests, random.pick([1_000, 4_000, 100_000])), requests)).toEqual([]);
    }
  });

  test("with 2,000 operations and 300 addresses, which spill into each service's overflow series", () => {
    const random = new SeededRandom(2);
    for (let block = 0; block < (isDeep ? 100 : 4); block += 1) {
      const requests = randomExports(random, 20, 400, highCardinality);
      expect(expectMatchesScan(buildBlock(requests), requests).length).toBeGreaterThan(0);
    }
  });

  test('in merged blocks', () => {
    const random = new SeededRandom(3);
    const requests = randomExports(random, 3, 20, lowCardinality);
    const merged = new BlockMerger(realCodec).merge(requests.map((request) => buildBlock([request])));
    expect(expectMatchesScan(merged ?? new Uint8Array(0), requests)).toEqual([]);
  });
});

test('the reference buckets match `toFineBucket`', () => {
  for (let power = 0n; power < 52n; power += 1n)
    for (let subBucket = 0n; subBucket <= 16n; subBucket += 1n)
      for (const delta of [-1n, 0n, 1n]) {
        const ns = 2n ** power + (subBucket * 2n ** power) / 16n + delta;
        expect([ns, toFineBucket(Number(ns))]).toEqual([ns, computeReferenceBucket(ns)]);
      }
});

/** Encodes a client span that called `address`. */
const encodeCall = (operation: string, address: string): Uint8Array =>
  encodeSpanFields(bytesField(5, operation), varintField(6, 3), encodeAttribute(9, 'server.address', address));

const encodeServiceExport = (service: string, version: string, ...spans: readonly Uint8Array[]): Uint8Array =>
  messageField(1, [
    messageField(1, [encodeAttribute(1, 'service.name', service), encodeAttribute(1, 'service.version', version)]),
    messageField(
      2,
      spans.map((span) => bytesField(2, span)),
    ),
  ]);

describe('series limits', () => {
  test('addresses after the 64th of a service go to its overflow series, without affecting other services', () => {
    const addresses = Array.from({ length: 70 }, (_, number) => `host-${number}`);
    const calls = (times: number): Uint8Array[] =>
      Array.from({ length: times }, () => addresses.map((address) => encodeCall('GET', address))).flat();
    const requests = [
      encodeServiceExport('cart', '1', ...calls(2)),
      encodeServiceExport('shop', '1', encodeCall('GET', 'host-69')),
    ];
    const payload = buildBlock(requests);
    const overflowRows = expectMatchesScan(payload, requests);
    expect(overflowRows.map(({ service, buckets }) => [service, buckets.get(0)])).toEqual([['cart', 12]]);
    expect(toActualRows(readRollups(payload)).filter(({ service }) => service === 'shop')).toMatchObject([
      { to: 'host-69' },
    ]);
    // Searches can still filter all these spans by operation.
    const { columns } = new BlockReader(payload, realCodec).getSummary(summarizer, nowMs);
    expect([1, 2].map((series) => getSeriesLabels(columns, series)?.operation)).toEqual(['GET', 'GET']);
    expect(columns.frames).toHaveLength(3);
  });

  test("keeps each service's total when there are more services than series", () => {
    const requests = Array.from({ length: 1_100 }, (_, number) =>
      encodeServiceExport(
        `service ${number}`,
        '1',
        ...Array.from({ length: 1 + (number % 3) }, () => encodeCall('GET', 'host')),
      ),
    );
    expect(expectMatchesScan(buildBlock(requests), requests)).toHaveLength(1_100 - 1_024);
  });

  test('oversized versions and addresses go to the overflow series', () => {
    const long = 'x'.repeat(129);
    const requests = [
      encodeServiceExport('one', long, encodeCall('GET', 'host')),
      encodeServiceExport('two', '1', encodeCall('GET', long)),
      encodeServiceExport('three', long.slice(1), encodeCall('GET', long.slice(1))),
    ];
    expect(expectMatchesScan(buildBlock(requests), requests).map(({ service }) => service)).toEqual(['one', 'two']);
  });

  test('an oversized service name goes to the catch-all series', () => {
    const { labels, rows } = readRollups(
      buildBlock([encodeServiceExport('s'.repeat(129), '1', encodeCall('GET', 'host'))]),
    );
    expect(Array.from(rows, ({ series }) => labels[series])).toEqual([null]);
  });
});

test('a corrupt summary table is either rejected or decoded into structurally valid rollups', () => {
  const random = new SeededRandom(4);
  const requests = [randomExport(random, 12, lowCardinality)];
  const { table, filter } = new BlockReader(buildBlock(requests), realCodec).getSummary(summarizer, nowMs);
  let rejected = 0;
  for (let offset = 40; offset < table.length; offset += 1)
    for (const mask of [1, random.below(256)]) {
      const corrupt = Uint8Array.from(table);
      corrupt[offset] = (corrupt[offset] as number) ^ mask;
      try {
        const { labels, rows } = new BlockSummary(2, corrupt, filter).rollups as Rollups;
        for (const { series, buckets, counts } of rows) {
          expect(labels[series]).toBeDefined();
          expect(buckets.length).toBe(counts.length);
        }
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        rejected += 1;
      }
    }
  expect(rejected).toBeGreaterThan(table.length / 4);
  for (let end = 0; end < table.length; end += 1)
    expect(() => new BlockSummary(2, table.subarray(0, end), filter).rollups).toThrow(CorruptionError);
});

test.each([1, 2] as const)('verifies the summary of a format %i block against its spans', (format) => {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 1_000 });
  const buildPayload = (requests: readonly Uint8Array[]): Uint8Array => {
    for (const request of requests) builder.add(request, walkExportSync(request, limits));
    const { payload } = builder.seal(1, nowMs, format);
    builder.tryReset();
    return payload;
  };
  const isSummaryValid = (payload: Uint8Array): boolean =>
    runSync(new BlockReader(payload, realCodec).verifySummary(summarizer));
  const requests = randomExports(new SeededRandom(5), 6, 20, lowCardinality);
  expect(isSummaryValid(buildPayload(requests))).toBe(true);
  // Simulate a summarizer that skips a frame.
  const add = vi.spyOn(Summarizer.prototype, 'add');
  add.mockImplementationOnce(() => undefined);
  const wrong = buildPayload(requests);
  add.mockRestore();
  expect(isSummaryValid(wrong)).toBe(false);
});
