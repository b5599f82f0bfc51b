/** OTLP JSON in both directions. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type DecodedExport, decodeJsonExport, JsonError } from '../../../src/otlp/json/json-decode.ts';
import { streamTracesJson, tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { bytesField, doubleField, messageField, varintField } from '../../support/protobuf-writer.ts';
import { acceptedSpans, attributeOf, exportOf, hex, spanFields, walk } from '../bytes.ts';
import { encodeReference, exportArbitrary } from '../reference.ts';

type Json = Record<string, unknown>;
const requestOf = (text: Uint8Array): Uint8Array => decodeJsonExport(text).request;
const fromJson = (document: unknown): Uint8Array => requestOf(Buffer.from(JSON.stringify(document)));
const ids = { traceId: '0102030405060708090a0b0c0d0e0f10', spanId: 'a1a2a3a4a5a6a7a8' };
const exportWith = (span: Json): Json => ({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, ...span }] }] }] });
/** The encoded span of an export of one. */
const spanOf = (span: Json): string => hex(fromJson(exportWith(span)));
const spanOfBytes = (...fields: Uint8Array[]): string => hex(exportOf(spanFields(...fields)));
const withValue = (value: unknown): Json => exportWith({ attributes: [{ key: 'key', value }] });
const valueBytes = (value: unknown): string => hex(fromJson(withValue(value)));
const valueOf = (anyValue: Uint8Array): string => spanOfBytes(attributeOf(anyValue));
/** The value of the one attribute in the JSON made from an export. */
function encodedValue(anyValue: Uint8Array): unknown {
  const json = JSON.parse(tracesToJson(exportOf(spanFields(attributeOf(anyValue))))) as {
    resourceSpans: { scopeSpans: { spans: { attributes: { value: unknown }[] }[] }[] }[];
  };
  return json.resourceSpans[0]?.scopeSpans[0]?.spans[0]?.attributes[0]?.value;
}

