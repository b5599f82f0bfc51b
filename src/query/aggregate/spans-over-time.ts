/**
 * How many spans match a query, over time and duration. The first of these that can tell does:
 *
 *   rows of the index       services, operations, kinds, statuses, roots, and durations at the limit of a bucket decide
 *   all blocks that may     up to `countedSpansMax` spans; one that was sent twice counts once, unless many match
 *   a sample of the blocks  otherwise
 *
 * Each counts a span in the minute of its start, so a chart has as many spans as the list of them.
 */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { SpanRows } from '../../store/blocks/span-rows.ts';
import {
  blocksIn,
  type CountedSpans,
  type CountPlatform,
  countSpans,
  type SpanSum,
  type TakePart,
} from './count-spans.ts';
import { countedSpans } from '../language/counted-spans.ts';
import { hasLongService } from '../language/long-service.ts';
import { compilePruner } from '../filter/pruning.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import type { ReadableWindow } from '../scan/readable-window.ts';
import { RowVerdicts } from '../filter/row-verdicts.ts';
import { countedOnce, repeatedInRows } from './repeated-spans.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { sumOf } from './statistics.ts';
import { type CountedOverTime, StepSum } from './step-sum.ts';
import { CountedMinutes, type TimeSteps } from '../scan/time-steps.ts';
import type { TimeSpan } from '../filter/trace-check.ts';
import type { FoundSpan } from '../scan/trace-spans.ts';
import { WholeHours } from '../scan/whole-hours.ts';
import { addingRows, sumWith } from '../scan/window-rows.ts';
import { WindowScan } from '../scan/window-scan.ts';

export type SpansOverTime = CountedSpans<CountedOverTime>;

const spansPerStep = 64;
const rowsPerStep = 64;

/**
 * If it takes long, `takePart` gets what was counted so far, the newest time first. Throws a PatternError if the query has a pattern
 * that is wrong or too large.
 */
export async function spansOverTime(
  query: TraceCondition,
  steps: TimeSteps,
  windows: readonly ReadableWindow[],
  platform: CountPlatform,
  takePart?: TakePart<CountedOverTime>,
): Promise<SpansOverTime> {
  const condition = countedSpans(query);
  const byRows = await countRows(condition, steps, windows, platform, new StepSum(steps));
  return byRows ?? countSpans(condition, steps.time, windows, platform, new StepSum(steps), takePart);
}

/** null: the rows cannot tell. */
export async function countRows<Found extends object>(
  condition: SpanCondition,
  steps: TimeSteps,
  windows: readonly ReadableWindow[],
  platform: CountPlatform,
  sum: SpanSum<Found>,
): Promise<CountedSpans<Found> | null> {
  const pruner = compilePruner(condition);
  const minutes = new CountedMinutes(steps.time);
  const atEdges = new Set<ReadableWindow>();
  /** Windows, and sums of hours. */
  const withLongServices = new Set<object>();
  let isDecided = true;
  const adding = function* ({ labels, rows }: SpanRows, window: ReadableWindow): Generator<void, boolean, void> {
    const verdicts = new RowVerdicts(pruner, { labels });
    let seen = 0;
    for (const row of rows) {
      seen += 1;
      if (seen % rowsPerStep === 0) yield;
      const isWhole = minutes.isWhole(row.minute);
      if (!isWhole && !minutes.isEdge(row.minute)) continue;
      const matching = verdicts.matching(row);
      if (matching === null) continue;
      const ofSeries = labels[row.series] ?? null;
      // Their spans are looked at, whatever the labels say.
      if (!isWhole) atEdges.add(window);
      else if (ofSeries === null) withLongServices.add(sumWith(window));
      else if (!matching.isDecided) return (isDecided = false);
      else sum.addRow(ofSeries, matching.row);
    }
    return true;
  };
  const uncounted = await addingRows(windows, platform, adding, WholeHours.of(steps));
  if (!isDecided) return null;
  if (withLongServices.size > 0) {
    const scan = new WindowScan({ kind: 'and', of: [condition, hasLongService] }, minutes.whole, platform);
    const { blocks, spans } = await blocksIn(
      windows.filter((window) => withLongServices.has(sumWith(window))),
      scan,
    );
    if (spans > limits.countedSpansMax) return null;
    await scan.look(blocks, (...span) => sum.addSpan(...span));
  }
  for (const time of minutes.edges) {
    const scan = new WindowScan(condition, time, platform);
    for (const window of atEdges) await scan.look(await scan.blocksOf(window), (...span) => sum.addSpan(...span));
  }
  const repeated = await repeatedInRows(windows, platform, function* ({ labels, rows }) {
    const verdicts = new RowVerdicts(pruner, { labels });
    let matching = 0;
    for (const row of rows) {
      if (!minutes.isWhole(row.minute) && !minutes.isEdge(row.minute)) continue;
      matching += sumOf(verdicts.matching(row)?.row.counts ?? []);
      yield;
    }
    return matching;
  });
  return { ...sum.scaled(1), counted: countedOnce(sum.spans, repeated), sample: null, uncounted };
}

/** Counts the same spans in whole traces. */
export class SpansOfTraces {
  readonly #matcher: SpanMatcher;
  readonly #time: TimeSpan;
  readonly #sum: Pick<SpanSum<object>, 'addSpan'>;
  readonly #fields = new SpanFields();

  /** Throws a PatternError if the query has a pattern that is wrong or too large. */
  constructor(query: TraceCondition, time: TimeSpan, sum: Pick<SpanSum<object>, 'addSpan'>) {
    this.#matcher = compileSpanCondition(countedSpans(query));
    this.#time = time;
    this.#sum = sum;
  }

  /** A job that can pause. */
  *add(spans: readonly FoundSpan[]): Generator<void, void, void> {
    const fields = this.#fields;
    const { fromNs, toNs } = this.#time;
    for (const [at, { scope, bytes, start, end }] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      fields.read(bytes, start, end);
      const { startNs } = fields;
      if (startNs >= fromNs && startNs <= toNs && this.#matcher.forScope(scope).matches(bytes, fields))
        this.#sum.addSpan(scope, bytes, fields);
    }
  }
}
