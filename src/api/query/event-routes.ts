/**
 * `GET /api/v1/events`: an event for each committed block (docs/events.md), as a stream or in batches for polling
 * clients. `GET /api/v1/tail`: the traces that match a query, as their spans arrive.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { limits } from '../../common/limits.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { EventFilter } from '../../service/block-event.ts';
import type { EventPage, EventFeed } from '../../service/events.ts';
import type { ApiOptions } from '../api-options.ts';
import { reauthorize } from '../auth/reauthorization.ts';
import { isUpgrade } from '../http/web-sockets.ts';
import {
  connectionCloseHeader,
  type Subscriber,
  type LogPage,
  waitForEntries,
  resolveStartIndex,
  streamUpdates,
  trackShutdown,
  acceptsEventStream,
} from './event-stream.ts';
import { toTraceOverview } from './search-routes.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import type { RawParameters } from '../parameters/parameters.ts';

/** A subscriber that lags by more log entries than this is not throttled. */
const catchUpThresholdEntries = 32;
export const eventBatchContentType = 'application/cloudevents-batch+json; charset=utf-8';

export async function eventRoutes(
  server: FastifyInstance,
  { store, clock, authorizer }: Pick<ApiOptions, 'store' | 'clock' | 'authorizer'>,
): Promise<void> {
  const isStopping = trackShutdown(server);
  const serve = createRouter(server, clock);

  const createSubscriber = (events: EventFeed, reply: FastifyReply): Subscriber => {
    const subscriber = {
      events,
      afterIndex: resolveStartIndex(events, reply.request),
      isClosed: () => isStopping() || reply.raw.destroyed,
      reauthorize: () => reauthorize(authorizer, reply.request),
    };
    void reply.header('quorate-node', store.id);
    return subscriber;
  };

  serve(routes.followEvents, async ({ query, principal, request }, reply) => {
    const { events } = store.getScopedReadApi(principal);
    const { errors: onlyErrors, service, timeout: timeoutMs } = query;
    const filter = { services: service === null ? null : new Set(service), onlyErrors };
    const subscriber = createSubscriber(events, reply);
    if (acceptsEventStream(request) || isUpgrade(request.raw)) {
      const readPage = async (afterIndex: LogIndex): Promise<LogPage> => {
        const { events: messages, lastIndex } = await events.read(afterIndex, filter);
        return { messages, lastIndex, isBehind: events.appliedIndex - lastIndex > catchUpThresholdEntries };
      };
      return streamUpdates(reply, subscriber, readPage, { clock, intervalMs: limits.eventEveryMs });
    }
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const { events: batch, lastIndex } = await longPollEvents(subscriber, filter, deadlineMs, clock);
    if (isStopping()) void reply.headers(connectionCloseHeader);
    void reply
      .type(eventBatchContentType)
      .header('link', `<${buildNextPath(events.formatId(lastIndex), request.query)}>; rel="next"`);
    return reply.send(`[${batch.map(({ json }) => json).join(',\n')}]`);
  });

  serve(routes.tailTraces, async ({ query, request }, reply) => {
    const { events, searches } = store.getScopedReadApi(request.principal);
    const tail = searches.startTail(query.q);
    const subscriber = createSubscriber(events, reply);
    const readPage = async (afterIndex: LogIndex): Promise<LogPage> => {
      if (events.appliedIndex === afterIndex) return { messages: [], lastIndex: afterIndex };
      const { traces, skipped, skippedIds, isEstimate, isTruncated, lastIndex } = await tail.readAfter(afterIndex);
      const hasUpdate = traces.length > 0 || skipped > 0 || isEstimate || isTruncated;
      const json = JSON.stringify({
        traces: traces.map(toTraceOverview),
        skipped,
        ...(skipped > 0 && skippedIds !== null ? { skippedIds } : {}),
        ...(isEstimate ? { estimated: true } : {}),
        ...(isTruncated ? { truncated: true } : {}),
      });
      return { messages: hasUpdate ? [{ id: events.formatId(lastIndex), json }] : [], lastIndex };
    };
    return streamUpdates(reply, subscriber, readPage, { clock, intervalMs: limits.tailEveryMs });
  });
}

/** Returns the next events. If there are none, waits for the first one until the deadline. */
async function longPollEvents(
  subscriber: Subscriber,
  filter: EventFilter,
  deadlineMs: number,
  clock: ApiOptions['clock'],
): Promise<EventPage> {
  for (let afterIndex = subscriber.afterIndex; ;) {
    await subscriber.reauthorize();
    const page = await subscriber.events.read(afterIndex, filter);
    const isTimedOut = clock.monotonicMs() >= deadlineMs;
    if (page.events.length > 0 || isTimedOut || subscriber.isClosed()) return page;
    if (page.lastIndex === afterIndex) await waitForEntries(afterIndex, subscriber, clock, deadlineMs);
    afterIndex = page.lastIndex;
  }
}

/** Returns the path that requests the events after `id` with the same filter. */
export function buildNextPath(id: string, { service, errors, timeout }: RawParameters): string {
  const parameters = Object.entries({ service, errors, timeout }).flatMap(([name, value]) =>
    [value ?? []].flat().map((item): [string, string] => [name, item as string]),
  );
  return `${routes.followEvents.path}?${String(new URLSearchParams([['after', id], ...parameters]))}`;
}
