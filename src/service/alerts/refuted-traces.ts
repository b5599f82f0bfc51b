/**
 * Joins the triggers of a trace rule with the spans that it expects, on their trace IDs, so that a backtest reads only
 * the traces that may fire. The join follows the log, because a span counts only if it arrived by the deadline.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { ReadView } from '../../query/read-view.ts';
import { SpanScan } from '../../query/scan/span-scan.ts';
import { allTime } from '../../query/time-range.ts';
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';
import { isStableCondition } from './trace-verdicts.ts';

/** Bounds the memory. A trace whose expected span is further from its trigger is read instead. */
const lookaheadBatches = 8;
/** Fewer triggers in a batch are read faster than the batch is scanned. */
const minJoinedTriggers = 16;

export class RefutedTraces {
  readonly #log: AlertLog;
  readonly #afterMs: number;
  /** Finds the spans that keep a trace from matching. Null if the rule has no such condition. */
  readonly #scan: SpanScan | null;
  #ranges: { readonly lastIndex: number; readonly traceIds: ReadonlySet<string> }[] = [];

  constructor(log: AlertLog, view: ReadView, { traces, afterMs }: TraceRule) {
    const operands = (traces.kind === 'and' ? traces.operands : [traces])
      .flatMap((group) => (group.kind === 'none' ? [group.spans] : []))
      .filter(isStableCondition);
    this.#log = log;
    this.#afterMs = afterMs;
    this.#scan =
      operands.length === 0 ? null : new SpanScan(view, { kind: 'or', operands }, allTime, { contents: 'spans' });
  }

  /** Omits traces that cannot match at the deadline of any trigger after `afterIndex`, which must never decrease. */
  async omitFrom(traceIds: string[], afterIndex: number): Promise<string[]> {
    const [log, scan] = [this.#log, this.#scan];
    if (scan === null || traceIds.length < minJoinedTriggers) return traceIds;
    this.#ranges = this.#ranges.filter(({ lastIndex }) => lastIndex > afterIndex);
    const [scannedIndex, lastIndex] = [this.#ranges.at(-1)?.lastIndex ?? afterIndex, await this.#findEnd(afterIndex)];
    if (lastIndex > scannedIndex) {
      const found = new Set<string>();
      for (const window of log.listWindows('spans', scannedIndex, lastIndex)) {
        const blocks = (await scan.findCandidates(window)).filter(
          ({ index }) => index > scannedIndex && index <= lastIndex,
        );
        await scan.visit(blocks, (_scope, bytes, { traceIdOffset }) => {
          found.add(bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes));
        });
      }
      this.#ranges.push({ lastIndex, traceIds: found });
    }
    return traceIds.filter((id) => !this.#ranges.some((range) => range.traceIds.has(id)));
  }

  /** Returns the last entry to scan. It has arrived by the earliest deadline. */
  async #findEnd(afterIndex: number): Promise<number> {
    const log = this.#log;
    let end = afterIndex;
    for (let batch = 0; batch < lookaheadBatches; batch += 1) end = Math.min(log.lastIndex, log.findBatchEnd(end));
    const deadlineMs = (await log.readTimeMs(afterIndex + 1)) + this.#afterMs;
    const lastIndex = (await log.readTimeMs(end)) <= deadlineMs ? end : await log.findIndexBefore(deadlineMs);
    log.requireRetained(afterIndex);
    return lastIndex;
  }
}
