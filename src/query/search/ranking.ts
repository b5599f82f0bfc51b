/**
 * Ranks the results of a search. The rank of a trace is a time in ns, and higher ranks come first:
 *
 * - `some`: the latest start time among the spans that meet the condition. A span that matches only with its log
 *   records ranks at most `recordSkewNs` above the earliest of them.
 * - `and`: the lowest rank of its operands. `or`: the highest rank among the operands that hold.
 * - `none` and `duration` have no rank of their own. If nothing else has one, the newest span of the trace is used.
 *
 * The driving predicate of a query is a span condition that some span of every matching trace meets. No trace ranks
 * above its newest span that meets it. So a search scans for those spans, newest first, and evaluates the query on
 * their traces.
 */
import type { SpanCondition, TraceCondition } from '../language/query.ts';

const anySpan: TraceCondition = { kind: 'some', spans: { kind: 'and', operands: [] } };

/** Returns an equivalent condition in which every alternative has a rank. */
export function ensureRanked(condition: TraceCondition): TraceCondition {
  if (condition.kind === 'or') return { kind: 'or', operands: condition.operands.map(ensureRanked) };
  return hasRank(condition) ? condition : { kind: 'and', operands: [condition, anySpan] };
}

function hasRank(condition: TraceCondition): boolean {
  switch (condition.kind) {
    case 'some':
      return true;
    case 'and':
      return condition.operands.some(hasRank);
    case 'or':
      return condition.operands.every(hasRank);
    default:
      return false;
  }
}

export interface DrivingPredicate {
  readonly spans: SpanCondition;
  /** The index of the chosen operand of each `and`. Later pages of a search must use the same driving predicate. */
  readonly operandIndexes: readonly number[];
}

/** Estimates the cost of scanning for a span condition, in arbitrary units. */
export type CostEstimator = (spans: SpanCondition) => number;

/** Returns the cheapest driving predicate of a ranked condition. */
export function findCheapestPredicate(
  condition: TraceCondition,
  estimateCost: CostEstimator,
): DrivingPredicate & { readonly cost: number } {
  switch (condition.kind) {
    case 'some':
      return { spans: condition.spans, operandIndexes: [], cost: estimateCost(condition.spans) };
    case 'or': {
      const plans = condition.operands.map((operand) => findCheapestPredicate(operand, estimateCost));
      return {
        spans: { kind: 'or', operands: plans.map(({ spans }) => spans) },
        operandIndexes: plans.flatMap(({ operandIndexes }) => operandIndexes),
        cost: plans.reduce((sum, { cost }) => sum + cost, 0),
      };
    }
    default: {
      const plans = getRankedOperands(condition).map((operand) => findCheapestPredicate(operand, estimateCost));
      const cheapestPlan = plans.reduce((best, plan) => (plan.cost < best.cost ? plan : best));
      return { ...cheapestPlan, operandIndexes: [plans.indexOf(cheapestPlan), ...cheapestPlan.operandIndexes] };
    }
  }
}

/** Rebuilds the driving predicate of an earlier page. Throws a RangeError if the indexes do not fit the condition. */
export function restoreDrivingPredicate(
  condition: TraceCondition,
  operandIndexes: readonly number[],
): DrivingPredicate {
  const remainingIndexes = [...operandIndexes];
  const resolve = (traces: TraceCondition): SpanCondition => {
    if (traces.kind === 'some') return traces.spans;
    if (traces.kind === 'or') return { kind: 'or', operands: traces.operands.map(resolve) };
    const chosenOperand = getRankedOperands(traces)[remainingIndexes.shift() ?? -1];
    if (chosenOperand === undefined) throw new RangeError('operand index is out of range for this query');
    return resolve(chosenOperand);
  };
  return { spans: resolve(condition), operandIndexes };
}

/** Validates indexes that come from a client's page token. */
export function areOperandIndexesValid(condition: TraceCondition, operandIndexes: readonly number[]): boolean {
  try {
    restoreDrivingPredicate(condition, operandIndexes);
    return true;
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
}

/** Returns the operands of an `and` that can supply the driving predicate. */
function getRankedOperands(condition: TraceCondition): TraceCondition[] {
  return condition.kind === 'and' ? condition.operands.filter(hasRank) : [];
}
