/**
 * The routes for listings and statistics: services, operations, attributes, the service map, and span counts over time.
 */
import type { FastifyInstance } from 'fastify';
import { mergeDurations, summarizeDurations } from '../../common/duration-histogram.ts';
import { badRequest } from '../../common/errors.ts';
import { formatGapFields } from '../../common/gap-encoding.ts';
import {
  addressGrouping,
  createCallGrouping,
  createOperationGrouping,
  type Grouping,
  serviceGrouping,
  createVersionGrouping,
  type CallSeries,
  createSingleServiceGrouping,
} from '../../query/statistics/call-rates.ts';
import { buildServiceMap } from '../../query/service-map/service-map-builder.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { AggregationResult } from '../../service/views/consistency.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { sendPartialResults } from '../http/streaming.ts';
import { setReadHeaders } from './freshness.ts';
import { acceptsLines, serveLongQuery } from './long-query.ts';
import { findGroups, resolveGroupSources } from './span-groups.ts';
import { resolveAggregationRange, resolveRange, resolveSteps, toRangeMs } from '../parameters/time-range.ts';
import { createRouter, type Route, type RouteInput } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { findCoverageGaps, type HeaderSink, markGaps } from './gap-responses.ts';
import { expectsArchive } from '../../service/read-sources.ts';

export async function statisticsRoutes(
  server: FastifyInstance,
  { store, clock, executor }: Pick<ApiOptions, 'clock' | 'executor'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  const toBody = (
    headers: HeaderSink,
    { result, ...freshness }: AggregationResult<object>,
    formatElement: ElementFormatter = (element) => element,
  ): Promise<string> => {
    setReadHeaders(headers, store.id, freshness);
    markGaps(headers, findCoverageGaps(result));
    return executor.run(serializeJson(result, formatElement));
  };

  const serveStatistics = <Declared extends Route>(
    route: Declared,
    read: (statistics: TraceReadApi['statistics'], input: RouteInput<Declared>) => Promise<AggregationResult<object>>,
    formatElement?: ElementFormatter,
  ): void =>
    serve(route, (input, reply) => {
      const { timeout = null } = input.query as { readonly timeout?: number | null };
      return serveLongQuery(reply, store.getScopedReadApi(input.principal), timeout, async ({ statistics }, headers) =>
        toBody(headers, await read(statistics, input), formatElement),
      );
    });

  serveStatistics(
    routes.listServices,
    (statistics, input) =>
      readRates(statistics, { service: serviceGrouping, address: addressGrouping }[input.query.by], input),
    formatSeries,
  );
  serveStatistics(
    routes.getServiceRates,
    (statistics, input) => readServiceRates(statistics, input.params.service, input),
    formatSeries,
  );
  serveStatistics(
    routes.getServiceRatesByQueryParameter,
    (statistics, input) => readServiceRates(statistics, input.query.service, input),
    formatSeries,
  );
  serveStatistics(routes.listOperations, (statistics, { params, query, nowMs }) =>
    statistics.listOperations(query.consistency, toRangeMs(resolveRange(query, nowMs)), params.service),
  );
  serveStatistics(routes.listAttributes, (statistics, { query, nowMs }) =>
    statistics.listAttributeNames(query.consistency, toRangeMs(resolveRange(query, nowMs)), query.service),
  );
  serveStatistics(routes.listAttributeValues, (statistics, input) =>
    readAttributeValues(statistics, input.params.key, input),
  );
  serveStatistics(routes.listAttributeValuesByQueryParameter, (statistics, input) =>
    readAttributeValues(statistics, input.query.key, input),
  );
  serveStatistics(routes.suggestConditions, (statistics, { query, nowMs }) => {
    const time = toRangeMs(resolveRange(query, nowMs));
    return statistics.suggestConditions(query.consistency, time, query.text ?? '', query.limit);
  });
  serveStatistics(routes.getServiceMap, async (statistics, { query, nowMs }) => {
    if (!query.addresses)
      throw badRequest('addresses=false is no longer supported: remove it, or upgrade the gateway that sent it');
    const time = resolveAggregationRange(query, nowMs);
    const neighborhood = { at: query.at, hops: query.hops };
    if (!query.rows) return statistics.readServiceMap(query.consistency, time, neighborhood);
    const { result: callRows, ...freshness } = await statistics.readCallRows(query.consistency, time);
    return { result: { ...buildServiceMap(callRows, neighborhood), callRows }, ...freshness };
  });

  serve(routes.groupSpans, async ({ query, nowMs, principal }, reply) => {
    const clientReads = store.getScopedReadApi(principal);
    const sources = resolveGroupSources(query, nowMs);
    const timeoutMs = query.timeout ?? ((await expectsArchive(clientReads.searches, sources)) ? Infinity : null);
    return serveLongQuery(reply, clientReads, timeoutMs, async (reads, headers) =>
      toBody(headers, await findGroups(reads, query, nowMs, query.consistency)),
    );
  });

  serve(routes.getSpanHistogram, async ({ query, nowMs, principal }, reply) => {
    const { traces, lastMs } = query.q;
    const steps = resolveChartSteps(query, resolveAggregationRange(query, nowMs, lastMs));
    const consistency = query.consistency;
    const scopedReads = store.getScopedReadApi(principal);
    if (query.timeout !== null || !acceptsLines(reply))
      return serveLongQuery(reply, scopedReads, query.timeout, async (reads, headers) => {
        const onPartial = (partial: object): void => reads.progress?.setPartial(async () => partial);
        return toBody(headers, await reads.statistics.computeHistogram(consistency, steps, traces, onPartial));
      });
    return sendPartialResults(reply, async (onPartial) => {
      const { result, gaps } = await scopedReads.statistics.computeHistogram(consistency, steps, traces, onPartial);
      // The headers may have been sent already.
      return { ...result, ...formatGapFields([...gaps, ...findCoverageGaps(result)]) };
    });
  });
}

