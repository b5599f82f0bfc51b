/**
 * Streams updates about the Raft log as server-sent events or over a WebSocket. A client can reconnect to any node and
 * resume after the last ID that it received. A client that stops reading costs no memory, because backpressure stops
 * the node from reading the log for it.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { EventFeed } from '../../service/events.ts';
import type { ApiOptions } from '../api-options.ts';
import { isUpgrade, openWebSocket } from '../http/web-sockets.ts';
import { sendStream } from '../http/streaming.ts';

/** A message without its wire framing. */
export interface StreamMessage {
  /** The cursor from which a client resumes after this message. */
  readonly id: string;
  readonly json: string;
}

export interface LogPage {
  readonly messages: readonly StreamMessage[];
  readonly lastIndex: LogIndex;
  /** Set if there is a large backlog, so the next read is not throttled. */
  readonly isBehind?: boolean;
}

/** A batch of messages for a client. An empty batch is a heartbeat. */
export interface StreamUpdate {
  readonly messages: readonly StreamMessage[];
  /** The cursor from which a client resumes after this batch. */
  readonly id: string;
}

interface StreamPacing extends Pick<ApiOptions, 'clock'> {
  readonly intervalMs: number;
}

export interface Subscriber {
  readonly events: EventFeed;
  readonly afterIndex: LogIndex;
  /** Returns true once the client has disconnected or the node is shutting down. */
  readonly isClosed: () => boolean;
  /** Rejects once the client has lost the permissions with which it connected. */
  readonly reauthorize: () => Promise<void>;
}

export const eventStreamContentType = 'text/event-stream';
/** The delay before a client reconnects after losing its connection. */
export const reconnectDelayMs = 1_000;
/** How often the node checks for new log entries. Entries that arrive between two checks are sent together. */
const pollIntervalMs = 50;
/**
 * Closes the connection after the response. Streams set this header, because shutdown waits for all connections to
 * close.
 */
export const connectionCloseHeader = { connection: 'close' } as const;

export const acceptsEventStream = ({ headers }: FastifyRequest): boolean =>
  headers.accept?.includes(eventStreamContentType) === true;

/**
 * Returns a function that reports whether the server is shutting down. Streams must check it, or they would block
 * shutdown forever.
 */
export function trackShutdown(server: FastifyInstance): () => boolean {
  let isStopping = false;
  server.addHook('preClose', async () => {
    isStopping = true;
  });
  return () => isStopping;
}

/**
 * Returns the request's cursor. The header takes precedence, because a reconnecting browser also repeats the original
 * parameter.
 */
export const getEventCursor = ({ headers, query }: FastifyRequest): string | string[] | undefined =>
  headers['last-event-id'] ?? (query as { readonly after?: string | string[] }).after;

/** Returns the log index after which the request starts. */
export function resolveStartIndex(events: EventFeed, request: FastifyRequest): LogIndex {
  const cursor = getEventCursor(request);
  if (cursor === undefined || cursor === '') return events.appliedIndex;
  if (cursor === '0') return events.baseIndex;
  if (typeof cursor === 'string') return events.resolveId(cursor);
  throw badRequest('after must be a single event ID: use the ID of the last event you received');
}

/**
 * Streams the results of `readPage`, at most once per `intervalMs`: over a WebSocket for an upgrade request, and
 * otherwise as server-sent events.
 */
export function streamUpdates(
  reply: FastifyReply,
  subscriber: Subscriber,
  readPage: (afterIndex: LogIndex) => Promise<LogPage>,
  pacing: StreamPacing,
): FastifyReply | Promise<void> {
  const { events, afterIndex, isClosed } = subscriber;
  if (!isUpgrade(reply.request.raw))
    return sendEventStream(
      reply,
      formatServerSentEvents(events.formatId(afterIndex), followLog(subscriber, readPage, pacing)),
    );
  return sendOverWebSocket(reply, (isDisconnected) =>
    followLog({ ...subscriber, isClosed: () => isClosed() || isDisconnected() }, readPage, pacing),
  );
}

/** Sends formatted server-sent events. */
export function sendEventStream(reply: FastifyReply, chunks: AsyncIterable<string>): FastifyReply {
  // Disable compression and proxy buffering, which would delay messages.
  void reply
    .headers({ ...connectionCloseHeader, 'content-encoding': 'identity', 'x-accel-buffering': 'no' })
    .type(eventStreamContentType);
  return sendStream(reply, chunks);
}

