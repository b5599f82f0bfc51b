/**
 * What an answer says of the spans that a query found. A span carries each attribute that the query names, if a comparison
 * with it holds for the span, or if it stands anywhere else in the query.
 */
import { hasAttribute, holdsWith, viewsFor, valueOf, type Subject } from './evaluate.ts';
import type { SpanSet, Note } from './run.ts';
import type { SpanPlace } from './span-tree.ts';
import { readStored } from './stored-span.ts';
import { type Expression, type Field, fieldsIn, type Stage, type Value } from './syntax.ts';

export interface AnsweredSpan {
  /** 16 hex digits. */
  readonly spanId: string;
  /** null: the query does not name it. */
  readonly name: string | null;
  readonly startNs: bigint;
  readonly durationNs: bigint;
  readonly attributes: readonly Note[];
}

export interface AnsweredSet {
  /** The earliest spans. */
  readonly spans: readonly AnsweredSpan[];
  /** All spans of the set. */
  readonly matched: number;
  readonly notes: readonly Note[];
}

interface Named {
  readonly field: Field;
  /** The comparison that it stands in; null: none. */
  readonly comparison: Expression | null;
}

/** The answer has these in fields of their own. */
const known = ['duration', 'traceDuration', 'rootName', 'rootServiceName', 'trace:id', 'span:id'];
const spansPerStep = 64;

/** A job that can pause. `spansMax`: spans of each set in the answer. */
export function answerFor(
  stage: Stage,
  spansMax: number,
): (sets: readonly SpanSet[]) => Generator<void, AnsweredSet[], void> {
  const named = namedIn(stage).filter(({ field }) => field.kind === 'attribute' || !known.includes(field.name));
  const carried = named.map(({ field, comparison }) => ({
    field,
    comparison,
    name: field.name,
    views: viewsFor(comparison === null ? [field] : fieldsIn(comparison)),
  }));
  const answer = (place: SpanPlace): AnsweredSpan => {
    const span = readStored(place.found);
    const subject: Subject = { span, place, event: null, link: null };
    const attributes = new Map<string, Note>();
    for (const { field, comparison, name, views } of carried)
      for (const view of views(subject)) {
        const value = valueOf(field, view);
        if (value === undefined || (comparison !== null && valueOf(comparison, view) !== true)) continue;
        const key = `${levelOf(field, view)} ${name}`;
        if (attributes.has(key)) continue;
        attributes.set(key, {
          name,
          value: comparison === null ? value : matching(value, comparison),
          type: field.type,
        });
      }
    const hasName = attributes.delete(' name');
    return {
      spanId: span.spanId,
      name: hasName ? span.name : null,
      startNs: place.startNs,
      durationNs: place.endNs - place.startNs,
      attributes: [...attributes.values()],
    };
  };
  return function* (sets) {
    const answered: AnsweredSet[] = [];
    for (const { spans, notes } of sets) {
      const first = yield* earliest(spans, spansMax);
      answered.push({ spans: first.map(answer), matched: spans.length, notes });
      yield;
    }
    return answered;
  };
}

/** Where the value stands. */
function levelOf(field: Field, { span }: Subject): string {
  if (field.kind !== 'attribute') return '';
  return field.level === '' && hasAttribute(span, field.name) ? 'span' : field.level || 'resource';
}

/** Of a list, the first element for which the comparison holds. */
function matching(value: Value, comparison: Expression): Value {
  return typeof value === 'object' ? value.find((one) => holdsWith(comparison, one)) : value;
}

function* earliest(spans: readonly SpanPlace[], count: number): Generator<void, SpanPlace[], void> {
  const first: SpanPlace[] = [];
  for (const [at, span] of spans.entries()) {
    if (at % spansPerStep === 0) yield;
    const last = first.at(-1);
    if (first.length >= count && last !== undefined && last.startNs <= span.startNs) continue;
    const place = first.findIndex(({ startNs }) => startNs > span.startNs);
    first.splice(place < 0 ? first.length : place, 0, span);
    if (first.length > count) first.pop();
  }
  return first;
}

function namedIn(stage: Stage): Named[] {
  switch (stage.kind) {
    case 'filter':
    case 'by':
      return namedInExpression(stage.of);
    case 'aggregate':
      return stage.of === null ? [] : namedInExpression(stage.of);
    case 'select':
      return stage.fields.map((field) => ({ field, comparison: null }));
    case 'pipeline':
      return stage.stages.flatMap(namedIn);
    case 'coalesce':
      return [];
    default:
      return [...namedIn(stage.left), ...namedIn(stage.right)];
  }
}

const isField = ({ kind }: Expression): boolean => kind === 'attribute' || kind === 'intrinsic';

function namedInExpression(expression: Expression): Named[] {
  const compares =
    (expression.kind === 'match' && isField(expression.of)) ||
    (expression.kind === 'compare' &&
      ((isField(expression.left) && expression.right.kind === 'constant') ||
        (isField(expression.right) && expression.left.kind === 'constant')));
  if (compares) return fieldsIn(expression).map((field) => ({ field, comparison: expression }));
  if (expression.kind === 'and' || expression.kind === 'or')
    return [...namedInExpression(expression.left), ...namedInExpression(expression.right)];
  if (expression.kind === 'not') return namedInExpression(expression.of);
  return fieldsIn(expression).map((field) => ({ field, comparison: null }));
}
