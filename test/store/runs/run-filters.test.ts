/** No filter of a run index rules out a span that matches, whatever its text and its encoding. */
import { expect, test } from 'vitest';
import { getResourceAttributes, getScopeAttributes, SpanFields } from '../../../src/otlp/span-fields.ts';
import { compileSpanCondition } from '../../../src/query/filter/span-matcher.ts';
import { parseDecimal } from '../../../src/query/filter/value-predicates.ts';
import type { SpanCondition, ValueTest } from '../../../src/query/language/query.ts';
import type { Kernel } from '../../../src/query/vector/kernel.ts';
import { compileRunPruner } from '../../../src/query/vector/run-pruning.ts';
import { compileSelector } from '../../../src/query/vector/selector.ts';
import { maybe, yes } from '../../../src/query/vector/vector-constants.ts';
import { toVerdictVector } from '../../../src/query/vector/verdicts.ts';
import type { BlockScope } from '../../../src/store/blocks/scope-table.ts';
import { FieldBuffer } from '../../../src/store/packs/field-buffer.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { buildEntryColumn } from '../../../src/store/segments/columns.ts';
import { acquireKernel } from '../../query/vector/kernel-fixtures.ts';
import { encodeJsonExport } from '../../service/engine/engine-cluster.ts';
import { isDeep } from '../../support/depth.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { createRandomLog, LogBuilder, logStartMs } from '../packs/pack-fixtures.ts';
import { attributeKeys } from '../packs/unusual-exports.ts';
import { collectValues } from './collect-values.ts';
import { IndexedRun, run } from './indexed-run.ts';

interface StoredSpan {
  readonly scope: BlockScope;
  readonly bytes: Buffer;
  readonly fields: SpanFields;
}

const random = new SeededRandom(testSeed);

/** Assembles the spans that the index covers. */
async function listSpans(indexed: IndexedRun): Promise<StoredSpan[]> {
  const { uncoveredEntries } = await indexed.readLayout();
  return indexed.records.flatMap((record) => {
    const pack = new Pack(record, realCodec);
    const { entries } = buildEntryColumn(pack);
    return Array.from(pack.rows.rowSlot).flatMap((slot, row) => {
      if (uncoveredEntries.includes(pack.first - indexed.first + (entries[slot] as number))) return [];
      const buffer = new FieldBuffer(256);
      pack.assembler.writeSpan(row, buffer);
      const bytes = buffer.bytes.subarray(0, buffer.length);
      const fields = new SpanFields();
      fields.read(bytes, 0, bytes.length);
      return { scope: pack.scopes[pack.assembler.getScopeNumber(row)] as BlockScope, bytes, fields };
    });
  });
}

async function mayMatch(indexed: IndexedRun, condition: SpanCondition): Promise<boolean> {
  await indexed.readLayout();
  const pruner = compileRunPruner(condition);
  return pruner === null || run(pruner(indexed.reader));
}

/** Counts the matching spans through all filters and columns. None may remain undecided. */
async function countByIndex(indexed: IndexedRun, condition: SpanCondition, kernel: Kernel): Promise<number> {
  if (!(await mayMatch(indexed, condition))) return 0;
  const select = compileSelector(condition);
  const mark = kernel.op.markScratch();
  let count = 0;
  for (const part of await indexed.listParts(kernel)) {
    const verdicts = toVerdictVector(part, await run(select(part)));
    expect(kernel.op.countEqual(verdicts, part.slotCount, maybe)).toBe(0);
    count += kernel.op.countEqual(verdicts, part.slotCount, yes);
  }
  kernel.op.releaseScratch(mark);
  return count;
}

/** Returns the number of conditions that some span meets. */
async function expectSameMatches(indexed: IndexedRun, conditions: readonly SpanCondition[]): Promise<number> {
  const spans = await listSpans(indexed);
  const kernel = acquireKernel();
  let metCount = 0;
  for (const condition of conditions) {
    const matcher = compileSpanCondition(condition);
    const { length } = spans.filter(({ scope, bytes, fields }) => matcher.forScope(scope).matches(bytes, fields));
    expect(await countByIndex(indexed, condition, kernel), JSON.stringify(condition)).toBe(length);
    metCount += Number(length > 0);
  }
  return metCount;
}

function listValueTests(text: string): ValueTest[] {
  const value = parseDecimal(text);
  const operators = Number.isNaN(value) ? [] : (['<=', '>='] as const);
  return [
    { kind: 'equals', text, isString: false },
    ...operators.map((operator) => ({ kind: 'compare', operator, value }) as const),
  ];
}

test('the values of unusual spans are found by equality, by comparison and as text', async () => {
  let metCount = 0;
  for (let round = 0; round < (isDeep ? 200 : 25); round += 1) {
    const indexed = new IndexedRun(createRandomLog(random, random.between(1, 4)));
    const spans = await listSpans(indexed);
    const conditions = [null, ...attributeKeys].flatMap((key): SpanCondition[] => {
      const values: string[] = [];
      const matcher = collectValues(key, values);
      for (const { scope, bytes, fields } of spans) {
        matcher.matchesSpan(bytes, fields);
        matcher.matches(scope.resourceBytes, getResourceAttributes(scope.resourceBytes));
        matcher.matches(scope.scopeBytes, getScopeAttributes(scope.scopeBytes));
      }
      const texts = values.filter((text) => !text.includes('\ufffd') && text.length < 200);
      return Array.from({ length: Math.min(3, texts.length) }, () => random.pick(texts)).flatMap((text) => [
        ...listValueTests(text).map((valueTest) => ({ kind: 'attribute', key, test: valueTest }) as const),
        ...(text === '' ? [] : [{ kind: 'text', text } as const]),
      ]);
    });
    metCount += await expectSameMatches(indexed, conditions);
  }
  expect(metCount).toBeGreaterThan(100);
});

