/**
 * `GET /api/v1/turns?q=...`: what AI agents said and did in the traces of a search, the oldest first (docs/agents.md). Each trace is
 * sent before the next one is read, because they can be large.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { Conversation } from '../../otlp/agents/conversation.ts';
import { turnSteps } from '../../otlp/agents/turn.ts';
import type { TraceSummary } from '../../query/filter/trace-check.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import type { ApiOptions, Queried } from '../api-options.ts';
import { sendJson } from '../http/streaming.ts';
import { consistencyIn, freshnessHeaders } from './freshness.ts';
import { orderedTraces } from './ordered-traces.ts';
import { integerIn, type Parameters } from './parameters.ts';
import { readBytesMax, type SpanReader, type SpanReaders, type SpansRead } from './read-spans.ts';
import { parseSearch, traceBody } from './search-routes.ts';
import { openingFound } from './whole-trace.ts';

const turnsMax = 50;

interface Page {
  /** The oldest first. */
  readonly traces: readonly TraceSummary[];
  /** So many are on earlier pages. */
  readonly before: number;
  readonly isCut: boolean;
}

interface TurnOptions extends Pick<ApiOptions, 'clock' | 'json'>, Queried {
  readonly readers: SpanReaders;
}

export async function turnRoutes(server: FastifyInstance, { store, clock, json, readers }: TurnOptions): Promise<void> {
  server.get<{ Querystring: Parameters }>(
    '/api/v1/turns',
    { config: { role: 'read' } },
    async ({ query, principal }, reply) => {
      const before = placeIn(query);
      const asked = parseSearch({ ...query, after: undefined }, clock.nowMs());
      const reads = store.readsFor(principal.services);
      // One more says whether there is a next page.
      const search = { ...asked, limit: Math.min(before + turnsMax + 1, limits.searchResultsMax) };
      const { traces, isCut, ...freshness } = await orderedTraces('oldest', search, reads, consistencyIn(query));
      const reader = readers.open();
      // Once the answer has begun, an error could only break it off.
      await reader.enter();
      void reply.headers(freshnessHeaders(store.id, freshness));
      return sendJson(reply, writingPage(reads, { traces, before, isCut }, { reader, json }), () => reader.release());
    },
  );
}

/** How many traces are on earlier pages. */
function placeIn(query: Parameters): number {
  const before = integerIn(query, 'after') ?? 0;
  if (before >= 0 && before < limits.searchResultsMax) return before;
  throw badRequest(
    `after must be \`next\` of the page before, and less than ${limits.searchResultsMax}: for later traces, ask with a later from`,
  );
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
    yield* json.write(writingTurn(summary, { ...read, isCut: read.isCut || trace.missing !== null }, said));
    separator = ',';
    bytes += read.bytes;
    if (bytes >= readBytesMax) break;
  }
  const next = before + count < traces.length ? String(before + count) : null;
  yield `],"next":${JSON.stringify(next)},"truncated":${isCut}}`;
}

/** As `TurnsAnswer` says it. */
function* writingTurn(
  summary: TraceSummary,
  { spans, isCut }: SpansRead,
  said: Conversation,
): Generator<string | void, void, void> {
  const { steps, ...told } = yield* said.reading(spans);
  // Messages may be missing, whoever has left them out.
  const about = { ...traceBody(summary), ...told, isPartial: told.isPartial || isCut };
  yield `${JSON.stringify(about).slice(0, -1)},"steps":[`;
  let separator = '';
  for (const step of turnSteps(spans, steps)) {
    yield separator + JSON.stringify(step);
    separator = ',';
  }
  yield ']}';
}
