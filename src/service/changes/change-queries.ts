/** The queries that find the calls of a change. */
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import type { CallChange } from './call-changes.ts';
import type { Operation } from './call-table.ts';

export interface ChangeQueries {
  /** Those that failed, those that were slow, or all calls: the ones that a line is about. */
  readonly such: TraceCondition;
  /** All of these calls, or the requests that made them. */
  readonly all: TraceCondition;
}

const kinds = { server: 2, consumer: 5 } as const;
const failed: SpanCondition = { kind: 'status', value: 2 };
/** As the list of services counts calls. */
const isAsked: SpanCondition = {
  kind: 'or',
  of: [{ kind: 'span-kind', value: kinds.server }, { kind: 'span-kind', value: kinds.consumer }, { kind: 'root' }],
};

export function queriesFor({ kind, operation, attribute }: CallChange): ChangeQueries {
  const { service } = operation;
  const ofService: SpanCondition = { kind: 'service', test: { kind: 'equals', text: service } };
  const has: SpanCondition[] = attribute === null ? [] : [attributeIs(attribute)];
  // A call has the attributes of its request: another span of the trace.
  const isOnRequest = attribute !== null && !attribute.isOfPlace && !operation.isRequest;
  const calls = [ofService, ...(operation.name === null ? [isAsked] : callsOf(operation)), ...(isOnRequest ? [] : has)];
  const query = (...more: readonly SpanCondition[]): TraceCondition => {
    const spans: TraceCondition = { kind: 'some', spans: { kind: 'and', of: [...calls, ...more] } };
    if (!isOnRequest) return spans;
    return { kind: 'and', of: [spans, { kind: 'some', spans: { kind: 'and', of: [ofService, ...has] } }] };
  };
  switch (kind) {
    case 'failed':
      return { such: query(failed), all: query() };
    case 'slow':
      return { such: query({ kind: 'duration', compare: '>', ns: limitNs(operation.usual.limitMs) }), all: query() };
    default:
      return { such: query(), all: { kind: 'some', spans: { kind: 'and', of: [ofService, isAsked] } } };
  }
}

function callsOf({ name, kind, to }: Operation): SpanCondition[] {
  return [
    { kind: 'operation', test: { kind: 'equals', text: name ?? '' } },
    { kind: 'span-kind', value: kind },
    ...(to === null ? [] : [attributeIs(to)]),
  ];
}

const attributeIs = ({ key, value }: { readonly key: string; readonly value: string }): SpanCondition => ({
  kind: 'attribute',
  key,
  test: { kind: 'equals', text: value, isText: false },
});

/** Two digits are easier to read, and as good. */
const limitNs = (ms: number): bigint => BigInt(Number((Math.min(ms, longestMs) * 1e6).toPrecision(2)));
const longestMs = 1e9;
