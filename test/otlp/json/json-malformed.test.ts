/**
 * Malformed and adversarial OTLP JSON: deep nesting, huge inputs, wrong types, duplicate keys and truncation. Also
 * covers hints: the warnings that a client receives about invalid values in a request that was otherwise accepted.
 */
import { describe, expect, test } from 'vitest';
import { decodeJsonExport, JsonError } from '../../../src/otlp/json/json-decode.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { anyValue, type FieldSchema, type MessageSchema, tracesData } from '../../../src/otlp/schema.ts';
import { bytesField, fixed64Field, varintField } from '../../support/protobuf-writer.ts';
import {
  listAcceptedSpans,
  encodeSpanAttribute,
  encodeSpansAsExport,
  toHex,
  encodeSpanFields,
  walkTestExport,
} from '../bytes.ts';
import { compareJsonDecoders } from './json-reference.ts';

const ids = '"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"a1a2a3a4a5a6a7a8"';
const decode = (text: string): Uint8Array => decodeJsonExport(Buffer.from(text)).request;
const getHint = (text: string): string | null => decodeJsonExport(Buffer.from(text)).hint;
/** Builds an export with one span per argument. Each span has valid IDs plus the given members. */
const buildExport = (...members: string[]): string =>
  `{"resourceSpans":[{"scopeSpans":[{"spans":[${members.map((member) => `{${ids}${member && `,${member}`}}`).join()}]}]}]}`;
const buildAttribute = (value: string): string => `"attributes":[{"key":"key","value":${value}}]`;

describe('resource bounds', () => {
  test.each([10_000, 1_000_000])('skips an unknown field that is nested %i levels deep', (depth) => {
    for (const [open, close] of [
      ['[', ']'],
      ['{"a":', '}'],
      ['[{"traceId":', '}]'],
    ] as const) {
      const value = open.repeat(depth) + '1' + close.repeat(depth);
      expect(toHex(decode(`{"x":${value},${buildExport('').slice(1)}`))).toBe(
        toHex(encodeSpansAsExport(encodeSpanFields())),
      );
      expect(toHex(decode(buildExport(`"x":${value}`)))).toBe(toHex(encodeSpansAsExport(encodeSpanFields())));
    }
  });

  test.each([10_000, 1_000_000])('rejects only the span whose value is nested %i levels deep', (depth) => {
    const value = `${'{"arrayValue":{"values":['.repeat(depth)}{}${']}}'.repeat(depth)}`;
    const request = decode(buildExport('', buildAttribute(value), '"name":"c"'));
    expect(walkTestExport(request)).toMatchObject({ spanCount: 2, rejected: { count: 1 } });
    expect(listAcceptedSpans(request).map(({ span }) => span)).toEqual([
      toHex(encodeSpanFields()),
      toHex(encodeSpanFields(bytesField(5, 'c'))),
    ]);
  });

  test.each([
    ['unclosed', '['.repeat(1_000_000)],
    ['closed by the wrong bracket', `${'['.repeat(1_000_000)}}`],
    ['closed once too often', `${'['.repeat(100_000)}${']'.repeat(100_001)}`],
    ['an object closed like an array', `${'[{"a":'.repeat(1_000)}1${']}'.repeat(1_000)}`],
  ])('rejects deep nesting that is %s', (_name, value) => {
    expect(() => decode(`{"x":${value}}`)).toThrow(JsonError);
  });

  test('decodes 100,000 attributes', () => {
    const attributes = Array.from(
      { length: 100_000 },
      (_, index) => `{"key":"k","value":{"intValue":"${index % 100}"}}`,
    );
    const expected = encodeSpanFields(
      ...Array.from({ length: 100_000 }, (_, index) =>
        Buffer.from([0x4a, 7, 0x0a, 1, 0x6b, 0x12, 2, 0x18, index % 100]),
      ),
    );
    expect(
      Buffer.compare(decode(buildExport(`"attributes":[${attributes.join()}]`)), encodeSpansAsExport(expected)),
    ).toBe(0);
  });

  test('skips 5 MB of empty arrays without allocating memory for them', () => {
    const arrays = `[${'[],'.repeat(1_700_000)}[]]`;
    const request = decode(`{"x":${arrays}}`);
    expect(request).toHaveLength(0);
    expect(request.buffer.byteLength).toBeLessThan(100_000);
    expect(() => decode(`{"resourceSpans":${arrays}}`)).toThrow('resourceSpans[0]: must be an object');
  });

  test('keeps only the last value of a key that is repeated many times', () => {
    const request = decode(buildExport(`${'"name":"a","kind":1,"traceState":"b",'.repeat(300_000)}"name":"last"`));
    expect(toHex(request)).toBe(
      toHex(encodeSpansAsExport(encodeSpanFields(bytesField(3, 'b'), bytesField(5, 'last'), varintField(6, 1)))),
    );
    expect(request.buffer.byteLength).toBeLessThan(100_000);
  });

  test('encodes lengths at the boundaries of varint sizes', () => {
    for (const length of [0, 1, 126, 127, 128, 129, 16_382, 16_383, 16_384, 2_097_151, 2_097_152]) {
      const text = 'x'.repeat(length);
      const expected = encodeSpansAsExport(encodeSpanFields(encodeSpanAttribute(bytesField(1, text))));
      expect(Buffer.compare(decode(buildExport(buildAttribute(`{"stringValue":"${text}"}`))), expected)).toBe(0);
    }
  });
});

