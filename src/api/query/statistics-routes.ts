/** Listings and statistics: services, their operations and attributes, how often they call one another, and spans over time. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { joinedDurations, withinNs } from '../../common/duration-quantile.ts';
import { badRequest } from '../../common/errors.ts';
import { countedSpans, isOnlyAboutSpans } from '../../query/language/counted-spans.ts';
import {
  byAddress,
  byCall,
  byOperation,
  byService,
  byVersion,
  type CallSeries,
  inAll,
  sumOf,
} from '../../query/aggregate/statistics.ts';
import type { TimeSteps } from '../../query/scan/time-steps.ts';
import type { TimeSpan } from '../../service/readable-windows.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import type { StatisticsRead } from '../../service/statistics-answers.ts';
import type { ApiOptions, Queried } from '../api-options.ts';
import { ndjson, sendParts } from '../http/streaming.ts';
import { countedBetween } from './counted-between.ts';
import { consistencyIn, freshnessHeaders } from './freshness.ts';
import { findGroups } from './group-answer.ts';
import { givenIn, numberIn, type Parameters } from './parameters.ts';
import { parseQueryText } from './query-text.ts';
import { type AskedRange, parseRange, stepsIn } from './time-range.ts';

interface Asked {
  Params: { service: string; key: string };
  Querystring: Parameters;
}

/** Throws `bad-request`. */
type Look = (
  statistics: TraceReads['statistics'],
  asked: Pick<FastifyRequest<Asked>, 'params' | 'query'>,
) => Promise<StatisticsRead<object>>;

const read = { config: { role: 'read' } } as const;
const valuesByDefault = 100;
const valuesMax = 1_000;
const hopsMax = 10;

export async function statisticsRoutes(
  server: FastifyInstance,
  { store, clock, executor }: Pick<ApiOptions, 'clock' | 'executor'> & Queried,
): Promise<void> {
  const rangeOf = (query: Parameters, lastMs: number | null = null): AskedRange =>
    parseRange(query, clock.nowMs(), lastMs);
  const timeOf = (query: Parameters): TimeSpan => inMs(rangeOf(query));
  const stepsOf = (query: Parameters, lastMs: number | null = null): TimeSteps =>
    stepsIn(query, rangeOf(query, lastMs));
  const send = async (
    reply: FastifyReply,
    { answer, ...freshness }: StatisticsRead<object>,
    bodyOf: BodyOf = (element) => element,
  ): Promise<FastifyReply> => {
    const json = await executor.run(writingJson(answer, bodyOf));
    return reply.headers(freshnessHeaders(store.id, freshness)).type('application/json').send(json);
  };

  const serve = (path: string, look: Look, bodyOf?: BodyOf): void => {
    server.get<Asked>(path, read, async (request, reply) =>
      send(reply, await look(store.readsFor(request.principal.services).statistics, request), bodyOf),
    );
  };

  const bodyOfSeries = (series: unknown): object => withQuantiles(series as CallSeries);
  serve(
    '/api/v1/services',
    (statistics, { query }) => {
      const by = oneOf(query, 'by', { service: byService, address: byAddress });
      return statistics.callRates(consistencyIn(query), stepsOf(query), by);
    },
    bodyOfSeries,
  );
  serve(
    '/api/v1/services/:service/red',
    (statistics, { params, query }) => {
      const groupings = { operation: byOperation, call: byCall, service: inAll, version: byVersion };
      const groupingFor = oneOf(query, 'by', groupings);
      return statistics.callRates(consistencyIn(query), stepsOf(query), groupingFor(params.service));
    },
    bodyOfSeries,
  );
  serve('/api/v1/services/:service/operations', (statistics, { params, query }) =>
    statistics.operations(consistencyIn(query), timeOf(query), params.service),
  );
  serve('/api/v1/attributes', (statistics, { query }) =>
    statistics.attributes(consistencyIn(query), timeOf(query), givenIn(query, 'service')),
  );
  serve('/api/v1/attributes/:key/values', (statistics, { params, query }) => {
    const wanted = {
      key: params.key,
      service: givenIn(query, 'service'),
      prefix: givenIn(query, 'prefix') ?? '',
      limit: numberIn(query, 'limit', { max: valuesMax, otherwise: valuesByDefault }),
    };
    return statistics.attributeValues(consistencyIn(query), timeOf(query), wanted);
  });
  serve('/api/v1/conditions', (statistics, { query }) => {
    const limit = numberIn(query, 'limit', { max: valuesMax, otherwise: valuesByDefault });
    return statistics.conditions(consistencyIn(query), timeOf(query), givenIn(query, 'text') ?? '', limit);
  });
  serve('/api/v1/map', (statistics, { query }) => {
    if (!oneOf(query, 'addresses', { true: true, false: false }))
      return statistics.joinedCalls(consistencyIn(query), rangeOf(query));
    const around = { at: givenIn(query, 'at'), hops: numberIn(query, 'hops', { max: hopsMax, otherwise: 1 }) };
    return statistics.serviceMap(consistencyIn(query), rangeOf(query), around);
  });

  server.get<Asked>('/api/v1/groups', read, async ({ query, principal }, reply) => {
    const reads = store.readsFor(principal.services);
    return send(reply, await findGroups(reads, query, clock.nowMs(), consistencyIn(query)));
  });

  server.get<Asked>('/api/v1/traces/histogram', read, async ({ query, principal, headers }, reply) => {
    const { traces, lastMs } = parseQueryText(query['q']);
    const steps = stepsOf(query, lastMs);
    const asked = consistencyIn(query);
    const { searches, statistics } = store.readsFor(principal.services);
    if (isOnlyAboutSpans(traces)) {
      if (headers.accept?.includes(ndjson) !== true)
        return send(reply, await statistics.histogram(asked, steps, traces));
      return sendParts(reply, async (takePart) => (await statistics.histogram(asked, steps, traces, takePart)).answer);
    }
    const { counted: found, sample, steps: longer, ...freshness } = await searches.histogram(traces, steps, asked);
    void reply.headers(freshnessHeaders(store.id, freshness));
    const { fromMs, stepMs } = longer;
    if (sample.isAll) return { fromMs, stepMs, ...found, counted: 'all', searchedTo: null };
    // No more spans than these, whatever the rest of their traces is like.
    const { answer: most } = await statistics.histogram(asked, steps, { kind: 'some', spans: countedSpans(traces) });
    const counted = countedBetween(sumOf(found.counts), most);
    return { fromMs, stepMs, ...found, counted, searchedTo: null, sample: { traces: sample.traces } };
  });
}

