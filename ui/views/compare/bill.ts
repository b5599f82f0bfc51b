/**
 * Which calls make the difference between two traces. Calls are the same if they have the same service and name, went to
 * the same address, and all calls above them too. What counts is the time that the end waited for a call itself, without the calls below it.
 *
 * Always holds: the differences of all lines add up to the difference between the durations of the two roots.
 */
import { formatCall, none, getServiceName, type Trace } from '../../trace/trace.ts';
import type { CriticalPath } from '../../trace/critical-path.ts';

export interface Side {
  readonly trace: Trace;
  readonly path: CriticalPath;
}

/** What one trace has at a line. */
export interface Part {
  /** ns that the end waited for these calls themselves. */
  readonly ns: number;
  readonly calls: number;
  /** The call that the end waited for longest; or, without calls, the nearest one above that is there. */
  readonly span: number;
}

export interface Line {
  readonly service: string;
  /** With what it called. */
  readonly name: string;
  /** The name of the caller; empty for the root. */
  readonly caller: string;
  readonly a: Part;
  readonly b: Part;
  /** a.ns - b.ns */
  readonly moreNs: number;
}

/** The lines with the largest differences come first. Calls that the end of neither trace waited for are left out. */
export function billOf(a: Side, b: Side): Line[] {
  const places = new Places();
  const [inA, inB] = [places.sumsOf(a), places.sumsOf(b)];
  const lines: Line[] = [];
  for (const [place, { service, name, above }] of places.all.entries()) {
    const [partA, partB] = [places.partAt(inA, place), places.partAt(inB, place)];
    if (partA.ns === 0 && partB.ns === 0) continue;
    const caller = places.all[above]?.name ?? '';
    lines.push({ service, name, caller, a: partA, b: partB, moreNs: partA.ns - partB.ns });
  }
  return lines.sort((one, other) => Math.abs(other.moreNs) - Math.abs(one.moreNs));
}

interface Place {
  readonly service: string;
  readonly name: string;
  /** The place of the caller, or `none`. */
  readonly above: number;
}

/** Parts by place, as columns: large traces have very many. */
interface Sums {
  readonly ns: number[];
  readonly calls: number[];
  readonly span: number[];
}

const twoTo32 = 2 ** 32;

class Places {
  /** Each place stands after the one above it. */
  readonly all: Place[] = [];
  readonly #operations = new Map<string, number>();
  /** By the place above, and the number of the operation. */
  readonly #byKey = new Map<number, number>();

  /** The calls at each place. The roots are at the same place, whatever their names are. */
  sumsOf({ trace, path: { root, selfNs } }: Side): Sums {
    const sums: Sums = { ns: [], calls: [], span: [] };
    const placeOf = new Int32Array(trace.count).fill(none);
    /** Numbers that both traces share, by the numbers of this one. */
    const shared = new Int32Array(trace.operationCount).fill(none);
    for (const span of trace.order) {
      const caller = trace.parent[span] as number;
      const above = span === root || caller === none ? none : (placeOf[caller] as number);
      // It belongs to another root.
      if (above === none && span !== root) continue;
      const of = trace.operation[span] as number;
      if (shared[of] === none) shared[of] = this.#operationOf(trace, span);
      const place = this.#placeOf(trace, span, above, shared[of] as number);
      placeOf[span] = place;
      const ns = selfNs[span] as number;
      const longest = sums.span[place];
      if (longest === undefined || ns > (selfNs[longest] as number)) sums.span[place] = span;
      sums.ns[place] = (sums.ns[place] ?? 0) + ns;
      sums.calls[place] = (sums.calls[place] ?? 0) + 1;
    }
    return sums;
  }

  partAt({ ns, calls, span }: Sums, place: number): Part {
    let there = place;
    while (there !== none && span[there] === undefined) there = this.all[there]?.above ?? none;
    return { ns: ns[place] ?? 0, calls: calls[place] ?? 0, span: span[there] ?? none };
  }

  #operationOf(trace: Trace, span: number): number {
    const key = `${getServiceName(trace, span)}\n${formatCall(trace, span)}`;
    const known = this.#operations.get(key) ?? this.#operations.size;
    this.#operations.set(key, known);
    return known;
  }

  #placeOf(trace: Trace, span: number, above: number, operation: number): number {
    const key = above === none ? none : above * twoTo32 + operation;
    const known = this.#byKey.get(key);
    if (known !== undefined) return known;
    const place = this.all.push({ service: getServiceName(trace, span), name: formatCall(trace, span), above }) - 1;
    this.#byKey.set(key, place);
    return place;
  }
}

const linesMost = 12;
/** Of the largest difference. What is smaller says little. */
const shareLeast = 0.02;

/** How many lines of a bill are worth a row of their own. */
export function worthReading(lines: readonly Line[]): number {
  const least = Math.abs(lines[0]?.moreNs ?? 0) * shareLeast;
  const count = lines.findIndex(({ moreNs }, at) => at >= linesMost || Math.abs(moreNs) < least);
  // One line takes no more room than the words "1 other".
  return count === none || count === lines.length - 1 ? lines.length : count;
}