describe('JSON to protobuf', () => {
  test('is what protobufjs encodes, whatever the message', () => {
    fc.assert(
      fc.property(exportArbitrary, (traces) => {
        const bytes = encodeReference('TracesData', traces);
        const again = requestOf(Buffer.from(tracesToJson(bytes)));
        expect(tracesToJson(again)).toBe(tracesToJson(bytes));
        expect(hex(again)).toBe(hex(bytes));
      }),
      { numRuns: 300 },
    );
  });

  test('the order of keys does not matter', () => {
    const span = { ...ids, name: 'n', kind: 2, startTimeUnixNano: '5', status: { message: 'm', code: 1 }, flags: 3 };
    const reversed = Object.fromEntries(Object.entries(span).toReversed());
    const wrap = (inner: Json): Json => ({ resourceSpans: [{ schemaUrl: 'u', scopeSpans: [{ spans: [inner] }] }] });
    expect(hex(fromJson(wrap(reversed)))).toBe(hex(fromJson(wrap(span))));
  });

  test('ids are hex of any case', () => {
    const upper = { traceId: ids.traceId.toUpperCase(), spanId: ids.spanId.toUpperCase() };
    expect(spanOf(upper)).toBe(spanOfBytes());
  });

  test('null, missing and default are the same', () => {
    const defaults = { name: '', kind: 0, flags: 0, startTimeUnixNano: '0', endTimeUnixNano: 0, attributes: [] };
    const nulls = { name: null, kind: null, flags: null, startTimeUnixNano: null, attributes: null, status: null };
    expect(spanOf(defaults)).toBe(spanOfBytes());
    expect(spanOf(nulls)).toBe(spanOfBytes());
  });

  test.each([
    ['instrumentationLibrarySpans', 'instrumentationLibrary'],
    ['instrumentation_library_spans', 'instrumentation_library'],
  ])('%s, the name of scopeSpans before OTLP 0.15, is read', (oldSpans, oldScope) => {
    const spans = [ids];
    const resourceSpans = [{ [oldSpans]: [{ [oldScope]: { name: 'lib' }, spans }] }];
    const scope = hex(messageField(1, [bytesField(1, 'lib')]));
    expect(acceptedSpans(fromJson({ resourceSpans }))).toEqual([{ resource: '', scope, span: hex(spanFields()) }]);
    // Generated encoders write empty lists, too.
    const isEmptyAfter = { resourceSpans: [{ scopeSpans: [{ spans }], [oldSpans]: [] }] };
    const isEmptyBefore = { resourceSpans: [{ scopeSpans: [], [oldSpans]: [{ spans }] }] };
    for (const document of [isEmptyAfter, isEmptyBefore]) expect(acceptedSpans(fromJson(document))).toHaveLength(1);
  });

  test('unknown keys are ignored: names at another level, hostile ones', () => {
    const text = `{"resource-spans": 7, "instrumentationLibrarySpans": [], "__proto__": {"resourceSpans": 5},
      "constructor": {"prototype": {"name": "x"}}, "resourceSpans": []}`;
    expect(requestOf(Buffer.from(text))).toHaveLength(0);
    expect(spanOf({ tracestate: 5, startTime: 'x' })).toBe(spanOfBytes());
    expect(({} as Json)['name']).toBeUndefined();
  });

  test('the names of the protobuf schema are read, as C++ wrote them until 2023', () => {
    const span = { trace_id: ids.traceId, span_id: ids.spanId, start_time_unix_nano: 5, kind: 'SPAN_KIND_SERVER' };
    const document = { resource_spans: [{ scope_spans: [{ spans: [span] }] }] };
    expect(hex(fromJson(document))).toBe(spanOf({ startTimeUnixNano: 5, kind: 2 }));
  });

  test.each([
    ['stringValue', '', bytesField(1, '')],
    ['boolValue', false, varintField(2, 0)],
    ['intValue', 0, varintField(3, 0)],
    ['intValue', '0', varintField(3, 0)],
    ['doubleValue', 0, doubleField(4, 0)],
    ['arrayValue', {}, messageField(5, [])],
    ['kvlistValue', {}, messageField(6, [])],
    ['bytesValue', '', bytesField(7, '')],
    // JavaScript writes every whole number as an intValue.
    ['intValue', Number.MAX_VALUE, doubleField(4, Number.MAX_VALUE)],
    ['intValue', -1e19, doubleField(4, -1e19)],
    ['intValue', 2 ** 63, doubleField(4, 2 ** 63)],
    ['intValue', '9223372036854775808', doubleField(4, 2 ** 63)],
    ['intValue', 1.5, doubleField(4, 1.5)],
    ['stringValue', 5, bytesField(1, '5')],
    ['doubleValue', 'NaN', doubleField(4, Number.NaN)],
    ['doubleValue', '-Infinity', doubleField(4, -Infinity)],
    ['doubleValue', '1.5e3', doubleField(4, 1500)],
    ['bytesValue', '+/8=', bytesField(7, Buffer.from([0xfb, 0xff]))],
    ['bytesValue', '-_8', bytesField(7, Buffer.from([0xfb, 0xff]))],
    ['unknownValue', 5, Buffer.alloc(0)],
    ['stringValueStrindex', 5, Buffer.alloc(0)],
  ])('an AnyValue of %s %j', (name, value, bytes) => {
    expect(valueBytes({ [name]: value })).toBe(valueOf(bytes));
  });

  test.each([
    ['9007199254740993', 9_007_199_254_740_993n],
    ['-9223372036854775808', -9_223_372_036_854_775_808n],
    ['9223372036854775807', 9_223_372_036_854_775_807n],
    ['-1', -1n],
    ['1e3', 1000n],
  ])('the integer %s is exact, as a number and as a string', (text, value) => {
    const bytes = (literal: string): Uint8Array =>
      requestOf(Buffer.from(JSON.stringify(withValue({ intValue: 'here' })).replace('"here"', literal)));
    expect(tracesToJson(bytes(text))).toContain(`{"intValue":"${value}"}`);
    if (!text.includes('e')) expect(hex(bytes(`"${text}"`))).toBe(hex(bytes(text)));
  });

  test('a double that is null is an empty value, with a hint: it was NaN or infinite', () => {
    const decode = (value: Json): DecodedExport => decodeJsonExport(Buffer.from(JSON.stringify(withValue(value))));
    const { request, hint } = decode({ doubleValue: null });
    expect(hex(request)).toBe(valueOf(Buffer.alloc(0)));
    expect(hint).toMatch(/^resourceSpans.*\.attributes\[0\]\.value\.doubleValue: null is not a number/);
    expect(decode({ doubleValue: null, stringValue: 'x' }).hint).toBeNull();
    expect(decode({ stringValue: null }).hint).toBeNull();
  });

  test('a time beyond 2^53 as a number, next to other numbers', () => {
    const text = JSON.stringify(
      exportWith({ kind: 2, startTimeUnixNano: 1, attributes: [{ value: { doubleValue: 2.5 } }] }),
    );
    const json = tracesToJson(
      requestOf(Buffer.from(text.replace('"startTimeUnixNano":1', '"startTimeUnixNano":18446744073709551615'))),
    );
    expect(json).toContain('"startTimeUnixNano":"18446744073709551615"');
    expect(json).toContain('"doubleValue":2.5');
    expect(json).toContain('"kind":2');
  });
});

