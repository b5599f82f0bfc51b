/**
 * Finds the calls whose callers name no address. If there are many spans, a sample says who calls whom, and the index how many spans
 * each one stands for. The sample does not depend on the time that is asked for, so it is remembered.
 */
import { fromPowerOfTwoBuckets, joinedDurations, scaleHistogram } from '../../common/duration-histogram.ts';
import { QuorateError } from '../../common/errors.ts';
import type { MapEdge } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMinute } from '../../common/units.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { Entry } from '../../raft/types.ts';
import type { BlockReader } from '../../store/blocks/block-reader.ts';
import { addRollups } from '../aggregate/aggregate.ts';
import { addCounts, mergeByKey } from '../aggregate/merge.ts';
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
import { type JoinedCalls, ServiceMap } from './service-map.ts';
import { SpanWeights } from './span-weights.ts';

export interface FoundCalls extends JoinedCalls {
  /** Spans that were looked at, and about how many there are. */
  readonly sample: { readonly spans: number; readonly of: number };
  /** When the first block with such spans was stored. */
  readonly firstMs: number | null;
}

/** For several times and clients. Names made of ids make a sample large. */
const keptMax = 4;

export class CallSamples {
  readonly #runBytes: number;
  readonly #known = new BoundedCache<string, CallSample>(keptMax);

  constructor(runBytes: number = limits.sampleRunBytes) {
    this.#runBytes = runBytes;
  }

  /** Once `isOver` returns true, the blocks that were read by then are the sample. */
  async find(view: ReadView, time: TimeRangeNs, isOver: () => boolean = () => false): Promise<FoundCalls> {
    const windows = await view.rollupWindows(time);
    const blocks = selectBlockRuns(windows, this.#runBytes);
    const weigh = async (map: ServiceMap): Promise<FoundCalls> => {
      const weights = new SpanWeights(map.sampled, time);
      // The weights prorate partial minutes, which saves scanning them.
      const wholeMinutes = {
        fromNs: time.fromNs - (time.fromNs % nsPerMinute),
        toNs: time.toNs - (time.toNs % nsPerMinute) + nsPerMinute - 1n,
      };
      await addRollups(
        view,
        windows,
        { condition: everySpan, time: wholeMinutes, steps: createDefaultSteps(time) },
        weights,
      );
      const of = Math.round(weights.spans);
      return { ...map.result(weights), sample: { spans: Math.min(map.spans, of), of }, firstMs: map.firstMs };
    };
    if (blocks.some(({ role }) => role !== 'all')) return this.#sampled(blocks, view, isOver, weigh);
    const sample = new CallSample(view.visibility, time);
    return sample.look(blocks, view, isOver, async (map) => {
      if (sample.visitedBlocks < blocks.length) return weigh(map);
      return { ...map.result(), sample: { spans: map.spans, of: map.spans }, firstMs: map.firstMs };
    });
  }

  async #sampled(
    blocks: readonly RunBlock[],
    view: ReadView,
    isOver: () => boolean,
    weigh: UseSample,
  ): Promise<FoundCalls> {
    const runs = new Set(blocks.map(({ window: { log }, run }) => `${log} ${run}`));
    const key = JSON.stringify([view.visibility.cacheKey, blocks.length, ...runs]);
    const sample = this.#known.getOrCreate(key, () => new CallSample(view.visibility, allTime));
    try {
      return await sample.look(blocks, view, isOver, weigh);
    } catch (error) {
      // If only the time was up, the next request goes on.
      if (!(error instanceof QuorateError)) this.#known.delete(key);
      throw error;
    }
  }
}

type UseSample = (map: ServiceMap) => Promise<FoundCalls>;

class CallSample implements BlockVisitor {
  visitedBlocks = 0;
  readonly #map: ServiceMap;
  #turn: Promise<unknown> = Promise.resolve();

  constructor(visibility: Visibility, time: TimeRangeNs) {
    this.#map = new ServiceMap(visibility, time);
  }

  /** Looks at the rest of the blocks, which are always the same. Until `use` is done, no other request adds to the sample. */
  look(
    blocks: readonly RunBlock[],
    platform: ScanPlatform,
    isOver: () => boolean,
    use: UseSample,
  ): Promise<FoundCalls> {
    const turn = this.#turn.then(async () => {
      await visitBlockRuns(blocks, platform, this, isOver);
      return use(this.#map);
    });
    this.#turn = turn.catch(() => undefined);
    return turn;
  }

  add(block: BlockReader, part: BlockRole, { timeMs }: Entry): Iterator<void, void, void> {
    return this.#map.add(block, part, timeMs);
  }

  finishRun(): void {
    this.#map.join();
  }
}

/**
 * The likelihood that two spans of a trace are in the same cell, if chance chose the cell of each export. `spans`: how many
 * spans each cell got in each step of time.
 */
export function togetherShare(spans: readonly (readonly number[])[]): number {
  let together = 0;
  let all = 0;
  for (const step of spans[0]?.keys() ?? []) {
    const counts = spans.map((cell) => cell[step] ?? 0);
    const sum = sumCounts(counts);
    if (sum === 0) continue;
    all += sum;
    together += sumCounts(counts.map((count) => count ** 2)) / sum;
  }
  return all === 0 ? 1 : together / all;
}

/**
 * A cell finds a call between two services only if it has the spans of both. The calls that it misses are estimated from `together`.
 * Calls to databases and message brokers need one span, so all are found.
 */
export function mergeCalls(results: readonly FoundCalls[], together: number): FoundCalls {
  const nodes = mergeByKey(
    results.flatMap((result) => result.nodes),
    ({ name }) => name,
    (one, other) => (one.kind === 'service' ? other : one),
  );
  const services = new Set(nodes.filter(({ kind }) => kind === 'service').map(({ name }) => name));
  const edges = mergeByKey(
    results.flatMap((result) => result.edges.map(withFineEdge)),
    ({ from, to }) => `${from}\0${to}`,
    (one, other) => ({
      ...one,
      calls: one.calls + other.calls,
      errors: one.errors + other.errors,
      durations: addCounts(one.durations, other.durations),
      fineDurations: joinedDurations([one.fineDurations, other.fineDurations]),
    }),
  ).map((edge) => {
    const scale = services.has(edge.from) && services.has(edge.to) ? 1 / together : 1;
    const scaled = (count: number): number => Math.round(count * scale);
    return {
      ...edge,
      calls: scaled(edge.calls),
      errors: scaled(edge.errors),
      durations: edge.durations.map(scaled),
      fineDurations: scaleHistogram(edge.fineDurations, scale),
      ...(scale === 1 ? {} : { about: true as const }),
    };
  });
  const times = results.flatMap(({ firstMs }) => firstMs ?? []);
  return {
    nodes,
    edges: edges.toSorted((one, other) => other.calls - one.calls),
    sample: {
      spans: sumCounts(results.map(({ sample }) => sample.spans)),
      of: sumCounts(results.map(({ sample }) => sample.of)),
    },
    firstMs: times.length === 0 ? null : Math.min(...times),
  };
}

/** Nodes before version 0.4.0 report only power-of-two buckets. */
const withFineEdge = (edge: Omit<MapEdge, 'fineDurations'> & Partial<MapEdge>): MapEdge => ({
  ...edge,
  fineDurations: edge.fineDurations ?? joinedDurations([fromPowerOfTwoBuckets(edge.durations)]),
});
