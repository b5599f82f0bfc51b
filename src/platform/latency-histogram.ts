/**
 * A minimal histogram for /metrics. It is updated on hot paths, such as every OTLP export request, so an observation
 * must be cheap: it takes less than 0.1 µs, compared with more than 1 µs in the Prometheus client.
 */

/** The buckets' upper bounds: OpenTelemetry's defaults for HTTP, preceded by two for disk latencies. */
export const latencyBucketsSeconds: readonly number[] = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10,
];
const latencyBucketsMs = latencyBucketsSeconds.map((seconds) => 1_000 * seconds);

export function findLatencyBucket(durationMs: number): number {
  let bucket = 0;
  while (durationMs > (latencyBucketsMs[bucket] ?? Infinity)) bucket += 1;
  return bucket;
}

export class LatencyHistogram {
  /** The last bucket is unbounded. */
  readonly counts = new Float64Array(latencyBucketsMs.length + 1);
  sumMs = 0;

  add(durationMs: number): void {
    const bucket = findLatencyBucket(durationMs);
    this.counts[bucket] = (this.counts[bucket] ?? 0) + 1;
    this.sumMs += durationMs;
  }
}
