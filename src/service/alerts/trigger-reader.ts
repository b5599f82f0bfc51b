/**
 * Finds the triggers of a trace rule, and evaluates their traces as of their deadlines (rule AL2 in docs/protocol.md).
 * The results depend only on the log, so the leader, its successors and backtests all agree.
 */
import { QuorateError } from '../../common/errors.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { compileSpanCondition, type SpanMatcher } from '../../query/filter/span-matcher.ts';
import { toStoredRecordCondition } from '../../query/filter/stored-record-condition.ts';
import { TraceMatcher } from '../../query/filter/trace-matcher.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import type { BlockAddress, ReadView, ScanWindow } from '../../query/read-view.ts';
import { visitTraceSpans } from '../../query/scan/block-spans.ts';
import type { CandidateBlock } from '../../query/scan/candidate-blocks.ts';
import { SpanScan } from '../../query/scan/span-scan.ts';
import { readTraceSpans } from '../../query/scan/trace-spans.ts';
import { allTime } from '../../query/time-range.ts';
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';
import type { TriggerCursor } from './alert-state.ts';
import { RefutedTraces } from './refuted-traces.ts';

export interface Firing {
  readonly deadlineMs: number;
  /** Whether the trace also matches at the end of the log. */
  readonly isMatching: boolean;
}

/** `incomplete`: the trace can never be read in full. Null: it does not fire in this batch. */
type Verdict = Firing | 'incomplete' | null;

export interface TriggerVisit {
  /** Triggers up to this entry are ignored. */
  readonly startIndex: number;
  /** The last entry to visit. Its deadline must have passed. */
  readonly lastIndex: number;
  /** The time for lookups. At least one trace is visited. */
  readonly budgetMs: number;
  /** Returns false to stop before this trace. */
  readonly visit: (traceId: string, verdict: NonNullable<Verdict>) => Promise<boolean> | boolean;
}

interface TimedBlock extends BlockAddress {
  readonly timeMs: number;
}

/** Two cursors can each be at the border of two windows, of spans and of records. */
const maxPrunedWindows = 8;

/** An interrupted batch must be resumed as a whole. */
export const hasBatchThrough = ({ index, batch }: TriggerCursor, lastIndex: number): boolean =>
  (batch?.lastIndex ?? index + 1) <= lastIndex;

export class TriggerReader {
  readonly #log: AlertLog;
  readonly #rule: TraceRule;
  readonly #view: ReadView;
  readonly #traceMatcher: TraceMatcher;
  readonly #spanMatcher: SpanMatcher;
  readonly #recordMatcher: SpanMatcher | null;
  /** Only a long backtest visits enough batches to repay the join. */
  readonly #refutedTraces: RefutedTraces | null;
  readonly #scans = new Map<'spans' | 'records', SpanScan>();
  /** Oldest first. A window has many batches, and is pruned only once for all of them. */
  readonly #prunedWindows: { scan: SpanScan; window: ScanWindow; blocks: readonly CandidateBlock[] }[] = [];

  constructor(log: AlertLog, rule: TraceRule) {
    const view = { ...log.view, visibility: log.view.visibility.narrowToTenant(rule.tenant) };
    const spans = getPrimarySpanCondition(rule.traces);
    const records = toRecordCondition(spans);
    this.#log = log;
    this.#rule = rule;
    this.#view = view;
    this.#refutedTraces = view.progress === undefined ? null : new RefutedTraces(log, view, rule);
    this.#traceMatcher = new TraceMatcher(rule.traces, allTime);
    this.#spanMatcher = compileSpanCondition(spans);
    this.#recordMatcher = records && compileSpanCondition(toStoredRecordCondition(records));
    this.#scans.set('spans', new SpanScan(view, spans, allTime, { contents: 'spans' }));
    if (records !== null) this.#scans.set('records', new SpanScan(view, records, allTime, { contents: 'records' }));
  }

  /**
   * Visits the firing and incomplete traces of the next batch. The cursor passes each trace as soon as it is visited,
   * so it is also correct after a rejection. Resolves with false if the visitor has stopped.
   */
  async visitBatch(cursor: TriggerCursor, options: TriggerVisit): Promise<boolean> {
    const { clock } = this.#view;
    const { lastIndex, traceId: resumeAfterId } = cursor.batch ?? {
      lastIndex: await this.#findBatchEnd(cursor.index, options.lastIndex),
      traceId: '',
    };
    const traceIds = (await this.#listTraces(cursor.index, lastIndex)).filter((id) => id > resumeAfterId);
    const stopAtMs = clock.monotonicMs() + options.budgetMs;
    cursor.batch = { lastIndex, traceId: resumeAfterId };
    for (const [position, traceId] of traceIds.entries()) {
      if (position > 0 && clock.monotonicMs() >= stopAtMs) return true;
      const range = { startIndex: options.startIndex, afterIndex: cursor.index, lastIndex };
      const verdict = await this.#readTrace(traceId, (id, blocks) => this.#findFiring(id, blocks, range));
      if (verdict !== null && !(await options.visit(traceId, verdict))) return false;
      cursor.batch = { lastIndex, traceId };
    }
    cursor.index = lastIndex;
    cursor.batch = null;
    return true;
  }

  /** Returns whether a trace that matched at `matchedIndex` still matches, or null if it has been deleted. */
  recheck(traceId: string, matchedIndex: number): Promise<boolean | 'incomplete' | null> {
    return this.#readTrace(
      traceId,
      async (id, blocks) => blocks.every(({ index }) => index <= matchedIndex) || this.#matches(id, blocks),
    );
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
  async #listTraces(afterIndex: number, lastIndex: number): Promise<string[]> {
    const traceIds = new Set<string>();
    for (const [contents, scan] of this.#scans)
      for (const window of this.#log.listWindows(contents, afterIndex, lastIndex)) {
        const blocks = (await this.#findCandidates(scan, window)).filter(
          ({ index }) => index > afterIndex && index <= lastIndex,
        );
        if (blocks.length === 0) continue;
        await scan.visit(blocks, (_scope, bytes, { traceIdOffset }) => {
          traceIds.add(bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes));
        });
      }
    this.#log.requireRetained(afterIndex);
    const sortedIds = [...traceIds].toSorted();
    return this.#refutedTraces?.omitFrom(sortedIds, afterIndex) ?? sortedIds;
  }

