/** Span conditions: specific examples, and a comparison with the reference implementation on random spans. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { compileSpanCondition } from '../../../src/query/filter/span-matcher.ts';
import type { SpanCondition, StringTest, ValueTest } from '../../../src/query/language/query.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { toCandidateCondition } from '../../../src/query/traceql/translate.ts';
import { generateExport } from '../../fuzz/generate-export.ts';
import { encodeStoredSpan } from '../../fuzz/stored-spans.ts';
import { encodeSpansAsExport, encodeSpanFields } from '../../otlp/bytes.ts';
import { isDeep } from '../../support/depth.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { bytesField, doubleField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { matchesSpanCondition, parseNaiveSpans } from '../naive-search.ts';
import { generateSpanCondition } from '../random-query.ts';

/** Returns whether each span of the export matches, in order. */
function matchSpans(request: Uint8Array, condition: SpanCondition): boolean[] {
  const matcher = compileSpanCondition(condition);
  const fields = new SpanFields();
  const { scopes, spans, spanCount } = walkExportSync(request, limits);
  return Array.from({ length: spanCount }, (_, row) => {
    const scope = scopes[spans.scope[row] ?? -1];
    if (scope === undefined) throw new Error(`row ${row} has no scope`);
    const { verdict, requiredSubstring, matches } = matcher.forScope(scope);
    const [start = 0, end = 0] = [spans.start[row], spans.end[row]];
    fields.read(request, start, end);
    const isMatch = matches(request, fields);
    if (verdict !== 'some') expect(isMatch).toBe(verdict === 'all');
    // A search skips spans that lack the required substring, so they must not match.
    if (requiredSubstring !== null && !Buffer.from(request.subarray(start, end)).includes(requiredSubstring))
      expect(isMatch).toBe(false);
    return isMatch;
  });
}

const equals = (text: string): StringTest => ({ kind: 'equals', text });
const valueIs = (text: string, isString = false): ValueTest => ({ kind: 'equals', text, isString });
const hasAttribute = (key: string, value: ValueTest): SpanCondition => ({ kind: 'attribute', key, test: value });
const exists: ValueTest = { kind: 'exists' };

describe('conditions on a failed payment span', () => {
  const span = encodeSpanFields(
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
    ['a prefix of its service', { kind: 'service', test: { kind: 'prefix', text: 'pay' } }, true],
    ['another service', { kind: 'service', test: equals('pay') }, false],
    ['its operation', { kind: 'operation', test: { kind: 'pattern', pattern: '^POST .*charge$' } }, true],
    ['its kind', { kind: 'span-kind', value: 2 }, true],
    ['its status', { kind: 'status', value: 2 }, true],
    ['root spans', { kind: 'root' }, false],
    ['its exact duration', { kind: 'duration', operator: '=', ns: 10n }, true],
    ['longer spans', { kind: 'duration', operator: '>', ns: 10n }, false],
    ['its user', hasAttribute('user.id', valueIs('u-17', true)), true],
    ['its status code', hasAttribute('http.status_code', valueIs('500')), true],
    ['its status code as a string', hasAttribute('http.status_code', valueIs('500', true)), false],
    ['server errors', hasAttribute('http.status_code', { kind: 'compare', operator: '>=', value: 500 }), true],
    ['an attribute of its event', hasAttribute('exception.type', valueIs('TimeoutError')), true],
    ['an attribute of its scope', hasAttribute('short.name', exists), true],
    ['an attribute of its resource', hasAttribute('host.name', { kind: 'prefix', text: 'node-' }), true],
    ['an attribute that it does not have', hasAttribute('user', exists), false],
    ['text in its name', { kind: 'text', text: 'T /ch' }, true],
    ['text in an attribute key', { kind: 'text', text: 'status_code' }, true],
    ['text in an event', { kind: 'text', text: 'Timeout' }, true],
    ['text in its resource', { kind: 'text', text: 'node-3' }, true],
    ['text that occurs only in protobuf tags', { kind: 'text', text: 'J' }, false],
    ['text that crosses a field boundary', { kind: 'text', text: 'user.id\x12' }, false],
    ['a conjunction', { kind: 'and', operands: [hasAttribute('user.id', exists), { kind: 'status', value: 2 }] }, true],
    ['a disjunction', { kind: 'or', operands: [hasAttribute('user', exists), { kind: 'status', value: 2 }] }, true],
    ['an empty conjunction', { kind: 'and', operands: [] }, true],
    ['an empty disjunction', { kind: 'or', operands: [] }, false],
  ])('evaluates a condition and its negation: %s', (_title, condition, isMatch) => {
    expect(matchSpans(request, condition)).toEqual([isMatch]);
    expect(matchSpans(request, { kind: 'not', operands: condition })).toEqual([!isMatch]);
  });

  test('decides from the resource and scope alone whether none, all or some of the spans can match', () => {
    const shared = { resourceBytes: resource, scopeBytes: scope };
    const verdict = (condition: SpanCondition): string => compileSpanCondition(condition).forScope(shared).verdict;
    const cart: SpanCondition = { kind: 'service', test: equals('cart') };
    expect(verdict({ kind: 'and', operands: [{ kind: 'root' }, cart] })).toBe('none');
    expect(verdict({ kind: 'not', operands: cart })).toBe('all');
    expect(verdict({ kind: 'or', operands: [{ kind: 'root' }, cart] })).toBe('some');
  });
});

