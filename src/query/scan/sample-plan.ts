/**
 * Which of many blocks are looked at, and in which order. The choice depends on the log alone, not on chance or on other work, so
 * all nodes give the same answer. The blocks of each part are spread evenly over the log.
 */
import { limits } from '../../common/limits.ts';
import type { BlockToScan } from './window-scan.ts';

export interface SamplePart {
  readonly blocks: readonly BlockToScan[];
  /** What part of all spans has been looked at after this one. */
  readonly share: number;
}

/** Multiples of it are spread most evenly over (0, 1), however many there are. */
const goldenRatio = 0.618_033_988_749_894_9;
/** Bit n: frames whose number modulo 8 is n. Two of them in eight. */
const quarterOfFrames = 0b1_0001;
const frameShare = 1 / 4;
/** Each part makes the sample this many times as large. If the time is up, the parts before count. */
const growth = 4;

/** `spans`: about how many the blocks have, which is more than `countedSpansMax`. */
export function samplePlan(blocks: readonly BlockToScan[], spans: number): SamplePart[] {
  let blockShare = 1;
  while (spans * frameShare * blockShare > limits.sampledSpansMax) blockShare /= 2;
  const chosen = blocks.map(withFewFrames);
  const places = chosen.map(({ index }) => (index * goldenRatio) % 1);
  const frames = blocks.reduce((sum, block) => sum + framesIn(block), 0);
  const parts: SamplePart[] = [];
  let looked = 0;
  let from = 0;
  for (const to of [blockShare / growth ** 2, blockShare / growth, blockShare]) {
    const begin = from;
    const part = chosen.filter((_, at) => (places[at] as number) >= begin && (places[at] as number) < to);
    from = to;
    looked += part.reduce((sum, block) => sum + framesIn(block), 0);
    const toOpen = part.filter(({ frames: some }) => some !== 0);
    parts.push({ blocks: toOpen, share: frames === 0 ? 1 : looked / frames });
  }
  return parts;
}

const withFewFrames = (block: BlockToScan): BlockToScan => ({
  ...block,
  frames: block.frames & (quarterOfFrames << (block.index % growth)),
});

function framesIn({ frames }: BlockToScan): number {
  let count = 0;
  for (let rest = frames; rest !== 0; rest &= rest - 1) count += 1;
  return count;
}
