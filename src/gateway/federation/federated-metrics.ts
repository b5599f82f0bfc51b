/**
 * TraceQL metrics across cells. Each cell counts its own spans, and the gateway sums the counts. If the query depends
 * on other spans of the trace, no cell can evaluate it alone, so the gateway reads complete traces, newest first.
 */
import type { FastifyInstance } from 'fastify';
import { type CellCounts, cellCountsContentType, decodeCellCounts } from '../../api/tempo/cell-counts.ts';
import { type MetricRouteOptions, tempoMetricRoutes } from '../../api/tempo/metric-routes.ts';
import type { CountSpans, MetricRequest } from '../../api/tempo/span-counts.ts';
import { limits } from '../../common/limits.ts';
import { nsPerSecond } from '../../common/units.ts';
import { mergeProgress } from '../../query/merge.ts';
import {
  getGridTimeRange,
  measureTraces,
  listBaseMetrics,
  getMetricSpanCondition,
} from '../../query/traceql/metrics.ts';
import { isSameGrid, MetricSeries } from '../../query/traceql/series.ts';
import { CellFanOut, type CellParameters } from './fan-out.ts';
import { type ClientOptionsProvider, FederatedReads } from './federated-reads.ts';
import { withRangeGaps } from '../../service/range-gaps.ts';
import { withSplitRecordGaps } from './unjoined-traces.ts';
import { buildLogRecordCondition } from '../../query/traceql/field-projection.ts';

export async function federatedMetricRoutes(
  server: FastifyInstance,
  options: ClientOptionsProvider & Omit<MetricRouteOptions<FederatedReads>, 'getReads' | 'createCounter' | 'isGateway'>,
): Promise<void> {
  const createCounter: MetricRouteOptions<FederatedReads>['createCounter'] = (
    { searches, options: clientOptions },
    { query, routeOptions },
    metricRequest,
  ): CountSpans => {
    const metrics = listBaseMetrics(metricRequest);
    return async ({ spans, metric }, getGrid) => {
      const condition = getMetricSpanCondition(spans, metric);
      if (condition === null) {
        const result = await searches.withSearchView(
          limits.searchStreamMs,
          null,
          withRangeGaps(getGridTimeRange(getGrid(false)), (searchOptions) =>
            measureTraces({ spans, metric }, getGrid(false), searchOptions),
          ),
        );
        return { ...result, isByMinute: false, wholeFromNs: result.searchedToNs };
      }
      const baseParameters = {
        ...(query as CellParameters),
        ...toRangeParameters(metricRequest),
        // Makes each cell return the raw counts of the metric with this index.
        counts: metrics.findIndex((candidate) => candidate.metric === metric),
      };
      const visitedRecords = buildLogRecordCondition([metric.measuredField ?? [], metric.groupByFields].flat());
      const time = getGridTimeRange(getGrid(false));
      const aggregation = CellFanOut.run(clientOptions, null, async (fanOut) => {
        const fetchCounts = async (isByMinute: boolean): Promise<CellCounts[]> => {
          const parameters = { ...baseParameters, minutes: isByMinute ? 1 : 0 };
          const responses = await fanOut.fetchAll(routeOptions.url ?? '', parameters, {
            accept: cellCountsContentType,
          });
          return responses.map(({ body }) => decodeCellCounts(body));
        };
        const hasSubMinuteGrid = !isSameGrid(getGrid(false), getGrid(true));
        let responses = await fetchCounts(!hasSubMinuteGrid);
        const isByMinute = responses.some((response) => response.isByMinute);
        // A cell with many spans returns only per-minute rollups, so all cells must then use that resolution.
        if (hasSubMinuteGrid && isByMinute && !responses.every((response) => response.isByMinute))
          responses = await fetchCounts(true);
        const series = new MetricSeries(metric, getGrid(isByMinute));
        for (const { counts } of responses) await options.executor.run(series.mergeCounts(counts));
        if (responses.length < fanOut.cellNames.length) series.warnings.add('missing-cell');
        return {
          ...fanOut.rangeFreshness,
          series,
          isByMinute,
          searchedToNs: mergeProgress(responses.map(({ searchedToNs }) => searchedToNs)),
          wholeFromNs: mergeProgress(responses.map(({ wholeFromNs }) => wholeFromNs)),
          repeated: responses.reduce((sum, { repeated = 0 }) => sum + repeated, 0),
        };
      });
      return withSplitRecordGaps(clientOptions, null, { condition, time, visitedRecords }, aggregation);
    };
  };
  await server.register(tempoMetricRoutes<FederatedReads>, {
    ...options,
    prefix: '',
    getReads: (principal) => new FederatedReads(options.getClientOptions(principal), principal.services),
    createCounter,
    isGateway: true,
  });
}

/** Pins the range and step, so that all cells use the same grid regardless of their clocks and default steps. */
function toRangeParameters({ time: { startNs, endNs }, getGrid }: MetricRequest): CellParameters {
  return { start: formatTime(startNs), end: formatTime(endNs), since: null, step: Number(getGrid(false).stepNs) / 1e9 };
}

/** Nodes read a short number as seconds, so a time near the epoch must not be sent in nanoseconds. */
const formatTime = (ns: bigint): bigint => (ns % nsPerSecond === 0n ? ns / nsPerSecond : ns);
