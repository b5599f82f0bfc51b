/** Rows of spans as a plain count: nothing is in common with the code that makes them. */
import type { RollupLabels, Rollup, Rollups } from '../../src/store/blocks/rollups.ts';
import { naiveAddress, naiveDuration, naiveService, type NaiveSpan, naiveVersion } from './naive-search.ts';

/** 16 for each doubling: the length of the number in binary, and the four digits after its first one. */
function naiveBucket(durationNs: bigint): number {
  if (durationNs <= 1n) return 0;
  const digits = (durationNs - 1n).toString(2);
  return 16 * digits.length + Number.parseInt(digits.slice(1, 5).padEnd(4, '0'), 2);
}

const naiveMinute = ({ startTimeUnixNano = '0' }: NaiveSpan): number =>
  Number(BigInt(startTimeUnixNano) / 60_000_000_000n);

export function naiveRows(spans: readonly NaiveSpan[]): Rollups {
  const labels: RollupLabels[] = [];
  const rows: Rollup[] = [];
  for (const alike of Map.groupBy(spans, (span) => JSON.stringify(labelsOf(span))).values()) {
    const series = labels.push(labelsOf(alike[0] as NaiveSpan)) - 1;
    for (const [minute, inMinute] of Map.groupBy(alike, naiveMinute)) {
      const durations = inMinute.map(naiveDuration);
      const buckets = Map.groupBy(durations, naiveBucket);
      const ordered = [...buckets.keys()].toSorted((one, other) => one - other);
      rows.push({
        minute,
        series,
        longestUs: Math.max(...durations.map((ns) => Math.ceil(Number(ns) / 1_000))),
        buckets: Uint16Array.from(ordered),
        counts: Uint32Array.from(ordered, (bucket) => buckets.get(bucket)?.length ?? 0),
      });
    }
  }
  return { labels, rows };
}

const labelsOf = (span: NaiveSpan): RollupLabels => ({
  service: naiveService(span),
  operation: span.name ?? '',
  isTruncated: false,
  kind: span.kind ?? 0,
  status: span.status?.code ?? 0,
  isRoot: span.parentSpanId === undefined,
  version: naiveVersion(span),
  to: naiveAddress(span),
  isOverflow: false,
});
