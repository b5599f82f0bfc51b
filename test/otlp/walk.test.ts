/**
 * The walker validates an OTLP export in one pass, and locates its spans without decoding them. Invariants are defined
 * in test/sim/invariants.ts.
 */
import { describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import type { SpanRejectionReason } from '../../src/otlp/span-limits.ts';
import { walkExport } from '../../src/otlp/walk.ts';
import { WireError } from '../../src/otlp/wire.ts';
import {
  bytesField,
  doubleField,
  fixed32Field,
  fixed64Field,
  messageField,
  varintField,
  type EncodedProtobuf,
} from '../support/protobuf-writer.ts';
import {
  listAcceptedSpans,
  encodeSpanAttribute,
  encodeStartTime,
  encodeSpansAsExport,
  toHex,
  encodeNestedAnyValue,
  encodeSpanFields,
  spanIdA,
  traceIdA,
  walkTestExport,
} from './bytes.ts';

describe('valid requests', () => {
  test('finds no spans in an empty request or in empty envelopes', () => {
    expect(walkTestExport(new Uint8Array(0))).toMatchObject({
      spanCount: 0,
      scopes: [],
      rejected: { count: 0, firstMessage: null },
    });
    expect(walkTestExport(messageField(1, [messageField(2, [])]))).toMatchObject({ spanCount: 0, scopes: [] });
  });

  test('locates a span, its IDs and its times', () => {
    const start = 0xfedc_ba98_7654_3210n;
    const request = encodeSpansAsExport(
      encodeSpanFields(encodeStartTime(start), fixed64Field(8, 7n)),
      encodeSpanFields(),
    );
    const { spanCount, spans } = walkTestExport(request);
    expect(spanCount).toBe(2);
    expect(toHex(request.subarray(spans.traceIdOffset[0], (spans.traceIdOffset[0] ?? 0) + 16))).toBe(toHex(traceIdA));
    expect(toHex(request.subarray(spans.spanIdOffset[1], (spans.spanIdOffset[1] ?? 0) + 8))).toBe(toHex(spanIdA));
    expect([spans.startTimeHigh[0], spans.startTimeLow[0]]).toEqual([0xfedc_ba98, 0x7654_3210]);
    expect([spans.endTimeHigh[0], spans.endTimeLow[0]]).toEqual([0, 7]);
    expect([spans.startTimeHigh[1], spans.startTimeLow[1]], 'absent times are 0').toEqual([0, 0]);
    expect([...spans.scope.subarray(0, spanCount)]).toEqual([0, 0]);
  });

  test('handles a request that is a view into a larger buffer', () => {
    const request = encodeSpansAsExport(encodeSpanFields(encodeStartTime(5n)));
    const view = Buffer.concat([Buffer.alloc(13), request, Buffer.alloc(3)]).subarray(13, 13 + request.length);
    expect(listAcceptedSpans(view)).toEqual(listAcceptedSpans(request));
    expect(walkTestExport(view).spans.startTimeLow[0]).toBe(5);
  });

  test('grows the span table for a thousand spans', () => {
    const { spanCount, spans } = walkTestExport(
      encodeSpansAsExport(
        ...Array.from({ length: 1000 }, (_, index) => encodeSpanFields(encodeStartTime(BigInt(index)))),
      ),
    );
    expect(spanCount).toBe(1000);
    expect([...spans.startTimeLow.subarray(0, spanCount)]).toEqual(Array.from({ length: 1000 }, (_, index) => index));
  });

  test('keeps all resource and scope bytes, including unknown fields and fields after the spans', () => {
    const resource = messageField(1, [
      messageField(1, [bytesField(1, 'service.name'), bytesField(2, bytesField(1, 'shop'))]),
    ]);
    const unknown = bytesField(1001, 'mystery');
    const resourceUrl = bytesField(3, 'https://r');
    const scope = messageField(1, [bytesField(1, 'lib')]);
    const scopeUrl = bytesField(3, 'https://s');
    const span = bytesField(2, encodeSpanFields(varintField(99, 7)));
    const scopeSpans = messageField(2, [scope, span, scopeUrl, span, unknown]);
    const request = messageField(1, [resource, scopeSpans, unknown, resourceUrl]);
    const row = {
      resource: toHex(Buffer.concat([resource, unknown, resourceUrl])),
      scope: toHex(Buffer.concat([scope, scopeUrl, unknown])),
      span: toHex(encodeSpanFields(varintField(99, 7))),
    };
    expect(listAcceptedSpans(request)).toEqual([row, row]);
  });

  test('accepts the field numbers from before OTLP 0.15, and stores the spans in the current form', () => {
    const resource = messageField(1, [messageField(1, [bytesField(1, 'key')])]);
    const scope = messageField(1, [bytesField(1, 'lib')]);
    const oldScopes = messageField(1000, [scope, bytesField(2, encodeSpanFields())]);
    const row = { resource: toHex(resource), scope: toHex(scope), span: toHex(encodeSpanFields()) };
    expect(listAcceptedSpans(messageField(1, [resource, oldScopes, oldScopes]))).toEqual([row, row]);
    // A client that writes both fields sends each span twice.
    const newScopes = messageField(2, [scope, bytesField(2, encodeSpanFields())]);
    expect(listAcceptedSpans(messageField(1, [oldScopes, resource, newScopes]))).toEqual([row]);
  });

  test('does not copy contiguous resource or scope bytes', () => {
    const scope = messageField(1, [bytesField(1, 'lib')]);
    const request = messageField(1, [messageField(2, [scope, bytesField(2, encodeSpanFields())])]);
    expect(walkTestExport(request).scopes[0]?.scopeBytes.buffer).toBe(request.buffer);
  });

  test('lists scopes in request order, and shares the resource bytes among them', () => {
    const scopeSpans = messageField(2, [bytesField(2, encodeSpanFields())]);
    const resourceSpans = messageField(1, [bytesField(3, 'url'), scopeSpans, messageField(2, []), scopeSpans]);
    const { spanCount, scopes, spans } = walkTestExport(Buffer.concat([resourceSpans, resourceSpans]));
    expect([...spans.scope.subarray(0, spanCount)]).toEqual([0, 1, 2, 3]);
    expect(scopes[0]?.resourceBytes).toBe(scopes[1]?.resourceBytes);
  });
});

describe('an invalid span is rejected individually (invariant R11)', () => {
  const good = encodeSpanFields();
  const invalidSpans: [string, Uint8Array, string][] = [
    ['no trace id', bytesField(2, spanIdA), 'trace ID must be 16 bytes, got 0'],
    ['a short trace id', encodeSpanFields(bytesField(1, Buffer.alloc(8, 1))), 'trace ID must be 16 bytes, got 8'],
    ['a trace id of zeros', encodeSpanFields(bytesField(1, Buffer.alloc(16))), 'trace ID must not be all zeros'],
    ['no span id', bytesField(1, traceIdA), 'span ID must be 8 bytes, got 0'],
    ['a long span id', encodeSpanFields(bytesField(2, Buffer.alloc(200, 1))), 'span ID must be 8 bytes, got 200'],
    ['a span id of zeros', encodeSpanFields(bytesField(2, Buffer.alloc(8))), 'span ID must not be all zeros'],
    [
      'a deep list',
      encodeSpanFields(encodeSpanAttribute(encodeNestedAnyValue(33, 'list'))),
      'attribute values must be nested at most 32 levels deep',
    ],
    [
      'a deep map',
      encodeSpanFields(encodeSpanAttribute(encodeNestedAnyValue(33, 'map'))),
      'attribute values must be nested at most 32 levels deep',
    ],
    [
      'a deep value in an event',
      encodeSpanFields(messageField(11, [messageField(3, [bytesField(2, encodeNestedAnyValue(33, 'map'))])])),
      'attribute values must be nested at most 32 levels deep',
    ],
  ];
  test.each(invalidSpans)('rejects a span with %s', (_name, bad, reason) => {
    const walked = walkTestExport(encodeSpansAsExport(good, good, bad, good, bad));
    expect(walked.spanCount).toBe(3);
    expect(walked.rejected).toMatchObject({ count: 2, firstMessage: `span 2: ${reason}` });
    expect(walked.scopes).toHaveLength(1);
  });

  test('accepts values nested exactly to the limit', () => {
    const values = [
      encodeSpanAttribute(encodeNestedAnyValue(32, 'map')),
      encodeSpanAttribute(encodeNestedAnyValue(32, 'list')),
    ];
    expect(walkTestExport(encodeSpansAsExport(encodeSpanFields(...values))).spanCount).toBe(1);
  });

  test('does not count sibling values toward the depth', () => {
    const list = messageField(
      5,
      Array.from({ length: 100 }, () => bytesField(1, bytesField(1, 'leaf'))),
    );
    expect(walkTestExport(encodeSpansAsExport(encodeSpanFields(encodeSpanAttribute(list)))).spanCount).toBe(1);
  });

  test('rejects a span whose nesting would overflow the stack, without crashing', () => {
    expect(
      walkTestExport(encodeSpansAsExport(encodeSpanFields(encodeSpanAttribute(encodeNestedAnyValue(3_000, 'list')))))
        .rejected.count,
    ).toBe(1);
  });

  test('rejects a span over the size limit', () => {
    const smallLimits = { ...limits, spanBytesMax: 40 };
    const large = encodeSpanFields(bytesField(5, 'x'.repeat(40)));
    const walked = walkTestExport(encodeSpansAsExport(large, good), smallLimits);
    expect(walked.spanCount).toBe(1);
    expect(walked.rejected.firstMessage).toBe('span 0: span size must be at most 40 bytes');
  });

  test.each(['resource', 'scope'] as const)('rejects the spans of a %s that is nested too deeply', (level) => {
    const deep = messageField(1, [
      messageField(level === 'resource' ? 1 : 3, [bytesField(2, encodeNestedAnyValue(33, 'list'))]),
    ]);
    const spans = [bytesField(2, good), bytesField(2, good)];
    const scopeSpans = messageField(2, level === 'scope' ? [...spans, deep] : spans);
    const bad = messageField(1, level === 'resource' ? [scopeSpans, deep] : [scopeSpans]);
    const walked = walkTestExport(Buffer.concat([bad, encodeSpansAsExport(good)]));
    expect(walked.spanCount).toBe(1);
    expect(walked.rejected.count).toBe(2);
    expect(walked.rejected.firstMessage).toContain('span 0: in its resource or scope, attribute values must be nested');
  });

  test('rejects the spans of a resource and scope over the size limit, because no block could replicate them', () => {
    const smallLimits = { ...limits, spanBytesMax: 40 };
    const large = messageField(1, [
      messageField(2, [bytesField(2, good)]),
      messageField(1, [bytesField(1, 'x'.repeat(40))]),
    ]);
    const walked = walkTestExport(Buffer.concat([large, encodeSpansAsExport(good)]), smallLimits);
    expect(walked.spanCount).toBe(1);
    expect(walked.rejected).toEqual({
      count: 1,
      firstMessage: 'span 0: the combined resource and scope size must be at most 40 bytes',
      countsByReason: new Map([['shared-bytes', 1]]),
    });
  });

  describe('count and size limits', () => {
    const smallLimits = {
      ...limits,
      attributesMax: 3,
      eventsMax: 2,
      linksMax: 1,
      keyBytesMax: 200,
      valueBytesMax: 300,
    };
    const attribute = (number: number, key = 'k', value = 'v'): EncodedProtobuf =>
      messageField(number, [bytesField(1, key), bytesField(2, bytesField(1, value))]);
    const repeat = (count: number, field: EncodedProtobuf): EncodedProtobuf[] =>
      Array.from({ length: count }, () => field);
    const long = 'y'.repeat(150);
    const rows: [string, SpanRejectionReason, (excess: number) => EncodedProtobuf][] = [
      ['short attributes', 'attributes', (excess) => encodeSpanFields(...repeat(3 + excess, attribute(9)))],
      ['long attributes', 'attributes', (excess) => encodeSpanFields(...repeat(3 + excess, attribute(9, 'k', long)))],
      [
        'attributes of every length',
        'attributes',
        (excess) => encodeSpanFields(attribute(9), ...repeat(2 + excess, attribute(9, 'k', long))),
      ],
      [
        'attributes of an event',
        'attributes',
        (excess) =>
          encodeSpanFields(
            messageField(11, repeat(3, attribute(3))),
            messageField(11, repeat(3 + excess, attribute(3))),
          ),
      ],
      [
        'attributes of a link',
        'attributes',
        (excess) => encodeSpanFields(messageField(13, repeat(3 + excess, attribute(4, 'k', long)))),
      ],
      ['events', 'events', (excess) => encodeSpanFields(...repeat(2 + excess, messageField(11, [bytesField(2, 'e')])))],
      ['links', 'links', (excess) => encodeSpanFields(...repeat(1 + excess, messageField(13, [bytesField(3, 'l')])))],
      ['a key', 'key-bytes', (excess) => encodeSpanFields(attribute(9, 'k'.repeat(200 + excess)))],
      [
        'a key in a map',
        'key-bytes',
        (excess) =>
          encodeSpanFields(messageField(9, [bytesField(2, messageField(6, [attribute(1, 'k'.repeat(200 + excess))]))])),
      ],
      // The tag and length of a string of this size take three bytes.
      ['a value', 'value-bytes', (excess) => encodeSpanFields(attribute(9, 'k', 'v'.repeat(297 + excess)))],
      [
        'groups in a value',
        'depth',
        (excess) => {
          const depth = 31 + excess;
          const groups = Buffer.from(
            [...repeat(depth, Buffer.of(0x7b)), ...repeat(depth, Buffer.of(0x7c))].flatMap((b) => [...b]),
          );
          return encodeSpanFields(messageField(9, [bytesField(2, groups)]));
        },
      ],
    ];
    test.each(rows)('accepts %s at the limit, and rejects the span above it', (_, reason, span) => {
      expect(walkTestExport(encodeSpansAsExport(span(0), good), smallLimits).spanCount).toBe(2);
      const { spanCount, rejected } = walkTestExport(encodeSpansAsExport(good, span(1), good), smallLimits);
      expect([spanCount, [...rejected.countsByReason], rejected.firstMessage]).toEqual([
        2,
        [[reason, 1]],
        expect.stringMatching(/^span 1: .+ must /),
      ]);
    });

    test('rejects only the spans under a resource or scope with too many attributes', () => {
      const spans = bytesField(2, encodeSpanFields());
      const resourceWithTooMany = messageField(1, repeat(4, attribute(1)));
      const scopeWithTooMany = messageField(1, repeat(4, attribute(3)));
      const resource = messageField(1, [resourceWithTooMany, messageField(2, [spans]), messageField(2, [spans])]);
      const scope = messageField(1, [messageField(2, [scopeWithTooMany, spans]), messageField(2, [spans])]);
      const { spanCount, rejected } = walkTestExport(Buffer.concat([resource, scope]), smallLimits);
      expect([spanCount, [...rejected.countsByReason]]).toEqual([1, [['attributes', 3]]]);
    });

    test('rejects the spans beyond the limit per request', () => {
      const { spanCount, rejected } = walkTestExport(encodeSpansAsExport(...repeat(5, encodeSpanFields())), {
        ...smallLimits,
        spansPerRequestMax: 3,
      });
      expect([spanCount, rejected.firstMessage]).toEqual([
        3,
        'span 3: a request must have at most 3 spans: send smaller batches',
      ]);
    });
  });

  test('rejects only the span that has 100,000 attributes', () => {
    const attributes = Buffer.concat(
      Array.from({ length: 100_000 }, () => messageField(9, [bytesField(1, 'k'), bytesField(2, bytesField(1, 'v'))])),
    );
    const { spanCount, rejected } = walkTestExport(
      encodeSpansAsExport(encodeSpanFields(attributes), encodeSpanFields()),
    );
    expect([spanCount, [...rejected.countsByReason]]).toEqual([1, [['attributes', 1]]]);
  });

  describe('the limit on the number of fields at any depth', () => {
    const lowLimits = { ...limits, fieldsMax: 20 };
    const rows: [string, (count: number) => Uint8Array][] = [
      ['at the top level', (count) => encodeSpanFields(...Array.from({ length: count }, () => varintField(99, 1)))],
      [
        'in an event',
        (count) =>
          encodeSpanFields(
            messageField(
              11,
              Array.from({ length: count }, () => varintField(99, 1)),
            ),
          ),
      ],
      [
        'in a value',
        (count) =>
          encodeSpanFields(
            encodeSpanAttribute(
              messageField(
                5,
                Array.from({ length: count }, () => varintField(99, 1)),
              ),
            ),
          ),
      ],
      [
        'before the IDs',
        (count) => Buffer.concat([...Array.from({ length: count }, () => varintField(99, 1)), encodeSpanFields()]),
      ],
    ];
    test.each(rows)('rejects a span with too many fields %s', (_, span) => {
      expect(walkTestExport(encodeSpansAsExport(span(5), good), lowLimits).spanCount).toBe(2);
      const { spanCount, rejected } = walkTestExport(encodeSpansAsExport(span(30), good), lowLimits);
      expect([spanCount, [...rejected.countsByReason]]).toEqual([1, [['fields', 1]]]);
    });

    test.each(['resource', 'scope'])('rejects the spans of a %s with too many fields', (level) => {
      const unknown = Array.from({ length: 30 }, () => varintField(99, 1));
      const scope = messageField(2, [...(level === 'scope' ? unknown : []), bytesField(2, good)]);
      const request = messageField(1, [...(level === 'resource' ? unknown : []), scope]);
      const { spanCount, rejected } = walkTestExport(Buffer.concat([request, encodeSpansAsExport(good)]), lowLimits);
      expect([spanCount, [...rejected.countsByReason]]).toEqual([1, [['fields', 1]]]);
    });
  });

  test('rejects spans once the copies of a resource for each scope far exceed the request size', () => {
    const resource = messageField(1, [bytesField(99, Buffer.alloc(100_000))]);
    const scope = messageField(2, [bytesField(3, 'u'), bytesField(2, good)]);
    const scopes = (count: number): EncodedProtobuf[] => Array.from({ length: count }, () => scope);
    // The first MiB is always allowed, regardless of the request size.
    expect(walkTestExport(messageField(1, [resource, ...scopes(10)]), { ...limits, sharedRatioMax: 1 }).spanCount).toBe(
      10,
    );
    const { spanCount, rejected } = walkTestExport(messageField(1, [resource, ...scopes(100)]), limits);
    expect(spanCount).toBeGreaterThan(10);
    expect(spanCount).toBeLessThan(20);
    expect([...rejected.countsByReason]).toEqual([['shared-ratio', 100 - spanCount]]);
  });

  test('counts fields inside groups toward the limit', () => {
    const group = Buffer.concat([
      Buffer.from('a306', 'hex'),
      ...Array.from({ length: 30 }, () => varintField(1, 1)),
      Buffer.from('a406', 'hex'),
    ]);
    const lowLimits = { ...limits, fieldsMax: 100 };
    expect(walkTestExport(encodeSpansAsExport(encodeSpanFields(group, varintField(99, 1))), lowLimits).spanCount).toBe(
      1,
    );
    const { spanCount, rejected } = walkTestExport(
      encodeSpansAsExport(encodeSpanFields(group, group, group, group, varintField(99, 1)), good),
      lowLimits,
    );
    expect([spanCount, [...rejected.countsByReason]]).toEqual([1, [['fields', 1]]]);
  });

  test('rejects the whole request if it has too many resources and scopes, even empty ones', () => {
    const lowLimits = { ...limits, spansPerRequestMax: 2 };
    const empty = Buffer.of(0x0a, 0);
    expect(walkTestExport(Buffer.concat([empty, empty, empty, empty]), lowLimits).spanCount).toBe(0);
    expect(() => walkTestExport(Buffer.concat([empty, empty, empty, empty, empty]), lowLimits)).toThrow(
      'more than 4 resources',
    );
  });

  test.each([
    ['spans', encodeSpansAsExport(...Array.from({ length: 20_000 }, () => encodeSpanFields()))],
    ['resources', Buffer.concat(Array.from({ length: 20_000 }, () => encodeSpansAsExport(encodeSpanFields())))],
  ])('yields periodically while walking many %s, and finds all spans', (_label, request) => {
    const job = walkExport(request, limits);
    let yields = 0;
    for (;;) {
      const step = job.next();
      if (step.done === true) {
        expect(step.value.spanCount).toBe(20_000);
        break;
      }
      yields += 1;
    }
    expect(yields).toBeGreaterThanOrEqual(Math.floor(request.length / 65_536));
  });

  test('uses the last occurrence of a repeated ID field', () => {
    const overridden = Buffer.concat([bytesField(1, Buffer.alloc(3)), encodeSpanFields()]);
    expect(walkTestExport(encodeSpansAsExport(overridden)).spanCount).toBe(1);
    expect(walkTestExport(encodeSpansAsExport(encodeSpanFields(bytesField(1, Buffer.alloc(0))))).spanCount).toBe(0);
  });
});

describe('malformed protobuf rejects the whole request (invariant R8)', () => {
  const inSpan = (...more: Uint8Array[]): Uint8Array => encodeSpansAsExport(encodeSpanFields(...more));
  const inValue = (bytes: Uint8Array): Uint8Array => inSpan(encodeSpanAttribute(bytes));
  const raw = (text: string): Uint8Array => Buffer.from(text, 'hex');
  const malformed: [string, Uint8Array][] = [
    ['field 0', raw('0000')],
    ['text instead of protobuf', Buffer.from('{"resourceSpans":[]}')],
    ['resource_spans as a varint', varintField(1, 5)],
    ['resource_spans past the end', raw('0a05')],
    ['scope_spans as a varint', messageField(1, [varintField(2, 5)])],
    ['resource as fixed32', messageField(1, [fixed32Field(1, 5)])],
    ['resource malformed', messageField(1, [bytesField(1, raw('0a'))])],
    [
      'resource attribute malformed after the spans',
      Buffer.concat([encodeSpansAsExport(encodeSpanFields()), messageField(1, [bytesField(1, raw('0a0112'))])]),
    ],
    ['entity ref malformed', messageField(1, [messageField(1, [bytesField(3, raw('1a02'))])])],
    ['schema url as a varint', messageField(1, [varintField(3, 1)])],
    ['scope malformed', messageField(1, [messageField(2, [bytesField(1, raw('12ff'))])])],
    ['spans as fixed64', messageField(1, [messageField(2, [fixed64Field(2, 1n)])])],
    ['span past its scope', messageField(1, [bytesField(2, raw('1210'))])],
    ['trace id as a varint', inSpan(varintField(1, 1))],
    ['span id past the span', encodeSpansAsExport(Buffer.concat([bytesField(1, traceIdA), raw('12080102')]))],
    ['name as fixed32', inSpan(fixed32Field(5, 1))],
    ['kind as bytes', inSpan(bytesField(6, 'x'))],
    ['kind truncated', inSpan(raw('30ff'))],
    ['start time as a varint', inSpan(varintField(7, 1))],
    ['start time truncated', inSpan(raw('3901020304050607'))],
    ['end time truncated', inSpan(raw('41010203'))],
    ['flags as a varint', inSpan(varintField(16, 1))],
    ['flags truncated', inSpan(raw('8501010203'))],
    ['event malformed', inSpan(bytesField(11, raw('0901')))],
    ['event attribute malformed', inSpan(messageField(11, [bytesField(3, raw('1204'))]))],
    ['link malformed', inSpan(bytesField(13, raw('0a10')))],
    ['status malformed', inSpan(bytesField(15, raw('18')))],
    ['attribute key as a varint', inSpan(messageField(9, [varintField(1, 1)]))],
    ['attribute value past the attribute', inSpan(bytesField(9, raw('0a016b1205')))],
    ['string value past the value', inValue(raw('0a05'))],
    ['string value one byte past the value', inValue(raw('0a0261'))],
    ['int value truncated', inValue(raw('18ff'))],
    ['int value of eleven bytes', inValue(raw(`18${'ff'.repeat(10)}01`))],
    ['double value truncated', inValue(raw('2101020304'))],
    ['double value as bytes', inValue(bytesField(4, 'x'))],
    ['list value malformed', inValue(bytesField(5, raw('0a')))],
    ['map value malformed', inValue(bytesField(6, raw('0a020a05')))],
    ['unknown field truncated', inSpan(raw('ba0605'))],
    ['unknown group without end', inSpan(raw('a306'))],
    ['wire type 7', inSpan(raw('9f06'))],
  ];
  test.each(malformed)('%s', (_name, request) => {
    expect(() => walkTestExport(request)).toThrow(WireError);
    expect(
      () => walkTestExport(Buffer.concat([encodeSpansAsExport(encodeSpanFields()), request])),
      'after valid spans',
    ).toThrow(WireError);
  });

  test('detects truncation at any byte of a request with one resource', () => {
    const request = encodeSpansAsExport(
      encodeSpanFields(encodeSpanAttribute(bytesField(1, 'value')), encodeSpanAttribute(doubleField(4, 1))),
    );
    for (let length = 1; length < request.length; length += 1) {
      expect(() => walkTestExport(request.subarray(0, length)), `truncated to ${length}`).toThrow(WireError);
    }
  });
});
