/**
 * A block summary must be the same wherever it is computed, and must have no false negatives. The tests read the spans
 * back from the frames as JSON, which shares no code with the summarizer.
 */
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import {
  type BlockSummary,
  type SeriesLabels,
  getSeriesLabels,
  getStepLimitNs,
  highCardinalityFlag,
  nearRangeMs,
  type SummaryFormat,
  type TimeRange,
} from '../../../src/store/blocks/block-summary.ts';
import type { BlockScope } from '../../../src/store/blocks/scope-table.ts';
import { computeFilterHash, hashServiceName, Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { getFilterShard, filterShardCount, ValueFilter } from '../../../src/store/blocks/value-filter.ts';
import {
  encodeCanonicalBool,
  encodeCanonicalDouble,
  encodeCanonicalInteger,
  encodeCanonicalKeyValue,
  encodeCanonicalString,
  valueTypes,
} from '../../../src/store/blocks/canonical-value.ts';
import { VarintReader } from '../../../src/store/varint.ts';
import { generateExport } from '../../fuzz/generate-export.ts';
import { encodeSpansAsExport, encodeSpanFields } from '../../otlp/bytes.ts';
import {
  type AnyValue,
  listSpanAttributes,
  getSpanDurationNs,
  getSpanService,
  type NaiveSpan,
  parseNaiveSpans,
} from '../../query/naive-search.ts';
import { isDeep } from '../../support/depth.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { bytesField, doubleField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';

const blockTimeMs = 1_750_000_000_000;
const nsPerMs = 1_000_000n;

interface FramedSpan {
  readonly frame: number;
  readonly span: NaiveSpan;
}

/** Records the spans of each frame that it summarizes. */
class RecordingSummarizer extends Summarizer {
  readonly spans: FramedSpan[] = [];
  #frame = 0;

  override add(raw: Uint8Array, end: number, scopes: readonly BlockScope[]): void {
    super.add(raw, end, scopes);
    const reader = new VarintReader(raw);
    while (reader.offset < end) {
      const { resourceBytes, scopeBytes } = scopes[reader.readVarint()] as BlockScope;
      const stored = bytesField(2, reader.readBytes(reader.readVarint()));
      const traces = messageField(1, [Buffer.from(resourceBytes), messageField(2, [Buffer.from(scopeBytes), stored])]);
      this.spans.push(...parseNaiveSpans(tracesToJson(traces)).map((span) => ({ frame: this.#frame, span })));
    }
    this.#frame += 1;
  }
}

const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 4_096 });
const summarizer = new Summarizer();

/** Builds a block, and checks that its stored summary equals the one computed from its spans. */
function buildSummary(
  requests: readonly Uint8Array[],
  format: SummaryFormat,
): { summary: BlockSummary; spans: readonly FramedSpan[] } {
  for (const request of requests) {
    const walked = walkExportSync(request, limits);
    expect(builder.add(request, walked)).toBe(walked.spanCount);
  }
  const { payload } = builder.seal(1, blockTimeMs, format);
  expect(builder.tryReset()).toBe(true);
  const reader = new BlockReader(payload, realCodec);
  const recorder = new RecordingSummarizer();
  const expected = reader.summarize(recorder, blockTimeMs, format);
  expect(reader.hasSummary).toBe(reader.frameCount > 1);
  // A summarizer that has processed other blocks must produce the same result.
  const recomputed = reader.summarize(summarizer, blockTimeMs, format);
  for (const candidate of [reader.storedSummary ?? recomputed, recomputed]) {
    expect(candidate.format).toBe(format);
    expect(Buffer.compare(candidate.table, expected.table)).toBe(0);
    expect(candidate.filter.salt).toBe(expected.filter.salt);
    expect(Buffer.compare(candidate.filter.bytes, expected.filter.bytes)).toBe(0);
    expect(candidate.columns).toEqual(expected.columns);
  }
  return { summary: expected, spans: recorder.spans };
}

interface DecodedColumns {
  /** The range of the start times that are close to the block's time. `far` is the range of all others. */
  readonly near: TimeRange;
  readonly far: TimeRange;
  readonly labels: readonly (SeriesLabels | null)[];
  /** Per series: an upper bound of its durations, which `getStepLimitNs` decodes. */
  readonly longest: Uint8Array;
  /** Per series: a bit mask of the frames that contain its spans. */
  readonly frames: Uint8Array;
  readonly spans: Uint32Array;
  readonly names: readonly string[];
  readonly nameFlags: Uint8Array;
  readonly hasMoreNames: boolean;
}

const decodedCache = new WeakMap<BlockSummary, DecodedColumns>();

function getDecodedColumns(summary: BlockSummary): DecodedColumns {
  const cached = decodedCache.get(summary) ?? decodeColumns(summary);
  decodedCache.set(summary, cached);
  return cached;
}

/** Decodes all strings, and drops the catch-all series, which is series 0, if it has no spans. */
function decodeColumns({ columns, spanCounts }: BlockSummary): DecodedColumns {
  const { frames, longest, names } = columns;
  const first = frames[0] === 0 ? 1 : 0;
  return {
    ...columns,
    labels: Array.from(frames, (_, series) => getSeriesLabels(columns, series)).slice(first),
    longest: longest.slice(first),
    frames: frames.slice(first),
    spans: spanCounts.slice(first),
    names: Array.from(names.ends, (_, name) => names.stringAt(name)),
  };
}

/** Whether the series can contain spans of any operation. */
const isOverflowSeries = ({ operation, isTruncated }: SeriesLabels): boolean => isTruncated && operation === '';

/** Returns the series whose labels match the span. */
function findMatchingSeries({ labels }: DecodedColumns, span: NaiveSpan): number[] {
  const kind = span.kind ?? 0;
  const status = span.status?.code ?? 0;
  const service = getSpanService(span);
  const name = Buffer.from(span.name ?? '');
  return labels.flatMap((row, series) => {
    const matches =
      row === null ||
      (row.service === service &&
        (isOverflowSeries(row) ||
          (row.operation === name.subarray(0, 128).toString() && row.isTruncated === name.length > 128)) &&
        row.kind === (kind < 0 || kind > 7 ? 7 : kind) &&
        row.status === (status < 0 || status > 3 ? 3 : status) &&
        row.isRoot === /^0*$/.test(span.parentSpanId ?? ''));
    return matches ? [series] : [];
  });
}

/** Returns the type and canonical encoding of each scalar in an attribute value. */
function flattenValues(value: AnyValue): { type: number; encoded: Uint8Array | null }[] {
  if (value.stringValue !== undefined)
    return [{ type: valueTypes.text, encoded: encodeCanonicalString(Buffer.from(value.stringValue)) }];
  if (value.boolValue !== undefined) return [{ type: valueTypes.bool, encoded: encodeCanonicalBool(value.boolValue) }];
  if (value.intValue !== undefined)
    return [{ type: valueTypes.integer, encoded: encodeCanonicalInteger(BigInt(value.intValue)) }];
  if (value.doubleValue !== undefined)
    return [{ type: valueTypes.double, encoded: encodeCanonicalDouble(Number(value.doubleValue)) }];
  const elements = (value.arrayValue?.values ?? []).flatMap(flattenValues);
  return elements.length > 0 ? elements : [{ type: valueTypes.other, encoded: null }];
}

/** Whether the Bloom filter may contain the attribute for a service hash. A hash of 0 means any service. */
function mayContain({ filter: { salt, bytes } }: BlockSummary, message: Uint8Array, service: number): boolean {
  const hash = computeFilterHash(message);
  const shardBytes = bytes.length / filterShardCount;
  return new ValueFilter(bytes, shardBytes, salt).mayContain(getFilterShard(hash) * shardBytes, hash, service);
}

/** Whether the string came from invalid UTF-8, so that its original bytes are lost. */
const isUndecodable = (text: string): boolean => text.includes('\ufffd');

/** Lists the properties of a span that the summary of its block wrongly rules out. */
function findFalseNegatives(summary: BlockSummary, { frame, span }: FramedSpan): string[] {
  const columns = getDecodedColumns(summary);
  const startMs = Number(BigInt(span.startTimeUnixNano ?? 0) / nsPerMs);
  const durationNs = Number(getSpanDurationNs(span));
  const isNear = startMs >= blockTimeMs - nearRangeMs.before && startMs <= blockTimeMs + nearRangeMs.after;
  const { min, max } = isNear ? columns.near : columns.far;
  const names = [span.name ?? '', getSpanService(span)];
  const hasSeries = findMatchingSeries(columns, span).some((series) => {
    const isInFrame = (((columns.frames[series] as number) >>> (frame % 8)) & 1) === 1;
    return isInFrame && getStepLimitNs(columns.longest[series] as number) >= durationNs;
  });
  return [
    ...(startMs < min || startMs > max ? [`its start ${startMs}`] : []),
    ...(hasSeries || names.some(isUndecodable) ? [] : [`its labels or duration: ${JSON.stringify(span)}`]),
    ...findAttributeFalseNegatives(summary, span),
  ];
}

function findAttributeFalseNegatives(summary: BlockSummary, span: NaiveSpan): string[] {
  const { names, nameFlags, hasMoreNames } = getDecodedColumns(summary);
  const service = getSpanService(span);
  return listSpanAttributes(span).flatMap(({ key = '', value = {} }) => {
    if (isUndecodable(key)) return [];
    const name = names.indexOf(key);
    if (name < 0 && !hasMoreNames) return [`attribute name ${key}`];
    const flags = name < 0 ? null : (nameFlags[name] as number);
    const isByService = flags !== null && (flags & highCardinalityFlag) === 0 && !isUndecodable(service);
    return flattenValues(value).flatMap(({ type, encoded }) => {
      if (flags !== null && (flags & type) === 0) return [`type ${type} of ${key}`];
      if (encoded === null || isUndecodable(value.stringValue ?? JSON.stringify(value))) return [];
      const message = encodeCanonicalKeyValue(Buffer.from(key), encoded);
      const services = isByService ? [0, hashServiceName(Buffer.from(service))] : [0];
      return services.every((serviceHash) => mayContain(summary, message, serviceHash))
        ? []
        : [`${key} = ${JSON.stringify(value)}`];
    });
  });
}

/** Checks that the summaries of the exports have no false negatives in either format, and returns that of format 1. */
function expectComplete(requests: readonly Uint8Array[]): BlockSummary {
  const { summary, spans } = buildSummary(requests, 1);
  expectNoFalseNegatives(summary, spans);
  const { summary: withRollups } = buildSummary(requests, 2);
  expect(Buffer.compare(withRollups.filter.bytes, summary.filter.bytes)).toBe(0);
  // Both formats must look the same to a search, unless the block has too many series.
  const hasOverflow = getDecodedColumns(withRollups).labels.some((row) => row === null || isOverflowSeries(row));
  if (hasOverflow) expectNoFalseNegatives(withRollups, spans);
  else expect(getSearchColumns(withRollups)).toEqual(getSearchColumns(summary));
  return summary;
}

function expectNoFalseNegatives(summary: BlockSummary, spans: readonly FramedSpan[]): void {
  for (const span of spans) expect(findFalseNegatives(summary, span)).toEqual([]);
  expect(getDecodedColumns(summary).spans.reduce((sum, count) => sum + count, 0)).toBe(spans.length);
}

/** Returns the columns that searches use. */
function getSearchColumns(summary: BlockSummary): object {
  const { near, far, labels, longest, frames, spans, names, nameFlags, hasMoreNames } = getDecodedColumns(summary);
  return { near, far, labels, longest, frames, spans, names, nameFlags, hasMoreNames };
}

/** Summarizes and checks a block of these spans, all timestamped with the block time. */
function summarizeSpans(spans: readonly Uint8Array[]): BlockSummary {
  const start = fixed64Field(7, BigInt(blockTimeMs) * nsPerMs);
  const end = fixed64Field(8, BigInt(blockTimeMs) * nsPerMs);
  return expectComplete([encodeSpansAsExport(...spans.map((span) => encodeSpanFields(start, end, span)))]);
}

const generate = (count: number, make: (number: number) => Uint8Array): Uint8Array[] =>
  Array.from({ length: count }, (_, number) => make(number));

describe('random blocks', () => {
  test('typical spans have no false negatives and few false positives', () => {
    const workload = new OtlpWorkload({ seed: 3, batches: 4, spansPerBatch: 512, startMs: blockTimeMs });
    for (const exports of [[0], [1, 2, 3]]) {
      const summary = expectComplete(exports.map((number) => workload.body(number)));
      const { labels, names, hasMoreNames } = getDecodedColumns(summary);
      expect(labels).not.toContain(null);
      expect(hasMoreNames).toBe(false);
      expect(new Set(names).size).toBe(names.length);
      const absent = Array.from({ length: 1_000 }, (_, id) =>
        encodeCanonicalKeyValue(Buffer.from('user.id'), encodeCanonicalString(Buffer.from(`nobody-${id}`))),
      );
      expect(absent.filter((message) => mayContain(summary, message, 0)).length).toBeLessThan(60);
    }
  });

  test('unusual encodings have no false negatives', () => {
    const random = new SeededRandom(11);
    for (let block = 0; block < (isDeep ? 2_000 : 40); block += 1) {
      const requests: Uint8Array[] = [];
      let spans = 0;
      while (spans < 60) {
        const request = Uint8Array.from(generateExport(random));
        try {
          const { spanCount } = walkExportSync(request, limits);
          if (spanCount > 0) requests.push(request);
          spans += spanCount;
        } catch (error) {
          if (!(error instanceof WireError)) throw error;
        }
      }
      expectComplete(requests);
    }
  });
});

describe('edge cases', () => {
  test('operations beyond the limit go to the catch-all series', () => {
    const { labels } = getDecodedColumns(
      summarizeSpans(generate(1_100, (number) => bytesField(5, `operation ${number}`))),
    );
    expect(labels).toHaveLength(1_025);
    expect(labels).toContain(null);
  });

  test('flags attribute names beyond the limit', () => {
    const { names, hasMoreNames } = getDecodedColumns(
      summarizeSpans(generate(1_100, (number) => encodeAttribute(9, `name ${number}`, 'a'))),
    );
    expect([names.length, hasMoreNames]).toEqual([1_024, true]);
  });

  test('lists empty attribute names, and flags oversized ones', () => {
    const lengths = [0, 127, 128, 129, 500];
    const long = (length: number): string => 'long'.repeat(length).slice(0, length);
    const columns = getDecodedColumns(
      summarizeSpans(
        lengths.flatMap((length) => [bytesField(5, long(length)), encodeAttribute(9, long(length), 'value')]),
      ),
    );
    expect(columns.names.map(({ length }) => length).toSorted((a, b) => a - b)).toEqual([0, 127, 128]);
    expect(columns.hasMoreNames).toBe(true);
  });

  test('an oversized service name goes to the catch-all series', () => {
    const span = bytesField(2, encodeSpanFields());
    const resource = messageField(1, [encodeAttribute(1, 'service.name', 's'.repeat(129))]);
    const columns = getDecodedColumns(expectComplete([messageField(1, [resource, messageField(2, [span])])]));
    expect(columns.labels).toEqual([null]);
  });

  test('handles unknown span kinds and status codes', () => {
    const codes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 127, 128, 0xffff_ffff];
    summarizeSpans(codes.flatMap((code) => [varintField(6, code), messageField(15, [varintField(3, code)])]));
  });

  test('splits start times across the whole 64-bit range into near and far ranges', () => {
    const encodeSpanAt = (ns: bigint, end = ns): Uint8Array =>
      encodeSpanFields(fixed64Field(7, ns), fixed64Field(8, end));
    const now = BigInt(blockTimeMs) * nsPerMs;
    const near = [now - 600_000n * nsPerMs, now + 999_999n, now + 60_000n * nsPerMs + 999_999n];
    const far = [0n, now - 600_000n * nsPerMs - 1n, now + 60_001n * nsPerMs, 2n ** 64n - 6n];
    const { columns } = expectComplete([
      encodeSpansAsExport(...[...near, ...far].map((ns) => encodeSpanAt(ns, ns + 5n)), encodeSpanAt(now, now - 1n)),
    ]);
    const range = (times: readonly bigint[]): object => ({
      min: Number((times[0] as bigint) / nsPerMs),
      max: Number((times.at(-1) as bigint) / nsPerMs),
    });
    expect([columns.near, columns.far]).toEqual([range(near), range(far)]);
  });

  test('distinguishes long attributes with a common prefix and suffix', () => {
    const text = (middle: string): string => `${'begin'.repeat(20)}${middle}${'end'.repeat(20)}`;
    const { names } = summarizeSpans([
      ...generate(10, (number) => encodeAttribute(9, text(`${number}`).slice(0, 125), text(''))),
      ...generate(10, (number) => encodeAttribute(9, 'key', text(`${number}`))),
      encodeAttribute(9, 'huge', 'x'.repeat(20_000)),
    ]).columns;
    expect(names).toHaveLength(12);
  });

  test('all double values of a key count as one value', () => {
    const double = (key: string, value: number): Uint8Array =>
      messageField(9, [bytesField(1, key), messageField(2, [doubleField(4, value)])]);
    const summary = summarizeSpans(generate(200, (number) => double(`k${number % 2}`, number / 7)));
    expect([...summary.columns.nameFlags]).toEqual([valueTypes.double, valueTypes.double]);
  });
});
