/**
 * TraceQL's structural operators: parent, child, ancestor, descendant and sibling. They work on nested set numbers (the
 * `left` and `right` of a span, not the sides of an operator), so any query takes near-linear time in the span count.
 */
import type { TreeSpan } from './span-tree.ts';
import type { Relation } from './ast.ts';

/** Whether a span of the right side is related to any span of the left side. */
export type RelationPredicate = (span: TreeSpan) => boolean;

const inverseOperators = { '>': '<', '<': '>', '>>': '<<', '<<': '>>', '~': '~' } as const;

/** For example, `left > right` selects the spans of `right` that are children of spans of `left`. */
export function applyRelation(
  { operator, selects }: Relation,
  left: readonly TreeSpan[],
  right: readonly TreeSpan[],
): TreeSpan[] {
  const hasMatch = compileRelation(operator, left);
  if (selects === 'unmatched') return right.filter((span) => !hasMatch(span));
  const matched = right.filter(hasMatch);
  if (selects === 'right') return matched;
  return [...new Set([...matched, ...left.filter(compileRelation(inverseOperators[operator], right))])];
}

function compileRelation(operator: Relation['operator'], relatedSpans: readonly TreeSpan[]): RelationPredicate {
  // Spans that are not connected to a root have no relatives.
  const connectedSpans = relatedSpans.filter(({ left }) => left > 0);
  switch (operator) {
    case '>': {
      const parentLefts = new Set(connectedSpans.map(({ left }) => left));
      return ({ parent }) => parentLefts.has(parent);
    }
    case '<': {
      const parentLefts = new Set(connectedSpans.map(({ parent }) => parent));
      return ({ left }) => left > 0 && parentLefts.has(left);
    }
    case '~': {
      const siblings = new Map<number, Set<TreeSpan>>();
      for (const span of connectedSpans) siblings.set(span.parent, (siblings.get(span.parent) ?? new Set()).add(span));
      return (span) => {
        const group = siblings.get(span.parent);
        return group !== undefined && group.size > (group.has(span) ? 1 : 0);
      };
    }
    case '>>': {
      const ancestorLefts = Float64Array.from(connectedSpans, ({ left }) => left).sort();
      const rightByLeft = new Map(connectedSpans.map(({ left, right }) => [left, right]));
      // Intervals are nested or disjoint, so a span has an ancestor if an interval that starts before it ends after it.
      let maxRight = 0;
      const maxRightByPrefix = ancestorLefts.map((left) => (maxRight = Math.max(maxRight, rightByLeft.get(left) ?? 0)));
      return ({ left }) => left > 0 && (maxRightByPrefix[countBelow(ancestorLefts, left) - 1] ?? 0) > left;
    }
    default: {
      const descendantLefts = Float64Array.from(connectedSpans, ({ left }) => left).sort();
      return ({ left, right }) => countBelow(descendantLefts, right) > countBelow(descendantLefts, left + 1);
    }
  }
}

/** Counts the numbers below `limit` by binary search. `numbers` must be sorted. */
function countBelow(numbers: Float64Array, limit: number): number {
  let low = 0;
  let high = numbers.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((numbers[middle] as number) < limit) low = middle + 1;
    else high = middle;
  }
  return low;
}
