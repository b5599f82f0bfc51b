/**
 * Which spans are parents, children and siblings of others. All work on the numbers of the tree, so they take about as long
 * as the spans are many, whatever a client asks.
 */
import type { SpanPlace } from './span-tree.ts';
import type { Relation } from './syntax.ts';

/** Whether a span of the right side has a match on the left side. */
export type Matcher = (span: SpanPlace) => boolean;

const inverse = { '>': '<', '<': '>', '>>': '<<', '<<': '>>', '~': '~' } as const;

/** `left > right`: the spans of `right` are children of those of `left`. */
export function related(
  { sign, answers }: Relation,
  left: readonly SpanPlace[],
  right: readonly SpanPlace[],
): SpanPlace[] {
  const hasMatch = matcherOf(sign, left);
  if (answers === 'unmatched') return right.filter((span) => !hasMatch(span));
  const found = right.filter(hasMatch);
  if (answers === 'right') return found;
  return [...new Set([...found, ...left.filter(matcherOf(inverse[sign], right))])];
}

function matcherOf(sign: Relation['sign'], others: readonly SpanPlace[]): Matcher {
  // Spans that do not hang on a root have no relatives.
  const placed = others.filter(({ left }) => left > 0);
  switch (sign) {
    case '>': {
      const parents = new Set(placed.map(({ left }) => left));
      return ({ parent }) => parents.has(parent);
    }
    case '<': {
      const parents = new Set(placed.map(({ parent }) => parent));
      return ({ left }) => left > 0 && parents.has(left);
    }
    case '~': {
      const siblings = new Map<number, Set<SpanPlace>>();
      for (const span of placed) siblings.set(span.parent, (siblings.get(span.parent) ?? new Set()).add(span));
      return (span) => {
        const alike = siblings.get(span.parent);
        return alike !== undefined && alike.size > (alike.has(span) ? 1 : 0);
      };
    }
    case '>>': {
      const ancestors = Float64Array.from(placed, ({ left }) => left).sort();
      const rightOf = new Map(placed.map(({ left, right }) => [left, right]));
      // Two spans are apart, or one holds the other. So the highest end of those that begin before says whether one holds.
      let highest = 0;
      const ends = ancestors.map((left) => (highest = Math.max(highest, rightOf.get(left) ?? 0)));
      return ({ left }) => left > 0 && (ends[countBelow(ancestors, left) - 1] ?? 0) > left;
    }
    default: {
      const descendants = Float64Array.from(placed, ({ left }) => left).sort();
      return ({ left, right }) => countBelow(descendants, right) > countBelow(descendants, left + 1);
    }
  }
}

/** How many of the numbers are below `limit`. They ascend. */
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
