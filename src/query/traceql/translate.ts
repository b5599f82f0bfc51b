/**
 * TraceQL in the words of the search (query.ts), so that it opens only blocks that may hold what is wanted. Must always
 * hold: a span that meets the expression also meets its translation.
 */
import { type AttributeValue, readAttribute } from '../../otlp/read-trace.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { hasBytesAt } from '../filter/string-predicates.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import {
  everySpan,
  type SpanPredicate,
  type SpanCondition,
  type StringTest,
  type TraceCondition,
} from '../language/query.ts';
import { compileCheck, holdsFor, searchable, valueIn } from './evaluate.ts';
import { readStored, type StoredSpan } from './stored-span.ts';
import {
  comparedIn,
  type CompareSign,
  eventOrLinkOf,
  type Expression,
  type Field,
  fieldsIn,
  isOfTrace,
  type Stage,
} from './syntax.ts';

const noSpan: SpanCondition = { kind: 'or', of: [] };

export interface Translation {
  readonly condition: SpanCondition;
  /** Both hold for the same spans. */
  readonly isExact: boolean;
}

const exact = (condition: SpanCondition): Translation => ({ condition, isExact: true });

/** What can be told of a single span. If the rest of its trace decides, the translation is not exact. */
export function translate(expression: Expression): Translation {
  if (expression.kind === 'and' || expression.kind === 'or') {
    const operands = [translate(expression.left), translate(expression.right)];
    const condition: SpanCondition = { kind: expression.kind, of: operands.map((operand) => operand.condition) };
    // One event must meet all that is said about events.
    const isWhole = expression.kind === 'or' || !fieldsIn(expression).some((field) => eventOrLinkOf(field) !== null);
    return { condition, isExact: isWhole && operands.every((operand) => operand.isExact) };
  }
  if (expression.kind === 'constant') return exact(expression.value === true ? everySpan : noSpan);
  // A missing attribute is neither true nor false.
  if (expression.kind === 'not' && expression.of.type === 'bool') {
    const { condition, isExact } = translate(expression.of);
    if (isExact && !fieldsIn(expression).some((field) => eventOrLinkOf(field) !== null))
      return exact({ kind: 'not', of: condition });
  }
  const own = ownWord(expression);
  if (own !== null) return exact(own);
  const of = implied(expression);
  if (fieldsIn(expression).some(isOfTrace)) return { condition: of, isExact: false };
  return exact(checked(of, expression));
}

/** The condition that exactly the same spans meet; null: it takes the whole trace to decide. */
export function exactCondition(expression: Expression): SpanCondition | null {
  const { condition, isExact } = translate(expression);
  if (isExact) return condition;
  return fieldsIn(expression).some(isOfTrace) ? null : checked(condition, expression);
}

/** The spans that meet `of` and the expression. */
function checked(of: SpanCondition, expression: Expression): SpanCondition {
  const check = compileCheck(expression);
  const ofWhole = (scope: Scope, bytes: Uint8Array, fields: SpanFields): boolean =>
    check(readStored({ scope, bytes, start: fields.start, end: fields.end }), null);
  return {
    kind: 'checked',
    of,
    passes: ownAttributeCheck(expression) ?? ofWhole,
    requiredSubstring: linkedId(expression),
  };
}

/** The id that a span has in its bytes if it links to a wanted span or trace; null: the expression is about anything else. */
function linkedId(expression: Expression): Buffer | null {
  const compared = comparedIn(expression);
  if (compared?.sign !== '=' || compared.field.kind !== 'intrinsic') return null;
  const { name } = compared.field;
  const isId =
    (name === 'link:traceID' || name === 'link:spanID') && /^(?:[0-9a-f]{16}){1,2}$/.test(`${compared.value}`);
  return isId ? Buffer.from(`${compared.value}`, 'hex') : null;
}

