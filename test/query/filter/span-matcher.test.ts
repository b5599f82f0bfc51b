/** What one span must say to be found, and the same against a naive reading of random spans. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { SubstringFinder } from '../../../src/query/filter/substring-finder.ts';
import type { SpanCondition, StringTest, ValueTest } from '../../../src/query/language/query.ts';
import { compileSpanCondition } from '../../../src/query/filter/span-matcher.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { toCandidateCondition } from '../../../src/query/traceql/translate.ts';
import { generateExport } from '../../fuzz/generate-export.ts';
import { encodeStoredSpan } from '../../fuzz/stored-spans.ts';
import { exportOf, spanFields } from '../../otlp/bytes.ts';
import { isDeep } from '../../support/depth.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { bytesField, doubleField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { naiveMatches, naiveSpans } from '../naive-search.ts';
import { spanConditionOf } from '../random-query.ts';

/** For each span of the export, in order, whether it is found. */
function found(request: Uint8Array, condition: SpanCondition): boolean[] {
  const matcher = compileSpanCondition(condition);
  const fields = new SpanFields();
  const needles = new SubstringFinder(Buffer.from(request));
  const { scopes, spans, spanCount } = walkExportSync(request, limits);
  return Array.from({ length: spanCount }, (_, row) => {
    const scope = scopes[spans.scope[row] ?? -1];
    if (scope === undefined) throw new Error(`row ${row} has no scope`);
    const { verdict, requiredSubstring, matches } = matcher.forScope(scope);
    const [start = 0, end = 0] = [spans.start[row], spans.end[row]];
    fields.read(request, start, end);
    const isFound = matches(request, fields);
    if (verdict !== 'some') expect(isFound).toBe(verdict === 'all');
    // A search passes over spans without the needle.
    if (requiredSubstring !== null && !needles.contains(requiredSubstring, { start, end })) expect(isFound).toBe(false);
    return isFound;
  });
}

const equals = (text: string): StringTest => ({ kind: 'equals', text });
const valueIs = (text: string, isString = false): ValueTest => ({ kind: 'equals', text, isString });
const has = (key: string, value: ValueTest): SpanCondition => ({ kind: 'attribute', key, test: value });
const exists: ValueTest = { kind: 'exists' };

describe('a payment that failed', () => {
  const span = spanFields(
    bytesField(4, Buffer.alloc(8, 7)),
    bytesField(5, 'POST /charge'),
    varintField(6, 2),
    fixed64Field(7, 0xffff_ffffn),
    fixed64Field(8, 0x1_0000_0009n),
    encodeAttribute(9, 'user.id', 'u-17'),
    encodeAttribute(9, 'http.status_code', 500),
    messageField(11, [bytesField(2, 'exception'), encodeAttribute(3, 'exception.type', 'TimeoutError')]),
    messageField(15, [varintField(3, 2)]),
  );
  const resource = messageField(1, [
    encodeAttribute(1, 'service.name', 'payment'),
    encodeAttribute(1, 'host.name', 'node-3'),
  ]);
  const scope = messageField(1, [bytesField(1, 'http'), encodeAttribute(3, 'short.name', 'h')]);
  const request = messageField(1, [resource, messageField(2, [scope, bytesField(2, span)])]);

  test.each<[string, SpanCondition, boolean]>([
    ['its service', { kind: 'service', test: equals('payment') }, true],
    ['the beginning of its service', { kind: 'service', test: { kind: 'prefix', text: 'pay' } }, true],
    ['another service', { kind: 'service', test: equals('pay') }, false],
    ['its operation', { kind: 'operation', test: { kind: 'pattern', pattern: '^POST .*charge$' } }, true],
    ['its kind', { kind: 'span-kind', value: 2 }, true],
    ['its status', { kind: 'status', value: 2 }, true],
    ['root spans', { kind: 'root' }, false],
    ['its exact duration', { kind: 'duration', compare: '=', ns: 10n }, true],
    ['longer spans', { kind: 'duration', compare: '>', ns: 10n }, false],
    ['its user', has('user.id', valueIs('u-17', true)), true],
    ['its status code', has('http.status_code', valueIs('500')), true],
    ['its status code as a text', has('http.status_code', valueIs('500', true)), false],
    ['server errors', has('http.status_code', { kind: 'compare', compare: '>=', value: 500 }), true],
    ['an attribute of its event', has('exception.type', valueIs('TimeoutError')), true],
    ['an attribute of its scope', has('short.name', exists), true],
    ['an attribute of its resource', has('host.name', { kind: 'prefix', text: 'node-' }), true],
    ['an attribute that it does not have', has('user', exists), false],
    ['a text in its name', { kind: 'text', text: 'T /ch' }, true],
    ['a text in the name of an attribute', { kind: 'text', text: 'status_code' }, true],
    ['a text in an event', { kind: 'text', text: 'Timeout' }, true],
    ['a text in its resource', { kind: 'text', text: 'node-3' }, true],
    ['a text that only tags have', { kind: 'text', text: 'J' }, false],
    ['a text from one field to the next', { kind: 'text', text: 'user.id\x12' }, false],
    ['all at once', { kind: 'and', of: [has('user.id', exists), { kind: 'status', value: 2 }] }, true],
    ['one of two', { kind: 'or', of: [has('user', exists), { kind: 'status', value: 2 }] }, true],
    ['everything', { kind: 'and', of: [] }, true],
    ['nothing', { kind: 'or', of: [] }, false],
  ])('%s', (_title, condition, isFound) => {
    expect(found(request, condition)).toEqual([isFound]);
    expect(found(request, { kind: 'not', of: condition })).toEqual([!isFound]);
  });

  test('a scope without a match is skipped, and one that matches needs no look at its spans', () => {
    const shared = { resourceBytes: resource, scopeBytes: scope };
    const verdict = (condition: SpanCondition): string => compileSpanCondition(condition).forScope(shared).verdict;
    const cart: SpanCondition = { kind: 'service', test: equals('cart') };
    expect(verdict({ kind: 'and', of: [{ kind: 'root' }, cart] })).toBe('none');
    expect(verdict({ kind: 'not', of: cart })).toBe('all');
    expect(verdict({ kind: 'or', of: [{ kind: 'root' }, cart] })).toBe('some');
  });
});

