/** Formats the query that leads from a group of an aggregation to its spans. */
import { isDeepStrictEqual } from 'node:util';
import { limits } from '../../common/limits.ts';
import { formatQuery } from './format-query.ts';
import { narrowQuery } from './query-rewrites.ts';
import { listConjuncts, type SpanCondition, type TraceCondition } from './query.ts';

/** Returns null if the query is too long. Users read it, so redundant parentheses and conditions are avoided. */
export function formatGroupQuery(traces: TraceCondition, group: SpanCondition): string | null {
  const text = formatQuery({ traces: addConditions(traces, group), lastMs: null });
  return text.length > limits.queryCharactersMax ? null : text;
}

function addConditions(traces: TraceCondition, group: SpanCondition): TraceCondition {
  if (listConjuncts(group).length === 0) return traces;
  if (traces.kind !== 'some') return narrowQuery(traces, group);
  const existing = listConjuncts(traces.spans);
  const added = listConjuncts(group).filter(
    (condition) => !existing.some((other) => isDeepStrictEqual(condition, other)),
  );
  return { kind: 'some', spans: { kind: 'and', operands: [...existing, ...added] } };
}
