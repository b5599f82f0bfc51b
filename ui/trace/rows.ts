/**
 * The rows of a trace: which spans are shown, and which of them share a row. Three or more calls of the same operation
 * to the same address, with the same parent, are a group, because a thousand equal rows hide everything else.
 */
import type { Gap } from './gaps.ts';
import { childrenOf, none, type Trace } from './trace.ts';
import type { WaitPath } from './wait-path.ts';

const groupMin = 3;

export interface Folding {
  /** 1: the calls of this span are shown. */
  readonly open: Uint8Array;
  /** The first spans of the groups whose calls are shown one by one. */
  readonly openGroups: ReadonlySet<number>;
  readonly isGrouped: boolean;
  /** 1: the span may be shown. A span may only be shown if its parent may. null: all may. */
  readonly kept: Uint8Array | null;
  /** Those that are shown among the calls of the span that waited. */
  readonly gaps?: readonly Gap[];
}

/** One element for each row. */
export interface Rows {
  readonly count: number;
  /** The span, or the first one of the group. */
  readonly span: readonly number[];
  readonly depth: readonly number[];
  /** The row of the parent, or of the group around it; or -1. */
  readonly parent: readonly number[];
  /**
   * The spans of row r are `size[r]` elements of `members`, from `from[r]` on. A size of 1 is a single span, and 0 is a gap: its
   * `span` is the one that waited.
   */
  readonly from: readonly number[];
  readonly size: readonly number[];
  readonly members: readonly number[];
  /** null: there is nothing inside. */
  readonly isOpen: readonly (boolean | null)[];
  /** By row. */
  readonly gaps: ReadonlyMap<number, Gap>;
}

/** The spans below one span, as rows: `size` elements of `members` from `from` on. */
interface Entry {
  readonly from: number;
  readonly size: number;
  readonly gap?: Gap;
}

class Grouping {
  readonly members: number[] = [];
  readonly #trace: Trace;
  readonly #folding: Pick<Folding, 'isGrouped' | 'kept'>;
  /** For each operation, while `below` runs. */
  readonly #count: Uint32Array;
  readonly #next: Int32Array;

  constructor(trace: Trace, folding: Pick<Folding, 'isGrouped' | 'kept'>) {
    this.#trace = trace;
    this.#folding = folding;
    this.#count = new Uint32Array(trace.operations);
    this.#next = new Int32Array(trace.operations).fill(none);
  }