describe('wrong types and invalid syntax', () => {
  const accepted: Readonly<Record<FieldSchema['type'], readonly string[]>> = {
    string: ['"text"', '"1.5"', '"\\ud800"', 'true', '5', '1.5', '1e999'],
    id: [],
    // "text" happens to be valid base64.
    bytes: ['"text"'],
    bool: ['true'],
    uint32: ['5'],
    fixed32: ['5'],
    enum: ['5'],
    int64: ['5', '1.5', '"1.5"'],
    fixed64: ['5'],
    double: ['5', '1.5', '"1.5"'],
    message: ['{}'],
  };
  const samples = ['true', '5', '1.5', '"1.5"', '"text"', '{}', '[]', '[null]', '[[]]', '1e999', '"\\ud800"'];

  interface FieldSite {
    readonly field: FieldSchema;
    readonly path: string;
    readonly wrap: (value: string) => string;
  }
  /** Lists the first occurrence of every field in the schema, with a function that wraps a value in a document. */
  function listFieldSites(
    message: MessageSchema,
    path: string,
    wrap: FieldSite['wrap'],
    seen = new Set<MessageSchema>(),
  ): FieldSite[] {
    if (seen.has(message)) return [];
    seen.add(message);
    return message.fields.flatMap((field) => {
      const site: FieldSite = {
        field,
        path: `${path}${path && '.'}${field.name}`,
        wrap: (value) => wrap(`{"${field.name}":${value}}`),
      };
      const inner = field.repeated ? `${site.path}[0]` : site.path;
      const wrapInner: FieldSite['wrap'] = (value) => site.wrap(field.repeated ? `[${value}]` : value);
      return [site, ...(field.message ? listFieldSites(field.message, inner, wrapInner, seen) : [])];
    });
  }
  const sites = listFieldSites(tracesData, '', (value) => value);

  test.each(sites.map((site) => [site.path, site] as const))(
    'accepts only values of a compatible type for %s',
    (path, { field, wrap }) => {
      const isOwnId = /spans\[0\]\.(?:traceId|spanId)$/.test(path);
      for (const sample of samples) {
        const isAccepted = field.repeated
          ? sample === '[]'
          : accepted[field.type].includes(sample) || (isOwnId && sample.startsWith('"'));
        const text = wrap(sample);
        if (isAccepted) expect(() => decode(text)).not.toThrow();
        else {
          const message = getClientMessage(text);
          expect(message.startsWith(path), `${message}, at ${text}`).toBe(true);
        }
        compareJsonDecoders(Buffer.from(text));
      }
    },
  );

  test('covers every field type of the schema', () => {
    expect(new Set(sites.map(({ field }) => field.type))).toEqual(new Set(Object.keys(accepted)));
    expect(sites.some(({ path }) => path.endsWith('.bytesValue'))).toBe(true);
    expect(anyValue.fields.length).toBe(7);
  });

  test.each([
    '{"a":01}',
    '{"a":+1}',
    '{"a":1.}',
    '{"a":.5}',
    '{"a":1e}',
    '{"a":-}',
    '{"a":tru}',
    '{"a":nul}',
    '{"a":NaN}',
    '{"a":1,}',
    '{,}',
    '{"a"}',
    '{"a":}',
    '{a:1}',
    "{'a':1}",
    '{"a":[1,]}',
    '{"a":[,]}',
    '{"a":[1 2]}',
    '{"a":1 "b":2}',
    '{"a":"\t"}',
    '{"\n":1}',
    '{"a":"\\x"}',
    '{"a":"\\u12g4"}',
    '{"a":"\\u12"}',
    '{"a":"\\',
    '{"a":1}}',
    '{"a":1}\u0000',
    '{"resourceSpans":[{}],}',
    '{"resourceSpans":[{},]}',
    '{"resourceSpans":[{"schemaUrl":"\u0001"}]}',
    '{"resourceSpans":[{"schemaUrl":"a\\u0041\u0001"}]}',
    '//\n{}',
    '\ufeff\ufeff{}',
    '\u00a0{}',
  ])('rejects %j as invalid JSON', (text) => {
    expect(getDecodeError(text).message).toMatch(/^the request body is not valid JSON: /);
    expect(compareJsonDecoders(Buffer.from(text))).toBe('rejected');
  });

  test('ignores a byte order mark', () => {
    expect(toHex(decode(`\ufeff ${buildExport('')}`))).toBe(toHex(encodeSpansAsExport(encodeSpanFields())));
  });

  test.each([[0xff], [0xc0, 0x80], [0xed, 0xa0, 0x80], [0xf4, 0x90, 0x80, 0x80], [0xe2, 0x82]])(
    'rejects invalid UTF-8 even in an unknown field: %j',
    (...bytes) => {
      const text = Buffer.concat([Buffer.from('{"x":"'), Buffer.from(bytes), Buffer.from('"}')]);
      expect(() => decodeJsonExport(text)).toThrow('the request body is not valid UTF-8');
    },
  );

  test('rejects a document that is truncated at any byte with a JsonError', () => {
    const text = Buffer.from(
      ` {"resourceSpans" : [{"x":[{"a":-1.5e3},true],"scopeSpans":[{"spans":[{${ids},"n\\u0061me":"\\ud83d\\ude00é","kind":2,
      "startTimeUnixNano":"12345678901234567890","attributes":[{"key":"k","value":{"arrayValue":{"values":[{"doubleValue":
      1.5e3},{"boolValue":false},{"bytesValue":"AQI="}]}}}],"unknown":{"a":[null,true,"\\n"]},"status":null}]}]}]}`,
    );
    expect(compareJsonDecoders(text)).toBe('accepted');
    for (let length = 0; length < text.length; length += 1) {
      const truncated = text.subarray(0, length);
      expect(() => decodeJsonExport(truncated), `${length} bytes`).toThrow(JsonError);
      expect(compareJsonDecoders(truncated)).toBe('rejected');
    }
  });
});

