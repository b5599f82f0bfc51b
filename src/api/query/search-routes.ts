/**
 * `GET /api/v1/traces?q=...`: the traces that match a query, newest first, in pages (docs/http.md). As JSON a page comes
 * whole; as NDJSON it comes trace by trace, as they are found.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { narrowed, tookSo } from '../../query/language/counted-spans.ts';
import { namesItsTraces } from '../../query/language/by-id.ts';
import type { RankedSummary } from '../../query/search/search.ts';
import type { TraceSummary } from '../../query/filter/trace-check.ts';
import type { ArchiveReach } from '../../common/http-answers.ts';
import type { FoundTraces, SearchPageEnd, SearchRequest } from '../../service/searches.ts';
import type { ApiOptions, Queried } from '../api-options.ts';
import { ndjson, sendText, whenCancelled, whenGone } from '../http/streaming.ts';
import { consistencyIn, freshnessHeaders } from './freshness.ts';
import { noPrices } from '../prices/prices.ts';
import { orderedTraces } from './ordered-traces.ts';
import type { Parameters } from './parameters.ts';
import { parseQueryText } from './query-text.ts';
import { latestNs, parseDurations, parseRange } from './time-range.ts';
import { detailsIn } from './trace-details.ts';

const limitDefault = 20;

interface SearchQuerystring {
  readonly q?: unknown;
  readonly from?: unknown;
  readonly to?: unknown;
  readonly over?: unknown;
  readonly upTo?: unknown;
  readonly limit?: unknown;
  readonly after?: unknown;
  readonly order?: unknown;
  readonly columns?: unknown;
  readonly matching?: unknown;
  readonly archive?: unknown;
  readonly consistency?: unknown;
}

export async function searchRoutes(
  server: FastifyInstance,
  { store, clock, prices = noPrices }: Pick<ApiOptions, 'clock' | 'prices'> & Queried,
): Promise<void> {
  server.get<{ Querystring: SearchQuerystring & Parameters }>(
    '/api/v1/traces',
    { config: { role: 'read' } },
    async (request, reply) => {
      const asked = consistencyIn(request.query);
      const streams = request.headers.accept?.includes(ndjson) === true;
      const order = orderIn(request.query);
      const wanted = parseSearch(request.query, clock.nowMs());
      const details = detailsIn(request.query, { order, traces: wanted.query.traces, prices });
      const bodyOf = (found: RankedSummary): object => ({ ...rankedBody(found), ...details.take(found.traceId) });
      const search = { ...wanted, ...details.visiting, ...archiveIn(request.query, order, reply) };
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
    },
  );
  server.get<{ Querystring: Pick<SearchQuerystring, 'q' | 'from' | 'to'> }>(
    '/api/v1/traces/archived',
    { config: { role: 'read' } },
    async ({ query: { q, from, to }, principal }): Promise<ArchiveReach> => {
      const { time } = parseSearch({ q, from, to }, clock.nowMs());
      return store.readsFor(principal.services).searches.reach(time);
    },
  );
}

/** A search that includes the archive takes longer, and ends when its client has gone. */
function archiveIn(
  { archive }: SearchQuerystring,
  order: string,
  reply: FastifyReply,
): Pick<SearchRequest, 'archive' | 'workMs'> | null {
  if (archive === undefined || archive === 'false') return null;
  if (archive !== 'true') throw badRequest('archive must be true or false: correct it, or leave it out');
  if (order !== 'newest')
    throw badRequest(`a search of the archive gives the newest traces first: leave out order=${order}`);
  const ending = new AbortController();
  whenCancelled(reply, () => ending.abort());
  // While DuckDB reads a file, there is nothing to send.
  reply.raw.setTimeout(2 * limits.archiveSearchMs);
  return { archive: ending.signal, workMs: limits.archiveSearchMs / 2 };
}

type BodyOf = (found: RankedSummary) => object;

function sendLines(reply: FastifyReply, found: FoundTraces, search: SearchRequest, bodyOf: BodyOf): FastifyReply {
  const end = (): void =>
    void found.return({ next: null, searchedToNs: null, isCut: true, hasExpired: false }).catch(() => undefined);
  if (search.archive === undefined) whenGone(reply, end);
  else search.archive.addEventListener('abort', end);
  return sendText(reply, linesOf(found, search, bodyOf));
}

async function* linesOf(found: FoundTraces, search: SearchRequest, bodyOf: BodyOf): AsyncGenerator<string, void, void> {
  for (;;) {
    const step = await found.next();
    yield `${JSON.stringify(step.done === true ? endBody(step.value, search) : bodyOf(step.value))}\n`;
    if (step.done === true) return;
  }
}

function orderIn({ order = 'newest', after }: SearchQuerystring): 'newest' | 'oldest' | 'longest' {
  if (order === 'newest') return order;
  if (order !== 'longest' && order !== 'oldest')
    throw badRequest('order must be newest, oldest or longest: correct it, or leave it out');
  if (after !== undefined) throw badRequest(`the ${order} traces are one page: give a higher limit in place of after`);
  return order;
}

const rankedBody = (found: RankedSummary): object => ({
  ...traceBody(found),
  rankNs: String(found.rankNs),
  ...(found.isArchived === true ? { archived: true } : {}),
});

export function traceBody({ traceId, startNs, durationNs, root, spans, errors, services }: TraceSummary): object {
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
): object {
  return {
    searchedTo: searchedToNs === null ? null : String(searchedToNs),
    next,
    truncated: isCut,
    ...(hasExpired ? { expired: true } : {}),
    ...(skippedFiles.length === 0 ? {} : { skippedFiles }),
    ...(patternBytes === undefined ? {} : { patternBytes }),
  };
}

/** The parameters that say which traces are wanted, and how many. */
export function parseSearch(
  { q, from, to, over, upTo, limit, after }: SearchQuerystring,
  nowMs: number,
): SearchRequest {
  const asked = parseQueryText(q);
  const took = tookSo(parseDurations({ over, upTo }));
  const query = took === null ? asked : { ...asked, traces: narrowed(asked.traces, took) };
  // A span whose clock is ahead is found, too. Who names a trace wants it, however old it is.
  const asGiven = parseRange({ from: from || '0', to: to || String(latestNs) }, nowMs, query.lastMs);
  const time = namesItsTraces(query.traces) ? { fromNs: 0n, toNs: latestNs } : asGiven;
  if (after !== undefined && typeof after !== 'string')
    throw badRequest('after must be given once: take it from `next` of the page before');
  return {
    query,
    time,
    limit: parseLimit(limit),
    after: after ?? null,
    workMs: limits.searchWorkMs,
  };
}

function parseLimit(value: unknown): number {
  if (value === undefined) return limitDefault;
  const limit = typeof value === 'string' && /^\d{1,6}$/.test(value) ? Number(value) : 0;
  if (limit >= 1 && limit <= limits.searchResultsMax) return limit;
  throw badRequest(`limit must be a number from 1 to ${limits.searchResultsMax}`);
}
