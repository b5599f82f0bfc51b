/**
 * One round of a trace rule: it rechecks the open traces, refills free slots from the overflow, and evaluates the
 * triggers that are due (rules AL2 to AL4 in docs/protocol.md).
 *
 * Invariant: each change of the state is made together with its transitions, so the round can end or fail anywhere.
 * Rules run concurrently, so the round can become full during any `await`.
 */
import type { AlertTransition } from '../../common/alert-types.ts';
import type { Limits } from '../../common/limits.ts';
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';
import { isOpen, type TraceRuleState, type TrackedTrace } from './alert-state.ts';
import { type Firing, hasBatchThrough, TriggerReader } from './trigger-reader.ts';

/** Returns the traces that do not match once their spans in other cells count, or null if that is unknown. */
export type CellCheck = (rule: TraceRule, traceIds: readonly string[]) => Promise<ReadonlySet<string> | null>;

/** What the rules of one round share. */
export interface Round {
  readonly nowMs: number;
  readonly limits: Limits;
  readonly transitions: AlertTransition[];
  /** Added to each alert that fires. */
  readonly caveats: Pick<AlertTransition, 'unreplicated'>;
  readonly checkCells: CellCheck | null;
}

/** One trace can add two transitions. */
export const isRoundFull = ({ transitions, limits }: Round): boolean =>
  transitions.length + 2 > limits.alertTransitionsMax;

/** Remembers where a tracked trace last matched, so that it is read again only if it or its rule has changed. */
const lastMatches = new WeakMap<TrackedTrace, { readonly rule: TraceRule; readonly index: number }>();

export class TraceEvaluation {
  readonly #round: Round;
  readonly #log: AlertLog;
  readonly #rule: TraceRule;
  readonly #state: TraceRuleState;
  readonly #reader: TriggerReader;

  constructor(round: Round, log: AlertLog, rule: TraceRule, state: TraceRuleState) {
    this.#round = round;
    this.#log = log;
    this.#rule = rule;
    this.#state = state;
    this.#reader = new TriggerReader(log, rule);
  }

  /** Yields after each batch, or after `budgetMs` of lookups. Must not be resumed once the round is full. */
  async *run(budgetMs: number): AsyncGenerator<void, void, void> {
    const [log, state, { afterMs }] = [this.#log, this.#state, this.#rule];
    const { cursor, startIndex } = state;
    this.#skipExpiredEntries();
    await this.#recheckOpenTraces();
    // A later entry can have the same time as the last one, so only earlier deadlines have passed.
    const lastIndex = await log.findIndexBefore((await log.readTimeMs(log.lastIndex)) - afterMs);
    for (let isRescanning = true; ; yield) {
      isRescanning &&= await this.#rescanOverflow(budgetMs);
      if (hasBatchThrough(cursor, lastIndex))
        await this.#reader.visitBatch(cursor, { startIndex, lastIndex, budgetMs, visit: this.#fire });
      if (hasBatchThrough(cursor, lastIndex)) continue;
      state.caughtUpAtMs = this.#round.nowMs;
      if (!isRescanning) return;
    }
  }

  #emit(transition: Pick<AlertTransition, 'state'> & Partial<AlertTransition>): void {
    const { alert, tenant } = this.#rule;
    const { transitions, nowMs } = this.#round;
    transitions.push({ alert, tenant, timeMs: nowMs, ...transition });
    if (transition.state === 'gap') this.#state.gapAtMs = nowMs;
  }