/** The same condition in the words of the search; null: it has none. */
function ownWord(expression: Expression): SpanCondition | null {
  if (expression.kind === 'exists') return isAlwaysThere(expression.of) ? everySpan : null;
  if (expression.kind === 'match') {
    const { of, pattern, isDenied } = expression;
    const name = nameOf(of);
    if (name === null) return null;
    const tests: readonly StringTest[] =
      pattern.texts === null
        ? [{ kind: 'pattern', pattern: `^(?:${pattern.source})$` }]
        : [...pattern.texts].map((text) => ({ kind: 'equals', text }));
    return deniedIf(isDenied, { kind: 'or', of: tests.map((test) => ({ kind: name, test })) });
  }
  const compared = comparedIn(expression);
  if (compared === null) return null;
  const { field, sign, value } = compared;
  const isEquality = sign === '=' || sign === '!=';
  const name = nameOf(field);
  if (name !== null && isEquality && typeof value === 'string')
    return deniedIf(sign === '!=', { kind: name, test: { kind: 'equals', text: value } });
  if (field.kind !== 'intrinsic') return null;
  const codeIn = (words: readonly string[]): number => words.indexOf(String(value));
  switch (field.name) {
    case 'kind':
      return isEquality ? deniedIf(sign === '!=', { kind: 'span-kind', value: codeIn(spanKinds) }) : null;
    case 'status':
      return isEquality ? deniedIf(sign === '!=', { kind: 'status', value: codeIn(statuses) }) : null;
    case 'duration':
      return typeof value === 'bigint' ? took(sign, value) : null;
    case 'nestedSetParent':
      // -1 stands for "no parent".
      return (sign === '<' && Number(value) === 0) || (sign === '=' && Number(value) === -1) ? { kind: 'root' } : null;
    default:
      return null;
  }
}

/** Whether every span has a value for it. */
function isAlwaysThere(expression: Expression): boolean {
  if (expression.kind === 'intrinsic') return eventOrLinkOf(expression) === null;
  return nameOf(expression) === 'service';
}

function took(sign: CompareSign, ns: bigint): SpanCondition {
  if (ns < 0n) return sign === '>' || sign === '>=' || sign === '!=' ? everySpan : noSpan;
  return sign === '!=' ? deniedIf(true, took('=', ns)) : { kind: 'duration', compare: sign, ns };
}

export const deniedIf = (isDenied: boolean, of: SpanCondition): SpanCondition => (isDenied ? { kind: 'not', of } : of);

function nameOf(expression: Expression): 'service' | 'operation' | null {
  if (expression.kind === 'intrinsic') return expression.name === 'name' ? 'operation' : null;
  if (expression.kind !== 'attribute') return null;
  return expression.level === 'resource' && expression.name === 'service.name' ? 'service' : null;
}

/** What is true of every span that meets the expression. */
function implied(expression: Expression): SpanCondition {
  const compared = comparedIn(expression);
  if (compared !== null && compared.field.kind === 'attribute') {
    const { sign, value, field } = compared;
    const key = field.name;
    // A missing service name is the empty text.
    if (key === 'service.name' && value === '') return everySpan;
    if (sign === '=')
      return {
        kind: 'attribute',
        key,
        test: { kind: 'equals', text: String(value), isString: typeof value === 'string' },
      };
    const number = Number(value);
    if (sign !== '!=' && typeof value !== 'string' && Math.abs(number) < Number.MAX_SAFE_INTEGER)
      return { kind: 'attribute', key, test: { kind: 'compare', compare: sign, value: number } };
  }
  // Only a comparison with nothing holds where an attribute is missing.
  return isMetWithout(expression) ? everySpan : { kind: 'and', of: fieldsIn(expression).flatMap(exists) };
}

function exists(field: Field): SpanCondition[] {
  if (field.kind !== 'attribute' || field.name === 'service.name') return [];
  return [{ kind: 'attribute', key: field.name, test: { kind: 'exists' } }];
}

