/** Runs the stages of a TraceQL query over the spans of one trace. */
import { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { compareScalars } from './arithmetic.ts';
import { compileExpressionPredicate, compileValueReader, createContext } from './evaluate.ts';
import { FloatSum } from './float-sum.ts';
import { compileMatchNarrower } from './matched-events.ts';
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
  listFields,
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
type SpanReader = (treeSpan: TreeSpan) => TraceqlValue;

const spansPerYield = 32;

/** Throws a PatternError if the query has an invalid or oversized pattern. */
export function compileStages(stage: Stage): (trace: readonly TreeSpan[]) => Job<readonly SpanSet[]> {
  const run = compileStage(stage, []);
  return (trace) => run([{ spans: trace, attributes: [] }]);
}

/** `upstream` holds the earlier stages of the enclosing pipelines. */
function compileStage(stage: Stage, upstream: readonly Stage[]): CompiledStage {
  switch (stage.kind) {
    case 'filter':
      return compileFilter(stage.expression);
    case 'pipeline': {
      const compiledStages = stage.stages.map((child, index) =>
        compileStage(child, [...upstream, ...stage.stages.slice(0, index)]),
      );
      return function* (sets) {
        let current = sets;
        for (const run of compiledStages) current = yield* run(current);
        return current;
      };
    }
    case 'both':
    case 'either':
    case 'related':
      return compileJoin(stage, upstream);
    case 'by': {
      const read = compileSpanReader(stage.expression, upstream);
      return (sets) => groupSets(sets, stage.expression, read);
    }
    case 'aggregate': {
      const read = stage.expression && compileSpanReader(stage.expression, upstream);
      return (sets) => filterByAggregate(sets, stage, read);
    }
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

function compileJoin(
  stage: Extract<Stage, { kind: 'both' | 'either' | 'related' }>,
  upstream: readonly Stage[],
): CompiledStage {
  const [left, right] = [compileStage(stage.left, upstream), compileStage(stage.right, upstream)];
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

function* groupSets(sets: readonly SpanSet[], expression: Expression, read: SpanReader): Job<SpanSet[]> {
  const groups: SpanSet[] = [];
  const name = `by(${formatExpression(expression)})`;
  for (const { spans, attributes } of sets) {
    const byValue = new Map<string, { readonly value: TraceqlValue; readonly spans: TreeSpan[] }>();
    for (const [index, span] of spans.entries()) {
      if (index % spansPerYield === 0) yield;
      const value = read(span);
      const key = toValueKey(value);
      const group = byValue.get(key);
      if (group === undefined) byValue.set(key, { value, spans: [span] });
      else group.spans.push(span);
    }
    for (const { value, spans: groupSpans } of byValue.values())
      groups.push({
        spans: groupSpans,
        attributes: [...attributes, { name, value: value ?? 'nil', type: expression.type }],
      });
  }
  return groups;
}

function* filterByAggregate(
  sets: readonly SpanSet[],
  stage: Extract<Stage, { kind: 'aggregate' }>,
  read: SpanReader | null,
): Job<SpanSet[]> {
  const { fn, expression, operator, value: threshold } = stage;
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

/** Aggregates numbers and ignores all other values. NaN is the minimum or maximum only if there is no other number. */
class NumberAccumulator {
  #count = 0;
  /** Exact, and null once a double has been added. */
  #integerSum: bigint | null = 0n;
  readonly #sum = new FloatSum();
  #min: bigint | number = Number.NaN;
  #max: bigint | number = Number.NaN;

  add(value: TraceqlValue): void {
    if (typeof value !== 'bigint' && typeof value !== 'number') return;
    this.#count += 1;
    this.#integerSum = this.#integerSum !== null && typeof value === 'bigint' ? this.#integerSum + value : null;
    this.#sum.add(Number(value));
    if (value < this.#min || Number.isNaN(this.#min)) this.#min = value;
    if (value > this.#max || Number.isNaN(this.#max)) this.#max = value;
  }

  /**
   * Returns undefined if no number was added. The mean of durations is truncated to whole nanoseconds, and a sum of
   * integers that exceeds 64 bits becomes a double.
   */
  result(fn: 'avg' | 'min' | 'max' | 'sum', isDuration: boolean): Scalar | undefined {
    const [sum, count] = [this.#integerSum, this.#count];
    if (count === 0) return undefined;
    if (fn === 'min' || fn === 'max') return fn === 'min' ? this.#min : this.#max;
    if (sum === null) return fn === 'sum' ? this.#sum.total : this.#sum.getMean(count);
    if (fn === 'avg') return isDuration ? sum / BigInt(count) : Number(sum) / count;
    return isDuration || BigInt.asIntN(64, sum) === sum ? sum : Number(sum);
  }
}

function compileSpanReader(expression: Expression, upstream: readonly Stage[]): SpanReader {
  const narrow = compileMatchNarrower(upstream, listFields(expression));
  const read = compileValueReader(expression);
  return (treeSpan) => read(narrow(createContext(treeSpan.slice, treeSpan)));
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
