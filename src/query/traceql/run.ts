/** Runs the stages of a TraceQL query over the spans of one trace. */
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { calculate, compares } from './arithmetic.ts';
import { compileCheck, valueOf } from './evaluate.ts';
import { related } from './relations.ts';
import type { SpanPlace } from './span-tree.ts';
import { readStored } from './stored-span.ts';
import type { Expression, Scalar, Stage, Value, ValueType } from './syntax.ts';
import { translate } from './translate.ts';

/** What a stage found out about a set. */
export interface Note {
  /** For example `count()`. */
  readonly name: string;
  readonly value: Value;
  readonly type: ValueType;
}

export interface SpanSet {
  readonly spans: readonly SpanPlace[];
  readonly notes: readonly Note[];
}

type Job<Result> = Generator<void, Result, void>;
/** Sets without spans do not exist. */
type Run = (sets: readonly SpanSet[]) => Job<readonly SpanSet[]>;

const spansPerStep = 32;

/** Throws a QuorateError if the query has a pattern that is wrong or too large. */
export function compileStages(stage: Stage): (trace: readonly SpanPlace[]) => Job<readonly SpanSet[]> {
  const run = compile(stage);
  return (trace) => run([{ spans: trace, notes: [] }]);
}

function compile(stage: Stage): Run {
  switch (stage.kind) {
    case 'filter':
      return compileFilter(stage.of);
    case 'pipeline': {
      const runs = stage.stages.map(compile);
      return function* (sets) {
        let left = sets;
        for (const run of runs) left = yield* run(left);
        return left;
      };
    }
    case 'both':
    case 'either':
    case 'related':
      return compileJoin(stage);
    case 'by':
      return (sets) => grouping(sets, stage.of);
    case 'aggregate':
      return (sets) => aggregating(sets, stage);
    case 'coalesce':
      return function* (sets) {
        yield;
        return sets.length === 0 ? [] : [{ spans: spansIn(sets), notes: [] }];
      };
    default:
      return function* (sets) {
        yield;
        return sets;
      };
  }
}

const spansIn = (sets: readonly SpanSet[]): SpanPlace[] => [...new Set(sets.flatMap(({ spans }) => spans))];

function compileFilter(expression: Expression): Run {
  const { condition, isExact } = translate(expression);
  const matcher = compileSpanCondition(condition);
  const check = isExact ? null : compileCheck(expression);
  const fields = new SpanFields();
  const meets = (place: SpanPlace): boolean => {
    const { scope, bytes, start, end } = place.found;
    const ofScope = matcher.forScope(scope);
    if (ofScope.verdict === 'none') return false;
    fields.read(bytes, start, end);
    return ofScope.matches(bytes, fields) && (check === null || check(readStored(place.found), place));
  };
  return function* (sets) {
    const found: SpanSet[] = [];
    for (const { spans, notes } of sets) {
      const left: SpanPlace[] = [];
      for (const [at, span] of spans.entries()) {
        if (at % spansPerStep === 0) yield;
        if (meets(span)) left.push(span);
      }
      if (left.length > 0) found.push({ spans: left, notes });
    }
    return found;
  };
}

function compileJoin(stage: Extract<Stage, { kind: 'both' | 'either' | 'related' }>): Run {
  const [left, right] = [compile(stage.left), compile(stage.right)];
  return function* (sets) {
    const joined: SpanSet[] = [];
    for (const set of sets) {
      const one = spansIn(yield* left([set]));
      const other = spansIn(yield* right([set]));
      const isMissing = stage.kind === 'both' && (one.length === 0 || other.length === 0);
      const spans =
        stage.kind === 'related'
          ? related(stage.relation, one, other)
          : isMissing
            ? []
            : [...new Set([...one, ...other])];
      if (spans.length > 0) joined.push({ spans, notes: set.notes });
      yield;
    }
    return joined;
  };
}

