/**
 * Conversion between OTLP JSON and protobuf, in both directions. A hint is the warning that a client receives about an
 * invalid value in a request that was otherwise accepted.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type DecodedExport, decodeJsonExport, JsonError } from '../../../src/otlp/json/json-decode.ts';
import { streamTracesJson, tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { bytesField, doubleField, messageField, varintField } from '../../support/protobuf-writer.ts';
import {
  listAcceptedSpans,
  encodeSpanAttribute,
  encodeSpansAsExport,
  toHex,
  encodeSpanFields,
  walkTestExport,
} from '../bytes.ts';
import { encodeReference, exportArbitrary } from '../reference.ts';

type Json = Record<string, unknown>;
const decodeRequest = (text: Uint8Array): Uint8Array => decodeJsonExport(text).request;
const fromJson = (document: unknown): Uint8Array => decodeRequest(Buffer.from(JSON.stringify(document)));
const ids = { traceId: '0102030405060708090a0b0c0d0e0f10', spanId: 'a1a2a3a4a5a6a7a8' };
const exportWith = (span: Json): Json => ({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, ...span }] }] }] });
/** Returns the hex encoding of an export with a single span. */
const spanJsonToHex = (span: Json): string => toHex(fromJson(exportWith(span)));
const spanFieldsToHex = (...fields: Uint8Array[]): string => toHex(encodeSpansAsExport(encodeSpanFields(...fields)));
const withValue = (value: unknown): Json => exportWith({ attributes: [{ key: 'key', value }] });
const valueJsonToHex = (value: unknown): string => toHex(fromJson(withValue(value)));
const anyValueToHex = (anyValue: Uint8Array): string => spanFieldsToHex(encodeSpanAttribute(anyValue));
/** Converts an export with one attribute to JSON, and returns the attribute's value. */
function anyValueToJson(anyValue: Uint8Array): unknown {
  const json = JSON.parse(tracesToJson(encodeSpansAsExport(encodeSpanFields(encodeSpanAttribute(anyValue))))) as {
    resourceSpans: { scopeSpans: { spans: { attributes: { value: unknown }[] }[] }[] }[];
  };
  return json.resourceSpans[0]?.scopeSpans[0]?.spans[0]?.attributes[0]?.value;
}

