/**
 * `GET /api/v1/traces/:traceId`: one trace, as fresh as the client asks, or else as the mode of the cluster promises. The
 * answer says which of the two it is. Its size is limited: a larger trace comes in pages, and each page but the last
 * links to the next one (rule D4). When a part of the trace has expired, the answer says so (rule D3).
 */
import type { FastifyInstance } from 'fastify';
import { formatSkippedHeader } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { LatencyHistogram } from '../../platform/latency-histogram.ts';
import type { PageEnd } from '../../service/lookup.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { sendStream, onDisconnect } from '../http/streaming.ts';
import { freshnessHeaders } from './freshness.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

const protobuf = 'application/x-protobuf';

export async function traceRoutes(
  server: FastifyInstance,
  { clock, json, meters, store }: Pick<ApiOptions, 'clock' | 'json' | 'meters'> & QueryDeps,
): Promise<void> {
  const durations = new LatencyHistogram();
  meters.histogram(
    'quorate_lookup_duration_seconds',
    'Seconds that it took to find and read a trace, without the time to send it.',
    () => durations,
  );
  const serve = createRouter(server, clock);
  serve(routes.getTrace, async ({ params: { traceId }, query, request }, reply) => {
    const { consistency: asked, after, asOf: upTo } = query;
    const sinceMs = clock.monotonicMs();
    const found = await store
      .readsFor(request.principal.services)
      .read(Buffer.from(traceId, 'hex'), asked, { after, upTo });
    durations.add(clock.monotonicMs() - sinceMs);
    const { trace, next, expired, lacksArchive, skippedFiles = [], consistency, release } = found;
    // A large lookup keeps its turn until the answer is sent.
    onDisconnect(reply, release);
    void reply.headers(freshnessHeaders(store.id, found));
    if (trace === null)
      throw new QuorateError(
        'not-found',
        consistency === 'linearizable'
          ? `no span of trace ${traceId} is stored: check the trace id; the trace may also have expired`
          : `this node has no span of trace ${traceId}: check the trace id, or ask another node; the trace may also have expired`,
      );
    const wantsJson = !wantsProtobuf(request.headers.accept);
    const body = wantsJson ? await json.encode(trace) : trace;
    if (next !== null) {
      const same = `${asked === null ? '' : `&consistency=${asked}`}${upTo === null ? '' : `&asOf=${upTo}`}`;
      void reply.header('link', `</api/v1/traces/${traceId}?after=${textOf(next)}${same}>; rel="next"`);
    }
    const partial = [
      ...(next === null ? [] : ['page']),
      ...(expired ? ['expired'] : []),
      ...(lacksArchive === true ? ['archive'] : []),
    ];
    if (partial.length > 0) void reply.header('quorate-partial', partial.join(', '));
    if (skippedFiles.length > 0) void reply.header('quorate-skipped-files', formatSkippedHeader(skippedFiles));
    void reply.type(wantsJson ? 'application/json' : protobuf);
    return typeof body === 'string' || body instanceof Uint8Array ? reply.send(body) : sendStream(reply, body);
  });
}

/**
 * The end of a page as a link names it: `42`, or `ORIGIN-42` for a block that is not in the common log yet. At a gateway,
 * ORIGIN names a place in each cluster.
 */
const textOf = ({ origin, index }: PageEnd): string => (origin === null ? String(index) : `${origin}-${index}`);

/** JSON is the default. A client gets protobuf if its Accept header names it, and does not name JSON first. */
function wantsProtobuf(accept: string | undefined): boolean {
  const types = accept?.split(',').map((part) => part.split(';')[0]?.trim().toLowerCase()) ?? [];
  const wanted = types.find(
    (type) => type === 'application/json' || type === protobuf || type === 'application/protobuf',
  );
  return wanted !== undefined && wanted !== 'application/json';
}
