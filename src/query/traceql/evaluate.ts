/** What an expression comes to for one span. */
import type { Attributes, AttributeValue, DecodedEvent, DecodedLink, DecodedSpan } from '../../otlp/read-trace.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { calculate, compares } from './arithmetic.ts';
import type { SpanPlace } from './span-tree.ts';
import {
  type CompareSign,
  type Expression,
  type Field,
  fieldsIn,
  type IntrinsicName,
  eventOrLinkOf,
  type Scalar,
  type Value,
} from './syntax.ts';
import { fits } from './text-pattern.ts';

export interface Subject {
  readonly span: DecodedSpan;
  /** null: the rest of the trace is not known. */
  readonly place: SpanPlace | null;
  readonly event: DecodedEvent | null;
  readonly link: DecodedLink | null;
}

/**
 * Whether a span meets a condition. All that a condition says about events must hold for one event of the span, and the same
 * is true of links.
 */
export function compileCheck(condition: Expression): (span: DecodedSpan, place: SpanPlace | null) => boolean {
  const views = viewsFor(fieldsIn(condition));
  return (span, place) =>
    views({ span, place, event: null, link: null }).some((one) => valueOf(condition, one) === true);
}

/** The span as each pair of its events and links shows it, as far as the fields ask for them. */
export function viewsFor(fields: readonly Field[]): (subject: Subject) => readonly Subject[] {
  const levels = new Set(fields.map(eventOrLinkOf));
  return (subject) => {
    const { events, links } = subject.span;
    let views = [subject];
    if (levels.has('event') && events.length > 0) views = events.map((event) => ({ ...subject, event }));
    if (levels.has('link') && links.length > 0) views = views.flatMap((one) => links.map((link) => ({ ...one, link })));
    return views;
  };
}

export function valueOf(expression: Expression, subject: Subject): Value {
  switch (expression.kind) {
    case 'constant':
      return expression.value;
    case 'attribute':
      return searchable(attributeOf(expression, subject));
    case 'intrinsic':
      return intrinsicOf[expression.name](subject);
    case 'exists':
      return valueOf(expression.of, subject) !== undefined;
    case 'missing':
      return (
        fieldsIn(expression).every((field) => hasEventOrLink(field, subject)) &&
        valueOf(expression.of, subject) === undefined
      );
    case 'not':
      return valueOf(expression.of, subject) === false;
    case 'minus': {
      const value = valueOf(expression.of, subject);
      return typeof value === 'bigint' || typeof value === 'number' ? -value : undefined;
    }
    case 'and':
      return valueOf(expression.left, subject) === true && valueOf(expression.right, subject) === true;
    case 'or':
      return valueOf(expression.left, subject) === true || valueOf(expression.right, subject) === true;
    case 'match':
      return holdsFor(expression, valueOf(expression.of, subject));
    case 'compare': {
      const left = elementsOf(valueOf(expression.left, subject));
      const right = elementsOf(valueOf(expression.right, subject));
      const holds = (sign: CompareSign): boolean =>
        left.some((one) => right.some((other) => compares(one, sign, other)));
      return holds(expression.sign) && (expression.sign !== '!=' || !holds('='));
    }
    default: {
      const [left, right] = [valueOf(expression.left, subject), valueOf(expression.right, subject)];
      return isScalar(left) && isScalar(right) ? calculate(left, expression.sign, right) : undefined;
    }
  }
}

/** Without events, a span has none that lacks an attribute. */
function hasEventOrLink(field: Field, subject: Subject): boolean {
  const level = eventOrLinkOf(field);
  return level === null || subject[level] !== null;
}

/** Whether a comparison of a field with a constant holds if this is the value of the field. */
export function holdsWith(comparison: Expression, value: Scalar): boolean {
  if (comparison.kind === 'match')
    return typeof value === 'string' && fits(comparison.pattern, value) !== comparison.isDenied;
  if (comparison.kind !== 'compare') return false;
  const { left, sign, right } = comparison;
  if (right.kind === 'constant') return compares(value, sign, right.value);
  return left.kind === 'constant' && compares(left.value, sign, value);
}

