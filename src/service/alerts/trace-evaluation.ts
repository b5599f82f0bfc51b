/**
 * One round of a trace rule: it rechecks the open alerts, and evaluates the triggers that are due (rules AL2 to AL4 in
 * docs/protocol.md). The invariant of trace-alerts.ts holds here too.
 */
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';
import type { OverflowBatch, TraceRuleState } from './alert-state.ts';
import { type AlertJudge, type Caveats, isRoundFull, type Round, TraceAlerts } from './trace-alerts.ts';
import type { Firing } from './trace-verdicts.ts';
import { hasBatchThrough, TriggerReader } from './trigger-reader.ts';

/** Returns the traces that do not match once their spans in other cells count, or null if that is unknown. */
export type CellCheck = (rule: TraceRule, traceIds: readonly string[]) => Promise<ReadonlySet<string> | null>;

export interface TraceRound extends Round {
  readonly checkCells: CellCheck | null;
}

/** A trace that keeps getting triggers would otherwise report a gap for each. */
const reportedGaps = new WeakMap<TraceRuleState, Set<string>>();
const maxReportedGaps = 1_000;

export class TraceEvaluation implements AlertJudge {
  readonly rule: TraceRule;
  readonly alerts: TraceAlerts;
  readonly #round: TraceRound;
  readonly #log: AlertLog;
  readonly #state: TraceRuleState;
  readonly #reader: TriggerReader;

  constructor(round: TraceRound, log: AlertLog, rule: TraceRule, state: TraceRuleState) {
    this.rule = rule;
    this.alerts = new TraceAlerts(round, log, state);
    this.#round = round;
    this.#log = log;
    this.#state = state;
    this.#reader = new TriggerReader(log, rule);
  }

  /** Yields after each batch, or after `budgetMs` of lookups. Must not be resumed once the round is full. */
  async *run(budgetMs: number): AsyncGenerator<void, void, void> {
    const [log, state, { afterMs }] = [this.#log, this.#state, this.rule];
    const { cursor, startIndex, coverage } = state;
    this.#skipExpiredEntries();
    await this.alerts.recheckTracked(this);
    // A later entry can have the same time as the last one, so only earlier deadlines have passed.
    const lastIndex = await log.findIndexBefore((await log.readTimeMs(log.lastIndex)) - afterMs);
    const sweep = this.alerts.sweepOverflow(this);
    for (let isSweeping = true; ; yield) {
      isSweeping &&= (await sweep.next()).done !== true;
      if (hasBatchThrough(cursor, lastIndex))
        await this.#reader.visitBatch(cursor, { startIndex, lastIndex, budgetMs, coverage, visit: this.#fire });
      if (hasBatchThrough(cursor, lastIndex)) continue;
      state.caughtUpAtMs = this.#round.nowMs;
      if (!isSweeping) return;
    }
  }

  readonly findRefuted: AlertJudge['findRefuted'] = async (traceIds) =>
    (await this.#round.checkCells?.(this.rule, traceIds)) ?? null;

  readonly judge: AlertJudge['judge'] = async ({ traceId, firedAtMs, isEdited }, matchedIndex, isRefuted) => {
    const result = await this.#reader.verdicts.recheck(traceId, matchedIndex);
    if (result === null) return 'deleted';
    if (result === false || isRefuted) return isEdited === true ? 'rule-changed' : 'recovered';
    return result === true && this.#round.nowMs < firedAtMs + this.rule.expireAfterMs ? null : 'expired';
  };

  #skipExpiredEntries(): void {
    const [{ baseIndex }, { cursor }] = [this.#log, this.#state];
    if (cursor.index >= baseIndex) return;
    this.alerts.emit({ state: 'gap' });
    cursor.index = baseIndex;
    if ((cursor.batch?.lastIndex ?? 0) <= baseIndex) cursor.batch = null;
  }

  readonly #fire = async (traceId: string, verdict: Firing | 'incomplete'): Promise<boolean> => {
    const { alerts } = this;
    if (isRoundFull(this.#round)) return false;
    if (alerts.isTracked(traceId)) return true;
    if (verdict === 'incomplete') {
      this.#reportGap(traceId);
      return true;
    }
    // Rule AL2 does not cover a firing from before an edit.
    const { firstIndex } = verdict;
    if (firstIndex <= this.#state.startIndex && (await alerts.isInOverflow(traceId, ({ index }) => index > firstIndex)))
      return true;
    const caveats = verdict.isMatching ? await this.#confirm(traceId) : this.#round.caveats;
    if (caveats === null || alerts.isTracked(traceId)) return true;
    if (isRoundFull(this.#round)) return false;
    if (verdict.isMatching) alerts.open(traceId, verdict.deadlineMs, caveats);
    else {
      alerts.emit({ state: 'firing', timeMs: verdict.deadlineMs, traceId, ...caveats });
      alerts.emit({ state: 'resolved', reason: 'recovered', traceId });
    }
    return true;
  };

  #reportGap(traceId: string): void {
    const traceIds = reportedGaps.get(this.#state) ?? new Set();
    if (traceIds.has(traceId)) return;
    if (traceIds.size >= maxReportedGaps) traceIds.clear();
    reportedGaps.set(this.#state, traceIds.add(traceId));
    this.#state.coverage.unreadable += 1;
    this.alerts.emit({ state: 'gap', traceId });
  }

  /** Returns the caveats of an alert, or null if spans in another cell refute the match. */
  async #confirm(traceId: string): Promise<Caveats | null> {
    const { checkCells, caveats } = this.#round;
    const refutedIds = await checkCells?.(this.rule, [traceId]);
    if (refutedIds === null) return { ...caveats, unconfirmed: true };
    return refutedIds?.has(traceId) === true ? null : caveats;
  }
}

/** Closes the alerts of a removed rule. Those that a successor matches open again under that rule's name. */
export async function* closeRemovedTraceRule(
  round: Round,
  log: AlertLog,
  state: TraceRuleState,
  successors: readonly TraceEvaluation[],
): AsyncGenerator<void, void, void> {
  const alerts = new TraceAlerts(round, log, state);
  let heirs: TraceAlerts[] = [];
  const precedesRemoval = ({ firedAtMs }: OverflowBatch): boolean => firedAtMs < (state.removedAtMs ?? 0);
  const judge: AlertJudge = {
    rule: state,
    findRefuted: async () => null,
    async judge(alert) {
      heirs = [];
      for (const successor of successors) {
        const reason = await successor.judge(alert, 0, false);
        if (reason === 'deleted') return reason;
        if (reason === null && !(await successor.alerts.isInOverflow(alert.traceId, precedesRemoval)))
          heirs.push(successor.alerts);
      }
      return 'rule-changed';
    },
    onClose({ traceId, ...caveats }) {
      for (const heir of heirs) if (!heir.isListedAsOpen(traceId)) heir.open(traceId, round.nowMs, caveats);
    },
  };
  if (state.overflow !== null) state.overflow.reason ??= 'rule-changed';
  await alerts.recheckTracked(judge);
  yield* alerts.sweepOverflow(judge);
}
