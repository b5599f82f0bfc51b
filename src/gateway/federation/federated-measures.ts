/**
 * Aggregations across cells. Each cell sends the state of all its groups, so the gateway's ranking is exact. If the
 * query has conditions on several spans, a key of the root span or a cost, no cell can evaluate it alone, and the
 * gateway runs a join.
 */
import { type CellTabulation, decodeCellTabulation } from '../../api/query/cell-tabulation.ts';
import { routes } from '../../api/v1/routes.ts';
import { QuorateError } from '../../common/errors.ts';
import { mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { formatMeasure } from '../../common/measures.ts';
import type { Executor } from '../../platform/executor.ts';
import type { CallCostEstimator } from '../../query/agents/trace-calls.ts';
import { requireArchiveSupport } from '../../query/archive-support.ts';
import { sumCounts } from '../../query/counts.ts';
import { formatPartition } from '../../query/budget/key-partition.ts';
import type { MemoryBudget, QueryMemory } from '../../query/budget/memory-budget.ts';
import { getJoinSource } from '../../query/join/trace-join.ts';
import { TraceTable } from '../../query/join/trace-table.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import {
  createMeasureGrid,
  type MeasureQuery,
  measuresCost,
  needsWholeTraces,
  planMeasures,
} from '../../query/measure/measure-plan.ts';
import { MeasureTable } from '../../query/measure/measure-table.ts';
import { mergeEncodedTable } from '../../query/measure/table-encoding.ts';
import { selectMeasuredRecords, tabulateSpans, toOrphanSelection } from '../../query/measure/tabulate-spans.ts';
import { selectOrphanRecords } from '../../query/records/orphan-scan.ts';
import { getStepRange, listStepStartsMs } from '../../query/time/step-grid.ts';
import type { RetainedTabulation } from '../../service/statistics.ts';
import { type AggregationResult, type Consistency, withFreshness } from '../../service/views/consistency.ts';
import { fetchFromSources, noSpans } from './cell-archives.ts';
import {
  CellFanOut,
  type CellParameters,
  closedRangeParameter,
  type FanOutOptions,
  formatRangeParameters,
  isBadRequest,
} from './fan-out.ts';
import type { FederatedSearchService } from './federated-searches.ts';
import { countAtCellPrices } from './federated-usage.ts';
import { withSplitRecordGaps } from './unjoined-traces.ts';

export interface MeasureOptions extends FanOutOptions {
  readonly executor: Pick<Executor, 'run'>;
  readonly memoryBudget: MemoryBudget;
}

export async function tabulateCells(
  options: MeasureOptions,
  searches: Pick<FederatedSearchService, 'withSearchView'>,
  consistency: Consistency | null,
  query: MeasureQuery,
): Promise<AggregationResult<RetainedTabulation>> {
  const { includesArchive = false } = query;
  const plan = planMeasures(query);
  if (includesArchive) requireArchiveSupport(query.traces, needsWholeTraces(plan));
  const isDivisible = hasOnlySpanConditions(query.traces) && !needsWholeTraces(plan);
  const mayMissOrphans = isDivisible && (await mayOmitOrphans(options, searches, consistency, query));
  const memory = options.memoryBudget.open();
  if (isDivisible && !mayMissOrphans) {
    const visitedRecords = selectMeasuredRecords(plan);
    const spans = {
      condition: getPrimarySpanCondition(query.traces),
      time: query.time,
      visitedRecords,
      includesArchive,
    };
    return withSplitRecordGaps(options, consistency, spans, mergeCellTables(options, consistency, memory, query)).catch(
      (error: unknown) => {
        memory.release();
        throw error;
      },
    );
  }
  const join = (estimateCost: CallCostEstimator) =>
    searches.withSearchView(limits.searchStreamMs, consistency, async (view) => ({
      tabulation: await tabulateSpans(view, { ...query, estimateCost }),
    }));
  const { tabulation, ...freshness } = await (measuresCost(plan)
    ? CellFanOut.run(options, consistency, (fanOut) =>
        countAtCellPrices(fanOut, join, (unpriced) => unpriced.tabulation.table.release()),
      )
    : join(() => null));
  // A join does not report what the range has lost, or what is in the archives. An aggregation of no spans does.
  const { result, gaps } = await mergeCellTables(options, consistency, memory, {
    traces: noSpans,
    time: query.time,
    measures: [],
  }).finally(memory.release);
  return withFreshness(
    { result: { ...tabulation, retainedFromMs: result.retainedFromMs }, gaps: mergeGaps(gaps, tabulation.gaps ?? []) },
    freshness,
  );
}

/**
 * A cell of release 1.2.0 omits the log records without a span, so the gateway must measure them in a join. Rejects
 * with `unavailable` if they may be in an archive, which a join does not read.
 */
