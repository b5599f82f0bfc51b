/**
 * Extracts trace IDs from a query, so that those traces are looked up in the trace index instead of being found by a
 * scan.
 */
import type { SpanCondition, TraceCondition } from './query.ts';

/**
 * Splits a condition so that every trace with a matching span is either in `ids` or has a span that meets `residual`.
 * `residual` is null if `ids` covers all traces with a matching span.
 */
export function splitByTraceIds(condition: SpanCondition): {
  readonly ids: readonly string[];
  readonly residual: SpanCondition | null;
} {
  if (condition.kind === 'trace-id') return { ids: [condition.id], residual: null };
  const operandSplits =
    condition.kind === 'and' || condition.kind === 'or' ? condition.operands.map(splitByTraceIds) : [];
  if (condition.kind === 'or' && operandSplits.some(({ ids }) => ids.length > 0)) {
    const residuals = operandSplits.map(({ residual }) => residual).filter((residual) => residual !== null);
    return {
      ids: operandSplits.flatMap(({ ids }) => ids),
      residual: residuals.length === 0 ? null : { kind: 'or', operands: residuals },
    };
  }
  const idOnlySplit = condition.kind === 'and' ? operandSplits.find(({ residual }) => residual === null) : undefined;
  return idOnlySplit ?? { ids: [], residual: condition };
}

/** Whether the query can match only traces whose IDs it lists. */
export const isTraceIdLookup = (query: TraceCondition): boolean =>
  query.kind === 'some'
    ? splitByTraceIds(query.spans).residual === null
    : query.kind === 'and'
      ? query.operands.some(isTraceIdLookup)
      : query.kind === 'or' && query.operands.every(isTraceIdLookup);
