/** Visits the spans that an aggregation measures if its query or its keys depend on other spans of their traces. */
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { nsPerMinute } from '../../common/units.ts';
import { mergeProgress } from '../merge.ts';
import { TraceSpanFeeder } from '../aggregators/trace-span-feeder.ts';
import { reportOmittedRecords } from '../records/joined-records.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { ReadView } from '../read-view.ts';
import { type ScanEnd, scanSpans, type SpanSelection } from '../scan/span-scan.ts';
import type { SpanSink } from '../scan/span-sink.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import { TraceValueSink } from '../scan/trace-value-sink.ts';
import { allTime, intersectTimeRanges, type TimeRangeNs } from '../time/time-range.ts';
import { noTraceValue } from '../vector/vector-constants.ts';
import { visitRemoteSpans } from './remote-spans.ts';
import type { RootValues } from './root-values.ts';
import { type JoinEnd, type JoinRequest, type JoinVisitor, joinTraces } from './trace-join.ts';
import type { TraceTable } from './trace-table.ts';
import { testsRelatives } from '../language/relatives.ts';

export interface MatchingSpanRequest extends JoinRequest, Pick<SpanSelection, 'visitedRecords' | 'keepsVersions'> {
  /** If present, it has the root of a trace whenever the sink receives one of its spans. */
  readonly roots?: RootValues | undefined;
  /** Also receives the matching traces that had to be read whole. */
  readonly onTrace?: JoinVisitor['visitTrace'] | undefined;
}

/** Bounds the memory for the values of root spans. */
const maxRootsPerBatch = 32_768;
/** Roots are scanned for within this distance of the measured spans. A trace whose root is not found is read whole. */
const rootMarginNs = 10n * nsPerMinute;

/**
 * Visits the distinct spans that meet the primary span condition, start in the time range, and belong to a matching
 * trace. Works on nodes and gateways. Rejects as `joinTraces` does.
 */
export async function scanMatchingSpans(
  request: MatchingSpanRequest,
  view: ReadView,
  sink: SpanSink,
  isDone?: () => boolean,
): Promise<JoinEnd & Pick<ScanEnd, 'maxCopies' | 'disputedTraceId'>> {
  const { traces, time, visitedRecords, roots, onTrace, keepsVersions = false } = request;
  const condition = getPrimarySpanCondition(traces);
  const feeder = new TraceSpanFeeder(traces, time, sink);
  const scans: Pick<ScanEnd, 'searchedToNs' | 'maxCopies'>[] = [];
  let rootGaps: readonly Gap[] = [];

  /** Resolves with the rows whose traces must be read whole instead. */
  async function scanRows(table: TraceTable, rows: Uint32Array): Promise<Uint32Array> {
    const source = view.remote?.join;
    const selection = { condition, visitedRecords, time, keepsVersions };
    if (source !== undefined) return visitRemoteSpans({ ...selection, table, rows }, view, source, sink.addSpan);
    const matches = {
      time: intersectTimeRanges(time, table.getTimeRange(rows)),
      traces: { mode: 'only', traceIds: await view.executor.run(table.selectIds(rows)) },
    } as const;
    scans.push(await scanSpans({ ...selection, ...matches, isDistinct: true }, view, sink, isDone));
    return new Uint32Array(0);
  }

  async function scanRowsWithRoots(table: TraceTable, rows: Uint32Array, values: RootValues): Promise<Uint32Array> {
    const sorted = await view.executor.run(table.sortNewestFirst(rows));
    const returned: number[] = [];
    for (let start = 0; start < sorted.length && isDone?.() !== true; start += maxRootsPerBatch) {
      const batch = sorted.slice(start, start + maxRootsPerBatch);
      const found = await findRoots(view, table, batch, values);
      if (found === null) {
        scans.push({ searchedToNs: intersectTimeRanges(time, table.getTimeRange(batch)).toNs, maxCopies: 0 });
        break;
      }
      const skipped = found.size === 0 ? [] : await scanRows(table, Uint32Array.from(found));
      for (const row of skipped) found.delete(row);
      for (const row of batch) if (!found.has(row)) returned.push(row);
    }
    return Uint32Array.from(returned);
  }

  /** Most traces have one root, whose values workers can read and substitute. */
  async function scanRowsByColumns(table: TraceTable, rows: Uint32Array, values: RootValues): Promise<Uint32Array> {
    const canUseColumns = view.remote === undefined && values.observer.createReader === undefined;
    const found = canUseColumns ? await findSingleRoots(view, table, rows, values) : null;
    if (found === null) return scanRowsWithRoots(table, rows, values);
    if (found.single.length > 0) await scanRows(table, found.single);
    values.clear();
    found.release();
    const returned = found.ambiguous.length === 0 ? [] : await scanRowsWithRoots(table, found.ambiguous, values);
    return Uint32Array.from([...found.rootless, ...returned]);
  }

  const end = await joinTraces(request, view, {
    isDone,
    *visitTrace(spans, traceId, gaps) {
      if (roots !== undefined && !(yield* roots.useTrace(spans))) rootGaps = mergeGaps(rootGaps, gaps);
      if (visitedRecords !== undefined) reportOmittedRecords(spans, view.onOmittedRecords);
      yield* feeder.add(spans, { keepsVersions });
      yield* onTrace?.(spans, traceId, gaps) ?? [];
    },
    async visitRows(table, rows) {
      if (testsRelatives(condition)) return rows;
      return roots === undefined ? scanRows(table, rows) : scanRowsByColumns(table, rows, roots);
    },
  });
  return {
    gaps: mergeGaps(end.gaps, rootGaps),
    searchedToNs: mergeProgress([end, ...scans].map(({ searchedToNs }) => searchedToNs)),
    maxCopies: scans.reduce((sum, { maxCopies }) => sum + maxCopies, 0),
  };
}