describe('attribute values', () => {
  const isMatch = (anyValue: Uint8Array, value: ValueTest): boolean | undefined =>
    matchSpans(
      encodeSpansAsExport(encodeSpanFields(messageField(9, [bytesField(1, 'k'), bytesField(2, anyValue)]))),
      hasAttribute('k', value),
    )[0];
  /** Encodes an AnyValue with `int_value`, which is varint field 3. */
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
    matchSpans(encodeSpansAsExport(encodeSpanFields(messageField(9, [bytesField(1, 'k'), bytesField(2, anyValue)]))), {
      kind: 'text',
      text,
    })[0];

  test('finds text verbatim, JSON-escaped and doubly JSON-escaped', () => {
    const python = String.raw`{"city": "L\u00fcbeck", "said": "\"no\"\nmore", "party": "\ud83c\udf89"}`;
    const doublyEscaped = JSON.stringify({ args: python });
    for (const value of ['Lübeck says "no"\nmore 🎉', python, doublyEscaped].map((text) => bytesField(1, text))) {
      for (const text of ['Lübeck', 'übe', 'ü', '"no"\nmore', '🎉']) expect(hasText(value, text), text).toBe(true);
      for (const text of ['lübeck', 'Lubeck', '"no"more', '🎊']) expect(hasText(value, text), text).toBe(false);
    }
  });

  test('does not find text in a field that a later occurrence overrides', () => {
    const span = encodeSpanFields(bytesField(5, 'GET /before'), bytesField(5, 'GET /after'));
    const findText = (text: string): boolean[] => matchSpans(encodeSpansAsExport(span), { kind: 'text', text });
    expect([findText('before'), findText('after')]).toEqual([[false], [true]]);
  });

  test('finds text inside an array, after a megabyte of other text', () => {
    expect(hasText(list(bytesField(1, `${'x'.repeat(1_000_000)}NEEDLE`)), 'NEEDLE')).toBe(true);
  });

  const greaterThan = (value: number | bigint): ValueTest => ({ kind: 'compare', operator: '>', value });

  test('compares integers exactly beyond 2^53', () => {
    expect(isMatch(int(2n ** 53n + 1n), valueIs('9007199254740993'))).toBe(true);
    expect(isMatch(int(2n ** 53n + 1n), valueIs('9007199254740992'))).toBe(false);
    expect(isMatch(int(2n ** 53n + 1n), greaterThan(2 ** 53))).toBe(true);
    expect(isMatch(int(2n ** 53n + 1n), greaterThan(2n ** 53n + 1n))).toBe(false);
    expect(isMatch(int(-(2n ** 63n)), valueIs('-9223372036854775808'))).toBe(true);
    expect(isMatch(int(-(2n ** 63n)), valueIs('9223372036854775808'))).toBe(false);
    expect(isMatch(int(2n ** 53n + 1n), valueIs('1'))).toBe(false);
    expect(isMatch(int(-1n), valueIs('-1'))).toBe(true);
    expect(isMatch(int(-1n), greaterThan(-1))).toBe(false);
  });

  test('compares doubles numerically, in any notation', () => {
    for (const text of ['500', '500.0', '5e2', '+500']) expect(isMatch(doubleField(4, 500), valueIs(text))).toBe(true);
    expect(isMatch(doubleField(4, -0), valueIs('0'))).toBe(true);
    expect(isMatch(doubleField(4, 0), valueIs(''))).toBe(false);
    expect(isMatch(doubleField(4, 0.5), greaterThan(0.25))).toBe(true);
  });

  test('compares numeric strings as numbers', () => {
    expect(isMatch(bytesField(1, '1.5e3'), greaterThan(1_000))).toBe(true);
    for (const text of ['', ' 2000', '0x7d0', '2000 ms'])
      expect(isMatch(bytesField(1, text), greaterThan(1_000))).toBe(false);
  });

  test.each([
    ['1234567890123456789', 1234567890123456788n, true],
    ['1234567890123456700', 1234567890123456701n, false],
    ['-9007199254740993', -9007199254740993n, false],
  ])('compares the numeric string %s exactly beyond 2^53', (text, bound, isGreater) =>
    expect(isMatch(bytesField(1, text), greaterThan(bound))).toBe(isGreater),
  );

  test('matches an array if any element matches, at any depth', () => {
    const nested = list(bytesField(1, 'a'), list(int(7n), varintField(2, 1)));
    for (const text of ['a', '7', 'true']) expect(isMatch(nested, valueIs(text))).toBe(true);
    expect(isMatch(nested, valueIs('b'))).toBe(false);
  });

  test('matches a map by any of its values at any depth, and a bytes value only by its existence', () => {
    const entry = (key: string, value: Uint8Array): Buffer =>
      messageField(1, [bytesField(1, key), messageField(2, [Buffer.from(value)])]);
    const inner = messageField(6, [entry('role', bytesField(1, 'user')), entry('tokens', int(512n))]);
    const map = messageField(6, [entry('k', bytesField(1, 'a')), entry('messages', list(inner))]);
    for (const text of ['a', 'user', '512']) expect(isMatch(map, valueIs(text)), text).toBe(true);
    for (const text of ['k', 'role', 'b']) expect(isMatch(map, valueIs(text)), text).toBe(false);
    expect(isMatch(map, { kind: 'pattern', pattern: '^us' })).toBe(true);
    expect(isMatch(map, { kind: 'compare', operator: '>', value: 500 })).toBe(true);
    for (const value of [map, bytesField(7, 'a')]) expect(isMatch(value, exists)).toBe(true);
    expect(isMatch(bytesField(7, 'a'), valueIs('a'))).toBe(false);
  });

  test('matches a number by its prefix', () => {
    const startsWith = (text: string): ValueTest => ({ kind: 'prefix', text });
    expect(isMatch(int(503n), startsWith('5'))).toBe(true);
    expect(isMatch(int(50_123n), startsWith('5012'))).toBe(true);
    expect(isMatch(int(404n), startsWith('5'))).toBe(false);
  });

  test('if an AnyValue has several value fields, uses the last one, but concatenates consecutive arrays', () => {
    const a = bytesField(1, 'a');
    expect(isMatch(Buffer.concat([a, bytesField(1, 'b')]), valueIs('a'))).toBe(false);
    expect(isMatch(Buffer.concat([a, bytesField(7, 'b')]), valueIs('a'))).toBe(false);
    expect(isMatch(Buffer.concat([list(a), list()]), valueIs('a'))).toBe(true);
    expect(isMatch(Buffer.concat([list(a), int(1n), list()]), valueIs('a'))).toBe(false);
  });

  test('compares long strings in full', () => {
    const text = 'x'.repeat(20_000);
    expect(isMatch(bytesField(1, text), valueIs(text))).toBe(true);
    expect(isMatch(bytesField(1, text), valueIs(`${text}x`))).toBe(false);
  });
});

