/** Spans in plain words, the rows of a block that has them, and what a full scan counts. The scan shares no code with the product. */
import fc from 'fast-check';
import { BlockRollups } from '../../../src/store/blocks/block-rollups.ts';
import type { Rollups } from '../../../src/store/blocks/rollups.ts';
import { ByteWriter, VarintReader } from '../../../src/store/varint.ts';

export interface PlainSpan {
  /** null: a service with a very long name, so the span may have any labels. */
  readonly service: string | null;
  readonly version: string;
  readonly operation: string;
  readonly to: string;
  readonly kind: number;
  readonly status: number;
  readonly isRoot: boolean;
  readonly isOverflow: boolean;
  readonly startMs: number;
  readonly durationNs: number;
}

const nowMs = 1_766_000_000_000;
/** Most spans come at once; some are late by hours, and some have a clock that is wrong by years. */
const anyStart = fc.oneof(
  { weight: 8, arbitrary: fc.nat(180_000).map((ms) => nowMs + ms) },
  { weight: 2, arbitrary: fc.nat(7_200_000).map((ms) => nowMs - ms) },
  { weight: 1, arbitrary: fc.constantFrom(0, 59_999, 60_000, 2 ** 43) },
);
const anyDuration = fc.oneof(
  fc.nat(40),
  fc.nat(2_000_000_000),
  fc.constantFrom(0, 2 ** 20, 2 ** 20 + 1, 3 * 3_600 * 1e9),
);

export const anySpan: fc.Arbitrary<PlainSpan> = fc.record({
  service: fc.option(fc.constantFrom('cart', 'checkout', ''), { freq: 12 }),
  version: fc.constantFrom('', '7.32.0', '7.33.0'),
  operation: fc.constantFrom('GET /', 'pay', 'é'),
  to: fc.constantFrom('', 'ledger.bank.svc'),
  kind: fc.constantFrom(2, 3, 7),
  status: fc.constantFrom(0, 2),
  isRoot: fc.boolean(),
  isOverflow: fc.boolean(),
  startMs: anyStart,
  durationNs: anyDuration,
});

export const spanOf = (changes: Partial<PlainSpan>): PlainSpan => ({
  service: 'cart',
  version: '',
  operation: 'GET /',
  to: '',
  kind: 2,
  status: 0,
  isRoot: false,
  isOverflow: false,
  startMs: nowMs,
  durationNs: 1_000,
  ...changes,
});

const minuteOf = ({ startMs }: PlainSpan): number => Math.floor(startMs / 60_000);

/** The position of the highest bit of the duration - 1, and the four bits after it. */
function bucketOf({ durationNs }: PlainSpan): number {
  if (durationNs <= 1) return 0;
  const bits = (durationNs - 1).toString(2);
  return bits.length * 16 + Number.parseInt(bits.slice(1, 5).padEnd(4, '0'), 2);
}

/** By minute and labels: the longest duration in us, and the spans in each bucket. */
export type Counted = Record<string, { readonly longestUs: number; readonly buckets: Record<number, number> }>;

function keyOf(minute: number, labels: Omit<PlainSpan, 'startMs' | 'durationNs'> | null): string {
  if (labels === null || labels.service === null) return `${minute} any`;
  const { service, version, operation, to, kind, status, isRoot, isOverflow } = labels;
  const names = isOverflow ? 'others' : [version, operation, to];
  return `${minute} ${JSON.stringify([service, names, kind, status, isRoot])}`;
}

/** What a full scan counts. */
export function scanned(spans: readonly PlainSpan[]): Counted {
  const found: Record<string, { longestUs: number; buckets: Record<number, number> }> = {};
  for (const span of spans) {
    const row = (found[keyOf(minuteOf(span), span)] ??= { longestUs: 0, buckets: {} });
    row.longestUs = Math.max(row.longestUs, Math.ceil(span.durationNs / 1_000));
    row.buckets[bucketOf(span)] = (row.buckets[bucketOf(span)] ?? 0) + 1;
  }
  return found;
}

/** What rows say. */
export function toldBy({ labels, rows }: Rollups): Counted {
  const found: Record<string, { longestUs: number; buckets: Record<number, number> }> = {};
  for (const { minute, series, longestUs, buckets, counts } of rows) {
    const key = keyOf(minute, labels[series] ?? null);
    if (found[key] !== undefined) throw new Error(`two rows say how many spans there are of ${key}`);
    found[key] = {
      longestUs,
      buckets: Object.fromEntries([...buckets].map((bucket, at) => [bucket, counts[at] ?? 0])),
    };
  }
  return found;
}

/** The rows of a block with these spans. */
export function rowsOf(spans: readonly PlainSpan[]): BlockRollups {
  const texts = new Map<string, number>();
  const numberOf = (text: string): number => {
    texts.set(text, texts.get(text) ?? texts.size);
    return texts.get(text) ?? 0;
  };
  const named = [...Map.groupBy(spans, (span) => keyOf(0, span)).entries()].filter(([key]) => key !== '0 any');
  const series = [spanOf({}), ...named.flatMap(([, [first]]) => first ?? [])];
  const numbers = new Map(['0 any', ...named.map(([key]) => key)].map((key, number) => [key, number]));
  const rows = [...Map.groupBy(spans, (span) => keyOf(minuteOf(span), span)).values()].map((ofRow) => ({
    series: numbers.get(keyOf(0, ofRow[0] ?? null)) ?? 0,
    minute: minuteOf(ofRow[0] ?? spanOf({})),
    longestUs: Math.max(...ofRow.map(({ durationNs }) => Math.ceil(durationNs / 1_000))),
    buckets: [...Map.groupBy(ofRow, bucketOf)].sort(([one], [other]) => one - other),
  }));
  const names = (name: 'service' | 'version' | 'operation' | 'to'): Uint32Array =>
    Uint32Array.from(series, (one) => numberOf(one[name] ?? ''));
  // Every series has a place of its own.
  const [deploymentService, deploymentVersion, operation, address] = [
    names('service'),
    names('version'),
    names('operation'),
    names('to'),
  ];
  const writer = new ByteWriter();
  writer.strings([...texts.keys()]);
  let end = 0;
  const columns = {
    deploymentService,
    deploymentVersion,
    deployment: Uint32Array.from(series.keys()),
    operation,
    address,
    bits: Uint8Array.from(
      series,
      ({ kind, status, isRoot, isOverflow }) => kind + 8 * status + 32 * Number(isRoot) + 192 * Number(isOverflow),
    ),
    series: Uint32Array.from(rows, (row) => row.series),
    minute: Uint32Array.from(rows, ({ minute }) => minute),
    longestUs: Float64Array.from(rows, ({ longestUs }) => longestUs),
    bucketsEnd: Uint32Array.from(rows, ({ buckets }) => (end += buckets.length)),
    bucket: Uint16Array.from(rows.flatMap(({ buckets }) => buckets.map(([bucket]) => bucket))),
    counts: Uint32Array.from(rows.flatMap(({ buckets }) => buckets.map(([, ofBucket]) => ofBucket.length))),
  };
  return new BlockRollups(columns, new VarintReader(writer.bytes).stringColumn());
}
