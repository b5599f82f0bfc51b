/**
 * Which frames of the log are looked at. Up to some number of spans a second it is all of them, and then a half, a quarter and so on.
 * Only the log decides, so all nodes look at the same ones.
 */
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import type { Entry } from '../../raft/types.ts';

const spansMax = 60 * limits.watchedSpansPerSecond;

export class FrameChoice {
  #minute = 0;
  /** Spans that came in this minute so far, and in the one before. */
  #spans = 0;
  #spansBefore = 0;

  /** To be called for each block, in the order of the log. */
  next(
    { index, timeMs }: Pick<Entry, 'index' | 'timeMs'>,
    block: { readonly spans: number; readonly frames: number },
  ): { readonly share: number; readonly frames: readonly number[] } {
    const minute = Math.floor(timeMs / minuteMs);
    if (minute !== this.#minute) {
      this.#spansBefore = minute === this.#minute + 1 ? this.#spans : 0;
      this.#spans = 0;
      this.#minute = minute;
    }
    this.#spans += block.spans;
    let share = 1;
    while (share * Math.max(this.#spans, this.#spansBefore) > spansMax) share /= 2;
    const frames = Array.from({ length: block.frames }, (_, frame) => frame);
    return { share, frames: frames.filter((frame) => share === 1 || fractionOf(index, frame) < share) };
  }
}

/** A number below 1 that looks like chance. */
function fractionOf(index: number, frame: number): number {
  let mixed = Math.imul(index ^ Math.imul(frame + 1, 0x9e3779b1), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return ((mixed ^ (mixed >>> 16)) >>> 0) / 2 ** 32;
}
