/** Evaluates TraceQL expressions on a decoded span. */
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Attributes, AttributeValue, DecodedEvent, DecodedLink, DecodedSpan } from '../../otlp/read-trace.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { applyArithmetic, compareScalars } from './arithmetic.ts';
import { decodeStoredSpan, type EncodedSpan } from './span-decoder.ts';
import type { TreeSpan } from './span-tree.ts';
import {
  type AttributeField,
  type CompareOperator,
  type Expression,
  type TraceqlField,
  listFields,
  type IntrinsicName,
  getEventOrLinkLevel,
  type Scalar,
  type TraceqlValue,
} from './ast.ts';
import { matchesAnchoredPattern } from './anchored-pattern.ts';
import { findDecodedBodyEntries } from '../../otlp/logs/body-entries.ts';
import { bodyKey, severityKey } from '../../otlp/logs/stored-record.ts';

export interface EvalContext {
  readonly span: DecodedSpan;
  /** Null if the rest of the trace is not available. */
  readonly treeSpan: TreeSpan | null;
  readonly event: DecodedEvent | null;
  readonly link: DecodedLink | null;
}

/** Decodes a span into a context in which no event or link is selected. */
export function createContext(span: EncodedSpan, treeSpan: TreeSpan | null = null): EvalContext {
  return { span: decodeStoredSpan(span), treeSpan, event: null, link: null };
}

/**
 * Compiles a condition into a predicate on spans. All of its tests on events must hold for the same event, and likewise
 * for links.
 */
export function compileExpressionPredicate(
  condition: Expression,
): (span: DecodedSpan, treeSpan: TreeSpan | null) => boolean {
  const expand = createContextExpander(listFields(condition));
  return (span, treeSpan) => {
    for (const context of expand({ span, treeSpan, event: null, link: null }))
      if (evaluateExpression(condition, context) === true) return true;
    return false;
  };
}

/** Returns a function that yields one context per event, link or pair of both, if `fields` refer to them. */
export function createContextExpander(
  fields: readonly TraceqlField[],
): (context: EvalContext) => Iterable<EvalContext> {
  const levels = new Set(fields.map(getEventOrLinkLevel));
  return (context) => {
    const { events, links } = context.span;
    const readsLinks = levels.has('link') && links.length > 0;
    if (levels.has('event') && events.length > 0)
      return readsLinks ? pairEventsWithLinks(context) : events.map((event) => ({ ...context, event }));
    return readsLinks ? links.map((link) => ({ ...context, link })) : [context];
  };
}

/** Throws after `eventLinkPairsMax` pairs, because a span is evaluated without yielding to the event loop. */
function* pairEventsWithLinks({ span, treeSpan }: EvalContext): Generator<EvalContext, void, void> {
  const { events, links } = span;
  let pairCount = 0;
  for (const event of events)
    for (const link of links) {
      pairCount += 1;
      if (pairCount > limits.eventLinkPairsMax)
        throw badRequest(
          `a span has ${events.length} events and ${links.length} links, too many to test in pairs: use separate filters, such as { event.a = 1 } | { link.b = 2 }`,
        );
      yield { span, treeSpan, event, link };
    }
}

/** Returns a function that evaluates the expression on the first event or link for which it has a value. */
export function compileValueReader(expression: Expression): (context: EvalContext) => TraceqlValue {
  const expand = createContextExpander(listFields(expression));
  return (context) => {
    for (const expanded of expand(context)) {
      const value = evaluateExpression(expression, expanded);
      if (value !== undefined) return value;
    }
    return undefined;
  };
}

export function evaluateExpression(expression: Expression, context: EvalContext): TraceqlValue {
  switch (expression.kind) {
    case 'constant':
      return expression.value;
    case 'attribute':
      return toTraceqlValue(lookUpAttribute(expression, context));
    case 'intrinsic':
      return intrinsicReaders[expression.name](context);
    case 'exists':
      return evaluateExpression(expression.operand, context) !== undefined;
    case 'missing':
      return (
        listFields(expression).every((field) => hasEventOrLink(field, context)) &&
        evaluateExpression(expression.operand, context) === undefined
      );
    case 'not':
      return evaluateExpression(expression.operand, context) === false;
    case 'minus': {
      const value = evaluateExpression(expression.operand, context);
      return typeof value === 'bigint' || typeof value === 'number' ? -value : undefined;
    }
    case 'and':
      return (
        evaluateExpression(expression.left, context) === true && evaluateExpression(expression.right, context) === true
      );
    case 'or':
      return (
        evaluateExpression(expression.left, context) === true || evaluateExpression(expression.right, context) === true
      );
    case 'match':
      return testValue(expression, evaluateOperand(expression.operand, context));
    case 'compare': {
      const left = toElements(evaluateOperand(expression.left, context));
      const right = toElements(evaluateOperand(expression.right, context));
      const holds = (operator: CompareOperator): boolean =>
        left.some((a) => right.some((b) => compareScalars(a, operator, b)));
      return holds(expression.operator) && (expression.operator !== '!=' || !holds('='));
    }
    default: {
      const left = evaluateExpression(expression.left, context);
      const right = evaluateExpression(expression.right, context);
      return isScalar(left) && isScalar(right) ? applyArithmetic(left, expression.operator, right) : undefined;
    }
  }
}

/** A test holds for an event attribute as it would for an array of all its values. */
function evaluateOperand(operand: Expression, context: EvalContext): TraceqlValue {
  if (operand.kind !== 'attribute' || operand.level !== 'event' || context.event === null)
    return evaluateExpression(operand, context);
  const values = listEventValues(context.event, operand.name).map(toTraceqlValue);
  return values.length > 1 ? values.flatMap(toElements) : values[0];
}

