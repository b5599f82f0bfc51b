/** `POST /api/v1/traces/join`: a cell's part of a gateway's join. The cell keeps no state between the steps. */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { LocalJoinSource } from '../../query/join/local-source.ts';
import { toTraceIdSet, TraceTable } from '../../query/join/trace-table.ts';
import { createMemoryBusyError } from '../../query/budget/memory-budget.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import type { ReadView } from '../../query/read-view.ts';
import { TraceIdSet } from '../../query/tasks/trace-id-set.ts';
import { allTime, intersectTimeRanges, type TimeRangeNs } from '../../query/time/time-range.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import type { JoinStep } from '../v1/join-route.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { setReadHeaders } from './freshness.ts';
import { encodeJoinResult, type JoinResult } from './join-result.ts';
import { serveLongQuery } from './long-query.ts';
import { parseQueryParameter } from '../parameters/query-parameter.ts';

export async function joinRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  createRouter(server, clock)(routes.joinTraces, ({ query, body, principal }, reply) =>
    serveLongQuery(reply, store.getScopedReadApi(principal), query.timeout, async ({ searches }, headers) => {
      const { result, ...freshness } = await searches.withSearchView(
        limits.searchStreamMs,
        query.consistency,
        async (view) => ({ result: await runStep(body, view) }),
      );
      setReadHeaders(headers, store.id, freshness);
      headers.headers({ 'content-type': routes.joinTraces.response.binary });
      // The exact share would reveal the volume of other tenants.
      return encodeJoinResult({ ...result, share: Number(result.share.toPrecision(1)) });
    }),
  );
}

const parseRange = ({ fromNs, toNs }: JoinStep['time']): TimeRangeNs =>
  intersectTimeRanges(allTime, { fromNs: BigInt(fromNs), toNs: BigInt(toNs) });

function parseTraceIds(base64: string, { memory, executor }: ReadView): Promise<TraceIdSet> {
  const ids = Buffer.from(base64, 'base64');
  if (ids.length % traceIdBytes !== 0) throw badRequest(`among must consist of IDs of ${traceIdBytes} bytes each`);
  if (!memory.reserve().tryResize(TraceIdSet.measureBytes(ids.length / traceIdBytes))) throw createMemoryBusyError();
  return executor.run(toTraceIdSet(ids));
}

async function runStep(step: JoinStep, view: ReadView): Promise<JoinResult> {
  const [{ select, times, partition }, { traces }] = [step, parseQueryParameter(step.q)];
  if (!hasOnlySpanConditions(traces)) throw badRequest('q must have a single group');
  const deadlineMs = Math.min(view.deadlineMs, view.clock.monotonicMs() + step.budgetMs);
  const among = step.among === undefined ? undefined : await parseTraceIds(step.among, view);
  const request = { condition: getPrimarySpanCondition(traces), time: parseRange(step.time), among, deadlineMs };
  const [source, table] = [
    new LocalJoinSource(view, { lastIndex: step.asOf }),
    new TraceTable(view.memory, step.limit),
  ];
  const listTraces = () => ({ ...table.toBatch(), ...(times === undefined && { timesNs: new Float64Array(0) }) });
  if (select === 'spans' || select === 'records') {
    const near = step.near && parseRange(step.near);
    const recordTime = step.recordTime && parseRange(step.recordTime);
    const end = await source.find(
      { ...request, contents: select, recordTime, times, partition, near, isTracked: true },
      table,
    );
    return { ...end, searchedToNs: table.includeDropped(end.searchedToNs), traces: listTraces() };
  }
  if (among === undefined) throw badRequest(`select=${select} requires among`);
  if (select === 'content') return source.readSpans({ ...request, among }, limits.cellJoinBytesMax);
  const isComplete = await source.findExpired(among, table, deadlineMs);
  return {
    state: table.isFull ? 'full' : isComplete ? 'complete' : 'timeout',
    searchedToNs: allTime.toNs,
    share: 1,
    retainedFromMs: view.expiry?.getRetainedFromMs() ?? 0,
    traces: listTraces(),
  };
}
