/**
 * `GET /api/v1/traces?q=...`: the traces that match a query, in pages (docs/http.md). A JSON page is sent
 * once it is complete. With NDJSON, each trace is sent as soon as it is found, unless the request has a `timeout`.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { formatGapFields } from '../../common/gap-encoding.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import type { RankedSummary } from '../../query/search/search.ts';
import type { TraceSummary } from '../../query/filter/trace-matcher.ts';
import type { TraceOverview, RankedTrace } from '../../common/api-types.ts';
import { requireArchiveHeader } from '../../service/archive/archive-lookup.ts';
import type { TraceStream, SearchPageEnd, SearchPageRequest } from '../../service/searches.ts';
import { PageSources } from '../../service/search-sources.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { ndjsonContentType, sendStream, onCancel, onDisconnect } from '../http/streaming.ts';
import { noPrices } from '../prices/prices.ts';
import { setReadHeaders } from './freshness.ts';
import { type HeaderSink, listPageGaps, markGaps } from './gap-responses.ts';
import { readOrderedPage } from './ordered-traces.ts';
import { createTraceDetails } from './trace-details.ts';
import { createRouter, type ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { resolveSearchScope } from '../parameters/search-scope.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { cellQueryHeader } from './cell-stream.ts';
import { acceptsLines, serveLongQuery } from './long-query.ts';

export async function searchRoutes(
  server: FastifyInstance,
  { store, clock, prices = noPrices }: Pick<ApiOptions, 'clock' | 'prices'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.searchTraces, async ({ query, nowMs, request }, reply) => {
    const { consistency, order, archive } = query;
    if (request.headers[requireArchiveHeader] !== undefined) await store.requireArchiveAccess?.(consistency);
    const scope = resolveSearchScope(query, nowMs);
    const baseRequest = { ...scope, after: query.after, limit: query.limit, timeBudgetMs: limits.searchWorkMs };
    const scopedReads = store.getScopedReadApi(request.principal);
    const hasStart = query.from !== null || query.q.lastMs !== null;
    const sources = await PageSources.choose(scopedReads.searches, baseRequest, { archive, hasStart });
    const archiveSignal = sources.includesArchive ? createArchiveSignal(reply) : null;
    const formatEnd: EndFormatter = (end, readGaps) => ({
      ...toPageEnd(end, readGaps, reply),
      ...(sources.includesArchive && { includesArchive: true }),
    });
    // A long query that restarts after a deletion must discard the details that it has collected.
    const prepareSearch = () => {
      const details = createTraceDetails(query, { order, traces: baseRequest.query.traces, prices });
      const formatTrace: TraceFormatter = (summary) => ({
        ...toRankedTrace(summary),
        ...details.takeFields(summary.traceId),
      });
      return {
        search: { ...baseRequest, ...details.searchOptions, ...(archiveSignal && { archive: archiveSignal }) },
        formatTrace,
      };
    };
    const readPage = async (
      reads: TraceReadApi,
      headers: HeaderSink,
    ): Promise<ResponseBody<typeof routes.searchTraces>> => {
      const { search, formatTrace } = prepareSearch();
      // An archive search needs its own permit, and a pin that lasts for the whole page.
      const { traces, end, ...freshness } = await (order !== 'newest'
        ? readOrderedPage(order, search, reads, { archive, consistency, clientSearches: scopedReads.searches })
        : sources.readPage((sources.includesArchive ? scopedReads : reads).searches, search, consistency));
      setReadHeaders(headers, store.id, freshness);
      markGaps(headers, listPageGaps(end));
      return { traces: traces.map(formatTrace), ...formatEnd(end, freshness.gaps) };
    };
    if (query.timeout !== null || cellQueryHeader in request.headers)
      return serveLongQuery(reply, scopedReads, query.timeout, readPage);
    if (!acceptsLines(reply)) return readPage(scopedReads, reply);
    if (order !== 'newest' || !sources.canStream) {
      const { traces, ...pageEnd } = await readPage(scopedReads, reply);
      return reply
        .type(ndjsonContentType)
        .send([...traces, pageEnd].map((line) => `${JSON.stringify(line)}\n`).join(''));
    }
    const { search, formatTrace } = prepareSearch();
    const timeBudgetMs = Math.max(search.timeBudgetMs, limits.searchStreamMs);
    const page = await sources.streamPage(scopedReads.searches, { ...search, timeBudgetMs }, consistency);
    setReadHeaders(reply, store.id, page);
    void reply.type(ndjsonContentType);
    return sendLines(reply, page, search, { formatTrace, formatEnd });
  });
  serve(routes.estimateArchiveSearch, async ({ query, nowMs, principal, request }) => {
    // An estimate does not need a quorum.
    if (request.headers[requireArchiveHeader] !== undefined) await store.requireArchiveAccess?.('stale');
    const { time } = resolveSearchScope(query, nowMs);
    return store.getScopedReadApi(principal).searches.estimateArchiveSearch(time);
  });
}

/** A search that includes the archive has a longer time limit, and is canceled when its client disconnects. */
function createArchiveSignal(reply: FastifyReply): AbortSignal {
  const controller = new AbortController();
  onCancel(reply, () => controller.abort());
  // The connection is idle while DuckDB reads a file.
  reply.raw.setTimeout(2 * limits.archiveSearchMs);
  return controller.signal;
}

