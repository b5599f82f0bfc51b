/**
 * Handles spans that are stored twice because their export was resent (rule C4). A scan drops the copies with `SeenSpans`.
 * Where that is impossible, `countRepeated` gives an upper bound on them.
 */
import type { CountAccuracy } from '../../common/api-types.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RepeatedSpans } from '../../store/index/recent-exports.ts';
import { sumCounts } from '../counts.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import { computeSpanKey } from '../scan/block-spans.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import { SpanScan, type SpanSelection } from '../scan/span-scan.ts';

/** Returns the bounds on a count of `spans`, up to `repeated` of which may be copies. */
export const countedOnce = (spans: number, repeated: number): CountAccuracy =>
  repeated === 0 ? 'all' : { atLeast: Math.max(0, spans - repeated), atMost: spans };

/** The inverse of `countedOnce`. Nodes before version 0.4.0 do not report `counted`. */
export const mayBeTwice = ({ counted = 'all' }: { readonly counted?: CountAccuracy }): number =>
  typeof counted === 'object' && 'atLeast' in counted ? counted.atMost - counted.atLeast : 0;

interface RepeatedOptions {
  /** Selects the resent exports that may have been counted twice. */
  readonly filter?: (repeated: RepeatedSpans) => boolean;
  /** Reading a block takes about a millisecond. In older blocks, all resent spans are assumed to match. */
  readonly blocksMax?: number;
}

/**
 * A block does not record which export a span came from. So each block contributes the smaller of two numbers: its resent
 * spans, and its spans that are in the result, which `countMatches` provides.
 */
export async function countRepeated<Window extends Pick<ViewWindow, 'resentSpans'>>(
  windows: Iterable<Window>,
  countMatches: (window: Window, block: LogIndex) => Promise<number>,
  { filter = () => true, blocksMax = 500 }: RepeatedOptions = {},
): Promise<number> {
  const blocks = [...windows].flatMap((window) =>
    Array.from(
      Map.groupBy(window.resentSpans.filter(filter), ({ block }) => block),
      ([block, exports]) => ({
        window,
        block,
        spans: sumCounts(exports.map(({ spans }) => spans)),
      }),
    ),
  );
  let sum = 0;
  for (const [rank, { window, block, spans }] of blocks.toSorted((a, b) => b.block - a.block).entries())
    sum += rank < blocksMax ? Math.min(spans, await countMatches(window, block)) : spans;
  return sum;
}

/** Like `countRepeated`, for the spans that `scan` finds in `blocks`. */
export function countRepeatedByScan(
  scan: SpanScan,
  blocks: readonly CandidateBlock[],
  options: RepeatedOptions,
): Promise<number> {
  const byWindow = Map.groupBy(blocks, ({ window }) => window);
  const countMatches = async (window: ViewWindow, block: LogIndex): Promise<number> => {
    let spans = 0;
    await scan.visit(byWindow.get(window)?.filter(({ index }) => index === block) ?? [], () => (spans += 1));
    return spans;
  };
  return countRepeated(byWindow.keys(), countMatches, options);
}

/** Like `countRepeated`, for the spans that `scanSpans` finds. */
export async function countRepeatedSpans({ condition, time }: SpanSelection, view: ReadView): Promise<number> {
  const scan = new SpanScan(view, condition, time);
  const blocks: CandidateBlock[] = [];
  for (const window of view.windows(time))
    if (window.resentSpans.length > 0) blocks.push(...(await scan.findCandidates(window)));
  return countRepeatedByScan(scan, blocks, { blocksMax: Infinity });
}

export class SeenSpans {
  readonly #most: number;
  readonly #seen = new Set<string>();
  readonly #scopes = new WeakMap<Scope, number>();

  /** After so many spans, it remembers no further ones. */
  constructor(most: number) {
    this.#most = most;
  }

  /** It does not know all spans that it was asked about. */
  get isFull(): boolean {
    return this.#seen.size >= this.#most;
  }

  /** `fields` has read the span in `bytes`. */
  isNew(scope: Scope, bytes: Uint8Array, { start, end, traceIdOffset, spanIdOffset }: SpanFields): boolean {
    let ofScope = this.#scopes.get(scope);
    if (ofScope === undefined) {
      const { resourceBytes, scopeBytes } = scope;
      ofScope = sumOfBytes(resourceBytes, 0, resourceBytes.length) + sumOfBytes(scopeBytes, 0, scopeBytes.length);
      this.#scopes.set(scope, ofScope);
    }
    // Both ends of a call can have the same id. The order of attributes can differ, so it must not matter.
    const content = `${end - start} ${sumOfBytes(bytes, start, end)} ${ofScope}`;
    const key = `${computeSpanKey(bytes, traceIdOffset, spanIdOffset)} ${content}`;
    if (this.#seen.has(key)) return false;
    if (this.#seen.size < this.#most) this.#seen.add(key);
    return true;
  }
}

function sumOfBytes(bytes: Uint8Array, start: number, end: number): number {
  let sum = 0;
  for (let at = start; at < end; at += 1) sum += bytes[at] as number;
  return sum;
}