describe('JSON to protobuf', () => {
  test('produces the same bytes as protobufjs for any message', async () => {
    await fc.assert(
      fc.property(exportArbitrary, (traces) => {
        const bytes = encodeReference('TracesData', traces);
        const roundTripped = decodeRequest(Buffer.from(tracesToJson(bytes)));
        expect(tracesToJson(roundTripped)).toBe(tracesToJson(bytes));
        expect(toHex(roundTripped)).toBe(toHex(bytes));
      }),
      { numRuns: 300 },
    );
  });

  test('ignores the order of keys', () => {
    const span = { ...ids, name: 'n', kind: 2, startTimeUnixNano: '5', status: { message: 'm', code: 1 }, flags: 3 };
    const reversed = Object.fromEntries(Object.entries(span).toReversed());
    const wrap = (inner: Json): Json => ({ resourceSpans: [{ schemaUrl: 'u', scopeSpans: [{ spans: [inner] }] }] });
    expect(toHex(fromJson(wrap(reversed)))).toBe(toHex(fromJson(wrap(span))));
  });

  test('accepts hex IDs in either case', () => {
    const upper = { traceId: ids.traceId.toUpperCase(), spanId: ids.spanId.toUpperCase() };
    expect(spanJsonToHex(upper)).toBe(spanFieldsToHex());
  });

  test('treats null, missing and default values alike', () => {
    const defaults = { name: '', kind: 0, flags: 0, startTimeUnixNano: '0', endTimeUnixNano: 0, attributes: [] };
    const nulls = { name: null, kind: null, flags: null, startTimeUnixNano: null, attributes: null, status: null };
    expect(spanJsonToHex(defaults)).toBe(spanFieldsToHex());
    expect(spanJsonToHex(nulls)).toBe(spanFieldsToHex());
  });

  test.each([
    ['instrumentationLibrarySpans', 'instrumentationLibrary'],
    ['instrumentation_library_spans', 'instrumentation_library'],
  ])('accepts %s, the name of scopeSpans before OTLP 0.15', (oldSpans, oldScope) => {
    const spans = [ids];
    const resourceSpans = [{ [oldSpans]: [{ [oldScope]: { name: 'lib' }, spans }] }];
    const scope = toHex(messageField(1, [bytesField(1, 'lib')]));
    expect(listAcceptedSpans(fromJson({ resourceSpans }))).toEqual([
      { resource: '', scope, span: toHex(encodeSpanFields()) },
    ]);
    // Generated encoders also write empty arrays.
    const withEmptyOldField = { resourceSpans: [{ scopeSpans: [{ spans }], [oldSpans]: [] }] };
    const withEmptyNewField = { resourceSpans: [{ scopeSpans: [], [oldSpans]: [{ spans }] }] };
    for (const document of [withEmptyOldField, withEmptyNewField])
      expect(listAcceptedSpans(fromJson(document))).toHaveLength(1);
  });

  test('ignores unknown keys, including misplaced and adversarial ones', () => {
    const text = `{"resource-spans": 7, "instrumentationLibrarySpans": [], "__proto__": {"resourceSpans": 5},
      "constructor": {"prototype": {"name": "x"}}, "resourceSpans": []}`;
    expect(decodeRequest(Buffer.from(text))).toHaveLength(0);
    expect(spanJsonToHex({ tracestate: 5, startTime: 'x' })).toBe(spanFieldsToHex());
    expect(({} as Json)['name']).toBeUndefined();
  });

  test('accepts protobuf field names, which the C++ SDK wrote until 2023', () => {
    const span = { trace_id: ids.traceId, span_id: ids.spanId, start_time_unix_nano: 5, kind: 'SPAN_KIND_SERVER' };
    const document = { resource_spans: [{ scope_spans: [{ spans: [span] }] }] };
    expect(toHex(fromJson(document))).toBe(spanJsonToHex({ startTimeUnixNano: 5, kind: 2 }));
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
    // The JavaScript SDK writes every whole number as an intValue.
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
  ])('encodes an AnyValue with %s %j', (name, value, bytes) => {
    expect(valueJsonToHex({ [name]: value })).toBe(anyValueToHex(bytes));
  });

  test.each([
    ['9007199254740993', 9_007_199_254_740_993n],
    ['-9223372036854775808', -9_223_372_036_854_775_808n],
    ['9223372036854775807', 9_223_372_036_854_775_807n],
    ['-1', -1n],
    ['1e3', 1000n],
  ])('decodes the integer %s exactly, as a number and as a string', (text, value) => {
    const bytes = (literal: string): Uint8Array =>
      decodeRequest(Buffer.from(JSON.stringify(withValue({ intValue: 'here' })).replace('"here"', literal)));
    expect(tracesToJson(bytes(text))).toContain(`{"intValue":"${value}"}`);
    if (!text.includes('e')) expect(toHex(bytes(`"${text}"`))).toBe(toHex(bytes(text)));
  });

  test('decodes a null double, which stands for NaN or infinity, as an empty value with a hint', () => {
    const decode = (value: Json): DecodedExport => decodeJsonExport(Buffer.from(JSON.stringify(withValue(value))));
    const { request, hint } = decode({ doubleValue: null });
    expect(toHex(request)).toBe(anyValueToHex(Buffer.alloc(0)));
    expect(hint).toMatch(/^resourceSpans.*\.attributes\[0\]\.value\.doubleValue: null is not a number/);
    expect(decode({ doubleValue: null, stringValue: 'x' }).hint).toBeNull();
    expect(decode({ stringValue: null }).hint).toBeNull();
  });

  test('decodes a numeric timestamp beyond 2^53 exactly, next to other numbers', () => {
    const text = JSON.stringify(
      exportWith({ kind: 2, startTimeUnixNano: 1, attributes: [{ value: { doubleValue: 2.5 } }] }),
    );
    const json = tracesToJson(
      decodeRequest(Buffer.from(text.replace('"startTimeUnixNano":1', '"startTimeUnixNano":18446744073709551615'))),
    );
    expect(json).toContain('"startTimeUnixNano":"18446744073709551615"');
    expect(json).toContain('"doubleValue":2.5');
    expect(json).toContain('"kind":2');
  });
});

