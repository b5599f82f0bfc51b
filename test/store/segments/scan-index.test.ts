/** A scan index gives the same answers as its pack, whatever the encoding of the spans. */
import { expect, test } from 'vitest';
import {
  getResourceAttributes,
  getScopeAttributes,
  kindTag,
  nameTag,
  SpanFields,
  statusTag,
} from '../../../src/otlp/span-fields.ts';
import { runSync, synchronousExecutor } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { runWaitingJob, waitFor } from '../../../src/platform/waiting-job.ts';
import { AttributeMatcher } from '../../../src/query/filter/attribute-matcher.ts';
import { compilePackPruner } from '../../../src/query/filter/pack-pruning.ts';
import { decodeUtf8Range } from '../../../src/query/filter/string-predicates.ts';
import { joinInt64, parseDecimal } from '../../../src/query/filter/value-predicates.ts';
import type { ValueTest } from '../../../src/query/language/query.ts';
import { readSegmentSteps, type StepGrid } from '../../../src/query/scan/step-grid.ts';
import { FieldBuffer } from '../../../src/store/packs/field-buffer.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { defineClassColumn } from '../../../src/store/segments/class-column.ts';
import { durationColumn, entryColumn, scopeColumn, startRangeColumn } from '../../../src/store/segments/columns.ts';
import { buildScanIndex, verifyScanIndex } from '../../../src/store/segments/scan-index-builder.ts';
import {
  encodeIndexPart,
  filterSections,
  numberRangesSection,
  readSection,
  scopesSection,
} from '../../../src/store/segments/scan-index-format.ts';
import { type Column, type ColumnSpec, Segment, SegmentReader } from '../../../src/store/segments/segment.ts';
import {
  decodeDurations,
  decodeSeconds,
  encodeDurations,
  encodeSeconds,
} from '../../../src/store/segments/slot-encodings.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { encodeTestExport } from '../export-fixtures.ts';
import { createRandomLog, LogBuilder, logStartMs, otherCodec, packEntries } from '../packs/pack-fixtures.ts';
import { attributeKeys } from '../packs/unusual-exports.ts';

class IndexedPack {
  readonly record: Uint8Array;
  readonly pack: Pack;
  readonly parts: Uint8Array[];

  constructor(record: Uint8Array) {
    this.record = record;
    this.pack = new Pack(record, realCodec);
    this.parts = runSync(buildScanIndex(record, realCodec));
  }

  createReader(sources: 'pack' | 'index' | 'both'): SegmentReader {
    const readParts = async (parts: readonly number[]) => parts.map((part) => this.parts[part] ?? null);
    return new SegmentReader(new Segment(this.pack, this.pack), {
      codec: realCodec,
      openPack: () => waitFor(sources === 'index' ? Promise.reject(new Error('no pack')) : Promise.resolve(this.pack)),
      columns: { internScope: (scope) => scope, get: () => undefined, add: () => false },
      scanIndex: sources === 'pack' ? undefined : { readParts, usedParts: new Set() },
    });
  }

  read<Value extends Column>(sources: 'pack' | 'index' | 'both', column: ColumnSpec<Value>): Promise<Value> {
    return runWaitingJob(synchronousExecutor, this.createReader(sources).read(column));
  }

  mayMatch(key: string | null, valueTest: ValueTest): boolean {
    const pruner = compilePackPruner({ kind: 'attribute', key, test: valueTest });
    return pruner?.mayMatch((id) => readSection(this.parts[id.part] as Uint8Array, id, realCodec)) ?? true;
  }
}

const random = new SeededRandom(testSeed);
const unusualPacks = Array.from(
  { length: 40 },
  () => new IndexedPack(packEntries(createRandomLog(random, random.between(1, 3)))),
);
const workload = new OtlpWorkload({ seed: 3, batches: 8, spansPerBatch: 512, startMs: logStartMs });
const shopLog = new LogBuilder();
for (let batch = 0; batch < 8; batch += 1) shopLog.appendBlock([workload.body(batch)]);
const shop = new IndexedPack(packEntries(shopLog.entries));

