/**
 * Schedules the rules within one round. Rules take turns, and those that have waited longest go first, so a slow rule
 * falls behind without sampling and without starving the others. A rule's failure is recorded in its state.
 *
 * A round does not wait for a slow read. That rule stays *busy* and sits out the following rounds, and its transitions
 * join whichever event is next.
 */
import { toError } from '../../common/errors.ts';
import { minuteMs } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import type { CallCostEstimator } from '../../query/agents/trace-calls.ts';
import type { ReadViewFactory } from '../views/read-views.ts';
import { AlertLog } from './alert-log.ts';
import { type AlertRule, findWindowEndMs, type ThresholdRule, type TraceRule } from './alert-rule.ts';
import { findRuleState, isOpen, listAlerts, type RuleState, type ThresholdRuleState } from './alert-state.ts';
import { MissedSpans } from './missed-spans.ts';
import { isSuccessor } from './rule-edits.ts';
import { applyMeasurement, closeRemovedThresholdRule, type TransitionSink } from './threshold-evaluation.ts';
import { isRoundFull } from './trace-alerts.ts';
import { closeRemovedTraceRule, TraceEvaluation, type TraceRound } from './trace-evaluation.ts';
import { measureWindow, type ThresholdReads } from './window-measurement.ts';

export interface ThresholdSource {
  readonly views: ReadViewFactory;
  readonly toReads: (views: ReadViewFactory) => ThresholdReads;
  readonly estimateCost: CallCostEstimator;
}

export interface ScheduledRound extends TraceRound {
  readonly clock: Clock;
  /** Aborted when the round's state is discarded. */
  readonly signal: AbortSignal;
  readonly isCanceled: () => boolean;
  readonly busyStates: Set<RuleState>;
  /** The work that has outlasted its round. */
  readonly background: Set<Promise<unknown>>;
  /** Whether all connected voters have the leader's rules, so that the alerts of removed rules can close. */
  readonly isAgreed: boolean;
  /** Why no deadline can pass, or null. */
  readonly clockError: string | null;
}

/** The time for each kind of rule. Transitions are committed, and so delivered, only afterward. */
const roundBudgetMs = 3_000;
/** How long a round waits for a step that began within its budget, or for one threshold. */
const stepBudgetMs = 1_000;
/** Ends before the next window of a long rule is due. */
const thresholdTimeoutMs = 4 * minuteMs;
/**
 * A trace rule mostly waits: for a worker, for the trace index, and for its turn on a busy event loop. These waits
 * overlap across rules, while the throttle limits their combined CPU time.
 */
const maxConcurrentRules = 8;
const maxErrorLength = 300;

/** `attemptedEndMs` is the end of the last window whose evaluation has started. */
const evaluatedRules = new WeakMap<
  ThresholdRuleState,
  { rule: ThresholdRule; missed: MissedSpans; attemptedEndMs: number }
>();

export const describeFailure = (error: unknown): string => toError(error).message.slice(0, maxErrorLength);

function listInTurn<Rule extends AlertRule>(rules: readonly Rule[], round: ScheduledRound) {
  return rules
    .flatMap((rule) => {
      const state = findRuleState(round.state, rule);
      return state === null || round.busyStates.has(state) ? [] : [{ rule, state }];
    })
    .toSorted((a, b) => (a.state.evaluatedAtMs ?? 0) - (b.state.evaluatedAtMs ?? 0));
}

/** Returns the states of removed rules whose alerts must close now. */
const listRemoved = ({ state: { rules }, isAgreed, busyStates }: ScheduledRound): RuleState[] =>
  Object.values(rules).filter(
    (state) => isAgreed && state.removedAtMs !== null && !busyStates.has(state) && listAlerts(state).some(isOpen),
  );

function startBudget(round: ScheduledRound): () => boolean {
  const endMs = round.clock.monotonicMs() + roundBudgetMs;
  return () => round.isCanceled() || isRoundFull(round) || round.clock.monotonicMs() >= endMs;
}

/** Resolves with null if the work is still running after `budgetMs`. It then continues in the background. */
function waitAtMost<Result>({ clock, background }: ScheduledRound, work: Promise<Result>, budgetMs: number) {
  background.add(work);
  return new Promise<Result | null>((resolve, reject) => {
    const cancelTimer = clock.after(budgetMs, () => resolve(null));
    void work.then(resolve, reject).finally(() => {
      cancelTimer();
      background.delete(work);
    });
  });
}

/** Resolves with true if work remains. */
export async function runTraceRules(
  round: ScheduledRound,
  rules: readonly TraceRule[],
  views: ReadViewFactory,
): Promise<boolean> {
  if (rules.length === 0 && !listRemoved(round).some(({ kind }) => kind === 'trace')) return false;
  const isOver = startBudget(round);
  const run = (log: AlertLog): Promise<boolean> => takeTurns(round, rules, log, isOver);
  const work = AlertLog.use(views, run, views.resources.throttle.alertRules);
  return (await waitAtMost(round, work, roundBudgetMs + stepBudgetMs)) ?? true;
}

