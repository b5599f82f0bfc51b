/**
 * Metrics of TraceQL over several cells. Each cell counts its own spans, and the counts are added up here. If the rest of a trace
 * decides whether a span counts, no cell can tell: then whole traces are read, the newest first.
 */
import type { FastifyInstance } from 'fastify';
import { type CellCounts, cellCountsContentType, decodeCellCounts } from '../../api/tempo/cell-counts.ts';
import { type MetricRouteOptions, tempoMetricRoutes } from '../../api/tempo/metric-routes.ts';
import type { CountSpans, MetricRequest } from '../../api/tempo/span-counts.ts';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { mergeProgress } from '../../query/aggregate/merge.ts';
import { measureSpans, listBaseMetrics, getMetricSpanCondition } from '../../query/traceql/metrics.ts';
import { isSameGrid, MetricSeries } from '../../query/traceql/series.ts';
import { AskedCells, type AskOptions, type CellAnswer, type Parameters } from './asked-cells.ts';

export async function joinedMetricRoutes(
  server: FastifyInstance,
  options: AskOptions & Omit<MetricRouteOptions, 'createCounter' | 'isGateway'>,
): Promise<void> {
  const createCounter: MetricRouteOptions['createCounter'] = (
    { query, principal, routeOptions },
    question,
  ): CountSpans => {
    const metrics = listBaseMetrics(question);
    return async ({ spans, metric }, gridOf) => {
      if (getMetricSpanCondition(spans, metric) === null) {
        const { searches } = options.store.getScopedReads(principal.services);
        const found = await searches.withSearchView(limits.searchStreamMs, null, (means) =>
          measureSpans(spans, metric, gridOf(false), means),
        );
        return { ...found, isByMinute: false, wholeFromNs: found.searchedToNs };
      }
      const asked = {
        ...(query as Parameters),
        ...partsOf(question),
        counts: metrics.findIndex((one) => one.metric === metric),
      };
      return AskedCells.during(options, null, async (cells) => {
        const ask = async (isByMinute: boolean): Promise<CellCounts[]> => {
          const parameters = { ...asked, minutes: isByMinute ? 1 : 0 };
          const answers = await cells.all(routeOptions.url ?? '', () => parameters, cellCountsContentType);
          return answers.map(countsOf);
        };
        const isFine = !isSameGrid(gridOf(false), gridOf(true));
        let answers = await ask(!isFine);
        const isByMinute = answers.some((answer) => answer.isByMinute);
        // A cell with many spans has only minutes.
        if (isFine && isByMinute && !answers.every((answer) => answer.isByMinute)) answers = await ask(true);
        const series = new MetricSeries(metric, gridOf(isByMinute));
        for (const { counts } of answers) series.addCounts(counts);
        const searchedToNs = mergeProgress(answers.map((answer) => answer.searchedToNs));
        const wholeFromNs = mergeProgress(answers.map((answer) => answer.wholeFromNs));
        const isSample = answers.some((answer) => answer.isSample);
        const repeated = answers.reduce((sum, answer) => sum + (answer.repeated ?? 0), 0);
        return { ...cells.freshness, series, searchedToNs, wholeFromNs, isByMinute, isSample, repeated };
      });
    };
  };
  await server.register(tempoMetricRoutes, { ...options, prefix: '', createCounter, isGateway: true });
}

/** The cells count for the same steps, whatever time it is there, and whatever step they would choose. */
function partsOf({ time: { startNs, endNs }, getGrid }: MetricRequest): Parameters {
  return { start: momentOf(startNs), end: momentOf(endNs), since: null, step: Number(getGrid(false).stepNs) / 1e9 };
}

/** Whole seconds are written as such: nodes before version 0.3.1 read nothing else. */
const momentOf = (ns: bigint): bigint => (ns % 1_000_000_000n === 0n ? ns / 1_000_000_000n : ns);

function countsOf({ cell, headers, body }: CellAnswer): CellCounts {
  if (headers['content-type'] === cellCountsContentType) return decodeCellCounts(body);
  throw new QuorateError(
    'unavailable',
    `a node of cell ${cell} has an earlier version, without metrics for gateways: upgrade it`,
  );
}
