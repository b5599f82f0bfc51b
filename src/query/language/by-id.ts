/** Conditions that name traces: these are looked up in the index of ids, and no block is searched for them. */
import type { SpanCondition, TraceCondition } from './query.ts';

/** Every trace with a span that meets the condition is one of `ids`, or has a span that meets `rest` (null: there are no others). */
export function byId(condition: SpanCondition): {
  readonly ids: readonly string[];
  readonly rest: SpanCondition | null;
} {
  if (condition.kind === 'trace-id') return { ids: [condition.id], rest: null };
  const operands = condition.kind === 'and' || condition.kind === 'or' ? condition.of.map(byId) : [];
  if (condition.kind === 'or' && operands.some(({ ids }) => ids.length > 0)) {
    const others = operands.map(({ rest }) => rest).filter((rest) => rest !== null);
    return { ids: operands.flatMap(({ ids }) => ids), rest: others.length === 0 ? null : { kind: 'or', of: others } };
  }
  const named = condition.kind === 'and' ? operands.find(({ rest }) => rest === null) : undefined;
  return named ?? { ids: [], rest: condition };
}

/** Whether only traces match that the query names. */
export const namesItsTraces = (query: TraceCondition): boolean =>
  query.kind === 'some'
    ? byId(query.spans).rest === null
    : query.kind === 'and'
      ? query.of.some(namesItsTraces)
      : query.kind === 'or' && query.of.every(namesItsTraces);