async function takeTurns(
  round: ScheduledRound,
  rules: readonly TraceRule[],
  log: AlertLog,
  isOver: () => boolean,
): Promise<boolean> {
  const { clock, nowMs, busyStates } = round;
  const concurrency = Math.max(1, Math.min(maxConcurrentRules, rules.length));
  const shareMs = (roundBudgetMs * concurrency) / Math.max(1, rules.length);
  const queue = listInTurn(rules, round).map(({ rule, state }) => ({
    state,
    afterMs: rule.afterMs,
    steps: new TraceEvaluation(round, log, rule, state).run(shareMs),
    usedMs: 0,
  }));
  for (const state of listRemoved(round)) {
    if (state.kind !== 'trace') continue;
    const successors = rules.flatMap((rule) => {
      const successorState = isSuccessor(rule, state) ? findRuleState(round.state, rule) : null;
      return successorState === null ? [] : new TraceEvaluation(round, log, rule, successorState);
    });
    queue.unshift({ state, afterMs: 0, steps: closeRemovedTraceRule(round, log, state, successors), usedMs: 0 });
  }
  const drainQueue = async (): Promise<void> => {
    while (!isOver()) {
      // Round robin keeps the rules on the same cached blocks. A rule that has used its share waits for the others.
      const [task] = queue.splice(
        Math.max(
          0,
          queue.findIndex(({ usedMs }) => usedMs < shareMs),
        ),
        1,
      );
      if (task === undefined) break;
      const startMs = clock.monotonicMs();
      task.state.evaluatedAtMs = nowMs;
      busyStates.add(task.state);
      try {
        if ((await task.steps.next()).done !== true) queue.push(task);
        task.state.error = round.clockError;
      } catch (error) {
        task.state.error = describeFailure(error);
      }
      busyStates.delete(task.state);
      task.usedMs += clock.monotonicMs() - startMs;
    }
  };
  await Promise.all(Array.from({ length: concurrency }, drainQueue));
  for (const { afterMs, state } of queue) {
    const oldestMs = await log.readTimeMs(Math.min(log.lastIndex, state.cursor.index + 1)).catch(() => 0);
    state.caughtUpAtMs = Math.max(state.caughtUpAtMs, Math.min(nowMs, oldestMs + afterMs));
  }
  return queue.length > 0 || isRoundFull(round);
}

/** Resolves with true if work remains. */
export async function runThresholdRules(
  round: ScheduledRound,
  rules: readonly ThresholdRule[],
  source: ThresholdSource,
): Promise<boolean> {
  const { nowMs, transitions, caveats, busyStates, clockError } = round;
  const isOver = startBudget(round);
  const sink: TransitionSink = { transitions, caveats, isFull: () => isRoundFull(round) };
  for (const state of listRemoved(round)) if (state.kind === 'threshold') closeRemovedThresholdRule(state, nowMs, sink);
  for (const { rule, state } of listInTurn(rules, round)) {
    const previous = evaluatedRules.get(state);
    const progress = previous?.rule === rule ? previous : { rule, missed: new MissedSpans(rule), attemptedEndMs: 0 };
    evaluatedRules.set(state, progress);
    const windowEndMs = findWindowEndMs(rule, nowMs);
    const hasFailed = state.error !== null;
    const isRetryDue = hasFailed && nowMs - (state.evaluatedAtMs ?? 0) >= minuteMs;
    const isUnfinished = windowEndMs > state.windowEndMs || state.due !== undefined;
    const isDue = isRetryDue || (isUnfinished && (!hasFailed || windowEndMs > progress.attemptedEndMs));
    if (clockError !== null) state.error = clockError;
    // A longer `after` moves the window back, to incidents that have already been reported.
    else if (isDue && windowEndMs >= state.windowEndMs) {
      if (isOver()) return true;
      progress.attemptedEndMs = windowEndMs;
      state.evaluatedAtMs = nowMs;
      busyStates.add(state);
      const evaluation = evaluateWindow(rule, state, windowEndMs, { ...source, ...progress, sink, round })
        .then((isDone) => void (isDone || (progress.attemptedEndMs = 0)))
        .catch((error: unknown) => void (state.error = describeFailure(error)))
        .finally(() => busyStates.delete(state));
      await waitAtMost(round, evaluation, stepBudgetMs);
    } else if (state.error === null) state.caughtUpAtMs = nowMs;
  }
  return isRoundFull(round);
}

/** Resolves with false if the event has no room for all transitions. */
async function evaluateWindow(
  rule: ThresholdRule,
  state: ThresholdRuleState,
  windowEndMs: number,
  context: ThresholdSource & { missed: MissedSpans; sink: TransitionSink; round: ScheduledRound },
): Promise<boolean> {
  const { views, toReads, estimateCost, missed, sink, round } = context;
  const window = { fromMs: Math.max(0, windowEndMs - rule.windowMs), toMs: windowEndMs };
  const arrivals = { fromMs: window.fromMs, toMs: windowEndMs + rule.afterMs };
  const control = { timeoutMs: thresholdTimeoutMs, signal: round.signal };
  const measurement = await views.narrowToTenant(rule.tenant).runLong(control, async (longViews) => {
    // Earlier arrivals precede the rule, or an earlier evaluation has counted them.
    const lateFromMs = (state.windowEndMs === 0 ? windowEndMs : state.windowEndMs) + rule.afterMs;
    const lateCount = await AlertLog.use(longViews, (log) => missed.advance(log, arrivals, lateFromMs));
    state.coverage.late += lateCount;
    return measureWindow(rule, { ...window, reads: toReads(longViews), estimateCost, moved: missed.moved });
  });
  const result = applyMeasurement(rule, state, windowEndMs, measurement, sink);
  if (result === 'full') {
    state.due ??= 'again';
    return false;
  }
  state.windowEndMs = windowEndMs;
  delete state.due;
  state.error = result.error?.slice(0, maxErrorLength) ?? null;
  if (state.error === null) state.caughtUpAtMs = round.nowMs;
  return true;
}
