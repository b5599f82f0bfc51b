/**
 * Aggregations across cells. Each cell sends the state of all its groups, so the gateway's ranking is exact. If the
 * query has conditions on several spans, no cell can evaluate it alone, and the gateway reads complete traces.
 */
import { decodeCellTabulation } from '../../api/query/cell-tabulation.ts';
import { routes } from '../../api/v1/routes.ts';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { formatMeasure } from '../../common/measures.ts';
import type { Executor } from '../../platform/executor.ts';
import { sumCounts } from '../../query/counts.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { everySpan } from '../../query/language/query.ts';
import { type MeasureQuery, planMeasures } from '../../query/measure/measure-plan.ts';
import { MeasureTable } from '../../query/measure/measure-table.ts';
import { selectMeasuredRecords, tabulateSpans } from '../../query/measure/tabulate-spans.ts';
import { type AggregationResult, type Consistency, withFreshness } from '../../service/consistency.ts';
import type { RetainedTabulation } from '../../service/statistics.ts';
import { CellFanOut, type FanOutOptions, formatRangeParameters } from './fan-out.ts';
import type { FederatedSearchService } from './federated-searches.ts';
import { withSplitRecordGaps } from './unjoined-traces.ts';

export interface MeasureOptions extends FanOutOptions {
  readonly executor: Pick<Executor, 'run'>;
}

export async function tabulateCells(
  options: MeasureOptions,
  searches: Pick<FederatedSearchService, 'withSearchView'>,
  consistency: Consistency | null,
  query: MeasureQuery,
): Promise<AggregationResult<RetainedTabulation>> {
  if (hasOnlySpanConditions(query.traces)) {
    const visitedRecords = selectMeasuredRecords(planMeasures(query));
    const spans = { condition: getPrimarySpanCondition(query.traces), time: query.time, visitedRecords };
    return withSplitRecordGaps(options, consistency, spans, mergeCellTables(options, consistency, query));
  }
  const { tabulation, ...freshness } = await searches.withSearchView(
    limits.searchStreamMs,
    consistency,
    async (view) => ({
      tabulation: await tabulateSpans(view, query),
    }),
  );
  // Searches do not report up to which time spans have expired. An aggregation of the range's first instant does.
  const { fromNs } = query.time;
  const { result, gaps } = await mergeCellTables(options, consistency, {
    traces: { kind: 'some', spans: everySpan },
    time: { fromNs, toNs: fromNs + 1n },
    measures: [],
  });
  return withFreshness({ result: { ...tabulation, retainedFromMs: result.retainedFromMs }, gaps }, freshness);
}

function mergeCellTables(
  options: MeasureOptions,
  consistency: Consistency | null,
  query: MeasureQuery,
): Promise<AggregationResult<RetainedTabulation>> {
  const { traces, time, measures, by = [], stepMs = null, heatmap = null, selectedGroups } = query;
  const table = new MeasureTable(planMeasures(query));
  const parameters = {
    q: formatQuery({ traces, lastMs: null }),
    ...formatRangeParameters(time),
    measure: measures.map(formatMeasure),
    by,
    step: stepMs,
    heatmap,
    mergeable: 'true',
    selectedGroups: selectedGroups?.join(',') ?? null,
  };
  return CellFanOut.run(options, consistency, async (fanOut) => {
    const responses = await fanOut.fetchAll(routes.aggregateSpans.path, parameters).catch(explainOldCell);
    const cells = responses.map(({ body }) => decodeCellTabulation(body));
    for (const cell of cells) await options.executor.run(table.merge(cell.table));
    const result = {
      table,
      maxDuplicates: sumCounts(cells.map(({ maxDuplicates }) => maxDuplicates)),
      completeFromMs: Math.max(0, ...cells.map(({ completeFromMs }) => completeFromMs)),
      retainedFromMs: Math.max(0, ...cells.map(({ retainedFromMs }) => retainedFromMs)),
    };
    return { result, ...fanOut.rangeFreshness };
  });
}

function explainOldCell(error: unknown): never {
  if (!(error instanceof QuorateError) || error.code !== 'no-such-path') throw error;
  throw new QuorateError('unavailable', 'a cell runs an older version that does not support aggregations: upgrade it');
}