describe('regular expressions', () => {
  const operation = (pattern: string): SpanCondition => ({ kind: 'operation', test: { kind: 'pattern', pattern } });
  const exportWithName = (name: string): Uint8Array => encodeSpansAsExport(encodeSpanFields(bytesField(5, name)));

  const names = Array.from({ length: 200 }, (_, n) => `name${n}`).join('|');

  test.each([
    ['a simple pattern', String.raw`^x.*\wz$`, true],
    ['a counted repetition', 'y{1}z', true],
    ['a large pattern', 'x{400}yz', true],
    ['a pattern that matches only a prefix', 'x{2}$', false],
    ['a long list of names', `${names}|yz`, true],
    ['a long list of other names', names, false],
  ])('tests %s against the whole of a long string', (_, pattern, isMatch) => {
    const text = `${'x'.repeat(limits.patternTextBytesMax)}yz`;
    expect(matchSpans(exportWithName(text), operation(pattern))).toEqual([isMatch]);
  });

  test.each(['a{1000}b', '((a{9}b{9}){9}c{9}){9}', String.raw`\\x{999}yz`, '(abc)(?i){500}'])(
    'rejects %s as too large',
    (pattern) => {
      expect(() => compileSpanCondition(operation(pattern))).toThrow('The regular expression is too large');
    },
  );

  test.each([String.raw`\x{2028}`, '[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}', String.raw`(\d{1,3}\.){3}\d{1,3}`])(
    'accepts %s',
    (pattern) => {
      expect(matchSpans(exportWithName('a'), operation(pattern))).toEqual([false]);
    },
  );

  test("matches an unnamed span, although the reused SpanFields last held a longer span's name", () => {
    const none = new Uint8Array(0);
    const { matches } = compileSpanCondition(operation('^$')).forScope({ resourceBytes: none, scopeBytes: none });
    const fields = new SpanFields();
    const isMatch = (span: Uint8Array): boolean => {
      fields.read(span, 0, span.length);
      return matches(span, fields);
    };
    const long = encodeSpanFields(bytesField(3, 'x'.repeat(1_000)), bytesField(5, 'GET /cart'));
    // The copy ensures that the bytes are not a view of a larger buffer.
    expect([long, Uint8Array.from(encodeSpanFields())].map(isMatch)).toEqual([false, true]);
  });

  test('rejects an invalid pattern with the syntax error', () => {
    expect(() => compileSpanCondition(operation('a('))).toThrow(
      'Invalid regular expression (RE2 syntax): missing closing ): `a(`',
    );
  });
});

