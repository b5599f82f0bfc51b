/**
 * A pack reproduces its entries byte for byte (rule P1 in docs/protocol.md). This must hold for every block that ingest
 * can produce, because a pack that fails verification stops packing on every node.
 */
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { MiB } from '../../../src/common/units.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { type Entry, type EntryKind, entryKinds } from '../../../src/raft/types.ts';
import { setLocalBlockId } from '../../../src/store/blocks/block-format.ts';
import { BlockMerger } from '../../../src/store/blocks/block-merger.ts';
import { BlockReader, type SliceRange, type SpanBlock } from '../../../src/store/blocks/block-reader.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { getScope } from '../../../src/store/blocks/scope-table.ts';
import { SpanCursor } from '../../../src/store/blocks/span-cursor.ts';
import { maxOneByteValues, maxTwoByteValues } from '../../../src/store/packs/pack-constants.ts';
import { verifyPack } from '../../../src/store/packs/pack-verifier.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { PackedBlock } from '../../../src/store/packs/packed-block.ts';
import { toHex } from '../../../src/store/record.ts';
import { isDeep, sampleCases } from '../../support/depth.ts';
import { createSmallExport, OtlpWorkload } from '../../support/otlp-workload.ts';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { randomExport } from '../blocks/random-spans.ts';
import { makeTraceId } from '../export-fixtures.ts';
import {
  allTraces,
  createRandomLog,
  evenTraces,
  formatRecord,
  LogBuilder,
  logStartMs,
  packEntries,
  unpackEntries,
} from './pack-fixtures.ts';
import { collidingTraceIds, encodeKeyValue, encodeSpans, UnusualExports } from './unusual-exports.ts';

function expectRoundTrip(entries: readonly Entry[], context = ''): Pack {
  const record = packEntries(entries);
  const rebuilt = unpackEntries(record).map(formatRecord);
  const differing = entries.filter((entry, position) => formatRecord(entry) !== rebuilt[position]);
  expect(
    differing.map(({ index }) => index),
    context,
  ).toEqual([]);
  runSync(verifyPack(record, entries, realCodec));
  return new Pack(record, realCodec);
}

/** Also checks that ingest accepts every span, because a rejected one would test nothing. */
function expectExportRoundTrip(request: Uint8Array): Pack {
  expect(walkExportSync(request, limits).rejected.firstMessage).toBeNull();
  return expectRoundTrip(new LogBuilder().appendBlock([request]).entries);
}

const createIds = (span: number): EncodedProtobuf[] => [
  bytesField(1, makeTraceId(1 + (span >> 3))),
  bytesField(2, makeTraceId(1 + span).subarray(8)),
];
const createSpans = (count: number, createFields: (span: number) => EncodedProtobuf[]): Buffer =>
  encodeSpans(Array.from({ length: count }, (_, span) => [...createIds(span), ...createFields(span)]));

function listSpans({ raw, start, end, scopes }: SliceRange): string[] {
  const spans: string[] = [];
  for (const cursor = new SpanCursor(raw, start, end); cursor.next();) {
    const { resourceBytes, scopeBytes } = getScope(scopes, cursor.scope);
    spans.push([resourceBytes, scopeBytes, raw.subarray(cursor.start, cursor.end)].map(toHex).join());
  }
  return spans;
}

describe('generated logs', () => {
  test('a realistic workload round-trips, and takes less than half of the space', () => {
    const workload = new OtlpWorkload({ seed: testSeed, batches: 8, spansPerBatch: 512, startMs: logStartMs });
    const log = new LogBuilder();
    for (let batch = 0; batch < 8; batch += 1) log.appendBlock([workload.body(batch)], { format: batch < 2 ? 1 : 2 });
    const { sizes } = expectRoundTrip(log.entries);
    expect(sizes.bytes).toBeLessThan(sizes.entryBytes / 2);
  });

  test('a full pack of small exports round-trips', () => {
    const [log, random] = [new LogBuilder(), new SeededRandom(testSeed)];
    while (log.entries.length < (isDeep ? limits.packEntriesMax : 300))
      log.appendBlock([createSmallExport(random, { spans: random.between(1, 5), hasIdAttribute: true }).body]);
    expectRoundTrip(log.entries);
  });

  test('blocks with more operations and addresses than a summary tracks round-trip in both formats', () => {
    const [log, random] = [new LogBuilder(), new SeededRandom(testSeed)];
    const options = { nowMs: logStartMs, serviceCount: 40, versionCount: 9, operationCount: 5_000, addressCount: 900 };
    const requests = Array.from({ length: 60 }, () => randomExport(random, isDeep ? 200 : 30, options));
    expectRoundTrip(log.appendBlock(requests, { format: 1 }).appendBlock(requests, { format: 2 }).entries);
  });

  test('random runs of unusual spans and entries round-trip, and direct reads return the same spans', () => {
    const shapeCounts = { verbatim: 0, split: 0 };
    for (let run = 0; run < (isDeep ? 1_000 : 20); run += 1) {
      const seed = 10_000 * testSeed + run;
      const random = new SeededRandom(seed);
      const entries = createRandomLog(random, random.between(3, 12)).slice(random.below(3));
      const pack = expectRoundTrip(entries, `seed ${seed}`);
      for (let shape = 0; shape < pack.shapes.shapeCount; shape += 1)
        shapeCounts[pack.isVerbatim(shape) ? 'verbatim' : 'split'] += 1;
      for (const { index, payload } of entries.filter(({ kind }) => kind === 'block')) {
        const original = new BlockReader(payload, realCodec);
        const read = (block: SpanBlock): unknown => ({
          frames: Array.from(block.frames(new Uint8Array(1_000)), listSpans),
          slices: Array.from(block.slices(), (slice) => [slice.fingerprint, listSpans(slice)]),
          traces: Array.from(original.fingerprints(), (trace) => Array.from(block.traceSlices(trace), listSpans)),
        });
        expect(read(PackedBlock.open(pack, index) as PackedBlock), `seed ${seed}`).toEqual(read(original));
      }
    }
    expect(Math.min(shapeCounts.verbatim, shapeCounts.split)).toBeGreaterThan(10);
  });
});

