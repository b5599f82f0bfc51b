/**
 * `GET /api/v1/turns?q=...`: what AI agents said and did in the traces of a search, the oldest first (docs/agents.md). Each trace is
 * sent before the next one is read, because they can be large.
 */
import type { FastifyInstance } from 'fastify';
import { limits } from '../../common/limits.ts';
import { Conversation } from '../../otlp/agents/conversation.ts';
import { toTurnSteps } from '../../otlp/agents/turn.ts';
import type { TraceSummary } from '../../query/filter/trace-matcher.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { sendJsonStream } from '../http/streaming.ts';
import { freshnessHeaders } from './freshness.ts';
import { orderedTraces } from './ordered-traces.ts';
import { readBytesMax, type SpanReader, type SpanReaders, type SpansRead } from './read-spans.ts';
import { traceBody } from './search-routes.ts';
import { openingFound } from './whole-trace.ts';
import { createRouter, bindParameters } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { resolveSearchScope } from './search-scope.ts';

const turnsMax = 50;

interface Page {
  /** The oldest first. */
  readonly traces: readonly TraceSummary[];
  /** So many are on earlier pages. */
  readonly before: number;
  readonly isCut: boolean;
}

interface TurnOptions extends Pick<ApiOptions, 'clock' | 'json'>, QueryDeps {
  readonly readers: SpanReaders;
}

export async function turnRoutes(server: FastifyInstance, { store, clock, json, readers }: TurnOptions): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.listTurns, async ({ query, nowMs, principal, request }, reply) => {
    const before = query.after;
    const asked = { ...resolveSearchScope(query, nowMs), after: null, workMs: limits.searchWorkMs };
    // `limit` has no effect on this route, but an invalid value is rejected as in a search.
    void bindParameters(routes.searchTraces.query, { ...request.query }, nowMs).limit;
    const reads = store.readsFor(principal.services);
    // One more says whether there is a next page.
    const search = { ...asked, limit: Math.min(before + turnsMax + 1, limits.searchResultsMax) };
    const { traces, isCut, ...freshness } = await orderedTraces('oldest', search, reads, query.consistency);
    const reader = readers.open();
    // Once the answer has begun, an error could only break it off.
    await reader.enter();
    void reply.headers(freshnessHeaders(store.id, freshness));
    return sendJsonStream(reply, writingPage(reads, { traces, before, isCut }, { reader, json }), () =>
      reader.release(),
    );
  });
}

async function* writingPage(
  reads: TraceReads,
  { traces, before, isCut }: Page,
  { reader, json }: { readonly reader: SpanReader } & Pick<ApiOptions, 'json'>,
): AsyncGenerator<string, void, void> {
  const said = new Conversation();
  const wanted = traces.slice(before, before + turnsMax);
  let count = 0;
  let bytes = 0;
  let separator = '';
  yield '{"turns":[';
  for await (const { trace } of openingFound(reads, { traces: wanted })) {
    const summary = wanted[count] as TraceSummary;
    count += 1;
    // It has expired since.
    if (trace === null) continue;
    const read = await reader.read(trace);
    yield separator;
    yield* json.toChunks(writingTurn(summary, { ...read, isCut: read.isCut || trace.missing !== null }, said));
    separator = ',';
    bytes += read.bytes;
    if (bytes >= readBytesMax) break;
  }
  const next = before + count < traces.length ? String(before + count) : null;
  yield `],"next":${JSON.stringify(next)},"truncated":${isCut}}`;
}

/** As `TurnsResponse` says it. */
function* writingTurn(
  summary: TraceSummary,
  { spans, isCut }: SpansRead,
  said: Conversation,
): Generator<string | void, void, void> {
  const { steps, ...told } = yield* said.readSteps(spans);
  // Messages may be missing, whoever has left them out.
  const about = { ...traceBody(summary), ...told, isPartial: told.isPartial || isCut };
  yield `${JSON.stringify(about).slice(0, -1)},"steps":[`;
  let separator = '';
  for (const step of toTurnSteps(spans, steps)) {
    yield separator + JSON.stringify(step);
    separator = ',';
  }
  yield ']}';
}