describe('invalid spans pass through the decoder, and the walker rejects them individually', () => {
  const nested = (depth: number): Json =>
    depth === 1 ? { intValue: 1 } : { arrayValue: { values: [nested(depth - 1)] } };

  test.each([
    [{ traceId: 'abcd' }, 'span 0: trace ID must be 16 bytes, got 2'],
    [{ traceId: 'no hex at all' }, 'span 0: trace ID must be 16 bytes, got 0'],
    [{ traceId: `${ids.traceId}0` }, 'span 0: trace ID must be 16 bytes, got 0'],
    [{ spanId: '' }, 'span 0: span ID must be 8 bytes, got 0'],
    [{ spanId: 'zz' }, 'span 0: span ID must be 8 bytes, got 0'],
    [{ attributes: [{ value: nested(33) }] }, 'span 0: attribute values must be nested at most 32 levels deep'],
    [{ attributes: [{ value: nested(500) }] }, 'span 0: attribute values must be nested at most 32 levels deep'],
  ])('rejects a span with %j', (invalidFields, reason) => {
    const document = { resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, ...invalidFields }, ids] }] }] };
    expect(walkTestExport(fromJson(document))).toMatchObject({
      spanCount: 1,
      rejected: { count: 1, firstMessage: reason },
    });
  });

  test('rejects a span whose nesting would overflow the stack', () => {
    const value = `${'{"arrayValue":{"values":['.repeat(20_000)}{}${']}}'.repeat(20_000)}`;
    const text = JSON.stringify(withValue('here')).replace('"here"', value);
    expect(walkTestExport(decodeRequest(Buffer.from(text))).rejected.count).toBe(1);
  });

  test('accepts values nested exactly to the limit', () => {
    const request = fromJson(withValue(nested(32)));
    expect(walkTestExport(request).spanCount).toBe(1);
    expect(tracesToJson(request)).toContain(JSON.stringify(nested(32)).replace(':1}', ':"1"}'));
  });
});

describe('an invalid value affects at most its span', () => {
  const spanPath = 'resourceSpans[0].scopeSpans[0].spans[0]';
  const decode = (span: Json): DecodedExport =>
    decodeJsonExport(
      Buffer.from(JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, ...span }, ids] }] }] })),
    );

  test.each<[Json, string]>([
    [{ traceId: 5 }, 'traceId: must be a hex string'],
    [{ parentSpanId: 'xyz' }, 'parentSpanId: must be a hex string'],
    [{ links: [{ traceId: 'q' }] }, 'links[0].traceId: must be a hex string'],
    [{ startTimeUnixNano: 'yesterday' }, 'startTimeUnixNano: must be an integer from 0 to'],
    [{ startTimeUnixNano: '-1' }, 'startTimeUnixNano: must be an integer from 0 to'],
    [{ startTimeUnixNano: 1.5 }, 'startTimeUnixNano: must be an integer from 0 to'],
    [{ events: [{ timeUnixNano: 1e30 }] }, 'events[0].timeUnixNano: must be an integer from 0 to'],
    [{ attributes: { key: 'value' } }, 'attributes: must be an array'],
  ])('rejects only the span with %j', (span, message) => {
    const { request, hint } = decode(span);
    expect(walkTestExport(request)).toMatchObject({ spanCount: 1, rejected: { count: 1 } });
    expect(hint).toContain(`${spanPath}.${message}`);
    expect(hint).toMatch(/, so the span is rejected$/);
  });

  test.each<[Json, Json, string | null]>([
    [{ name: 5 }, { name: '5' }, null],
    [
      { status: { code: 2, message: {} } },
      { status: { code: 2 } },
      'status.message: must be a string, so it is ignored',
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
        [{ bytesValue: 'a*b' }, '.bytesValue: must be a base64 string'],
        [{ bytesValue: { 0: 1 } }, '.bytesValue: must be a base64 string'],
        [{ stringValue: 'a', boolValue: true }, ': must contain exactly one value, not both stringValue and boolValue'],
      ] as const
    ).map(([value, message]): [Json, Json, string] => [
      { attributes: [{ key: 'a', value }, { key: 'b' }] },
      { attributes: [{ key: 'a', value: {} }, { key: 'b' }] },
      `attributes[0].value${message}`,
    ]),
    [{ attributes: [null] }, { attributes: [{}] }, 'attributes[0]: must be an object'],
  ])('stores %j as %j', (span, stored, message) => {
    const { request, hint } = decode(span);
    expect(toHex(request)).toBe(toHex(decode(stored).request));
    expect(walkTestExport(request).spanCount).toBe(2);
    if (message === null) expect(hint).toBeNull();
    else expect(hint).toContain(`${spanPath}.${message}`);
  });

  test('tolerates invalid values in a resource or scope', () => {
    const attributes = [{ key: 'a', value: { boolValue: 1 } }];
    const scope = { name: 1, version: 2 };
    const { request } = decodeJsonExport(
      Buffer.from(
        JSON.stringify({ resourceSpans: [{ resource: { attributes }, scopeSpans: [{ scope, spans: [ids] }] }] }),
      ),
    );
    expect(walkTestExport(request).spanCount).toBe(1);
  });
});

