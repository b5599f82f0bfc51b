/**
 * Joins the triggers of a trace rule with the spans that it expects, on their trace IDs, so that a backtest reads only
 * the traces that may fire. It compares arrival times, because an expected span counts only if it meets the deadline.
 * The log is joined in *slices* of whole index windows, oldest first, whose triggers must fit in memory.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { runSync } from '../../platform/executor.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import { rowsPerYield, TraceTable } from '../../query/join/trace-table.ts';
import type { ReadView, ScanWindow } from '../../query/read-view.ts';
import { scanSpans, type SpanScanOptions } from '../../query/scan/span-scan.ts';
import type { ColumnSink, SpanSink } from '../../query/scan/span-sink.ts';
import { toSingleStepGrid } from '../../query/time/step-grid.ts';
import type { ColumnParams } from '../../query/tasks/column-task.ts';
import { arrivalsTask, type SpanNumbers } from '../../query/tasks/span-number-task.ts';
import { findTraceRow } from '../../query/tasks/trace-id-set.ts';
import { allTime, type TimeRangeMs } from '../../query/time/time-range.ts';
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';
import { isStableCondition } from './trace-verdicts.ts';

export interface JoinedSlice {
  readonly lastIndex: number;
  readonly triggerCount: number;
  /** 0 if there is no trigger. */
  readonly lastArrivalMs: number;
  /** The traces that no expected span has refuted in time, in the order of their triggers. */
  readonly traceIds: Iterable<string>;
}

interface Triggers extends Pick<JoinedSlice, 'triggerCount' | 'lastArrivalMs'> {
  readonly isComplete: boolean;
}

interface ArrivalScan extends Pick<SpanScanOptions, 'traces'> {
  readonly condition: SpanCondition;
  readonly contents: 'spans' | 'records';
  readonly windows: ScanWindow[];
  readonly deadlineMs: number;
  readonly isDone?: () => boolean;
}

/** Slices start small, so that a backtest reports progress early, and has a result after a timeout. */
const firstSliceWindows = 4;
const growthFactor = 4;

export class TriggerJoin {
  readonly #log: AlertLog;
  readonly #view: ReadView;
  readonly #rule: TraceRule;
  readonly #arrivals: TimeRangeMs;
  /** The spans that keep a trace from matching. */
  readonly #expected: readonly SpanCondition[];
  #sliceWindows = firstSliceWindows;
  #hasBeenFull = false;

  /** Only the triggers in `arrivals` count. */
  constructor(log: AlertLog, rule: TraceRule, arrivals: TimeRangeMs) {
    const { traces, tenant } = rule;
    this.#log = log;
    this.#view = { ...log.view, visibility: log.view.visibility.narrowToTenant(tenant) };
    this.#rule = rule;
    this.#arrivals = arrivals;
    this.#expected = (traces.kind === 'and' ? traces.operands : [traces])
      .flatMap((group) => (group.kind === 'none' ? [group.spans] : []))
      .filter(isStableCondition);
  }

