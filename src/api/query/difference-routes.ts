/**
 * `GET /api/v1/traces/differences`: what distinguishes slow, failed or otherwise selected traces from a baseline
 * (docs/http.md).
 */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import {
  getPrimarySpanCondition,
  narrowQuery,
  negateQuery,
  splitByOutcome,
  buildDurationCondition,
  withOperand,
} from '../../query/language/query-rewrites.ts';
import { formatQuery, formatSpanQuery } from '../../query/language/format-query.ts';
import { isErrorIndicator } from '../../query/language/error-indicators.ts';
import { type SpanCondition, type TraceCondition, listConjuncts, combineOperands } from '../../query/language/query.ts';
import { buildSlowCallCondition } from '../../query/statistics/baselines.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { setReadHeaders } from './freshness.ts';
import { resolveAggregationRange, toRangeMs } from '../parameters/time-range.ts';
import { createRouter, type QueryParameters, type ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { markNotSearched } from './gap-responses.ts';
import { readFromLog } from '../../service/read-sources.ts';

const noBaselineMessage =
  'all traces are selected, so there is no baseline to compare with: set one of the parameters q, over, upTo, slow, failed or against';
const failedCondition: SpanCondition = { kind: 'status', value: 2 };

type TraceComparison = ResponseBody<typeof routes.compareTraces> & { readonly freshness: Freshness };

export async function differenceRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.compareTraces, async ({ query, nowMs, principal }, reply) => {
    const reads = store.getScopedReadApi(principal);
    const { freshness, ...body } = await findDifferences(reads, query, nowMs, query.consistency);
    setReadHeaders(reply, store.id, freshness);
    if (body.sampled) markNotSearched(reply, 'sample');
    return body;
  });
}

/** Returns the response of the route, with conditions formatted in the query language. */
export async function findDifferences(
  { searches, statistics }: Pick<TraceReadApi, 'searches' | 'statistics'>,
  query: QueryParameters<typeof routes.compareTraces>,
  nowMs: number,
  consistency: Consistency | null,
): Promise<TraceComparison> {
  const { traces, lastMs } = query.q;
  const time = resolveAggregationRange(query, nowMs, lastMs);
  const { slow: selectsSlow, failed: selectsFailed, alike: shouldMatchOperations, against: baselineQuery } = query;
  const durationCondition = buildDurationCondition({ exclusiveMinNs: query.over, inclusiveMaxNs: query.upTo });
  const latencyBaselines = selectsSlow
    ? await statistics.computeBaselines(consistency, toRangeMs({ ...time, toNs: time.toNs + 1n }), traces)
    : null;
  const slowCondition = latencyBaselines && buildSlowCallCondition(latencyBaselines.result.operations);
  const selectors = [durationCondition, slowCondition, selectsFailed ? failedCondition : null].filter(
    (item) => item !== null,
  );
  const selection = selectors.length === 0 ? null : combineOperands('and', selectors);
  const selectedCondition = selection === null ? traces : narrowQuery(traces, selection);
  // Compare failed calls with successful calls of the same kind, because properties that both groups share explain
  // nothing.
  const outcome = shouldMatchOperations && selection === null ? splitByOutcome(traces) : null;
  const baselineCondition =
    baselineQuery === null
      ? buildBaselineCondition(outcome?.calls ?? traces, outcome?.outcome ?? selection)
      : baselineQuery.traces;
  // Conditions from the query itself are not worth reporting as differences.
  const isInQuery = baselineQuery === null ? createQueryMembershipTest(traces) : (): boolean => false;
  const compare = () =>
    searches.findDifferences(
      {
        inside: selectedCondition,
        outside: baselineCondition,
        time,
        isStratified: shouldMatchOperations || (baselineQuery === null && (selectsSlow || selectsFailed)),
        isImplied: (condition) =>
          isInQuery(condition) || ((selectsFailed || outcome !== null) && isErrorIndicator(condition)),
      },
      consistency,
    );
  // `inside` refers to the selected traces, and `outside` to the baseline.
  const sources = { archive: query.archive, time, subject: 'comparisons' };
  const { inside, outside, isOutsideCapped, differences, ...freshness } = await readFromLog(searches, sources, compare);
  const formatQueryWith = (operand: TraceCondition): string =>
    formatQuery({ traces: withOperand(traces, operand), lastMs });
  return {
    freshness,
    query: formatQuery({ traces: selectedCondition, lastMs }),
    inside: inside.traces,
    outside: outside.traces,
    differences: differences.map(({ condition, also: coOccurringConditions, calls, ...counts }) => ({
      condition: condition && formatSpanQuery(condition),
      ...counts,
      also: coOccurringConditions.map(formatSpanQuery),
      only: condition && formatQueryWith({ kind: 'some', spans: condition }),
      without: condition && formatQueryWith({ kind: 'none', spans: condition }),
      ...(calls === null ? {} : { calls }),
    })),
    sampled: !(inside.isComplete && outside.isComplete),
    ...(isOutsideCapped && { baselineCapped: true }),
  };
}

/** Returns a predicate that is true for the conditions that `query` already contains. */
function createQueryMembershipTest(query: TraceCondition): (condition: SpanCondition) => boolean {
  const keys = new Set<string>();
  const toKey = (condition: SpanCondition): string =>
    condition.kind === 'attribute' && condition.test.kind === 'equals'
      ? JSON.stringify([condition.key, condition.test.text])
      : formatSpanQuery(condition);
  const addSpanCondition = (condition: SpanCondition): void => {
    if (condition.kind === 'and') for (const operand of condition.operands) addSpanCondition(operand);
    else keys.add(toKey(condition));
  };
  const addTraceCondition = (traces: TraceCondition): void => {
    if (traces.kind === 'and') for (const operand of traces.operands) addTraceCondition(operand);
    else if (traces.kind === 'some') addSpanCondition(traces.spans);
  };
  addTraceCondition(query);
  return (condition) => listConjuncts(condition).every((operand) => keys.has(toKey(operand)));
}

/**
 * Returns the condition for the baseline: the traces that match the query but have no selected span. Without a
 * selection, the baseline is the traces that do not match the query.
 */
function buildBaselineCondition(queryCondition: TraceCondition, selection: SpanCondition | null): TraceCondition {
  if (selection === null) {
    const matchesAll = ['', 'root'].includes(formatQuery({ traces: queryCondition, lastMs: null }));
    if (matchesAll) throw badRequest(noBaselineMessage);
    // A purely negative search would scan every span, so also require a root span, which nearly all traces have.
    return withOperand({ kind: 'some', spans: { kind: 'root' } }, negateQuery(queryCondition));
  }
  const unselectedCondition = narrowQuery(queryCondition, { kind: 'not', operands: selection });
  return withOperand(unselectedCondition, {
    kind: 'none',
    spans: { kind: 'and', operands: [getPrimarySpanCondition(queryCondition), selection] },
  });
}