test('agrees with the reference implementation on random conditions and spans', async () => {
  const workload = new OtlpWorkload({ seed: 1, batches: 40, spansPerBatch: 5, startMs: 1_750_000_000_000 });
  const seen = { matched: 0, unmatched: 0 };
  await fc.assert(
    fc.property(fc.nat(), (seed) => {
      const random = new SeededRandom(seed);
      const request = random.below(4) === 0 ? workload.body(random.below(40)) : generateExport(random);
      fc.pre(isAccepted(request));
      const walked = walkExportSync(request, limits);
      const spans = Array.from({ length: walked.spanCount }, (_, row) =>
        parseNaiveSpans(tracesToJson(encodeStoredSpan(request, walked, row))),
      ).flat();
      const condition = generateSpanCondition(random, random.pick(spans), 3);
      const expected = spans.map((span) => matchesSpanCondition(span, condition));
      for (const isMatch of expected) seen[isMatch ? 'matched' : 'unmatched'] += 1;
      const context = (): string => JSON.stringify(condition, (_, value: unknown) => replaceBigInt(value));
      expect(matchSpans(request, condition), context()).toEqual(expected);
    }),
    { numRuns: isDeep ? 50_000 : 1_500 },
  );
  expect(Math.min(seen.matched, seen.unmatched) * 4, JSON.stringify(seen)).toBeGreaterThan(
    seen.matched + seen.unmatched,
  );
});

/** The generator also produces invalid exports. */
function isAccepted(request: Uint8Array): boolean {
  try {
    return walkExportSync(request, limits).spanCount > 0;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}

const replaceBigInt = (value: unknown): unknown => (typeof value === 'bigint' ? `${value}n` : value);

test('uses the linked trace ID as the required substring of a link search', () => {
  const [traceId, spanId, otherSpanId] = ['ab'.repeat(16), 'cd'.repeat(8), 'ef'.repeat(8)];
  const spanWithLink = (id: string): Uint8Array =>
    encodeSpanFields(
      messageField(13, [bytesField(1, Buffer.from(traceId, 'hex')), bytesField(2, Buffer.from(id, 'hex'))]),
    );
  const { spans } = parseTraceql(`{ link:traceID = "${traceId}" && link:spanID = "${spanId}" }`);
  const candidate = toCandidateCondition(spans);
  if (candidate.kind !== 'some') throw new Error('expected a span condition');
  expect(
    compileSpanCondition(candidate.spans)
      .forScope({ resourceBytes: Buffer.alloc(0), scopeBytes: Buffer.alloc(0) })
      .requiredSubstring?.toString('hex'),
  ).toBe(traceId);
  expect(
    matchSpans(
      encodeSpansAsExport(spanWithLink(spanId), spanWithLink(otherSpanId), encodeSpanFields()),
      candidate.spans,
    ),
  ).toEqual([true, false, false]);
});