describe('invalid documents', () => {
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
  ])('rejects %j, and reports the path', (document, message) => {
    expect(() => fromJson(document)).toThrow(message);
    expect(() => fromJson(document)).toThrow(JsonError);
  });

  test.each([
    ['', 'the request body is not valid JSON'],
    ['{"resourceSpans":[', 'the request body is not valid JSON'],
    ['{"resourceSpans":[]} x', 'the request body is not valid JSON'],
    ['\u00ff', 'the request body is not valid UTF-8'],
  ])('rejects the body %j', (text, message) => {
    expect(() => decodeRequest(Buffer.from(text, 'latin1'))).toThrow(message);
  });

  test('decodes a document that would overflow the stack of a recursive parser', () => {
    const deep = `${'{"a":'.repeat(50_000)}1${'}'.repeat(50_000)}`;
    expect(decodeRequest(Buffer.from(deep))).toHaveLength(0);
    const exact = `{"x":${deep},"resourceSpans":[{"scopeSpans":[{"spans":[{"startTimeUnixNano":9007199254740993}]}]}]}`;
    expect(tracesToJson(decodeRequest(Buffer.from(exact)))).toContain('"startTimeUnixNano":"9007199254740993"');
  });

  test('either rejects arbitrary JSON or produces bytes that can be walked', async () => {
    await fc.assert(
      fc.property(fc.json({ maxDepth: 6 }), (text) => {
        for (const document of [text, `{"resourceSpans":[{"scopeSpans":[{"spans":[${text}]}]}]}`]) {
          try {
            walkTestExport(decodeRequest(Buffer.from(document)));
          } catch (error) {
            expect(error).toBeInstanceOf(JsonError);
          }
        }
      }),
    );
  });
});

describe('protobuf to JSON', () => {
  test('encodes an empty trace', () => {
    expect(tracesToJson(new Uint8Array(0))).toBe('{}');
    expect(tracesToJson(messageField(1, []))).toBe('{"resourceSpans":[{}]}');
  });

  test.each<[string, Uint8Array, unknown]>([
    ['an empty value', Buffer.alloc(0), {}],
    ['an empty string', bytesField(1, ''), { stringValue: '' }],
    ['minus one', Buffer.concat([Buffer.from([0x18]), Buffer.alloc(9, 0xff), Buffer.from([1])]), { intValue: '-1' }],
    ['NaN', doubleField(4, Number.NaN), { doubleValue: 'NaN' }],
    ['infinity', doubleField(4, Infinity), { doubleValue: 'Infinity' }],
    ['negative zero', doubleField(4, -0), { doubleValue: '-0' }],
    ['bytes', bytesField(7, Buffer.from([0xfb, 0xff])), { bytesValue: '+/8=' }],
    ['the last of two kinds', Buffer.concat([bytesField(1, 'a'), varintField(2, 1)]), { boolValue: true }],
    ['a profile string index', Buffer.concat([bytesField(1, 'a'), varintField(8, 1)]), { stringValue: 'a' }],
    ['invalid UTF-8', bytesField(1, Buffer.from([0x61, 0xff])), { stringValue: 'a\ufffd' }],
  ])('encodes %s', (_name, bytes, value) => {
    expect(anyValueToJson(bytes)).toEqual(value);
  });

  test('streams a long trace in many chunks', () => {
    const traces = encodeSpansAsExport(...Array.from({ length: 50 }, () => encodeSpanFields()));
    const chunks = [...streamTracesJson(traces)];
    // One chunk per span, plus the closing brackets.
    expect(chunks).toHaveLength(51);
    expect(Math.max(...chunks.map(({ length }) => length))).toBeLessThan(300);
    expect(chunks.join('')).toBe(tracesToJson(traces));
    expect(JSON.parse(tracesToJson(traces))).toMatchObject({ resourceSpans: [{ scopeSpans: [{}] }] });
  });

  test('merges a repeated message, and lets a later default value clear a scalar', () => {
    const repeatedFields = encodeSpanFields(
      messageField(15, [bytesField(2, 'm')]),
      messageField(15, [varintField(3, 2)]),
      varintField(6, 2),
      varintField(6, 0),
    );
    const json = tracesToJson(encodeSpansAsExport(repeatedFields));
    expect(json).toContain('"status":{"message":"m","code":2}');
    expect(json).not.toContain('kind');
  });
});