async function mayOmitOrphans(
  options: MeasureOptions,
  searches: Pick<FederatedSearchService, 'withSearchView'>,
  consistency: Consistency | null,
  query: MeasureQuery,
): Promise<boolean> {
  const condition = selectOrphanRecords(toOrphanSelection(query, planMeasures(query)));
  if (condition === null) return false;
  const verdicts = await Promise.all(options.cells().map(async (cell) => cell.runsPreviousRelease?.()));
  if (!verdicts.includes(true)) return false;
  if (query.includesArchive === true)
    throw new QuorateError(
      'unavailable',
      'a cell that runs release 1.2.0 cannot measure the log records in its archive: finish its upgrade, or set archive=false',
    );
  const { time } = query;
  const { isEmpty } = await searches.withSearchView(limits.searchStreamMs, consistency, async (view) => {
    const table = new TraceTable(view.memory, 1);
    const request = { condition, contents: 'records', time, recordTime: time, deadlineMs: view.deadlineMs } as const;
    const { state } = await getJoinSource(view).find(request, table);
    return { isEmpty: state === 'complete' && table.size === 0 };
  });
  return !isEmpty;
}

function mergeCellTables(
  options: MeasureOptions,
  consistency: Consistency | null,
  memory: QueryMemory,
  query: MeasureQuery,
): Promise<AggregationResult<RetainedTabulation>> {
  const { traces, time, measures, by = [], stepMs = null, heatmap = null, selectedGroups } = query;
  const table = new MeasureTable(planMeasures(query), { memory });
  const { distinctState, groupPartition, rowPartition, valuePartition } = table.plan;
  const parameters = {
    q: formatQuery({ traces, lastMs: null }),
    ...formatRangeParameters(time),
    ...closedRangeParameter,
    measure: measures.map(formatMeasure),
    by,
    step: stepMs,
    heatmap,
    mergeable: 'true',
    selectedGroups: selectedGroups?.join(',') ?? null,
    distinctState,
    groupPartition: groupPartition && formatPartition(groupPartition),
    rowPartition: rowPartition && formatPartition(rowPartition),
    valuePartition: formatPartition(valuePartition),
    // The responses of all cells are in memory at once.
    maxStateBytes: Math.ceil(memory.tableBytesMax / Math.max(1, options.cells().length)),
  };
  return CellFanOut.run(options, consistency, async (fanOut) => {
    const cells: Omit<CellTabulation, 'table'>[] = [];
    for await (const [{ table: part, ...cell }, firstStep] of fetchTabulations(fanOut, parameters, query)) {
      await options.executor.run(mergeEncodedTable(table, part, firstStep));
      cells.push(cell);
    }
    const result = {
      table,
      maxDuplicates: sumCounts(cells.map(({ maxDuplicates }) => maxDuplicates)),
      completeFromMs: Math.max(0, ...cells.map(({ completeFromMs }) => completeFromMs)),
      retainedFromMs: Math.max(0, ...cells.map(({ retainedFromMs }) => retainedFromMs)),
    };
    return { result, ...fanOut.rangeFreshness };
  });
}

/** Yields tables of the cells, each with the step of the query that is its first. */
async function* fetchTabulations(
  fanOut: CellFanOut,
  parameters: CellParameters,
  query: MeasureQuery,
): AsyncGenerator<readonly [CellTabulation, number]> {
  const fetchAll = async (overrides: CellParameters): Promise<CellTabulation[]> => {
    const fetchCell = (cell: string) =>
      fetchFromSources(
        fanOut,
        cell,
        routes.aggregateSpans.path,
        { ...parameters, ...overrides },
        query.includesArchive === true,
      );
    const responses = await Promise.all(fanOut.cellNames.map(fetchCell));
    return responses.filter((response) => response !== null).map(({ body }) => decodeCellTabulation(body));
  };
  const grid = createMeasureGrid(query);
  const { zonedSteps, stepMs = null } = query;
  const hasDefaultOrigin = grid.originNs === createMeasureGrid({ ...query, originMs: null }).originNs;
  if (stepMs === null || (zonedSteps === undefined && hasDefaultOrigin)) {
    for (const cell of await fetchAll({})) yield [cell, 0];
    return;
  }
  const stepParameters =
    zonedSteps === undefined
      ? { originMs: query.originMs ?? null }
      : { timeZone: zonedSteps.timeZone, step: zonedSteps.step };
  const cells = await fetchAll(stepParameters).catch((error: unknown) => {
    if (!isBadRequest(error)) throw error;
    return null;
  });
  const startsMs = listStepStartsMs(grid);
  if (cells?.every(({ stepStartsMs }) => stepStartsMs?.join() === startsMs.join()) === true) {
    for (const cell of cells) yield [cell, 0];
    return;
  }
  // A cell has another version of the time zone database, or runs release 1.2.0, which ignores `originMs`. Each step
  // then needs its own request.
  for (let position = grid.count - 1; position >= 0; position -= 1) {
    const range = formatRangeParameters(getStepRange(grid, position));
    for (const cell of await fetchAll({ ...range, step: null })) yield [cell, position];
    // A long query must not keep the permit for large responses between its requests.
    fanOut.release();
  }
}
