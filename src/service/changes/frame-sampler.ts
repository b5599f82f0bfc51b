/**
 * Samples frames, the independently compressed parts of a block, for change detection. Below a limit on spans per
 * second, all frames are read. Above it, the sampling fraction is halved until the limit is met. The sample depends
 * only on the log, so all nodes read the same frames.
 *
 * The rate is measured in the time of the spans, not of their arrival, so a backfill is sampled like the live traffic
 * that it replays.
 */
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import type { Entry } from '../../raft/types.ts';
import { retainedMinutes } from './call-table.ts';

const maxSpansPerMinute = 60 * limits.watchedSpansPerSecond;

export interface SampledBlock {
  readonly spanCount: number;
  /** The number of frames in the block. */
  readonly frames: number;
  /** The latest end of a span in the block. */
  readonly lastSpanMs: number;
}

export class FrameSampler {
  /** The number of spans so far, by minute. A block counts toward the minute of its last span. */
  readonly #spanCounts = new Map<number, number>();
  #lastEntryMinute = 0;

  /** Must be called for every block, in log order. Selects no frames of a block that is too old to be analyzed. */
  sample(
    { index, timeMs }: Pick<Entry, 'index' | 'timeMs'>,
    block: SampledBlock,
  ): { readonly samplingFraction: number; readonly frames: readonly number[] } {
    const entryMinute = Math.floor(timeMs / minuteMs);
    const isExpired = (minute: number): boolean => minute <= entryMinute - retainedMinutes;
    if (entryMinute !== this.#lastEntryMinute)
      for (const minute of this.#spanCounts.keys()) if (isExpired(minute)) this.#spanCounts.delete(minute);
    this.#lastEntryMinute = entryMinute;
    const minute = Math.min(entryMinute, Math.floor(block.lastSpanMs / minuteMs));
    if (isExpired(minute)) return { samplingFraction: 1, frames: [] };
    const spanCount = (this.#spanCounts.get(minute) ?? 0) + block.spanCount;
    this.#spanCounts.set(minute, spanCount);
    let samplingFraction = 1;
    while (samplingFraction * Math.max(spanCount, this.#spanCounts.get(minute - 1) ?? 0) > maxSpansPerMinute)
      samplingFraction /= 2;
    const frames = Array.from({ length: block.frames }, (_, frame) => frame);
    return {
      samplingFraction,
      frames: frames.filter((frame) => samplingFraction === 1 || hashToUnitInterval(index, frame) < samplingFraction),
    };
  }
}

/** Returns a deterministic pseudorandom number in [0, 1). */
function hashToUnitInterval(index: number, frame: number): number {
  let mixed = Math.imul(index ^ Math.imul(frame + 1, 0x9e3779b1), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return ((mixed ^ (mixed >>> 16)) >>> 0) / 2 ** 32;
}
