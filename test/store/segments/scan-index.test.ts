/** A scan index never rules out a pack that has a value, whatever the encoding of the spans. */
import { expect, test } from 'vitest';
import { getResourceAttributes, getScopeAttributes, SpanFields } from '../../../src/otlp/span-fields.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { compilePackPruner } from '../../../src/query/filter/pack-pruning.ts';
import { parseDecimal } from '../../../src/query/filter/value-predicates.ts';
import type { ValueTest } from '../../../src/query/language/query.ts';
import { FieldBuffer } from '../../../src/store/packs/field-buffer.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { buildScanIndex, verifyScanIndex } from '../../../src/store/segments/scan-index-builder.ts';
import { readSection } from '../../../src/store/segments/scan-index-format.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { createRandomLog, LogBuilder, logStartMs, otherCodec, packEntries } from '../packs/pack-fixtures.ts';
import { attributeKeys } from '../packs/unusual-exports.ts';
import { collectValues } from './collect-values.ts';

class IndexedPack {
  readonly record: Uint8Array;
  readonly pack: Pack;
  readonly parts: Uint8Array[];

  constructor(record: Uint8Array) {
    this.record = record;
    this.pack = new Pack(record, realCodec);
    this.parts = runSync(buildScanIndex(record, realCodec));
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

test('verification accepts another compressor, and rejects a part of another pack', () => {
  const [indexed, other] = [0, 1].map((n) => new IndexedPack(packEntries(shopLog.entries.slice(2 * n, 2 * n + 2)))) as [
    IndexedPack,
    IndexedPack,
  ];
  const verify = (parts: readonly Uint8Array[]): boolean => runSync(verifyScanIndex(indexed.record, parts, realCodec));
  expect(verify(runSync(buildScanIndex(indexed.record, otherCodec)))).toBe(true);
  for (const part of indexed.parts.keys())
    expect(verify(indexed.parts.with(part, other.parts[part] as Uint8Array)), `part ${part}`).toBe(false);
});
