/**
 * Goes through all spans that meet a condition and start in some time, the newest blocks first, until the time is up. Or
 * takes a sample of them, which is spread over the time. For answers that the summaries do not have.
 */
import { BestFirst, type Bounded } from './best-first.ts';
import { spreadOrder } from './block-sample.ts';
import { BlockScan, type TakeSpan } from './block-scan.ts';
import { candidateBlocks, highestStart, minuteAbove } from './candidate-blocks.ts';
import { onlyOf } from '../language/counted-spans.ts';
import { OpenBlocks } from './open-blocks.ts';
import { type Candidate, compilePruner } from '../filter/pruning.ts';
import type { SpanCondition } from '../language/query.ts';
import type { SearchedLog, SearchOptions } from '../search/search.ts';
import type { TimeSpan } from '../filter/trace-check.ts';
import type { FoundSpan } from './trace-spans.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';

/** A window whose blocks are not in the queue yet. */
interface WindowItem extends Bounded {
  readonly kind: 'window';
  readonly log: SearchedLog;
  readonly window: SearchableWindow;
}
interface BlockItem extends Bounded {
  readonly kind: 'block';
  readonly log: SearchedLog;
  readonly candidate: Candidate;
}
type Item = WindowItem | BlockItem;

/** Blocks that are read side by side. */
const atOnce = 4;

/** Those of the services that the client may see. */
function readableBy({ services = null }: SearchOptions, condition: SpanCondition): SpanCondition {
  const limited = onlyOf({ kind: 'some', spans: condition }, services);
  return limited.kind === 'some' ? limited.spans : condition;
}

export interface ScannedSpans {
  /** All spans that start later were looked at: ns since the Unix epoch. null: all were. */
  readonly searchedToNs: bigint | null;
}

/**
 * A span that was sent twice comes twice. If `isEnough` says so, the scan ends as if it were done. Rejects like `search`.
 */
export async function scanSpans(
  { condition, time }: { readonly condition: SpanCondition; readonly time: TimeSpan },
  options: SearchOptions,
  take: TakeSpan,
  isEnough: () => boolean = () => false,
): Promise<ScannedSpans> {
  const { executor, clock, untilMs, codec, services = null } = options;
  const spans = readableBy(options, condition);
  const [pruner, scan, blocks] = [compilePruner(spans), new BlockScan(spans, time), new OpenBlocks(codec)];
  const queue = new BestFirst<Item>();
  for (const log of options.logs)
    for (const window of log.windows) {
      const boundNs = highestStart(window.times, time);
      if (boundNs !== null && window.first <= log.upTo && window.last > log.above)
        queue.push({ kind: 'window', boundNs, order: '', log, window });
    }
  for (let top = queue.pop(); top !== undefined; top = queue.pop()) {
    if (clock.monotonicMs() >= untilMs)
      return { searchedToNs: services === null ? top.boundNs : minuteAbove(top.boundNs) };
    if (top.kind === 'window') {
      const { log, window } = top;
      for (const found of await candidateBlocks(log, window, pruner, time, options))
        queue.push({ kind: 'block', order: '', log, ...found });
      continue;
    }
    const items = [top];
    while (items.length < atOnce && queue.first?.kind === 'block') items.push(queue.pop() as BlockItem);
    const opened = await Promise.all(items.map(({ log, candidate }) => blocks.open(log, candidate.block.index)));
    for (const [at, { candidate }] of items.entries()) {
      const block = opened[at] ?? null;
      if (block !== null) await executor.run(scan.searching(block, candidate.frames, take));
    }
    if (isEnough()) break;
  }
  return { searchedToNs: null };
}

/** How many such spans may be there twice, because their export came again: see repeated-spans.ts. */
export async function repeatedSpans(
  { condition, time }: { readonly condition: SpanCondition; readonly time: TimeSpan },
  options: SearchOptions,
): Promise<number> {
  const spans = readableBy(options, condition);
  const [pruner, scan, blocks] = [compilePruner(spans), new BlockScan(spans, time), new OpenBlocks(options.codec)];
  let sum = 0;
  for (const log of options.logs)
    for (const window of log.windows) {
      if (window.repeated.length === 0 || highestStart(window.times, time) === null) continue;
      const byBlock = Map.groupBy(window.repeated, ({ block }) => block);
      for (const { candidate } of await candidateBlocks(log, window, pruner, time, options)) {
        const exports = byBlock.get(candidate.block.index);
        const block = exports === undefined ? null : await blocks.open(log, candidate.block.index);
        if (exports === undefined || block === null) continue;
        let matching = 0;
        await options.executor.run(scan.searching(block, candidate.frames, () => (matching += 1)));
        sum += Math.min(
          matching,
          exports.reduce((all, one) => all + one.spans, 0),
        );
      }
    }
  return sum;
}

/** Windows whose blocks a sample is taken from, and spans that are taken from a block, at most. */
const sampledWindowsMax = 64;
const spansPerBlockMax = 32;

interface SampledSpans {
  readonly condition: SpanCondition;
  readonly time: TimeSpan;
  readonly most: number;
  /** Of each block. */
  readonly ofBlockMax?: number;
}

/**
 * Takes some of the spans that meet a condition, until there are `most` or the time is up. Each comes with the number of
 * spans in its block that it stands for. Resolves with the share of the blocks that was looked into: 1 if it is all.
 */
export async function sampleSpans(
  { condition, time, most, ofBlockMax = spansPerBlockMax }: SampledSpans,
  options: SearchOptions,
  take: (span: FoundSpan, standsFor: number) => void,
): Promise<number> {
  const { executor, clock, untilMs, codec } = options;
  const spans = readableBy(options, condition);
  const [pruner, scan, blocks] = [compilePruner(spans), new BlockScan(spans, time), new OpenBlocks(codec)];
  const windows = options.logs.flatMap((log) =>
    log.windows
      .filter(({ times, first, last }) => highestStart(times, time) !== null && first <= log.upTo && last > log.above)
      .map((window) => ({ log, window })),
  );
  const candidates: Pick<BlockItem, 'log' | 'candidate'>[] = [];
  let looked = 0;
  for (const at of spreadOrder(windows.length, sampledWindowsMax)) {
    if (clock.monotonicMs() >= untilMs) break;
    const { log, window } = windows[at] as (typeof windows)[number];
    for (const { candidate } of await candidateBlocks(log, window, pruner, time, options))
      candidates.push({ log, candidate });
    looked += 1;
  }
  let [opened, taken] = [0, 0];
  for (const at of spreadOrder(candidates.length, candidates.length)) {
    if (taken >= most || clock.monotonicMs() >= untilMs) break;
    const { log, candidate } = candidates[at] as (typeof candidates)[number];
    const block = await blocks.open(log, candidate.block.index);
    opened += 1;
    if (block === null) continue;
    const found: FoundSpan[] = [];
    const note: TakeSpan = (scope, bytes, { start, end }) => found.push({ scope, bytes, start, end });
    await executor.run(scan.searching(block, candidate.frames, note));
    const count = Math.min(found.length, ofBlockMax);
    for (let one = 0; one < count; one += 1)
      take(found[Math.floor((one * found.length) / count)] as FoundSpan, found.length / count);
    taken += count;
  }
  return (looked / Math.max(1, windows.length)) * (candidates.length === 0 ? 1 : opened / candidates.length);
}
