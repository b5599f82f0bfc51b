/** `GET /api/v1/export/spans` and `GET /api/v1/export/groups`: everything that matches, as a file (docs/explore.md). */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { Semaphore } from '../../platform/semaphore.ts';
import { describeColumn } from '../../query/export/column-reader.ts';
import { type TableColumn, TableEncoder } from '../../query/export/table-encoder.ts';
import { maxTimestampNs } from '../../query/time/time-range.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { noPrices } from '../prices/prices.ts';
import { type Report, resolveMeasureReport, resolveSelection } from '../report/report-request.ts';
import { defaultExportColumns } from '../v1/export-routes.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import type { ExportPart, RunQuery } from './export-part.ts';
import { type ExportFile, sendExport } from './export-response.ts';
import { GroupExport, listGroupColumns } from './group-export.ts';
import { listSpanParts } from './span-export.ts';

function describeColumns(names: readonly string[], amounts: readonly string[]): TableColumn[] {
  const invalid = amounts.find((name) => !names.includes(name) || describeColumn(name).kind !== 'value');
  if (invalid !== undefined)
    throw badRequest(`the amount ${JSON.stringify(invalid)} must be an attribute that is also among the columns`);
  return names.map((name) => (amounts.includes(name) ? { name, kind: 'amount' } : describeColumn(name)));
}

export async function exportRoutes(
  server: FastifyInstance,
  { store, clock, executor, prices = noPrices }: Pick<ApiOptions, 'clock' | 'executor' | 'prices'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  // A page outlives its query, so the memory budget of queries does not cover it.
  const permits = new Semaphore({
    clock,
    permits: limits.exportsAtOnce,
    reservedPermits: limits.exportsAtOnce / 2,
    timeoutMessage: 'too many exports are running: retry later or try another node',
  });
  const send = async (
    reply: FastifyReply,
    { scope, warnings }: Report<unknown>,
    file: Omit<ExportFile, 'scope'>,
  ): Promise<FastifyReply> => {
    const { principal, queryWarnings } = reply.request;
    async function* listParts(run: RunQuery): AsyncGenerator<ExportPart> {
      yield { warnings: [...warnings, ...(queryWarnings ?? [])] };
      yield* file.listParts(run);
    }
    const release = await permits.acquire(clock.monotonicMs() + limits.readDeadlineMs, principal.tenants);
    try {
      return await sendExport(
        reply,
        { reads: store.getScopedReadApi(principal), clock },
        { ...file, scope, listParts },
      );
    } finally {
      release();
    }
  };

  serve(routes.exportSpans, async ({ query, nowMs, request: { query: raw } }, reply) => {
    const { format, column, amount, consistency, archive } = query;
    if (format === 'otlp' && column.length > 0)
      throw badRequest('column applies only to CSV and xlsx: omit it, or use format=csv');
    if (format !== 'xlsx' && amount.length > 0)
      throw badRequest('amount applies only to xlsx: omit it, or use format=xlsx');
    const report = resolveSelection({ query, raw, nowMs }, { from: 0n, to: maxTimestampNs + 1n });
    const columns = describeColumns(column.length > 0 ? column : defaultExportColumns, amount);
    const encoder = format === 'otlp' ? null : new TableEncoder(columns, format, report.scope.timeZone);
    const request = { ...report.request, consistency, archive };
    return send(reply, report, {
      name: 'spans',
      format,
      columns,
      hasStart: request.time.fromNs > 0n,
      listParts: (run) => listSpanParts(run, { ...request, encoder, nowMs, executor }),
    });
  });

  serve(routes.exportGroups, async ({ query, nowMs, request: { query: raw } }, reply) => {
    const { format, consistency } = query;
    const report = resolveMeasureReport({ query, raw, nowMs }, 'export');
    const request = { ...report.request, consistency, estimateCost: prices.computeCost.bind(prices) };
    const columns = listGroupColumns(request);
    const encoder = new TableEncoder(columns, format, report.scope.timeZone);
    return send(reply, report, {
      name: 'groups',
      format,
      columns,
      hasStart: true,
      listParts: (run) => new GroupExport(run, request, encoder).listParts(),
    });
  });
}