describe('faults of one span reach the walk, which rejects that span alone', () => {
  const nested = (depth: number): Json =>
    depth === 1 ? { intValue: 1 } : { arrayValue: { values: [nested(depth - 1)] } };

  test.each([
    [{ traceId: 'abcd' }, 'span 0: trace id must be 16 bytes, not 2'],
    [{ traceId: 'no hex at all' }, 'span 0: trace id must be 16 bytes, not 0'],
    [{ traceId: `${ids.traceId}0` }, 'span 0: trace id must be 16 bytes, not 0'],
    [{ spanId: '' }, 'span 0: span id must be 8 bytes, not 0'],
    [{ spanId: 'zz' }, 'span 0: span id must be 8 bytes, not 0'],
    [{ attributes: [{ value: nested(33) }] }, 'span 0: attribute values must not be nested deeper than 32'],
    [{ attributes: [{ value: nested(500) }] }, 'span 0: attribute values must not be nested deeper than 32'],
  ])('%j', (fault, reason) => {
    const document = { resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, ...fault }, ids] }] }] };
    expect(walk(fromJson(document))).toMatchObject({ spanCount: 1, rejected: { count: 1, firstMessage: reason } });
  });

  test('nesting that would exhaust our stack', () => {
    const value = `${'{"arrayValue":{"values":['.repeat(20_000)}{}${']}}'.repeat(20_000)}`;
    const text = JSON.stringify(withValue('here')).replace('"here"', value);
    expect(walk(requestOf(Buffer.from(text))).rejected.count).toBe(1);
  });

  test('values nested exactly as deep as allowed are accepted', () => {
    const request = fromJson(withValue(nested(32)));
    expect(walk(request).spanCount).toBe(1);
    expect(tracesToJson(request)).toContain(JSON.stringify(nested(32)).replace(':1}', ':"1"}'));
  });
});

