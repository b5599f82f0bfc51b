/**
 * The spans that a query is about: those that meet its first group, as `{service:cart error}` in
 * `{service:cart error} {user.id=4711}`. Charts count them, and a part of a chart is chosen by how long they took.
 */
import { everySpan, type SpanCondition, type TraceCondition } from './query.ts';

/** If the query only says what a trace must not have, or how long it takes, every span counts. */
export const countedSpans = (query: TraceCondition): SpanCondition => spansOf(query) ?? everySpan;

function spansOf(query: TraceCondition): SpanCondition | null {
  switch (query.kind) {
    case 'some':
      return query.spans;
    case 'and':
      return query.of.map(spansOf).find((spans) => spans !== null) ?? null;
    case 'or': {
      const choices = query.of.map(spansOf).filter((spans) => spans !== null);
      return choices.length < query.of.length ? null : { kind: 'or', of: choices };
    }
    default:
      return null;
  }
}

/** Whether each trace with such a span meets the query. */
export const isOnlyAboutSpans = (query: TraceCondition): boolean =>
  query.kind === 'some' || (query.kind === 'or' && query.of.every(isOnlyAboutSpans));

/** A query for calls that failed, or took so long, in two parts. */
export interface Outcome {
  /** How the calls ended. */
  readonly ended: SpanCondition;
  /** Finds these calls, however they ended. */
  readonly calls: TraceCondition;
}

/** null: the query says nothing about how its calls ended, or nothing else. */
export function outcomeIn(query: TraceCondition): Outcome | null {
  if (query.kind === 'and') {
    const first = query.of.findIndex((one) => spansOf(one) !== null);
    const found = query.of[first] === undefined ? null : outcomeIn(query.of[first]);
    return found && { ...found, calls: { kind: 'and', of: query.of.with(first, found.calls) } };
  }
  if (query.kind !== 'some') return null;
  const [ended, calls] = [true, false].map((isEnd) => partsOf(query.spans).filter((one) => isEnd === isOutcome(one)));
  if (ended === undefined || calls === undefined || ended.length === 0 || calls.length === 0) return null;
  return { ended: { kind: 'and', of: ended }, calls: { kind: 'some', spans: { kind: 'and', of: calls } } };
}

const partsOf = (spans: SpanCondition): readonly SpanCondition[] =>
  spans.kind === 'and' ? spans.of.flatMap(partsOf) : [spans];

const isOutcome = ({ kind }: SpanCondition): boolean => kind === 'status' || kind === 'duration';

/** How long a span took, in ns: more than `overNs`, and at most `upToNs`. */
export interface DurationRange {
  readonly overNs: bigint | null;
  readonly upToNs: bigint | null;
}

/** null: spans of all durations are meant. */
export function tookSo({ overNs, upToNs }: DurationRange): SpanCondition | null {
  const took: SpanCondition[] = [];
  if (overNs !== null) took.push({ kind: 'duration', compare: '>', ns: overNs });
  if (upToNs !== null) took.push({ kind: 'duration', compare: '<=', ns: upToNs });
  return took.length === 0 ? null : { kind: 'and', of: took };
}

/** The same query about fewer spans: only those that also meet `condition`. */
export function narrowed(query: TraceCondition, condition: SpanCondition): TraceCondition {
  if (spansOf(query) === null) return withOperand(query, { kind: 'some', spans: condition });
  const narrow = (traces: TraceCondition): TraceCondition => {
    if (traces.kind === 'some') return { kind: 'some', spans: { kind: 'and', of: [traces.spans, condition] } };
    if (traces.kind === 'or') return { kind: 'or', of: traces.of.map(narrow) };
    if (traces.kind !== 'and') return traces;
    const first = traces.of.findIndex((one) => spansOf(one) !== null);
    return { kind: 'and', of: traces.of.map((one, at) => (at === first ? narrow(one) : one)) };
  };
  return narrow(query);
}

/** The same query, with one more condition on the trace. */
export const withOperand = (query: TraceCondition, operand: TraceCondition): TraceCondition => ({
  kind: 'and',
  of: [...(query.kind === 'and' ? query.of : [query]), operand],
});

/** Meets exactly the traces that do not meet the query. */
export function opposite(query: TraceCondition): TraceCondition {
  switch (query.kind) {
    case 'some':
      return { kind: 'none', spans: query.spans };
    case 'none':
      return { kind: 'some', spans: query.spans };
    case 'duration': {
      const { ns } = query;
      const others = { '<': '>=', '<=': '>', '>': '<=', '>=': '<' } as const;
      if (query.compare !== '=') return { kind: 'duration', compare: others[query.compare], ns };
      return { kind: 'or', of: (['<', '>'] as const).map((compare) => ({ kind: 'duration', compare, ns })) };
    }
    default:
      return { kind: query.kind === 'and' ? 'or' : 'and', of: query.of.map(opposite) };
  }
}
