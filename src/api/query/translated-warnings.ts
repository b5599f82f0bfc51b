/** Checks the queries of the Tempo, Jaeger and Zipkin APIs against the cluster's settings. Their bodies have no warnings. */
import type { FastifyReply } from 'fastify';
import { formatWarningHeader } from '../../common/warning-header.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import type { TraceqlQuery } from '../../query/traceql/ast.ts';
import { listQueryLiterals, type QueryChecker, type QueryInputs } from '../alerts/warnings/rule-inputs.ts';
import { listTraceqlComparisons } from './hashed-comparisons.ts';

/** A translated condition can contain functions, which a gateway cannot send to its cells. */
function keepNamedTests(traces: TraceCondition, comparisons: readonly SpanCondition[]): TraceCondition {
  const operands = listQueryLiterals(traces)
    .filter(({ condition: { kind }, isNegated }) => kind === 'attribute' || (kind === 'service' && !isNegated))
    .map(({ condition }) => condition);
  return { kind: 'some', spans: { kind: 'and', operands: [...operands, ...comparisons] } };
}

export async function setTranslatedQueryWarnings(
  reply: FastifyReply,
  checkQuery: QueryChecker,
  { traceql = null, ...inputs }: QueryInputs & { readonly traceql?: Partial<TraceqlQuery> | null },
): Promise<void> {
  const traces = keepNamedTests(inputs.traces, listTraceqlComparisons(traceql));
  const warnings = await checkQuery({ ...inputs, traces }, reply.request.principal);
  void reply.headers(formatWarningHeader(warnings));
}
