/**
 * Flattens a span tree into visible rows. Three or more sibling calls with the same operation and address form a group
 * that shares one row, because a thousand identical rows would hide everything else.
 */
import type { UntracedGap } from './gaps.ts';
import { iterateChildren, noIndex, type Trace } from './trace.ts';
import type { CriticalPath } from './critical-path.ts';

const minGroupSize = 3;

export interface ExpansionState {
  /** 1 for each span whose children are shown. */
  readonly open: Uint8Array;
  /** The expanded groups, each identified by its first span. */
  readonly openGroups: ReadonlySet<number>;
  readonly isGrouped: boolean;
  /**
   * 1 for each span that passes the filter, or null without a filter. The ancestors of a visible span must be visible.
   */
  readonly visible: Uint8Array | null;
  /** Untraced gaps to show among the children of their spans. */
  readonly gaps?: readonly UntracedGap[];
}

/** Rows in columnar form: each array has one element per row, except for `members`. */
export interface TraceRows {
  readonly count: number;
  /** The row's span, or the first span of its group. */
  readonly span: readonly number[];
  readonly depth: readonly number[];
  /** The row of the parent span or enclosing group, or -1. */
  readonly parent: readonly number[];
  /**
   * The spans of row r are the `size[r]` elements of `members` starting at `firstMember[r]`. Size 1 is a single span.
   * Size 0 is a gap, whose `span` is the span that contains it.
   */
  readonly firstMember: readonly number[];
  readonly size: readonly number[];
  readonly members: readonly number[];
  /** Null for a row that cannot be expanded. */
  readonly isOpen: readonly (boolean | null)[];
  /** Keyed by row. */
  readonly gaps: ReadonlyMap<number, UntracedGap>;
}

/** Returns the spans of a row in start order: one span, the members of a group, or none for a gap. */
export const getRowSpans = ({ members, firstMember, size }: TraceRows, row: number): number[] =>
  members.slice(firstMember[row], (firstMember[row] as number) + (size[row] as number));

/** The spans of one row: `size` elements of `members`, starting at `firstMember`. */
interface RowEntry {
  readonly firstMember: number;
  readonly size: number;
  readonly gap?: UntracedGap;
}

class SiblingGrouper {
  readonly members: number[] = [];
  readonly #trace: Trace;
  readonly #expansion: Pick<ExpansionState, 'isGrouped' | 'visible'>;
  /** Scratch space for `groupChildren`, reset after each call. */
  readonly #countByOperation: Uint32Array;
  readonly #nextSlotByOperation: Int32Array;

  constructor(trace: Trace, expansion: Pick<ExpansionState, 'isGrouped' | 'visible'>) {
    this.#trace = trace;
    this.#expansion = expansion;
    this.#countByOperation = new Uint32Array(trace.operationCount);
    this.#nextSlotByOperation = new Int32Array(trace.operationCount).fill(noIndex);
  }