/** Returns a matcher that adds the text of each value of a key to `values`. */
function collectValues(key: string | null, values: string[]): AttributeMatcher {
  const add = (value: unknown): boolean => values.push(String(value)) < 0;
  return new AttributeMatcher(key, {
    string: (bytes, start, end) => add(decodeUtf8Range(bytes, start, end)),
    bool: add,
    integer: (high, low) => add(joinInt64(high, low)),
    double: (value) => Number.isFinite(value) && add(value),
  });
}

/** Describes the scope, the labels and some attributes of the span in each slot. */
async function describeSlots(
  indexed: IndexedPack,
  sources: 'pack' | 'index' | 'both',
  keys: string[],
): Promise<string[]> {
  const projection = { fieldTags: [nameTag, kindTag, statusTag], attributeKeys: keys, readsRoot: true };
  const { codes, sizes, scopeNumbers, spans, offsets } = await indexed.read(sources, defineClassColumn(projection));
  const fields = new SpanFields();
  const descriptions = Array.from(scopeNumbers, (scope, spanClass) => {
    fields.read(spans, offsets[spanClass] as number, offsets[spanClass + 1] as number);
    const values: string[] = [];
    for (const key of keys) collectValues(key, values).matchesSpan(spans, fields);
    const name = spans.toString('latin1', fields.nameOffset, fields.nameOffset + fields.nameLength);
    return JSON.stringify([scope, name, fields.kind, fields.statusCode, fields.isRoot(spans), values]);
  });
  const slotsByClass = Map.groupBy(codes, (code) => code);
  expect([...sizes]).toEqual(descriptions.map((_, spanClass) => slotsByClass.get(spanClass)?.length));
  return Array.from(codes, (code) => descriptions[code] as string);
}

test('the columns of the index equal those of the pack', async () => {
  for (const indexed of [shop, ...unusualPacks]) {
    for (const column of [durationColumn, entryColumn, startRangeColumn] as ColumnSpec<Column>[])
      expect(await indexed.read('both', column)).toEqual(await indexed.read('pack', column));
    for (const key of indexed === shop ? ['db.table'] : [...attributeKeys, 'event.name']) {
      const keys = [key, random.pick(attributeKeys)];
      expect(await describeSlots(indexed, 'both', keys)).toEqual(await describeSlots(indexed, 'pack', keys));
    }
  }
});

test('the usual columns need no pack, and the index stays within its budget', async () => {
  const keys = ['http.method', 'http.status', 'absent'];
  expect(await describeSlots(shop, 'index', keys)).toEqual(await describeSlots(shop, 'pack', keys));
  expect((await shop.read('index', durationColumn)).buckets).toHaveLength(8 * 512);
  expect((await shop.read('index', scopeColumn)).scopes).toHaveLength(shop.pack.scopes.length);
  expect(Buffer.concat(shop.parts).length / shop.record.length).toBeLessThan(0.28);
});

test('no value of a pack is ruled out, by equality or by comparison', () => {
  const [buffer, fields] = [new FieldBuffer(1_024), new SpanFields()];
  for (const indexed of unusualPacks)
    for (const key of [null, ...attributeKeys]) {
      const { rows, assembler, scopes } = indexed.pack;
      const values: string[] = [];
      const matcher = collectValues(key, values);
      for (let row = 0; row < rows.rowCount; row += 1) {
        buffer.length = 0;
        assembler.writeSpan(row, buffer);
        fields.read(buffer.bytes, 0, buffer.length);
        matcher.matchesSpan(buffer.bytes, fields);
      }
      for (const { resourceBytes, scopeBytes } of scopes) {
        matcher.matches(resourceBytes, getResourceAttributes(resourceBytes));
        matcher.matches(scopeBytes, getScopeAttributes(scopeBytes));
      }
      const tests = values
        .filter((text) => !text.includes('\ufffd'))
        .flatMap((text): ValueTest[] => {
          const value = parseDecimal(text);
          const operators = Number.isNaN(value) ? [] : (['<=', '>='] as const);
          return [
            { kind: 'equals', text, isString: false },
            ...operators.map((operator) => ({ kind: 'compare', operator, value }) as const),
          ];
        });
      expect(tests.filter((valueTest) => !indexed.mayMatch(key, valueTest))).toEqual([]);
    }
});

