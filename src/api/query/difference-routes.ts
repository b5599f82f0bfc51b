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
import { formatQuery } from '../../query/language/format-query.ts';
import { isErrorIndicator } from '../../query/language/error-indicators.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { buildSlowCallCondition } from '../../query/aggregate/baselines.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { buildFreshnessHeaders } from './freshness.ts';
import { type RequestedRange, resolveRange } from './time-range.ts';
import { createRouter, type QueryParameters, type ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { nsPerMs } from '../../common/units.ts';

const noBaselineMessage = 'all traces match, so there are no others: give a query, over, upTo, slow, failed or against';
const failedCondition: SpanCondition = { kind: 'status', value: 2 };

type TraceComparison = ResponseBody<typeof routes.compareTraces> & { readonly freshness: Freshness };

export async function differenceRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.compareTraces, async ({ query, nowMs, principal }, reply) => {
    const reads = store.getScopedReads(principal.services);
    const { freshness, ...body } = await findDifferences(reads, query, nowMs, query.consistency);
    void reply.headers(buildFreshnessHeaders(store.id, freshness));
    return body;
  });
}

/** Returns the response of the route, with conditions formatted in the query language. */
export async function findDifferences(
  { searches, statistics }: Pick<TraceReads, 'searches' | 'statistics'>,
  query: QueryParameters<typeof routes.compareTraces>,
  nowMs: number,
  consistency: Consistency | null,
): Promise<TraceComparison> {
  const { traces, lastMs } = query.q;
  const time = resolveRange(query, nowMs, lastMs);
  const { slow: isSlow, failed: isFailed } = query;
  const durationCondition = buildDurationCondition({ overNs: query.over, upToNs: query.upTo });
  const slow = isSlow ? await buildSlowCondition(statistics, traces, time, consistency) : null;
  const selection = conjoin(
    [durationCondition, slow, isFailed ? failedCondition : null].filter((part) => part !== null),
  );
  const { alike: isAlike, against } = query;
  const inside = selection === null ? traces : narrowQuery(traces, selection);
  // Compare failed calls with the same calls that succeeded, because properties that all of them share explain nothing.
  const outcome = isAlike && selection === null ? splitByOutcome(traces) : null;
  const outside =
    against === null ? buildBaselineCondition(outcome?.calls ?? traces, outcome?.outcome ?? selection) : against.traces;
  // Conditions from the query itself are not worth reporting as differences.
  const isInQuery = against === null ? createQueryMembershipTest(traces) : (): boolean => false;
  const {
    inside: selected,
    outside: baseline,
    differences,
    ...freshness
  } = await searches.differences(
    {
      inside,
      outside,
      time,
      isStratified: isAlike || (against === null && (isSlow || isFailed)),
      isImplied: (condition) => isInQuery(condition) || ((isFailed || outcome !== null) && isErrorIndicator(condition)),
    },
    consistency,
  );
  const queryWith = (operand: TraceCondition): string => formatQuery({ traces: withOperand(traces, operand), lastMs });
  return {
    freshness,
    query: formatQuery({ traces: inside, lastMs }),
    inside: selected.traces,
    outside: baseline.traces,
    differences: differences.map(({ condition, also, calls, ...counts }) => ({
      condition: condition && formatSpanCondition(condition),
      ...counts,
      also: also.map(formatSpanCondition),
      only: condition && queryWith({ kind: 'some', spans: condition }),
      without: condition && queryWith({ kind: 'none', spans: condition }),
      ...(calls === null ? {} : { calls }),
    })),
    sampled: !(selected.isComplete && baseline.isComplete),
  };
}

const formatSpanCondition = (spans: SpanCondition): string =>
  formatQuery({ traces: { kind: 'some', spans }, lastMs: null });

/** Returns a predicate that is true for the conditions that `query` already contains. */
function createQueryMembershipTest(query: TraceCondition): (condition: SpanCondition) => boolean {
  const keys = new Set<string>();
  const toKey = (condition: SpanCondition): string =>
    condition.kind === 'attribute' && condition.test.kind === 'equals'
      ? JSON.stringify([condition.key, condition.test.text])
      : formatSpanCondition(condition);
  const addSpans = (condition: SpanCondition): void => {
    if (condition.kind === 'and') for (const operand of condition.of) addSpans(operand);
    else keys.add(toKey(condition));
  };
  const add = (traces: TraceCondition): void => {
    if (traces.kind === 'and') for (const operand of traces.of) add(operand);
    else if (traces.kind === 'some') addSpans(traces.spans);
  };
  add(query);
  return (condition) =>
    (condition.kind === 'and' ? condition.of : [condition]).every((operand) => keys.has(toKey(operand)));
}

/** Returns null, which matches every span, if there are no conditions. */
const conjoin = (conditions: readonly SpanCondition[]): SpanCondition | null =>
  conditions.length < 2 ? (conditions[0] ?? null) : { kind: 'and', of: conditions };

/** Returns a condition for the slowest calls of each operation that the query covers. */
async function buildSlowCondition(
  statistics: Pick<TraceReads['statistics'], 'baselines'>,
  traces: TraceCondition,
  { fromNs, toNs }: RequestedRange,
  consistency: Consistency | null,
): Promise<SpanCondition> {
  const time = { fromMs: Number(fromNs / nsPerMs), toMs: Number(toNs / nsPerMs) };
  return buildSlowCallCondition((await statistics.baselines(consistency, time, traces)).result.operations);
}

/**
 * The baseline is the matching traces without any selected span. If there is no selection, it is the traces that do not
 * match.
 */
function buildBaselineCondition(traces: TraceCondition, selection: SpanCondition | null): TraceCondition {
  if (selection === null) {
    const matchesAll = ['', 'root'].includes(formatQuery({ traces, lastMs: null }));
    if (matchesAll) throw badRequest(noBaselineMessage);
    // A purely negative search would scan every span, so also require a root span, which nearly all traces have.
    return withOperand({ kind: 'some', spans: { kind: 'root' } }, negateQuery(traces));
  }
  const unselected = narrowQuery(traces, { kind: 'not', of: selection });
  return withOperand(unselected, {
    kind: 'none',
    spans: { kind: 'and', of: [getPrimarySpanCondition(traces), selection] },
  });
}