  /** The calls of a span, or of `none` the roots, in the order in which they began. */
  below(span: number): Entry[] {
    const { isGrouped, kept } = this.#folding;
    const { operation } = this.#trace;
    const count = this.#count;
    const next = this.#next;
    const { members } = this;
    const calls: number[] = [];
    for (const call of childrenOf(this.#trace, span)) if (kept === null || kept[call] === 1) calls.push(call);
    if (!isGrouped || calls.length < groupMin) return calls.map((call) => ({ from: members.push(call) - 1, size: 1 }));
    for (const call of calls) {
      const of = operation[call] as number;
      count[of] = (count[of] as number) + 1;
    }
    const entries: Entry[] = [];
    for (const call of calls) {
      const of = operation[call] as number;
      const size = count[of] as number;
      if (size < groupMin) {
        entries.push({ from: members.push(call) - 1, size: 1 });
        continue;
      }
      if (next[of] === none) {
        entries.push({ from: members.length, size });
        next[of] = members.length;
        members.length += size;
      }
      const place = next[of] as number;
      members[place] = call;
      next[of] = place + 1;
    }
    for (const call of calls) {
      const of = operation[call] as number;
      count[of] = 0;
      next[of] = none;
    }
    return entries;
  }
}

export function rowsOf(trace: Trace, folding: Folding): Rows {
  const { open, openGroups, kept } = folding;
  const grouping = new Grouping(trace, folding);
  const { members } = grouping;
  const span: number[] = [];
  const depth: number[] = [];
  const parent: number[] = [];
  const from: number[] = [];
  const size: number[] = [];
  const isOpen: (boolean | null)[] = [];
  /** What is still to be shown, the next one last. */
  const waiting: { readonly entry: Entry; readonly depth: number; readonly parent: number }[] = [];
  const push = (entries: readonly Entry[], at: number, above: number): void => {
    for (const entry of entries.toReversed()) waiting.push({ entry, depth: at, parent: above });
  };
  const hasCalls = (of: number): boolean => {
    for (const call of childrenOf(trace, of)) if (kept === null || kept[call] === 1) return true;
    return false;
  };
  const gapsIn = Map.groupBy(folding.gaps ?? [], (gap) => gap.span);
  const gaps = new Map<number, Gap>();
  /** The calls of a span and the gaps between them, in the order in which they began. */
  const below = (of: number): readonly Entry[] => {
    const calls = grouping.below(of);
    const between = gapsIn.get(of);
    if (between === undefined) return calls;
    const startOf = ({ from: at, gap }: Entry): number =>
      gap?.fromNs ?? (trace.startNs[members[at] as number] as number);
    return [...calls, ...between.map((gap) => ({ from: 0, size: 0, gap }))].sort((a, b) => startOf(a) - startOf(b));
  };
  push(below(none), 0, none);
  for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
    const { entry } = next;
    const first = (entry.gap?.span ?? members[entry.from]) as number;
    const row = span.push(first) - 1;
    depth.push(next.depth);
    parent.push(next.parent);
    from.push(entry.from);
    size.push(entry.size);
    if (entry.gap !== undefined) {
      gaps.set(row, entry.gap);
      isOpen.push(null);
    } else if (entry.size > 1) {
      const isShown = openGroups.has(first);
      isOpen.push(isShown);
      if (isShown)
        push(
          Array.from({ length: entry.size }, (_, index) => ({ from: entry.from + index, size: 1 })),
          next.depth + 1,
          row,
        );
    } else if (hasCalls(first) || gapsIn.has(first)) {
      isOpen.push(open[first] === 1);
      if (open[first] === 1) push(below(first), next.depth + 1, row);
    } else isOpen.push(null);
  }
  return { count: span.length, span, depth, parent, from, size, members, isOpen, gaps };
}

const rowsAtFirst = 80;

/**
 * What is unfolded when a trace opens: as many rows as people can read, where the time went and where errors are. Groups are
 * closed, so that there are never more rows than spans.
 */
export function firstFolding(trace: Trace, { waitNs, waitBelowNs }: WaitPath, isGrouped = true): Folding {
  const { firstChild, errorsBelow, lengthNs } = trace;
  const open = new Uint8Array(trace.count);
  const grouping = new Grouping(trace, { isGrouped, kept: null });
  let rows = 0;
  /** What could be unfolded next. */
  const closed: { readonly span: number; readonly weight: number }[] = [];
  const show = (entries: readonly Entry[]): void => {
    rows += entries.length;
    for (const { from, size } of entries) {
      const span = grouping.members[from] as number;
      if (size > 1 || firstChild[span] === none) continue;
      // What a span itself did is seen without unfolding it.
      const belowNs = (waitBelowNs[span] as number) - (waitNs[span] as number);
      closed.push({ span, weight: belowNs + ((errorsBelow[span] as number) > 0 ? lengthNs / 20 : 0) });
    }
  };
  show(grouping.below(none));
  while (closed.length > 0 && rows < rowsAtFirst) {
    let best = 0;
    for (let at = 1; at < closed.length; at += 1)
      if ((closed[at]?.weight ?? 0) > (closed[best]?.weight ?? 0)) best = at;
    const [{ span } = { span: none }] = closed.splice(best, 1);
    const inside = grouping.below(span);
    // The root is always open.
    if (rows + inside.length > rowsAtFirst && rows > 1) continue;
    open[span] = 1;
    show(inside);
  }
  return { open, openGroups: new Set(), isGrouped, kept: null };
}

/** Only these rows. They are in their order. */
export function someRows(rows: Rows, kept: readonly number[]): Rows {
  const places = new Map(kept.map((row, at) => [row, at]));
  const of = <Value>(column: readonly Value[]): Value[] => kept.map((row) => column[row] as Value);
  return {
    count: kept.length,
    members: rows.members,
    ...{
      span: of(rows.span),
      depth: of(rows.depth),
      from: of(rows.from),
      size: of(rows.size),
      isOpen: of(rows.isOpen),
    },
    parent: of(rows.parent).map((row) => places.get(row) ?? none),
    gaps: new Map(
      [...rows.gaps].flatMap(([row, gap]) => {
        const place = places.get(row);
        return place === undefined ? [] : [[place, gap]];
      }),
    ),
  };
}

/** These spans and all above them. */
export function withAncestors(trace: Trace, isWanted: (span: number) => boolean): Uint8Array {
  const kept = new Uint8Array(trace.count);
  for (let span = 0; span < trace.count; span += 1)
    if (isWanted(span))
      for (let at = span; at !== none && kept[at] === 0; at = trace.parent[at] as number) kept[at] = 1;
  return kept;
}

/** Unfolds everything around a span, so that it has a row of its own. */
export function revealing(trace: Trace, folding: Folding, span: number): Folding {
  const open = folding.open.slice();
  const openGroups = new Set(folding.openGroups);
  const grouping = new Grouping(trace, folding);
  for (let at = span; at !== none; at = trace.parent[at] as number) {
    const above = trace.parent[at] as number;
    if (above !== none) open[above] = 1;
    const around = grouping.below(above).find(({ from, size }) => isAmong(grouping.members, from, size, at));
    if (around !== undefined && around.size > 1) openGroups.add(grouping.members[around.from] as number);
  }
  return { ...folding, open, openGroups };
}

/** The row that shows a span: its own, or else that of its group; -1 if it is folded away. */
export function rowOf({ count, from, size, members }: Rows, span: number): number {
  // The row of an open group stands before those of its calls.
  for (let row = count - 1; row >= 0; row -= 1)
    if (isAmong(members, from[row] as number, size[row] as number, span)) return row;
  return -1;
}

function isAmong(members: readonly number[], from: number, size: number, span: number): boolean {
  for (let at = from; at < from + size; at += 1) if (members[at] === span) return true;
  return false;
}
