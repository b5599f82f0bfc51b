/**
 * Estimates the call graph of a time range that is too large for call-graph-scan.ts. A sample shows which services call
 * which, and the rollups give each sampled span its weight. The sample does not depend on the exact time range, so it
 * is cached.
 */
import { fromPowerOfTwoBuckets, mergeDurations } from '../../common/duration-histogram.ts';
import { QuorateError } from '../../common/errors.ts';
import type { MapEdge } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { OpenBlock } from '../scan/block-cache.ts';
import { addRollups } from '../aggregate/aggregate-rollups.ts';
import { mergeByKey } from '../aggregate/merge.ts';
import { sumCounts } from '../counts.ts';
import { everySpan } from '../language/query.ts';
import type { ReadView, ScanPlatform } from '../read-view.ts';
import {
  type RunBlock,
  selectBlockRuns,
  type BlockRole,
  type BlockVisitor,
  visitBlockRuns,
} from '../scan/block-runs.ts';
import { createDefaultSteps } from '../scan/time-steps.ts';
import { allTime, type TimeRangeNs } from '../time-range.ts';
import type { Visibility } from '../visibility.ts';
import { type CallGraph, CallGraphBuilder, addCallMetrics, scaleCallMetrics } from './call-graph.ts';
import { SampledSpans, SpanWeights } from './span-weights.ts';

export interface SampledCallGraph extends CallGraph {
  /** The number of spans that were read (`spans`), and the estimated total (`of`). */
  readonly sample: { readonly spans: number; readonly of: number };
  /** The timestamp of the first block with a sampled span in the time range, or null if there is none. */
  readonly firstMs: number | null;
}

/**
 * Enough samples for a few time ranges and clients. The limit is low because operation names that contain IDs make a
 * sample large.
 */
const maxCachedSamples = 4;

export class CallGraphSampler {
  readonly #runBytes: number;
  readonly #cache = new BoundedCache<string, CallGraphSample>(maxCachedSamples);

  constructor(runBytes: number = limits.sampleRunBytes) {
    this.#runBytes = runBytes;
  }

  /** Once `shouldStop` returns true, the blocks read so far form the sample. */
  async sample(view: ReadView, time: TimeRangeNs, shouldStop: () => boolean = () => false): Promise<SampledCallGraph> {
    const windows = await view.rollupWindows(time);
    const blocks = selectBlockRuns(windows, this.#runBytes);
    const applyWeights = async (builder: CallGraphBuilder, sampledSpans: SampledSpans): Promise<SampledCallGraph> => {
      const weights = new SpanWeights(sampledSpans, time);
      const request = { condition: everySpan, grid: weights.grid, steps: createDefaultSteps(time) };
      await addRollups(view, windows, { ...request, deadlineMs: view.deadlineMs - limits.sampleMs }, weights);
      const totalSpanCount = Math.round(weights.spanCount);
      return {
        ...builder.result(weights),
        sample: { spans: Math.min(builder.spanCount, totalSpanCount), of: totalSpanCount },
        firstMs: builder.firstMs,
      };
    };
    if (blocks.some(({ role }) => role !== 'all')) return this.#useCachedSample(blocks, view, shouldStop, applyWeights);
    const sample = new CallGraphSample(view.visibility, time);
    return sample.extend(blocks, view, shouldStop, async (builder, sampledSpans) => {
      if (sample.visitedBlockCount < blocks.length) return applyWeights(builder, sampledSpans);
      const { spanCount, firstMs } = builder;
      return { ...builder.result(), sample: { spans: spanCount, of: spanCount }, firstMs };
    });
  }

  async #useCachedSample(
    blocks: readonly RunBlock[],
    view: ReadView,
    shouldStop: () => boolean,
    applyWeights: SampleConsumer,
  ): Promise<SampledCallGraph> {
    const runKeys = new Set(blocks.map(({ window: { log }, runStartIndex }) => `${log} ${runStartIndex}`));
    const key = JSON.stringify([view.visibility.cacheKey, blocks.length, ...runKeys]);
    const sample = this.#cache.getOrCreate(key, () => new CallGraphSample(view.visibility, allTime));
    try {
      return await sample.extend(blocks, view, shouldStop, applyWeights);
    } catch (error) {
      // After a timeout, keep the sample so that the next request resumes it.
      if (!(error instanceof QuorateError)) this.#cache.delete(key);
      throw error;
    }
  }
}

