/**
 * Events of all cells, as they come, each cell in the order of its log. While a cell is silent, the events of the others go on, and
 * its own come once it is back: the id of each event says how far the listener is in every cell.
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
  wantsEventStream,
} from '../../api/query/event-stream.ts';
import { toTraceOverview } from '../../api/query/search-routes.ts';
import { createRouter } from '../../api/v1/route.ts';
import { routes } from '../../api/v1/routes.ts';
import { badRequest, errorCodes, toError, QuorateError } from '../../common/errors.ts';
import { readServerSentEvents } from '../../common/server-sent-events.ts';
import { Sleeper } from '../../platform/timers.ts';
import { TraceMatcher } from '../../query/filter/trace-matcher.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { extractFromMessages } from '../../query/scan/trace-spans.ts';
import { ensureRanked } from '../../query/search/ranking.ts';
import { Visibility } from '../../query/visibility.ts';
import { clientSignal } from '../client-signal.ts';
import { AskedCells, type Parameters, silentCell } from './asked-cells.ts';
import type { JoinOptions } from './joined-reads.ts';
import { readWhole } from './read-page.ts';
import type { IncomingHttpHeaders } from 'node:http';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';

const allTime = { fromNs: 0n, toNs: (1n << 64n) - 1n };

interface CellEvent {
  readonly cell: string;
  readonly id: string;
  /** null: only the place is new. */
  readonly data: string | null;
}

/** What a listener wants from each cell. */
interface Wanted {
  readonly path: string;
  readonly parameters: Parameters;
  /** Ends everything. */
  readonly signal: AbortSignal;
  /** Makes of a message of a cell that of the gateway; null: there is nothing to tell. */
  readonly translate: (json: string) => Promise<string | null>;
}

export async function joinedEventRoutes(server: FastifyInstance, options: Omit<JoinOptions, 'turns'>): Promise<void> {
  const stopping = new AbortController();
  server.addHook('preClose', async () => stopping.abort());
  const serve = createRouter(server, options.clock);

  serve(routes.followEvents, async ({ query: { errors, service, timeout: timeoutMs }, request }, reply) => {
    const cells = new AskedCells(options, null);
    const wanted = {
      path: '/api/v1/events',
      parameters: { service, errors: errors ? 'true' : null },
      signal: AbortSignal.any([clientSignal(reply), stopping.signal]),
      translate: async (json: string) => json,
    };
    if (wantsEventStream(request) || isUpgrade(request.raw)) return follow(request, reply, cells, wanted);
    const { events, places } = await nextEvents(cells, await placesOf(request, cells), wanted, timeoutMs);
    if (stopping.signal.aborted) void reply.headers(connectionCloseHeader);
    void reply
      .type(eventBatchContentType)
      .header('link', `<${buildNextPath(textOf(places), request.query)}>; rel="next"`);
    return reply.send(`[${events.join(',\n')}]`);
  });

  serve(routes.tailTraces, async ({ query, request }, reply) => {
    const { traces } = query.q;
    const cells = new AskedCells(options, null);
    // The spans that make a trace match can come to different cells.
    const spans = hasOnlySpanConditions(traces)
      ? getPrimarySpanCondition(traces)
      : getPrimarySpanCondition({ kind: 'and', of: [] });
    return follow(request, reply, cells, {
      path: '/api/v1/tail',
      parameters: { q: formatQuery({ traces: { kind: 'some', spans }, lastMs: null }) },
      signal: AbortSignal.any([clientSignal(reply), stopping.signal]),
      translate: checkedTail(traces, cells, options),
    });
  });

  async function follow(
    request: FastifyRequest,
    reply: FastifyReply,
    cells: AskedCells,
    wanted: Wanted,
  ): Promise<FastifyReply | void> {
    const places = new Map(await placesOf(request, cells));
    // A cell refuses a wrong or expired place at once. One that does not answer gets its turn later.
    const streams = await Promise.all(cells.names.map((cell) => begun(cell, cells, places, wanted)));
    const silent = streams.find((stream) => stream instanceof QuorateError);
    if (silent !== undefined && streams.every((stream) => stream instanceof QuorateError)) throw silent;
    const sources = streams.map((stream, at) =>
      following(cells.names[at] as string, stream instanceof QuorateError ? null : stream, places),
    );
    const news = joining(merged(sources), places, wanted.translate);
    if (isUpgrade(request.raw)) return sendOverWebSocket(reply, () => news);
    return sendEventStream(reply, formatServerSentEvents(textOf(places), news));

    async function* following(
      cell: string,
      stream: Readable | null,
      from: Places,
    ): AsyncGenerator<CellEvent, void, void> {
      let place = from.get(cell) ?? '0';
      for (let body = stream; ; body = await opened(cell, cells, place, wanted).catch(passing)) {
        try {
          if (body !== null)
            for await (const { id, data } of readServerSentEvents(
              Readable.toWeb(body) as ReadableStream<Uint8Array<ArrayBuffer>>,
            )) {
              place = id;
              yield { cell, id, data };
            }
        } catch (error) {
          // The connection broke.
          if (!wanted.signal.aborted) passing(error);
        }
        if (wanted.signal.aborted) return;
        await new Sleeper(options.clock).sleep(reconnectDelayMs);
      }
    }
  }
}