describe('one odd value costs no more than its span', () => {
  const inSpan = 'resourceSpans[0].scopeSpans[0].spans[0]';
  const decode = (span: Json): DecodedExport =>
    decodeJsonExport(
      Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, ...span }, ids] }] }] })),
    );

  test.each<[Json, string]>([
    [{ traceId: 5 }, 'traceId: must be a string of hex digits'],
    [{ parentSpanId: 'xyz' }, 'parentSpanId: must be a string of hex digits'],
    [{ links: [{ traceId: 'q' }] }, 'links[0].traceId: must be a string of hex digits'],
    [{ startTimeUnixNano: 'yesterday' }, 'startTimeUnixNano: must be an integer from 0 to'],
    [{ startTimeUnixNano: '-1' }, 'startTimeUnixNano: must be an integer from 0 to'],
    [{ startTimeUnixNano: 1.5 }, 'startTimeUnixNano: must be an integer from 0 to'],
    [{ events: [{ timeUnixNano: 1e30 }] }, 'events[0].timeUnixNano: must be an integer from 0 to'],
    [{ attributes: { key: 'value' } }, 'attributes: must be an array'],
  ])('%j is rejected alone', (span, message) => {
    const { request, hint } = decode(span);
    expect(walk(request)).toMatchObject({ spanCount: 1, rejected: { count: 1 } });
    expect(hint).toContain(`${inSpan}.${message}`);
    expect(hint).toMatch(/, so the span is rejected$/);
  });

  test.each<[Json, Json, string | null]>([
    [{ name: 5 }, { name: '5' }, null],
    [
      { status: { code: 2, message: {} } },
      { status: { code: 2 } },
      'status.message: must be a string, so it is left out',
    ],
    [{ kind: 2 ** 31 }, {}, 'kind: must be an integer from -2147483648 to 2147483647'],
    [{ kind: 'SERVER' }, {}, 'kind: must be an integer'],
    [{ flags: -1 }, {}, 'flags: must be an integer from 0 to 4294967295'],
    ...(
      [
        ['text', ': must be an object'],
        [{ boolValue: 'true' }, '.boolValue: must be true or false'],
        [{ intValue: true }, '.intValue: must be a number'],
        [{ intValue: '12 apples' }, '.intValue: must be a number'],
        [{ doubleValue: 'nan' }, '.doubleValue: must be a number, "NaN"'],
        [{ bytesValue: 'a*b' }, '.bytesValue: must be a string in base64'],
        [{ bytesValue: { 0: 1 } }, '.bytesValue: must be a string in base64'],
        [{ stringValue: 'a', boolValue: true }, ': must hold one value, not both stringValue and boolValue'],
      ] as const
    ).map(([value, message]): [Json, Json, string] => [
      { attributes: [{ key: 'a', value }, { key: 'b' }] },
      { attributes: [{ key: 'a', value: {} }, { key: 'b' }] },
      `attributes[0].value${message}`,
    ]),
    [{ attributes: [null] }, { attributes: [{}] }, 'attributes[0]: must be an object'],
  ])('%j is stored as %j', (span, stored, message) => {
    const { request, hint } = decode(span);
    expect(hex(request)).toBe(hex(decode(stored).request));
    expect(walk(request).spanCount).toBe(2);
    if (message === null) expect(hint).toBeNull();
    else expect(hint).toContain(`${inSpan}.${message}`);
  });

  test('in a resource, too', () => {
    const attributes = [{ key: 'a', value: { boolValue: 1 } }];
    const scope = { name: 1, version: 2 };
    const { request } = decodeJsonExport(
      Buffer.from(
        JSON.stringify({ resourceSpans: [{ resource: { attributes }, scopeSpans: [{ scope, spans: [ids] }] }] }),
      ),
    );
    expect(walk(request).spanCount).toBe(1);
  });
});

