/**
 * Breaks down the latency difference between two traces by call path. Two calls share a path if they and all their
 * ancestors have the same service, name and address. Each call contributes its self time on the critical path.
 *
 * Invariant: the deltas of all lines add up to the difference between the durations of the two roots.
 */
import { formatCall, noIndex, getServiceName, type Trace } from '../../trace/trace.ts';
import type { CriticalPath } from '../../trace/critical-path.ts';

export interface ComparedTrace {
  readonly trace: Trace;
  readonly path: CriticalPath;
}

/** The calls of one trace on one call path. */
export interface CallStats {
  /** Total self time of these calls on the critical path. */
  readonly selfNs: number;
  readonly callCount: number;
  /**
   * The call with the most self time or, if the trace has no call on this path, a call on the nearest ancestor path.
   */
  readonly span: number;
}

export interface BreakdownLine {
  readonly service: string;
  /** Includes the called address. */
  readonly name: string;
  /** The caller's name, or empty for the root. */
  readonly caller: string;
  readonly a: CallStats;
  readonly b: CallStats;
  /** `a.selfNs - b.selfNs` */
  readonly deltaNs: number;
}

/** Returns the lines by descending absolute delta. Omits calls that are on neither critical path. */
export function computeBreakdown(a: ComparedTrace, b: ComparedTrace): BreakdownLine[] {
  const callPaths = new CallPathTable();
  const [totalsA, totalsB] = [callPaths.accumulate(a), callPaths.accumulate(b)];
  const lines: BreakdownLine[] = [];
  for (const [pathId, { service, name, parentPath }] of callPaths.paths.entries()) {
    const [statsA, statsB] = [callPaths.getStats(totalsA, pathId), callPaths.getStats(totalsB, pathId)];
    if (statsA.selfNs === 0 && statsB.selfNs === 0) continue;
    const caller = callPaths.paths[parentPath]?.name ?? '';
    lines.push({ service, name, caller, a: statsA, b: statsB, deltaNs: statsA.selfNs - statsB.selfNs });
  }
  return lines.sort((x, y) => Math.abs(y.deltaNs) - Math.abs(x.deltaNs));
}

interface CallPath {
  readonly service: string;
  readonly name: string;
  /** The caller's path, or `noIndex`. */
  readonly parentPath: number;
}

/** Statistics by path ID, stored as columns because large traces have very many paths. */
interface PathTotals {
  /** These three columns correspond to `selfNs`, `callCount` and `span` of `CallStats`. */
  readonly pathNs: number[];
  readonly calls: number[];
  readonly span: number[];
}

const twoPow32 = 2 ** 32;

class CallPathTable {
  /** The paths by ID. A parent path always precedes its children. */
  readonly paths: CallPath[] = [];
  readonly #operationIds = new Map<string, number>();
  /** Path IDs, keyed by parent path and operation ID. */
  readonly #pathIds = new Map<number, number>();

  /** Sums the calls on each path. Both roots share one path, regardless of their names. */
  accumulate({ trace, path: { root, selfNs } }: ComparedTrace): PathTotals {
    const totals: PathTotals = { pathNs: [], calls: [], span: [] };
    const pathBySpan = new Int32Array(trace.count).fill(noIndex);
    /** Maps this trace's operation IDs to IDs that both traces share. */
    const sharedOperationIds = new Int32Array(trace.operationCount).fill(noIndex);
    for (const span of trace.order) {
      const caller = trace.parent[span] as number;
      const parentPath = span === root || caller === noIndex ? noIndex : (pathBySpan[caller] as number);
      // Skip spans under another root.
      if (parentPath === noIndex && span !== root) continue;
      const operationId = trace.operation[span] as number;
      if (sharedOperationIds[operationId] === noIndex)
        sharedOperationIds[operationId] = this.#internOperation(trace, span);
      const pathId = this.#internPath(trace, span, parentPath, sharedOperationIds[operationId] as number);
      pathBySpan[span] = pathId;
      const ns = selfNs[span] as number;
      const longestSpan = totals.span[pathId];
      if (longestSpan === undefined || ns > (selfNs[longestSpan] as number)) totals.span[pathId] = span;
      totals.pathNs[pathId] = (totals.pathNs[pathId] ?? 0) + ns;
      totals.calls[pathId] = (totals.calls[pathId] ?? 0) + 1;
    }
    return totals;
  }

  getStats({ pathNs, calls, span }: PathTotals, pathId: number): CallStats {
    let nearestPath = pathId;
    while (nearestPath !== noIndex && span[nearestPath] === undefined)
      nearestPath = this.paths[nearestPath]?.parentPath ?? noIndex;
    return { selfNs: pathNs[pathId] ?? 0, callCount: calls[pathId] ?? 0, span: span[nearestPath] ?? noIndex };
  }

  #internOperation(trace: Trace, span: number): number {
    const key = `${getServiceName(trace, span)}\n${formatCall(trace, span)}`;
    const id = this.#operationIds.get(key) ?? this.#operationIds.size;
    this.#operationIds.set(key, id);
    return id;
  }

  #internPath(trace: Trace, span: number, parentPath: number, operation: number): number {
    const key = parentPath === noIndex ? noIndex : parentPath * twoPow32 + operation;
    const id = this.#pathIds.get(key);
    if (id !== undefined) return id;
    const pathId =
      this.paths.push({ service: getServiceName(trace, span), name: formatCall(trace, span), parentPath }) - 1;
    this.#pathIds.set(key, pathId);
    return pathId;
  }
}

const maxLines = 12;
/** Lines below this fraction of the largest delta are insignificant. */
const minDeltaFraction = 0.02;

/** Returns the number of lines to show before the rest are collapsed into one row. */
export function countSignificantLines(lines: readonly BreakdownLine[]): number {
  const minDeltaNs = Math.abs(lines[0]?.deltaNs ?? 0) * minDeltaFraction;
  const count = lines.findIndex(({ deltaNs }, index) => index >= maxLines || Math.abs(deltaNs) < minDeltaNs);
  // Show a single remaining line, because it takes no more room than a summary row.
  return count === noIndex || count === lines.length - 1 ? lines.length : count;
}
