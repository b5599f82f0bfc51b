/** Reference implementation of rollups, by direct counting. It shares no code with the production implementation. */
import type { RollupLabels, Rollup, Rollups } from '../../src/store/blocks/rollups.ts';
import { getCalledAddress, getSpanDurationNs, getSpanService, type NaiveSpan, getSpanVersion } from './naive-search.ts';

/** There are 16 buckets per power of two, selected by the bit length and the four bits after the leading one. */
function getDurationBucket(durationNs: bigint): number {
  if (durationNs <= 1n) return 0;
  const bits = (durationNs - 1n).toString(2);
  return 16 * bits.length + Number.parseInt(bits.slice(1, 5).padEnd(4, '0'), 2);
}

const getStartMinute = ({ startTimeUnixNano = '0' }: NaiveSpan): number =>
  Number(BigInt(startTimeUnixNano) / 60_000_000_000n);

export function computeNaiveRollups(spans: readonly NaiveSpan[]): Rollups {
  const labels: RollupLabels[] = [];
  const rows: Rollup[] = [];
  for (const seriesSpans of Map.groupBy(spans, (span) => JSON.stringify(getLabels(span))).values()) {
    const series = labels.push(getLabels(seriesSpans[0] as NaiveSpan)) - 1;
    for (const [minute, minuteSpans] of Map.groupBy(seriesSpans, getStartMinute)) {
      const durations = minuteSpans.map(getSpanDurationNs);
      const buckets = Map.groupBy(durations, getDurationBucket);
      const sortedBuckets = [...buckets.keys()].toSorted((a, b) => a - b);
      rows.push({
        minute,
        series,
        longestUs: Math.max(...durations.map((ns) => Math.ceil(Number(ns) / 1_000))),
        buckets: Uint16Array.from(sortedBuckets),
        counts: Uint32Array.from(sortedBuckets, (bucket) => buckets.get(bucket)?.length ?? 0),
      });
    }
  }
  return { labels, rows };
}

const getLabels = (span: NaiveSpan): RollupLabels => ({
  service: getSpanService(span),
  operation: span.name ?? '',
  isTruncated: false,
  kind: span.kind ?? 0,
  status: span.status?.code ?? 0,
  isRoot: span.parentSpanId === undefined,
  version: getSpanVersion(span),
  to: getCalledAddress(span),
  isOverflow: false,
});