type SampleConsumer = (builder: CallGraphBuilder, sampledSpans: SampledSpans) => Promise<SampledCallGraph>;

class CallGraphSample implements BlockVisitor {
  visitedBlockCount = 0;
  readonly #sampledSpans = new SampledSpans();
  readonly #builder: CallGraphBuilder;
  #queueTail: Promise<unknown> = Promise.resolve();

  constructor(visibility: Visibility, time: TimeRangeNs) {
    this.#builder = new CallGraphBuilder(visibility, time, { sampledSpans: this.#sampledSpans });
  }

  /** Reads the remaining `blocks`, which must be the same on every call. Calls are serialized, including `consume`. */
  extend(
    blocks: readonly RunBlock[],
    platform: ScanPlatform,
    shouldStop: () => boolean,
    consume: SampleConsumer,
  ): Promise<SampledCallGraph> {
    const task = this.#queueTail.then(async () => {
      await visitBlockRuns(blocks, platform, this, shouldStop);
      return consume(this.#builder, this.#sampledSpans);
    });
    this.#queueTail = task.catch(() => undefined);
    return task;
  }

  add(block: OpenBlock, role: BlockRole): Iterator<void, void, void> {
    return this.#builder.add(block, role);
  }

  finishRun(): Iterator<void, void, void> {
    return this.#builder.join();
  }
}

/**
 * Returns the probability that two spans of a trace are in the same cell, assuming that each export goes to a random
 * cell. `spanCounts` holds the span count of each cell in each time step.
 */
export function estimateColocationProbability(spanCounts: readonly (readonly number[])[]): number {
  let colocatedSpanCount = 0;
  let totalSpanCount = 0;
  for (const step of spanCounts[0]?.keys() ?? []) {
    const counts = spanCounts.map((cell) => cell[step] ?? 0);
    const sum = sumCounts(counts);
    if (sum === 0) continue;
    totalSpanCount += sum;
    colocatedSpanCount += sumCounts(counts.map((count) => count ** 2)) / sum;
  }
  return totalSpanCount === 0 ? 1 : colocatedSpanCount / totalSpanCount;
}

/**
 * Merges the call graphs of several cells. A cell finds a call between two services only if it has the spans of both,
 * so those counts are divided by `colocationProbability` and marked as estimates (`about`). Calls to databases and
 * message brokers need only one span, and are not scaled. If traces can span cells, `backends` are marked as estimates
 * but not scaled, because only their ratios are used.
 */
export function mergeCallGraphs(results: readonly SampledCallGraph[], colocationProbability: number): SampledCallGraph {
  const nodes = mergeByKey(
    results.flatMap((result) => result.nodes),
    ({ name }) => name,
    (a, b) => (a.kind === 'service' ? b : a),
  );
  const services = new Set(nodes.filter(({ kind }) => kind === 'service').map(({ name }) => name));
  const edges = mergeByKey(
    results.flatMap((result) => result.edges.map(withFineDurations)),
    ({ from, to }) => `${from}\0${to}`,
    (a, b) => ({ ...a, ...b, ...addCallMetrics(a, b) }),
  ).map((edge) => {
    const scale = services.has(edge.from) && services.has(edge.to) ? 1 / colocationProbability : 1;
    return { ...edge, ...scaleCallMetrics(edge, scale), ...(scale === 1 ? {} : { about: true as const }) };
  });
  const firstTimesMs = results.flatMap(({ firstMs }) => firstMs ?? []);
  // Cells before version 0.9.0 report no backends.
  const hasAllBackends = colocationProbability === 1 && results.every(({ backends }) => backends !== undefined);
  return {
    nodes,
    edges: edges.toSorted((a, b) => b.calls - a.calls),
    backends: results
      .flatMap(({ backends = [] }) => backends)
      .map((backend) => (hasAllBackends ? backend : { ...backend, about: true })),
    sample: {
      spans: sumCounts(results.map(({ sample }) => sample.spans)),
      of: sumCounts(results.map(({ sample }) => sample.of)),
    },
    firstMs: firstTimesMs.length === 0 ? null : Math.min(...firstTimesMs),
  };
}

/** Nodes before version 0.4.0 report only power-of-two buckets. */
const withFineDurations = (edge: Omit<MapEdge, 'fineDurations'> & Partial<MapEdge>): MapEdge => ({
  ...edge,
  fineDurations: edge.fineDurations ?? mergeDurations([fromPowerOfTwoBuckets(edge.durations)]),
});
