/** Formats the query that leads from a group of an aggregation to its spans. */
import { isDeepStrictEqual } from 'node:util';
import { limits } from '../../common/limits.ts';
import { formatQuery } from './format-query.ts';
import { buildGroupCondition, buildMissingKeyCondition, getRootKey, type GroupKey } from './group-key.ts';
import { narrowQuery, withOperand } from './query-rewrites.ts';
import { combineOperands, listConjuncts, negateIf, type SpanCondition, type TraceCondition } from './query.ts';

/** Returns null if the query is too long. Users read it, so redundant parentheses and conditions are avoided. */
export function formatGroupQuery(traces: TraceCondition, group: SpanCondition): string | null {
  const text = formatQuery({ traces: addConditions(traces, group), lastMs: null });
  return text.length > limits.queryCharactersMax ? null : text;
}

/** Per key: a value, or null for the spans that lack it. */
type KeyValues = readonly (string | null)[];

/** Ignores the keys of the root span. */
function buildKeyCondition(keys: readonly GroupKey[], values: KeyValues): SpanCondition {
  const operands = values.flatMap((value, position) => {
    const key = keys[position] as GroupKey;
    if (getRootKey(key) !== null) return [];
    return (value === null ? buildMissingKeyCondition(key) : buildGroupCondition(key, value)) ?? [];
  });
  return combineOperands('and', operands);
}

/** Formats the query for the group with these values. Without any, it is that of the total. */
export function formatKeyQuery(traces: TraceCondition, keys: readonly GroupKey[], values: KeyValues): string | null {
  const query = values.reduce((narrowed, value, position) => {
    const key = getRootKey(keys[position] as GroupKey);
    if (key === null) return narrowed;
    const missing = buildMissingKeyCondition(key);
    const tests =
      value === null ? (missing === null ? [] : [negateIf(true, missing)]) : [buildGroupCondition(key, value)];
    const spans = combineOperands<SpanCondition>('and', [{ kind: 'root' }, ...tests]);
    return withOperand(narrowed, { kind: value === null ? 'none' : 'some', spans });
  }, traces);
  return formatGroupQuery(query, buildKeyCondition(keys, values));
}

/** Formats the query for the spans in none of the groups. Returns null if that depends on their root spans. */
export function formatOthersQuery(
  traces: TraceCondition,
  keys: readonly GroupKey[],
  groups: readonly KeyValues[],
): string | null {
  if (keys.some((key) => getRootKey(key) !== null)) return null;
  const operands = groups.map((values) => negateIf(true, buildKeyCondition(keys, values)));
  return formatGroupQuery(traces, { kind: 'and', operands });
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
