/** `GET /api/v1/usual`: how long calls usually take, by operation, so that one of them can be called slow (docs/http.md). */
import type { FastifyInstance } from 'fastify';
import { computeQuantileNs } from '../../common/duration-histogram.ts';
import type { OperationBaseline } from '../../common/api-types.ts';
import type { TimeRangeMs } from '../../query/time-range.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { freshnessHeaders } from './freshness.ts';
import { type AskedRange, resolveRange } from './time-range.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';

export async function usualRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.getLatencyBaseline, async ({ query, nowMs, principal }, reply) => {
    const { traces, lastMs } = query.q;
    const { at } = query;
    const time = at === null ? toEnclosingMs(resolveRange(query, nowMs, lastMs)) : hourAround(at);
    const { statistics } = store.readsFor(principal.services);
    const { answer, ...freshness } = await statistics.usual(query.consistency, time, traces);
    void reply.headers(freshnessHeaders(store.id, freshness));
    return { ...answer, operations: answer.operations.map(withQuantiles) };
  });
}

const withQuantiles = ({ fineDurations, ...calls }: OperationBaseline) => ({
  ...calls,
  longestNs: fineDurations.longestNs,
  p50Ns: computeQuantileNs(fineDurations, 0.5),
  p95Ns: computeQuantileNs(fineDurations, 0.95),
  fineDurations,
});

function toEnclosingMs({ fromNs, toNs }: AskedRange): TimeRangeMs {
  return { fromMs: Number(fromNs / nsPerMs), toMs: Number((toNs + nsPerMs - 1n) / nsPerMs) };
}

/** 60 whole minutes, with the time in the middle. */
function hourAround(ns: bigint): TimeRangeMs {
  const fromMs = minuteMs * Math.max(0, Math.floor((Number(ns / nsPerMs) - hourMs / 2) / minuteMs));
  return { fromMs, toMs: fromMs + hourMs };
}
