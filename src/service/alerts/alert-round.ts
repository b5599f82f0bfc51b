/**
 * Schedules the rules within one round. Rules take turns, and those that have waited longest go first, so a slow rule
 * falls behind without sampling and without starving the others. A rule's failure is recorded in its state.
 */
import { toError } from '../../common/errors.ts';
import { minuteMs } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import type { AlertLog } from './alert-log.ts';
import type { AlertRule, ThresholdRule, TraceRule } from './alert-rule.ts';
import { type AlertState, findRuleState, type ThresholdRuleState } from './alert-state.ts';
import { evaluateThreshold, findWindowEndMs, type ThresholdSource } from './threshold-evaluation.ts';
import { isRoundFull, type Round, TraceEvaluation } from './trace-evaluation.ts';

export interface ScheduledRound extends Round {
  readonly state: AlertState;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly isCanceled: () => boolean;
}

/** The time for each kind of rule. Transitions are committed, and so delivered, only afterward. */
const roundBudgetMs = 3_000;
/**
 * A trace rule mostly waits: for a worker, for the trace index, and for its turn on a busy event loop. These waits
 * overlap across rules, while the throttle limits their combined CPU time.
 */
const maxConcurrentRules = 8;
const maxErrorLength = 300;

/** Lets an edited threshold take effect before its next window is due, which can be hours away. */
const evaluatedRules = new WeakMap<ThresholdRuleState, ThresholdRule>();

export const describeFailure = (error: unknown): string => toError(error).message.slice(0, maxErrorLength);

function listInTurn<Rule extends AlertRule>(rules: readonly Rule[], alertState: AlertState) {
  return rules
    .flatMap((rule) => {
      const state = findRuleState(alertState, rule);
      return state === null ? [] : [{ rule, state }];
    })
    .toSorted((a, b) => (a.state.evaluatedAtMs ?? 0) - (b.state.evaluatedAtMs ?? 0));
}

function startBudget(round: ScheduledRound): () => boolean {
  const endMs = round.clock.monotonicMs() + roundBudgetMs;
  return () => round.isCanceled() || isRoundFull(round) || round.clock.monotonicMs() >= endMs;
}

/** Resolves with true if work remains. */
export async function runTraceRules(
  round: ScheduledRound,
  rules: readonly TraceRule[],
  log: AlertLog,
): Promise<boolean> {
  const { clock, nowMs } = round;
  const isOver = startBudget(round);
  const concurrency = Math.min(maxConcurrentRules, rules.length);
  const shareMs = (roundBudgetMs * concurrency) / rules.length;
  const queue = listInTurn(rules, round.state).map(({ rule, state }) => ({
    rule,
    state,
    steps: new TraceEvaluation(round, log, rule, state).run(shareMs),
    usedMs: 0,
  }));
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
      try {
        if ((await task.steps.next()).done !== true) queue.push(task);
        task.state.error = null;
      } catch (error) {
        task.state.error = describeFailure(error);
      }
      task.usedMs += clock.monotonicMs() - startMs;
    }
  };
  await Promise.all(Array.from({ length: concurrency }, drainQueue));
  for (const { rule, state } of queue) {
    const oldestMs = await log.readTimeMs(Math.min(log.lastIndex, state.cursor.index + 1)).catch(() => 0);
    state.caughtUpAtMs = Math.max(state.caughtUpAtMs, Math.min(nowMs, oldestMs + rule.afterMs));
  }
  return queue.length > 0 || isRoundFull(round);
}

/** Resolves with true if work remains. */
export async function runThresholdRules(
  round: ScheduledRound,
  rules: readonly ThresholdRule[],
  source: ThresholdSource,
): Promise<boolean> {
  const { nowMs, caveats } = round;
  const isOver = startBudget(round);
  for (const { rule, state } of listInTurn(rules, round.state)) {
    const isEdited = evaluatedRules.get(state) !== rule;
    if (!isEdited && state.error !== null && nowMs - (state.evaluatedAtMs ?? 0) < minuteMs) continue;
    const windowEndMs = findWindowEndMs(rule, nowMs);
    try {
      if (windowEndMs > state.windowEndMs || isEdited || state.error !== null) {
        if (isOver()) return true;
        evaluatedRules.set(state, rule);
        if ((state.alert?.closedAtMs ?? Infinity) <= nowMs - round.limits.alertClosedMs) state.alert = null;
        state.evaluatedAtMs = nowMs;
        const transition = await evaluateThreshold(rule, state, windowEndMs, { ...source, caveats });
        if (transition !== null) round.transitions.push(transition);
      }
      state.error = null;
      state.caughtUpAtMs = nowMs;
    } catch (error) {
      state.error = describeFailure(error);
    }
  }
  return false;
}