/**
 * Formats a stream that starts after the cursor `startCursor`. An ID without data is not dispatched as an event, but
 * clients store it, so they miss nothing if the connection drops before the first message.
 */
export async function* formatServerSentEvents(
  startCursor: string,
  updates: AsyncIterable<StreamUpdate>,
): AsyncGenerator<string, void, void> {
  yield `retry: ${reconnectDelayMs}\nid: ${startCursor}\n\n`;
  for await (const { messages, id: cursor } of updates)
    yield messages.length > 0
      ? messages.map((message) => `id: ${message.id}\ndata: ${message.json}\n\n`).join('')
      : `id: ${cursor}\n\n`;
}

/** Sends the messages of `follow` until it ends or the client disconnects. An empty batch triggers a ping. */
export async function sendOverWebSocket(
  reply: FastifyReply,
  follow: (
    isDisconnected: () => boolean,
  ) => AsyncIterable<{ readonly messages: readonly Pick<StreamMessage, 'json'>[] }>,
): Promise<void> {
  const socket = await openWebSocket(reply);
  /** Whether the client has responded to the last ping. */
  let isAlive = true;
  socket.on('pong', () => (isAlive = true));
  try {
    for await (const { messages } of follow(() => socket.readyState !== socket.OPEN)) {
      // Wait for each send, so that a slow client applies backpressure.
      for (const { json } of messages) await new Promise((resolve) => socket.send(json, resolve));
      if (messages.length > 0) continue;
      if (!isAlive) return socket.terminate();
      isAlive = false;
      socket.ping();
    }
    socket.close(closeCodes.goingAway, 'this node is shutting down: reconnect to another node');
  } catch (error) {
    socket.close(closeCodes.error, truncateCloseReason(toError(error).message));
  }
}

/** See RFC 6455, section 7.4.1. */
const closeCodes = { goingAway: 1001, error: 1011 } as const;
const maxCloseReasonBytes = 123;

/**
 * Truncates a close reason to fit in a close frame. An oversized reason would prevent the frame from being sent, and
 * leave the client waiting. The `stream` option makes the decoder drop an incomplete final character.
 */
export const truncateCloseReason = (reason: string): string =>
  new TextDecoder().decode(Buffer.from(reason).subarray(0, maxCloseReasonBytes), { stream: true });

/**
 * Yields new messages, and periodic heartbeats with only the cursor. Throws if entries that the client needs have
 * expired, or if it loses its permissions. The client gets the reason when it reconnects.
 */
async function* followLog(
  { events, afterIndex, isClosed, reauthorize }: Subscriber,
  readPage: (afterIndex: LogIndex) => Promise<LogPage>,
  { clock, intervalMs }: StreamPacing,
): AsyncGenerator<StreamUpdate, void, void> {
  let lastReadIndex = afterIndex;
  let lastSentMs = clock.monotonicMs();
  while (!isClosed()) {
    const startMs = clock.monotonicMs();
    await reauthorize();
    const { messages, lastIndex, isBehind = false } = await readPage(lastReadIndex);
    const needsHeartbeat = clock.monotonicMs() - lastSentMs >= limits.eventSilenceMs;
    if (messages.length > 0 || needsHeartbeat) {
      yield { messages, id: events.formatId(lastIndex) };
      lastSentMs = clock.monotonicMs();
    }
    if (lastIndex === lastReadIndex)
      await waitForEntries(lastReadIndex, { events, isClosed }, clock, lastSentMs + limits.eventSilenceMs);
    lastReadIndex = lastIndex;
    if (!isBehind) await waitUntil(clock, isClosed, { deadlineMs: startMs + intervalMs, pollIntervalMs });
  }
}

/** Resolves when the log advances past `afterIndex`, the deadline passes, or the subscriber is closed. */
export async function waitForEntries(
  afterIndex: LogIndex,
  { events, isClosed }: Pick<Subscriber, 'events' | 'isClosed'>,
  clock: ApiOptions['clock'],
  deadlineMs: number,
): Promise<void> {
  await waitUntil(clock, () => isClosed() || events.appliedIndex > afterIndex, { deadlineMs, pollIntervalMs });
}