describe('duplicate and unusual keys', () => {
  const expectedHex = (...fields: Uint8Array[]): string => toHex(encodeSpansAsExport(encodeSpanFields(...fields)));

  test.each([
    ['a duplicate key, keeping the last value', '"name":"a","name":"b"', [bytesField(5, 'b')]],
    ['a duplicate key whose first value has the wrong type', '"name":5,"name":"b"', [bytesField(5, 'b')]],
    ['null after a value', '"name":"a","kind":2,"name":null', [varintField(6, 2)]],
    ['null after a value of the wrong type', '"name":5,"name":null', []],
    ['a default after a value', '"name":"a","name":""', []],
    ['a value after null', '"name":null,"name":"b"', [bytesField(5, 'b')]],
    ['duplicate arrays, without concatenating them', `${buildAttribute('{"intValue":1}')},"attributes":[]`, []],
    [
      'duplicate messages, without merging them',
      '"status":{"code":2},"status":{"message":"m"}',
      [Buffer.from([0x7a, 3, 0x12, 1, 0x6d])],
    ],
    [
      'keys in any order',
      '"kind":2,"name":"b","kind":3,"traceState":"s"',
      [bytesField(3, 's'), bytesField(5, 'b'), varintField(6, 3)],
    ],
    ['an escape in a key', '"n\\u0061m\\u0065":"b"', [bytesField(5, 'b')]],
    ['an escaped key and a plain one', '"n\\u0061me":"a","name":"b"', [bytesField(5, 'b')]],
    [
      'names inherited from Object.prototype',
      '"__proto__":{"name":"a"},"constructor":5,"toString":[],"hasOwnProperty":1',
      [],
    ],
    ['names that resemble a known name', '"names":5,"nam":5,"name\\u0000":5,"Name":5', []],
    ['a very long key of escapes', `"${'\\u006e'.repeat(1000)}":1`, []],
  ])('handles %s', (_name, members, fields) => {
    expect(toHex(decode(buildExport(members)))).toBe(expectedHex(...fields));
    expect(compareJsonDecoders(Buffer.from(buildExport(members)))).toBe('accepted');
  });

  test('discards an error together with the value that a duplicate key replaces, at any level', () => {
    const bad = '"resourceSpans":[5]';
    const good = buildExport('').slice(1, -1);
    expect(toHex(decode(`{${bad},${good}}`))).toBe(expectedHex());
    expect(() => decode(`{${good},${bad}}`)).toThrow('resourceSpans[0]: must be an object');
  });

  test('accepts an AnyValue with a null or repeated kind, but not with two kinds', () => {
    const expectedValue = expectedHex(encodeSpanAttribute(varintField(3, 1)));
    for (const value of ['{"stringValue":"a","intValue":1,"stringValue":null}', '{"intValue":2,"intValue":1}'])
      expect(toHex(decode(buildExport(buildAttribute(value))))).toBe(expectedValue);
    expect(getHint(buildExport(buildAttribute('{"intValue":1,"boolValue":false}')))).toContain(
      'attributes[0].value: must contain exactly one value, not both boolValue and intValue',
    );
  });
});

