/** `GET /api/v1/usual`: how long calls usually take, by operation, so that one of them can be called slow (docs/http.md). */
import type { FastifyInstance } from 'fastify';
import { withinNs } from '../../common/duration-quantile.ts';
import type { UsualCalls } from '../../common/http-answers.ts';
import type { TimeSpan } from '../../service/readable-windows.ts';
import type { ApiOptions, Queried } from '../api-options.ts';
import { consistencyIn, freshnessHeaders } from './freshness.ts';
import { givenIn, type Parameters } from './parameters.ts';
import { parseQueryText } from './query-text.ts';
import { parseRange, parseTime } from './time-range.ts';

const hourMs = 3_600_000;
const minuteMs = 60_000;
const nsPerMs = 1_000_000n;

export async function usualRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & Queried,
): Promise<void> {
  server.get<{ Querystring: Parameters }>(
    '/api/v1/usual',
    { config: { role: 'read' } },
    async ({ query, principal }, reply) => {
      const { traces, lastMs } = parseQueryText(query['q']);
      const at = givenIn(query, 'at');
      const time = at === null ? rangeIn(query, clock.nowMs(), lastMs) : hourAround(parseTime('at', at, clock.nowMs()));
      const { statistics } = store.readsFor(principal.services);
      const { answer, ...freshness } = await statistics.usual(consistencyIn(query), time, traces);
      void reply.headers(freshnessHeaders(store.id, freshness));
      return { ...answer, operations: answer.operations.map(withQuantiles) };
    },
  );
}

const withQuantiles = ({ fineDurations, ...calls }: UsualCalls): object => ({
  ...calls,
  longestNs: fineDurations.longestNs,
  p50Ns: withinNs(fineDurations, 0.5),
  p95Ns: withinNs(fineDurations, 0.95),
  fineDurations,
});

function rangeIn(query: Parameters, nowMs: number, lastMs: number | null): TimeSpan {
  const { fromNs, toNs } = parseRange(query, nowMs, lastMs);
  return { fromMs: Number(fromNs / nsPerMs), toMs: Number((toNs + nsPerMs - 1n) / nsPerMs) };
}

/** 60 whole minutes, with the time in the middle. */
function hourAround(ns: bigint): TimeSpan {
  const fromMs = minuteMs * Math.max(0, Math.floor((Number(ns / nsPerMs) - hourMs / 2) / minuteMs));
  return { fromMs, toMs: fromMs + hourMs };
}