/** Whether a part of the expression can hold although an attribute is missing. */
function isMetWithout(expression: Expression): boolean {
  switch (expression.kind) {
    case 'missing':
    case 'not':
    case 'or':
      return true;
    case 'attribute':
    case 'intrinsic':
    case 'constant':
      return false;
    case 'exists':
    case 'minus':
    case 'match':
      return isMetWithout(expression.of);
    default:
      return isMetWithout(expression.left) || isMetWithout(expression.right);
  }
}

/** What every trace meets in which the stages find a span. */
export function traceCondition(stage: Stage): TraceCondition {
  switch (stage.kind) {
    case 'filter':
      return { kind: 'some', spans: translate(stage.of).condition };
    case 'both':
    case 'either':
      return {
        kind: stage.kind === 'both' ? 'and' : 'or',
        of: [traceCondition(stage.left), traceCondition(stage.right)],
      };
    case 'related': {
      const { relation, left, right } = stage;
      if (relation.answers === 'unmatched') return traceCondition(right);
      return { kind: 'and', of: [traceCondition(left), traceCondition(right)] };
    }
    case 'pipeline': {
      // Filters only take spans away, so the spans that are left meet all of them.
      const conditions = stage.stages.filter((each) => each.kind === 'filter').map(({ of }) => translate(of).condition);
      const operands = stage.stages.filter((each) => findsSpans.includes(each.kind)).map(traceCondition);
      if (conditions.length > 0 || operands.length === 0)
        operands.push({ kind: 'some', spans: { kind: 'and', of: conditions } });
      const [only] = operands;
      return only !== undefined && operands.length === 1 ? only : { kind: 'and', of: operands };
    }
    default:
      return { kind: 'some', spans: everySpan };
  }
}

/** Beside a filter. */
const findsSpans: readonly Stage['kind'][] = ['both', 'either', 'related', 'pipeline'];

const keyTag = 0x0a;

/**
 * A fast path for the most common condition, on one attribute of the span itself. Decoding the whole span would take ten
 * times as long. Returns null for any other expression.
 */
function ownAttributeCheck(expression: Expression): SpanPredicate | null {
  const [field, ...others] = fieldsIn(expression);
  if (field?.kind !== 'attribute' || field.level !== 'span' || others.length > 0) return null;
  const { name } = field;
  const key = Buffer.from(name);
  const valueOf: (...span: Parameters<SpanPredicate>) => AttributeValue | undefined = (scope, bytes, fields) =>
    attributeIn({ scope, bytes, start: fields.start, end: fields.end }, fields, name, key);
  switch (expression.kind) {
    case 'exists':
    case 'missing': {
      if (expression.of !== field) return null;
      const isWanted = expression.kind === 'exists';
      return (...span) => (searchable(valueOf(...span)) !== undefined) === isWanted;
    }
    case 'compare':
    case 'match': {
      const sides = expression.kind === 'match' ? [expression.of] : [expression.left, expression.right];
      if (!sides.includes(field)) return null;
      return (...span) => holdsFor(expression, searchable(valueOf(...span)));
    }
    default:
      return null;
  }
}

/** The attribute of the span that `fields` has read. If the key occurs twice, the last value counts. */
function attributeIn(
  span: StoredSpan,
  { attributes, spanAttributeCount }: SpanFields,
  name: string,
  key: Uint8Array,
): AttributeValue | undefined {
  const { bytes } = span;
  for (let at = (spanAttributeCount ?? 0) - 1; at >= 0; at -= 1) {
    const start = attributes.start[at] as number;
    const length = bytes[start + 1] as number;
    // The key is not where it usually is.
    if (bytes[start] !== keyTag || length >= 0x80) return valueIn(readStored(span).attributes, name);
    if (length === key.length && hasBytesAt(key, bytes, start + 2))
      return readAttribute(bytes, start, attributes.end[at] as number);
  }
  return spanAttributeCount === null || key.length >= 0x80 ? valueIn(readStored(span).attributes, name) : undefined;
}
