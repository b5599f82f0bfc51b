/**
 * Extracts trace IDs from a query, so that those traces are looked up in the trace index instead of being found by a
 * scan.
 */
import type { SpanCondition, TraceCondition } from './query.ts';

/**
 * Splits a condition so that every trace with a matching span is either in `ids` or has a span that meets `rest`.
 * `rest` is null if `ids` covers all such traces.
 */
export function splitByTraceIds(condition: SpanCondition): {
  readonly ids: readonly string[];
  readonly rest: SpanCondition | null;
} {
  if (condition.kind === 'trace-id') return { ids: [condition.id], rest: null };
  const operands = condition.kind === 'and' || condition.kind === 'or' ? condition.operands.map(splitByTraceIds) : [];
  if (condition.kind === 'or' && operands.some(({ ids }) => ids.length > 0)) {
    const residuals = operands.map(({ rest }) => rest).filter((rest) => rest !== null);
    return {
      ids: operands.flatMap(({ ids }) => ids),
      rest: residuals.length === 0 ? null : { kind: 'or', operands: residuals },
    };
  }
  const idOnlySplit = condition.kind === 'and' ? operands.find(({ rest }) => rest === null) : undefined;
  return idOnlySplit ?? { ids: [], rest: condition };
}

/** Whether the query can match only traces whose IDs it lists. */
export const isTraceIdLookup = (query: TraceCondition): boolean =>
  query.kind === 'some'
    ? splitByTraceIds(query.spans).rest === null
    : query.kind === 'and'
      ? query.operands.some(isTraceIdLookup)
      : query.kind === 'or' && query.operands.every(isTraceIdLookup);
