/**
 * Builds block rollups from plain span objects, and computes the expected counts by a full scan that shares no code
 * with `src`.
 */
import * as fc from 'fast-check';
import { BlockRollups } from '../../../src/store/blocks/block-rollups.ts';
import type { Rollups } from '../../../src/store/blocks/rollups.ts';
import { ByteWriter, VarintReader } from '../../../src/store/varint.ts';

export interface RollupSpan {
  /** Null for a service whose name is too long to store. Such spans belong to the catch-all series. */
  readonly service: string | null;
  readonly version: string;
  readonly operation: string;
  /** The address that the span called. */
  readonly to: string;
  readonly kind: number;
  readonly status: number;
  readonly isRoot: boolean;
  readonly isOverflow: boolean;
  readonly startMs: number;
  readonly durationNs: number;
}

const nowMs = 1_766_000_000_000;
/** Most spans are recent. Some are hours late, and some have a clock that is off by years. */
const anyStartMs = fc.oneof(
  { weight: 8, arbitrary: fc.nat(180_000).map((ms) => nowMs + ms) },
  { weight: 2, arbitrary: fc.nat(7_200_000).map((ms) => nowMs - ms) },
  { weight: 1, arbitrary: fc.constantFrom(0, 59_999, 60_000, 2 ** 43) },
);
const anyDurationNs = fc.oneof(
  fc.nat(40),
  fc.nat(2_000_000_000),
  fc.constantFrom(0, 2 ** 20, 2 ** 20 + 1, 3 * 3_600 * 1e9),
);

export const anyRollupSpan: fc.Arbitrary<RollupSpan> = fc.record({
  service: fc.option(fc.constantFrom('cart', 'checkout', ''), { freq: 12 }),
  version: fc.constantFrom('', '7.32.0', '7.33.0'),
  operation: fc.constantFrom('GET /', 'pay', 'é'),
  to: fc.constantFrom('', 'ledger.bank.svc'),
  kind: fc.constantFrom(2, 3, 7),
  status: fc.constantFrom(0, 2),
  isRoot: fc.boolean(),
  isOverflow: fc.boolean(),
  startMs: anyStartMs,
  durationNs: anyDurationNs,
});

export const makeRollupSpan = (overrides: Partial<RollupSpan>): RollupSpan => ({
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
  ...overrides,
});

const getMinute = ({ startMs }: RollupSpan): number => Math.floor(startMs / 60_000);

/** Combines the position of the highest set bit of `durationNs - 1` with the next four bits. */
function getBucket({ durationNs }: RollupSpan): number {
  if (durationNs <= 1) return 0;
  const bits = (durationNs - 1).toString(2);
  return bits.length * 16 + Number.parseInt(bits.slice(1, 5).padEnd(4, '0'), 2);
}

/** The longest duration in microseconds and the span count of each bucket, keyed by minute and labels. */
export type RollupCounts = Record<string, { readonly longestUs: number; readonly buckets: Record<number, number> }>;

function getRowKey(minute: number, labels: Omit<RollupSpan, 'startMs' | 'durationNs'> | null): string {
  if (labels === null || labels.service === null) return `${minute} any`;
  const { service, version, operation, to, kind, status, isRoot, isOverflow } = labels;
  const detail = isOverflow ? 'others' : [version, operation, to];
  return `${minute} ${JSON.stringify([service, detail, kind, status, isRoot])}`;
}

export function countByScan(spans: readonly RollupSpan[]): RollupCounts {
  const result: Record<string, { longestUs: number; buckets: Record<number, number> }> = {};
  for (const span of spans) {
    const row = (result[getRowKey(getMinute(span), span)] ??= { longestUs: 0, buckets: {} });
    row.longestUs = Math.max(row.longestUs, Math.ceil(span.durationNs / 1_000));
    row.buckets[getBucket(span)] = (row.buckets[getBucket(span)] ?? 0) + 1;
  }
  return result;
}

/** Converts rollups to the form that `countByScan` returns. Throws on a duplicate row. */
export function toRollupCounts({ labels, rows }: Rollups): RollupCounts {
  const result: Record<string, { longestUs: number; buckets: Record<number, number> }> = {};
  for (const { minute, series, longestUs, buckets, counts } of rows) {
    const key = getRowKey(minute, labels[series] ?? null);
    if (result[key] !== undefined) throw new Error(`duplicate rollup row: ${key}`);
    result[key] = {
      longestUs,
      buckets: Object.fromEntries([...buckets].map((bucket, i) => [bucket, counts[i] ?? 0])),
    };
  }
  return result;
}

/** Builds the rollups of a block that contains these spans. */
export function buildBlockRollups(spans: readonly RollupSpan[]): BlockRollups {
  const stringIds = new Map<string, number>();
  const intern = (text: string): number => {
    stringIds.set(text, stringIds.get(text) ?? stringIds.size);
    return stringIds.get(text) ?? 0;
  };
  const labeledGroups = [...Map.groupBy(spans, (span) => getRowKey(0, span)).entries()].filter(
    ([key]) => key !== '0 any',
  );
  const series = [makeRollupSpan({}), ...labeledGroups.flatMap(([, [first]]) => first ?? [])];
  const seriesIds = new Map(['0 any', ...labeledGroups.map(([key]) => key)].map((key, number) => [key, number]));
  const rows = [...Map.groupBy(spans, (span) => getRowKey(getMinute(span), span)).values()].map((rowSpans) => ({
    series: seriesIds.get(getRowKey(0, rowSpans[0] ?? null)) ?? 0,
    minute: getMinute(rowSpans[0] ?? makeRollupSpan({})),
    longestUs: Math.max(...rowSpans.map(({ durationNs }) => Math.ceil(durationNs / 1_000))),
    buckets: [...Map.groupBy(rowSpans, getBucket)].sort(([a], [b]) => a - b),
  }));
  const internColumn = (name: 'service' | 'version' | 'operation' | 'to'): Uint32Array =>
    Uint32Array.from(series, (seriesSpan) => intern(seriesSpan[name] ?? ''));
  // Each series gets its own deployment, which is a pair of service and version.
  const [deploymentService, deploymentVersion, operation, address] = [
    internColumn('service'),
    internColumn('version'),
    internColumn('operation'),
    internColumn('to'),
  ];
  const writer = new ByteWriter();
  writer.writeStrings([...stringIds.keys()]);
  let bucketsEnd = 0;
  const columns = {
    deploymentService,
    deploymentVersion,
    deployment: Uint32Array.from(series.keys()),
    operation,
    address,
    // The layout of `labelBits`. An overflow series sets both the `truncated` and the `overflow` bit.
    bits: Uint8Array.from(
      series,
      ({ kind, status, isRoot, isOverflow }) => kind + 8 * status + 32 * Number(isRoot) + 192 * Number(isOverflow),
    ),
    series: Uint32Array.from(rows, (row) => row.series),
    minute: Uint32Array.from(rows, ({ minute }) => minute),
    longestUs: Float64Array.from(rows, ({ longestUs }) => longestUs),
    bucketsEnd: Uint32Array.from(rows, ({ buckets }) => (bucketsEnd += buckets.length)),
    bucket: Uint16Array.from(rows.flatMap(({ buckets }) => buckets.map(([bucket]) => bucket))),
    counts: Uint32Array.from(rows.flatMap(({ buckets }) => buckets.map(([, bucketSpans]) => bucketSpans.length))),
  };
  return new BlockRollups(columns, new VarintReader(writer.bytes).readStringColumn());
}
