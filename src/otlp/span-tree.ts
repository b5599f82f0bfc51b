/** Traverses the spans of a trace as a tree. Tolerates missing parents, and cycles in invalid data. */

export interface SpanTreeEntry<Span> {
  readonly span: Span;
  /** 0 for a root, and for a span whose parent is missing. */
  readonly depth: number;
  /** Whether the span is the last of its siblings. */
  readonly isLast: boolean;
  readonly hasChildren: boolean;
}

interface LinkedSpan {
  readonly spanId: string;
  readonly parentSpanId: string;
}

/**
 * Yields every span exactly once, depth first, with siblings ordered by start time. Iterative, because a trace may be a
 * single chain of 100,000 spans.
 */
export function* walkTree<Span extends LinkedSpan>(
  spans: readonly Span[],
  getStartNs: (span: Span) => bigint,
): Generator<SpanTreeEntry<Span>, void, void> {
  const sortedSpans = spans.toSorted((a, b) =>
    getStartNs(a) === getStartNs(b) ? 0 : getStartNs(a) < getStartNs(b) ? -1 : 1,
  );
  const spanIds = new Set(sortedSpans.map(({ spanId }) => spanId));
  const childrenByParentId = Map.groupBy(sortedSpans, ({ parentSpanId }) => parentSpanId);
  const visited = new Set<Span>();
  // If two different spans have the same ID, their children are placed under the first one.
  const expandedIds = new Set<string>();
  const isRoot = (span: Span): boolean => !spanIds.has(span.parentSpanId);
  // Spans that are unreachable from any root belong to cycles. The earliest such span is treated as a root.
  for (const root of [...sortedSpans.filter(isRoot), ...sortedSpans]) {
    const stack = [{ span: root, isLast: true, depth: 0 }];
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      const { span, isLast, depth } = next;
      if (visited.has(span)) continue;
      visited.add(span);
      const unvisitedChildren = expandedIds.has(span.spanId)
        ? []
        : (childrenByParentId.get(span.spanId) ?? []).filter((child) => !visited.has(child));
      expandedIds.add(span.spanId);
      yield { span, depth, isLast, hasChildren: unvisitedChildren.length > 0 };
      for (const [index, child] of unvisitedChildren.toReversed().entries())
        stack.push({ span: child, isLast: index === 0, depth: depth + 1 });
    }
  }
}
