/**
 * Which hours can be counted as a whole, by the sums of hours: those that lie in one step of an answer. If a step or the time begins
 * inside an hour, its spans are counted by the minute.
 */
import { hourMs, nsPerHour } from '../../common/units.ts';
import type { Rollups } from '../../store/blocks/rollups.ts';
import type { SpanTimes } from '../../store/index/index-records.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time-range.ts';
import { filterRows } from '../visibility.ts';
import { endOf, type TimeSteps } from './time-steps.ts';

const minutesPerHour = 60;

export class WholeHours {
  /** Since the Unix epoch. */
  readonly #cut: ReadonlySet<number>;
  readonly #times: readonly TimeRangeNs[];

  private constructor(cut: ReadonlySet<number>) {
    this.#cut = cut;
    this.#times = [...cut].map((hour) => ({
      fromNs: BigInt(hour) * nsPerHour,
      toNs: BigInt(hour + 1) * nsPerHour - 1n,
    }));
  }

  /** null: most hours are cut, so their sums are of no use. */
  static of(steps: TimeSteps): WholeHours | null {
    const { fromMs, stepMs, count, time } = steps;
    const cut = new Set<number>();
    for (const ns of [time.fromNs, time.toNs + 1n]) if (ns % nsPerHour !== 0n) cut.add(Number(ns / nsPerHour));
    for (let step = 0; step <= count; step += 1) {
      const ms = fromMs + step * stepMs;
      if (ms % hourMs !== 0) cut.add(Math.floor(ms / hourMs));
    }
    return 2 * cut.size * hourMs > endOf(steps) - fromMs ? null : new WholeHours(cut);
  }

  #isCut(minute: number): boolean {
    return this.#cut.has(Math.floor(minute / minutesPerHour));
  }

  /** The sums of whole hours among these. */
  whole({ labels, rows }: Rollups): Rollups {
    return { labels, rows: filterRows(rows, ({ minute }) => !this.#isCut(minute)) };
  }

  /** The rows for the rest. */
  cut({ labels, rows }: Rollups): Rollups {
    return { labels, rows: filterRows(rows, ({ minute }) => this.#isCut(minute)) };
  }

  /** Whether these sums have spans of hours that are cut. */
  hasCut({ rows }: Rollups): boolean {
    if (this.#cut.size > 0) for (const { minute } of rows) if (this.#isCut(minute)) return true;
    return false;
  }

  /** Whether a window can have such spans. */
  mayHaveCut(times: SpanTimes): boolean {
    return this.#times.some((time) => getStartUpperBound(times, time) !== null);
  }
}
