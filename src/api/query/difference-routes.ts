/** `GET /api/v1/traces/differences`: why some traces are slow, or different in another way (docs/http.md). */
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
import { freshnessHeaders } from './freshness.ts';
import { type AskedRange, resolveRange } from './time-range.ts';
import { createRouter, type QueryParameters, type ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { nsPerMs } from '../../common/units.ts';

const nothingElse = 'all traces match, so there are no others: give a query, over, upTo, slow, failed or against';
const failed: SpanCondition = { kind: 'status', value: 2 };

type FoundDifferences = ResponseBody<typeof routes.compareTraces> & { readonly freshness: Freshness };

export async function differenceRoutes(
  server: FastifyInstance,
  { store, clock }: Pick<ApiOptions, 'clock'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.compareTraces, async ({ query, nowMs, principal }, reply) => {
    const reads = store.readsFor(principal.services);
    const { freshness, ...body } = await findDifferences(reads, query, nowMs, query.consistency);
    void reply.headers(freshnessHeaders(store.id, freshness));
    return body;
  });
}

/** The answer of the route, with conditions as text in the query language. `query`: the parameters of the route. */
export async function findDifferences(
  { searches, statistics }: Pick<TraceReads, 'searches' | 'statistics'>,
  query: QueryParameters<typeof routes.compareTraces>,
  nowMs: number,
  asked: Consistency | null,
): Promise<FoundDifferences> {
  const { traces, lastMs } = query.q;
  const time = resolveRange(query, nowMs, lastMs);
  const { slow: isSlow, failed: isFailed } = query;
  const took = buildDurationCondition({ overNs: query.over, upToNs: query.upTo });
  const slow = isSlow ? await slowSpans(statistics, traces, time, asked) : null;
  const chosen = allOf([took, slow, isFailed ? failed : null].filter((one) => one !== null));
  const { alike: isAlike, against } = query;
  const inside = chosen === null ? traces : narrowQuery(traces, chosen);
  // Failed calls are compared with the same calls that did not fail: what all of them have explains nothing.
  const outcome = isAlike && chosen === null ? splitByOutcome(traces) : null;
  const outside = against === null ? othersOf(outcome?.calls ?? traces, outcome?.outcome ?? chosen) : against.traces;
  // That the traces have what was asked for explains nothing.
  const isAskedFor = against === null ? namedBy(traces) : (): boolean => false;
  const {
    inside: ours,
    outside: others,
    differences,
    ...freshness
  } = await searches.differences(
    {
      inside,
      outside,
      time,
      isStratified: isAlike || (against === null && (isSlow || isFailed)),
      isImplied: (condition) =>
        isAskedFor(condition) || ((isFailed || outcome !== null) && isErrorIndicator(condition)),
    },
    asked,
  );
  const queryWith = (operand: TraceCondition): string => formatQuery({ traces: withOperand(traces, operand), lastMs });
  return {
    freshness,
    query: formatQuery({ traces: inside, lastMs }),
    inside: ours.traces,
    outside: others.traces,
    differences: differences.map(({ condition, also, calls, ...counts }) => ({
      condition: condition && textOf(condition),
      ...counts,
      also: also.map(textOf),
      only: condition && queryWith({ kind: 'some', spans: condition }),
      without: condition && queryWith({ kind: 'none', spans: condition }),
      ...(calls === null ? {} : { calls }),
    })),
    sampled: !(ours.isAll && others.isAll),
  };
}

const textOf = (spans: SpanCondition): string => formatQuery({ traces: { kind: 'some', spans }, lastMs: null });

/** Tells which conditions a query names itself. */
function namedBy(query: TraceCondition): (condition: SpanCondition) => boolean {
  const named = new Set<string>();
  const nameOf = (condition: SpanCondition): string =>
    condition.kind === 'attribute' && condition.test.kind === 'equals'
      ? JSON.stringify([condition.key, condition.test.text])
      : textOf(condition);
  const addSpans = (condition: SpanCondition): void => {
    if (condition.kind === 'and') for (const one of condition.of) addSpans(one);
    else named.add(nameOf(condition));
  };
  const add = (traces: TraceCondition): void => {
    if (traces.kind === 'and') for (const one of traces.of) add(one);
    else if (traces.kind === 'some') addSpans(traces.spans);
  };
  add(query);
  return (condition) => (condition.kind === 'and' ? condition.of : [condition]).every((one) => named.has(nameOf(one)));
}

/** null: all that the query is about. */
const allOf = (conditions: readonly SpanCondition[]): SpanCondition | null =>
  conditions.length < 2 ? (conditions[0] ?? null) : { kind: 'and', of: conditions };

/** The slowest calls of each operation that the query is about. */
async function slowSpans(
  statistics: Pick<TraceReads['statistics'], 'usual'>,
  traces: TraceCondition,
  { fromNs, toNs }: AskedRange,
  asked: Consistency | null,
): Promise<SpanCondition> {
  const time = { fromMs: Number(fromNs / nsPerMs), toMs: Number(toNs / nsPerMs) };
  return buildSlowCallCondition((await statistics.usual(asked, time, traces)).answer.operations);
}

/** Traces that match, but without any of the chosen spans; or if none are chosen, traces that do not match. */
function othersOf(traces: TraceCondition, chosen: SpanCondition | null): TraceCondition {
  if (chosen === null) {
    const isEverything = ['', 'root'].includes(formatQuery({ traces, lastMs: null }));
    if (isEverything) throw badRequest(nothingElse);
    // A search for what is missing would look at every span. Nearly all traces have a root.
    return withOperand({ kind: 'some', spans: { kind: 'root' } }, negateQuery(traces));
  }
  const others = narrowQuery(traces, { kind: 'not', of: chosen });
  return withOperand(others, { kind: 'none', spans: { kind: 'and', of: [getPrimarySpanCondition(traces), chosen] } });
}
