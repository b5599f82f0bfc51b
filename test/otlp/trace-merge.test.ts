/**
 * A lookup merges the slices of a trace, which are its spans from different blocks. The result depends only on the set
 * of spans (rule C4 in docs/protocol.md, invariant R9 in test/sim/invariants.ts).
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { mergeTraceSync, mergeTrace, computeSpanIdentity } from '../../src/otlp/trace-merge.ts';
import { SpanCollection } from '../../src/otlp/span-collection.ts';
import { SpanFields } from '../../src/otlp/span-fields.ts';
import { decodeTrace } from '../../src/otlp/read-trace.ts';
import { WireError } from '../../src/otlp/wire.ts';
import { bytesField, messageField, varintField } from '../support/protobuf-writer.ts';
import {
  listAcceptedSpans,
  encodeStartTime,
  encodeSpanAttribute,
  encodeSpansAsExport,
  toHex,
  encodeNestedAnyValue,
  encodeSpanFields,
  traceIdA,
  traceIdB,
} from './bytes.ts';

interface TestSpan {
  readonly trace: 'a' | 'b';
  readonly resource: number;
  readonly scope: number;
  readonly start: number;
  readonly id: number;
  readonly content: number;
}

// Each field has few values, so that equal keys, equal spans and shared resources are common.
const spanArbitrary = (trace: fc.Arbitrary<'a' | 'b'>): fc.Arbitrary<TestSpan> =>
  fc.record({ trace, resource: fc.nat(2), scope: fc.nat(2), start: fc.nat(3), id: fc.nat(2), content: fc.nat(2) });
const spansArbitrary = fc.array(spanArbitrary(fc.constantFrom('a', 'a', 'a', 'b')), { maxLength: 30 });

const resourceParts = [Buffer.alloc(0), bytesField(3, 'r1'), bytesField(1001, 'r2')];
const scopeParts = [Buffer.alloc(0), messageField(1, [bytesField(1, 's1')]), bytesField(3, 's2')];

function encodeSpan({ trace, start, id, content }: TestSpan): Uint8Array {
  const ids = [
    bytesField(1, trace === 'a' ? traceIdA : traceIdB),
    bytesField(2, Buffer.from([0, 0, 0, id, 255, 0, 0, 9])),
  ];
  return Buffer.concat([...ids, encodeStartTime(BigInt(start) << 31n), varintField(777, content)]);
}

/** Encodes spans as TracesData in the given order, each with its own resource and scope. */
function encodeSlice(spans: readonly TestSpan[]): Uint8Array {
  return Buffer.concat(
    spans.map((span) =>
      messageField(1, [
        resourceParts[span.resource] ?? Buffer.alloc(0),
        messageField(2, [scopeParts[span.scope] ?? Buffer.alloc(0), bytesField(2, encodeSpan(span))]),
      ]),
    ),
  );
}

const formatKey = (span: { resource: string; scope: string; span: string }): string =>
  `${span.resource}|${span.scope}|${span.span}`;
const getExpectedKey = (span: TestSpan): string =>
  formatKey({
    resource: toHex(resourceParts[span.resource]),
    scope: toHex(scopeParts[span.scope]),
    span: toHex(encodeSpan(span)),
  });

describe('the result depends only on the set of spans', () => {
  test('returns the same bytes for any order, duplication and partition into slices (invariant R9)', async () => {
    const partition = fc.record({
      order: fc.iterator(fc.nat(), { minLength: Infinity }),
      sizes: fc.iterator(fc.integer({ min: 1, max: 6 }), { minLength: Infinity }),
    });
    await fc.assert(
      fc.property(
        spansArbitrary,
        fc.array(fc.nat(), { maxLength: 10 }),
        partition,
        (spans, repeated, { order, sizes }) => {
          const duplicates = spans.length === 0 ? [] : repeated.map((index) => spans[index % spans.length] as TestSpan);
          const shuffled = [...spans, ...duplicates]
            .map((span) => ({ span, rank: Number(order.next().value) }))
            .toSorted((a, b) => a.rank - b.rank)
            .map(({ span }) => span);
          const slices: Uint8Array[] = [];
          for (let index = 0, size = 0; index < shuffled.length; index += size) {
            size = Number(sizes.next().value);
            slices.push(encodeSlice(shuffled.slice(index, index + size)));
          }
          expect(toHex(mergeTraceSync(slices, traceIdA))).toBe(toHex(mergeTraceSync([encodeSlice(spans)], traceIdA)));
        },
      ),
      { numRuns: 500 },
    );
  });

  test('returns each distinct span of the trace once and unmodified, and no span of another trace', async () => {
    await fc.assert(
      fc.property(spansArbitrary, (spans) => {
        const merged = listAcceptedSpans(mergeTraceSync([encodeSlice(spans)], traceIdA)).map(formatKey);
        const expected = new Set(spans.filter(({ trace }) => trace === 'a').map(getExpectedKey));
        expect(merged.toSorted()).toEqual([...expected].toSorted());
      }),
      { numRuns: 500 },
    );
  });

  test('is idempotent', async () => {
    await fc.assert(
      fc.property(spansArbitrary, spansArbitrary, (firstSpans, secondSpans) => {
        const merged = mergeTraceSync([encodeSlice(firstSpans), encodeSlice(secondSpans)], traceIdA);
        expect(toHex(mergeTraceSync([merged], traceIdA))).toBe(toHex(merged));
        expect(toHex(mergeTraceSync([merged, encodeSlice(firstSpans)], traceIdA))).toBe(toHex(merged));
      }),
    );
  });
});

