/**
 * What Jaeger's page Monitor asks for: calls, errors and latencies of a service, or of each of its operations. The answers are
 * metric families, as Jaeger gets them from Prometheus.
 */
import type { FastifyInstance } from 'fastify';
import { type DurationHistogram, joinedDurations, computeQuantileNs } from '../../common/duration-histogram.ts';
import { badRequest } from '../../common/errors.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { spanKinds } from '../../query/language/keywords.ts';
import { getMaxDuplicates } from '../../query/aggregate/resent-spans.ts';
import type { CallSeries, Grouping } from '../../query/aggregate/call-rates.ts';
import { sumCounts } from '../../query/counts.ts';
import { getStepsEndMs, createStepsBetween } from '../../query/scan/time-steps.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { buildFreshnessHeaders, buildResentSpansHeader } from '../query/freshness.ts';
import {
  getRepeatedParameter,
  getBooleanParameter,
  getIntegerParameter,
  type RawParameters,
  getRequiredParameter,
} from '../query/parameters.ts';
import { findPartialReasons, markPartial } from '../query/partial-list.ts';
import { parseStep } from '../query/time-range.ts';
import { storedService } from './service-names.ts';
import { v1Body } from './v1-answer.ts';

const read = { config: { role: 'read' } } as const;

/** What happened in a part of the time. */
interface Calls {
  readonly calls: number;
  readonly errors: number;
  readonly durations: DurationHistogram;
  readonly seconds: number;
}

/** null: there is no value without calls. */
type Measure = (calls: Calls) => number | null;

export async function monitorRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const serve = (path: string, name: string, measureFor: (query: RawParameters) => Measure): void => {
    server.get<{ Querystring: RawParameters }>(`/api/metrics/${path}`, read, async ({ query, principal }, reply) => {
      const service = getRequiredParameter(query, 'service', 'the name of a service');
      const measure = measureFor(query);
      const isByOperation = getBooleanParameter(query, 'groupByOperation');
      const toMs = getIntegerParameter(query, 'endTs') ?? Math.floor(clock.nowMs());
      const fromMs = toMs - (getIntegerParameter(query, 'lookback') ?? hourMs);
      if (fromMs >= toMs) throw badRequest('lookback must be a time in milliseconds above 0');
      const stepMs = parseStep(query['step'], { fromNs: BigInt(fromMs) * nsPerMs, toNs: BigInt(toMs) * nsPerMs });
      // Each value is about some time before it, so the first one needs earlier calls.
      const ratePerMs = Math.min(getIntegerParameter(query, 'ratePer') ?? 10 * minuteMs, toMs - fromMs);
      const joined = Math.max(1, Math.round(ratePerMs / stepMs));
      const steps = createStepsBetween(fromMs - (joined - 1) * stepMs, toMs, stepMs);
      const { result, ...freshness } = await store
        .getScopedReads(principal.services)
        .statistics.callRates(null, steps, groupingFor(storedService(service), kindsIn(query), isByOperation));
      void reply.headers({
        ...buildFreshnessHeaders(store.id, freshness),
        ...buildResentSpansHeader(getMaxDuplicates(result)),
      });
      markPartial(reply, ...findPartialReasons(result));
      const ofService = { name: 'service_name', value: service };
      return {
        name: isByOperation ? name.replace('service', 'service_operation') : name,
        type: 'GAUGE',
        help: `${path} of a service${isByOperation ? ' by operation' : ''}`,
        metrics: result.series.map((series) => ({
          labels: isByOperation ? [{ name: 'operation', value: series.name }, ofService] : [ofService],
          metricPoints: joinedSteps(series, joined, stepMs).map((calls, at) => ({
            // As Jaeger writes it.
            gaugeValue: { doubleValue: measure(calls) ?? 'NaN' },
            // oxlint-disable-next-line no-restricted-globals -- It writes a time, and does not read the clock.
            timestamp: new Date(getStepsEndMs({ ...steps, count: joined + at })).toISOString(),
          })),
        })),
      };
    });
  };
  serve('calls', 'service_call_rate', () => callRate);
  serve('errors', 'service_error_rate', () => errorRate);
  serve('latencies', 'service_latencies', (query) => {
    const quantile = Number(getRequiredParameter(query, 'quantile', 'a number from 0 to 1'));
    if (!(quantile >= 0 && quantile <= 1)) throw badRequest('quantile must be a number from 0 to 1');
    return ({ durations }) => {
      const ns = computeQuantileNs(durations, quantile);
      return ns === null ? null : ns / Number(nsPerMs);
    };
  });
  server.get('/api/metrics/minstep', { config: { role: 'open' } }, async () => ({ ...v1Body([]), data: minuteMs }));
}

const callRate: Measure = ({ calls, seconds }) => calls / seconds;
const errorRate: Measure = ({ calls, errors }) => (calls === 0 ? null : errors / calls);

/** Numbers of span kinds. */
function kindsIn(query: RawParameters): ReadonlySet<number> {
  const kinds = getRepeatedParameter(query, 'spanKind').map((word) => spanKinds.findIndex((one) => one === word));
  if (kinds.includes(-1)) throw badRequest(`spanKind must be one of ${spanKinds.join(', ')}`);
  return new Set(kinds.length === 0 ? [spanKinds.indexOf('server')] : kinds);
}

const groupingFor = (service: string, kinds: ReadonlySet<number>, isByOperation: boolean): Grouping => ({
  by: isByOperation ? 'operation' : 'service',
  service,
  kinds,
  getSeries: ({ service: one, operation, kind }) =>
    one === service && kinds.has(kind) ? { name: isByOperation ? operation : service, isCall: true } : null,
});

/** For each step but the first ones: the calls in it and in those before it, `joined` steps together. */
function joinedSteps({ calls, errors, fineDurations }: CallSeries, joined: number, stepMs: number): Calls[] {
  return calls.slice(joined - 1).map((_, at) => ({
    calls: sumCounts(calls.slice(at, at + joined)),
    errors: sumCounts(errors.slice(at, at + joined)),
    durations: joinedDurations(fineDurations.slice(at, at + joined)),
    seconds: (joined * stepMs) / 1_000,
  }));
}