describe('strings and numbers', () => {
  test.each([
    ['\\ud800', '\ufffd'],
    ['\\udc00', '\ufffd'],
    ['a\\ud800b', 'a\ufffdb'],
    ['\\ud83d\\ude00', '😀'],
    ['\\uD83D\\uDE00', '😀'],
    ['\\ud83d\\ud83d\\ude00', '\ufffd😀'],
    ['\\ude00\\ud83d', '\ufffd\ufffd'],
    ['\\ud83d\\n\\ude00', '\ufffd\n\ufffd'],
    ['\\ud83d😀', '\ufffd😀'],
    ['\\u0000\\u007f\\u0080\\u07ff\\u0800\\uffff', '\u0000\u007f\u0080\u07ff\u0800\uffff'],
    ['\\"\\\\\\/\\b\\f\\n\\r\\t', '"\\/\b\f\n\r\t'],
    ['é\u007f\u2028', 'é\u007f\u2028'],
  ])('decodes the string "%s"', (text, value) => {
    expect(toHex(decode(buildExport(`"name":"${text}"`)))).toBe(
      toHex(encodeSpansAsExport(encodeSpanFields(bytesField(5, value)))),
    );
  });

  test.each<[string, bigint | null]>([
    ['18446744073709551615', 18_446_744_073_709_551_615n],
    ['18446744073709551616', null],
    ['99999999999999999999', null],
    ['100000000000000000000', null],
    ['9007199254740993', 9_007_199_254_740_993n],
    ['9007199254740993.0', 9_007_199_254_740_993n],
    ['9007199254740993.5', null],
    ['900719925474099.3e1', 9_007_199_254_740_993n],
    ['1e19', 10n ** 19n],
    ['1e20', null],
    ['1e-1', null],
    ['10e-1', 1n],
    ['-0', 0n],
    ['-1', null],
    ['0e99999999999999999999', 0n],
    ['1e99999999999999999999', null],
    ['1e-99999999999999999999', null],
    [`1.${'0'.repeat(100_000)}`, 1n],
    [`1${'0'.repeat(100_000)}e-100000`, 1n],
  ])('decodes or rejects the timestamp %.30s', (text, value) => {
    const document = buildExport(`"startTimeUnixNano":${text}`);
    if (value === null) expect(getHint(document)).toContain('startTimeUnixNano: must be an integer from 0');
    else
      expect(toHex(decode(document))).toBe(
        toHex(encodeSpansAsExport(encodeSpanFields(...(value ? [fixed64Field(7, value)] : [])))),
      );
  });

  test('doubles are rounded as JSON.parse rounds them', () => {
    for (const text of [
      '0.1',
      '1e23',
      '5e-324',
      '1.7976931348623157e308',
      '123456789012345.6',
      '-0',
      '0.30000000000000004',
    ])
      expect(tracesToJson(decode(buildExport(buildAttribute(`{"doubleValue":${text}}`))))).toContain(
        text === '-0' ? '"doubleValue":"-0"' : `"doubleValue":${JSON.stringify(Number(text))}}`,
      );
  });
});