  /** Discards the result of `read` unless it covered the whole trace (rule AL3). Null if the trace has been deleted. */
  async #readTrace<Result>(
    traceId: string,
    read: (id: Buffer, blocks: readonly BlockAddress[]) => Promise<Result>,
  ): Promise<Result | 'incomplete' | null> {
    const id = Buffer.from(traceId, 'hex');
    const blocks = await this.#log.findBlocks(id);
    const hasExpired = (): boolean => (blocks[0]?.index ?? 0) <= this.#log.baseIndex;
    let result: Result | 'incomplete' = 'incomplete';
    try {
      if (!hasExpired()) result = await read(id, blocks);
    } catch (error) {
      // A retry would fail too, so one such trace would block the rule.
      if (!(error instanceof QuorateError && error.code === 'too-large')) throw error;
    }
    if (this.#log.isDeleted(traceId, this.#rule.tenant)) return null;
    return hasExpired() ? 'incomplete' : result;
  }

  /** A trace fires at the first deadline at which it matches. Returns null unless that trigger is in the range. */
  async #findFiring(
    traceId: Buffer,
    addresses: readonly BlockAddress[],
    { startIndex, afterIndex, lastIndex }: Readonly<Record<'startIndex' | 'afterIndex' | 'lastIndex', number>>,
  ): Promise<Firing | null> {
    const blocks: TimedBlock[] = [];
    for (const address of addresses) {
      const block = await this.#log.blockCache.open(address.source, address.index);
      if (block !== null) blocks.push({ ...address, timeMs: block.timeMs });
    }
    const resultsByBlockCount = new Map<number, boolean>();
    const matchesAt = async (deadlineMs: number): Promise<boolean> => {
      const prefix = blocks.filter(({ timeMs }) => timeMs <= deadlineMs);
      const result = resultsByBlockCount.get(prefix.length) ?? (await this.#matches(traceId, prefix));
      resultsByBlockCount.set(prefix.length, result);
      return result;
    };
    const findMatchingDeadline = async (candidates: readonly TimedBlock[]): Promise<number | null> => {
      for (const block of candidates) {
        const deadlineMs = block.timeMs + this.#rule.afterMs;
        if ((await this.#hasTrigger(traceId, block)) && (await matchesAt(deadlineMs))) return deadlineMs;
      }
      return null;
    };
    // Most traces are complete before their first possible deadline, so one evaluation rules them out.
    const isSettled = (blocks.at(-1)?.timeMs ?? 0) <= (blocks[0]?.timeMs ?? 0) + this.#rule.afterMs;
    if (isSettled && !(await matchesAt(Infinity))) return null;
    const deadlineMs = await findMatchingDeadline(
      blocks.filter(({ index }) => index > afterIndex && index <= lastIndex),
    );
    if (deadlineMs === null) return null;
    const earlierBlocks = blocks.filter(({ index }) => index > startIndex && index <= afterIndex);
    if ((await findMatchingDeadline(earlierBlocks.toReversed())) !== null) return null;
    return { deadlineMs, isMatching: await matchesAt(Infinity) };
  }

  async #hasTrigger(traceId: Buffer, { source, index }: BlockAddress): Promise<boolean> {
    const block = await this.#log.blockCache.open(source, index);
    if (block === null) return false;
    let hasTrigger = false;
    await this.#view.executor.run(
      visitTraceSpans(
        block,
        { traceId, visibility: this.#view.visibility.select('both') },
        ({ scope, bytes, fields }) => {
          const matcher = isRecordScope(scope) ? this.#recordMatcher : this.#spanMatcher;
          hasTrigger ||= matcher?.forScope(scope).matches(bytes, fields) === true;
        },
      ),
    );
    return hasTrigger;
  }

  async #matches(traceId: Buffer, blocks: readonly BlockAddress[]): Promise<boolean> {
    const view = { ...this.#view, findBlocks: async () => [...blocks] };
    const spans = await readTraceSpans(view, traceId, this.#log.blockCache);
    const matcher = this.#traceMatcher;
    const evaluate = function* (): Generator<void, boolean, void> {
      yield* matcher.evaluate(yield* spans);
      return matcher.rank !== null;
    };
    return view.executor.run(evaluate());
  }
}
