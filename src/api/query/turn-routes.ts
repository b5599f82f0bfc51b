/**
 * `GET /api/v1/turns?q=...`: the messages and tool calls of AI agents in the matching traces, oldest first
 * (docs/agents.md). Traces can be large, so each one is sent before the next is read.
 */
import type { FastifyInstance } from 'fastify';
import { formatGapFields } from '../../common/gap-encoding.ts';
import { limits } from '../../common/limits.ts';
import { ConversationReader } from '../../otlp/agents/conversation.ts';
import { toTurnSteps } from '../../otlp/agents/turn.ts';
import type { TraceSummary } from '../../query/filter/trace-matcher.ts';
import type { SearchPageEnd } from '../../service/searches.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { sendJsonStream } from '../http/streaming.ts';
import { setReadHeaders } from './freshness.ts';
import { findOrderedTraces } from './ordered-traces.ts';
import type { TraceSpanReader, SpanReaderFactory, DecodedSpans } from './span-reader.ts';
import { toTraceOverview } from './search-routes.ts';
import { openFoundTraces } from './full-trace-reader.ts';
import { createRouter, bindParameters } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { resolveSearchScope } from '../parameters/search-scope.ts';
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { findCoverageGaps, listPageGaps, markGaps } from './gap-responses.ts';

const maxTurnsPerPage = 50;

interface TurnPage {
  /** Oldest first. */
  readonly traces: readonly TraceSummary[];
  /** Number of traces on earlier pages. */
  readonly offset: number;
  readonly end: SearchPageEnd;
  readonly gaps: readonly Gap[];
}

interface TurnOptions extends Pick<ApiOptions, 'clock' | 'json'>, QueryDeps {
  readonly readerFactory: SpanReaderFactory;
}

export async function turnRoutes(
  server: FastifyInstance,
  { store, clock, json, readerFactory }: TurnOptions,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.listTurns, async ({ query, nowMs, principal, request }, reply) => {
    const offset = query.after;
    const baseRequest = { ...resolveSearchScope(query, nowMs), after: null, timeBudgetMs: limits.searchWorkMs };
    // `limit` has no effect on this route, but an invalid value is rejected as in a search.
    void bindParameters(routes.searchTraces.query, { ...request.query }, nowMs).limit;
    const reads = store.getScopedReadApi(principal);
    // Fetch one extra trace to determine whether more traces match.
    const search = { ...baseRequest, limit: Math.min(offset + maxTurnsPerPage, limits.searchResultsMax) + 1 };
    const result = await findOrderedTraces('oldest', search, reads, {
      archive: query.archive,
      consistency: query.consistency,
    });
    const reader = readerFactory.open(principal.tenants);
    // Acquire the permit now: once the response has started, a timeout could only abort the connection.
    await reader.acquirePermit();
    setReadHeaders(reply, store.id, result);
    markGaps(reply, listPageGaps(result.end));
    const pieces = serializePage(reads, { ...result, offset }, { reader, json });
    return sendJsonStream(reply, pieces, { clock, release: () => reader.release() });
  });
}

async function* serializePage(
  reads: TraceReadApi,
  { traces, offset, end, gaps: readGaps }: TurnPage,
  { reader, json }: { readonly reader: TraceSpanReader } & Pick<ApiOptions, 'json'>,
): AsyncGenerator<string, void, void> {
  const conversationReader = new ConversationReader();
  const pageTraces = traces.slice(offset, Math.min(offset + maxTurnsPerPage, limits.searchResultsMax));
  let gaps = mergeGaps(listPageGaps(end), readGaps);
  let traceCount = 0;
  let totalBytes = 0;
  let separator = '';
  yield '{"turns":[';
  for await (const { trace } of openFoundTraces(reads, { traces: pageTraces })) {
    const summary = pageTraces[traceCount] as TraceSummary;
    traceCount += 1;
    // The trace has expired since the search.
    if (trace === null) continue;
    const decoded = await reader.read(trace);
    const isIncomplete = decoded.isTruncated || trace.gaps.length > 0;
    gaps = mergeGaps(gaps, trace.gaps, findCoverageGaps({ more: decoded.isTruncated }));
    yield separator;
    yield* json.toChunks(serializeTurn(summary, { ...decoded, isTruncated: isIncomplete }, conversationReader));
    separator = ',';
    totalBytes += decoded.bytes;
    if (totalBytes >= limits.decodedBytesMax) break;
  }
  const nextOffset = offset + traceCount;
  const hasMore = nextOffset < traces.length;
  const isAtLimit = nextOffset >= limits.searchResultsMax;
  const nextCursor = hasMore && !isAtLimit ? String(nextOffset) : null;
  if (hasMore) gaps = [isAtLimit ? { kind: 'not-searched', reason: 'limit' } : { kind: 'more-pages' }, ...gaps];
  const trailer = {
    next: nextCursor,
    truncated: end.isTruncated || (hasMore && isAtLimit),
    // The other fields describe only the time range, not the traces.
    ...formatGapFields(end.gaps),
    gaps: formatGapFields(gaps).gaps,
  };
  yield `],${JSON.stringify(trailer).slice(1)}`;
}

/** Serializes one element of the response's `turns`. */
function* serializeTurn(
  summary: TraceSummary,
  { spans, isTruncated }: DecodedSpans,
  conversationReader: ConversationReader,
): Generator<string | void, void, void> {
  const { steps, ...turn } = yield* conversationReader.readSteps(spans);
  // Messages may be missing because the sender omitted them, or because the trace was not read completely.
  const header = { ...toTraceOverview(summary), ...turn, isPartial: turn.isPartial || isTruncated };
  yield `${JSON.stringify(header).slice(0, -1)},"steps":[`;
  let separator = '';
  for (const step of toTurnSteps(spans, steps)) {
    yield separator + JSON.stringify(step);
    separator = ',';
  }
  yield ']}';
}