  #skipExpiredEntries(): void {
    const { baseIndex } = this.#log;
    if (this.#state.cursor.index < baseIndex) this.#emit({ state: 'gap' });
    for (const cursor of [this.#state.cursor, this.#state.overflow?.cursor]) {
      if (cursor === undefined || cursor.index >= baseIndex) continue;
      cursor.index = baseIndex;
      if ((cursor.batch?.lastIndex ?? 0) <= baseIndex) cursor.batch = null;
    }
  }

  async #recheckOpenTraces(): Promise<void> {
    const [state, rule, { nowMs, limits, checkCells }] = [this.#state, this.#rule, this.#round];
    const forgetBeforeMs = nowMs - limits.alertClosedMs;
    state.traces = state.traces.filter(({ closedAtMs = Infinity }) => closedAtMs > forgetBeforeMs);
    if ((state.overflow?.closedAtMs ?? Infinity) <= forgetBeforeMs) state.overflow = null;
    const openTraces = state.traces.filter(isOpen);
    const refutedIds = await checkCells?.(
      rule,
      openTraces.map(({ traceId }) => traceId),
    );
    for (const trace of openTraces) {
      if (isRoundFull(this.#round)) return;
      const { traceId, firedAtMs } = trace;
      const lastMatch = lastMatches.get(trace);
      const result = await this.#reader.recheck(traceId, lastMatch?.rule === rule ? lastMatch.index : 0);
      const isResolved = result === false || refutedIds?.has(traceId) === true;
      if (result === true && !isResolved && nowMs < firedAtMs + rule.expireAfterMs) {
        lastMatches.set(trace, { rule, index: this.#log.lastIndex });
        continue;
      }
      if (isRoundFull(this.#round)) return;
      trace.closedAtMs = Math.max(nowMs, firedAtMs);
      // A deleted trace is closed without an event.
      if (result !== null) this.#emit({ state: isResolved ? 'resolved' : 'expired', traceId });
    }
  }

  readonly #fire = async (traceId: string, verdict: Firing | 'incomplete'): Promise<boolean> => {
    const [state, { nowMs }] = [this.#state, this.#round];
    if (isRoundFull(this.#round)) return false;
    if (this.#isTracked(traceId)) return true;
    if (verdict === 'incomplete') {
      this.#emit({ state: 'gap', traceId });
      return true;
    }
    const caveats = verdict.isMatching ? await this.#confirm(traceId) : this.#round.caveats;
    if (caveats === null) return true;
    if (isRoundFull(this.#round)) return false;
    this.#emit({ state: 'firing', timeMs: verdict.deadlineMs, traceId, ...caveats });
    const lastIndex = state.cursor.batch?.lastIndex ?? state.cursor.index;
    if (!verdict.isMatching) this.#emit({ state: 'resolved', traceId });
    else if (state.overflow !== null && isOpen(state.overflow)) state.overflow.lastIndex = lastIndex;
    else if (this.#hasFreeSlot) state.traces.push({ traceId, firedAtMs: nowMs, ...caveats });
    else state.overflow = { firedAtMs: nowMs, cursor: { ...state.cursor }, lastIndex };
    return true;
  };

  /** Rescans one batch, up to the first matching trace that finds no free slot. Resolves with true if it can go on. */
  async #rescanOverflow(budgetMs: number): Promise<boolean> {
    const { overflow, cursor, startIndex } = this.#state;
    if (overflow === null || !isOpen(overflow)) return false;
    // A trace must fire before it is tracked.
    const lastIndex = Math.min(overflow.lastIndex, cursor.index);
    if (hasBatchThrough(overflow.cursor, lastIndex))
      return this.#reader.visitBatch(overflow.cursor, { startIndex, lastIndex, budgetMs, visit: this.#track });
    if (overflow.cursor.index >= overflow.lastIndex)
      overflow.closedAtMs = Math.max(this.#round.nowMs, overflow.firedAtMs);
    return false;
  }

  readonly #track = async (traceId: string, verdict: Firing | 'incomplete'): Promise<boolean> => {
    if (verdict === 'incomplete' || !verdict.isMatching || this.#isTracked(traceId)) return true;
    const firedAtMs = Math.max(verdict.deadlineMs, this.#state.overflow?.firedAtMs ?? 0);
    const caveats = this.#round.nowMs < firedAtMs + this.#rule.expireAfterMs ? await this.#confirm(traceId) : null;
    if (caveats === null) return true;
    if (!this.#hasFreeSlot) return false;
    this.#state.traces.push({ traceId, firedAtMs, ...caveats });
    return true;
  };

  /** Returns the caveats of an alert, or null if spans in another cell refute the match. */
  async #confirm(traceId: string): Promise<Pick<AlertTransition, 'unconfirmed' | 'unreplicated'> | null> {
    const { checkCells, caveats } = this.#round;
    const refutedIds = await checkCells?.(this.#rule, [traceId]);
    if (refutedIds === null) return { ...caveats, unconfirmed: true };
    return refutedIds?.has(traceId) === true ? null : caveats;
  }

  #isTracked(traceId: string): boolean {
    return this.#state.traces.some((trace) => trace.traceId === traceId);
  }

  get #hasFreeSlot(): boolean {
    return this.#state.traces.length < this.#round.limits.alertTracesMax;
  }
}
