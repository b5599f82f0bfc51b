/**
 * `GET /api/v1/traces/:traceId`: returns one trace, with the requested consistency or the default of the cluster's
 * mode. The response reports which consistency was used. A large trace is split into pages, and each page but the last
 * links to the next. The response also reports if part of the trace has expired (rules D3 and D4 in docs/protocol.md).
 *
 * `GET /api/v1/traces/:traceId/logs` returns the trace's log records in the same way.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { streamLogsJson } from '../../otlp/json/json-encode.ts';
import { restoreLogs } from '../../otlp/logs/restore-logs.ts';
import { storedRecordsHeader } from '../../otlp/logs/stored-record.ts';
import { LatencyHistogram } from '../../platform/latency-histogram.ts';
import type { TraceContents } from '../../query/visibility.ts';
import type { LogIndex } from '../../raft/types.ts';
import {
  requireAllFilesHeader,
  requireArchiveHeader,
  skipArchiveHeader,
} from '../../service/archive/archive-lookup.ts';
import type { Consistency } from '../../service/views/consistency.ts';
import type { PageCursor } from '../../service/lookup.ts';
import type { TraceReadResult } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { sendStream, onDisconnect } from '../http/streaming.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { setReadHeaders, setLookupHeaders } from './freshness.ts';
import { markGaps } from './gap-responses.ts';

const protobufContentType = 'application/x-protobuf';

interface LookupRequest {
  readonly params: { readonly traceId: string };
  readonly query: {
    readonly consistency: Consistency | null;
    readonly after: PageCursor | null;
    readonly asOf: LogIndex | null;
  };
  readonly request: FastifyRequest;
}

export async function traceRoutes(
  server: FastifyInstance,
  { clock, json, metrics, store }: Pick<ApiOptions, 'clock' | 'json' | 'metrics'> & QueryDeps,
): Promise<void> {
  const lookupDurations = new LatencyHistogram();
  metrics.registerHistogram(
    'quorate_lookup_duration_seconds',
    'Time to find and read a trace, in seconds, excluding the time to send the response.',
    () => lookupDurations,
  );
  const serve = createRouter(server, clock);

  /** Reads one page, and sets the headers that describe it. `suffix` is the part of the path after the trace ID. */
  const readPage = async (
    { params: { traceId }, query, request }: LookupRequest,
    reply: FastifyReply,
    { contents, suffix }: { readonly contents: TraceContents; readonly suffix: string },
  ): Promise<TraceReadResult> => {
    const { consistency, after: cursor, asOf: maxIndex } = query;
    const skipsArchive = request.headers[skipArchiveHeader] !== undefined;
    const requiresAllFiles = request.headers[requireAllFilesHeader] !== undefined;
    if (request.headers[requireArchiveHeader] !== undefined) await store.requireArchiveAccess?.(consistency);
    const startMs = clock.monotonicMs();
    const result = await store.getScopedReadApi(request.principal).read(Buffer.from(traceId, 'hex'), consistency, {
      after: cursor,
      maxIndex,
      contents,
      skipsArchive,
      requiresAllFiles,
    });
    lookupDurations.add(clock.monotonicMs() - startMs);
    const { next: nextCursor, release } = result;
    // A large lookup holds its permit until the response has been sent.
    onDisconnect(reply, release);
    if (contents === 'records') setReadHeaders(reply, store.id, result);
    else setLookupHeaders(reply, store.id, result);
    if (nextCursor !== null) {
      const carriedParameters = `${consistency === null ? '' : `&consistency=${consistency}`}${maxIndex === null ? '' : `&asOf=${maxIndex}`}`;
      void reply.header(
        'link',
        `</api/v1/traces/${traceId}${suffix}?after=${formatPageCursor(nextCursor)}${carriedParameters}>; rel="next"`,
      );
      markGaps(reply, [{ kind: 'more-pages' }]);
    }
    return result;
  };

  serve(routes.getTrace, async (lookup, reply) => {
    const { headers } = lookup.request;
    const isJson = !prefersProtobuf(headers.accept);
    // JSON cannot represent the marker that distinguishes a stored log record from a span.
    const contents = !isJson && headers[storedRecordsHeader] !== undefined ? 'both' : 'spans';
    const { trace, consistency } = await readPage(lookup, reply, { contents, suffix: '' });
    const { traceId } = lookup.params;
    if (trace === null) {
      const message =
        consistency === 'linearizable'
          ? `trace ${traceId} not found: the ID may be wrong, or the trace may have expired or been deleted`
          : `trace ${traceId} not found on this node: check the ID or try another node; the trace may also have expired`;
      const hint =
        contents === 'both' ? '' : `; if it has only log records, they are at /api/v1/traces/${traceId}/logs`;
      throw new QuorateError('not-found', message + hint);
    }
    const body = isJson ? await json.encode(trace, { includesProvenance: true }) : trace;
    void reply.type(isJson ? 'application/json' : protobufContentType);
    return typeof body === 'string' || body instanceof Uint8Array ? reply.send(body) : sendStream(reply, body);
  });

  serve(routes.getTraceLogs, async (lookup, reply) => {
    const { trace } = await readPage(lookup, reply, { contents: 'records', suffix: '/logs' });
    const { executor } = store.getScopedReadApi(lookup.request.principal);
    const logs = await executor.run(restoreLogs(trace ?? new Uint8Array(0)));
    if (prefersProtobuf(lookup.request.headers.accept)) return reply.type(protobufContentType).send(logs);
    void reply.type('application/json');
    return sendStream(reply, json.toChunks(streamLogsJson(logs, { includesProvenance: true })));
  });
}

/**
 * Formats a page cursor: `42`, or `ORIGIN-42` for a block that is not in the Raft log yet. On a gateway, ORIGIN encodes
 * a position in each cell. A position in the archive can end with `.HASH`.
 */
const formatPageCursor = ({ origin, index, filesHash }: PageCursor): string =>
  `${origin === null ? '' : `${origin}-`}${index}${filesHash === undefined ? '' : `.${filesHash}`}`;

/** JSON is the default. A client gets protobuf if its Accept header lists it, and does not list JSON first. */
function prefersProtobuf(accept: string | undefined): boolean {
  const types = accept?.split(',').map((part) => part.split(';')[0]?.trim().toLowerCase()) ?? [];
  const preferredType = types.find(
    (type) => type === 'application/json' || type === protobufContentType || type === 'application/protobuf',
  );
  return preferredType !== undefined && preferredType !== 'application/json';
}
