/** The rows of a block against a full scan of its spans (acceptance test 1 of issue 35). */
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
import { spanFields } from '../../otlp/bytes.ts';
import { isDeep } from '../../support/depth.ts';
import { bytesField, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { randomExport, type RandomSpansOptions } from './random-spans.ts';
import { bitsOf, nameOf, type ScannedRow, scannedBucket, scannedRows } from './scanned-rows.ts';

const nowMs = 1_750_000_000_000;
const summariser = new Summarizer();

function blockOf(requests: readonly Uint8Array[], frameRawBytesTarget = limits.frameRawBytesTarget): Uint8Array {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget });
  for (const request of requests) {
    const walked = walkExportSync(request, limits);
    expect(builder.add(request, walked)).toBe(walked.spanCount);
  }
  return builder.seal(1, nowMs, 2).payload;
}

function rowsIn(payload: Uint8Array): Rollups {
  const { rollups } = new BlockReader(payload, realCodec).summary(summariser, nowMs);
  if (rollups === null) throw new Error('the summary has no rows');
  return rollups;
}

interface FoundRow extends ScannedRow {
  readonly isOverflow: boolean;
}

function foundRows({ labels, rows }: Rollups): FoundRow[] {
  return Array.from(rows, ({ minute, series, longestUs, buckets, counts }) => {
    const { service, version, operation, to, kind, status, isRoot, isOverflow } = labels[series] as RollupLabels;
    const counted = new Map(Array.from(buckets, (bucket, at) => [bucket, counts[at] as number]));
    const bits = bitsOf(kind, status, isRoot);
    return { service, version, operation, to, bits, minute, longestUs, buckets: counted, isOverflow };
  });
}

/** Rows joined to those of whole services. */
function totals(rows: Iterable<ScannedRow>): Map<string, ScannedRow> {
  const sums = new Map<string, ScannedRow>();
  for (const row of rows) {
    const name = { ...row, version: '', operation: '', to: '' };
    const sum = sums.get(nameOf(name)) ?? { ...name, longestUs: 0, buckets: new Map<number, number>() };
    sums.set(nameOf(name), sum);
    sum.longestUs = Math.max(sum.longestUs, row.longestUs);
    for (const [bucket, count] of row.buckets) sum.buckets.set(bucket, (sum.buckets.get(bucket) ?? 0) + count);
  }
  return new Map(
    [...sums].map(([name, { longestUs, buckets, ...row }]) => [name, plain({ ...row, longestUs, buckets })]),
  );
}

const plain = ({ service, version, operation, to, bits, minute, longestUs, buckets }: ScannedRow): ScannedRow => ({
  ...{ service, version, operation, to, bits, minute, longestUs },
  buckets: new Map([...buckets].toSorted(([one], [other]) => one - other)),
});

/** Checks a block against the scan, and returns its "others". */
function expectRight(payload: Uint8Array, requests: readonly Uint8Array[]): FoundRow[] {
  const scanned = scannedRows(requests);
  const found = foundRows(rowsIn(payload));
  const named = found.filter(({ isOverflow }) => !isOverflow);
  for (const row of named) {
    const due = scanned.get(nameOf(row));
    expect(plain(row)).toEqual(due === undefined ? undefined : plain(due));
  }
  expect(new Set(named.map(nameOf)).size).toBe(named.length);
  expect(totals(found)).toEqual(totals(scanned.values()));
  const others = found.filter(({ isOverflow }) => isOverflow);
  if (others.length === 0) expect(named).toHaveLength(scanned.size);
  return others;
}

const few: RandomSpansOptions = { nowMs, services: 3, versions: 3, operations: 4, addresses: 12 };
const many: RandomSpansOptions = { nowMs, services: 5, versions: 2, operations: 2_000, addresses: 300 };

const exportsOf = (random: SeededRandom, count: number, spans: number, options: RandomSpansOptions): Uint8Array[] =>
  Array.from({ length: count }, () => randomExport(random, 1 + random.below(spans), options));

describe('rows are those of a full scan', () => {
  test('few series, in blocks of one frame and of many', () => {
    const random = new SeededRandom(1);
    for (let block = 0; block < (isDeep ? 2_000 : 60); block += 1) {
      const requests = exportsOf(random, 6, 20, few);
      expect(expectRight(blockOf(requests, random.pick([1_000, 4_000, 100_000])), requests)).toEqual([]);
    }
  });

  test('2,000 operations and 300 addresses: "others" of each service have the rest', () => {
    const random = new SeededRandom(2);
    for (let block = 0; block < (isDeep ? 100 : 4); block += 1) {
      const requests = exportsOf(random, 20, 400, many);
      expect(expectRight(blockOf(requests), requests).length).toBeGreaterThan(0);
    }
  });

  test('blocks that were joined', () => {
    const random = new SeededRandom(3);
    const requests = exportsOf(random, 3, 20, few);
    const joined = new BlockMerger(realCodec).merge(requests.map((request) => blockOf([request])));
    expect(expectRight(joined ?? new Uint8Array(0), requests)).toEqual([]);
  });
});