describe('values', () => {
  const isFound = (anyValue: Uint8Array, value: ValueTest): boolean | undefined =>
    found(exportOf(spanFields(messageField(9, [bytesField(1, 'k'), bytesField(2, anyValue)]))), has('k', value))[0];
  const int = (value: bigint): Uint8Array => {
    const bytes = [3 * 8];
    for (let rest = BigInt.asUintN(64, value); ; rest >>= 7n) {
      bytes.push(Number(rest & 0x7fn) | (rest > 0x7fn ? 0x80 : 0));
      if (rest <= 0x7fn) return Buffer.from(bytes);
    }
  };
  const list = (...values: Uint8Array[]): Uint8Array =>
    messageField(
      5,
      values.map((value) => bytesField(1, value)),
    );
  const hasText = (anyValue: Uint8Array, text: string): boolean | undefined =>
    found(exportOf(spanFields(messageField(9, [bytesField(1, 'k'), bytesField(2, anyValue)]))), {
      kind: 'text',
      text,
    })[0];

  test('a text is found as it is, in JSON, and in JSON inside JSON', () => {
    const python = String.raw`{"city": "L\u00fcbeck", "said": "\"no\"\nmore", "party": "\ud83c\udf89"}`;
    const inside = JSON.stringify({ args: python });
    for (const value of ['Lübeck says "no"\nmore 🎉', python, inside].map((text) => bytesField(1, text))) {
      for (const text of ['Lübeck', 'übe', 'ü', '"no"\nmore', '🎉']) expect(hasText(value, text), text).toBe(true);
      for (const text of ['lübeck', 'Lubeck', '"no"more', '🎊']) expect(hasText(value, text), text).toBe(false);
    }
  });

  test('a text that a later field replaces is not found', () => {
    const span = spanFields(bytesField(5, 'GET /before'), bytesField(5, 'GET /after'));
    const isNamed = (text: string): boolean[] => found(exportOf(span), { kind: 'text', text });
    expect([isNamed('before'), isNamed('after')]).toEqual([[false], [true]]);
  });

  test('a text is found behind a megabyte, and inside of lists', () => {
    expect(hasText(list(bytesField(1, `${'x'.repeat(1_000_000)}NEEDLE`)), 'NEEDLE')).toBe(true);
  });

  const above = (value: number | bigint): ValueTest => ({ kind: 'compare', compare: '>', value });

  test('integers are exact beyond 2^53', () => {
    expect(isFound(int(2n ** 53n + 1n), valueIs('9007199254740993'))).toBe(true);
    expect(isFound(int(2n ** 53n + 1n), valueIs('9007199254740992'))).toBe(false);
    expect(isFound(int(2n ** 53n + 1n), above(2 ** 53))).toBe(true);
    expect(isFound(int(2n ** 53n + 1n), above(2n ** 53n + 1n))).toBe(false);
    expect(isFound(int(-(2n ** 63n)), valueIs('-9223372036854775808'))).toBe(true);
    expect(isFound(int(-(2n ** 63n)), valueIs('9223372036854775808'))).toBe(false);
    expect(isFound(int(2n ** 53n + 1n), valueIs('1'))).toBe(false);
    expect(isFound(int(-1n), valueIs('-1'))).toBe(true);
    expect(isFound(int(-1n), above(-1))).toBe(false);
  });

  test('doubles are numbers, however they are written', () => {
    for (const text of ['500', '500.0', '5e2', '+500']) expect(isFound(doubleField(4, 500), valueIs(text))).toBe(true);
    expect(isFound(doubleField(4, -0), valueIs('0'))).toBe(true);
    expect(isFound(doubleField(4, 0), valueIs(''))).toBe(false);
    expect(isFound(doubleField(4, 0.5), above(0.25))).toBe(true);
  });

  test('a text that is a number can be compared', () => {
    expect(isFound(bytesField(1, '1.5e3'), above(1_000))).toBe(true);
    for (const text of ['', ' 2000', '0x7d0', '2000 ms'])
      expect(isFound(bytesField(1, text), above(1_000))).toBe(false);
  });

  test('one element of a list is enough, at any depth', () => {
    const nested = list(bytesField(1, 'a'), list(int(7n), varintField(2, 1)));
    for (const text of ['a', '7', 'true']) expect(isFound(nested, valueIs(text))).toBe(true);
    expect(isFound(nested, valueIs('b'))).toBe(false);
  });

  test('a map is found by each of its values, at any depth, and bytes by their key alone', () => {
    const entry = (key: string, value: Uint8Array): Buffer =>
      messageField(1, [bytesField(1, key), messageField(2, [Buffer.from(value)])]);
    const inner = messageField(6, [entry('role', bytesField(1, 'user')), entry('tokens', int(512n))]);
    const map = messageField(6, [entry('k', bytesField(1, 'a')), entry('messages', list(inner))]);
    for (const text of ['a', 'user', '512']) expect(isFound(map, valueIs(text)), text).toBe(true);
    for (const text of ['k', 'role', 'b']) expect(isFound(map, valueIs(text)), text).toBe(false);
    expect(isFound(map, { kind: 'pattern', pattern: '^us' })).toBe(true);
    expect(isFound(map, { kind: 'compare', compare: '>', value: 500 })).toBe(true);
    for (const value of [map, bytesField(7, 'a')]) expect(isFound(value, exists)).toBe(true);
    expect(isFound(bytesField(7, 'a'), valueIs('a'))).toBe(false);
  });

  test('a number is also found by how it begins', () => {
    const begins = (text: string): ValueTest => ({ kind: 'prefix', text });
    expect(isFound(int(503n), begins('5'))).toBe(true);
    expect(isFound(int(50_123n), begins('5012'))).toBe(true);
    expect(isFound(int(404n), begins('5'))).toBe(false);
  });

  test('of several values the last one counts, and lists in a row are one list', () => {
    const a = bytesField(1, 'a');
    expect(isFound(Buffer.concat([a, bytesField(1, 'b')]), valueIs('a'))).toBe(false);
    expect(isFound(Buffer.concat([a, bytesField(7, 'b')]), valueIs('a'))).toBe(false);
    expect(isFound(Buffer.concat([list(a), list()]), valueIs('a'))).toBe(true);
    expect(isFound(Buffer.concat([list(a), int(1n), list()]), valueIs('a'))).toBe(false);
  });

  test('long texts', () => {
    const text = 'x'.repeat(20_000);
    expect(isFound(bytesField(1, text), valueIs(text))).toBe(true);
    expect(isFound(bytesField(1, text), valueIs(`${text}x`))).toBe(false);
  });
});

