/**
 * `GET /api/v1/traces?q=...`: the traces that match a query, newest first, in pages (docs/http.md). As JSON a page comes
 * whole; as NDJSON it comes trace by trace, as they are found.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { RankedSummary } from '../../query/search/search.ts';
import type { TraceSummary } from '../../query/filter/trace-matcher.ts';
import type { TraceOverview, RankedTrace } from '../../common/api-types.ts';
import type { FoundTraces, SearchPageEnd, SearchRequest } from '../../service/searches.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { ndjson, sendStream, onCancel, onDisconnect } from '../http/streaming.ts';
import { freshnessHeaders } from './freshness.ts';
import { noPrices } from '../prices/prices.ts';
import { orderedTraces } from './ordered-traces.ts';
import { detailsIn } from './trace-details.ts';
import { createRouter, type ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { resolveSearchScope } from './search-scope.ts';

export async function searchRoutes(
  server: FastifyInstance,
  { store, clock, prices = noPrices }: Pick<ApiOptions, 'clock' | 'prices'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.searchTraces, async ({ query, nowMs, request }, reply) => {
    const { consistency: asked, order } = query;
    const streams = request.headers.accept?.includes(ndjson) === true;
    if (order !== 'newest' && request.query['after'] !== undefined)
      throw badRequest(`the ${order} traces are one page: give a higher limit in place of after`);
    const scope = resolveSearchScope(query, nowMs);
    const wanted = { ...scope, after: query.after, limit: query.limit, workMs: limits.searchWorkMs };
    const details = detailsIn(query, { order, traces: wanted.query.traces, prices });
    const bodyOf: BodyOf = (found) => ({ ...rankedBody(found), ...details.take(found.traceId) });
    const search = { ...wanted, ...details.visiting, ...(query.archive && includeArchive(order, reply)) };
    const reads = store.readsFor(request.principal.services);
    const { searches } = reads;
    if (order !== 'newest') {
      const { traces, isCut, ...freshness } = await orderedTraces(order, search, reads, asked);
      const end = endBody({ next: null, searchedToNs: null, isCut, hasExpired: false }, search);
      void reply.headers(freshnessHeaders(store.id, freshness));
      const bodies = traces.map(bodyOf);
      if (!streams) return { traces: bodies, ...end };
      return reply.type(ndjson).send([...bodies, end].map((line) => `${JSON.stringify(line)}\n`).join(''));
    }
    if (streams) {
      const workMs = Math.max(search.workMs, limits.searchStreamMs);
      const page = await searches.stream({ ...search, workMs }, asked);
      void reply.headers(freshnessHeaders(store.id, page)).type(ndjson);
      return sendLines(reply, page.found, search, bodyOf);
    }
    const { traces, end, ...freshness } = await searches.page(search, asked);
    void reply.headers(freshnessHeaders(store.id, freshness));
    if ((end.skippedFiles ?? []).length > 0) void reply.header('quorate-partial', 'archive');
    return { traces: traces.map(bodyOf), ...endBody(end, search) };
  });
  serve(routes.estimateArchiveSearch, async ({ query, nowMs, principal }) => {
    const { time } = resolveSearchScope(query, nowMs);
    return store.readsFor(principal.services).searches.reach(time);
  });
}

/** A search that includes the archive takes longer, and ends when its client has gone. */
function includeArchive(order: string, reply: FastifyReply): Pick<SearchRequest, 'archive' | 'workMs'> {
  if (order !== 'newest')
    throw badRequest(`a search of the archive gives the newest traces first: leave out order=${order}`);
  const ending = new AbortController();
  onCancel(reply, () => ending.abort());
  // While DuckDB reads a file, there is nothing to send.
  reply.raw.setTimeout(2 * limits.archiveSearchMs);
  return { archive: ending.signal, workMs: limits.archiveSearchMs / 2 };
}

type BodyOf = (found: RankedSummary) => RankedTrace;

function sendLines(reply: FastifyReply, found: FoundTraces, search: SearchRequest, bodyOf: BodyOf): FastifyReply {
  const end = (): void =>
    void found.return({ next: null, searchedToNs: null, isCut: true, hasExpired: false }).catch(() => undefined);
  if (search.archive === undefined) onDisconnect(reply, end);
  else search.archive.addEventListener('abort', end);
  return sendStream(reply, linesOf(found, search, bodyOf));
}

async function* linesOf(found: FoundTraces, search: SearchRequest, bodyOf: BodyOf): AsyncGenerator<string, void, void> {
  for (;;) {
    const step = await found.next();
    yield `${JSON.stringify(step.done === true ? endBody(step.value, search) : bodyOf(step.value))}\n`;
    if (step.done === true) return;
  }
}

const rankedBody = (found: RankedSummary): RankedTrace => ({
  ...traceBody(found),
  rankNs: String(found.rankNs),
  ...(found.isArchived === true ? { archived: true } : {}),
});

export function traceBody({
  traceId,
  startNs,
  durationNs,
  root,
  spans,
  errors,
  services,
}: TraceSummary): TraceOverview {
  return {
    traceId,
    startNs: String(startNs),
    durationNs: String(durationNs),
    root: root && { ...root, durationNs: String(root.durationNs) },
    spans,
    errors,
    services: services.map((service) => [service.name, String(service.startNs), String(service.durationNs)]),
  };
}

function endBody(
  { next, searchedToNs, isCut, hasExpired, skippedFiles = [] }: SearchPageEnd,
  { query: { patternBytes } }: SearchRequest,
): Omit<ResponseBody<typeof routes.searchTraces>, 'traces'> {
  return {
    searchedTo: searchedToNs === null ? null : String(searchedToNs),
    next,
    truncated: isCut,
    ...(hasExpired ? { expired: true } : {}),
    ...(skippedFiles.length === 0 ? {} : { skippedFiles }),
    ...(patternBytes === undefined ? {} : { patternBytes }),
  };
}