test('the buckets of the scan are those of `fineBucketOf`', () => {
  for (let power = 0n; power < 52n; power += 1n)
    for (let place = 0n; place <= 16n; place += 1n)
      for (const near of [-1n, 0n, 1n]) {
        const ns = 2n ** power + (place * 2n ** power) / 16n + near;
        expect([ns, toFineBucket(Number(ns))]).toEqual([ns, scannedBucket(ns)]);
      }
});

/** A client span of `service` that called `address`. */
const call = (operation: string, address: string): Uint8Array =>
  spanFields(bytesField(5, operation), varintField(6, 3), encodeAttribute(9, 'server.address', address));

const exportFrom = (service: string, version: string, ...spans: readonly Uint8Array[]): Uint8Array =>
  messageField(1, [
    messageField(1, [encodeAttribute(1, 'service.name', service), encodeAttribute(1, 'service.version', version)]),
    messageField(
      2,
      spans.map((span) => bytesField(2, span)),
    ),
  ]);

describe('what has no place in the table', () => {
  test('the 65th address of a service and all later ones are others of it, and other services keep theirs', () => {
    const addresses = Array.from({ length: 70 }, (_, number) => `host-${number}`);
    const calls = (times: number): Uint8Array[] =>
      Array.from({ length: times }, () => addresses.map((address) => call('GET', address))).flat();
    const requests = [exportFrom('cart', '1', ...calls(2)), exportFrom('shop', '1', call('GET', 'host-69'))];
    const payload = blockOf(requests);
    const others = expectRight(payload, requests);
    expect(others.map(({ service, buckets }) => [service, buckets.get(0)])).toEqual([['cart', 12]]);
    expect(foundRows(rowsIn(payload)).filter(({ service }) => service === 'shop')).toMatchObject([{ to: 'host-69' }]);
    // Searches still know the operation of all of them.
    const { columns } = new BlockReader(payload, realCodec).summary(summariser, nowMs);
    expect([1, 2].map((series) => getSeriesLabels(columns, series)?.operation)).toEqual(['GET', 'GET']);
    expect(columns.frames).toHaveLength(3);
  });

  test('more services than series: each has its total', () => {
    const requests = Array.from({ length: 1_100 }, (_, number) =>
      exportFrom(`service ${number}`, '1', ...Array.from({ length: 1 + (number % 3) }, () => call('GET', 'host'))),
    );
    expect(expectRight(blockOf(requests), requests)).toHaveLength(1_100 - 1_024);
  });

  test('versions and addresses that are too long to be kept', () => {
    const long = 'x'.repeat(129);
    const requests = [
      exportFrom('one', long, call('GET', 'host')),
      exportFrom('two', '1', call('GET', long)),
      exportFrom('three', long.slice(1), call('GET', long.slice(1))),
    ];
    expect(expectRight(blockOf(requests), requests).map(({ service }) => service)).toEqual(['one', 'two']);
  });

  test('a service whose name is too long has spans with any labels', () => {
    const { labels, rows } = rowsIn(blockOf([exportFrom('s'.repeat(129), '1', call('GET', 'host'))]));
    expect(Array.from(rows, ({ series }) => labels[series])).toEqual([null]);
  });
});

test('a damaged table is refused, or still makes sense', () => {
  const random = new SeededRandom(4);
  const requests = [randomExport(random, 12, few)];
  const { table, filter } = new BlockReader(blockOf(requests), realCodec).summary(summariser, nowMs);
  let refused = 0;
  for (let at = 40; at < table.length; at += 1)
    for (const change of [1, random.below(256)]) {
      const damaged = Uint8Array.from(table);
      damaged[at] = (damaged[at] as number) ^ change;
      try {
        const { labels, rows } = new BlockSummary(2, damaged, filter).rollups as Rollups;
        for (const { series, buckets, counts } of rows) {
          expect(labels[series]).toBeDefined();
          expect(buckets.length).toBe(counts.length);
        }
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        refused += 1;
      }
    }
  expect(refused).toBeGreaterThan(table.length / 4);
  for (let end = 0; end < table.length; end += 1)
    expect(() => new BlockSummary(2, table.subarray(0, end), filter).rollups).toThrow(CorruptionError);
});

test.each([1, 2] as const)('the summary of a block in format %i is compared with its spans', (format) => {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 1_000 });
  const payloadOf = (requests: readonly Uint8Array[]): Uint8Array => {
    for (const request of requests) builder.add(request, walkExportSync(request, limits));
    const { payload } = builder.seal(1, nowMs, format);
    builder.tryReset();
    return payload;
  };
  const isRight = (payload: Uint8Array): boolean =>
    runSync(new BlockReader(payload, realCodec).verifySummary(summariser));
  const requests = exportsOf(new SeededRandom(5), 6, 20, few);
  expect(isRight(payloadOf(requests))).toBe(true);
  // A summariser that overlooks the last frame.
  const add = vi.spyOn(Summarizer.prototype, 'add');
  add.mockImplementationOnce(() => undefined);
  const wrong = payloadOf(requests);
  add.mockRestore();
  expect(isRight(wrong)).toBe(false);
});
