/** Generators of OTLP JSON documents. They follow the schema, vary the notation, and optionally corrupt the result. */
import * as fc from 'fast-check';
import { anyValue, type FieldSchema, type MessageSchema, tracesData } from '../../../src/otlp/schema.ts';

const maxAnyValueDepth = 3;

const mostlyCommon = (common: fc.Arbitrary<string>, rare: fc.Arbitrary<string>, weight = 40): fc.Arbitrary<string> =>
  fc.oneof({ weight, arbitrary: common }, { weight: 1, arbitrary: rare });

/** Encodes a character as JSON `\u` escapes. */
const escapeCharacter = (character: string): string =>
  [...Array(character.length).keys()]
    .map((index) => `\\u${character.charCodeAt(index).toString(16).padStart(4, '0')}`)
    .join('');
const withRandomEscapes = (text: string): fc.Arbitrary<string> =>
  fc.iterator(fc.nat(7), { minLength: Infinity }).map((stream) => {
    const characters = [...text].map((character) => {
      const choice = stream.next().value;
      if (choice === 0) return escapeCharacter(character);
      if (choice === 1) return escapeCharacter(character).toUpperCase().replaceAll('U', 'u');
      return character === '/' && choice === 2 ? String.raw`\/` : JSON.stringify(character).slice(1, -1);
    });
    return `"${characters.join('')}"`;
  });
