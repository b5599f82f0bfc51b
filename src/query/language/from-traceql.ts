/** A TraceQL query in the words of this search, for people who come from Tempo. */
import { formatQuery } from './format-query.ts';
import type { SpanCondition, TextTest, TraceCondition, ValueTest } from './query.ts';
import { spanKinds, statuses } from './query-words.ts';
import { parseTraceql } from '../traceql/parse.ts';
import { type Compared, comparedIn, type Expression, type Field, type Stage } from '../traceql/syntax.ts';
import { TraceqlError } from '../traceql/tokens.ts';
import { deniedIf } from '../traceql/translate.ts';

/** undefined: the text is no TraceQL. null: it is, but this search has no words for it. */
export function fromTraceql(text: string): string | null | undefined {
  if (!/^\s*[({]/.test(text)) return undefined;
  try {
    const { spans, metric } = parseTraceql(text);
    const traces = metric === null ? tracesOf(spans) : null;
    return traces && formatQuery({ traces, lastMs: null });
  } catch (error) {
    if (error instanceof TraceqlError) return undefined;
    throw error;
  }
}

function tracesOf(stage: Stage): TraceCondition | null {
  switch (stage.kind) {
    case 'filter':
      return groupOf(stage.of);
    case 'both':
    case 'either': {
      const [left, right] = [tracesOf(stage.left), tracesOf(stage.right)];
      return left && right && { kind: stage.kind === 'both' ? 'and' : 'or', of: [left, right] };
    }
    case 'pipeline': {
      // `select` only says what the answer shows.
      const [only, ...others] = stage.stages.filter(({ kind }) => kind !== 'select');
      return only !== undefined && others.length === 0 ? tracesOf(only) : null;
    }
    default:
      return null;
  }
}

/** What is said of the whole trace stands beside what is said of one span. */
function groupOf(filter: Expression): TraceCondition | null {
  const all = partsOf(filter);
  const beside = all.map(traceOf);
  const spans = all.filter((_, at) => beside[at] === null).map(spansOf);
  if (spans.includes(null)) return null;
  const traces = beside.filter((one) => one !== null);
  const [only] = spans;
  if (only && spans.length === 1) traces.unshift({ kind: 'some', spans: only });
  if (spans.length > 1) traces.unshift({ kind: 'some', spans: { kind: 'and', of: spans as SpanCondition[] } });
  return traces.length === 1 ? (traces[0] as TraceCondition) : { kind: 'and', of: traces };
}

const partsOf = (expression: Expression): Expression[] =>
  expression.kind === 'and' ? [...partsOf(expression.left), ...partsOf(expression.right)] : [expression];

function traceOf(expression: Expression): TraceCondition | null {
  const compared = comparedIn(expression);
  if (compared?.field.kind !== 'intrinsic') return null;
  const { field, sign, value } = compared;
  if (field.name === 'traceDuration' && sign !== '!=' && typeof value === 'bigint')
    return { kind: 'duration', compare: sign, ns: value };
  const kind = { rootServiceName: 'service', rootName: 'operation' }[field.name as string] as 'service' | undefined;
  if (kind === undefined || (sign !== '=' && sign !== '!=')) return null;
  const named: SpanCondition = { kind, test: { kind: 'equals', text: String(value) } };
  return { kind: 'some', spans: { kind: 'and', of: [{ kind: 'root' }, deniedIf(sign === '!=', named)] } };
}

function spansOf(expression: Expression): SpanCondition | null {
  switch (expression.kind) {
    case 'constant':
      return { kind: expression.value === true ? 'and' : 'or', of: [] };
    case 'and':
    case 'or': {
      const [left, right] = [spansOf(expression.left), spansOf(expression.right)];
      return left && right && { kind: expression.kind, of: [left, right] };
    }
    case 'not': {
      const of = spansOf(expression.of);
      return of && { kind: 'not', of };
    }
    case 'attribute':
      return testOf(expression, { kind: 'equals', text: 'true', isText: false }, false);
    case 'exists':
    case 'missing':
      return expression.of.kind === 'attribute'
        ? deniedIf(expression.kind === 'missing', attributeOf(expression.of.name, { kind: 'exists' }))
        : null;
    case 'match': {
      const { of, pattern, isDenied } = expression;
      if (of.kind !== 'attribute' && of.kind !== 'intrinsic') return null;
      if (pattern.texts === null)
        return testOf(of, { kind: 'pattern', pattern: wholePattern(pattern.source) }, isDenied);
      const tests = [...pattern.texts].map((text) => testOf(of, equalsText(text), false));
      const [only] = tests;
      if (only === undefined || tests.includes(null)) return null;
      const any: SpanCondition =
        tests.length === 1 ? (only as SpanCondition) : { kind: 'or', of: tests as SpanCondition[] };
      return isDenied && of.kind === 'attribute' && !isServiceName(of)
        ? otherThan(of.name, any)
        : deniedIf(isDenied, any);
    }
    default: {
      const compared = comparedIn(expression);
      return compared && comparisonOf(compared);
    }
  }
}

function comparisonOf({ field, sign, value }: Compared): SpanCondition | null {
  const isEquality = sign === '=' || sign === '!=';
  const isDenied = sign === '!=';
  if (field.kind === 'intrinsic') {
    if (field.name === 'duration' && typeof value === 'bigint' && value >= 0n)
      return isDenied
        ? { kind: 'not', of: { kind: 'duration', compare: '=', ns: value } }
        : { kind: 'duration', compare: sign, ns: value };
    if (field.name === 'nestedSetParent' && ((sign === '<' && value === 0n) || (sign === '=' && value === -1n)))
      return { kind: 'root' };
    if (!isEquality) return null;
    const text = String(value);
    if (field.name === 'kind')
      return deniedIf(isDenied, { kind: 'span-kind', value: spanKinds.indexOf(text as 'server') });
    if (field.name === 'status') return deniedIf(isDenied, { kind: 'status', value: statuses.indexOf(text as 'ok') });
    if (field.name === 'trace:id') return deniedIf(isDenied, { kind: 'trace-id', id: text });
  }
  if (isEquality)
    return testOf(
      field,
      typeof value === 'string' ? equalsText(value) : { kind: 'equals', text: String(value), isText: false },
      isDenied,
    );
  return field.kind === 'attribute' && (typeof value === 'bigint' || typeof value === 'number')
    ? attributeOf(field.name, {
        kind: 'compare',
        compare: sign,
        value: Number.isSafeInteger(Number(value)) ? Number(value) : value,
      })
    : null;
}

const equalsText = (text: string): ValueTest => ({ kind: 'equals', text, isText: true });
const attributeOf = (key: string, test: ValueTest): SpanCondition => ({ kind: 'attribute', key, test });
/** The attribute is there, and its value does not pass. A missing one is neither equal nor different. */
const otherThan = (key: string, passes: SpanCondition): SpanCondition => ({
  kind: 'and',
  of: [attributeOf(key, { kind: 'exists' }), { kind: 'not', of: passes }],
});
const isServiceName = (field: Field): boolean =>
  field.kind === 'attribute' && field.name === 'service.name' && (field.level === 'resource' || field.level === '');

function testOf(field: Field, test: ValueTest, isDenied: boolean): SpanCondition | null {
  const name = isServiceName(field)
    ? 'service'
    : field.kind === 'intrinsic' && field.name === 'name'
      ? 'operation'
      : null;
  if (name !== null && test.kind !== 'exists' && test.kind !== 'compare')
    return deniedIf(isDenied, { kind: name, test: test as TextTest });
  if (field.kind !== 'attribute') return null;
  const passes = attributeOf(field.name, test);
  return isDenied ? otherThan(field.name, passes) : passes;
}

/** A pattern of TraceQL fits whole texts, and one of this search is found anywhere in them. */
function wholePattern(source: string): string {
  if (source.includes('|')) return `^(?:${source})$`;
  const isOpen = /(?<!\\)\.\*$/.test(source);
  const begins = source.startsWith('.*');
  return `${begins ? '' : '^'}${source.slice(begins ? 2 : 0, isOpen && source.length > 2 ? -2 : undefined)}${isOpen ? '' : '$'}`;
}
