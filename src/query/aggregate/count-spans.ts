/**
 * Looks at the spans that a query may be about, one by one. If they are not too many, at all of them, the newest time first. Otherwise
 * at a sample of the blocks.
 */
import type { Counted } from '../../common/http-answers.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { noTime } from '../../store/blocks/block-summary.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RowLabels, SpanRow } from '../../store/blocks/span-rows.ts';
import type { RepeatedSpans } from '../../store/index/recent-exports.ts';
import type { Sample } from '../scan/block-sample.ts';
import type { TakeSpan } from '../scan/block-scan.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadableWindow } from '../scan/readable-window.ts';
import { countedOnce, repeatedIn } from './repeated-spans.ts';
import { samplePlan } from '../scan/sample-plan.ts';
import { SeenSpans } from './seen-spans.ts';
import { spansOf, sumOf } from './statistics.ts';
import type { TimeSpan } from '../filter/trace-check.ts';
import { type BlockToScan, type ScanPlatform, WindowScan } from '../scan/window-scan.ts';

/** Adds up the spans that match, by whatever an answer is about. */
export interface SpanSum<Found extends object> {
  /** How many were added. */
  readonly spans: number;
  addRow(labels: RowLabels, row: SpanRow): void;
  /** `fields` has read the span in `bytes`. */
  addSpan(scope: Scope, bytes: Buffer, fields: SpanFields): void;
  /** The sum, as if each span had been there `scale` times. */
  scaled(scale: number): Found;
}

export type CountedSpans<Found extends object> = Found & {
  readonly counted: Counted;
  /** null: every matching span was counted. */
  readonly sample: Sample | null;
  /** Their spans are missing, because nobody has counted them yet. */
  readonly uncounted: readonly Pick<ReadableWindow, 'times'>[];
};

export interface CountPlatform extends ScanPlatform {
  readonly clock: Pick<Clock, 'monotonicMs'>;
}

/** Gets what was counted so far, from time to time. */
export type TakePart<Found extends object> = (part: CountedSpans<Found>) => void;

/** Blocks that are looked at between two looks at the clock. */
const blocksPerStep = 4;

export async function countSpans<Found extends object>(
  condition: SpanCondition,
  time: TimeSpan,
  windows: readonly ReadableWindow[],
  platform: CountPlatform,
  sum: SpanSum<Found>,
  takePart: TakePart<Found> = () => undefined,
): Promise<CountedSpans<Found>> {
  const scan = new WindowScan(condition, time, platform);
  const { blocks, spans } = await blocksIn(windows, scan);
  return spans <= limits.countedSpansMax
    ? countAll(scan, blocks, sum, platform, takePart)
    : countSample(scan, blocks, spans, sum, platform);
}

/** The blocks that may have such spans. `spans`: about how many these blocks have. */
export async function blocksIn(
  windows: readonly ReadableWindow[],
  scan: Pick<WindowScan, 'blocksOf'>,
): Promise<{ readonly blocks: readonly BlockToScan[]; readonly spans: number }> {
  const blocks: BlockToScan[] = [];
  const shares: { readonly window: ReadableWindow; readonly share: number }[] = [];
  for (const window of windows) {
    const found = await scan.blocksOf(window);
    blocks.push(...found);
    if (found.length > 0) shares.push({ window, share: found.length / (window.last - window.first + 1) });
  }
  // Nearly all rare values are decided here. To read the rows of all windows takes longer than the rest.
  const most = sumOf(shares.map(({ window, share }) => (share * window.bytes) / bytesPerSpan));
  if (most <= limits.countedSpansMax) return { blocks, spans: most };
  let spans = 0;
  for (const { window, share } of shares) spans += (await spansIn(window)) * share;
  return { blocks, spans };
}

/** If the time is up, the newest steps are complete. */
async function countAll<Found extends object>(
  scan: WindowScan,
  blocks: readonly BlockToScan[],
  sum: SpanSum<Found>,
  { clock }: CountPlatform,
  takePart: TakePart<Found>,
): Promise<CountedSpans<Found>> {
  const newestFirst = blocks.toSorted((one, other) => Number(other.newestNs - one.newestNs));
  const seen = new SeenSpans(limits.countedSpansToldApart);
  const untilMs = clock.monotonicMs() + limits.searchStreamMs;
  let partMs = clock.monotonicMs() + limits.searchWorkMs;
  let looked = 0;
  const soFar = (): CountedSpans<Found> => {
    const next = newestFirst[looked];
    const uncounted = next === undefined ? [] : [upTo(next.newestNs)];
    return { ...sum.scaled(1), counted: 'all', sample: null, uncounted };
  };
  while (looked < newestFirst.length && (looked === 0 || clock.monotonicMs() < untilMs)) {
    await scan.look(newestFirst.slice(looked, looked + blocksPerStep), takeNew(seen, sum));
    looked = Math.min(looked + blocksPerStep, newestFirst.length);
    if (looked === newestFirst.length || clock.monotonicMs() < partMs) continue;
    takePart(soFar());
    partMs = clock.monotonicMs() + limits.searchWorkMs;
  }
  const found = soFar();
  const repeated = await repeatedSpans(newestFirst.slice(0, looked), seen, scan);
  return { ...found, counted: countedOnce(sum.spans, repeated) };
}

const takeNew =
  (seen: SeenSpans, sum: Pick<SpanSum<object>, 'addSpan'>): TakeSpan =>
  (scope, bytes, fields) => {
    if (seen.isNew(scope, bytes, fields)) sum.addSpan(scope, bytes, fields);
  };

/** Spans up to this time are not counted. */
const upTo = (ns: bigint): Pick<ReadableWindow, 'times'> => ({
  times: { near: { min: 0, max: Number(ns / 1_000_000n) }, far: noTime },
});

async function countSample<Found extends object>(
  scan: WindowScan,
  blocks: readonly BlockToScan[],
  spans: number,
  sum: SpanSum<Found>,
  { clock }: CountPlatform,
): Promise<CountedSpans<Found>> {
  const untilMs = clock.monotonicMs() + limits.searchStreamMs;
  const seen = new SeenSpans(limits.countedSpansToldApart);
  let share = 0;
  let counted = sum.scaled(1);
  for (const part of samplePlan(blocks, spans)) {
    // What was counted before is spread evenly. Something is better than nothing.
    const isOver = (): boolean => share > 0 && clock.monotonicMs() >= untilMs;
    if (!(await scan.look(part.blocks, takeNew(seen, sum), isOver))) break;
    share = part.share;
    counted = sum.scaled(1 / share);
  }
  const sample = { blocks: Math.round(share * blocks.length), of: blocks.length };
  return { ...counted, counted: { share }, sample, uncounted: [] };
}

/** Spans that were told apart count once, unless another cell has them, too. */
async function repeatedSpans(blocks: readonly BlockToScan[], seen: SeenSpans, scan: WindowScan): Promise<number> {
  const matching = async (window: ReadableWindow, { block }: RepeatedSpans): Promise<number> => {
    let spans = 0;
    const found = blocks.filter((one) => one.window === window && one.index === block);
    await scan.look(found, () => (spans += 1));
    return spans;
  };
  const windows = new Set(blocks.map(({ window }) => window));
  return repeatedIn([...windows], matching, ({ block, before }) => seen.isFull || block === before);
}

/** About how many spans a window has. */
async function spansIn(window: ReadableWindow): Promise<number> {
  const rows = await window.rows();
  if (rows === null) return window.bytes / bytesPerSpan;
  let spans = 0;
  for (const row of rows.rows) spans += spansOf(row);
  return spans;
}
/** What a small span takes in a block. */
const bytesPerSpan = 50;