const quote = (text: string): string => JSON.stringify(text);
const quotedArbitrary = (texts: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  texts.chain((text) => mostlyCommon(fc.constant(quote(text)), withRandomEscapes(text), 4));

const surrogates = fc.constantFrom(
  String.raw`"\ud800"`,
  String.raw`"\udc00\ud800"`,
  String.raw`"a\ud83d\ude00b"`,
  String.raw`"\uD83D\ud83d\uDE00"`,
  String.raw`"\ud800\u0041\ud800\n\ud800é"`,
);
const strings = fc.oneof(
  { weight: 8, arbitrary: quotedArbitrary(fc.string({ unit: 'binary', maxLength: 12 })) },
  { weight: 1, arbitrary: surrogates },
  { weight: 1, arbitrary: quotedArbitrary(fc.string({ unit: 'grapheme', minLength: 100, maxLength: 300 })) },
);

const numberLiterals = [
  ...['0', '-0', '-0.0', '0e9', '0E-9', '0.000', '1', '-1', '5.0', '1e3', '1E+2', '12e-1', '120e-1', '0.5', '0.0001e4'],
  ...['2147483647', '2147483648', '-2147483648', '-2147483649', '4294967295', '4294967296', '4294967295.00000000001'],
  ...['9007199254740993', '9007199254740991.4', '9223372036854775807', '9223372036854775808', '-9223372036854775808'],
  ...['-9223372036854775809', '18446744073709551615', '18446744073709551616', '99999999999999999999', '1e18', '1.5e19'],
  ...['100000000000000000000', '1e20', '0e99999999999', '1e99999999999', '1e-99999999999', '1e308', '1e309', '-1e400'],
  ...['123.4500e2', '0.1', '2.2250738585072011e-308', '5e-324', '1e-400', '9007199254740993.0', '123456789012345.6'],
  ...['01', '+1', '1.', '.5', '1e', '1e+', '-', '--1', '0x10', '1_0', 'NaN', 'Infinity', '-Infinity', '', ' 1', '1 '],
  ...['00000000000000000007', '000000000000000000007', '1'.repeat(40), `1.${'0'.repeat(50)}`, `${'1'.repeat(30)}e-29`],
];
const edgeCaseNumbers = fc.constantFrom(...numberLiterals);
const maybeQuoted = (numbers: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  fc
    .tuple(numbers, fc.nat(2))
    .chain(([number, choice]) => (choice === 0 ? fc.constant(number) : quotedArbitrary(fc.constant(number))));
const integerArbitrary = (min: bigint, max: bigint): fc.Arbitrary<string> => fc.bigInt(min, max).map(String);

const hexArbitrary = (length: number): fc.Arbitrary<string> =>
  fc
    .tuple(
      fc.string({ unit: fc.constantFrom(...'0123456789abcdef'), minLength: length, maxLength: length }),
      fc.boolean(),
    )
    .map(([id, isUpper]) => (isUpper ? id.toUpperCase() : id));
const ids = fc.oneof(
  { weight: 20, arbitrary: hexArbitrary(32) },
  { weight: 20, arbitrary: hexArbitrary(16) },
  { weight: 2, arbitrary: fc.nat(40).chain(hexArbitrary) },
  { weight: 1, arbitrary: fc.constantFrom('', 'g', '0g', 'AQIDBAUGBwgJCgsMDQ4PEA==') },
);
const base64 = fc.oneof(
  { weight: 20, arbitrary: fc.uint8Array({ maxLength: 20 }).map((bytes) => Buffer.from(bytes).toString('base64')) },
  { weight: 10, arbitrary: fc.uint8Array({ maxLength: 20 }).map((bytes) => Buffer.from(bytes).toString('base64url')) },
  { weight: 1, arbitrary: fc.string({ unit: fc.constantFrom(...'AQgw0+/-_=*'), maxLength: 9 }) },
);

const scalars: Readonly<Record<Exclude<FieldSchema['type'], 'message'>, fc.Arbitrary<string>>> = {
  string: strings,
  id: quotedArbitrary(ids),
  bytes: quotedArbitrary(base64),
  bool: fc.constantFrom('true', 'false'),
  uint32: maybeQuoted(integerArbitrary(0n, 2n ** 32n - 1n)),
  fixed32: maybeQuoted(integerArbitrary(0n, 2n ** 32n - 1n)),
  enum: integerArbitrary(-(2n ** 31n), 2n ** 31n - 1n),
  int64: maybeQuoted(fc.oneof(integerArbitrary(-200n, 200n), integerArbitrary(-(2n ** 63n), 2n ** 63n - 1n))),
  fixed64: maybeQuoted(fc.oneof(integerArbitrary(0n, 200n), integerArbitrary(0n, 2n ** 64n - 1n))),
  double: maybeQuoted(fc.oneof(fc.double({ noNaN: true, noDefaultInfinity: true }).map(String), fc.constant('-0'))),
};

const whitespace = mostlyCommon(fc.constant(''), fc.constantFrom(' ', '\n', '\t \r\n'), 5);
const listArbitrary = (items: fc.Arbitrary<string>, maxLength: number): fc.Arbitrary<string> =>
  fc.tuple(fc.array(items, { maxLength }), whitespace).map(([texts, gap]) => `[${gap}${texts.join(`,${gap}`)}${gap}]`);

const anyJson = fc.oneof(
  fc.json({ maxDepth: 4 }),
  fc.constantFrom(
    'null',
    '[]',
    '{}',
    '[[[]],{"a":[{}]}]',
    '{"__proto__":{"name":1},"constructor":1}',
    '1e999',
    '"\\ud800"',
  ),
  maybeQuoted(edgeCaseNumbers),
);
const unknownKeys = quotedArbitrary(
  fc.constantFrom(
    '__proto__',
    'constructor',
    'toString',
    'trace_id',
    'spans_',
    'Name',
    'names',
    'x'.repeat(200),
    '',
    'é',
  ),
);

const arbitraryCache = new Map<string, fc.Arbitrary<string>>();

/** Generates the JSON of a message that is nested inside `depth` AnyValues. */
function messageArbitrary(message: MessageSchema, depth: number): fc.Arbitrary<string> {
  const key = `${message.name} ${depth}`;
  const cached = arbitraryCache.get(key);
  if (cached) return cached;
  const fields = message.fields.filter((field) => !(field.message && depth >= maxAnyValueDepth));
  const members = fc
    .constantFrom(...fields)
    .chain((field) =>
      fc.tuple(
        quotedArbitrary(fc.constant(field.name)),
        fc.oneof(
          { weight: 200, arbitrary: fieldArbitrary(message, field, depth) },
          { weight: 10, arbitrary: fc.constant('null') },
          { weight: 1, arbitrary: anyJson },
        ),
      ),
    );
  const unknownMembers = fc.tuple(unknownKeys, anyJson);
  const member = fc.oneof({ weight: 12, arbitrary: members }, { weight: 1, arbitrary: unknownMembers });
  const count = message.oneof ? fc.constantFrom(0, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2) : fc.nat(6);
  const text = fc
    .tuple(count, whitespace)
    .chain(([length, gap]) =>
      fc
        .array(member, { minLength: length, maxLength: length })
        .map((pairs) => `{${gap}${pairs.map(([name, value]) => `${name}${gap}:${value}${gap}`).join(`,${gap}`)}}`),
    );
  arbitraryCache.set(key, text);
  return text;
}

function fieldArbitrary(message: MessageSchema, field: FieldSchema, depth: number): fc.Arbitrary<string> {
  const { type, message: nestedSchema, repeated } = field;
  // Nested generators are created lazily, because the schema is deep and recursive.
  if (nestedSchema && type === 'message') {
    const text = fc
      .constant(null)
      .chain(() => messageArbitrary(nestedSchema, nestedSchema === anyValue ? depth + 1 : depth));
    return repeated ? listArbitrary(text, message === tracesData ? 2 : 3) : text;
  }
  if (type === 'message') throw new Error(`${field.name} has no message`);
  const values = mostlyCommon(
    scalars[type],
    type === 'string' || type === 'bool' ? anyJson : maybeQuoted(edgeCaseNumbers),
    60,
  );
  return repeated ? listArbitrary(values, 3) : values;
}

/** An export in OTLP JSON, which is usually valid. */
export const documentArbitrary: fc.Arbitrary<string> = messageArbitrary(tracesData, 0);

/** An export that always contains a span, because `documentArbitrary` rarely does. */
export const spanDocumentArbitrary: fc.Arbitrary<string> = fc
  .constant(null)
  .chain(() => messageArbitrary(tracesData.fields[0]?.message?.fields[1]?.message?.fields[1]?.message ?? tracesData, 0))
  .map((span) => `{"resourceSpans":[{"scopeSpans":[{"spans":[${span}]}]}]}`);

interface Mutation {
  readonly kind: 'flip' | 'set' | 'insert' | 'remove' | 'cut' | 'repeat';
  readonly position: number;
  readonly byte: number;
}
const mutations: fc.Arbitrary<Mutation[]> = fc.array(
  fc.record({
    kind: fc.constantFrom('flip', 'set', 'insert', 'remove', 'cut', 'repeat'),
    position: fc.nat(),
    byte: fc.oneof(fc.nat(255), fc.constantFrom(...Buffer.from('{}[]",:\\0-.eEnu tf/'))),
  }),
  { minLength: 1, maxLength: 2 },
);

/** A document with changed, inserted or removed bytes. It is usually invalid JSON or invalid UTF-8. */
export const corruptDocumentArbitrary: fc.Arbitrary<Uint8Array> = fc
  .tuple(fc.oneof(documentArbitrary, spanDocumentArbitrary), mutations)
  .map(([text, changes]) => changes.reduce(mutate, Buffer.from(text)));

function mutate(bytes: Buffer, { kind, position, byte }: Mutation): Buffer {
  const index = position % (bytes.length + 1);
  const prefix = bytes.subarray(0, index);
  const suffix = bytes.subarray(index + 1);
  const replacements: Readonly<Record<Mutation['kind'], () => readonly Uint8Array[]>> = {
    flip: () => [Buffer.from([(bytes[index] ?? 0) ^ (1 << (byte & 7))]), suffix],
    set: () => [Buffer.from([byte]), suffix],
    insert: () => [Buffer.from([byte]), bytes.subarray(index)],
    remove: () => [suffix],
    cut: () => [],
    repeat: () => [bytes.subarray(index, index + (byte & 15)), bytes.subarray(index)],
  };
  return Buffer.concat([prefix, ...replacements[kind]()]);
}
