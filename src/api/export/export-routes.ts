/** `GET /api/v1/export/spans` and `GET /api/v1/export/groups`: everything that matches, as a file (docs/export.md). */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { formatCsv } from '../../common/csv.ts';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { concatChunks, streamTracesJson } from '../../otlp/json/json-encode.ts';
import { Semaphore } from '../../platform/semaphore.ts';
import { createCsvEncoding } from '../../query/export/csv-encoding.ts';
import { createOtlpEncoding } from '../../query/export/otlp-encoding.ts';
import type { ExportedSpan } from '../../query/export/span-page.ts';
import { buildDurationCondition, narrowQuery } from '../../query/language/query-rewrites.ts';
import { maxTimestampNs } from '../../query/time-range.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { noPrices } from '../prices/prices.ts';
import { resolveMeasureRequest } from '../query/aggregate-routes.ts';
import { expandNamedRange, resolveAggregationRange } from '../parameters/time-range.ts';
import { defaultExportColumns } from '../v1/export-routes.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { type ExportFile, type ExportPart, type RunQuery, sendExport } from './export-response.ts';
import { listGroupParts } from './group-export.ts';
import { listSpanPages } from './span-export.ts';

const csvContentType = 'text/csv; charset=utf-8';
const copiesWarning = 'Some spans were sent several times with different contents. The export has each version.';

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
  const send = async (reply: FastifyReply, file: ExportFile): Promise<FastifyReply> => {
    const { principal } = reply.request;
    const release = await permits.acquire(clock.monotonicMs() + limits.readDeadlineMs, principal.tenants);
    try {
      return await sendExport(reply, store.getScopedReadApi(principal), file);
    } finally {
      release();
    }
  };

  serve(routes.exportSpans, async ({ query, nowMs }, reply) => {
    const { q, format, consistency, archive: includesArchive } = query;
    const isCsv = format === 'csv';
    if (!isCsv && query.column.length > 0) throw badRequest('column applies only to CSV: omit it, or use format=csv');
    const columns = query.column.length > 0 ? query.column : defaultExportColumns;
    const { from, to } = expandNamedRange(query, nowMs);
    const time = resolveAggregationRange({ from: from ?? 0n, to: to ?? maxTimestampNs + 1n }, nowMs, q.lastMs);
    const durations = buildDurationCondition({ exclusiveMinNs: query.over, inclusiveMaxNs: query.upTo });
    const traces = durations === null ? q.traces : narrowQuery(q.traces, durations);
    const timeZone = query.timeZone ?? 'UTC';
    const createEncoding = () => (isCsv ? createCsvEncoding(traces, columns, timeZone) : createOtlpEncoding(traces));
    async function* listParts(run: RunQuery): AsyncGenerator<ExportPart> {
      // The header follows the first page, so that an invalid query fails before the response starts.
      let header = isCsv ? formatCsv([columns]) : '';
      for await (const page of listSpanPages(run, {
        traces,
        time,
        createEncoding,
        consistency,
        nowMs,
        includesArchive,
      })) {
        const { fraction, gaps, copyCount, warnings } = page;
        yield {
          data: header,
          rows: 0,
          fraction,
          gaps,
          warnings: copyCount > 0 ? [copiesWarning, ...warnings] : warnings,
        };
        header = '';
        for (const spans of splitPage(page.spans)) {
          const content = Buffer.concat(spans.map((span) => span.content));
          const data = isCsv ? content.toString() : await executor.run(encodeJsonLine(content));
          yield { data, rows: spans.reduce((sum, { rows }) => sum + rows, 0), fraction };
        }
      }
    }
    const [name, contentType] = isCsv ? ['spans.csv', csvContentType] : ['spans.jsonl', 'application/jsonl'];
    return send(reply, { name, contentType, isUnbounded: time.fromNs === 0n, listParts });
  });

  serve(routes.exportGroups, async ({ query, nowMs }, reply) => {
    const request = {
      ...resolveMeasureRequest({ ...query, heatmap: null, limit: 1, toInclusive: false }, nowMs),
      estimateCost: prices.computeCost.bind(prices),
    };
    const { consistency } = query;
    const listParts = (run: RunQuery): AsyncIterable<ExportPart> => listGroupParts(run, consistency, request);
    return send(reply, { name: 'groups.csv', contentType: csvContentType, isUnbounded: false, listParts });
  });
}

function* splitPage(spans: readonly ExportedSpan[]): Generator<readonly ExportedSpan[]> {
  for (let start = 0, end = 0; start < spans.length; start = end) {
    for (let bytes = 0; end < spans.length && bytes < limits.jsonChunkBytes; end += 1)
      bytes += (spans[end] as ExportedSpan).content.length;
    yield spans.slice(start, end);
  }
}

function* encodeJsonLine(traces: Uint8Array): Generator<void, string, void> {
  return `${yield* concatChunks(streamTracesJson(traces, { includesProvenance: true }))}\n`;
}
