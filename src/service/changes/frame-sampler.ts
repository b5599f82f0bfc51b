/**
 * Samples frames of the log for change detection. Below a limit on spans per second, all frames are read. Above it, the
 * fraction is halved until the limit is met. The sample depends only on the log, so all nodes read the same frames.
 */
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import type { Entry } from '../../raft/types.ts';

const maxSpansPerMinute = 60 * limits.watchedSpansPerSecond;

export class FrameSampler {
  #minute = 0;
  /** The number of spans in the current minute so far, and in the previous minute. */
  #spanCount = 0;
  #previousSpanCount = 0;

  /** Must be called for every block, in log order. */
  sample(
    { index, timeMs }: Pick<Entry, 'index' | 'timeMs'>,
    block: { readonly spanCount: number; readonly frames: number },
  ): { readonly samplingFraction: number; readonly frames: readonly number[] } {
    const minute = Math.floor(timeMs / minuteMs);
    if (minute !== this.#minute) {
      this.#previousSpanCount = minute === this.#minute + 1 ? this.#spanCount : 0;
      this.#spanCount = 0;
      this.#minute = minute;
    }
    this.#spanCount += block.spanCount;
    let samplingFraction = 1;
    while (samplingFraction * Math.max(this.#spanCount, this.#previousSpanCount) > maxSpansPerMinute)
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
