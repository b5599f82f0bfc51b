/**
 * Inspects and rewrites query ASTs.
 *
 * The primary span condition of a query is its first group: `{service:cart error}` in
 * `{service:cart error} {user.id=4711}`. Charts count the spans that meet this condition, and selecting a duration
 * range in a chart narrows the condition.
 */
import { everySpan, type SpanCondition, type TraceCondition } from './query.ts';
import { testsRelatives } from './relatives.ts';

/** Returns `everySpan` if the query has only negated groups and conditions on the trace's duration. */
export const getPrimarySpanCondition = (query: TraceCondition): SpanCondition =>
  findPrimarySpanCondition(query) ?? everySpan;

function findPrimarySpanCondition(query: TraceCondition): SpanCondition | null {
  switch (query.kind) {
    case 'some':
      return query.spans;
    case 'and':
      return query.operands.map(findPrimarySpanCondition).find((spans) => spans !== null) ?? null;
    case 'or': {
      const alternatives = query.operands.map(findPrimarySpanCondition).filter((spans) => spans !== null);
      return alternatives.length < query.operands.length ? null : { kind: 'or', operands: alternatives };
    }
    default:
      return null;
  }
}

/** Whether one span that meets the primary span condition is sufficient for its trace to match the query. */
export const hasOnlyPrimaryGroup = (query: TraceCondition): boolean =>
  query.kind === 'some' || (query.kind === 'or' && query.operands.every(hasOnlyPrimaryGroup));

/** Whether single spans decide the query. Any other query is a join. */
export const hasOnlySpanConditions = (query: TraceCondition): boolean =>
  hasOnlyPrimaryGroup(query) && !testsRelatives(query);

/** A query for failed or slow calls, split into the calls and their outcome. */
export interface OutcomeSplit {
  /** The conditions on status and duration. */
  readonly outcome: SpanCondition;
  /** The rest of the query, which finds the same calls with any outcome. */
  readonly calls: TraceCondition;
}

/** Returns null unless the primary span condition has both outcome conditions and other conditions. */
export function splitByOutcome(query: TraceCondition): OutcomeSplit | null {
  if (query.kind === 'and') {
    const primaryIndex = query.operands.findIndex((operand) => findPrimarySpanCondition(operand) !== null);
    const split = query.operands[primaryIndex] === undefined ? null : splitByOutcome(query.operands[primaryIndex]);
    return split && { ...split, calls: { kind: 'and', operands: query.operands.with(primaryIndex, split.calls) } };
  }
  if (query.kind !== 'some') return null;
  const { outcome, calls } = Object.groupBy(flattenAnd(query.spans), ({ kind }) =>
    kind === 'status' || kind === 'duration' ? 'outcome' : 'calls',
  );
  if (outcome === undefined || calls === undefined) return null;
  return {
    outcome: { kind: 'and', operands: outcome },
    calls: { kind: 'some', spans: { kind: 'and', operands: calls } },
  };
}

const flattenAnd = (spans: SpanCondition): readonly SpanCondition[] =>
  spans.kind === 'and' ? spans.operands.flatMap(flattenAnd) : [spans];

/** A range of span durations. Null leaves that end unbounded. */
export interface DurationRangeNs {
  readonly exclusiveMinNs: bigint | null;
  readonly inclusiveMaxNs: bigint | null;
}

/** Returns null if the range is unbounded at both ends. */
export function buildDurationCondition({ exclusiveMinNs, inclusiveMaxNs }: DurationRangeNs): SpanCondition | null {
  const bounds: SpanCondition[] = [];
  if (exclusiveMinNs !== null) bounds.push({ kind: 'duration', operator: '>', ns: exclusiveMinNs });
  if (inclusiveMaxNs !== null) bounds.push({ kind: 'duration', operator: '<=', ns: inclusiveMaxNs });
  return bounds.length === 0 ? null : { kind: 'and', operands: bounds };
}

/** Adds `condition` to the primary span condition of the query. */
export function narrowQuery(query: TraceCondition, condition: SpanCondition): TraceCondition {
  if (findPrimarySpanCondition(query) === null) return withOperand(query, { kind: 'some', spans: condition });
  const narrow = (traces: TraceCondition): TraceCondition => {
    if (traces.kind === 'some') return { kind: 'some', spans: { kind: 'and', operands: [traces.spans, condition] } };
    if (traces.kind === 'or') return { kind: 'or', operands: traces.operands.map(narrow) };
    if (traces.kind !== 'and') return traces;
    const primaryIndex = traces.operands.findIndex((operand) => findPrimarySpanCondition(operand) !== null);
    return {
      kind: 'and',
      operands: traces.operands.map((operand, index) => (index === primaryIndex ? narrow(operand) : operand)),
    };
  };
  return narrow(query);
}

/** Returns the conjunction of the query and `operand`. */
export const withOperand = (query: TraceCondition, operand: TraceCondition): TraceCondition => ({
  kind: 'and',
  operands: [...(query.kind === 'and' ? query.operands : [query]), operand],
});

/** Returns the complement of the query, by De Morgan's laws. */
export function negateQuery(query: TraceCondition): TraceCondition {
  switch (query.kind) {
    case 'some':
      return { kind: 'none', spans: query.spans };
    case 'none':
      return { kind: 'some', spans: query.spans };
    case 'duration': {
      const { ns } = query;
      const negations = { '<': '>=', '<=': '>', '>': '<=', '>=': '<' } as const;
      if (query.operator !== '=') return { kind: 'duration', operator: negations[query.operator], ns };
      return { kind: 'or', operands: (['<', '>'] as const).map((operator) => ({ kind: 'duration', operator, ns })) };
    }
    default:
      return { kind: query.kind === 'and' ? 'or' : 'and', operands: query.operands.map(negateQuery) };
  }
}
