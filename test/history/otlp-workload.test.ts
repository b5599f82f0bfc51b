/** Tests the generator of synthetic OTLP exports that tests and benchmarks send. */
import { constants, zstdCompressSync } from 'node:zlib';
import { beforeAll, describe, expect, it } from 'vitest';
import { OtlpWorkload, createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';

/** A field of a protobuf message, decoded independently of the writer under test. */
interface Field {
  readonly number: number;
  readonly value: Buffer | bigint;
}
function parseFields(message: Buffer): Field[] {
  const fields: Field[] = [];
  let offset = 0;
  const readVarint = (): bigint => {
    for (let value = 0n, shift = 0n; ; shift += 7n) {
      const byte = message.readUInt8(offset);
      offset += 1;
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return value;
    }
  };
  const readBytes = (length: number): Buffer => {
    if (offset + length > message.length) throw new Error('a field is cut off');
    offset += length;
    return message.subarray(offset - length, offset);
  };
  while (offset < message.length) {
    const tag = Number(readVarint());
    const type = tag % 8;
    if (type !== 0 && type !== 1 && type !== 2 && type !== 5) throw new Error(`wire type ${type}`);
    const value = type === 0 ? readVarint() : readBytes(type === 1 ? 8 : type === 5 ? 4 : Number(readVarint()));
    fields.push({ number: Math.floor(tag / 8), value });
  }
  return fields;
}
const getChildren = (message: Buffer, number: number): Buffer[] =>
  parseFields(message).flatMap((field) =>
    field.number === number && Buffer.isBuffer(field.value) ? [field.value] : [],
  );

interface Span {
  readonly traceId: string;
  readonly id: string;
  readonly parent: string | undefined;
  readonly startNs: bigint;
  readonly endNs: bigint;
  readonly attributes: number;
  readonly service: string;
}
/** The field numbers are those of `ExportTraceServiceRequest` in the OTLP protobuf schema. */
function parseSpans(body: Buffer): Span[] {
  return getChildren(body, 1).flatMap((resourceSpans) => {
    const resource = getChildren(resourceSpans, 1).at(0) ?? Buffer.alloc(0);
    const name = getChildren(resource, 1).find((pair) => pair.includes('service.name'));
    const service =
      getChildren(getChildren(name ?? Buffer.alloc(0), 2).at(0) ?? Buffer.alloc(0), 1)
        .at(0)
        ?.toString() ?? '';
    const spans = getChildren(resourceSpans, 2).flatMap((scopeSpans) => getChildren(scopeSpans, 2));
    return spans.map((span) => {
      const readHex = (number: number): string | undefined => getChildren(span, number).at(0)?.toString('hex');
      const readTime = (number: number): bigint => getChildren(span, number).at(0)?.readBigUInt64LE() ?? 0n;
      return {
        traceId: readHex(1) ?? '',
        id: readHex(2) ?? '',
        parent: readHex(4),
        startNs: readTime(7),
        endNs: readTime(8),
        attributes: getChildren(span, 9).length,
        service,
      };
    });
  });
}

describe('OTLP workload', () => {
  const options = { seed: 7, batches: 24, spansPerBatch: 512, startMs: 1_750_000_000_000 };
  let workload: OtlpWorkload;
  let spans: Span[];
  beforeAll(() => {
    workload = new OtlpWorkload(options);
    spans = Array.from({ length: options.batches }, (_, batch) => parseSpans(workload.body(batch))).flat();
  });

  it('generates batches of 512 well-formed spans from 10 services, each about 283 bytes with 7 to 12 attributes', () => {
    expect(spans).toHaveLength(24 * 512);
    expect(new Set(spans.map((span) => span.id)).size).toBe(24 * 512);
    expect(Math.min(...spans.map((span) => span.attributes))).toBe(7);
    expect(Math.max(...spans.map((span) => span.attributes))).toBe(12);
    expect(new Set(spans.map((span) => span.service)).size).toBe(10);
    expect(spans.every((span) => span.endNs > span.startNs)).toBe(true);
    expect(workload.averageBytes / 512).toBeGreaterThan(270);
    expect(workload.averageBytes / 512).toBeLessThan(296);
  });

  it('generates complete traces of 5 to 50 spans, spread over several batches', () => {
    const traces = Map.groupBy(spans, (span) => span.traceId);
    const sizes = [...traces.values()].map((trace) => trace.length);
    expect(Math.min(...sizes)).toBeGreaterThanOrEqual(5);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(50);
    for (const trace of traces.values()) {
      const ids = new Set(trace.map((span) => span.id));
      expect(trace.filter((span) => span.parent === undefined)).toHaveLength(1);
      expect(trace.every((span) => span.parent === undefined || ids.has(span.parent))).toBe(true);
    }
    const perBatch = Array.from(
      { length: 12 },
      (_, batch) => new Set(parseSpans(workload.body(batch)).map((span) => span.traceId)).size,
    );
    const average = perBatch.reduce((sum, n) => sum + n, 0) / perBatch.length;
    expect(average).toBeGreaterThan(70);
    expect(average).toBeLessThan(150);
  });

  it('compresses by a factor of 4 to 5.5, like real spans', () => {
    const level = { params: { [constants.ZSTD_c_compressionLevel]: 1 } };
    const body = workload.body(5);
    const ratio = body.length / zstdCompressSync(body, level).length;
    expect(ratio).toBeGreaterThan(4);
    expect(ratio).toBeLessThan(5.5);
  });

  it('generates the same bytes from the same seed', () => {
    const secondWorkload = new OtlpWorkload(options);
    expect(secondWorkload.body(3).equals(workload.body(3))).toBe(true);
    expect(secondWorkload.body(77).equals(workload.body(77))).toBe(true);
  });

  it('repeats its 24 batches in later rounds, with new IDs and later timestamps', () => {
    const first = parseSpans(workload.body(2));
    const later = parseSpans(workload.body(2 + 24 * 3));
    const ids = new Set(spans.map((span) => span.id));
    const traceIds = new Set(spans.map((span) => span.traceId));
    expect(later).toHaveLength(512);
    later.forEach((span, n) => {
      const original = first[n];
      expect(ids.has(span.id) || traceIds.has(span.traceId)).toBe(false);
      expect(span.parent === undefined).toBe(original?.parent === undefined);
      expect(span.startNs - (original?.startNs ?? 0n)).toBe(BigInt(Math.round(((24 * 512) / 20) * 3)) * 1_000_000n);
      expect(workload.ids(2 + 24 * 3, 0).traceId).not.toBe(workload.ids(2, 0).traceId);
    });
    // No ID from the first round remains anywhere in the body, including parent IDs and links.
    const body = workload.body(2 + 24 * 3);
    expect(first.some((span) => body.includes(Buffer.from(span.traceId, 'hex')))).toBe(false);
    expect(first.some((span) => body.includes(Buffer.from(span.id, 'hex')))).toBe(false);
  });

  it('reports the trace ID and span ID of each span in an export', () => {
    const traceIdBySpanId = new Map(parseSpans(workload.body(2 + 24)).map((span) => [span.id, span.traceId]));
    for (const n of [0, 100, 511]) {
      const { traceId, spanId } = workload.ids(2 + 24, n);
      expect(traceIdBySpanId.get(spanId.toString('hex'))).toBe(traceId);
    }
  });
});

describe('small exports', () => {
  it('generates spans with unique IDs for a new or an existing trace', () => {
    const random = new SeededRandom(1);
    const first = createSmallExport(random, { spans: 3 });
    const second = createSmallExport(random, { spans: 2, traceId: first.traceId });
    expect(parseSpans(first.body).map((span) => span.id)).toEqual(first.spanIds);
    expect(parseSpans(second.body).every((span) => span.traceId === first.traceId)).toBe(true);
    expect(new Set([...first.spanIds, ...second.spanIds]).size).toBe(5);
  });
});