describe('span order', () => {
  const createSpan = (span: Partial<TestSpan>): TestSpan => ({
    trace: 'a',
    resource: 0,
    scope: 0,
    start: 0,
    id: 0,
    content: 0,
    ...span,
  });
  const getMergedOrder = (...spans: TestSpan[]): number[] =>
    listAcceptedSpans(mergeTraceSync([encodeSlice(spans)], traceIdA)).map((mergedSpan) =>
      spans.findIndex((span) => getExpectedKey(span) === formatKey(mergedSpan)),
    );

  test('sorts by start time, then by span ID', () => {
    expect(
      getMergedOrder(
        createSpan({ start: 3 }),
        createSpan({ start: 1, id: 2 }),
        createSpan({ start: 1, id: 1 }),
        createSpan({ start: 0 }),
      ),
    ).toEqual([3, 2, 1, 0]);
  });

  test('compares times as unsigned 64-bit integers', () => {
    const late = encodeSpansAsExport(encodeSpanFields(encodeStartTime(2n ** 63n + 1n), varintField(777, 1)));
    const early = encodeSpansAsExport(encodeSpanFields(encodeStartTime(2n ** 63n - 1n), varintField(777, 2)));
    const times = decodeTrace(mergeTraceSync([late, early], traceIdA)).map((span) => span.startTimeUnixNano);
    expect(times).toEqual([2n ** 63n - 1n, 2n ** 63n + 1n]);
  });

  test('sorts spans with equal ID and start time by their identity hash', () => {
    const spans = [createSpan({ content: 1 }), createSpan({ content: 2 }), createSpan({ content: 1, resource: 1 })];
    const identities = spans.map((span) =>
      toHex(
        computeSpanIdentity(
          { resourceBytes: resourceParts[span.resource] as Buffer, scopeBytes: Buffer.alloc(0) },
          encodeSpan(span),
        ),
      ),
    );
    const merged = listAcceptedSpans(mergeTraceSync([encodeSlice(spans)], traceIdA)).map(formatKey);
    expect(merged).toHaveLength(3);
    const sameResource = identities.slice(0, 2).toSorted();
    expect(merged.filter((key) => key.startsWith('|'))).toEqual(
      sameResource.map((identity) => getExpectedKey(spans[identities.indexOf(identity)] as TestSpan)),
    );
  });

  test('groups spans by resource and scope, and orders the groups by their first span', () => {
    const spans = [
      createSpan({ start: 1, resource: 2 }),
      createSpan({ start: 2, resource: 1 }),
      createSpan({ start: 3, resource: 2, scope: 1 }),
      createSpan({ start: 3, resource: 2, id: 1 }),
    ];
    const merged = mergeTraceSync([encodeSlice(spans)], traceIdA);
    expect(toHex(merged)).toBe(
      toHex(
        Buffer.concat([
          messageField(1, [
            resourceParts[2] as Buffer,
            messageField(2, [
              bytesField(2, encodeSpan(spans[0] as TestSpan)),
              bytesField(2, encodeSpan(spans[3] as TestSpan)),
            ]),
            messageField(2, [scopeParts[1] as Buffer, bytesField(2, encodeSpan(spans[2] as TestSpan))]),
          ]),
          messageField(1, [
            resourceParts[1] as Buffer,
            messageField(2, [bytesField(2, encodeSpan(spans[1] as TestSpan))]),
          ]),
        ]),
      ),
    );
  });
});

describe('span identity', () => {
  test('differs if bytes move between the resource, the scope and the span', () => {
    const [a, b] = [Buffer.from('a'), Buffer.from('b')];
    const none = Buffer.alloc(0);
    const identities = [
      computeSpanIdentity({ resourceBytes: a, scopeBytes: b }, none),
      computeSpanIdentity({ resourceBytes: Buffer.from('ab'), scopeBytes: none }, none),
      computeSpanIdentity({ resourceBytes: a, scopeBytes: none }, b),
      computeSpanIdentity({ resourceBytes: none, scopeBytes: none }, Buffer.from('ab')),
    ];
    expect(new Set(identities.map(toHex)).size).toBe(4);
  });

  test('keeps spans distinct if only the concatenation of their resource and scope is equal', () => {
    const sharedField = bytesField(3, 'u');
    const asResource = messageField(1, [sharedField, messageField(2, [bytesField(2, encodeSpanFields())])]);
    const asScope = messageField(1, [messageField(2, [sharedField, bytesField(2, encodeSpanFields())])]);
    expect(listAcceptedSpans(mergeTraceSync([asResource, asScope], traceIdA))).toHaveLength(2);
  });
});

