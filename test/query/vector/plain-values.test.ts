/** The operators on classes either leave a class to the host, or agree with the code for whole spans. */
import { expect, test } from 'vitest';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { createGroupValueReader } from '../../../src/query/values/group-values.ts';
import { compileSpanCondition } from '../../../src/query/filter/span-matcher.ts';
import { maxGroupValueCharacters, parseGroupKey } from '../../../src/query/language/group-key.ts';
import type { ValueTest } from '../../../src/query/language/query.ts';
import { AttributeNumberReader } from '../../../src/query/values/attribute-numbers.ts';
import { PlainForm } from '../../../src/query/vector/part-classes.ts';
import { describeValueTest, putValueTest } from '../../../src/query/vector/value-test.ts';
import { maybe, no, rejected, unresolved, yes } from '../../../src/query/vector/vector-constants.ts';
import type { BlockScope } from '../../../src/store/blocks/scope-table.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { encodeTestExport } from '../../store/export-fixtures.ts';
import { LogBuilder, packEntries } from '../../store/packs/pack-fixtures.ts';
import { bytesField, doubleField, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { acquireKernel, createList, putClasses, readVector, unusualTexts } from './kernel-fixtures.ts';

const random = new SeededRandom(testSeed);
const { entries } = new LogBuilder().appendBlock([
  encodeTestExport([{ scope: 's', text: 'GET', startNs: 1, endNs: 2, trace: 1, resource: 'pod' }]),
]);
const scope = new Pack(packEntries(entries), realCodec).scopes[0] as BlockScope;

/** With `paddingBytes`, the varint is longer than necessary. */
function encodeVarint(value: bigint, paddingBytes = 0): number[] {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, value);
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 0x80);
  bytes.push(Number(rest));
  for (let n = 0; n < paddingBytes && bytes.length < 10; n += 1) bytes.push((bytes.pop() as number) | 0x80, 0);
  return bytes;
}

const integers = [0n, 1n, 5n, 7n, 500n, 10n ** 15n, 2n ** 53n - 1n, 2n ** 53n, 2n ** 53n + 1n, 2n ** 63n - 1n]
  .flatMap((value) => [value, -value])
  .concat(-(2n ** 63n));
const doubles = [
  0,
  0.1,
  0.5,
  5,
  1 / 3,
  1e-19,
  1e-18,
  5e-324,
  2 ** 53,
  2 ** 63,
  1e270,
  Number.MAX_VALUE,
  Infinity,
  Number.NaN,
].flatMap((value) => [value, -value]);
const texts = [
  ...'-0 -0.0 .5 5. -.5 . - -. --1 1- 1.2.3 1e3 1E-3 1e e1 1e999 +1 007 0.10 0x10 1_0 1,5 ٣ NaN Infinity true'.split(
    ' ',
  ),
  ...'999999999999999 9999999999999999 0.1234567890123 0.12345678901234 .00000000000001 0.30000000000000004'.split(' '),
  ...[' 1', '1 ', '1\n', '\ufeff1', '\ufeffa', '\ufffd', 'a\ufffd', 'abcdefgh', 'abcdefghi'],
  ...integers.map(String),
  ...unusualTexts,
];
const invalidUtf8 =
  '80 ff c3 c080 c1bf e080af e282 eda080 edbfbf f08fbfbf f4908080 f888808080 61c328 6162636465666768c3'.split(' ');
const strings = [
  ...[...texts, 'a'.repeat(1_024), 'a'.repeat(1_025), 'é'.repeat(1_024), `${'b'.repeat(20_000)}a`, '1'.repeat(400)],
  ...createList(150, () => createList(random.between(1, 17), () => random.pickSkewed([...'1907.5-e+'])).join('')),
]
  .map((text): Buffer => Buffer.from(text))
  .concat(invalidUtf8.map((hex) => Buffer.from(hex, 'hex')));

