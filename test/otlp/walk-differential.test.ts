/**
 * Differential test of the walker against protobufjs, on generated and on corrupted exports. Neither validates UTF-8.
 * The walker is deliberately stricter, and rejects three cases that protobufjs accepts:
 *
 * - a known field with the wrong wire type (protobuf treats it as unknown; the OpenTelemetry Collector also rejects it)
 * - a varint of more than 64 bits
 * - a tag or length of more than 32 bits
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { WireError } from '../../src/otlp/wire.ts';
import { bytesField } from '../support/protobuf-writer.ts';
import { listAcceptedSpans, toHex, walkTestExport } from './bytes.ts';
import { encodeReference, exportArbitrary, canReferenceDecode, decodeReference } from './reference.ts';

interface ReferenceSpan {
  readonly traceId: string;
  readonly spanId: string;
  readonly startTimeUnixNano?: string;
  readonly endTimeUnixNano?: string;
}
interface ReferenceTraces {
  readonly resourceSpans?: readonly {
    readonly scopeSpans?: readonly { readonly spans?: readonly ReferenceSpan[] }[];
  }[];
}

const exportBytes = exportArbitrary.map((traces) => encodeReference('TracesData', traces));
const runs = { numRuns: 300 };

test('finds every generated span, with its IDs and times', async () => {
  await fc.assert(
    fc.property(exportBytes, (request) => {
      const { spanCount, rejected, spans } = walkTestExport(request);
      const traces = decodeReference('TracesData', request) as ReferenceTraces;
      const expected = (traces.resourceSpans ?? []).flatMap(({ scopeSpans }) =>
        (scopeSpans ?? []).flatMap((scope) => scope.spans ?? []),
      );
      expect(rejected.count).toBe(0);
      expect(
        Array.from({ length: spanCount }, (_, row) => ({
          traceId: readBase64(request, spans.traceIdOffset[row], 16),
          spanId: readBase64(request, spans.spanIdOffset[row], 8),
          start: formatUint64(spans.startTimeHigh[row], spans.startTimeLow[row]),
          end: formatUint64(spans.endTimeHigh[row], spans.endTimeLow[row]),
        })),
      ).toEqual(
        expected.map((span) => ({
          traceId: span.traceId,
          spanId: span.spanId,
          start: span.startTimeUnixNano ?? '0',
          end: span.endTimeUnixNano ?? '0',
        })),
      );
    }),
    runs,
  );
});

test('returns resource, scope and span bytes that reassemble into the request', async () => {
  await fc.assert(
    fc.property(exportBytes, (request) => {
      const rebuilt = listAcceptedSpans(request).map(({ resource, scope, span }) => {
        const scopeBytes = Buffer.concat([unhex(scope), bytesField(2, unhex(span))]);
        return decodeReference(
          'TracesData',
          bytesField(1, Buffer.concat([unhex(resource), bytesField(2, scopeBytes)])),
        );
      });
      expect(rebuilt).toEqual(splitBySpan(decodeReference('TracesData', request)));
    }),
    runs,
  );
});

describe('corrupted requests', () => {
  const mutation = fc.oneof(
    fc.record({ kind: fc.constant('flip' as const), position: fc.nat(), bit: fc.nat(7) }),
    fc.record({ kind: fc.constant('set' as const), position: fc.nat(), byte: fc.nat(255) }),
    fc.record({ kind: fc.constant('cut' as const), position: fc.nat() }),
    fc.record({ kind: fc.constant('insert' as const), position: fc.nat(), byte: fc.nat(255) }),
    fc.record({ kind: fc.constant('remove' as const), position: fc.nat() }),
  );
  type Mutation = typeof mutation extends fc.Arbitrary<infer Value> ? Value : never;

  function mutate(bytes: Uint8Array, change: Mutation): Uint8Array {
    if (bytes.length === 0) return bytes;
    const offset = change.position % bytes.length;
    const byte = bytes[offset] ?? 0;
    const replacements: Record<Mutation['kind'], () => number[]> = {
      flip: () => [byte ^ (1 << ('bit' in change ? change.bit : 0))],
      set: () => ['byte' in change ? change.byte : 0],
      cut: () => [],
      insert: () => [byte, 'byte' in change ? change.byte : 0],
      remove: () => [],
    };
    const after = change.kind === 'cut' ? bytes.subarray(bytes.length) : bytes.subarray(offset + 1);
    return Buffer.concat([bytes.subarray(0, offset), Buffer.from(replacements[change.kind]()), after]);
  }

  const stricterErrors = /unexpected wire type|exceeds 64 bits|exceeds 32 bits/;

  test('agrees with protobufjs on which requests are malformed', async () => {
    const seen = { accepted: 0, rejected: 0, stricter: 0 };
    await fc.assert(
      fc.property(exportBytes, fc.array(mutation, { minLength: 1, maxLength: 3 }), (request, mutations) => {
        const corrupted = mutations.reduce(mutate, request);
        const rejection = getRejection(corrupted);
        const isAcceptedByReference = canReferenceDecode('TracesData', corrupted);
        if (rejection === null) seen.accepted += 1;
        else if (stricterErrors.test(rejection)) seen.stricter += 1;
        else seen.rejected += 1;
        if (rejection === null) expect(isAcceptedByReference, toHex(corrupted)).toBe(true);
        else if (!stricterErrors.test(rejection))
          expect(isAcceptedByReference, `${rejection}: ${toHex(corrupted)}`).toBe(false);
      }),
      { numRuns: 2_000 },
    );
    expect(Math.min(seen.accepted, seen.rejected, seen.stricter), JSON.stringify(seen)).toBeGreaterThan(50);
  });

  test('either accepts arbitrary bytes or rejects them with a WireError', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        getRejection(bytes);
      }),
      { numRuns: 2_000 },
    );
  });
});

/** Returns the message with which the walker rejects the request, or null. Any error but a WireError fails the test. */
function getRejection(request: Uint8Array): string | null {
  try {
    walkTestExport(request);
    return null;
  } catch (error) {
    if (error instanceof WireError) return error.message;
    throw error;
  }
}

/** Splits a request into requests of one span each, in order. */
function splitBySpan(traces: Record<string, unknown>): Record<string, unknown>[] {
  type Nested = Record<string, unknown> & { scopeSpans?: Nested[]; spans?: unknown[] };
  return ((traces['resourceSpans'] ?? []) as Nested[]).flatMap((resource) =>
    (resource.scopeSpans ?? []).flatMap((scope) =>
      (scope.spans ?? []).map((span) => ({
        resourceSpans: [{ ...resource, scopeSpans: [{ ...scope, spans: [span] }] }],
      })),
    ),
  );
}

const unhex = (text: string): Uint8Array => Buffer.from(text, 'hex');

function readBase64(request: Uint8Array, offset: number | undefined, length: number): string {
  return Buffer.from(request.subarray(offset, (offset ?? 0) + length)).toString('base64');
}

function formatUint64(high = 0, low = 0): string {
  return String((BigInt(high) << 32n) + BigInt(low));
}