async function placesOf(request: FastifyRequest, cells: AskedCells): Promise<Places> {
  const places = placesIn(getEventCursor(request), cells.names);
  if (places !== null) return places;
  const now = await cells.all('/api/v1/events', () => ({}));
  return new Map(now.map(({ cell, headers: said }) => [cell, nextIn(said)]));
}

/** The place after the events of an answer. */
const nextIn = (headers: IncomingHttpHeaders): string => /[?&]after=([\w-]+)/.exec(String(headers['link']))?.[1] ?? '0';

const opened = async (cell: string, cells: AskedCells, after: string, wanted: Wanted): Promise<Readable> => {
  const { path, parameters, signal } = wanted;
  return (await cells.open(cell, path, { ...parameters, after }, { accept: eventStreamContentType, signal })).body;
};

/** The stream of a cell, or why it has to wait. Rejects if the cell refuses. */
async function begun(
  cell: string,
  cells: AskedCells,
  places: Places,
  wanted: Wanted,
): Promise<Readable | QuorateError> {
  try {
    return await opened(cell, cells, places.get(cell) ?? '0', wanted);
  } catch (error) {
    wanted.signal.throwIfAborted();
    try {
      passing(error);
    } catch (refusal) {
      throw inAllCells(refusal, cell, places);
    }
    return silentCell(cell, toError(error));
  }
}

/** Throws an error that stays if the request is sent again. */
function passing(error: unknown): null {
  if (error instanceof QuorateError && !errorCodes[error.code].retryable) throw error;
  return null;
}

interface Events {
  readonly events: readonly string[];
  readonly places: Places;
}

/** The next events of all cells. Without any, waits for the first one. */
async function nextEvents(cells: AskedCells, places: Places, wanted: Wanted, timeoutMs: number): Promise<Events> {
  const enough = new AbortController();
  const signal = AbortSignal.any([wanted.signal, enough.signal]);
  const found = new Map(places);
  const ask = async (cell: string, timeout: string): Promise<string[]> => {
    const asked = { ...wanted.parameters, after: places.get(cell) ?? '0', timeout };
    const { headers, body } = await cells.open(cell, wanted.path, asked, { signal }).catch((error: unknown) => {
      throw inAllCells(error, cell, places);
    });
    const events = (JSON.parse(await text(body)) as object[]).map((event) => JSON.stringify(event));
    found.set(cell, nextIn(headers));
    return events;
  };
  const events = (await Promise.all(cells.names.map((cell) => ask(cell, '0ms')))).flat();
  if (events.length > 0 || timeoutMs === 0) return { events, places: found };
  const polling = async function* (cell: string): AsyncGenerator<string[], void, void> {
    yield await ask(cell, `${timeoutMs}ms`);
  };
  try {
    for await (const news of merged(cells.names.map(polling)))
      if (news.length > 0) return { events: news, places: new Map(found) };
    return { events, places: found };
  } finally {
    enough.abort();
  }
}

