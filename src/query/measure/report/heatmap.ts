/** Reduces the distributions of consecutive steps to a few dozen common buckets, on a logarithmic scale. */
import type { AggregateHeatmap } from '../../../common/aggregate-response.ts';
import { getSketchBucketBound, type QuantileSketch } from '../../accumulators/quantile-sketch.ts';

const maxBuckets = 48;
/** A heat-map bucket spans at least this many buckets of a sketch, which is the resolution of rollups. */
const minWidth = 4;

/** `total` is the sum of `steps`. */
export function* buildHeatmap(
  total: QuantileSketch,
  steps: readonly QuantileSketch[],
): Generator<void, Pick<AggregateHeatmap, 'bounds' | 'counts'>, void> {
  // Each sign has its own run of buckets, because a logarithmic scale never reaches zero.
  const runsBySign = new Map<number, { first: number; last: number }>();
  total.visitBuckets((bucket) => {
    const { first = bucket, last = bucket } = runsBySign.get(Math.sign(bucket)) ?? {};
    runsBySign.set(Math.sign(bucket), { first: Math.min(first, bucket), last: Math.max(last, bucket) });
  });
  const runs = [...runsBySign.values()].toSorted((a, b) => a.first - b.first);
  let width = minWidth;
  while (runs.reduce((sum, { first, last }) => sum + last - first, 0) > maxBuckets * width) width *= 2;
  const positions = new Map<number, number>();
  for (const { first, last } of runs)
    for (let bucket = Math.ceil(first / width); bucket <= Math.ceil(last / width); bucket += 1)
      if (!positions.has(bucket)) positions.set(bucket, positions.size);
  const buckets = [...positions.keys()];
  const counts: number[][] = [];
  for (const step of steps) {
    const stepCounts = buckets.map(() => 0);
    step.visitBuckets((bucket, count) => {
      const position = positions.get(Math.ceil(bucket / width)) as number;
      stepCounts[position] = (stepCounts[position] as number) + count;
    });
    counts.push(stepCounts);
    yield;
  }
  const lowerBound = buckets.slice(0, 1).map((first) => (first === 0 ? -1 : getSketchBucketBound(width * (first - 1))));
  return { bounds: [...lowerBound, ...buckets.map((bucket) => getSketchBucketBound(width * bucket))], counts };
}
