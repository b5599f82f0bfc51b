/**
 * The summary of a block: the same from every maker, and never a "no" for a span that the block has. The spans are read back
 * from the frames as JSON, which has nothing in common with how a summary is made.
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
import type { Scope } from '../../../src/store/blocks/scope-table.ts';
import { computeFilterHash, hashServiceName, Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { getFilterShard, filterShards, ValueFilter } from '../../../src/store/blocks/value-filter.ts';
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
import { exportOf, spanFields } from '../../otlp/bytes.ts';
import {
  type AnyValue,
  naiveAttributes,
  naiveDuration,
  naiveService,
  type NaiveSpan,
  naiveSpans,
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

/** Notes the spans of each frame that it summarises. */
class NotingSummariser extends Summarizer {
  readonly spans: FramedSpan[] = [];
  #frame = 0;

  override add(raw: Uint8Array, end: number, scopes: readonly Scope[]): void {
    super.add(raw, end, scopes);
    const reader = new VarintReader(raw);
    while (reader.offset < end) {
      const { resourceBytes, scopeBytes } = scopes[reader.next()] as Scope;
      const stored = bytesField(2, reader.take(reader.next()));
      const traces = messageField(1, [Buffer.from(resourceBytes), messageField(2, [Buffer.from(scopeBytes), stored])]);
      this.spans.push(...naiveSpans(tracesToJson(traces)).map((span) => ({ frame: this.#frame, span })));
    }
    this.#frame += 1;
  }
}

const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 4_096 });
const summariser = new Summarizer();

/** Builds a block, and checks that the summary in it is the one that its spans give. */
function summaryOf(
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
  const noting = new NotingSummariser();
  const made = reader.summarize(noting, blockTimeMs, format);
  expect(reader.hasSummary).toBe(reader.frameCount > 1);
  // One that served other blocks before gives the same.
  const again = reader.summarize(summariser, blockTimeMs, format);
  for (const other of [reader.storedSummary ?? again, again]) {
    expect(other.format).toBe(format);
    expect(Buffer.compare(other.table, made.table)).toBe(0);
    expect(other.filter.salt).toBe(made.filter.salt);
    expect(Buffer.compare(other.filter.bytes, made.filter.bytes)).toBe(0);
    expect(other.columns).toEqual(made.columns);
  }
  return { summary: made, spans: noting.spans };
}

interface ReadableColumns {
  readonly near: TimeRange;
  readonly far: TimeRange;
  readonly labels: readonly (SeriesLabels | null)[];
  readonly longest: Uint8Array;
  readonly frames: Uint8Array;
  readonly spans: Uint32Array;
  readonly names: readonly string[];
  readonly nameFlags: Uint8Array;
  readonly hasMoreNames: boolean;
}

const decoded = new WeakMap<BlockSummary, ReadableColumns>();

function readable(summary: BlockSummary): ReadableColumns {
  const known = decoded.get(summary) ?? readableColumns(summary);
  decoded.set(summary, known);
  return known;
}

/** The columns of the series that are there, with all texts decoded. */
function readableColumns({ columns, spanCounts }: BlockSummary): ReadableColumns {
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

/** Spans of any operation. */
const isOthers = ({ operation, isTruncated }: SeriesLabels): boolean => isTruncated && operation === '';

/** The rows whose labels fit the span. */
function seriesOf({ labels }: ReadableColumns, span: NaiveSpan): number[] {
  const kind = span.kind ?? 0;
  const status = span.status?.code ?? 0;
  const service = naiveService(span);
  const name = Buffer.from(span.name ?? '');
  return labels.flatMap((row, series) => {
    const fits =
      row === null ||
      (row.service === service &&
        (isOthers(row) ||
          (row.operation === name.subarray(0, 128).toString() && row.isTruncated === name.length > 128)) &&
        row.kind === (kind < 0 || kind > 7 ? 7 : kind) &&
        row.status === (status < 0 || status > 3 ? 3 : status) &&
        row.isRoot === /^0*$/.test(span.parentSpanId ?? ''));
    return fits ? [series] : [];
  });
}

/** The single values of an attribute: their types, and their canonical encoding. */
function valuesIn(value: AnyValue): { type: number; encoded: Uint8Array | null }[] {
  if (value.stringValue !== undefined)
    return [{ type: valueTypes.text, encoded: encodeCanonicalString(Buffer.from(value.stringValue)) }];
  if (value.boolValue !== undefined) return [{ type: valueTypes.bool, encoded: encodeCanonicalBool(value.boolValue) }];
  if (value.intValue !== undefined)
    return [{ type: valueTypes.integer, encoded: encodeCanonicalInteger(BigInt(value.intValue)) }];
  if (value.doubleValue !== undefined)
    return [{ type: valueTypes.double, encoded: encodeCanonicalDouble(Number(value.doubleValue)) }];
  const elements = (value.arrayValue?.values ?? []).flatMap(valuesIn);
  return elements.length > 0 ? elements : [{ type: valueTypes.other, encoded: null }];
}

/** Whether the filter may have the attribute, with this service or, for 0, with any. */
function mayHave({ filter: { salt, bytes } }: BlockSummary, message: Uint8Array, service: number): boolean {
  const hash = computeFilterHash(message);
  const shardBytes = bytes.length / filterShards;
  return new ValueFilter(bytes, shardBytes, salt).mayContain(getFilterShard(hash) * shardBytes, hash, service);
}

/** What the bytes were cannot be told from the text any more. */
const isUndecodable = (text: string): boolean => text.includes('\ufffd');

/** What the summary denies of a span of its block. Must be nothing. */
function denied(summary: BlockSummary, { frame, span }: FramedSpan): string[] {
  const columns = readable(summary);
  const ms = Number(BigInt(span.startTimeUnixNano ?? 0) / nsPerMs);
  const duration = Number(naiveDuration(span));
  const isNear = ms >= blockTimeMs - nearRangeMs.before && ms <= blockTimeMs + nearRangeMs.after;
  const { min, max } = isNear ? columns.near : columns.far;
  const names = [span.name ?? '', naiveService(span)];
  const hasSeries = seriesOf(columns, span).some((series) => {
    const isInFrame = (((columns.frames[series] as number) >>> (frame % 8)) & 1) === 1;
    return isInFrame && getStepLimitNs(columns.longest[series] as number) >= duration;
  });
  return [
    ...(ms < min || ms > max ? [`its start ${ms}`] : []),
    ...(hasSeries || names.some(isUndecodable) ? [] : [`its labels or duration: ${JSON.stringify(span)}`]),
    ...deniedAttributes(summary, span),
  ];
}

function deniedAttributes(summary: BlockSummary, span: NaiveSpan): string[] {
  const { names, nameFlags, hasMoreNames } = readable(summary);
  const service = naiveService(span);
  return naiveAttributes(span).flatMap(({ key = '', value = {} }) => {
    if (isUndecodable(key)) return [];
    const name = names.indexOf(key);
    if (name < 0 && !hasMoreNames) return [`attribute name ${key}`];
    const flags = name < 0 ? null : (nameFlags[name] as number);
    const isByService = flags !== null && (flags & highCardinalityFlag) === 0 && !isUndecodable(service);
    return valuesIn(value).flatMap(({ type, encoded }) => {
      if (flags !== null && (flags & type) === 0) return [`type ${type} of ${key}`];
      if (encoded === null || isUndecodable(value.stringValue ?? JSON.stringify(value))) return [];
      const message = encodeCanonicalKeyValue(Buffer.from(key), encoded);
      const services = isByService ? [0, hashServiceName(Buffer.from(service))] : [0];
      return services.every((each) => mayHave(summary, message, each)) ? [] : [`${key} = ${JSON.stringify(value)}`];
    });
  });
}

function expectComplete(requests: readonly Uint8Array[]): BlockSummary {
  const { summary, spans } = summaryOf(requests, 1);
  expectNothingDenied(summary, spans);
  const { summary: withRows } = summaryOf(requests, 2);
  expect(Buffer.compare(withRows.filter.bytes, summary.filter.bytes)).toBe(0);
  // An index must not tell which format its blocks had. Only blocks with too many series differ.
  const hasMore = readable(withRows).labels.some((row) => row === null || isOthers(row));
  if (hasMore) expectNothingDenied(withRows, spans);
  else expect(said(withRows)).toEqual(said(summary));
  return summary;
}

function expectNothingDenied(summary: BlockSummary, spans: readonly FramedSpan[]): void {
  for (const span of spans) expect(denied(summary, span)).toEqual([]);
  expect(readable(summary).spans.reduce((sum, count) => sum + count, 0)).toBe(spans.length);
}

/** What a summary says to searches. */
function said(summary: BlockSummary): object {
  const { near, far, labels, longest, frames, spans, names, nameFlags, hasMoreNames } = readable(summary);
  return { near, far, labels, longest, frames, spans, names, nameFlags, hasMoreNames };
}

/** A block of these spans, all at the block time. */
function blockOf(spans: readonly Uint8Array[]): BlockSummary {
  const start = fixed64Field(7, BigInt(blockTimeMs) * nsPerMs);
  const end = fixed64Field(8, BigInt(blockTimeMs) * nsPerMs);
  return expectComplete([exportOf(...spans.map((span) => spanFields(start, end, span)))]);
}

const numbered = (count: number, make: (number: number) => Uint8Array): Uint8Array[] =>
  Array.from({ length: count }, (_, number) => make(number));

describe('random blocks', () => {
  test('usual spans: nothing is denied, and what is absent mostly is', () => {
    const workload = new OtlpWorkload({ seed: 3, batches: 4, spansPerBatch: 512, startMs: blockTimeMs });
    for (const exports of [[0], [1, 2, 3]]) {
      const summary = expectComplete(exports.map((number) => workload.body(number)));
      const { labels, names, hasMoreNames } = readable(summary);
      expect(labels).not.toContain(null);
      expect(hasMoreNames).toBe(false);
      expect(new Set(names).size).toBe(names.length);
      const absent = Array.from({ length: 1_000 }, (_, id) =>
        encodeCanonicalKeyValue(Buffer.from('user.id'), encodeCanonicalString(Buffer.from(`nobody-${id}`))),
      );
      expect(absent.filter((message) => mayHave(summary, message, 0)).length).toBeLessThan(60);
    }
  });

  test('odd encodings', () => {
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

describe('odd blocks', () => {
  test('more operations than the summary has room for', () => {
    const { labels } = readable(blockOf(numbered(1_100, (number) => bytesField(5, `operation ${number}`))));
    expect(labels).toHaveLength(1_025);
    expect(labels).toContain(null);
  });

  test('more attribute names than the summary has room for', () => {
    const { names, hasMoreNames } = readable(
      blockOf(numbered(1_100, (number) => encodeAttribute(9, `name ${number}`, 'a'))),
    );
    expect([names.length, hasMoreNames]).toEqual([1_024, true]);
  });

  test('long names and no names', () => {
    const lengths = [0, 127, 128, 129, 500];
    const long = (length: number): string => 'long'.repeat(length).slice(0, length);
    const columns = readable(
      blockOf(lengths.flatMap((length) => [bytesField(5, long(length)), encodeAttribute(9, long(length), 'value')])),
    );
    expect(columns.names.map(({ length }) => length).toSorted((one, other) => one - other)).toEqual([0, 127, 128]);
    expect(columns.hasMoreNames).toBe(true);
  });

  test('a long name of a service', () => {
    const span = bytesField(2, spanFields());
    const resource = messageField(1, [encodeAttribute(1, 'service.name', 's'.repeat(129))]);
    const columns = readable(expectComplete([messageField(1, [resource, messageField(2, [span])])]));
    expect(columns.labels).toEqual([null]);
  });

  test('kinds and statuses that do not exist', () => {
    const codes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 127, 128, 0xffff_ffff];
    blockOf(codes.flatMap((code) => [varintField(6, code), messageField(15, [varintField(3, code)])]));
  });

  test('start times from 1970 to the end of time', () => {
    const at = (ns: bigint, end = ns): Uint8Array => spanFields(fixed64Field(7, ns), fixed64Field(8, end));
    const now = BigInt(blockTimeMs) * nsPerMs;
    const near = [now - 600_000n * nsPerMs, now + 999_999n, now + 60_000n * nsPerMs + 999_999n];
    const far = [0n, now - 600_000n * nsPerMs - 1n, now + 60_001n * nsPerMs, 2n ** 64n - 6n];
    const { columns } = expectComplete([
      exportOf(...[...near, ...far].map((ns) => at(ns, ns + 5n)), at(now, now - 1n)),
    ]);
    const range = (times: readonly bigint[]): object => ({
      min: Number((times[0] as bigint) / nsPerMs),
      max: Number((times.at(-1) as bigint) / nsPerMs),
    });
    expect([columns.near, columns.far]).toEqual([range(near), range(far)]);
  });

  test('long attributes with equal ends', () => {
    const text = (middle: string): string => `${'begin'.repeat(20)}${middle}${'end'.repeat(20)}`;
    const { names } = blockOf([
      ...numbered(10, (number) => encodeAttribute(9, text(`${number}`).slice(0, 125), text(''))),
      ...numbered(10, (number) => encodeAttribute(9, 'key', text(`${number}`))),
      encodeAttribute(9, 'huge', 'x'.repeat(20_000)),
    ]).columns;
    expect(names).toHaveLength(12);
  });

  test('all doubles of a key count as one value', () => {
    const double = (key: string, value: number): Uint8Array =>
      messageField(9, [bytesField(1, key), messageField(2, [doubleField(4, value)])]);
    const summary = blockOf(numbered(200, (number) => double(`k${number % 2}`, number / 7)));
    expect([...summary.columns.nameFlags]).toEqual([valueTypes.double, valueTypes.double]);
  });
});