describe('kinds of entries', () => {
  const createExport = (seed: number): Uint8Array => new UnusualExports(new SeededRandom(seed), logStartMs).next(30);

  test('a pack without blocks round-trips', () => {
    const log = new LogBuilder();
    for (const kind of Object.keys(entryKinds) as EntryKind[])
      if (kind !== 'block') log.append(kind, Buffer.from(kind === 'noop' ? '' : kind));
    expect(expectRoundTrip(log.entries).rows.rowCount).toBe(0);
  });

  test('merged and local blocks keep their IDs', () => {
    const log = new LogBuilder();
    const blocks = ['11', '22', '33'].map((boot, seed) =>
      log.createBlock([createExport(seed)], { bootId: boot.repeat(16) }),
    );
    const localBlock = log.createBlock([createExport(4)]);
    setLocalBlockId(localBlock, { origin: 'ab'.repeat(8), start: 3, number: 2 ** 40 });
    log.append('block', new BlockMerger(realCodec).merge(blocks) as Uint8Array).append('block', localBlock);
    expectRoundTrip(log.entries);
  });

  test.each([1, 2] as const)(
    'rewritten and emptied blocks keep their rewrite markers in summary format %i',
    (format) => {
      const log = new LogBuilder();
      for (const frameBytes of [500, 50_000])
        log.appendBlock([createExport(1)], { format, frameBytes }).purge(allTraces);
      expect(expectRoundTrip(log.entries).rows.rowCount).toBe(0);
      for (const frameBytes of [500, 50_000])
        log.appendBlock([createExport(2)], { format, frameBytes }).purge(evenTraces);
      expectRoundTrip(log.entries);
    },
  );
});