const resolveChartSteps: typeof resolveSteps = (query, range) => ({
  ...resolveSteps(query, range),
  isAdjustable: query.step === null && query.stepsFrom === null,
});

function readServiceRates(
  statistics: TraceReadApi['statistics'],
  service: string,
  input: Pick<RouteInput<typeof routes.getServiceRates>, 'query' | 'nowMs'>,
): Promise<AggregationResult<object>> {
  const grouping = {
    operation: createOperationGrouping,
    call: createCallGrouping,
    service: createSingleServiceGrouping,
    version: createVersionGrouping,
  }[input.query.by](service);
  return readRates(statistics, grouping, input);
}

function readRates(
  statistics: TraceReadApi['statistics'],
  grouping: Grouping,
  {
    query,
    nowMs,
  }: { readonly query: Omit<RouteInput<typeof routes.listServices>['query'], 'by'>; readonly nowMs: number },
): Promise<AggregationResult<object>> {
  const steps = resolveChartSteps(query, resolveAggregationRange(query, nowMs));
  return query.namesOnly
    ? statistics.listSeries(query.consistency, steps, grouping)
    : statistics.computeCallRates(query.consistency, steps, grouping);
}

/** Converts a list element to its form in the response. */
type ElementFormatter = (element: unknown) => unknown;

/** Adds the latency quantiles over the whole time range to a `CallSeries`. */
function formatSeries(element: unknown): object {
  const series = element as CallSeries;
  return { ...series, ...summarizeDurations(mergeDurations(series.fineDurations)) };
}

/** Serializes a response, and yields after each list element. */
function* serializeJson(body: object, formatElement: ElementFormatter): Generator<void, string, void> {
  const fields: string[] = [];
  for (const [name, value] of Object.entries(body)) {
    if (!Array.isArray(value)) {
      fields.push(`${JSON.stringify(name)}:${JSON.stringify(value)}`);
      continue;
    }
    const elements: string[] = [];
    for (const element of value) {
      elements.push(JSON.stringify(formatElement(element)));
      yield;
    }
    fields.push(`${JSON.stringify(name)}:[${elements.join(',')}]`);
  }
  return `{${fields.join(',')}}`;
}

function readAttributeValues(
  statistics: TraceReadApi['statistics'],
  key: string,
  { query, nowMs }: Pick<RouteInput<typeof routes.listAttributeValues>, 'query' | 'nowMs'>,
): Promise<AggregationResult<object>> {
  const request = { key, service: query.service, prefix: query.prefix ?? '', limit: query.limit };
  return statistics.listAttributeValues(query.consistency, toRangeMs(resolveRange(query, nowMs)), request);
}