  /**
   * Joins the slice that follows `afterIndex`, which must be the start of `arrivals` or the end of the previous slice.
   * Resolves with null if the rule expects no span, after a timeout, or if a single window has too many triggers.
   */
  async joinNext(afterIndex: number, maxIndex: number, deadlineMs: number): Promise<JoinedSlice | null> {
    if (this.#expected.length === 0) return null;
    const windows = this.#log.listWindows('spans', afterIndex, maxIndex);
    while (this.#sliceWindows > 0) {
      const count = Math.min(this.#sliceWindows, windows.length);
      const lastIndex = count === windows.length ? maxIndex : (windows[count - 1] as ScanWindow).last;
      const table = new TraceTable(this.#view.memory, Infinity, 1);
      try {
        const { isComplete, ...triggers } = await this.#findTriggers(table, afterIndex, lastIndex, deadlineMs);
        if (table.isFull) {
          this.#hasBeenFull = true;
          this.#sliceWindows = Math.floor(count / 2);
          continue;
        }
        const traceIds = isComplete ? await this.#omitRefuted(table, afterIndex, triggers, deadlineMs) : null;
        this.#log.requireRetained(afterIndex);
        if (!this.#hasBeenFull) this.#sliceWindows *= growthFactor;
        return traceIds && { ...triggers, lastIndex, traceIds };
      } finally {
        table.release();
      }
    }
    return null;
  }

  /** The times of the table are arrival times in ms. */
  async #findTriggers(table: TraceTable, afterIndex: number, lastIndex: number, deadlineMs: number): Promise<Triggers> {
    const { fromMs, toMs } = this.#arrivals;
    const result = { triggerCount: 0, lastArrivalMs: 0, isComplete: true };
    function* add({ ids, numbers }: SpanNumbers): Generator<void, void, void> {
      // The batch is compacted in place, because the first and the last window extend beyond the range.
      const timesMs = new Float64Array(2 * numbers.length);
      let count = 0;
      for (let span = 0; span < numbers.length; span += 1) {
        const arrivalMs = numbers[span] as number;
        if (span % rowsPerYield === 0) yield;
        if (arrivalMs < fromMs || arrivalMs >= toMs) continue;
        if (count < span) ids.copyWithin(count * traceIdBytes, span * traceIdBytes, (span + 1) * traceIdBytes);
        timesMs[2 * count] = arrivalMs;
        timesMs[2 * count + 1] = arrivalMs;
        result.lastArrivalMs = Math.max(result.lastArrivalMs, arrivalMs);
        count += 1;
      }
      result.triggerCount += count;
      yield* table.add({ ids: ids.subarray(0, count * traceIdBytes), timesNs: timesMs });
    }
    const spans = getPrimarySpanCondition(this.#rule.traces);
    for (const contents of ['spans', 'records'] as const) {
      const condition = contents === 'spans' ? spans : toRecordCondition(spans);
      if (condition === null) continue;
      const windows = this.#log.listWindows(contents, afterIndex, lastIndex);
      result.isComplete &&= await this.#scan(
        { condition, contents, windows, deadlineMs, isDone: () => table.isFull },
        add,
      );
    }
    return result;
  }

  /** Resolves with null after a timeout. */
  async #omitRefuted(
    table: TraceTable,
    afterIndex: number,
    { lastArrivalMs }: Pick<Triggers, 'lastArrivalMs'>,
    deadlineMs: number,
  ): Promise<Iterable<string> | null> {
    if (table.size === 0) return [];
    const { afterMs } = this.#rule;
    const { executor } = this.#view;
    const triggerTimesMs = table.toBatch().timesNs;
    const isRefuted = new Uint8Array(table.size);
    function* add({ ids, numbers }: SpanNumbers): Generator<void, void, void> {
      for (let span = 0; span < numbers.length; span += 1) {
        const row = findTraceRow(table.ids, ids, span * traceIdBytes);
        // A span that meets the deadline of the first trigger also meets all later ones.
        if (row >= 0 && (numbers[span] as number) <= (triggerTimesMs[2 * row] as number) + afterMs) isRefuted[row] = 1;
        if (span % rowsPerYield === 0) yield;
      }
    }
    const lastIndex = await this.#log.findIndexBefore(lastArrivalMs + afterMs + 1);
    const scan: ArrivalScan = {
      condition: { kind: 'or', operands: this.#expected },
      contents: 'spans',
      windows: this.#log.listWindows('spans', afterIndex, lastIndex),
      traces: { mode: 'only', traceIds: table.ids },
      deadlineMs,
    };
    if (!(await this.#scan(scan, add))) return null;
    const remaining = await executor.run(table.selectRows((row) => isRefuted[row] === 0));
    const rows = (await executor.run(table.sortNewestFirst(remaining))).toReversed();
    const { ids } = table;
    return rows.values().map((row) => ids.getId(row).toHex());
  }

  /** Resolves with false after a timeout. */
  async #scan(
    { windows, deadlineMs, isDone, ...selection }: ArrivalScan,
    add: (spans: SpanNumbers) => Generator<void, void, void>,
  ): Promise<boolean> {
    const columns: ColumnSink<ColumnParams, SpanNumbers> = {
      task: arrivalsTask,
      params: { grid: toSingleStepGrid(allTime) },
      merge: ({ output }) => add(output),
    };
    const addSpan: SpanSink['addSpan'] = (_, bytes, { traceIdOffset }, arrivalMs = 0) => {
      const ids = Uint8Array.from(bytes.subarray(traceIdOffset, traceIdOffset + traceIdBytes));
      runSync(add({ ids, numbers: Float64Array.of(arrivalMs) }));
    };
    const view = { ...this.#view, deadlineMs, progress: undefined, windows: () => windows };
    return (await scanSpans({ ...selection, time: allTime }, view, { columns, addSpan }, isDone)).searchedToNs === null;
  }
}