/** The choice that the parameter names; the first one if it is missing. Throws `bad-request`. */
function oneOf<Choice>(query: Parameters, name: string, choices: Readonly<Record<string, Choice>>): Choice {
  const names = Object.keys(choices);
  const asked = query[name] ?? names[0];
  const choice = typeof asked === 'string' && Object.hasOwn(choices, asked) ? choices[asked] : undefined;
  if (choice !== undefined) return choice;
  throw badRequest(`${name} must be ${names.slice(0, -1).join(', ')} or ${names.at(-1)}: correct it, or leave it out`);
}

/** What an element of a list becomes in the answer. */
type BodyOf = (element: unknown) => unknown;

/** How long the calls of the whole time took: see `withinNs`. */
function withQuantiles(series: CallSeries): object {
  const all = joinedDurations(series.fineDurations);
  return { ...series, longestNs: all.longestNs, p50Ns: withinNs(all, 0.5), p95Ns: withinNs(all, 0.95) };
}

/** A job that can pause after each element of a long list. */
function* writingJson(answer: object, bodyOf: BodyOf): Generator<void, string, void> {
  const fields: string[] = [];
  for (const [name, value] of Object.entries(answer)) {
    if (!Array.isArray(value)) {
      fields.push(`${JSON.stringify(name)}:${JSON.stringify(value)}`);
      continue;
    }
    const elements: string[] = [];
    for (const element of value) {
      elements.push(JSON.stringify(bodyOf(element)));
      yield;
    }
    fields.push(`${JSON.stringify(name)}:[${elements.join(',')}]`);
  }
  return `{${fields.join(',')}}`;
}

const inMs = ({ fromNs, toNs }: AskedRange): TimeSpan => ({
  fromMs: Number(fromNs / 1_000_000n),
  toMs: Number(toNs / 1_000_000n),
});
