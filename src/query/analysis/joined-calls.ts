/**
 * Finds the calls whose callers name no address. If there are many spans, a sample says who calls whom, and the index how many spans
 * each one stands for. The sample does not depend on the time that is asked for, so it is remembered.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Services } from '../../otlp/services.ts';
import type { Entry } from '../../raft/types.ts';
import type { BlockReader } from '../../store/blocks/block-reader.ts';
import {
  type AdjacentBlock,
  adjacentBlocks,
  type BlockPart,
  type BlockVisitor,
  lookAtBlocks,
} from '../scan/adjacent-blocks.ts';
import type { ReadableWindow } from '../scan/readable-window.ts';
import { type JoinedCalls, ServiceMap } from './service-map.ts';
import { SpanWeights } from './span-weights.ts';
import { usualSteps } from '../scan/time-steps.ts';
import type { TimeSpan } from '../filter/trace-check.ts';
import { WholeHours } from '../scan/whole-hours.ts';
import { addingRows } from '../scan/window-rows.ts';
import type { ScanPlatform } from '../scan/window-scan.ts';

export interface FoundCalls extends JoinedCalls {
  /** Spans that were looked at, and about how many there are. */
  readonly sample: { readonly spans: number; readonly of: number };
  /** When the first block with such spans was stored. */
  readonly firstMs: number | null;
}

const ever: TimeSpan = { fromNs: 0n, toNs: (1n << 64n) - 1n };
/** For several times and clients. Names made of ids make a sample large. */
const keptMax = 4;

export class CallSamples {
  readonly #runBytes: number;
  readonly #known = new Map<string, CallSample>();

  constructor(runBytes: number = limits.sampleRunBytes) {
    this.#runBytes = runBytes;
  }

  /** `windows`: newest first. When the time `isOver`, what was seen by then is the sample. */
  async find(
    windows: readonly ReadableWindow[],
    { services, time }: { readonly services: Services; readonly time: TimeSpan },
    platform: ScanPlatform,
    isOver: () => boolean = () => false,
  ): Promise<FoundCalls> {
    const blocks = adjacentBlocks(windows, this.#runBytes);
    const weigh = async (map: ServiceMap): Promise<FoundCalls> => {
      const weights = new SpanWeights(map.sampled, services, time);
      await addingRows(windows, platform, (rows) => weights.add(rows), WholeHours.of(usualSteps(time)));
      const of = Math.round(weights.spans);
      return { ...map.result(weights), sample: { spans: Math.min(map.spans, of), of }, firstMs: map.firstMs };
    };
    if (blocks.some(({ part }) => part !== 'all')) return this.#sampled(blocks, services, platform, isOver, weigh);
    const sample = new CallSample(services, time);
    return sample.look(blocks, platform, isOver, async (map) => {
      if (sample.looked < blocks.length) return weigh(map);
      return { ...map.result(), sample: { spans: map.spans, of: map.spans }, firstMs: map.firstMs };
    });
  }

  async #sampled(
    blocks: readonly AdjacentBlock[],
    services: Services,
    platform: ScanPlatform,
    isOver: () => boolean,
    weigh: UseSample,
  ): Promise<FoundCalls> {
    const runs = new Set(blocks.map(({ window: { log }, run }) => `${log} ${run}`));
    const names = services === null ? null : [...services].toSorted();
    const key = JSON.stringify([names, blocks.length, ...runs]);
    const sample = this.#known.get(key) ?? new CallSample(services, ever);
    this.#known.delete(key);
    this.#known.set(key, sample);
    const [oldest] = this.#known.keys();
    if (this.#known.size > keptMax && oldest !== undefined) this.#known.delete(oldest);
    try {
      return await sample.look(blocks, platform, isOver, weigh);
    } catch (error) {
      // If only the time was up, the next request goes on.
      if (!(error instanceof QuorateError)) this.#known.delete(key);
      throw error;
    }
  }
}

type UseSample = (map: ServiceMap) => Promise<FoundCalls>;

class CallSample implements BlockVisitor {
  looked = 0;
  readonly #map: ServiceMap;
  #turn: Promise<unknown> = Promise.resolve();

  constructor(services: Services, time: TimeSpan) {
    this.#map = new ServiceMap(services, time);
  }

  /** Looks at the rest of the blocks, which are always the same. Until `use` is done, no other request adds to the sample. */
  look(
    blocks: readonly AdjacentBlock[],
    platform: ScanPlatform,
    isOver: () => boolean,
    use: UseSample,
  ): Promise<FoundCalls> {
    const turn = this.#turn.then(async () => {
      await lookAtBlocks(blocks, platform, this, isOver);
      return use(this.#map);
    });
    this.#turn = turn.catch(() => undefined);
    return turn;
  }

  add(block: BlockReader, part: BlockPart, { timeMs }: Entry): Iterator<void, void, void> {
    return this.#map.add(block, part, timeMs);
  }

  runEnds(): void {
    this.#map.join();
  }
}