/** The same for a list. One element is enough, but `!=` and `!~` deny all of them. */
export function holdsFor(comparison: Expression, value: Value): boolean {
  const elements = elementsOf(value);
  const holds = elements.some((one) => holdsWith(comparison, one));
  if (!holds || elements.length === 1) return holds;
  if (comparison.kind === 'match' && comparison.isDenied)
    return !elements.some((one) => holdsWith({ ...comparison, isDenied: false }, one));
  if (comparison.kind === 'compare' && comparison.sign === '!=')
    return !elements.some((one) => holdsWith({ ...comparison, sign: '=' }, one));
  return true;
}

const isScalar = (value: Value): value is Scalar => value !== undefined && typeof value !== 'object';

/** A list stands for each of its elements. */
export const elementsOf = (value: Value): readonly Scalar[] =>
  value === undefined ? [] : typeof value === 'object' ? value : [value];

function attributeOf(
  { level, name }: Extract<Field, { kind: 'attribute' }>,
  { span, event, link }: Subject,
): AttributeValue | undefined {
  switch (level) {
    case 'span':
      return valueIn(span.attributes, name);
    case 'resource':
      return name === 'service.name' ? span.resource.serviceName : valueIn(span.resource.attributes, name);
    case 'instrumentation':
      return valueIn(span.scope.attributes, name);
    case 'event':
      return event === null ? undefined : valueIn(event.attributes, name);
    case 'link':
      return link === null ? undefined : valueIn(link.attributes, name);
    default:
      return valueIn((hasAttribute(span, name) ? span : span.resource).attributes, name);
  }
}

export const hasAttribute = ({ attributes }: Pick<DecodedSpan, 'attributes'>, name: string): boolean =>
  attributes.some(([key]) => key === name);

/** If a key occurs twice, the last value counts. */
export const valueIn = (attributes: Attributes, name: string): AttributeValue | undefined =>
  attributes.findLast(([key]) => key === name)?.[1];

/** Maps, bytes and empty values cannot be searched. */
export function searchable(value: AttributeValue | undefined): Value {
  if (value === undefined || value === null) return undefined;
  if (typeof value !== 'object') return value;
  return Array.isArray(value)
    ? value.filter((one): one is Scalar => one !== null && typeof one !== 'object')
    : undefined;
}

const ofPlace =
  (name: 'left' | 'right' | 'parent' | 'children') =>
  ({ place }: Subject): Value =>
    place === null ? undefined : BigInt(place[name]);

const intrinsicOf: Readonly<Record<IntrinsicName, (subject: Subject) => Value>> = {
  duration: ({ span }) => durationOf(span),
  name: ({ span }) => span.name,
  status: ({ span }) => statuses[span.status.code] ?? 'unset',
  statusMessage: ({ span }) => span.status.message,
  kind: ({ span }) => spanKinds[span.kind] ?? 'unspecified',
  rootName: ({ place }) => place?.trace.rootName,
  rootServiceName: ({ place }) => place?.trace.rootService,
  traceDuration: ({ place }) => place?.trace.durationNs,
  nestedSetLeft: ofPlace('left'),
  nestedSetRight: ofPlace('right'),
  nestedSetParent: ofPlace('parent'),
  'trace:id': ({ span }) => span.traceId,
  'span:id': ({ span }) => span.spanId,
  'span:parentID': ({ span }) => span.parentSpanId,
  'span:childCount': ofPlace('children'),
  'event:name': ({ event }) => event?.name,
  'event:timeSinceStart': ({ span, event }) => event?.timeUnixNano && event.timeUnixNano - span.startTimeUnixNano,
  'link:traceID': ({ link }) => link?.traceId,
  'link:spanID': ({ link }) => link?.spanId,
  'instrumentation:name': ({ span }) => span.scope.name,
  'instrumentation:version': ({ span }) => span.scope.version,
};

/** A span that ends before it starts has no duration. */
function durationOf({ startTimeUnixNano, endTimeUnixNano }: DecodedSpan): bigint {
  return endTimeUnixNano > startTimeUnixNano ? endTimeUnixNano - startTimeUnixNano : 0n;
}
