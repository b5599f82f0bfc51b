/**
 * Builds the queries of a change. They use `version:`, `to:` and duration bucket boundaries wherever possible, because
 * rollups can count those conditions without a scan.
 */
import type { DetectedChange } from '../../common/api-types.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { spanKind, statusCode } from '../../otlp/constants.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import { listConjuncts, type SpanCondition, type TraceCondition } from '../../query/language/query.ts';
import type { CallChange } from './change-detection.ts';
import type { CallAttribute } from './watched-span.ts';

export const versionKey = 'service.version';

/** The same definition of a request as in the list of services. */
const requestCondition: SpanCondition = {
  kind: 'or',
  operands: [
    { kind: 'span-kind', value: spanKind.server },
    { kind: 'span-kind', value: spanKind.consumer },
    { kind: 'root' },
  ],
};

const matchText = (kind: 'tenant' | 'service' | 'operation' | 'version' | 'to', text: string): SpanCondition => ({
  kind,
  test: { kind: 'equals', text },
});

const matchAll = (...operands: readonly SpanCondition[]): TraceCondition => ({
  kind: 'some',
  spans: { kind: 'and', operands },
});

/** Whether calls with this attribute can only be counted by reading their spans. */
export const requiresScan = (attribute: CallAttribute | null): boolean =>
  attribute !== null && !(attribute.source === 'resource' && attribute.key === versionKey);

/** Returns a query for the requests to a service. It has the same tenant condition as `callsQuery`, if any. */
export function buildRequestsQuery(service: string, callsQuery: TraceCondition): TraceCondition {
  const tenantConditions = listConjuncts(getPrimarySpanCondition(callsQuery)).filter(({ kind }) => kind === 'tenant');
  return matchAll(...tenantConditions, matchText('service', service), requestCondition);
}

/**
 * Returns a query for the calls that a change describes, regardless of their outcome. A client that reads several
 * tenants needs `includesTenant`, or the query would also match the calls of the others.
 */
export function buildCallsQuery(
  { operation, attribute }: Pick<CallChange, 'operation' | 'attribute'>,
  includesTenant = false,
): TraceCondition {
  const { tenant = defaultTenant, name, kind, peer, isRequest } = operation;
  const serviceConditions = [
    ...(includesTenant ? [matchText('tenant', tenant)] : []),
    matchText('service', operation.service),
  ];
  const callConditions: readonly SpanCondition[] =
    name === null
      ? [...serviceConditions, requestCondition]
      : [
          ...serviceConditions,
          matchText('operation', name),
          { kind: 'span-kind', value: kind },
          ...(peer === null ? [] : [matchText('to', peer.value)]),
        ];
  if (attribute === null) return matchAll(...callConditions);
  const { key, value, source } = attribute;
  const attributeCondition: SpanCondition = requiresScan(attribute)
    ? { kind: 'attribute', key, test: { kind: 'equals', text: value, isString: false } }
    : matchText('version', value);
  // An outgoing call inherits the attributes of its request, which is a different span of the trace.
  return source === 'resource' || isRequest
    ? matchAll(...callConditions, attributeCondition)
    : { kind: 'and', operands: [matchAll(...callConditions), matchAll(...serviceConditions, attributeCondition)] };
}

/** Widens a result of `buildCallsQuery` to all values of its attribute. */
export function removeAttribute(
  query: TraceCondition,
  { key }: NonNullable<DetectedChange['attribute']>,
): TraceCondition {
  const isAttribute = (operand: SpanCondition): boolean =>
    operand.kind === 'version' || (operand.kind === 'attribute' && operand.key === key);
  return matchAll(...listConjuncts(getPrimarySpanCondition(query)).filter((operand) => !isAttribute(operand)));
}

/** Like `narrowQuery`, but keeps the conjunction flat, so that the formatted query needs no parentheses. */
function narrowCalls(query: TraceCondition, condition: SpanCondition): TraceCondition {
  const calls = matchAll(...listConjuncts(getPrimarySpanCondition(query)), condition);
  return query.kind === 'and' ? { kind: 'and', operands: query.operands.with(0, calls) } : calls;
}

export const selectFailedCalls = (query: TraceCondition): TraceCondition =>
  narrowCalls(query, { kind: 'status', value: statusCode.error });

export const selectSlowCalls = (query: TraceCondition, thresholdNs: number): TraceCondition =>
  narrowCalls(query, { kind: 'duration', operator: '>', ns: BigInt(thresholdNs) });