function* grouping(sets: readonly SpanSet[], of: Expression): Job<SpanSet[]> {
  const groups: SpanSet[] = [];
  const name = `by(${textOf(of)})`;
  for (const { spans, notes } of sets) {
    const found = new Map<string, { readonly value: Value; readonly spans: SpanPlace[] }>();
    for (const [at, span] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      const value = valueFor(of, span) ?? 'nil';
      const key = `${typeof value} ${String(value)}`;
      const group = found.get(key);
      if (group === undefined) found.set(key, { value, spans: [span] });
      else group.spans.push(span);
    }
    for (const group of found.values())
      groups.push({ spans: group.spans, notes: [...notes, { name, value: group.value, type: of.type }] });
  }
  return groups;
}

function* aggregating(sets: readonly SpanSet[], stage: Extract<Stage, { kind: 'aggregate' }>): Job<SpanSet[]> {
  const { word, of, sign, value: limit } = stage;
  const left: SpanSet[] = [];
  for (const set of sets) {
    const sum = new Aggregate();
    for (const [at, span] of set.spans.entries()) {
      if (at % spansPerStep === 0) yield;
      if (of !== null) sum.add(valueFor(of, span));
    }
    const value = of === null ? BigInt(set.spans.length) : sum.result(word, of.type === 'duration');
    if (value === undefined || !compares(value, sign, limit)) continue;
    const name = `${word}(${of === null ? '' : textOf(of)})`;
    left.push({ spans: set.spans, notes: [...set.notes, { name, value, type: of?.type ?? 'int' }] });
  }
  return left;
}

/** Sums up numbers. Other values do not count. */
class Aggregate {
  #count = 0;
  #sum: bigint | number = 0n;
  #min: bigint | number | undefined;
  #max: bigint | number | undefined;

  add(value: Value): void {
    if (typeof value !== 'bigint' && typeof value !== 'number') return;
    this.#count += 1;
    this.#sum = calculate(this.#sum, '+', value) ?? this.#sum;
    if (this.#min === undefined || value < this.#min) this.#min = value;
    if (this.#max === undefined || value > this.#max) this.#max = value;
  }

  /** undefined: there was no number. The mean of durations is cut to whole nanoseconds. */
  result(word: 'count' | 'avg' | 'min' | 'max' | 'sum', isDuration: boolean): Scalar | undefined {
    if (this.#count === 0) return undefined;
    switch (word) {
      case 'min':
        return this.#min;
      case 'max':
        return this.#max;
      case 'sum':
        return this.#sum;
      case 'avg':
        return isDuration && typeof this.#sum === 'bigint'
          ? this.#sum / BigInt(this.#count)
          : Number(this.#sum) / this.#count;
      default:
        return BigInt(this.#count);
    }
  }
}

function valueFor(expression: Expression, place: SpanPlace): Value {
  const span: DecodedSpan = readStored(place.found);
  const [event = null] = span.events;
  const [link = null] = span.links;
  return valueOf(expression, { span, place, event, link });
}

/** The expression as an answer names it. */
function textOf(expression: Expression): string {
  switch (expression.kind) {
    case 'attribute':
      return `${expression.level}.${expression.name}`;
    case 'intrinsic':
      return expression.name;
    case 'constant':
      return String(expression.value);
    case 'arithmetic':
    case 'compare':
      return `${textOf(expression.left)} ${expression.sign} ${textOf(expression.right)}`;
    case 'and':
    case 'or':
      return `${textOf(expression.left)} ${expression.kind === 'and' ? '&&' : '||'} ${textOf(expression.right)}`;
    case 'match':
      return `${textOf(expression.of)} ${expression.isDenied ? '!~' : '=~'} \`${expression.pattern.source}\``;
    case 'exists':
    case 'missing':
      return `${textOf(expression.of)} ${expression.kind === 'exists' ? '!=' : '='} nil`;
    default:
      return `${expression.kind === 'not' ? '!' : '-'}${textOf(expression.of)}`;
  }
}