/** Encoded AnyValues. */
const plainValues = [
  ...strings.map((bytes) => bytesField(1, bytes)),
  ...integers.flatMap((value) => [0, 1, 9].map((padding) => Buffer.from([0x18, ...encodeVarint(value, padding)]))),
  ...doubles.map((value) => doubleField(4, value)),
  // A padded length.
  Buffer.from('0a810035', 'hex'),
];
const five = bytesField(1, '5');
const otherValues = [
  Buffer.alloc(0),
  varintField(2, 1),
  bytesField(7, '5'),
  messageField(5, [bytesField(1, five), bytesField(1, bytesField(1, ''))]),
  messageField(5, [bytesField(1, varintField(3, 5))]),
  // In a oneof, the last field counts.
  Buffer.concat([five, varintField(3, 7)]),
  Buffer.concat([varintField(3, 7), five]),
  Buffer.concat([doubleField(4, 7), five]),
];

const toKeyValue = (value: Buffer, key = 'k'): Buffer => Buffer.concat([bytesField(1, key), bytesField(2, value)]);
const toAttribute = (value: Buffer, key = 'k'): Buffer => bytesField(9, toKeyValue(value, key));
const spans = [
  ...[...plainValues, ...otherValues].map((value) => toAttribute(value)),
  Buffer.alloc(0),
  toAttribute(five, 'j'),
  toAttribute(five, 'kk'),
  Buffer.concat([toAttribute(five), toAttribute(bytesField(1, '7'))]),
  messageField(9, [bytesField(2, five), bytesField(1, 'k')]),
  messageField(9, [toKeyValue(five), bytesField(1, 'j')]),
  messageField(9, [bytesField(1, 'k')]),
  ...[...plainValues, ...otherValues].map((value) => messageField(11, [bytesField(3, toKeyValue(value))])),
];
const names = [Buffer.alloc(0), ...strings.map((bytes) => bytesField(5, bytes))];

function readFields(span: Buffer): SpanFields {
  const fields = new SpanFields();
  fields.read(span, 0, span.length);
  return fields;
}

const valueTests: Record<ValueTest['kind'], ValueTest[]> = {
  exists: [{ kind: 'exists' }],
  equals: [...texts, '\ud800'].flatMap((text) => [true, false].map((isString) => ({ kind: 'equals', text, isString }))),
  prefix: [...texts, '\ud83d'].map((text) => ({ kind: 'prefix', text })),
  pattern: [
    '',
    '(?:)',
    'a',
    '5',
    'é',
    '😀',
    '\ufffd',
    '\ufeff',
    'bba',
    '^a',
    '^$',
    'a|5',
    '\\d+',
    '(?i)A',
    '\\.5',
    'a.',
    '.',
  ].map((pattern) => ({ kind: 'pattern', pattern })),
  compare: [...doubles.filter((value) => !Number.isNaN(value)), 2n ** 53n + 1n].flatMap((value) =>
    (['<', '<=', '>', '>='] as const).map((operator) => ({ kind: 'compare', operator, value })),
  ),
};

test.each(Object.entries(valueTests))('testValues agrees with the span matcher on tests of kind %s', (_, tests) => {
  const kernel = acquireKernel();
  const classes = putClasses(kernel, spans);
  const form = PlainForm.ofSpanOrEventAttribute('k').put(kernel);
  const fields = spans.map(readFields);
  let decidedCount = 0;
  const differences: string[] = [];
  for (const valueTest of tests) {
    const condition = { kind: 'attribute', key: 'k', test: valueTest } as const;
    const matcher = compileSpanCondition(condition).forScope(scope);
    const verdicts = kernel.op.createVector(unresolved, spans.length);
    kernel.op.testValues(classes, verdicts, form, putValueTest(kernel, describeValueTest(condition)));
    for (const [code, span] of spans.entries()) {
      const verdict = kernel.getWord(verdicts, code);
      if (verdict === unresolved) continue;
      decidedCount += 1;
      if (verdict !== (matcher.matches(span, fields[code] as SpanFields) ? yes : no))
        differences.push(
          `${JSON.stringify(Object.values(valueTest).map(String))} on ${span.toString('hex', 0, 32)}: ${verdict}`,
        );
    }
  }
  expect(differences).toEqual([]);
  expect(decidedCount).toBeGreaterThan((tests.length * spans.length) / 3);
});

