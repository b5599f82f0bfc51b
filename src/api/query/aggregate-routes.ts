/** `GET /api/v1/aggregate`: any measures of the matching spans, by group and over time (docs/explore.md). */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { formatMeasure, parseMeasure, type SpanMeasure } from '../../common/measures.ts';
import { dayMs, hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { computeMaxSeries } from '../../query/counts.ts';
import { buildDurationCondition, narrowQuery } from '../../query/language/query-rewrites.ts';
import type { MeasureRequest } from '../../query/measure/measure-report.ts';
import { measureSpans } from '../../service/measure-spans.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { createRouter, type QueryParameters } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { encodeCellTabulation } from './cell-tabulation.ts';
import { setReadHeaders } from './freshness.ts';
import { maxSteps, resolveRange } from './time-range.ts';

export async function aggregateRoutes(
  server: FastifyInstance,
  { store, clock, executor }: Pick<ApiOptions, 'clock' | 'executor'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.aggregateSpans, async ({ query, nowMs, principal }, reply) => {
    const [reads, request] = [store.getScopedReadApi(principal), resolveMeasureRequest(query, nowMs)];
    if (!query.mergeable) {
      const { result, ...freshness } = await measureSpans(reads, query.consistency, request);
      setReadHeaders(reply, store.id, freshness);
      return result;
    }
    const { consistency, selectedGroups } = query;
    const { result, ...freshness } = await reads.statistics.tabulateSpans(consistency, { ...request, selectedGroups });
    const body = encodeCellTabulation({ ...result, table: await executor.run(result.table.encode()) });
    setReadHeaders(reply, store.id, freshness);
    return reply.type('application/msgpack').send(body);
  });
}

/** Throws `bad-request`. */
export function resolveMeasureRequest(
  query: QueryParameters<typeof routes.aggregateSpans>,
  nowMs: number,
): MeasureRequest {
  const { q, from, to, by, measure, order, step } = query;
  const durations = buildDurationCondition({ exclusiveMinNs: query.over, inclusiveMaxNs: query.upTo });
  // Other routes end a minute from now by default, which would lower the rates.
  const time = resolveRange({ from, to: to ?? BigInt(Math.floor(nowMs)) * nsPerMs }, nowMs, q.lastMs);
  const rangeMs = Math.max(1, Number((time.toNs - time.fromNs) / nsPerMs));
  const measures: readonly SpanMeasure[] = measure.length === 0 ? [{ kind: 'count' }] : measure;
  const stepMs = step === null ? null : chooseStepMs(step, rangeMs);
  return {
    traces: durations === null ? q.traces : narrowQuery(q.traces, durations),
    time,
    measures,
    by,
    stepMs,
    heatmap: query.heatmap || null,
    sortPosition: query.sort ? findSortPosition(query.sort, measures) : 0,
    order,
    limit: Math.min(query.limit, computeMaxSeries(measures.length * Math.ceil(rangeMs / (stepMs ?? rangeMs)))),
  };
}

function findSortPosition(sort: string, measures: readonly SpanMeasure[]): number {
  const names = measures.map(formatMeasure);
  const position = names.indexOf(formatMeasure(parseMeasure(sort)));
  if (position >= 0) return position;
  throw badRequest(`sort must be one of the requested measures: ${names.join(', ')}`);
}

const maxAutoSteps = 100;
const roundStepsMs = [
  ...[1_000, minuteMs].flatMap((unitMs) => [1, 2, 5, 10, 15, 30].map((count) => count * unitMs)),
  ...[1, 2, 3, 6, 12].map((count) => count * hourMs),
];

const roundStepUp = (ms: number): number =>
  roundStepsMs.find((stepMs) => stepMs >= ms) ?? dayMs * Math.ceil(ms / dayMs);

/** It is idempotent, so the cells of a gateway use the step that the gateway has chosen. */
function chooseStepMs(step: number | 'auto', rangeMs: number): number {
  if (step === 'auto') return roundStepUp(rangeMs / maxAutoSteps);
  // The upper bound keeps the arithmetic on absurd steps exact.
  const stepMs = Math.min(1_000 * Math.ceil(step / 1_000), 1e6 * dayMs);
  return stepMs * maxSteps >= rangeMs ? stepMs : roundStepUp(rangeMs / maxSteps);
}