  /** Returns the entries for the children of a span, or for the roots if `span` is `noIndex`, in start order. */
  groupChildren(span: number): RowEntry[] {
    const { isGrouped, visible } = this.#expansion;
    const { operation } = this.#trace;
    const countByOperation = this.#countByOperation;
    const nextSlotByOperation = this.#nextSlotByOperation;
    const { members } = this;
    const children: number[] = [];
    for (const child of iterateChildren(this.#trace, span))
      if (visible === null || visible[child] === 1) children.push(child);
    if (!isGrouped || children.length < minGroupSize)
      return children.map((child) => ({ firstMember: members.push(child) - 1, size: 1 }));
    for (const child of children) {
      const operationId = operation[child] as number;
      countByOperation[operationId] = (countByOperation[operationId] as number) + 1;
    }
    const entries: RowEntry[] = [];
    for (const child of children) {
      const operationId = operation[child] as number;
      const size = countByOperation[operationId] as number;
      if (size < minGroupSize || this.#trace.isPlaceholder[child] === 1) {
        entries.push({ firstMember: members.push(child) - 1, size: 1 });
        continue;
      }
      if (nextSlotByOperation[operationId] === noIndex) {
        entries.push({ firstMember: members.length, size });
        nextSlotByOperation[operationId] = members.length;
        members.length += size;
      }
      const slot = nextSlotByOperation[operationId] as number;
      members[slot] = child;
      nextSlotByOperation[operationId] = slot + 1;
    }
    for (const child of children) {
      const operationId = operation[child] as number;
      countByOperation[operationId] = 0;
      nextSlotByOperation[operationId] = noIndex;
    }
    return entries;
  }
}

export function buildRows(trace: Trace, expansion: ExpansionState): TraceRows {
  const { open, openGroups, visible } = expansion;
  const grouper = new SiblingGrouper(trace, expansion);
  const { members } = grouper;
  const span: number[] = [];
  const depth: number[] = [];
  const parent: number[] = [];
  const firstMember: number[] = [];
  const size: number[] = [];
  const isOpen: (boolean | null)[] = [];
  /** Entries still to be emitted, for an iterative depth-first traversal. */
  const stack: { readonly entry: RowEntry; readonly depth: number; readonly parent: number }[] = [];
  const pushEntries = (entries: readonly RowEntry[], rowDepth: number, parentRow: number): void => {
    for (const entry of entries.toReversed()) stack.push({ entry, depth: rowDepth, parent: parentRow });
  };
  const hasVisibleChildren = (parentSpan: number): boolean => {
    for (const child of iterateChildren(trace, parentSpan)) if (visible === null || visible[child] === 1) return true;
    return false;
  };
  const gapsBySpan = Map.groupBy(expansion.gaps ?? [], (gap) => gap.span);
  const gaps = new Map<number, UntracedGap>();
  /** Returns the children of a span and the gaps between them, in start order. */
  const getChildEntries = (parentSpan: number): readonly RowEntry[] => {
    const entries = grouper.groupChildren(parentSpan);
    const spanGaps = gapsBySpan.get(parentSpan);
    if (spanGaps === undefined) return entries;
    const getStartNs = ({ firstMember: memberIndex, gap }: RowEntry): number =>
      gap?.fromNs ?? (trace.startNs[members[memberIndex] as number] as number);
    return [...entries, ...spanGaps.map((gap) => ({ firstMember: 0, size: 0, gap }))].sort(
      (a, b) => getStartNs(a) - getStartNs(b),
    );
  };
  pushEntries(getChildEntries(noIndex), 0, noIndex);
  for (let stackItem = stack.pop(); stackItem !== undefined; stackItem = stack.pop()) {
    const { entry } = stackItem;
    const firstSpan = (entry.gap?.span ?? members[entry.firstMember]) as number;
    const row = span.push(firstSpan) - 1;
    depth.push(stackItem.depth);
    parent.push(stackItem.parent);
    firstMember.push(entry.firstMember);
    size.push(entry.size);
    if (entry.gap !== undefined) {
      gaps.set(row, entry.gap);
      isOpen.push(null);
    } else if (entry.size > 1) {
      const isGroupOpen = openGroups.has(firstSpan);
      isOpen.push(isGroupOpen);
      if (isGroupOpen)
        pushEntries(
          Array.from({ length: entry.size }, (_, index) => ({ firstMember: entry.firstMember + index, size: 1 })),
          stackItem.depth + 1,
          row,
        );
    } else if (hasVisibleChildren(firstSpan) || gapsBySpan.has(firstSpan)) {
      isOpen.push(open[firstSpan] === 1);
      if (open[firstSpan] === 1) pushEntries(getChildEntries(firstSpan), stackItem.depth + 1, row);
    } else isOpen.push(null);
  }
  return { count: span.length, span, depth, parent, firstMember, size, members, isOpen, gaps };
}

const initialRowBudget = 80;

/**
 * Chooses which spans to expand when a trace opens. Greedily expands the spans that have the most critical-path time or
 * have failed descendants, until the row budget is exhausted. Groups stay collapsed, so there are never more rows than
 * spans.
 */
export function computeInitialExpansion(
  trace: Trace,
  { selfNs, subtreeNs }: CriticalPath,
  isGrouped = true,
): ExpansionState {
  const { firstChild, descendantErrors, extentNs } = trace;
  const open = new Uint8Array(trace.count);
  const grouper = new SiblingGrouper(trace, { isGrouped, visible: null });
  let rowCount = 0;
  /** Collapsed spans that could be expanded next. */
  const candidates: { readonly span: number; readonly weight: number }[] = [];
  const addCandidates = (entries: readonly RowEntry[]): void => {
    rowCount += entries.length;
    for (const { firstMember, size } of entries) {
      const span = grouper.members[firstMember] as number;
      if (size > 1 || firstChild[span] === noIndex) continue;
      // A span's self time is visible without expanding it.
      const descendantNs = (subtreeNs[span] as number) - (selfNs[span] as number);
      candidates.push({ span, weight: descendantNs + ((descendantErrors[span] as number) > 0 ? extentNs / 20 : 0) });
    }
  };
  addCandidates(grouper.groupChildren(noIndex));
  while (candidates.length > 0 && rowCount < initialRowBudget) {
    let bestIndex = 0;
    for (let index = 1; index < candidates.length; index += 1)
      if ((candidates[index]?.weight ?? 0) > (candidates[bestIndex]?.weight ?? 0)) bestIndex = index;
    const [{ span } = { span: noIndex }] = candidates.splice(bestIndex, 1);
    const children = grouper.groupChildren(span);
    // The root is always expanded.
    if (rowCount + children.length > initialRowBudget && rowCount > 1) continue;
    open[span] = 1;
    addCandidates(children);
  }
  return { open, openGroups: new Set(), isGrouped, visible: null };
}

/** Returns a subset of the rows. `selectedRows` must be in ascending order. */
export function pickRows(rows: TraceRows, selectedRows: readonly number[]): TraceRows {
  const newRowByOldRow = new Map(selectedRows.map((row, index) => [row, index]));
  const pickColumn = <Value>(column: readonly Value[]): Value[] => selectedRows.map((row) => column[row] as Value);
  return {
    count: selectedRows.length,
    members: rows.members,
    span: pickColumn(rows.span),
    depth: pickColumn(rows.depth),
    firstMember: pickColumn(rows.firstMember),
    size: pickColumn(rows.size),
    isOpen: pickColumn(rows.isOpen),
    parent: pickColumn(rows.parent).map((row) => newRowByOldRow.get(row) ?? noIndex),
    gaps: new Map(
      [...rows.gaps].flatMap(([row, gap]) => {
        const newRow = newRowByOldRow.get(row);
        return newRow === undefined ? [] : [[newRow, gap]];
      }),
    ),
  };
}

/** Returns a mask of the matching spans and their ancestors. */
export function maskWithAncestors(trace: Trace, predicate: (span: number) => boolean): Uint8Array {
  const isVisible = new Uint8Array(trace.count);
  for (let span = 0; span < trace.count; span += 1)
    if (predicate(span))
      for (
        let ancestor = span;
        ancestor !== noIndex && isVisible[ancestor] === 0;
        ancestor = trace.parent[ancestor] as number
      )
        isVisible[ancestor] = 1;
  return isVisible;
}

/** Expands the span's ancestors and enclosing groups, so that it gets its own row. */
export function expandToSpan(trace: Trace, expansion: ExpansionState, span: number): ExpansionState {
  const open = expansion.open.slice();
  const openGroups = new Set(expansion.openGroups);
  const grouper = new SiblingGrouper(trace, expansion);
  for (let ancestor = span; ancestor !== noIndex; ancestor = trace.parent[ancestor] as number) {
    const parentSpan = trace.parent[ancestor] as number;
    if (parentSpan !== noIndex) open[parentSpan] = 1;
    const entry = grouper
      .groupChildren(parentSpan)
      .find(({ firstMember, size }) => sliceIncludes(grouper.members, firstMember, size, ancestor));
    if (entry !== undefined && entry.size > 1) openGroups.add(grouper.members[entry.firstMember] as number);
  }
  return { ...expansion, open, openGroups };
}

/** Returns the span's own row, or else the row of its group, or -1 if the span is hidden. */
export function findRowForSpan({ count, firstMember, size, members }: TraceRows, span: number): number {
  // Scan backward, because an expanded group's row precedes the rows of its members.
  for (let row = count - 1; row >= 0; row -= 1)
    if (sliceIncludes(members, firstMember[row] as number, size[row] as number, span)) return row;
  return -1;
}

function sliceIncludes(members: readonly number[], offset: number, size: number, span: number): boolean {
  for (let index = offset; index < offset + size; index += 1) if (members[index] === span) return true;
  return false;
}
