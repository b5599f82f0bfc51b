/**
 * `GET /api/v1/events`: an event for each committed block (docs/events.md), as server-sent events, or in batches for clients
 * that ask again and again. `GET /api/v1/tail`: the traces that match a query, as their spans come in.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { EventFilter } from '../../service/block-event.ts';
import type { EventPage, Events } from '../../service/events.ts';
import type { ApiOptions } from '../api-options.ts';
import { checkStillAllowed } from '../auth/still-allowed.ts';
import { isUpgrade } from '../http/web-sockets.ts';
import {
  lastAnswer,
  type Listener,
  type News,
  newsAfter,
  placeOf,
  sendNews,
  stopWatch,
  wantsStream,
} from './event-stream.ts';
import { parseQueryText } from './query-text.ts';
import { traceBody } from './search-routes.ts';

const path = '/api/v1/events';
/** A listener that lacks more log entries than this catches up without pauses. */
const entriesBehind = 32;
export const eventBatch = 'application/cloudevents-batch+json; charset=utf-8';

export interface EventQuerystring {
  readonly service?: string | string[];
  readonly errors?: string | string[];
  readonly timeout?: string | string[];
}

export async function eventRoutes(
  server: FastifyInstance,
  { store, clock, door }: Pick<ApiOptions, 'store' | 'clock' | 'door'>,
): Promise<void> {
  const isStopping = stopWatch(server);
  const options = { config: { role: 'read', isTraced: false }, exposeHeadRoute: false } as const;

  const listenerFor = (events: Events, reply: FastifyReply): Listener => {
    const listener = {
      events,
      after: placeOf(events, reply.request),
      isOver: () => isStopping() || reply.raw.destroyed,
      checkAllowed: () => checkStillAllowed(door, reply.request),
    };
    void reply.header('quorate-node', store.id);
    return listener;
  };

  server.get<{ Querystring: EventQuerystring }>(path, options, async (request, reply) => {
    const { query, principal } = request;
    const { events } = store.readsFor(principal.services);
    const filter = parseFilter(query);
    const timeoutMs = parseTimeout(query.timeout);
    const listener = listenerFor(events, reply);
    if (wantsStream(request) || isUpgrade(request.raw)) {
      const read = async (after: LogIndex): Promise<News> => {
        const { events: messages, upTo } = await events.read(after, filter);
        return { messages, upTo, isBehind: events.now - upTo > entriesBehind };
      };
      return sendNews(reply, listener, read, { clock, everyMs: limits.eventEveryMs });
    }
    const { events: found, upTo } = await gather(listener, filter, clock.monotonicMs() + timeoutMs, clock);
    if (isStopping()) void reply.headers(lastAnswer);
    void reply.type(eventBatch).header('link', `<${pathAfter(events.idOf(upTo), query)}>; rel="next"`);
    return `[${found.map(({ json }) => json).join(',\n')}]`;
  });

  server.get<{ Querystring: { readonly q?: unknown } }>('/api/v1/tail', options, async (request, reply) => {
    const { events, searches } = store.readsFor(request.principal.services);
    const tail = searches.tail(parseQueryText(request.query.q));
    const listener = listenerFor(events, reply);
    const read = async (after: LogIndex): Promise<News> => {
      if (events.now === after) return { messages: [], upTo: after };
      const { traces, skipped, isCut, upTo } = await tail.next(after);
      const hasNews = traces.length > 0 || skipped > 0 || isCut;
      const json = JSON.stringify({ traces: traces.map(traceBody), skipped, ...(isCut ? { truncated: true } : {}) });
      return { messages: hasNews ? [{ id: events.idOf(upTo), json }] : [], upTo };
    };
    return sendNews(reply, listener, read, { clock, everyMs: limits.tailEveryMs });
  });
}

/** The next events. Without any, waits for the first one. */
async function gather(
  listener: Listener,
  filter: EventFilter,
  untilMs: number,
  clock: ApiOptions['clock'],
): Promise<EventPage> {
  for (let place = listener.after; ;) {
    await listener.checkAllowed();
    const page = await listener.events.read(place, filter);
    const isLate = clock.monotonicMs() >= untilMs;
    if (page.events.length > 0 || isLate || listener.isOver()) return page;
    if (page.upTo === place) await newsAfter(place, listener, clock, untilMs);
    place = page.upTo;
  }
}

/** Asks for the events after an id, and otherwise the same. */
export function pathAfter(id: string, { service, errors, timeout }: EventQuerystring): string {
  const asked = Object.entries({ service, errors, timeout }).flatMap(([name, value]) =>
    [value ?? []].flat().map((one): [string, string] => [name, one]),
  );
  return `${path}?${String(new URLSearchParams([['after', id], ...asked]))}`;
}

export function parseFilter({ service, errors }: EventQuerystring): EventFilter {
  if (errors !== undefined && errors !== 'true' && errors !== 'false')
    throw badRequest('errors must be true or false: leave it out for all events');
  const names = service === undefined ? null : new Set([service].flat());
  return { services: names, onlyErrors: errors === 'true' };
}

/** In ms. */
export function parseTimeout(text: string | string[] | undefined): number {
  if (text === undefined) return 0;
  const [, digits, unit] = /^(\d{1,6})(ms|s)$/.exec(text.toString()) ?? [];
  const timeoutMs = Number(digits) * (unit === 's' ? 1_000 : 1);
  if (timeoutMs <= limits.eventWaitMsMax) return timeoutMs;
  throw badRequest(`timeout must be at most ${limits.eventWaitMsMax / 1_000}s: give for example 10s`);
}
