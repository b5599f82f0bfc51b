/**
 * Call rows count spans by their `CallLabels`, and are the only source of the service map. The rows of disjoint sets of
 * spans add up, in any order, so windows and cells can count theirs independently.
 */
import { getBucketUpperBoundNs } from '../../common/duration-buckets.ts';
import { type DurationHistogram, HistogramAccumulator } from '../../common/duration-histogram.ts';
import { limits } from '../../common/limits.ts';
import { compareStrings } from '../merge.ts';
import { type CallLabels, toLabelKey } from './call-labels.ts';

export interface CallRow {
  readonly labels: CallLabels;
  /** Negative in a row that corrects others, as are the counts of its histogram. */
  readonly count: number;
  /** May be empty unless `hasDurations(labels)`. */
  readonly durations: DurationHistogram;
}

export const noDurations: DurationHistogram = { longestNs: 0, buckets: [], counts: [] };

/** The rows of the spans that start in a time range. */
export interface CallRows {
  readonly rows: readonly CallRow[];
  /** When the first of the spans was stored, or null if there are none. */
  readonly firstMs: number | null;
  /** Whether a trace was too long to be joined as a whole, so that some of its calls may be missing. */
  readonly isTruncated?: boolean;
}

/**
 * Bounds the number of peers of each kind per service. Beyond the limit, *all* of them collapse into one, and so they
 * do in every sum that includes a collapsed row. Keeping some would split a peer's calls between two rows, which no
 * query could tell apart.
 */
export class PeerLimiter {
  readonly #peersByGroup = new Map<string, Set<string> | 'collapsed'>();

  observe(labels: CallLabels): void {
    const { peer } = labels;
    if (peer === null) return;
    const group = toGroupKey(labels);
    const peers = this.#peersByGroup.getOrInsertComputed(group, () => new Set());
    if (peers === 'collapsed') return;
    peers.add(JSON.stringify([peer.name, peer.system]));
    if (peer.name === null || peers.size > limits.mapPeersPerServiceMax) this.#peersByGroup.set(group, 'collapsed');
  }

  /** The result is final once all labels have been observed. */
  limit(labels: CallLabels): CallLabels {
    if (labels.peer === null || this.#peersByGroup.get(toGroupKey(labels)) !== 'collapsed') return labels;
    return { ...labels, peer: { kind: labels.peer.kind, name: null, system: null } };
  }
}

const toGroupKey = ({ tenant, service, peer }: CallLabels): string => JSON.stringify([tenant, service, peer?.kind]);

type RowSums = Map<string, { readonly labels: CallLabels; count: number; readonly durations: HistogramAccumulator }>;

export class CallRowSum {
  readonly #limiter = new PeerLimiter();
  readonly #sums: RowSums = new Map();

  add(row: CallRow): void {
    this.#limiter.observe(row.labels);
    this.#addTo(this.#sums, row);
  }

  #addTo(sums: RowSums, row: CallRow): void {
    const labels = this.#limiter.limit(row.labels);
    const sum = sums.getOrInsertComputed(toLabelKey(labels), () => ({
      labels,
      count: 0,
      durations: new HistogramAccumulator(),
    }));
    sum.count += row.count;
    sum.durations.add(row.durations);
  }

  /** Returns the rows in the order of their labels, without those that cancel out. */
  list(): CallRow[] {
    const sums: RowSums = new Map();
    for (const row of this.#sums.values()) this.#addTo(sums, row);
    return [...sums]
      .toSorted(([a], [b]) => compareStrings(a, b))
      .map(([, { labels, count, durations }]) => ({ labels, count, durations: omitEmptyBuckets(durations) }))
      .filter(({ count, durations }) => count !== 0 || durations.buckets.length > 0);
  }
}

/** A correction cannot subtract the maximum, which is therefore limited to the highest bucket that remains. */
function omitEmptyBuckets({ longestNs, buckets, counts }: HistogramAccumulator): DurationHistogram {
  const remaining = buckets.filter((_, index) => counts[index] !== 0);
  const highest = remaining.at(-1);
  const boundNs = highest === undefined ? 0 : 1_000 * Math.ceil(getBucketUpperBoundNs(highest) / 1_000);
  return { longestNs: Math.min(longestNs, boundNs), buckets: remaining, counts: counts.filter((count) => count !== 0) };
}

export function sumCallRows(parts: readonly CallRows[]): CallRows {
  const sum = new CallRowSum();
  for (const { rows } of parts) for (const row of rows) sum.add(row);
  const firstTimesMs = parts.flatMap(({ firstMs }) => firstMs ?? []);
  return {
    rows: sum.list(),
    firstMs: firstTimesMs.length === 0 ? null : Math.min(...firstTimesMs),
    isTruncated: parts.some(({ isTruncated = false }) => isTruncated),
  };
}
