/**
 * How many of the counted spans may be there twice, because their export came again. A block does not say which of its spans came in
 * which export. So of each block, as many count as match in it, but no more than came again.
 */
import type { Counted } from '../../common/http-answers.ts';
import { Summariser } from '../../store/blocks/summariser.ts';
import type { SpanRows } from '../../store/blocks/span-rows.ts';
import { countedBlock } from '../../store/index/counted-blocks.ts';
import type { RepeatedSpans } from '../../store/index/recent-exports.ts';
import type { ReadableWindow } from '../scan/readable-window.ts';
import { sumOf } from './statistics.ts';
import type { ScanPlatform } from '../scan/window-scan.ts';

/** A look at a block takes about a millisecond. Of older ones, all spans that came again count: that is never too few. */
const repeatedBlocksMax = 500;

/** Of `spans`, `repeated` may be there twice. */
export const countedOnce = (spans: number, repeated: number): Counted =>
  repeated === 0 ? 'all' : { atLeast: Math.max(0, spans - repeated), atMost: spans };

/** How many spans that was said of. Nodes before version 0.4.0 do not say it. */
export const mayBeTwice = ({ counted = 'all' }: { readonly counted?: Counted }): number =>
  typeof counted === 'object' && 'atLeast' in counted ? counted.atMost - counted.atLeast : 0;

/** `matching` is a job that counts the spans in rows that the answer has. */
export async function repeatedInRows(
  windows: readonly ReadableWindow[],
  platform: ScanPlatform,
  matching: (rows: SpanRows) => Iterator<void, number, void>,
): Promise<number> {
  const summariser = new Summariser();
  return repeatedIn(windows, async ({ read }, { block }) => {
    const entry = await read(block);
    if (entry?.kind !== 'block') return 0;
    const { rows } = await countedBlock(entry, summariser, platform);
    return platform.executor.run(matching(rows));
  });
}

/** `matching` counts the spans of a block that the answer has. `isMeant`: only these may be there twice. */
export async function repeatedIn(
  windows: readonly ReadableWindow[],
  matching: (window: ReadableWindow, repeated: RepeatedSpans) => Promise<number>,
  isMeant: (repeated: RepeatedSpans) => boolean = () => true,
): Promise<number> {
  const blocks = windows.flatMap((window) =>
    [...Map.groupBy(window.repeated.filter(isMeant), ({ block }) => block).values()].map((exports) => ({
      window,
      first: exports[0] as RepeatedSpans,
      spans: sumOf(exports.map(({ spans }) => spans)),
    })),
  );
  let sum = 0;
  for (const [at, { window, first, spans }] of blocks
    .toSorted((one, other) => other.first.block - one.first.block)
    .entries())
    sum += at < repeatedBlocksMax ? Math.min(spans, await matching(window, first)) : spans;
  return sum;
}