describe('regular expressions', () => {
  const operation = (pattern: string): SpanCondition => ({ kind: 'operation', test: { kind: 'pattern', pattern } });
  const named = (name: string): Uint8Array => exportOf(spanFields(bytesField(5, name)));

  test('a simple one sees the whole of a long text, and one with repetitions its first 16 KiB', () => {
    const text = `${'x'.repeat(limits.patternTextBytesMax - 1)}yz`;
    for (const pattern of ['yz', '(?i)Y.$', String.raw`^x.*\wz$`])
      expect(found(named(text), operation(pattern))).toEqual([true]);
    expect(found(named(text), operation('xy{1}'))).toEqual([true]);
    expect(found(named(text), operation('y{1}z'))).toEqual([false]);
  });

  test('a large expression sees less of a text, so that it takes no longer', () => {
    const text = `${'x'.repeat(3_000)}z`;
    expect(found(named(text), operation('x{100}z'))).toEqual([true]);
    expect(found(named(text), operation('x{400}z'))).toEqual([false]);
    expect(found(named(text.slice(-1_000)), operation('x{400}z'))).toEqual([true]);
  });

  test.each(['a{1000}b', '((a{9}b{9}){9}c{9}){9}', String.raw`\\x{999}yz`, '(abc)(?i){500}'])(
    '%s is too large',
    (pattern) => {
      expect(() => compileSpanCondition(operation(pattern))).toThrow('This pattern is too large');
    },
  );

  test.each([String.raw`\x{2028}`, '[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}', String.raw`(\d{1,3}\.){3}\d{1,3}`])(
    '%s is not',
    (pattern) => {
      expect(found(named('a'), operation(pattern))).toEqual([false]);
    },
  );

  test('a span without a name can follow a longer one with a name', () => {
    const none = new Uint8Array(0);
    const { matches } = compileSpanCondition(operation('^$')).forScope({ resourceBytes: none, scopeBytes: none });
    const fields = new SpanFields();
    const isFound = (span: Uint8Array): boolean => {
      fields.read(span, 0, span.length);
      return matches(span, fields);
    };
    const long = spanFields(bytesField(3, 'x'.repeat(1_000)), bytesField(5, 'GET /cart'));
    // Bytes that are no view of a larger buffer.
    expect([long, Uint8Array.from(spanFields())].map(isFound)).toEqual([false, true]);
  });

  test('a wrong one is refused with its mistake', () => {
    expect(() => compileSpanCondition(operation('a('))).toThrow(
      'RE2 cannot read this pattern: missing closing ): `a(`',
    );
  });
});

