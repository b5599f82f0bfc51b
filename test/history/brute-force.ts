/**
 * A brute-force oracle for the linearizability checker. Tries every order of the operations that respects real time,
 * and checks the reads against a grow-only set. Practical for histories of one trace with up to about eight operations.
 */
import type { History, HistoryOperation } from '../support/history.ts';

export function isLinearizableByBruteForce(history: History): boolean {
  return canLinearize(
    history.filter((operation) => operation.kind === 'read' || operation.outcome !== 'fail'),
    new Set(),
  );
}

/** Returns whether `operations` have a legal order, given the elements in `state` that were already added. */
function canLinearize(operations: History, state: ReadonlySet<string>): boolean {
  if (operations.every((operation) => operation.kind === 'add' && operation.outcome === 'unknown')) return true;
  return operations.some((next, index) => {
    const remaining = operations.toSpliced(index, 1);
    // An operation that ended before `next` started must come first. An add with an unknown outcome never ends.
    if (remaining.some((other) => other.end < getEarliestLinearizationPoint(next))) return false;
    if (next.kind === 'add') return canLinearize(remaining, new Set(state).add(next.element));
    const returned = new Set(next.elements);
    const matchesState = returned.size === state.size && next.elements.every((element) => state.has(element));
    return matchesState && canLinearize(remaining, state);
  });
}

/** A stale read may return any earlier state, so it can take effect before it started. */
function getEarliestLinearizationPoint(operation: HistoryOperation): number {
  return operation.kind === 'read' && operation.consistency === 'stale' ? -Infinity : operation.start;
}