describe('extreme spans', () => {
  test('traces with the same fingerprint stay distinct within a slice', () => {
    expect(new Set(collidingTraceIds.map((id) => computeFingerprint(id))).size).toBe(1);
    const spans = [0, 1, 0, 0, 1].map((trace, span) => [
      bytesField(1, collidingTraceIds[trace] as Buffer),
      bytesField(2, Buffer.alloc(8, 1 + (span >> 1))),
      bytesField(4, Buffer.alloc(8, 1)),
    ]);
    expect([...expectExportRoundTrip(encodeSpans(spans)).rows.rowTrace]).toEqual([0, 1, 0, 0, 1]);
  });

  test('every combination of extreme start, end and event times round-trips in every unit', () => {
    const timesNs = [0n, 1n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 63n + 1n, 2n ** 64n - 1n];
    for (const unitNs of [1n, 1_000n, 1_000_000n]) {
      const getTime = (position: number): bigint =>
        BigInt.asUintN(64, (BigInt.asIntN(64, timesNs[Math.floor(position) % 6] as bigint) / unitNs) * unitNs);
      expectExportRoundTrip(
        createSpans(6 ** 3, (span) => [
          fixed64Field(7, getTime(span)),
          fixed64Field(8, getTime(span / 6)),
          messageField(11, [fixed64Field(1, getTime(span / 36))]),
        ]),
      );
    }
  });

  test('values, keys and events round-trip at every size where a length gains a byte', () => {
    const sizes = [128, 16_384].flatMap((limit) => Array.from({ length: 45 }, (_, offset) => limit + 2 - offset));
    const spans = sizes.flatMap((size, span) => [
      [...createIds(span), encodeKeyValue(9, 'k', bytesField(1, 'a'.repeat(size)))],
      [...createIds(span), encodeKeyValue(9, 'k'.repeat(size % 1_000), varintField(3, 1))],
      [...createIds(span), messageField(11, [bytesField(2, 'x'.repeat(size))])],
    ]);
    expectExportRoundTrip(encodeSpans(spans));
  });

  test.each(
    sampleCases(2, [
      ['hex', 'ab'],
      ['text', 'zy'],
    ]),
  )('a %s value of the maximum size round-trips', (_, pair) => {
    const value = bytesField(1, pair.repeat(limits.valueBytesMax / 2 - 3));
    expectExportRoundTrip(createSpans(1, () => [encodeKeyValue(9, 'k', value)]));
  });

  test('spans with the maximum number of events or attributes round-trip', () => {
    const createEvents = (fields: readonly EncodedProtobuf[]): EncodedProtobuf[] =>
      Array.from({ length: limits.eventsMax }, (_, event) =>
        messageField(11, [fixed64Field(1, BigInt(event)), ...fields]),
      );
    const fieldsBySpan = [
      createEvents([]),
      createEvents([bytesField(2, 'retry'), encodeKeyValue(3, 'k', varintField(3, 1))]),
      Array.from({ length: limits.attributesMax }, (_, key) => encodeKeyValue(9, `k${key}`, varintField(3, 1))),
      // These spans have so many fields that they reach the size limit of a shape before, inside or after the event.
      ...Array.from({ length: 8 }, (_, offset) => [
        Buffer.alloc(2 * (4_088 + offset), varintField(6, 1)),
        messageField(11, [fixed64Field(1, 5n)]),
      ]),
    ];
    expectExportRoundTrip(createSpans(fieldsBySpan.length, (span) => fieldsBySpan[span] ?? []));
  });

  test('limits the number of shapes if every span has a different name', () => {
    const pack = expectExportRoundTrip(createSpans(3_000, (span) => [bytesField(5, `GET /orders/${span}`)]));
    expect(pack.shapes.shapeCount).toBeLessThan(2_100);
  });

  test('spans that each have a new key round-trip, and the memory estimate includes their columns', () => {
    const pack = expectExportRoundTrip(
      createSpans(3_000, (span) => [encodeKeyValue(9, `k${span}`, varintField(3, 1))]),
    );
    expect(pack.columns.length).toBeGreaterThan(3_000);
    expect(pack.memoryBytes).toBeGreaterThan(2 * MiB);
  });

  test.each([maxOneByteValues, maxOneByteValues + 1, ...sampleCases(2, [maxTwoByteValues + 1, maxTwoByteValues])])(
    'a column with %i values round-trips',
    (valueCount) => {
      // The last value recurs after another one, so it needs the largest dictionary code.
      const values = [...Array(valueCount).keys(), 0, valueCount - 1, valueCount - 1, 1, 2];
      const header = encodeKeyValue(9, 'k', bytesField(1, 'xyz')).subarray(0, -3);
      const attributes = Buffer.alloc(values.length * (header.length + 3), Buffer.concat([header, Buffer.alloc(3)]));
      for (const [position, value] of values.entries())
        attributes.writeUIntLE(value, (position + 1) * (header.length + 3) - 3, 3);
      const spanBytes = (valueCount < 1_000 ? 1 : 100) * (header.length + 3);
      const spanCount = Math.ceil(attributes.length / spanBytes);
      // Each span takes a window of the values. The last window overlaps, so that all spans have the same shape.
      const pack = expectExportRoundTrip(
        createSpans(spanCount, (span) => {
          const start = Math.min(span * spanBytes, attributes.length - spanBytes);
          return [attributes.subarray(start, start + spanBytes)];
        }),
      );
      expect(Math.max(...pack.columns.map((column) => column.valueCount))).toBe(valueCount);
    },
  );

  test('hundreds of scopes round-trip, whether they are empty, share a resource or become equal', () => {
    const resource = messageField(1, [encodeKeyValue(1, 'tags', messageField(5, [bytesField(1, bytesField(1, 'a'))]))]);
    const scopes = Array.from({ length: 300 }, (_, span) =>
      messageField(2, [...(span % 100 === 0 ? [] : [bytesField(3, `${span}`)]), messageField(2, createIds(span))]),
    );
    const requests = [messageField(1, scopes), messageField(1, [resource, ...scopes])];
    const log = new LogBuilder().appendBlock(requests, { frameBytes: 2_000 });
    // A deletion leaves the scopes of its spans empty.
    expectRoundTrip(log.appendBlock(requests).purge(evenTraces).appendBlock(requests).purge(allTraces).entries);
  });
});
