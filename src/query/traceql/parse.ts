/**
 * Parses a TraceQL query: the stages that select spans, and the metric that is computed from them. `&&` and `||` have
 * equal precedence and are left-associative. Queries that Tempo rejects are rejected here too.
 */
import { limits } from '../../common/limits.ts';
import { applyArithmetic } from './arithmetic.ts';
import {
  compareOperators,
  comparePrecedence,
  ExpressionParser,
  integerLimits,
  isBooleanType,
  isNumericType,
} from './parse-expression.ts';
import {
  type ArithmeticOperator,
  type Calculation,
  type SeriesFilter,
  type CompareOperator,
  type CompareMetric,
  type Expression,
  type TraceqlField,
  listFields,
  type Metric,
  metricFunctions,
  type MetricOperand,
  type Relation,
  type Stage,
  type TraceqlQuery,
  allSpansStage,
  type Constant,
} from './ast.ts';
import { type TokenSymbol, type TraceqlToken, TraceqlError } from './lexer.ts';

/** The default number of values per attribute in `compare()`. */
const defaultMaxCompareValues = 10n;

type Filter = Extract<Stage, { kind: 'filter' }>;

const metricPrecedence: Readonly<Partial<Record<TokenSymbol, number>>> = { '+': 1, '-': 1, '*': 2, '/': 2 };
/** Each metric can cost as much as a search. */
const maxMetrics = 8;
const relationPrecedence = 2;

/** Throws a TraceqlError if the query is invalid or unsupported. An empty query selects all spans. */
export function parseTraceql(text: string): TraceqlQuery {
  if (text.length > limits.queryCharactersMax)
    throw new TraceqlError(`query exceeds the limit of ${limits.queryCharactersMax} characters`, text.length);
  return new TraceqlParser(text.trim() === '' ? '{}' : text).parseQuery();
}

class TraceqlParser extends ExpressionParser {
  #metricCount = 0;

  parseQuery(): TraceqlQuery {
    const parsed = this.#isCalculation() ? this.#parseCalculation(0) : this.#parsePipeline();
    if (typeof parsed !== 'object') return this.fail('expected a metric such as ({} | rate()), found only a number');
    const { spans } = parsed;
    let { metric } = parsed;
    let isMostRecent = false;
    let exemplarCount: number | undefined;
    if (this.accept('with')) {
      this.parseParenthesized(() =>
        this.parseList(() => {
          const token = this.token;
          const hint = this.expectWord();
          this.expectSymbol('=');
          const value = this.parseOperand();
          const isTrue = value.kind === 'constant' && value.value === true;
          // Other hints only tune Tempo's execution, and are ignored.
          if (hint === 'most_recent') isMostRecent = isTrue;
          if (hint === 'exemplars' && value.kind === 'constant' && (value.type === 'int' || value.value === false))
            exemplarCount = Number(value.value);
          if (hint === 'extrapolate' && isTrue && metric !== null)
            metric = withExtrapolation(metric) ?? this.fail('extrapolate cannot be used with compare()', token);
        }),
      );
    }
    this.expectEnd();
    return { spans, metric, isMostRecent, ...(exemplarCount !== undefined && { exemplarCount }) };
  }

  #parsePipeline(): { readonly spans: Stage; readonly metric: Metric | CompareMetric | null } {
    const stages = [this.#parseStage()];
    let metric: Metric | CompareMetric | null = null;
    while (this.accept('|')) {
      metric = this.#parseCompare() ?? this.#parseMetric();
      if (metric !== null) break;
      stages.push(this.#parseStage());
    }
    const [first] = stages;
    return { spans: stages.length === 1 && first !== undefined ? first : { kind: 'pipeline', stages }, metric };
  }

  /** Looks ahead for a number, or for parentheses that contain a metric or a number. */
  #isCalculation(): boolean {
    let depth = 0;
    const { remainingTokens } = this;
    for (const [index, token] of remainingTokens.entries()) {
      const next = remainingTokens[index + 1];
      if (index === depth && isStartOfNumber(token)) return true;
      if (token.kind === 'symbol') {
        if (token.symbol === '(') depth += 1;
        if (token.symbol === ')') depth -= 1;
        if (token.symbol === '|' && next?.kind === 'word' && metricFunctions.some((word) => word === next.word))
          return true;
      }
      if (depth === 0) return false;
    }
    return false;
  }