describe('a span that is resent with its attributes in a different order', () => {
  const attribute = (field: number, key: string): Buffer => messageField(field, [bytesField(1, key)]);
  const encodeAttributes = (field: number, keys: string): Buffer =>
    Buffer.concat([...keys].map((key) => attribute(field, key)));
  /**
   * Encodes an export in which the resource, scope, span and event all have their attributes in the order of `keys`.
   */
  const createExport = (keys: string, ...spans: Uint8Array[]): Uint8Array =>
    messageField(1, [
      messageField(1, [encodeAttributes(1, keys)]),
      messageField(2, [
        messageField(1, [bytesField(1, 'lib'), encodeAttributes(3, keys)]),
        ...spans.map((fields) =>
          bytesField(
            2,
            Buffer.concat([fields, encodeAttributes(9, keys), messageField(11, [encodeAttributes(3, keys)])]),
          ),
        ),
      ]),
    ]);
  const [first, second] = [encodeSpanFields(encodeStartTime(1n)), encodeSpanFields(encodeStartTime(2n))];

  test('appears once, with the same result regardless of arrival order', () => {
    const [ab, ba] = [createExport('ab', first, second), createExport('ba', first, second)];
    expect(toHex(mergeTraceSync([ba, ab], traceIdA))).toBe(toHex(ab));
    expect(toHex(mergeTraceSync([ab, ba], traceIdA))).toBe(toHex(ab));
    expect(toHex(mergeTraceSync([mergeTraceSync([ba], traceIdA), ab], traceIdA))).toBe(toHex(ab));
  });

  test('is a different span if the attributes themselves differ', () => {
    const traces = ['ab', 'ba', 'aab', 'ac', 'a'].map((keys) => createExport(keys, first));
    expect(listAcceptedSpans(mergeTraceSync(traces, traceIdA))).toHaveLength(4);
  });
});

test('returns no bytes if no span belongs to the trace', () => {
  expect(mergeTraceSync([], traceIdA)).toHaveLength(0);
  expect(mergeTraceSync([encodeSpansAsExport(encodeSpanFields())], traceIdB)).toHaveLength(0);
});

test('reads a span that was stored under larger limits', () => {
  expect(
    decodeTrace(
      mergeTraceSync(
        [encodeSpansAsExport(encodeSpanFields(encodeSpanAttribute(encodeNestedAnyValue(60, 'list'))))],
        traceIdA,
      ),
    ),
  ).toHaveLength(1);
});

test('throws on a corrupt slice instead of returning a partial trace', () => {
  const good = encodeSpansAsExport(encodeSpanFields());
  expect(() => mergeTraceSync([good, good.subarray(0, 20)], traceIdA)).toThrow(WireError);
  expect(() => mergeTraceSync([encodeSpansAsExport(bytesField(2, 'no trace'))], traceIdA)).toThrow(
    'failed to decode a stored span',
  );
});

test('does not retain the source frames of copied spans', () => {
  const collection = new SpanCollection();
  const fields = new SpanFields();
  const span = Buffer.from(encodeSpanFields());
  for (let frame = 0; frame < 100; frame += 1) {
    const bytes = Buffer.concat([span, Buffer.alloc(100_000)]);
    fields.read(bytes, 0, span.length);
    collection.addCopy(
      { resourceBytes: bytes.subarray(100, 110), scopeBytes: bytes.subarray(110, 120) },
      bytes,
      fields,
    );
  }
  const scopes = collection.scopes.flatMap(({ resourceBytes, scopeBytes }) => [resourceBytes, scopeBytes]);
  const retainedBuffers = new Set([...collection.slices, ...scopes].map(({ buffer }) => buffer));
  expect([...retainedBuffers].reduce((sum, { byteLength }) => sum + byteLength, 0)).toBeLessThan(3 * 100 * span.length);
});

test('yields repeatedly while merging a trace of 20,000 spans', () => {
  const spans = Array.from({ length: 20_000 }, (_, index) =>
    encodeSpanFields(encodeStartTime(BigInt((index * 7919) % 20_000))),
  );
  const slices = Array.from({ length: 10 }, (_, part) =>
    encodeSpansAsExport(...spans.slice(part * 2_000, (part + 1) * 2_000)),
  );
  const job = mergeTrace(slices, traceIdA);
  let steps = 0;
  let step = job.next();
  for (; !step.done; step = job.next()) steps += 1;
  expect(steps).toBeGreaterThan(30);
  expect(decodeTrace(step.value).map((span) => span.startTimeUnixNano)).toEqual(spans.map((_, index) => BigInt(index)));
});

test('yields at least once per copy while merging 5,000 copies of one span', () => {
  const otherSpan = encodeSpansAsExport(encodeSpanFields(varintField(777, 1)));
  const slices = Array.from({ length: 50 }, () =>
    encodeSpansAsExport(...Array<Uint8Array>(100).fill(encodeSpanFields())),
  );
  const job = mergeTrace([...slices, otherSpan], traceIdA);
  let steps = 0;
  let step = job.next();
  for (; !step.done; step = job.next()) steps += 1;
  expect(steps).toBeGreaterThan(5_000);
  expect(listAcceptedSpans(step.value)).toHaveLength(2);
});
