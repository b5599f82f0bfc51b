/**
 * Reads the spans of an aggregation into a `MeasureTable`. It never samples, because a sample cannot estimate a sum of
 * amounts, an extreme or a distinct count. It reads the newest spans first, and reports how far it got.
 */
import { type Gap, hasGap, mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { MiB, nsPerMs } from '../../common/units.ts';
import { type Aggregated, aggregateRollups } from '../aggregators/aggregate.ts';
import { getMaxDuplicates } from '../count-bounds.ts';
import { mergeProgress } from '../merge.ts';
import { requireArchiveSupport } from '../archive-support.ts';
import { RootValues } from '../join/root-values.ts';
import { scanMatchingSpans } from '../join/scan-matching-spans.ts';
import { selectKeyRecords } from '../language/group-key.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../language/query-rewrites.ts';
import { combineOperands, type SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { type OrphanSelection, scanOrphans } from '../records/orphan-scan.ts';
import { DisputeFinder } from '../scan/disputed-versions.ts';
import { computeCompleteFromMs } from '../rollups/rollups.ts';
import { scanDistinctSpans } from '../scan/span-scan.ts';
import { listStepStartsMs } from '../time/step-grid.ts';
import { computeCoveringStepMs, createStepsWithin } from '../time/time-steps.ts';
import type { SearchOptions } from '../search/search.ts';
import { estimateScanBytes } from '../traceql/metrics.ts';
import { keepAmountConditions, widenQuery } from './amounts/amount-conditions.ts';
import { caveats, createHashDescriber, toOmittedRecordsCaveat } from './caveats.ts';
import { canMeasureRollups, MeasureAggregator } from './measure-aggregator.ts';
import {
  listAmountAttributes,
  listPlanKeys,
  listRootKeys,
  type MeasurePlan,
  type MeasureQuery,
  measuresCost,
  needsWholeTraces,
  planMeasures,
} from './measure-plan.ts';
import { MeasureSink } from './measure-sink.ts';
import { MeasureTable } from './measure-table.ts';
import { SpanMeasurer } from './span-measurer.ts';
import { tabulateCost } from './tabulate-cost.ts';

export interface TabulationRequest extends MeasureQuery {
  /** Receives the table before a scan of this process fills it. */
  readonly onScan?: (table: MeasureTable) => void;
}

export interface Tabulation {
  /** The caller must release it, because the view of a long query outlives many tables. */
  readonly table: MeasureTable;
  /** An upper bound on the number of added spans that are copies of others. */
  readonly maxDuplicates: number;
  /** After a timeout, spans that start before this time may be missing. Otherwise 0. */
  readonly completeFromMs: number;
  /** Reports the partly expired traces that a join had to omit, and disputed amounts. */
  readonly gaps?: readonly Gap[];
}

/** Collecting this many distinct values does not slow a scan noticeably. */
const maxCheapValueBytes = MiB;

/** A gateway's view suffices only if the query has conditions on several spans, or the plan needs whole traces. Throws `bad-request`. */
export async function tabulateSpans(view: SearchOptions, query: TabulationRequest): Promise<Tabulation> {
  const plan = planMeasures(query);
  const isSpanQuery = hasOnlySpanConditions(query.traces);
  if (view.archive !== undefined) requireArchiveSupport(query.traces, needsWholeTraces(plan));
  const prefersRollups =
    view.archive === undefined &&
    isSpanQuery &&
    !needsWholeTraces(plan) &&
    canMeasureRollups(query, plan) &&
    (query.prefersRollups === true || estimateScanBytes(query.time, view) > limits.aggregateScanBytesMax);
  let tabulation = prefersRollups ? await tabulateRollups(view, query, plan) : null;
  if (tabulation === null) {
    const table = new MeasureTable(plan, { memory: view.memory });
    const halfTimeMs = (view.clock.monotonicMs() + view.deadlineMs) / 2;
    const isDone = (): boolean => {
      // Sketches alone are faster, and a complete estimate is more useful than an exact count of some of the spans.
      const isSlow = table.valueBytes > maxCheapValueBytes && view.clock.monotonicMs() > halfTimeMs;
      if (isSlow && plan.distinctState === 'both') table.discardValues();
      return table.hasOverflowed;
    };
    query.onScan?.(table);
    tabulation = await scanIntoTable(markOmittedRecords(view, table), query, table, isDone).catch(
      releaseAndThrow(table),
    );
  }
  const { table } = tabulation;
  const orphanGaps = table.hasOverflowed ? [] : await addOrphans(view, query, table).catch(releaseAndThrow(table));
  table.settle();
  const gaps = mergeGaps(tabulation.gaps ?? [], orphanGaps);
  // The searches for orphans and disputes have no order of time, so their timeout affects the whole range.
  const completeFromMs = hasGap(gaps, 'not-searched') ? toCompleteFromMs(query.time.toNs) : tabulation.completeFromMs;
  return { ...tabulation, completeFromMs, gaps };
}

/** The keys do not select records, so that grouping changes no total. */
export function toOrphanSelection({ traces, time }: MeasureQuery, plan: MeasurePlan): OrphanSelection {
  const scannedTraces = plan.amountCondition === null ? traces : widenQuery(traces);
  return { traces, scannedTraces, time, measuredRecords: selectMeasuredRecords({ ...plan, keys: [] }) };
}

function addOrphans(view: SearchOptions, query: MeasureQuery, table: MeasureTable): Promise<readonly Gap[]> {
  const roots = createRootValues(table);
  const condition = keepAmountConditions(getPrimarySpanCondition(query.traces));
  let measurer: SpanMeasurer | undefined;
  return scanOrphans(markOmittedRecords(view, table), { ...toOrphanSelection(query, table.plan), roots }, (orphan) =>
    (measurer ??= new SpanMeasurer(table, { condition, readRoot: roots?.read })).addOrphan(orphan),
  );
}

const releaseAndThrow =
  (table: MeasureTable) =>
  (error: unknown): never => {
    table.release();
    throw error;
  };

/** Names only one trace, so that the caveats stay small. */
function markOmittedRecords(view: ReadView, table: MeasureTable): ReadView {
  let firstTraceId: string | undefined;
  return {
    ...view,
    onOmittedRecords: (traceId) => void table.caveats.add(toOmittedRecordsCaveat((firstTraceId ??= traceId))),
  };
}

async function tabulateRollups(view: ReadView, query: MeasureQuery, plan: MeasurePlan): Promise<Tabulation | null> {
  const [{ traces, time }, { grid }] = [query, plan];
  const stepMs = query.stepMs ?? computeCoveringStepMs(Number((time.toNs - time.fromNs) / nsPerMs));
  const steps = {
    ...createStepsWithin(time, stepMs, Number(grid.originNs / nsPerMs)),
    ...(grid.startsNs && { count: grid.count, startsMs: listStepStartsMs(grid) }),
  };
  const request = { condition: getPrimarySpanCondition(traces), grid, steps };
  const tables: MeasureTable[] = [];
  const result = await aggregateRollups(view, request, () => {
    const table = new MeasureTable(plan, { memory: view.memory });
    tables.push(table);
    return new MeasureAggregator(table);
  });
  for (const table of tables) if (table !== result?.table) table.release();
  return result && toTabulation(result);
}

const toTabulation = (result: Aggregated<Pick<Tabulation, 'table'>>): Tabulation => ({
  table: result.table,
  maxDuplicates: getMaxDuplicates(result),
  completeFromMs: computeCompleteFromMs(result.uncountedWindows) ?? 0,
});

async function scanIntoTable(
  view: ReadView,
  query: MeasureQuery,
  table: MeasureTable,
  isDone: () => boolean,
): Promise<Tabulation> {
  const [{ plan }, { time, estimateCost = () => null }] = [table, query];
  const [condition, roots] = [getPrimarySpanCondition(query.traces), createRootValues(table)];
  const traces = plan.amountCondition === null ? query.traces : widenQuery(query.traces);
  const measuredRecords = selectMeasuredRecords(plan);
  // The sink tests the original condition, and needs its records too.
  const visitedRecords =
    traces === query.traces || measuredRecords === undefined
      ? measuredRecords
      : combineOperands('or', [measuredRecords, condition]);
  const sink = new MeasureSink(table, { condition, roots, isCached: query.isCached });
  const disputes = new DisputeFinder({ traces, time, amounts: listAmountAttributes(plan) });
  const { formatAmounts } = disputes;
  const onTrace = disputes.checkTrace.bind(disputes);
  const end =
    hasOnlySpanConditions(traces) && roots === undefined && view.remote === undefined
      ? {
          ...(await scanDistinctSpans(
            { condition: getPrimarySpanCondition(traces), time, visitedRecords, formatAmounts },
            view,
            sink,
            isDone,
          )),
          gaps: [],
        }
      : await scanMatchingSpans({ traces, time, visitedRecords, roots, onTrace }, view, sink, isDone);
  disputes.report(end.disputedTraceId);
  if (!isDone()) await disputes.checkLogs(view);
  const cost = measuresCost(plan) ? await tabulateCost(view, query, table, { estimateCost, roots }) : null;
  return {
    table,
    maxDuplicates: Math.min(end.maxCopies, table.spanCount),
    completeFromMs: toCompleteFromMs(mergeProgress([end.searchedToNs, cost?.searchedToNs ?? null])),
    gaps: mergeGaps(end.gaps, disputes.gaps, cost?.gaps ?? []),
  };
}

/** Returns undefined if the plan has no key of the root span. */
function createRootValues(table: MeasureTable): RootValues | undefined {
  const keys = listRootKeys(table.plan);
  if (keys.length === 0) return undefined;
  const describers = keys.map(({ key, rootKey }) => createHashDescriber(key, rootKey));
  return new RootValues(
    keys.map(({ rootKey }) => rootKey),
    {
      onValue: (position, scope) =>
        void table.caveats.add((describers[position] as (typeof describers)[number])(scope)),
      namedKeys: keys.map(({ key }) => key),
      onCaveat: (caveat) => void table.caveats.add(caveat),
      onForeignRoot: () => void table.caveats.add(caveats.foreignRoots),
    },
  );
}

/** Selects the log records that have any attribute which the plan reads. */
export function selectMeasuredRecords(plan: MeasurePlan): SpanCondition | undefined {
  const amounts = listAmountAttributes(plan)
    .flat()
    .map((attribute) => ({ attribute }));
  return selectKeyRecords([...listPlanKeys(plan), ...amounts]);
}

const toCompleteFromMs = (searchedToNs: bigint | null): number =>
  searchedToNs === null ? 0 : Number(searchedToNs / nsPerMs) + 1;