type EndFormatter = (end: SearchPageEnd, readGaps: readonly Gap[]) => ReturnType<typeof toPageEnd>;
type TraceFormatter = (summary: RankedSummary) => RankedTrace;

function sendLines(
  reply: FastifyReply,
  { results, gaps }: { readonly results: TraceStream; readonly gaps: readonly Gap[] },
  search: SearchPageRequest,
  { formatTrace, formatEnd }: { readonly formatTrace: TraceFormatter; readonly formatEnd: EndFormatter },
): FastifyReply {
  const cancel = (): void =>
    void results.return({ next: null, searchedToNs: null, isTruncated: true, gaps: [] }).catch(() => undefined);
  if (search.archive === undefined) onDisconnect(reply, cancel);
  else search.archive.addEventListener('abort', cancel);
  return sendStream(
    reply,
    formatLines(results, (end) => formatEnd(end, gaps), formatTrace),
  );
}

async function* formatLines(
  results: TraceStream,
  formatEnd: (end: SearchPageEnd) => object,
  formatTrace: TraceFormatter,
): AsyncGenerator<string, void, void> {
  for (;;) {
    const step = await results.next();
    yield `${JSON.stringify(step.done === true ? formatEnd(step.value) : formatTrace(step.value))}\n`;
    if (step.done === true) return;
  }
}

const toRankedTrace = (summary: RankedSummary): RankedTrace => ({
  ...toTraceOverview(summary),
  rankNs: String(summary.rankNs),
  ...(summary.isArchived === true ? { archived: true } : {}),
});

export function toTraceOverview(summary: TraceSummary): TraceOverview {
  const { traceId, startNs, durationNs, root, longestSpan, spans, errors, services } = summary;
  return {
    traceId,
    startNs: String(startNs),
    durationNs: String(durationNs),
    root: root && { ...root, durationNs: String(root.durationNs) },
    ...(longestSpan === undefined ? {} : { longestSpan }),
    spans,
    errors,
    services: services.map((service) => [service.name, String(service.startNs), String(service.durationNs)]),
  };
}

/** `readGaps` are the gaps that were known before the search ran. */
function toPageEnd(
  end: SearchPageEnd,
  readGaps: readonly Gap[],
  { request: { queryWarnings } }: FastifyReply,
): Omit<ResponseBody<typeof routes.searchTraces>, 'traces'> {
  const { next, isArchiveNext, searchedToNs, isTruncated } = end;
  return {
    searchedTo: searchedToNs === null ? null : String(searchedToNs),
    next,
    ...(isArchiveNext && { isArchiveNext }),
    truncated: isTruncated,
    ...formatGapFields(mergeGaps(listPageGaps(end), readGaps)),
    ...(queryWarnings !== null && queryWarnings.length > 0 && { warnings: queryWarnings }),
  };
}