test.each([
  { key: 'k', form: PlainForm.ofSpanAttribute('k'), partialSpans: spans },
  { key: 'operation', form: PlainForm.name, partialSpans: names },
])('numberValues agrees with the reader of the key $key', ({ key, form, partialSpans }) => {
  const kernel = acquireKernel();
  const keys = kernel.op.createKeys();
  const classes = putClasses(kernel, partialSpans);
  const used = kernel.op.createVector(0, partialSpans.length);
  const numbers = kernel.op.numberValues(classes, used, form.put(kernel), keys, maxGroupValueCharacters);
  const reader = createGroupValueReader(parseGroupKey(key));
  for (const [code, span] of partialSpans.entries()) {
    const number = kernel.getWord(numbers, code);
    if (number === unresolved) continue;
    const expected = reader.read(scope, span, readFields(span))?.map((text) => Buffer.from(text).toString('hex'));
    expect([kernel.getKey(keys, number).toString('hex')]).toEqual(expected);
  }
  expect(kernel.op.countKeys(keys)).toBeGreaterThan(texts.length);
});

test('readAmounts agrees with the reader of amounts', () => {
  const kernel = acquireKernel();
  const used = kernel.op.createVector(0, spans.length);
  const amounts = kernel.op.readAmounts(putClasses(kernel, spans), used, PlainForm.ofSpanAttribute('k').put(kernel));
  const reader = new AttributeNumberReader(['k']);
  for (const [code, span] of spans.entries()) {
    if (kernel.getWord(used, code) === unresolved) continue;
    const amount = kernel.getDouble(amounts, code);
    expect(Number.isNaN(amount) ? [] : [amount], span.toString('hex', 0, 32)).toEqual(
      reader.read(scope, span, readFields(span)),
    );
  }
  expect(kernel.op.countEqual(used, spans.length, 0)).toBeGreaterThan(plainValues.length / 2);
});

test('numberEncodedValues and findIrregularClasses accept exactly the plain and the empty classes', () => {
  const kernel = acquireKernel();
  const keys = kernel.op.createKeys();
  const classes = putClasses(kernel, spans);
  const form = PlainForm.ofSpanAttribute('k').put(kernel);
  kernel.addKey(keys, Buffer.from('empty'));
  kernel.addKey(keys, Buffer.from('irregular'));
  const numbers = kernel.op.numberEncodedValues(classes, kernel.op.createVector(0, spans.length), form, keys, 1);
  const expected = spans.map(
    (span, code) => plainValues[code]?.toString('latin1') ?? (span.length === 0 ? 'empty' : 'irregular'),
  );
  expect(readVector(kernel, numbers, spans.length).map((n) => kernel.getKey(keys, n).toString('latin1'))).toEqual(
    expected,
  );
  expect(readVector(kernel, kernel.op.findIrregularClasses(classes, form), spans.length)).toEqual(
    expected.map((text) => (text === 'irregular' ? maybe : no)),
  );
});

test('numberClasses numbers the used classes by their scope and their partial span', () => {
  const kernel = acquireKernel();
  const keys = kernel.op.createKeys();
  const used = spans.map(() => random.pick([0, 0, rejected]));
  const numbers = kernel.op.numberClasses(
    putClasses(kernel, spans),
    kernel.putVector(used),
    kernel.putVector([7, 9]),
    keys,
  );
  expect(
    readVector(kernel, numbers, spans.length).map((n) =>
      n === rejected ? null : kernel.getKey(keys, n).toString('hex'),
    ),
  ).toEqual(
    spans.map((span, code) =>
      used[code] === rejected ? null : `0${code % 2 === 0 ? 7 : 9}000000${span.toString('hex')}`,
    ),
  );
});
