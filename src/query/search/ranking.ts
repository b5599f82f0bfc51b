/**
 * Where a trace stands among the results of a search. Its rank is a time in ns, and newer traces come first:
 *
 * - `some`: the highest start time among the spans that meet the condition.
 * - `and`: the lowest rank of its operands. `or`: the highest rank among the operands that hold.
 * - `none` and `duration` have no rank of their own. Where nothing else has one, the newest span of the trace counts.
 *
 * A *driver* is a condition on single spans that every matching trace meets somewhere. No trace ranks above the newest span
 * that meets the driver. So a search looks for such spans, newest first, and checks their traces.
 */
import type { SpanCondition, TraceCondition } from '../language/query.ts';

const everySpan: TraceCondition = { kind: 'some', spans: { kind: 'and', of: [] } };

/** The same condition, in a form in which every way to meet it has a rank. */
export function ranked(condition: TraceCondition): TraceCondition {
  if (condition.kind === 'or') return { kind: 'or', of: condition.of.map(ranked) };
  return hasRank(condition) ? condition : { kind: 'and', of: [condition, everySpan] };
}

function hasRank(condition: TraceCondition): boolean {
  switch (condition.kind) {
    case 'some':
      return true;
    case 'and':
      return condition.of.some(hasRank);
    case 'or':
      return condition.of.every(hasRank);
    default:
      return false;
  }
}

export interface Driver {
  readonly spans: SpanCondition;
  /** Which operand drives, for each `and` that leaves a choice. The next page of a search needs the same driver. */
  readonly choices: readonly number[];
}

/** How much there is to search for a condition on single spans, in any unit. */
export type CostOf = (spans: SpanCondition) => number;

/** The driver of a ranked condition that costs least. */
export function cheapestDriver(condition: TraceCondition, costOf: CostOf): Driver {
  return driverAndCost(condition, costOf);
}

function driverAndCost(condition: TraceCondition, costOf: CostOf): Driver & { readonly cost: number } {
  switch (condition.kind) {
    case 'some':
      return { spans: condition.spans, choices: [], cost: costOf(condition.spans) };
    case 'or': {
      const drivers = condition.of.map((operand) => driverAndCost(operand, costOf));
      return {
        spans: { kind: 'or', of: drivers.map(({ spans }) => spans) },
        choices: drivers.flatMap(({ choices }) => choices),
        cost: drivers.reduce((sum, { cost }) => sum + cost, 0),
      };
    }
    default: {
      const drivers = driving(condition).map((operand) => driverAndCost(operand, costOf));
      const cheapest = drivers.reduce((best, driver) => (driver.cost < best.cost ? driver : best));
      return { ...cheapest, choices: [drivers.indexOf(cheapest), ...cheapest.choices] };
    }
  }
}

/** The driver with these choices. Throws a RangeError if the condition does not have them. */
export function chosenDriver(condition: TraceCondition, choices: readonly number[]): Driver {
  const left = [...choices];
  const spansOf = (traces: TraceCondition): SpanCondition => {
    if (traces.kind === 'some') return traces.spans;
    if (traces.kind === 'or') return { kind: 'or', of: traces.of.map(spansOf) };
    const chosen = driving(traces)[left.shift() ?? -1];
    if (chosen === undefined) throw new RangeError('the query has no such driver');
    return spansOf(chosen);
  };
  return { spans: spansOf(condition), choices };
}

/** Whether the condition has a driver with these choices. They come from a client. */
export function hasChoices(condition: TraceCondition, choices: readonly number[]): boolean {
  try {
    chosenDriver(condition, choices);
    return true;
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
}

/** The operands of an `and` that can drive a search. */
function driving(condition: TraceCondition): TraceCondition[] {
  return condition.kind === 'and' ? condition.of.filter(hasRank) : [];
}
