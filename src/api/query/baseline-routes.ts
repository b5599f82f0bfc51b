/**
 * `GET /api/v1/usual`: the baseline latency of each operation, against which a call can be judged slow (docs/http.md).
 */
import type { FastifyInstance } from 'fastify';
import { summarizeDurations } from '../../common/duration-histogram.ts';
import type { OperationBaseline } from '../../common/api-types.ts';
import type { TimeRangeMs } from '../../query/time/time-range.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { setReadHeaders } from './freshness.ts';
import { type RequestedRange, resolveRange } from '../parameters/time-range.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { findCoverageGaps, markGaps } from './gap-responses.ts';

export async function baselineRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.getLatencyBaseline, async ({ query, nowMs, principal }, reply) => {
    const { traces, lastMs } = query.q;
    const { at: centerNs } = query;
    const time =
      centerNs === null ? toEnclosingRangeMs(resolveRange(query, nowMs, lastMs)) : getSurroundingHour(centerNs);
    const { statistics } = store.getScopedReadApi(principal);
    const { result, ...freshness } = await statistics.computeBaselines(query.consistency, time, traces);
    setReadHeaders(reply, store.id, freshness);
    markGaps(reply, findCoverageGaps(result));
    return { ...result, operations: result.operations.map(withQuantiles) };
  });
}

const withQuantiles = ({ fineDurations, ...baseline }: OperationBaseline) => ({
  ...baseline,
  ...summarizeDurations(fineDurations),
  fineDurations,
});

function toEnclosingRangeMs({ fromNs, toNs }: RequestedRange): TimeRangeMs {
  return { fromMs: Number(fromNs / nsPerMs), toMs: Number((toNs + nsPerMs - 1n) / nsPerMs) };
}

/** Returns 60 whole minutes, centered on the given time. */
function getSurroundingHour(ns: bigint): TimeRangeMs {
  const fromMs = minuteMs * Math.max(0, Math.floor((Number(ns / nsPerMs) - hourMs / 2) / minuteMs));
  return { fromMs, toMs: fromMs + hourMs };
}