/** Translates what the cells tell, and notes how far the listener is. */
async function* joining(
  told: AsyncIterable<CellEvent>,
  places: Map<string, string>,
  translate: Wanted['translate'],
): AsyncGenerator<StreamUpdate, void, void> {
  for await (const { cell, id, data } of told) {
    const json = data === null ? null : await translate(data);
    places.set(cell, id);
    const reached = textOf(places);
    yield { messages: json === null ? [] : [{ id: reached, json }], id: reached };
  }
}

interface TailNews {
  readonly traces: readonly { readonly traceId: string }[];
  readonly skipped: number;
  readonly truncated?: true;
}

/** Checks each trace that a cell reports against its spans from all cells, which apply the client's permissions. */
function checkedTail(
  condition: TraceCondition,
  cells: AskedCells,
  { executor }: Pick<JoinOptions, 'executor'>,
): Wanted['translate'] {
  const checker = new TraceMatcher(ensureRanked(condition), allTime);
  return async (json) => {
    const { traces, skipped, truncated } = JSON.parse(json) as TailNews;
    const found: object[] = [];
    for (const { traceId } of traces) {
      const id = Buffer.from(traceId, 'hex');
      try {
        const { slices } = await readWhole(cells, id, new Map());
        await executor.run(checker.evaluate(await executor.run(extractFromMessages(slices, id, Visibility.all))));
      } finally {
        cells.release();
      }
      if (checker.rank !== null) found.push(toTraceOverview(checker.summarize(traceId)));
    }
    if (found.length === 0 && skipped === 0 && truncated === undefined) return null;
    return JSON.stringify({ traces: found, skipped, ...(truncated === undefined ? {} : { truncated }) });
  };
}

/** The values of several sources in one, as they come. Each source waits until its value is taken. */
async function* merged<Value>(
  sources: readonly AsyncGenerator<Value, void, void>[],
): AsyncGenerator<Value, void, void> {
  const next = async (source: AsyncGenerator<Value, void, void>) => ({ source, step: await source.next() });
  const waiting = new Map(sources.map((source) => [source, next(source)]));
  try {
    while (waiting.size > 0) {
      const { source, step } = await Promise.race(waiting.values());
      if (step.done === true) waiting.delete(source);
      else {
        waiting.set(source, next(source));
        yield step.value;
      }
    }
  } finally {
    // Nobody waits for these any more, so nobody would hear why they end.
    for (const one of waiting.values()) one.catch(() => undefined);
    for (const source of sources) source.return().catch(() => undefined);
  }
}

/**
 * A listener's last event ID in each cell, serialized as one ID: `a:687f40c2-12,b:03bd91aa-7`. A missing cell is new, and
 * the listener has none of its events yet.
 */
type Places = ReadonlyMap<string, string>;

/** null: the listener begins with what comes from now on. Throws `bad-request`. */
function placesIn(after: string | string[] | undefined, cells: readonly string[]): Places | null {
  if (after === undefined || after === '') return null;
  const places = new Map(cells.map((cell) => [cell, '0']));
  if (after === '0') return places;
  for (const part of typeof after === 'string' ? after.split(',') : ['']) {
    const [, cell, id] = /^([\w.-]{1,63}):([\w-]{1,40})$/.exec(part) ?? [];
    if (cell === undefined || id === undefined)
      throw badRequest(
        'after is not the id of an event: give the id of the last one that you have from this gateway, or 0 for all events that are left',
      );
    if (places.has(cell)) places.set(cell, id);
  }
  return places;
}

const textOf = (places: Places): string => [...places].map(([cell, id]) => `${cell}:${id}`).join(',');

/** An event of the cell has expired. Its answer names the oldest one that is left, in its own words. */
function inAllCells(error: unknown, cell: string, places: Places): unknown {
  if (!(error instanceof QuorateError) || error.code !== 'expired') return error;
  const { oldest } = error.details;
  const whole = textOf(new Map([...places, [cell, String(oldest)]]));
  return new QuorateError(
    'expired',
    `some of the events after this id have expired in cell ${cell}: to go on with the oldest event that is left, ask with ?after=${whole}`,
    { details: { oldest: whole } },
  );
}
