/**
 * `GET /api/v1/events`: an event for each committed block (docs/events.md), as server-sent events, or in batches for clients
 * that ask again and again. `GET /api/v1/tail`: the traces that match a query, as their spans come in.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { limits } from '../../common/limits.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { EventFilter } from '../../service/block-event.ts';
import type { EventPage, Events } from '../../service/events.ts';
import type { ApiOptions } from '../api-options.ts';
import { reauthorize } from '../auth/reauthorization.ts';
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
import { traceBody } from './search-routes.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import type { Parameters } from './parameters.ts';

/** A listener that lacks more log entries than this catches up without pauses. */
const entriesBehind = 32;
export const eventBatch = 'application/cloudevents-batch+json; charset=utf-8';

export async function eventRoutes(
  server: FastifyInstance,
  { store, clock, authorizer }: Pick<ApiOptions, 'store' | 'clock' | 'authorizer'>,
): Promise<void> {
  const isStopping = stopWatch(server);
  const serve = createRouter(server, clock);

  const listenerFor = (events: Events, reply: FastifyReply): Listener => {
    const listener = {
      events,
      after: placeOf(events, reply.request),
      isOver: () => isStopping() || reply.raw.destroyed,
      checkAllowed: () => reauthorize(authorizer, reply.request),
    };
    void reply.header('quorate-node', store.id);
    return listener;
  };

  serve(routes.followEvents, async ({ query, principal, request }, reply) => {
    const { events } = store.readsFor(principal.services);
    const { errors: onlyErrors, service, timeout: timeoutMs } = query;
    const filter = { services: service === null ? null : new Set(service), onlyErrors };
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
    void reply.type(eventBatch).header('link', `<${pathAfter(events.idOf(upTo), request.query)}>; rel="next"`);
    return reply.send(`[${found.map(({ json }) => json).join(',\n')}]`);
  });

  serve(routes.tailTraces, async ({ query, request }, reply) => {
    const { events, searches } = store.readsFor(request.principal.services);
    const tail = searches.tail(query.q);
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
  deadlineMs: number,
  clock: ApiOptions['clock'],
): Promise<EventPage> {
  for (let place = listener.after; ;) {
    await listener.checkAllowed();
    const page = await listener.events.read(place, filter);
    const isLate = clock.monotonicMs() >= deadlineMs;
    if (page.events.length > 0 || isLate || listener.isOver()) return page;
    if (page.upTo === place) await newsAfter(place, listener, clock, deadlineMs);
    place = page.upTo;
  }
}

/** Asks for the events after an id, and otherwise the same. */
export function pathAfter(id: string, { service, errors, timeout }: Parameters): string {
  const asked = Object.entries({ service, errors, timeout }).flatMap(([name, value]) =>
    [value ?? []].flat().map((one): [string, string] => [name, one as string]),
  );
  return `${routes.followEvents.path}?${String(new URLSearchParams([['after', id], ...asked]))}`;
}