describe('documents of another kind are refused, with the path', () => {
  test.each<[unknown, string]>([
    [[], 'the request body: must be an object'],
    [null, 'the request body: must be an object'],
    [{ resourceSpans: {} }, 'resourceSpans: must be an array'],
    [{ resourceSpans: [null] }, 'resourceSpans[0]: must be an object'],
    [{ resourceSpans: [{}, { resource: [] }] }, 'resourceSpans[1].resource: must be an object'],
    [
      { resourceSpans: [{ resource: { entityRefs: [{ idKeys: 1 }] } }] },
      'resourceSpans[0].resource.entityRefs[0].idKeys: must be an array',
    ],
  ])('%j', (document, message) => {
    expect(() => fromJson(document)).toThrow(message);
    expect(() => fromJson(document)).toThrow(JsonError);
  });

  test.each([
    ['', 'the request body is not JSON'],
    ['{"resourceSpans":[', 'the request body is not JSON'],
    ['{"resourceSpans":[]} x', 'the request body is not JSON'],
    ['\u00ff', 'the request body is not UTF-8'],
  ])('the text %j', (text, message) => {
    expect(() => requestOf(Buffer.from(text, 'latin1'))).toThrow(message);
  });

  test('a document that would exhaust the stack of a recursive parser', () => {
    const deep = `${'{"a":'.repeat(50_000)}1${'}'.repeat(50_000)}`;
    expect(requestOf(Buffer.from(deep))).toHaveLength(0);
    const exact = `{"x":${deep},"resourceSpans":[{"scopeSpans":[{"spans":[{"startTimeUnixNano":9007199254740993}]}]}]}`;
    expect(tracesToJson(requestOf(Buffer.from(exact)))).toContain('"startTimeUnixNano":"9007199254740993"');
  });

  test('any JSON at all is encoded or refused, and what is encoded can be walked', () => {
    fc.assert(
      fc.property(fc.json({ maxDepth: 6 }), (text) => {
        for (const document of [text, `{"resourceSpans":[{"scopeSpans":[{"spans":[${text}]}]}]}`]) {
          try {
            walk(requestOf(Buffer.from(document)));
          } catch (error) {
            expect(error).toBeInstanceOf(JsonError);
          }
        }
      }),
    );
  });
});

describe('protobuf to JSON', () => {
  test('an empty trace', () => {
    expect(tracesToJson(new Uint8Array(0))).toBe('{}');
    expect(tracesToJson(messageField(1, []))).toBe('{"resourceSpans":[{}]}');
  });

  test.each<[string, Uint8Array, unknown]>([
    ['an empty value', Buffer.alloc(0), {}],
    ['a string of no characters', bytesField(1, ''), { stringValue: '' }],
    ['minus one', Buffer.concat([Buffer.from([0x18]), Buffer.alloc(9, 0xff), Buffer.from([1])]), { intValue: '-1' }],
    ['NaN', doubleField(4, Number.NaN), { doubleValue: 'NaN' }],
    ['infinity', doubleField(4, Infinity), { doubleValue: 'Infinity' }],
    ['minus zero', doubleField(4, -0), { doubleValue: '-0' }],
    ['bytes', bytesField(7, Buffer.from([0xfb, 0xff])), { bytesValue: '+/8=' }],
    ['the last of two kinds', Buffer.concat([bytesField(1, 'a'), varintField(2, 1)]), { boolValue: true }],
    ['a profile string index', Buffer.concat([bytesField(1, 'a'), varintField(8, 1)]), { stringValue: 'a' }],
    ['invalid UTF-8', bytesField(1, Buffer.from([0x61, 0xff])), { stringValue: 'a\ufffd' }],
  ])('%s', (_name, bytes, value) => {
    expect(encodedValue(bytes)).toEqual(value);
  });

  test('a long trace comes in many pieces', () => {
    const traces = exportOf(...Array.from({ length: 50 }, () => spanFields()));
    const pieces = [...streamTracesJson(traces)];
    // One for each span, and the end.
    expect(pieces).toHaveLength(51);
    expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThan(300);
    expect(pieces.join('')).toBe(tracesToJson(traces));
    expect(JSON.parse(tracesToJson(traces))).toMatchObject({ resourceSpans: [{ scopeSpans: [{}] }] });
  });

  test('a message that occurs twice is merged, a later default clears a scalar', () => {
    const twice = spanFields(
      messageField(15, [bytesField(2, 'm')]),
      messageField(15, [varintField(3, 2)]),
      varintField(6, 2),
      varintField(6, 0),
    );
    const json = tracesToJson(exportOf(twice));
    expect(json).toContain('"status":{"message":"m","code":2}');
    expect(json).not.toContain('kind');
  });
});
