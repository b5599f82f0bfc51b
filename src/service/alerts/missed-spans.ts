/**
 * Finds the spans that arrived after all windows of their start time had been evaluated (rule AL7 in docs/protocol.md).
 * A span is exported when it ends, so a long one misses those windows although it is on time. It is *moved*: it counts
 * at its end instead. A span that also misses `after` past its end is *late*, and is only counted.
 */
import { QuorateError } from '../../common/errors.ts';
import { formatCount } from '../../common/format.ts';
import { nsPerMs } from '../../common/units.ts';
import { spanIdBytes } from '../../otlp/constants.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { usageReportCondition } from '../../query/language/agent-keywords.ts';
import { toCallSelection } from '../../query/agents/agent-usage.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import { SpanScan } from '../../query/scan/span-scan.ts';
import type { SpanVisitor } from '../../query/spans/span-slice.ts';
import { type TimeRangeMs, toTimeRangeNs } from '../../query/time/time-range.ts';
import type { AlertLog } from './alert-log.ts';
import { findWindowEndMs, getEvaluationIntervalMs, type ThresholdRule } from './alert-rule.ts';
import { withoutRelativeTests } from '../../query/language/relatives.ts';

export interface MovedSpan {
  readonly startMs: number;
  /** The time at which it counts. */
  readonly timeMs: number;
}

const maxMovedSpans = 200_000;
/** A flushed backlog can have millions of spans. Beyond this number, a scan reads only those that may be moved. */
export const maxCountedLateSpans = 100_000;
const chunksPerWindow = 12;
const blocksPerVisit = 16;

/** Marks a count that may have reached its cap. */
export const formatLateCount = (count: number): string =>
  `${count >= maxCountedLateSpans ? 'at least ' : ''}${formatCount(count)}`;

export const toSpanKey = (bytes: Uint8Array, { startNs, spanIdOffset }: SpanFields): string =>
  `${startNs} ${bytes.subarray(spanIdOffset, spanIdOffset + spanIdBytes).toHex()}`;

export const isLongerThan = (durationMs: number): SpanCondition => ({
  kind: 'duration',
  operator: '>',
  ns: BigInt(durationMs) * nsPerMs,
});

/** Includes the spans of traces that the rest of the query excludes. */
export function getMeasuredSpans({ measure, traces }: ThresholdRule): SpanCondition {
  const calls = measure.kind === 'cost' ? toCallSelection(traces) : null;
  if (calls === null) return withoutRelativeTests(getPrimarySpanCondition(traces));
  return { kind: 'and', operands: [calls.condition, usageReportCondition] };
}

export class MissedSpans {
  /** Keyed by `toSpanKey`. */
  readonly moved = new Map<string, MovedSpan>();
  readonly #rule: ThresholdRule;
  /** The arrivals before this time have been read. */
  #scannedToMs = 0;

  constructor(rule: ThresholdRule) {
    this.#rule = rule;
  }

  /**
   * Reads the new arrivals in a time range, which must never move back. Resolves with the number of late spans that
   * arrived from `lateFromMs` on, and started in `starts`.
   */
  async advance(
    log: AlertLog,
    { fromMs, toMs }: TimeRangeMs,
    lateFromMs: number,
    starts: TimeRangeMs = { fromMs: 0, toMs },
  ): Promise<number> {
    const rule = this.#rule;
    for (const [key, { timeMs }] of this.moved) if (timeMs < fromMs) this.moved.delete(key);
    const intervalMs = getEvaluationIntervalMs(rule);
    // In a short range of arrivals, the start times of the blocks rule out nearly all spans that are on time.
    const chunkMs = intervalMs * Math.max(1, Math.floor(rule.windowMs / chunksPerWindow / intervalMs));
    let lateCount = 0;
    const visit: SpanVisitor = (_, bytes, fields, arrivalMs = 0) => {
      const [startMs, endMs] = [Number(fields.startNs / nsPerMs), Number(fields.endNs / nsPerMs)];
      const lastWindowEndMs = Math.floor((startMs + rule.windowMs) / intervalMs) * intervalMs;
      if (arrivalMs < lastWindowEndMs + rule.afterMs) return;
      if (arrivalMs <= endMs + rule.afterMs)
        this.moved.set(toSpanKey(bytes, fields), { startMs, timeMs: Math.min(endMs, arrivalMs) });
      else if (arrivalMs >= lateFromMs && startMs >= starts.fromMs && startMs < starts.toMs) lateCount += 1;
    };
    for (let startMs = Math.max(fromMs, this.#scannedToMs); startMs < toMs;) {
      const afterIndex = await log.findIndexBefore(startMs);
      const firstMs = afterIndex < log.lastIndex ? Math.max(startMs, await log.readTimeMs(afterIndex + 1)) : toMs;
      const endMs = Math.min(toMs, findWindowEndMs(rule, firstMs) + rule.afterMs + chunkMs);
      const time = { fromMs: 0, toMs: findWindowEndMs(rule, endMs - 1) + intervalMs - rule.windowMs };
      const range = { afterIndex, lastIndex: await log.findIndexBefore(endMs), time };
      const countsLate = (): boolean => endMs > lateFromMs && lateCount < maxCountedLateSpans;
      const spans = getMeasuredSpans(rule);
      const longSpans = { kind: 'and', operands: [spans, isLongerThan(rule.windowMs - intervalMs)] } as const;
      if (!(await this.#scan(log, spans, range, visit, countsLate)))
        await this.#scan(log, longSpans, range, visit, () => true);
      this.#scannedToMs = startMs = endMs;
    }
    return Math.min(lateCount, maxCountedLateSpans);
  }

  /** Resolves with false if it was stopped. */
  async #scan(
    log: AlertLog,
    spans: SpanCondition,
    { afterIndex, lastIndex, time }: { afterIndex: number; lastIndex: number; time: TimeRangeMs },
    visit: SpanVisitor,
    shouldContinue: () => boolean,
  ): Promise<boolean> {
    if (lastIndex <= afterIndex || time.toMs <= 0) return true;
    if (!shouldContinue()) return false;
    const view = { ...log.view, visibility: log.view.visibility.narrowToTenant(this.#rule.tenant) };
    const scan = new SpanScan(view, spans, toTimeRangeNs(time), { isDistinct: true, keepsVersions: true });
    for (const window of log.listWindows('spans', afterIndex, lastIndex)) {
      const blocks = (await scan.findCandidates(window)).filter(
        ({ index }) => index > afterIndex && index <= lastIndex,
      );
      for (let start = 0; start < blocks.length; start += blocksPerVisit) {
        if (!shouldContinue()) return false;
        await scan.visit(blocks.slice(start, start + blocksPerVisit), visit);
        if (this.moved.size > maxMovedSpans)
          throw new QuorateError(
            'too-large',
            `more than ${formatCount(maxMovedSpans)} spans last longer than the window: use a longer window`,
          );
      }
    }
    return true;
  }
}
