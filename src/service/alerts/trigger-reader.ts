/**
 * Finds the triggers of a trace rule, and evaluates their traces as of their deadlines (rule AL2 in docs/protocol.md).
 * The results depend only on the log, so the leader, its successors and backtests all agree.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import type { ScanWindow } from '../../query/read-view.ts';
import type { CandidateBlock } from '../../query/scan/candidate-blocks.ts';
import { SpanScan } from '../../query/scan/span-scan.ts';
import { allTime } from '../../query/time/time-range.ts';
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';
import type { RuleState, TriggerCursor } from './alert-state.ts';
import { TraceVerdicts, type Verdict } from './trace-verdicts.ts';

export interface TriggerVisit {
  /** Triggers up to this entry are ignored. */
  readonly startIndex: number;
  /** The last entry to visit. Its deadline must have passed. */
  readonly lastIndex: number;
  /** The time for lookups. At least one trace is visited. */
  readonly budgetMs: number;
  /** Counts the triggers of each finished batch. */
  readonly coverage: RuleState['coverage'];
  /** Returns false to stop before this trace. */
  readonly visit: (traceId: string, verdict: NonNullable<Verdict>) => Promise<boolean> | boolean;
}

/** The cursor can be at the border of two windows, of spans and of records. */
const maxPrunedWindows = 4;

/** An interrupted batch must be resumed as a whole. */
export const hasBatchThrough = ({ index, batch }: TriggerCursor, lastIndex: number): boolean =>
  (batch?.lastIndex ?? index + 1) <= lastIndex;

export class TriggerReader {
  readonly verdicts: TraceVerdicts;
  readonly #log: AlertLog;
  readonly #scans = new Map<'spans' | 'records', SpanScan>();
  /** Oldest first. A window has many batches, and is pruned only once for all of them. */
  readonly #prunedWindows: { scan: SpanScan; window: ScanWindow; blocks: readonly CandidateBlock[] }[] = [];

  constructor(log: AlertLog, rule: TraceRule) {
    const view = { ...log.view, visibility: log.view.visibility.narrowToTenant(rule.tenant) };
    const spans = getPrimarySpanCondition(rule.traces);
    const records = toRecordCondition(spans);
    this.#log = log;
    this.verdicts = new TraceVerdicts(log, view, rule);
    this.#scans.set('spans', new SpanScan(view, spans, allTime, { contents: 'spans' }));
    if (records !== null) this.#scans.set('records', new SpanScan(view, records, allTime, { contents: 'records' }));
  }

  /**
   * Visits the firing and incomplete traces of the next batch. The cursor passes each trace as soon as it is visited,
   * so it is also correct after a rejection. Resolves with false if the visitor has stopped.
   */
  async visitBatch(cursor: TriggerCursor, options: TriggerVisit): Promise<boolean> {
    const { clock } = this.#log.view;
    const { lastIndex, traceId: resumeAfterId } = cursor.batch ?? {
      lastIndex: await this.#findBatchEnd(cursor.index, options.lastIndex),
      traceId: '',
    };
    const { sortedIds, triggerCount, lastTriggerIndex } = await this.#listTraces(cursor.index, lastIndex);
    const traceIds = sortedIds.filter((id) => id > resumeAfterId);
    if (triggerCount > 0) options.coverage.lastSeenAtMs = await this.#log.readTimeMs(lastTriggerIndex);
    const stopAtMs = clock.monotonicMs() + options.budgetMs;
    cursor.batch = { lastIndex, traceId: resumeAfterId };
    for (const [position, traceId] of traceIds.entries()) {
      if (position > 0 && clock.monotonicMs() >= stopAtMs) return true;
      const range = { startIndex: options.startIndex, afterIndex: cursor.index, lastIndex };
      const verdict = await this.verdicts.findFiring(traceId, range);
      if (verdict !== null && !(await options.visit(traceId, verdict))) return false;
      cursor.batch = { lastIndex, traceId };
    }
    options.coverage.examined += triggerCount;
    cursor.index = lastIndex;
    cursor.batch = null;
    return true;
  }

  /** Extends the next batch over the entries of its window that cannot have a trigger. */
  async #findBatchEnd(afterIndex: number, lastIndex: number): Promise<number> {
    let nextIndex = lastIndex;
    for (const [contents, scan] of this.#scans) {
      const [window] = this.#log.listWindows(contents, afterIndex, lastIndex);
      if (window === undefined) continue;
      const block = (await this.#findCandidates(scan, window)).find(({ index }) => index > afterIndex);
      nextIndex = Math.min(nextIndex, block?.index ?? window.last);
    }
    return Math.min(lastIndex, this.#log.findBatchEnd(nextIndex - 1));
  }

  async #findCandidates(scan: SpanScan, window: ScanWindow): Promise<readonly CandidateBlock[]> {
    const known = this.#prunedWindows.find((pruned) => pruned.scan === scan && pruned.window === window);
    if (known !== undefined) return known.blocks;
    const blocks = await scan.findCandidates(window);
    if (this.#prunedWindows.push({ scan, window, blocks }) > maxPrunedWindows) this.#prunedWindows.shift();
    return blocks;
  }

  /** Returns the sorted IDs of the traces that have a trigger in a range of entries. */
  async #listTraces(afterIndex: number, lastIndex: number) {
    const traceIds = new Set<string>();
    let [triggerCount, lastTriggerIndex] = [0, 0];
    for (const [contents, scan] of this.#scans)
      for (const window of this.#log.listWindows(contents, afterIndex, lastIndex)) {
        const blocks = (await this.#findCandidates(scan, window)).filter(
          ({ index }) => index > afterIndex && index <= lastIndex,
        );
        if (blocks.length === 0) continue;
        lastTriggerIndex = Math.max(lastTriggerIndex, ...blocks.map(({ index }) => index));
        await scan.visit(blocks, (_scope, bytes, { traceIdOffset }) => {
          triggerCount += 1;
          traceIds.add(bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes));
        });
      }
    this.#log.requireRetained(afterIndex);
    return { sortedIds: [...traceIds].toSorted(), triggerCount, lastTriggerIndex };
  }
}