function getRootTime(table: TraceTable, rows: Uint32Array): TimeRangeNs {
  const { fromNs, toNs } = table.getTimeRange(rows);
  return intersectTimeRanges(allTime, { fromNs: fromNs - rootMarginNs, toNs: toNs + rootMarginNs });
}

/** The rows of a table, by whether their root spans agree on one tenant, and on one value of each key. */
interface SingleRoots extends Readonly<Record<'single' | 'ambiguous' | 'rootless', Uint32Array>> {
  readonly release: () => void;
}

/** Fills `roots` from columns. Resolves with null if the memory or the time does not suffice. */
async function findSingleRoots(
  view: ReadView,
  table: TraceTable,
  rows: Uint32Array,
  roots: RootValues,
): Promise<SingleRoots | null> {
  const { executor } = view;
  const time = getRootTime(table, rows);
  const sink = new TraceValueSink(toSingleStepGrid(time), [
    { kind: 'key', key: { provenance: 'tenant' }, namedKey: null },
    ...roots.keys.map(
      (key, position) => ({ kind: 'key', key, namedKey: roots.observer.namedKeys?.[position] ?? null }) as const,
    ),
  ]);
  const reservation = view.memory.reserve();
  // The index is a second copy of the values, and has an offset for each.
  const isFull = (): boolean => !reservation.tryResize(2 * sink.memoryBytes + 4 * (1 + roots.keys.length) * table.size);
  const traces = { mode: 'only', traceIds: await executor.run(table.selectIds(rows)) } as const;
  const state = { isFull: false };
  const selection = {
    condition: { kind: 'root' },
    visitedRecords: roots.records,
    time,
    traces,
    isDistinct: true,
  } as const;
  const { searchedToNs } = await scanSpans(selection, view, sink, () => (state.isFull ||= isFull()));
  if (searchedToNs !== null || state.isFull) {
    reservation.release();
    return null;
  }
  for (const caveat of sink.caveats) roots.observer.onCaveat?.(caveat);
  const values = await executor.run(sink.indexBy(table.ids));
  const [tenantOffsets = new Int32Array(0), ...offsets] = values.offsets;
  roots.useShared({ traceIds: table.ids, tenantOffsets, offsets, bytes: values.bytes });
  const isSingle = (row: number): boolean => values.offsets.every((byRow) => (byRow[row] as number) >= 0);
  const others = rows.filter((row) => !isSingle(row));
  return {
    single: others.length === 0 ? rows : rows.filter(isSingle),
    ambiguous: others.filter((row) => tenantOffsets[row] !== noTraceValue),
    rootless: others.filter((row) => tenantOffsets[row] === noTraceValue),
    release: reservation.release,
  };
}

/** Fills `roots`, and resolves with the rows whose root it has found. Resolves with null after a timeout. */
async function findRoots(
  view: ReadView,
  table: TraceTable,
  rows: Uint32Array,
  roots: RootValues,
): Promise<Set<number> | null> {
  const selection = { condition: { kind: 'root' }, visitedRecords: roots.records } as const;
  const [found, source] = [new Set(rows), view.remote?.join];
  roots.clear();
  if (source === undefined) {
    const time = getRootTime(table, rows);
    const traces = { mode: 'only', traceIds: await view.executor.run(table.selectIds(rows)) } as const;
    const sink = { addSpan: roots.addSpan, columns: roots.observer.createColumnSink?.(time, roots.addSpan) };
    if ((await scanSpans({ ...selection, time, traces, isDistinct: true }, view, sink)).searchedToNs !== null)
      return null;
  } else {
    const request = { ...selection, time: allTime, marginNs: rootMarginNs, table, rows: rows.slice() };
    for (const row of await visitRemoteSpans(request, view, source, roots.addSpan)) found.delete(row);
  }
  for (const row of found) if (!roots.has(table.ids.getId(row))) found.delete(row);
  return found;
}