describe('hints', () => {
  const spanPath = 'resourceSpans[0].scopeSpans[0].spans';
  const buildWithThirdSpan = (members: string): string =>
    `{"resourceSpans":[{"scopeSpans":[{"spans":[{${ids}},{},{${members}}]}]}]}`;

  test.each<[string, string | null]>([
    [buildWithThirdSpan(ids), null],
    [
      buildWithThirdSpan('"traceId":"AQIDBAUGBwgJCgsMDQ4PEA=="'),
      `${spanPath}[2].traceId: must be 32 hex digits; OTLP JSON encodes IDs as hex, not base64`,
    ],
    [
      buildWithThirdSpan('"spanId":"abc"'),
      `${spanPath}[2].spanId: must be 16 hex digits; OTLP JSON encodes IDs as hex, not base64`,
    ],
    [buildWithThirdSpan('"trace_id":"ab"'), null],
    // Only the first of several problems is reported.
    [
      buildWithThirdSpan('"spanId":"x","traceId":"y"'),
      `${spanPath}[2].spanId: must be 16 hex digits; OTLP JSON encodes IDs as hex, not base64`,
    ],
    [buildWithThirdSpan(`${ids},"trace_id":"ab"`), null],
    [buildWithThirdSpan(`"trace_id":"ab",${ids}`), null],
    // Unknown keys, and known keys inside an unknown field, produce no hint.
    [buildWithThirdSpan(`${ids},"trace_ids":1,"_":1,"x_y":1`), null],
    [buildWithThirdSpan(`${ids},"x":{"trace_id":"ab","traceId":"%"}`), null],
    // Values that a duplicate key replaces produce no hint.
    [buildWithThirdSpan(`"traceId":"%",${ids}`), null],
    [`{"resourceSpans":[{"scope_spans":[]}],"resourceSpans":[]}`, null],
  ])('returns the expected hint for %s', (text, hint) => {
    expect(getHint(text)).toBe(hint);
  });

  test('reports the error that makes the decoder reject the span, instead of an earlier hint', () => {
    expect(getHint(buildWithThirdSpan('"traceId":"%","attributes":5'))).toContain(
      `${spanPath}[2].attributes: must be an array`,
    );
  });
});

/** Returns the message that the client receives: the error or the hint. */
function getClientMessage(text: string): string {
  try {
    return getHint(text) ?? 'nothing';
  } catch (error) {
    return (error as JsonError).message;
  }
}

/** Returns the error with which the decoder rejects the text. */
function getDecodeError(text: string): JsonError {
  try {
    decode(text);
  } catch (error) {
    expect(error).toBeInstanceOf(JsonError);
    return error as JsonError;
  }
  throw new Error(`not rejected: ${text}`);
}