test('random conditions find what a naive reading finds, in spans of every form', () => {
  const workload = new OtlpWorkload({ seed: 1, batches: 40, spansPerBatch: 5, startMs: 1_750_000_000_000 });
  const seen = { found: 0, passedOver: 0 };
  fc.assert(
    fc.property(fc.nat(), (seed) => {
      const random = new SeededRandom(seed);
      const request = random.below(4) === 0 ? workload.body(random.below(40)) : generateExport(random);
      fc.pre(isAccepted(request));
      const walked = walkExportSync(request, limits);
      const spans = Array.from({ length: walked.spanCount }, (_, row) =>
        naiveSpans(tracesToJson(encodeStoredSpan(request, walked, row))),
      ).flat();
      const condition = spanConditionOf(random, random.pick(spans), 3);
      const expected = spans.map((span) => naiveMatches(span, condition));
      for (const isFound of expected) seen[isFound ? 'found' : 'passedOver'] += 1;
      const context = (): string => JSON.stringify(condition, (_, value: unknown) => jsonOf(value));
      expect(found(request, condition), context()).toEqual(expected);
    }),
    { numRuns: isDeep ? 50_000 : 1_500 },
  );
  expect(Math.min(seen.found, seen.passedOver) * 4, JSON.stringify(seen)).toBeGreaterThan(seen.found + seen.passedOver);
});

/** The generator also makes exports that are refused. */
function isAccepted(request: Uint8Array): boolean {
  try {
    return walkExportSync(request, limits).spanCount > 0;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}

const jsonOf = (value: unknown): unknown => (typeof value === 'bigint' ? `${value}n` : value);

test('a search for links passes over spans without the id in their bytes', () => {
  const [traceId, spanId, other] = ['ab'.repeat(16), 'cd'.repeat(8), 'ef'.repeat(8)];
  const linked = (id: string): Uint8Array =>
    spanFields(messageField(13, [bytesField(1, Buffer.from(traceId, 'hex')), bytesField(2, Buffer.from(id, 'hex'))]));
  const { spans } = parseTraceql(`{ link:traceID = "${traceId}" && link:spanID = "${spanId}" }`);
  const wanted = toCandidateCondition(spans);
  if (wanted.kind !== 'some') throw new Error('it is about one span');
  expect(compileSpanCondition(wanted.spans).requiredSubstring?.toString('hex')).toBe(traceId);
  expect(found(exportOf(linked(spanId), linked(other), spanFields()), wanted.spans)).toEqual([true, false, false]);
});
