/** `GET /api/v1/aggregate`: any measures of the matching spans, by group and over time (docs/explore.md). */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { formatMeasure, parseMeasure, type SpanMeasure } from '../../common/measures.ts';
import { nsPerMs } from '../../common/units.ts';
import { computeMaxSeries } from '../../query/counts.ts';
import { buildDurationCondition, narrowQuery } from '../../query/language/query-rewrites.ts';
import type { MeasureRequest } from '../../query/measure/group-ranking.ts';
import { encodeTable } from '../../query/measure/table-encoding.ts';
import { measureSpans } from '../../service/measure-spans.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { resolveMeasureSteps } from '../parameters/measure-steps.ts';
import { expandNamedRange, resolveAggregationRange } from '../parameters/time-range.ts';
import { noPrices } from '../prices/prices.ts';
import { routes } from '../v1/routes.ts';
import { createRouter, type QueryParameters } from '../v1/route.ts';
import { encodeCellTabulation } from './cell-tabulation.ts';
import { setReadHeaders } from './freshness.ts';
import { acceptsLines, serveLongQuery } from './long-query.ts';

export async function aggregateRoutes(
  server: FastifyInstance,
  { store, clock, executor, prices = noPrices }: Pick<ApiOptions, 'clock' | 'executor' | 'prices'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.aggregateSpans, async ({ query, nowMs, principal }, reply) => {
    const request = { ...resolveMeasureRequest(query, nowMs), estimateCost: prices.computeCost.bind(prices) };
    const timeoutMs = query.timeout ?? (acceptsLines(reply) || query.archive ? Infinity : null);
    return serveLongQuery(reply, store.getScopedReadApi(principal), timeoutMs, async (reads, headers) => {
      if (!query.mergeable) {
        const { result, ...freshness } = await measureSpans(reads, query.consistency, request);
        setReadHeaders(headers, store.id, freshness);
        return result;
      }
      const { consistency, selectedGroups, groupPartition, rowPartition, valuePartition, distinctState } = query;
      const { result, ...freshness } = await reads.statistics.tabulateSpans(consistency, {
        ...request,
        selectedGroups,
        groupPartition,
        rowPartition,
        valuePartition,
        distinctState,
      });
      setReadHeaders(headers, store.id, freshness);
      headers.headers({ 'content-type': 'application/msgpack' });
      const table = await executor
        .run(encodeTable(result.table, query.maxStateBytes))
        .finally(() => result.table.release());
      return encodeCellTabulation({ ...result, table, stepStartsMs: request.zonedSteps?.startsMs });
    });
  });
}

/** Throws `bad-request`. */
export function resolveMeasureRequest(
  query: QueryParameters<typeof routes.exportGroups> &
    Pick<QueryParameters<typeof routes.aggregateSpans>, 'heatmap' | 'limit' | 'toInclusive'>,
  nowMs: number,
): MeasureRequest {
  const { q, by, measure, order, step, toInclusive } = query;
  const { from, to } = expandNamedRange(query, nowMs);
  const durations = buildDurationCondition({ exclusiveMinNs: query.over, inclusiveMaxNs: query.upTo });
  // Other routes end a minute from now by default, which would lower the rates.
  const time = resolveAggregationRange(
    { from, to: to ?? BigInt(Math.floor(nowMs)) * nsPerMs, toInclusive },
    nowMs,
    q.lastMs,
  );
  const rangeMs = Math.max(1, Number((time.toNs + 1n - time.fromNs) / nsPerMs));
  const measures: readonly SpanMeasure[] = measure.length === 0 ? [{ kind: 'count' }] : measure;
  const { stepMs = null, zonedSteps } = step === null ? {} : resolveMeasureSteps(step, time, query.timeZone);
  const isMonthly = typeof step === 'object' && step?.unit === 'mo';
  return {
    traces: durations === null ? q.traces : narrowQuery(q.traces, durations),
    time,
    includesArchive: query.archive,
    measures,
    by,
    stepMs,
    ...(zonedSteps && { zonedSteps }),
    timeZone: query.timeZone ?? (isMonthly ? 'UTC' : undefined),
    heatmap: query.heatmap || null,
    sortPosition: query.sort ? findSortPosition(query.sort, measures) : 0,
    order,
    isEstimate: query.estimate,
    limit: Math.min(query.limit, computeMaxSeries(measures.length * Math.ceil(rangeMs / (stepMs ?? rangeMs)))),
  };
}

function findSortPosition(sort: string, measures: readonly SpanMeasure[]): number {
  const names = measures.map(formatMeasure);
  const position = names.indexOf(formatMeasure(parseMeasure(sort)));
  if (position >= 0) return position;
  throw badRequest(`sort must be one of the requested measures: ${names.join(', ')}`);
}
