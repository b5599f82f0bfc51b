/** Runs the stages of a TraceQL query over the spans of one trace. */
import { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { applyArithmetic, compareScalars } from './arithmetic.ts';
import { compileExpressionPredicate, compileValueReader, createContext } from './evaluate.ts';
import { applyRelation } from './relations.ts';
import type { TreeSpan } from './span-tree.ts';
import { decodeStoredSpan } from './span-decoder.ts';
import {
  type Expression,
  type Scalar,
  type Stage,
  toValueKey,
  type TraceqlValue,
  type ValueType,
  formatField,
} from './ast.ts';
import { translateTraceqlExpression } from './translate.ts';

/** An attribute of a spanset or span in the results, or a label of a series. Cells send it to gateways in this form. */
export interface TypedAttribute {
  /** For example, `count()`. */
  readonly name: string;
  readonly value: TraceqlValue;
  readonly type: ValueType;
}

export interface SpanSet {
  readonly spans: readonly TreeSpan[];
  readonly attributes: readonly TypedAttribute[];
}

type Job<Result> = Generator<void, Result, void>;
/** A stage never returns an empty spanset. */
type CompiledStage = (sets: readonly SpanSet[]) => Job<readonly SpanSet[]>;

const spansPerYield = 32;

/** Throws a PatternError if the query has an invalid or oversized pattern. */
export function compileStages(stage: Stage): (trace: readonly TreeSpan[]) => Job<readonly SpanSet[]> {
  const run = compileStage(stage);
  return (trace) => run([{ spans: trace, attributes: [] }]);
}

function compileStage(stage: Stage): CompiledStage {
  switch (stage.kind) {
    case 'filter':
      return compileFilter(stage.expression);
    case 'pipeline': {
      const compiledStages = stage.stages.map(compileStage);
      return function* (sets) {
        let current = sets;
        for (const run of compiledStages) current = yield* run(current);
        return current;
      };
    }
    case 'both':
    case 'either':
    case 'related':
      return compileJoin(stage);
    case 'by':
      return (sets) => groupSets(sets, stage.expression);
    case 'aggregate':
      return (sets) => filterByAggregate(sets, stage);
    case 'coalesce':
      return function* (sets) {
        yield;
        return sets.length === 0 ? [] : [{ spans: collectSpans(sets), attributes: [] }];
      };
    default:
      return function* (sets) {
        yield;
        return sets;
      };
  }
}

const collectSpans = (sets: readonly SpanSet[]): TreeSpan[] => [...new Set(sets.flatMap(({ spans }) => spans))];

function compileFilter(expression: Expression): CompiledStage {
  const { condition, isExact } = translateTraceqlExpression(expression);
  const matcher = compileSpanCondition(condition);
  const predicate = isExact ? null : compileExpressionPredicate(expression);
  const fields = new SpanFields();
  const matches = (treeSpan: TreeSpan): boolean => {
    const { scope, bytes, start, end } = treeSpan.slice;
    const scopeMatcher = matcher.forScope(scope);
    if (scopeMatcher.verdict === 'none') return false;
    fields.read(bytes, start, end);
    return (
      scopeMatcher.matches(bytes, fields) &&
      (predicate === null || predicate(decodeStoredSpan(treeSpan.slice), treeSpan))
    );
  };
  return function* (sets) {
    const filtered: SpanSet[] = [];
    for (const { spans, attributes } of sets) {
      const matching: TreeSpan[] = [];
      for (const [index, span] of spans.entries()) {
        if (index % spansPerYield === 0) yield;
        if (matches(span)) matching.push(span);
      }
      if (matching.length > 0) filtered.push({ spans: matching, attributes });
    }
    return filtered;
  };
}

function compileJoin(stage: Extract<Stage, { kind: 'both' | 'either' | 'related' }>): CompiledStage {
  const [left, right] = [compileStage(stage.left), compileStage(stage.right)];
  return function* (sets) {
    const joined: SpanSet[] = [];
    for (const set of sets) {
      const leftSpans = collectSpans(yield* left([set]));
      const rightSpans = collectSpans(yield* right([set]));
      let spans: TreeSpan[] = [];
      if (stage.kind === 'related') spans = applyRelation(stage.relation, leftSpans, rightSpans);
      else if (stage.kind === 'either' || (leftSpans.length > 0 && rightSpans.length > 0))
        spans = [...new Set([...leftSpans, ...rightSpans])];
      if (spans.length > 0) joined.push({ spans, attributes: set.attributes });
      yield;
    }
    return joined;
  };
}

function* groupSets(sets: readonly SpanSet[], expression: Expression): Job<SpanSet[]> {
  const groups: SpanSet[] = [];
  const read = compileSpanReader(expression);
  const name = `by(${formatExpression(expression)})`;
  for (const { spans, attributes } of sets) {
    const byValue = new Map<string, { readonly value: TraceqlValue; readonly spans: TreeSpan[] }>();
    for (const [index, span] of spans.entries()) {
      if (index % spansPerYield === 0) yield;
      const value = read(span) ?? 'nil';
      const key = toValueKey(value);
      const group = byValue.get(key);
      if (group === undefined) byValue.set(key, { value, spans: [span] });
      else group.spans.push(span);
    }
    for (const { value, spans: groupSpans } of byValue.values())
      groups.push({ spans: groupSpans, attributes: [...attributes, { name, value, type: expression.type }] });
  }
  return groups;
}

function* filterByAggregate(sets: readonly SpanSet[], stage: Extract<Stage, { kind: 'aggregate' }>): Job<SpanSet[]> {
  const { fn, expression, operator, value: threshold } = stage;
  const read = expression && compileSpanReader(expression);
  const matchingSets: SpanSet[] = [];
  for (const set of sets) {
    const accumulator = new NumberAccumulator();
    for (const [index, span] of set.spans.entries()) {
      if (index % spansPerYield === 0) yield;
      if (read !== null) accumulator.add(read(span));
    }
    const value = fn === 'count' ? BigInt(set.spans.length) : accumulator.result(fn, expression?.type === 'duration');
    if (value === undefined || !compareScalars(value, operator, threshold)) continue;
    const name = `${fn}(${expression === null ? '' : formatExpression(expression)})`;
    matchingSets.push({ ...set, attributes: [...set.attributes, { name, value, type: expression?.type ?? 'int' }] });
  }
  return matchingSets;
}

/** Aggregates numbers and ignores all other values. */
class NumberAccumulator {
  #count = 0;
  #sum: bigint | number = 0n;
  #min: bigint | number | undefined;
  #max: bigint | number | undefined;

  add(value: TraceqlValue): void {
    if (typeof value !== 'bigint' && typeof value !== 'number') return;
    this.#count += 1;
    this.#sum = applyArithmetic(this.#sum, '+', value) ?? this.#sum;
    if (this.#min === undefined || value < this.#min) this.#min = value;
    if (this.#max === undefined || value > this.#max) this.#max = value;
  }

  /** Returns undefined if no number was added. The mean of durations is truncated to whole nanoseconds. */
  result(fn: 'avg' | 'min' | 'max' | 'sum', isDuration: boolean): Scalar | undefined {
    const [sum, count] = [this.#sum, this.#count];
    if (count === 0) return undefined;
    const avg = isDuration && typeof sum === 'bigint' ? sum / BigInt(count) : Number(sum) / count;
    return { avg, min: this.#min, max: this.#max, sum }[fn];
  }
}

function compileSpanReader(expression: Expression): (treeSpan: TreeSpan) => TraceqlValue {
  const read = compileValueReader(expression);
  return (treeSpan) => read(createContext(treeSpan.slice, treeSpan));
}

/** Formats an expression for the name of an attribute in the response. */
function formatExpression(expression: Expression): string {
  switch (expression.kind) {
    case 'attribute':
    case 'intrinsic':
      return formatField(expression);
    case 'constant':
      return String(expression.value);
    case 'arithmetic':
    case 'compare':
      return `${formatExpression(expression.left)} ${expression.operator} ${formatExpression(expression.right)}`;
    case 'and':
    case 'or':
      return `${formatExpression(expression.left)} ${expression.kind === 'and' ? '&&' : '||'} ${formatExpression(expression.right)}`;
    case 'match':
      return `${formatExpression(expression.operand)} ${expression.isNegated ? '!~' : '=~'} \`${expression.pattern.source}\``;
    case 'exists':
    case 'missing':
      return `${formatExpression(expression.operand)} ${expression.kind === 'exists' ? '!=' : '='} nil`;
    default:
      return `${expression.kind === 'not' ? '!' : '-'}${formatExpression(expression.operand)}`;
  }
}