test('every span and parent is found by its ID, also if the parent is in another pack or missing', async () => {
  const toId = (number: number): string => (number + 1).toString(16).padStart(16, 'a');
  const log = new LogBuilder();
  for (let first = 0; first < 60; first += 20) {
    const spans = Array.from({ length: 20 }, (_, n) => ({
      traceId: '1'.repeat(32),
      spanId: toId(first + n),
      parentSpanId: toId(random.below(90)),
    }));
    log.appendBlock([encodeJsonExport({ resourceSpans: [{ scopeSpans: [{ spans }] }] }, 'traces')]);
  }
  const indexed = new IndexedRun(log.entries);
  const toConditions = (number: number): SpanCondition[] =>
    (['span_id', 'parent_span_id'] as const).map((field) => ({ kind: 'span-id', field, id: toId(number) }));
  const conditions = Array.from({ length: 90 }, (_, number) => toConditions(number)).flat();
  expect(await expectSameMatches(indexed, conditions)).toBeGreaterThan(80);
  let passedCount = 0;
  for (let number = 1_000; number < 1_200; number += 1)
    passedCount += Number(await mayMatch(indexed, toConditions(number)[0] as SpanCondition));
  expect(passedCount).toBeLessThan(10);
});

/** These fold to letters of other lengths or scripts, such as the Kelvin sign to k. */
const characters = Array.from('abkKsS01 -"\\\nßſ\u212aİıσςΣüÜ支付😀\ufeff\ufffd');
const createText = (length: number): string => Array.from({ length }, () => random.pick(characters)).join('');
const escapeNonAscii = (text: string): string =>
  text.replaceAll(/[^\0-\x7f]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
const quotePattern = (text: string): string =>
  Array.from(text, (character) => `\\x{${character.codePointAt(0)?.toString(16)}}`).join('');

test('substrings of any length and script are found as text, as patterns, and in another case', async () => {
  let metCount = 0;
  for (let round = 0; round < (isDeep ? 100 : 8); round += 1) {
    const texts = Array.from({ length: 40 }, () => createText(random.between(1, 12)));
    const spans = texts.map((text, n) => {
      const attributes = toKeyValues({
        note: random.pick([text, JSON.stringify(text), escapeNonAscii(JSON.stringify(text))]),
      });
      const places = [
        { attributes },
        { attributes: toKeyValues({ [text]: n }) },
        { events: [{ name: text }, { attributes }] },
        { links: [{ traceId: '2'.repeat(32), spanId: '2'.repeat(16), attributes }] },
        { name: text },
        { status: { message: text } },
      ];
      return { traceId: '1'.repeat(32), spanId: String(n + 1).padStart(16, '0'), ...random.pick(places) };
    });
    const body = encodeJsonExport({ resourceSpans: [{ scopeSpans: [{ spans }] }] }, 'traces');
    const conditions = texts.flatMap((whole): SpanCondition[] => {
      const start = random.below(Array.from(whole).length);
      const text = Array.from(whole)
        .slice(start, start + random.between(1, 8))
        .join('');
      const key = random.pick([null, 'note', 'event.name']);
      const patterns = [
        quotePattern(text),
        `(?i)${quotePattern(text.toUpperCase())}`,
        `(?i)${quotePattern(text.toLowerCase())}`,
      ];
      return [
        { kind: 'text', text },
        { kind: 'attribute', key, test: { kind: 'equals', text: whole, isString: false } },
        ...patterns.map((pattern) => ({ kind: 'attribute', key, test: { kind: 'pattern', pattern } }) as const),
      ];
    });
    metCount += await expectSameMatches(new IndexedRun(new LogBuilder().appendBlock([body]).entries), conditions);
  }
  expect(metCount).toBeGreaterThan(500);
});

test('nearly all absent values, numbers and substrings are ruled out', async () => {
  const workload = new OtlpWorkload({ seed: 3, batches: 8, spansPerBatch: 512, startMs: logStartMs });
  const log = new LogBuilder();
  for (let batch = 0; batch < 8; batch += 1) log.appendBlock([workload.body(batch)]);
  const shop = new IndexedRun(log.entries);
  const passes = (key: string, valueTest: ValueTest): Promise<boolean> =>
    mayMatch(shop, { kind: 'attribute', key, test: valueTest });
  let passedCount = 0;
  for (let n = 0; n < 5_000; n += 1)
    passedCount += Number(await passes('user.id', { kind: 'equals', text: `absent ${n}`, isString: true }));
  // The filter is sized for 0.5%.
  expect(passedCount).toBeLessThan(50);
  expect(await passes('http.status', { kind: 'compare', operator: '>', value: 600 })).toBe(false);
  expect(await passes('http.status', { kind: 'compare', operator: '<', value: 600 })).toBe(true);
  expect(await passes('absent', { kind: 'compare', operator: '<', value: 600 })).toBe(false);
  expect(await run(shop.reader.findColumnsWith(Buffer.from('chargeback')))).toEqual(new Set());
});
