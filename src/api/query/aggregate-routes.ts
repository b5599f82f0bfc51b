/** `GET /api/v1/aggregate`: any measures of the matching spans, by group and over time (docs/explore.md). */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { nsPerMs } from '../../common/units.ts';
import { encodeTable } from '../../query/measure/table-encoding.ts';
import { listStepStartsMs } from '../../query/time/step-grid.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { noPrices } from '../prices/prices.ts';
import { runAggregateReport } from '../report/aggregate-report.ts';
import { resolveMeasureReport } from '../report/report-request.ts';
import { routes } from '../v1/routes.ts';
import { createRouter } from '../v1/route.ts';
import { encodeCellTabulation } from './cell-tabulation.ts';
import { setReadHeaders } from './freshness.ts';
import { acceptsLines, serveLongQuery } from './long-query.ts';
import { requireArchiveHeader } from '../../service/archive/archive-lookup.ts';
import { expectsArchive } from '../../service/read-sources.ts';

export async function aggregateRoutes(
  server: FastifyInstance,
  { store, clock, executor, prices = noPrices }: Pick<ApiOptions, 'clock' | 'executor' | 'prices'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.aggregateSpans, async ({ query, nowMs, principal, request: { query: raw, queryWarnings } }, reply) => {
    const { scope, warnings, ...report } = resolveMeasureReport({ query, raw, nowMs }, 'chart');
    const clientReads = store.getScopedReadApi(principal);
    const request = { ...report.request, estimateCost: prices.computeCost.bind(prices) };
    if (reply.request.headers[requireArchiveHeader] !== undefined)
      await store.requireArchiveAccess?.(query.consistency);
    const timeoutMs =
      query.timeout ?? (acceptsLines(reply) || (await expectsArchive(clientReads.searches, request)) ? Infinity : null);
    return serveLongQuery(reply, clientReads, timeoutMs, async (reads, headers) => {
      if (!query.mergeable) {
        const { result, ...freshness } = await runAggregateReport(reads, query.consistency, {
          request,
          scope,
          warnings: [...warnings, ...(queryWarnings ?? [])],
        });
        setReadHeaders(headers, store.id, freshness);
        return result;
      }
      const { consistency, selectedGroups, groupPartition, rowPartition, valuePartition, distinctState } = query;
      const { originMs } = query;
      const leadMs = Number(request.time.fromNs / nsPerMs) - (originMs ?? 0);
      if (originMs !== null && (leadMs < 0 || leadMs >= (request.stepMs ?? Infinity)))
        throw badRequest('originMs must be less than one step before "from"');
      const { result, ...freshness } = await reads.statistics.tabulateSpans(consistency, {
        ...request,
        includesArchive: request.archive === 'always',
        originMs,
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
      return encodeCellTabulation({
        ...result,
        table,
        stepStartsMs: listStepStartsMs(result.table.plan.grid),
        reportsArchivedGap: true,
      });
    });
  });
}
