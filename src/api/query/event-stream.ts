/**
 * Server-sent events about places of the log. A client that comes back, to any node, goes on after the last id that it has. One
 * that does not read costs no memory: the node reads the log no further for it.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { waitUntil } from '../../platform/timers.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { Events } from '../../service/events.ts';
import type { ApiOptions } from '../api-options.ts';
import { isUpgrade, openWebSocket } from '../http/web-sockets.ts';
import { sendStream } from '../http/streaming.ts';

/** A message of the stream, without its line ends. */
export interface Message {
  /** The place that the client has reached with it. */
  readonly id: string;
  readonly json: string;
}

export interface News {
  readonly messages: readonly Message[];
  readonly upTo: LogIndex;
  /** There is much more already: the next read need not wait for its time. */
  readonly isBehind?: boolean;
}

/** News for a client. */
export interface Update {
  readonly messages: readonly Message[];
  /** The place that the client has reached with them. */
  readonly id: string;
}

interface Pace extends Pick<ApiOptions, 'clock'> {
  readonly everyMs: number;
}

export interface Listener {
  readonly events: Events;
  readonly after: LogIndex;
  /** Whether the client has gone, or the node stops. */
  readonly isOver: () => boolean;
  /** Rejects once the client may no longer read what it could read at first. */
  readonly checkAllowed: () => Promise<void>;
}

export const eventStream = 'text/event-stream';
/** A client whose connection breaks comes back after this time. */
export const retryMs = 1_000;
/** How often a node looks for news. What came meanwhile is sent together. */
const pollIntervalMs = 50;
/** A server that stops waits until its connections are closed. */
export const lastAnswer = { connection: 'close' } as const;

export const wantsStream = ({ headers }: FastifyRequest): boolean => headers.accept?.includes(eventStream) === true;

/** Tells whether the server stops. A stream has no end of its own, so the server would wait for it. */
export function stopWatch(server: FastifyInstance): () => boolean {
  let isStopping = false;
  server.addHook('preClose', async () => {
    isStopping = true;
  });
  return () => isStopping;
}

/** The place that a request names. A browser that connects again names it in a header, and still has the parameter. */
export const namedPlace = ({ headers, query }: FastifyRequest): string | string[] | undefined =>
  headers['last-event-id'] ?? (query as { readonly after?: string | string[] }).after;

/** Where a request begins. */
export function placeOf(events: Events, request: FastifyRequest): LogIndex {
  const after = namedPlace(request);
  if (after === undefined || after === '') return events.now;
  if (after === '0') return events.oldest;
  if (typeof after === 'string') return events.placeOf(after);
  throw badRequest('after must be given once: give the id of the last event that you have');
}

/** Sends what `read` finds after each place, at most every `everyMs`: as a stream, or through a WebSocket if the client wants one. */
export function sendNews(
  reply: FastifyReply,
  listener: Listener,
  read: (after: LogIndex) => Promise<News>,
  pace: Pace,
): FastifyReply | Promise<void> {
  const { events, after, isOver } = listener;
  if (!isUpgrade(reply.request.raw))
    return sendEventText(reply, streamText(events.idOf(after), following(listener, read, pace)));
  return sendToSocket(reply, (hasLeft) => following({ ...listener, isOver: () => isOver() || hasLeft() }, read, pace));
}

/** Sends messages in the form of the stream. */
export function sendEventText(reply: FastifyReply, text: AsyncIterable<string>): FastifyReply {
  // Compression and proxies would hold back a message until there are more.
  void reply.headers({ ...lastAnswer, 'content-encoding': 'identity', 'x-accel-buffering': 'no' }).type(eventStream);
  return sendStream(reply, text);
}

/**
 * The text of a stream that begins after the place `id`. An id alone is no message, but clients keep it. So nothing is missed if
 * the connection breaks before the first message.
 */
export async function* streamText(id: string, news: AsyncIterable<Update>): AsyncGenerator<string, void, void> {
  yield `retry: ${retryMs}\nid: ${id}\n\n`;
  for await (const { messages, id: reached } of news)
    yield messages.length > 0
      ? messages.map((one) => `id: ${one.id}\ndata: ${one.json}\n\n`).join('')
      : `id: ${reached}\n\n`;
}

/** Sends the messages of `follow` until it ends, or the client has left. Without messages, it asks whether the client is there. */
export async function sendToSocket(
  reply: FastifyReply,
  follow: (hasLeft: () => boolean) => AsyncIterable<{ readonly messages: readonly Pick<Message, 'json'>[] }>,
): Promise<void> {
  const socket = await openWebSocket(reply);
  /** The client has answered the last ping. */
  let isThere = true;
  socket.on('pong', () => (isThere = true));
  try {
    for await (const { messages } of follow(() => socket.readyState !== socket.OPEN)) {
      // The node reads no further for a client that does not read.
      for (const { json } of messages) await new Promise((resolve) => socket.send(json, resolve));
      if (messages.length > 0) continue;
      if (!isThere) return socket.terminate();
      isThere = false;
      socket.ping();
    }
    socket.close(closeCodes.goingAway, 'this node stops: go on at another one');
  } catch (error) {
    socket.close(closeCodes.error, closeReason(toError(error).message));
  }
}

/** See RFC 6455, section 7.4.1. */
const closeCodes = { goingAway: 1001, error: 1011 } as const;
const reasonBytesMax = 123;

/** A reason that is too long would not be sent, and the client would wait on. The decoder leaves out a character that is cut. */
export const closeReason = (text: string): string =>
  new TextDecoder().decode(Buffer.from(text).subarray(0, reasonBytesMax), { stream: true });

/**
 * What is new, and now and then only how far that reaches. Fails once something that the client lacks has expired, or once it may
 * no longer read. The client learns why when it comes back.
 */
async function* following(
  { events, after, isOver, checkAllowed }: Listener,
  read: (after: LogIndex) => Promise<News>,
  { clock, everyMs }: Pace,
): AsyncGenerator<Update, void, void> {
  let place = after;
  let toldMs = clock.monotonicMs();
  while (!isOver()) {
    const beganMs = clock.monotonicMs();
    await checkAllowed();
    const { messages, upTo, isBehind = false } = await read(place);
    const isSilent = clock.monotonicMs() - toldMs >= limits.eventSilenceMs;
    if (messages.length > 0 || isSilent) {
      yield { messages, id: events.idOf(upTo) };
      toldMs = clock.monotonicMs();
    }
    if (upTo === place) await newsAfter(place, { events, isOver }, clock, toldMs + limits.eventSilenceMs);
    place = upTo;
    if (!isBehind) await waitUntil(clock, isOver, { deadlineMs: beganMs + everyMs, pollIntervalMs });
  }
}

/** Resolves once there is something after a place, at `untilMs`, or when the listener is over. */
export async function newsAfter(
  place: LogIndex,
  { events, isOver }: Pick<Listener, 'events' | 'isOver'>,
  clock: ApiOptions['clock'],
  deadlineMs: number,
): Promise<void> {
  await waitUntil(clock, () => isOver() || events.now > place, { deadlineMs, pollIntervalMs });
}