  /** Folds constants, so a calculation without a metric yields a number. */
  #parseCalculation(minPrecedence: number): MetricOperand | bigint | number {
    let left = this.#parseMetricOperand();
    for (;;) {
      const token = this.token;
      const precedence = token.kind === 'symbol' ? (metricPrecedence[token.symbol] ?? 0) : 0;
      if (token.kind !== 'symbol' || precedence <= minPrecedence) break;
      this.consumeOperator();
      const operator = token.symbol as ArithmeticOperator;
      const right = this.#parseCalculation(precedence);
      if (typeof left !== 'object' && typeof right !== 'object')
        left = applyArithmetic(left, operator, right) ?? this.fail('division by zero', token);
      else left = { spans: allSpansStage, metric: { kind: 'calculation', operator, left, right, seriesFilters: [] } };
    }
    const seriesFilters = minPrecedence === 0 && typeof left === 'object' ? this.#parseSeriesFilters() : [];
    return typeof left !== 'object' || seriesFilters.length === 0
      ? left
      : { ...left, metric: { ...left.metric, seriesFilters: [...left.metric.seriesFilters, ...seriesFilters] } };
  }

  /** Parses a parenthesized metric or calculation, or a number. */
  #parseMetricOperand(): MetricOperand | bigint | number {
    const token = this.token;
    if (!this.isSymbol('(')) return this.#parseNumberOperand();
    return this.parseParenthesized(() => {
      if (this.#isCalculation()) return this.#parseCalculation(0);
      this.#metricCount += 1;
      if (this.#metricCount > maxMetrics) this.fail(`query exceeds the limit of ${maxMetrics} metrics`);
      const { spans, metric } = this.#parsePipeline();
      if (metric === null || metric.kind === 'compare')
        return this.fail('expected a metric in parentheses, for example ({} | rate())', token);
      return { spans, metric };
    });
  }

  #parseNumberOperand(): bigint | number {
    const token = this.consumeToken();
    if (token.kind === 'symbol' && token.symbol === '-') {
      const operand = this.parseNested(() => this.#parseMetricOperand());
      return typeof operand === 'object' ? this.fail('unary minus requires a number', token) : -operand;
    }
    const value =
      token.kind === 'word' ? this.parseKeyword(token.word, token) : token.kind === 'constant' && token.constant;
    if (value !== false && value.kind === 'constant' && (value.type === 'int' || value.type === 'float'))
      return value.value as bigint | number;
    return this.fail('expected a metric in parentheses, for example ({} | rate()), or a number without a unit', token);
  }

  /** Returns null if the next stage is not `compare()`. */
  #parseCompare(): CompareMetric | null {
    const token = this.token;
    if (!this.accept('compare')) return null;
    const { selection, numbers } = this.parseParenthesized(() => ({
      selection: this.#parseFilter().expression,
      numbers: this.parseRemainingItems(() => this.#parseInteger()),
    }));
    const [maxValues = defaultMaxCompareValues, startNs = 0n, endNs = 0n, ...extraArguments] = numbers;
    if (maxValues < 1n) this.fail('the number of values in compare() must be at least 1', token);
    if (numbers.length === 2 || extraArguments.length > 0)
      this.fail('compare() takes a filter, a number of values, and the start and end of the selection', token);
    const isAnyTime = startNs === 0n && endNs === 0n;
    if (!isAnyTime && (startNs < 1n || endNs <= startNs))
      this.fail('the selection start must be before its end (both in Unix nanoseconds)', token);
    const time = isAnyTime ? null : { fromNs: startNs, toNs: endNs - 1n };
    return { kind: 'compare', selection, maxValues: Number(maxValues), time };
  }

  #parseInteger(): bigint {
    const token = this.token;
    const value = this.parseExpression(comparePrecedence);
    if (value.kind === 'constant' && value.type === 'int') return value.value as bigint;
    return this.fail('expected an integer', token);
  }

  /** Returns null if the next stage is not a metric. */
  #parseMetric(): Metric | null {
    const token = this.token;
    const kind = metricFunctions.find((candidate) => this.isWord(candidate));
    if (kind === undefined) return null;
    this.consumeToken();
    const hasNoField = kind === 'rate' || kind === 'count_over_time';
    const { measuredField, quantiles } = this.parseParenthesized(() => ({
      measuredField: hasNoField ? null : this.parseField(),
      quantiles: this.parseRemainingItems(() => this.#parseNumber()),
    }));
    if ((kind === 'quantile_over_time') !== quantiles.length > 0)
      this.fail(
        `${kind} ${quantiles.length > 0 ? 'does not take a quantile' : 'requires a quantile between 0 and 1'}`,
        token,
      );
    if (quantiles.some((quantile) => quantile > 1)) this.fail('a quantile must be between 0 and 1', token);
    const groupByFields = this.accept('by') ? this.#parseFieldList() : [];
    const seriesFilters = this.#parseSeriesFilters();
    return { kind, measuredField, quantiles, groupByFields, seriesFilters, isExtrapolated: false };
  }

  #parseFieldList(): TraceqlField[] {
    return this.parseParenthesized(() => this.parseList(() => this.parseField()));
  }

  #parseSeriesFilters(): SeriesFilter[] {
    const seriesFilters: SeriesFilter[] = [];
    for (;;) {
      const token = this.token;
      if (token.kind === 'symbol' && compareOperators.includes(token.symbol)) {
        this.consumeToken();
        seriesFilters.push({ kind: 'compare', operator: token.symbol as CompareOperator, value: this.#parseNumber() });
      } else if (this.accept('|')) {
        const kind = this.expectWord();
        if (kind !== 'topk' && kind !== 'bottomk') this.fail(`${kind} cannot follow a metric`, token);
        const count = this.parseParenthesized(() => this.#parseNumber());
        if (!Number.isInteger(count) || count < 1) this.fail(`${kind} requires a positive integer`, token);
        seriesFilters.push({ kind, count });
      } else return seriesFilters;
    }
  }

  /** Parses a number, or a duration as a number of seconds. */
  #parseNumber(): number {
    const { type, value } = this.#parseNumericConstant();
    return type === 'duration' ? Number(value) / 1e9 : Number(value);
  }

  #parseNumericConstant(): Constant {
    const token = this.token;
    const value = this.parseExpression(comparePrecedence);
    return value.kind === 'constant' && isNumericType(value.type) ? value : this.fail('expected a number', token);
  }

  #parseStage(): Stage {
    if (this.isSymbol('{') || this.isSymbol('(')) return this.#parseSpansetExpression(0);
    const token = this.token;
    const word = this.expectWord();
    switch (word) {
      case 'by':
        return { kind: 'by', expression: this.parseParenthesized(() => this.#parseFieldExpression()) };
      case 'select':
        return { kind: 'select', fields: this.#parseFieldList() };
      case 'coalesce':
        this.expectSymbol('(');
        this.expectSymbol(')');
        return { kind: 'coalesce' };
      case 'count':
      case 'avg':
      case 'min':
      case 'max':
      case 'sum':
        return this.#parseAggregate(word);
      default:
        return this.fail(`unexpected ${word}`, token);
    }
  }

  #parseAggregate(fn: 'count' | 'avg' | 'min' | 'max' | 'sum'): Stage {
    const token = this.token;
    const expression = this.parseParenthesized(() => (fn === 'count' ? null : this.#parseFieldExpression()));
    if (expression !== null && !isNumericType(expression.type)) this.fail(`${fn}() requires a numeric argument`, token);
    const operatorToken = this.consumeToken();
    if (operatorToken.kind !== 'symbol' || !compareOperators.includes(operatorToken.symbol))
      return this.fail(`${fn}() must be compared with a number (for example, ${fn}() > 1)`, operatorToken);
    const value = this.#parseNumericConstant().value as bigint | number;
    return { kind: 'aggregate', fn, expression, operator: operatorToken.symbol as CompareOperator, value };
  }

  #parseFieldExpression(): Expression {
    const token = this.token;
    const expression = this.parseExpression(0);
    return listFields(expression).length > 0
      ? expression
      : this.fail('the expression must reference a span field', token);
  }

  /** Parses filters and the spanset operators between them. */
  #parseSpansetExpression(minPrecedence: number): Stage {
    let left = this.isSymbol('(') ? this.#parseGroup() : this.#parseFilter();
    for (;;) {
      const token = this.token;
      const symbol = token.kind === 'symbol' ? token.symbol : '|';
      const relation = parseRelation(symbol);
      const precedence = relation === null ? (symbol === '&&' || symbol === '||' ? 1 : 0) : relationPrecedence;
      if (precedence <= minPrecedence) return left;
      this.consumeOperator();
      const right = this.#parseSpansetExpression(precedence);
      left =
        relation === null
          ? { kind: symbol === '&&' ? 'both' : 'either', left, right }
          : { kind: 'related', relation, left, right };
    }
  }

  #parseGroup(): Stage {
    const token = this.token;
    const { spans, metric } = this.parseParenthesized(() => this.#parsePipeline());
    return metric === null ? spans : this.fail('a metric cannot be used in a spanset expression', token);
  }

  #parseFilter(): Filter {
    this.expectSymbol('{');
    const token = this.token;
    if (this.accept('}')) return allSpansStage;
    const expression = this.parseNested(() => this.parseExpression(0));
    this.expectSymbol('}');
    return isBooleanType(expression.type)
      ? { kind: 'filter', expression }
      : this.fail('expected a condition inside the braces', token);
  }
}

/** Returns null for `compare()`, which does not support extrapolation. */
function withExtrapolation(metric: Metric | CompareMetric | Calculation): Metric | Calculation | null {
  if (metric.kind === 'compare') return null;
  if (metric.kind !== 'calculation') return { ...metric, isExtrapolated: true };
  const extrapolateOperand = (side: Calculation['left']): Calculation['left'] =>
    typeof side === 'object' ? { ...side, metric: withExtrapolation(side.metric) ?? side.metric } : side;
  return { ...metric, left: extrapolateOperand(metric.left), right: extrapolateOperand(metric.right) };
}

const isStartOfNumber = (token: TraceqlToken): boolean =>
  token.kind === 'constant'
    ? isNumericType(token.constant.type)
    : token.kind === 'symbol'
      ? token.symbol === '-'
      : token.kind === 'word' && integerLimits.has(token.word);

function parseRelation(symbol: TokenSymbol): Relation | null {
  const [, prefix, relation] = /^([!&]?)(>>|<<|>|<|~)$/.exec(symbol) ?? [];
  if (relation === undefined) return null;
  const selects = prefix === '!' ? 'unmatched' : prefix === '&' ? 'both' : 'right';
  return { operator: relation as Relation['operator'], selects };
}
