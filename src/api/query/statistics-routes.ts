/** Listings and statistics: services, their operations and attributes, how often they call one another, and spans over time. */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { joinedDurations, computeQuantileNs } from '../../common/duration-histogram.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import {
  byAddress,
  byCall,
  byOperation,
  byService,
  byVersion,
  type CallSeries,
  forWholeService,
} from '../../query/aggregate/call-rates.ts';
import { sumCounts } from '../../query/counts.ts';
import type { TimeRangeMs } from '../../query/time-range.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import type { StatisticsRead } from '../../service/consistency.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { ndjson, sendPartialResults } from '../http/streaming.ts';
import { countedBetween } from './counted-between.ts';
import { freshnessHeaders } from './freshness.ts';
import { findGroups } from './group-answer.ts';
import { type AskedRange, resolveRange, resolveSteps } from './time-range.ts';
import { createRouter, type Route, type RouteInput } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { nsPerMs } from '../../common/units.ts';

export async function statisticsRoutes(
  server: FastifyInstance,
  { store, clock, executor }: Pick<ApiOptions, 'clock' | 'executor'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  const send = async (
    reply: FastifyReply,
    { answer, ...freshness }: StatisticsRead<object>,
    bodyOf: BodyOf = (element) => element,
  ): Promise<FastifyReply> => {
    const json = await executor.run(writingJson(answer, bodyOf));
    return reply.headers(freshnessHeaders(store.id, freshness)).type('application/json').send(json);
  };

  const serveStatistics = <Declared extends Route>(
    route: Declared,
    read: (statistics: TraceReads['statistics'], input: RouteInput<Declared>) => Promise<StatisticsRead<object>>,
    bodyOf?: BodyOf,
  ): void =>
    serve(route, async (input, reply) =>
      send(reply, await read(store.readsFor(input.principal.services).statistics, input), bodyOf),
    );

  const bodyOfSeries = (series: unknown): object => withQuantiles(series as CallSeries);
  serveStatistics(
    routes.listServices,
    (statistics, { query, nowMs }) => {
      const by = { service: byService, address: byAddress }[query.by];
      return statistics.callRates(query.consistency, resolveSteps(query, resolveRange(query, nowMs)), by);
    },
    bodyOfSeries,
  );
  serveStatistics(
    routes.getServiceRates,
    (statistics, { params, query, nowMs }) => {
      const by = { operation: byOperation, call: byCall, service: forWholeService, version: byVersion }[query.by](
        params.service,
      );
      return statistics.callRates(query.consistency, resolveSteps(query, resolveRange(query, nowMs)), by);
    },
    bodyOfSeries,
  );
  serveStatistics(routes.listOperations, (statistics, { params, query, nowMs }) =>
    statistics.operations(query.consistency, inMs(resolveRange(query, nowMs)), params.service),
  );
  serveStatistics(routes.listAttributes, (statistics, { query, nowMs }) =>
    statistics.attributes(query.consistency, inMs(resolveRange(query, nowMs)), query.service),
  );
  serveStatistics(routes.listAttributeValues, (statistics, { params, query, nowMs }) => {
    const wanted = { key: params.key, service: query.service, prefix: query.prefix ?? '', limit: query.limit };
    return statistics.attributeValues(query.consistency, inMs(resolveRange(query, nowMs)), wanted);
  });
  serveStatistics(routes.suggestConditions, (statistics, { query, nowMs }) => {
    const { limit } = query;
    return statistics.conditions(query.consistency, inMs(resolveRange(query, nowMs)), query.text ?? '', limit);
  });
  serveStatistics(routes.getServiceMap, (statistics, { query, nowMs }) => {
    if (!query.addresses) return statistics.joinedCalls(query.consistency, resolveRange(query, nowMs));
    const around = { at: query.at, hops: query.hops };
    return statistics.serviceMap(query.consistency, resolveRange(query, nowMs), around);
  });

  serve(routes.groupSpans, async ({ query, nowMs, principal }, reply) => {
    const reads = store.readsFor(principal.services);
    return send(reply, await findGroups(reads, query, nowMs, query.consistency));
  });

  serve(routes.getSpanHistogram, async ({ query, nowMs, principal, request: { headers } }, reply) => {
    const { traces, lastMs } = query.q;
    const steps = resolveSteps(query, resolveRange(query, nowMs, lastMs));
    const asked = query.consistency;
    const { searches, statistics } = store.readsFor(principal.services);
    if (hasOnlySpanConditions(traces)) {
      if (headers.accept?.includes(ndjson) !== true)
        return send(reply, await statistics.histogram(asked, steps, traces));
      return sendPartialResults(
        reply,
        async (takePart) => (await statistics.histogram(asked, steps, traces, takePart)).answer,
      );
    }
    const { counted: found, sample, steps: longer, ...freshness } = await searches.histogram(traces, steps, asked);
    void reply.headers(freshnessHeaders(store.id, freshness));
    const { fromMs, stepMs } = longer;
    if (sample.isAll) return { fromMs, stepMs, ...found, counted: 'all' as const, searchedTo: null };
    // No more spans than these, whatever the rest of their traces is like.
    const { answer: most } = await statistics.histogram(asked, steps, {
      kind: 'some',
      spans: getPrimarySpanCondition(traces),
    });
    const counted = countedBetween(sumCounts(found.counts), most);
    return { fromMs, stepMs, ...found, counted, searchedTo: null, sample: { traces: sample.traces } };
  });
}

/** What an element of a list becomes in the answer. */
type BodyOf = (element: unknown) => unknown;

/** How long the calls of the whole time took: see `computeQuantileNs`. */
function withQuantiles(series: CallSeries): object {
  const all = joinedDurations(series.fineDurations);
  return {
    ...series,
    longestNs: all.longestNs,
    p50Ns: computeQuantileNs(all, 0.5),
    p95Ns: computeQuantileNs(all, 0.95),
  };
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

const inMs = ({ fromNs, toNs }: AskedRange): TimeRangeMs => ({
  fromMs: Number(fromNs / nsPerMs),
  toMs: Number(toNs / nsPerMs),
});
