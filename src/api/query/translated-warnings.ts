/** Checks the queries of the Tempo, Jaeger and Zipkin APIs against the cluster's settings. Their bodies have no warnings. */
import type { FastifyReply } from 'fastify';
import { formatWarningHeader } from '../../common/warning-header.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { listQueryLiterals, type QueryChecker, type QueryInputs } from '../alerts/warnings/rule-inputs.ts';

/** A translated condition can contain functions, which a gateway cannot send to its cells. */
function keepNamedTests(traces: TraceCondition): TraceCondition {
  const operands = listQueryLiterals(traces)
    .filter(({ condition: { kind }, isNegated }) => kind === 'attribute' || (kind === 'service' && !isNegated))
    .map(({ condition }) => condition);
  return { kind: 'some', spans: { kind: 'and', operands } };
}

export async function setTranslatedQueryWarnings(
  reply: FastifyReply,
  checkQuery: QueryChecker,
  inputs: QueryInputs,
): Promise<void> {
  const warnings = await checkQuery({ ...inputs, traces: keepNamedTests(inputs.traces) }, reply.request.principal);
  void reply.headers(formatWarningHeader(warnings));
}