/** A log record can have several values for a name: body entries, and names of its severity. The last is the main one. */
function listEventValues({ attributes }: DecodedEvent, name: string): AttributeValue[] {
  const values = attributes.filter(([key]) => key === name).map(([, value]) => value);
  const body = findAttributeValue(attributes, bodyKey);
  const entries = typeof body === 'object' ? findDecodedBodyEntries(body, name) : [];
  return [...entries, ...(name === severityKey ? values : values.slice(-1))];
}

/** `event.x = nil` requires an event that lacks `x`, so it is false for a span without events. Likewise for links. */
function hasEventOrLink(field: TraceqlField, context: EvalContext): boolean {
  const level = getEventOrLinkLevel(field);
  return level === null || context[level] !== null;
}

/** Evaluates a comparison between a field and a constant, with `value` as the value of the field. */
export function testScalar(comparison: Expression, value: Scalar): boolean {
  if (comparison.kind === 'match')
    return typeof value === 'string' && matchesAnchoredPattern(comparison.pattern, value) !== comparison.isNegated;
  if (comparison.kind !== 'compare') return false;
  const { left, operator, right } = comparison;
  if (right.kind === 'constant') return compareScalars(value, operator, right.value);
  return left.kind === 'constant' && compareScalars(left.value, operator, value);
}

/** Like `testScalar`, but also for arrays. One passing element is enough, but `!=` and `!~` must hold for all. */
export function testValue(comparison: Expression, value: TraceqlValue): boolean {
  const elements = toElements(value);
  const hasPassingElement = elements.some((element) => testScalar(comparison, element));
  if (!hasPassingElement || elements.length === 1) return hasPassingElement;
  if (comparison.kind === 'match' && comparison.isNegated)
    return !elements.some((element) => testScalar({ ...comparison, isNegated: false }, element));
  if (comparison.kind === 'compare' && comparison.operator === '!=')
    return !elements.some((element) => testScalar({ ...comparison, operator: '=' }, element));
  return true;
}

const isScalar = (value: TraceqlValue): value is Scalar => value !== undefined && typeof value !== 'object';

/** A scalar has one element, and a missing value has none. */
export const toElements = (value: TraceqlValue): readonly Scalar[] =>
  value === undefined ? [] : typeof value === 'object' ? value : [value];

function lookUpAttribute(
  { level, name }: AttributeField,
  { span, event, link }: EvalContext,
): AttributeValue | undefined {
  switch (level) {
    case 'span':
      return findAttributeValue(span.attributes, name);
    case 'resource':
      return name === 'service.name' ? span.resource.serviceName : findAttributeValue(span.resource.attributes, name);
    case 'instrumentation':
      return findAttributeValue(span.scope.attributes, name);
    case 'event':
      return event === null ? undefined : listEventValues(event, name).at(-1);
    case 'link':
      return link === null ? undefined : findAttributeValue(link.attributes, name);
    default:
      return findAttributeValue((containsAttribute(span, name) ? span : span.resource).attributes, name);
  }
}

export const containsAttribute = ({ attributes }: Pick<DecodedSpan, 'attributes'>, name: string): boolean =>
  attributes.some(([key]) => key === name);

/** If a key occurs twice, the last value wins. */
export const findAttributeValue = (attributes: Attributes, name: string): AttributeValue | undefined =>
  attributes.findLast(([key]) => key === name)?.[1];

/** Maps, bytes and empty values cannot be queried, and count as missing. */
export function toTraceqlValue(value: AttributeValue | undefined): TraceqlValue {
  if (value === undefined || value === null) return undefined;
  if (typeof value !== 'object') return value;
  return Array.isArray(value)
    ? value.filter((element): element is Scalar => element !== null && typeof element !== 'object')
    : undefined;
}

const createTreeFieldReader =
  (name: 'left' | 'right' | 'parent' | 'childCount') =>
  ({ treeSpan }: EvalContext): TraceqlValue =>
    treeSpan === null ? undefined : BigInt(treeSpan[name]);

const intrinsicReaders: Readonly<Record<IntrinsicName, (context: EvalContext) => TraceqlValue>> = {
  duration: ({ span }) => computeDuration(span),
  name: ({ span }) => span.name,
  status: ({ span }) => statuses[span.status.code] ?? 'unset',
  statusMessage: ({ span }) => span.status.message,
  kind: ({ span }) => spanKinds[span.kind] ?? 'unspecified',
  rootName: ({ treeSpan }) => treeSpan?.trace.rootName,
  rootServiceName: ({ treeSpan }) => treeSpan?.trace.rootService,
  traceDuration: ({ treeSpan }) => treeSpan?.trace.durationNs,
  nestedSetLeft: createTreeFieldReader('left'),
  nestedSetRight: createTreeFieldReader('right'),
  nestedSetParent: createTreeFieldReader('parent'),
  'trace:id': ({ span }) => span.traceId,
  'span:id': ({ span }) => span.spanId,
  'span:parentID': ({ span }) => span.parentSpanId,
  'span:childCount': createTreeFieldReader('childCount'),
  'event:name': ({ event }) => event?.name,
  'event:timeSinceStart': ({ span, event }) => event?.timeUnixNano && event.timeUnixNano - span.startTimeUnixNano,
  'link:traceID': ({ link }) => link?.traceId,
  'link:spanID': ({ link }) => link?.spanId,
  'instrumentation:name': ({ span }) => span.scope.name,
  'instrumentation:version': ({ span }) => span.scope.version,
};

/** A span that ends before it starts has a duration of zero. */
function computeDuration({ startTimeUnixNano, endTimeUnixNano }: DecodedSpan): bigint {
  return endTimeUnixNano > startTimeUnixNano ? endTimeUnixNano - startTimeUnixNano : 0n;
}
