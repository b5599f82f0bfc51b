/**
 * Merges the event streams of all cells in arrival order, preserving each cell's log order. While a cell is
 * unavailable, events from the others continue, and its events are delivered once it recovers. This works because each
 * event ID encodes the subscriber's position in every cell.
 */
import { isUpgrade } from '../../api/http/web-sockets.ts';
import { eventBatchContentType, buildNextPath } from '../../api/query/event-routes.ts';
import {
  eventStreamContentType,
  connectionCloseHeader,
  getEventCursor,
  reconnectDelayMs,
  sendEventStream,
  sendOverWebSocket,
  formatServerSentEvents,
  type StreamUpdate,
  acceptsEventStream,
} from '../../api/query/event-stream.ts';
import { toTraceOverview } from '../../api/query/search-routes.ts';
import { createRouter } from '../../api/v1/route.ts';
import { routes } from '../../api/v1/routes.ts';
import { badRequest, toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { readServerSentEvents } from '../../common/server-sent-events.ts';
import { Sleeper } from '../../platform/timers.ts';
import { TraceMatcher } from '../../query/filter/trace-matcher.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { extractFromMessages } from '../../query/spans/trace-spans.ts';
import { ensureRanked } from '../../query/search/ranking.ts';
import { allTime } from '../../query/time/time-range.ts';
import { Visibility } from '../../query/visibility.ts';
import { createDisconnectSignal } from '../client-signal.ts';
import { isPermanent } from '../upstream-errors.ts';
import { CellFanOut, type CellParameters, createCellUnavailableError } from './fan-out.ts';
import { mergeStreams } from './merge-streams.ts';
import type { ClientOptionsProvider, FederationOptions } from './federated-reads.ts';
import { readAllPages } from './trace-pages.ts';
import type { IncomingHttpHeaders } from 'node:http';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { ApiResponse } from '../../api/v1/client-types.ts';

interface CellEvent {
  readonly cell: string;
  readonly id: string;
  /** Null if the event only advances the cursor. */
  readonly data: string | null;
}

/** What a subscriber requests from each cell. */
interface Subscription {
  readonly path: string;
  readonly parameters: CellParameters;
  /** Aborts all streams. */
  readonly signal: AbortSignal;
  /** Converts a cell's message into the gateway's. Returns null to drop it. */
  readonly transform: (json: string) => Promise<string | null>;
}

export async function federatedEventRoutes(
  server: FastifyInstance,
  options: ClientOptionsProvider & Pick<FederationOptions, 'clock' | 'executor'>,
): Promise<void> {
  const shutdownController = new AbortController();
  server.addHook('preClose', async () => shutdownController.abort());
  const serve = createRouter(server, options.clock);

  serve(
    routes.followEvents,
    async ({ query: { errors: isErrorsOnly, service, timeout: timeoutMs }, request }, reply) => {
      const fanOut = new CellFanOut(options.getClientOptions(request.principal), null);
      const subscription = {
        path: '/api/v1/events',
        parameters: { service, errors: isErrorsOnly ? 'true' : null },
        signal: AbortSignal.any([createDisconnectSignal(reply), shutdownController.signal]),
        transform: async (json: string) => json,
      };
      if (acceptsEventStream(request) || isUpgrade(request.raw))
        return streamEvents(request, reply, fanOut, subscription);
      const startCursors = await resolveCursors(request, fanOut);
      const { events, cursors } = await pollEvents(fanOut, startCursors, subscription, timeoutMs).catch(
        (error: unknown): EventBatch => {
          if (!shutdownController.signal.aborted) throw error;
          return { events: [], cursors: startCursors };
        },
      );
      if (shutdownController.signal.aborted) void reply.headers(connectionCloseHeader);
      void reply
        .type(eventBatchContentType)
        .header('link', `<${buildNextPath(formatCursors(cursors), request.query)}>; rel="next"`);
      return reply.send(`[${events.join(',\n')}]`);
    },
  );

  serve(routes.tailTraces, async ({ query, request }, reply) => {
    const { traces } = query.q;
    const fanOut = new CellFanOut(options.getClientOptions(request.principal), null);
    // The spans that satisfy a trace-level condition can arrive in different cells, so such a tail follows all spans.
    const spanCondition = hasOnlySpanConditions(traces)
      ? getPrimarySpanCondition(traces)
      : getPrimarySpanCondition({ kind: 'and', operands: [] });
    return streamEvents(request, reply, fanOut, {
      path: '/api/v1/tail',
      parameters: { q: formatQuery({ traces: { kind: 'some', spans: spanCondition }, lastMs: null }) },
      signal: AbortSignal.any([createDisconnectSignal(reply), shutdownController.signal]),
      transform: createTailTransform(traces, fanOut, options),
    });
  });

  async function streamEvents(
    request: FastifyRequest,
    reply: FastifyReply,
    fanOut: CellFanOut,
    clientSubscription: Subscription,
  ): Promise<FastifyReply | void> {
    // If the cells change, the stream ends, so that the client reconnects to all current cells.
    const cellsChangedController = new AbortController();
    const subscription = {
      ...clientSubscription,
      signal: AbortSignal.any([clientSubscription.signal, cellsChangedController.signal]),
    };
    const cursors = new Map(await resolveCursors(request, fanOut));
    // A cell rejects an invalid or expired cursor immediately. An unavailable cell is retried later.
    const streams = await Promise.all(
      fanOut.cellNames.map((cell) => tryOpenStream(cell, fanOut, cursors, subscription)),
    );
    const unavailableError = streams.find((stream) => stream instanceof QuorateError);
    if (unavailableError !== undefined && streams.every((stream) => stream instanceof QuorateError))
      throw unavailableError;
    const sources = streams.map((stream, i) =>
      followCell(fanOut.cellNames[i] as string, stream instanceof QuorateError ? null : stream),
    );
    const updates = toUpdates(mergeStreams(sources), cursors, subscription.transform);
    if (isUpgrade(request.raw)) return sendOverWebSocket(reply, () => throttleHeartbeats(updates, options.clock));
    return sendEventStream(reply, formatServerSentEvents(formatCursors(cursors), updates));

    async function* followCell(cell: string, stream: Readable | null): AsyncGenerator<CellEvent, void, void> {
      let cursor = cursors.get(cell) ?? '0';
      for (let body = stream; ; body = await openStream(cell, fanOut, cursor, subscription).catch(throwIfPermanent)) {
        try {
          if (body !== null)
            for await (const { id, data } of readServerSentEvents(
              Readable.toWeb(body) as ReadableStream<Uint8Array<ArrayBuffer>>,
            )) {
              if (fanOut.haveCellsChanged) break;
              cursor = id;
              yield { cell, id, data };
            }
        } catch (error) {
          // The connection broke, so reconnect.
          if (!subscription.signal.aborted) throwIfPermanent(error);
        }
        if (fanOut.haveCellsChanged) cellsChangedController.abort();
        if (subscription.signal.aborted) return;
        await new Sleeper(options.clock).sleep(reconnectDelayMs);
      }
    }
  }
}

async function resolveCursors(request: FastifyRequest, fanOut: CellFanOut): Promise<EventCursors> {
  const cursors = parseCursors(getEventCursor(request), fanOut.cellNames);
  if (cursors !== null) return cursors;
  const responses = await fanOut.fetchAll('/api/v1/events', {});
  return new Map(responses.map(({ cell, headers }) => [cell, parseNextCursor(headers)]));
}

/** Returns the cursor that follows the events of a response. */
const parseNextCursor = (headers: IncomingHttpHeaders): string =>
  /[?&]after=([\w-]+)/.exec(String(headers['link']))?.[1] ?? '0';

async function openStream(
  cell: string,
  fanOut: CellFanOut,
  after: string,
  subscription: Subscription,
): Promise<Readable> {
  const { path, parameters, signal } = subscription;
  const options = { accept: eventStreamContentType, signal };
  return (await fanOut.openCellStream(cell, path, { ...parameters, after }, options)).body;
}

/** Returns the cell's stream, or an error if the cell is temporarily unavailable. Rejects on a permanent error. */
async function tryOpenStream(
  cell: string,
  fanOut: CellFanOut,
  cursors: EventCursors,
  subscription: Subscription,
): Promise<Readable | QuorateError> {
  try {
    return await openStream(cell, fanOut, cursors.get(cell) ?? '0', subscription);
  } catch (error) {
    subscription.signal.throwIfAborted();
    if (isPermanent(error)) throw translateExpiredError(error, cell, cursors);
    return createCellUnavailableError(cell, toError(error));
  }
}

function throwIfPermanent(error: unknown): null {
  if (isPermanent(error)) throw error;
  return null;
}

interface EventBatch {
  readonly events: readonly string[];
  readonly cursors: EventCursors;
}

/** Returns the next events of all cells. If there are none, long-polls for the first one. */
async function pollEvents(
  fanOut: CellFanOut,
  cursors: EventCursors,
  subscription: Subscription,
  timeoutMs: number,
): Promise<EventBatch> {
  const pollController = new AbortController();
  const signal = AbortSignal.any([subscription.signal, pollController.signal]);
  const nextCursors = new Map(cursors);
  const pollCell = async (cell: string, timeout: string): Promise<string[]> => {
    const parameters = { ...subscription.parameters, after: cursors.get(cell) ?? '0', timeout };
    const { headers, body } = await fanOut
      .openCellStream(cell, subscription.path, parameters, { signal })
      .catch((error: unknown) => {
        throw translateExpiredError(error, cell, cursors);
      });
    const events = (JSON.parse(await text(body)) as object[]).map((event) => JSON.stringify(event));
    nextCursors.set(cell, parseNextCursor(headers));
    return events;
  };
  const events = (await Promise.all(fanOut.cellNames.map((cell) => pollCell(cell, '0ms')))).flat();
  if (events.length > 0 || timeoutMs === 0) return { events, cursors: nextCursors };
  const longPollCell = async function* (cell: string): AsyncGenerator<string[], void, void> {
    yield await pollCell(cell, `${timeoutMs}ms`);
  };
  try {
    for await (const batch of mergeStreams(fanOut.cellNames.map(longPollCell)))
      if (batch.length > 0) return { events: batch, cursors: new Map(nextCursors) };
    return { events, cursors: nextCursors };
  } finally {
    pollController.abort();
  }
}

/** Transforms the cells' events, and advances the subscriber's cursors. */
async function* toUpdates(
  events: AsyncIterable<CellEvent>,
  cursors: Map<string, string>,
  transform: Subscription['transform'],
): AsyncGenerator<StreamUpdate, void, void> {
  for await (const { cell, id, data } of events) {
    const json = data === null ? null : await transform(data);
    cursors.set(cell, id);
    const combinedId = formatCursors(cursors);
    yield { messages: json === null ? [] : [{ id: combinedId, json }], id: combinedId };
  }
}

/**
 * A WebSocket client must respond to each heartbeat before the next one. Every cell sends its own heartbeats, so two
 * could otherwise follow each other faster than any client can respond.
 */
async function* throttleHeartbeats(
  updates: AsyncIterable<StreamUpdate>,
  clock: FederationOptions['clock'],
): AsyncGenerator<StreamUpdate, void, void> {
  let lastHeartbeatMs = -Infinity;
  for await (const update of updates) {
    if (update.messages.length === 0) {
      if (clock.monotonicMs() - lastHeartbeatMs < limits.eventSilenceMs / 2) continue;
      lastHeartbeatMs = clock.monotonicMs();
    }
    yield update;
  }
}

type TailMessage = ApiResponse<'tailTraces', 'events'>;

/** Checks each trace that a cell reports against its spans from all cells. The cells apply the client's permissions. */
function createTailTransform(
  condition: TraceCondition,
  fanOut: CellFanOut,
  { executor }: Pick<FederationOptions, 'executor'>,
): Subscription['transform'] {
  const matcher = new TraceMatcher(ensureRanked(condition), allTime);
  return async (json) => {
    const { traces, ...omissions } = JSON.parse(json) as TailMessage;
    const matches: object[] = [];
    for (const { traceId } of traces) {
      const id = Buffer.from(traceId, 'hex');
      try {
        const { slices } = await readAllPages(fanOut, id, new Map());
        await executor.run(matcher.evaluate(await executor.run(extractFromMessages(slices, id, Visibility.all))));
      } finally {
        fanOut.release();
      }
      if (matcher.rank !== null) matches.push(toTraceOverview(matcher.summarize(traceId)));
    }
    const { skipped, estimated, truncated } = omissions;
    if (matches.length === 0 && skipped === 0 && estimated === undefined && truncated === undefined) return null;
    if (skipped === 0 || hasOnlySpanConditions(condition)) return JSON.stringify({ traces: matches, ...omissions });
    // The cell has counted the traces that it left out without applying the trace-level conditions.
    const estimate = Math.round((skipped * matches.length) / Math.max(1, traces.length));
    return JSON.stringify({ traces: matches, skipped: estimate, estimated: true, truncated });
  };
}

/**
 * A subscriber's last event ID in each cell, serialized as one ID: `a:687f40c2-12,b:03bd91aa-7`. A cell that is absent
 * from the ID is new, so the subscriber has none of its events yet.
 */
type EventCursors = ReadonlyMap<string, string>;

/** Returns null if there is no cursor, in which case only new events are delivered. Throws `bad-request`. */
function parseCursors(cursor: string | string[] | undefined, cellNames: readonly string[]): EventCursors | null {
  if (cursor === undefined || cursor === '') return null;
  const cursors = new Map(cellNames.map((cell) => [cell, '0']));
  if (cursor === '0') return cursors;
  for (const part of typeof cursor === 'string' ? cursor.split(',') : ['']) {
    const [, cell, id] = /^([\w.-]{1,63}):([\w-]{1,40})$/.exec(part) ?? [];
    if (cell === undefined || id === undefined)
      throw badRequest(
        '"after" is not a valid event ID: use the ID of the last event received from this gateway, or 0 for all retained events',
      );
    if (cursors.has(cell)) cursors.set(cell, id);
  }
  return cursors;
}

const formatCursors = (cursors: EventCursors): string => [...cursors].map(([cell, id]) => `${cell}:${id}`).join(',');

/**
 * Rewrites a cell's `expired` error so that it names a combined event ID. The oldest remaining event ID in the original
 * error is valid only in that cell.
 */
function translateExpiredError(error: unknown, cell: string, cursors: EventCursors): unknown {
  if (!(error instanceof QuorateError) || error.code !== 'expired') return error;
  const { oldest: oldestEventId } = error.details;
  const combinedCursor = formatCursors(new Map([...cursors, [cell, String(oldestEventId)]]));
  return new QuorateError(
    'expired',
    `some events after this ID have expired in cell ${cell}: use ?after=${combinedCursor} to resume from the oldest retained event`,
    { details: { oldest: combinedCursor } },
  );
}