test('nearly all absent values are ruled out', () => {
  const texts = Array.from({ length: 5_000 }, (_, n) => `absent ${n}`);
  expect(
    texts.filter((text) => shop.mayMatch('user.id', { kind: 'equals', text, isString: true })).length,
  ).toBeLessThan(30);
  expect(shop.mayMatch('http.status', { kind: 'compare', operator: '>', value: 600 })).toBe(false);
  expect(shop.mayMatch('http.status', { kind: 'compare', operator: '<', value: 600 })).toBe(true);
  expect(shop.mayMatch('absent', { kind: 'compare', operator: '<', value: 600 })).toBe(false);
});

test('spans near whole seconds get the same time steps as from the pack', async () => {
  const timesNs = [5e9, 6e9, 7e9].flatMap((secondNs) => [-1, 0, 1, 2, 5e8].map((offsetNs) => secondNs + offsetNs));
  const spans = timesNs.map((startNs, n) => ({
    trace: n + 1,
    resource: 'r',
    scope: 's',
    text: 'GET',
    startNs,
    endNs: 9e9,
  }));
  const indexed = new IndexedPack(packEntries(new LogBuilder().appendBlock([encodeTestExport(spans)]).entries));
  const readSteps = async (sources: 'pack' | 'both', grid: StepGrid): Promise<number[]> => {
    const steps = await runWaitingJob(synchronousExecutor, readSegmentSteps(grid, indexed.createReader(sources)));
    const slotSteps = new Int32Array(spans.length);
    steps?.write?.(slotSteps);
    return Array.from(slotSteps, (step) => (steps === null || step < 0 ? -1 : steps.first + step));
  };
  for (const originNs of [0n, 1n, 2n])
    for (const stepNs of [1_000_000_000n, 1_500_000_000n])
      for (const fromNs of [2, 4.5e9, ...timesNs.slice(0, 5)].map(BigInt))
        for (const toNs of [8e9, ...timesNs.slice(-5)].map(BigInt)) {
          const grid = { originNs, stepNs, count: 10, time: { fromNs, toNs } };
          expect(await readSteps('both', grid)).toEqual(await readSteps('pack', grid));
        }
});

test('durations and start seconds of any magnitude survive their encodings', () => {
  const timesNs = Array.from({ length: 64 }, (_, bits) => 2n ** BigInt(bits + 1) - 1n).flatMap((maxNs) => {
    const timeNs = random.bytes(8).readBigUInt64LE() & maxNs;
    return [maxNs, ...[1n, 1_000n, 1_000_000n, 1_000_000_000n].map((unitNs) => timeNs - (timeNs % unitNs))];
  });
  const durationsNs = Float64Array.from(timesNs, Number);
  expect(decodeDurations(encodeDurations(durationsNs))).toEqual(durationsNs);
  const encoded = encodeSeconds(new Uint32Array(BigUint64Array.from(timesNs).buffer)) as Uint8Array;
  expect([...new BigUint64Array(decodeSeconds(encoded).buffer)]).toEqual(
    timesNs.map((timeNs) => (timeNs % 1_000_000_000n === 0n ? timeNs : timeNs - (timeNs % 1_000_000_000n) + 1n)),
  );
});

test('verification accepts another compressor, and rejects a part that is empty or of another pack', () => {
  const [indexed, other] = [0, 1].map((n) => new IndexedPack(packEntries(shopLog.entries.slice(2 * n, 2 * n + 2)))) as [
    IndexedPack,
    IndexedPack,
  ];
  const verify = (parts: readonly Uint8Array[]): boolean => runSync(verifyScanIndex(indexed.record, parts, realCodec));
  expect(verify(runSync(buildScanIndex(indexed.record, otherCodec)))).toBe(true);
  for (const part of indexed.parts.keys())
    expect(verify(indexed.parts.with(part, encodeIndexPart([], []))), `part ${part}`).toBe(false);
  for (const { part } of [...filterSections, numberRangesSection, scopesSection])
    expect(verify(indexed.parts.with(part, other.parts[part] as Uint8Array)), `part ${part}`).toBe(false);
});
