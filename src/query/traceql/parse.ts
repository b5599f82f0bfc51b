/**
 * Reads a TraceQL query: stages that choose spans, and what is measured of them. `&&` and `||` have the same strength and are
 * read from the left. What Tempo refuses is refused here, too.
 */
import { limits } from '../../common/limits.ts';
import { calculate } from './arithmetic.ts';
import { compareSigns, ExpressionParser, integerLimits, isCondition, isNumeric } from './parse-expression.ts';
import {
  type ArithmeticSign,
  type Calculation,
  type Choice,
  type CompareSign,
  type Comparison,
  type Expression,
  type Field,
  fieldsIn,
  type Metric,
  metricWords,
  type Operand,
  type Relation,
  type Stage,
  type TraceqlQuery,
} from './syntax.ts';
import { type Sign, type Token, TraceqlError } from './tokens.ts';

/** Of each attribute, if `compare()` does not say it. */
const comparedValues = 10n;

type Filter = Extract<Stage, { kind: 'filter' }>;

const comparePower = 2;
const metricPower: Readonly<Partial<Record<Sign, number>>> = { '+': 1, '-': 1, '*': 2, '/': 2 };
/** Each of them can take as long as a search. */
const metricsMax = 8;
const everything: Stage = { kind: 'filter', of: { kind: 'constant', value: true, type: 'bool' } };
const relationPower = 2;

/** Throws a TraceqlError. An empty query asks for everything. */
export function parseTraceql(text: string): TraceqlQuery {
  if (text.length > limits.queryCharactersMax)
    throw new TraceqlError(`a query has at most ${limits.queryCharactersMax} characters: make it shorter`, text.length);
  return new Parser(text.trim() === '' ? '{}' : text).query();
}

class Parser extends ExpressionParser {
  #metrics = 0;

  query(): TraceqlQuery {
    const asked = this.#isCalculation() ? this.#calculation(0) : this.#pipeline();
    if (typeof asked !== 'object') return this.fail('a number is no query: add a metric such as ({} | rate())');
    const { spans } = asked;
    let { metric } = asked;
    let isMostRecent = false;
    if (this.isWord('with')) {
      this.next();
      this.inParentheses(() =>
        this.list(() => {
          const token = this.token;
          const hint = this.word();
          this.take('=');
          const value = this.operand();
          const isTrue = value.kind === 'constant' && value.value === true;
          // All other hints only say how Tempo shall search.
          if (hint === 'most_recent') isMostRecent = isTrue;
          if (hint === 'extrapolate' && isTrue && metric !== null)
            metric = extrapolated(metric) ?? this.fail('extrapolate is not for compare()', token);
        }),
      );
    }
    this.end();
    return { spans, metric, isMostRecent };
  }

  #pipeline(): { readonly spans: Stage; readonly metric: Metric | Comparison | null } {
    const stages = [this.#stage()];
    let metric: Metric | Comparison | null = null;
    while (this.isSign('|')) {
      this.next();
      metric = this.#comparison() ?? this.#metric();
      if (metric !== null) break;
      stages.push(this.#stage());
    }
    const [first] = stages;
    return { spans: stages.length === 1 && first !== undefined ? first : { kind: 'pipeline', stages }, metric };
  }

  /** Whether a number begins here, or parentheses that have a metric or a number in them. */
  #isCalculation(): boolean {
    let depth = 0;
    const { ahead } = this;
    for (const [at, token] of ahead.entries()) {
      const next = ahead[at + 1];
      if (at === depth && isStartOfNumber(token)) return true;
      if (token.kind === 'sign') {
        if (token.sign === '(') depth += 1;
        if (token.sign === ')') depth -= 1;
        if (token.sign === '|' && next?.kind === 'word' && metricWords.some((word) => word === next.word)) return true;
      }
      if (depth === 0) return false;
    }
    return false;
  }

  /** Numbers are added up at once. So a calculation without a metric is a number. */
  #calculation(power: number): Operand | bigint | number {
    let left = this.#operandOfMetrics();
    for (;;) {
      const token = this.token;
      const signPower = token.kind === 'sign' ? (metricPower[token.sign] ?? 0) : 0;
      if (token.kind !== 'sign' || signPower <= power) break;
      this.next();
      const sign = token.sign as ArithmeticSign;
      const right = this.#calculation(signPower);
      if (typeof left !== 'object' && typeof right !== 'object')
        left = calculate(left, sign, right) ?? this.fail('this divides by zero', token);
      else left = { spans: everything, metric: { word: 'calculation', sign, left, right, choices: [] } };
    }
    const choices = power === 0 && typeof left === 'object' ? this.#choices() : [];
    return typeof left !== 'object' || choices.length === 0
      ? left
      : { ...left, metric: { ...left.metric, choices: [...left.metric.choices, ...choices] } };
  }

  /** A metric or a calculation in parentheses, or a number. */
  #operandOfMetrics(): Operand | bigint | number {
    const token = this.token;
    if (!this.isSign('(')) return this.#plainNumber();
    return this.inParentheses(() => {
      if (this.#isCalculation()) return this.#calculation(0);
      this.#metrics += 1;
      if (this.#metrics > metricsMax) this.fail(`a query can have ${metricsMax} metrics: leave out some of them`);
      const { spans, metric } = this.#pipeline();
      if (metric === null || metric.word === 'compare')
        return this.fail('expected a metric in parentheses, for example ({} | rate())', token);
      return { spans, metric };
    });
  }

  #plainNumber(): bigint | number {
    const token = this.next();
    if (token.kind === 'sign' && token.sign === '-') {
      const of = this.nested(() => this.#operandOfMetrics());
      return typeof of === 'object' ? this.fail('only a number can be negative', token) : -of;
    }
    const value = token.kind === 'word' ? this.named(token.word, token) : token.kind === 'constant' && token.constant;
    if (value !== false && value.kind === 'constant' && (value.type === 'int' || value.type === 'float'))
      return value.value as bigint | number;
    return this.fail('expected a metric in parentheses, for example ({} | rate()), or a number without a unit', token);
  }

  /** null if the next stage is not `compare()`. */
  #comparison(): Comparison | null {
    const token = this.token;
    if (!this.isWord('compare')) return null;
    this.next();
    const { selection, numbers } = this.inParentheses(() => {
      const filter = this.#filter();
      const rest: bigint[] = [];
      while (this.isSign(',')) {
        this.next();
        rest.push(this.#wholeNumber());
      }
      return { selection: filter.of, numbers: rest };
    });
    const [valuesMax = comparedValues, start = 0n, end = 0n, ...others] = numbers;
    if (valuesMax < 1n) this.fail('compare() needs a number of values from 1 on', token);
    if (numbers.length === 2 || others.length > 0)
      this.fail('compare() takes a filter, a number of values, and the start and end of the selection', token);
    const isAnyTime = start === 0n && end === 0n;
    if (!isAnyTime && (start < 1n || end <= start))
      this.fail('the selection must start before it ends, both in nanoseconds since 1970', token);
    return {
      word: 'compare',
      selection,
      valuesMax: Number(valuesMax),
      time: isAnyTime ? null : { fromNs: start, toNs: end - 1n },
    };
  }

  #wholeNumber(): bigint {
    const token = this.token;
    const value = this.expression(comparePower);
    if (value.kind === 'constant' && value.type === 'int') return value.value as bigint;
    return this.fail('expected a whole number', token);
  }

  /** null if the next stage is no metric. */
  #metric(): Metric | null {
    const token = this.token;
    const word = metricWords.find((one) => this.isWord(one));
    if (word === undefined) return null;
    this.next();
    const takesNothing = word === 'rate' || word === 'count_over_time';
    const { of, quantiles } = this.inParentheses(() => {
      const field = takesNothing ? null : this.field();
      const numbers: number[] = [];
      while (this.isSign(',')) {
        this.next();
        numbers.push(this.#number());
      }
      return { of: field, quantiles: numbers };
    });
    if ((word === 'quantile_over_time') !== quantiles.length > 0)
      this.fail(`${word} ${quantiles.length > 0 ? 'takes no numbers' : 'needs a number from 0 to 1'}`, token);
    if (quantiles.some((one) => one > 1)) this.fail('a quantile is a number from 0 to 1', token);
    let by: Field[] = [];
    if (this.isWord('by')) {
      this.next();
      by = this.inParentheses(() => this.list(() => this.field()));
    }
    return { word, of, quantiles, by, choices: this.#choices(), isExtrapolated: false };
  }

  #choices(): Choice[] {
    const choices: Choice[] = [];
    for (;;) {
      const token = this.token;
      if (token.kind === 'sign' && compareSigns.includes(token.sign)) {
        this.next();
        choices.push({ kind: 'compare', sign: token.sign as CompareSign, value: this.#number() });
      } else if (this.isSign('|')) {
        this.next();
        const kind = this.word();
        if (kind !== 'topk' && kind !== 'bottomk') this.fail(`${kind} cannot follow a metric`, token);
        const count = this.inParentheses(() => this.#number());
        if (!Number.isInteger(count) || count < 1) this.fail(`${kind} needs a number from 1 on`, token);
        choices.push({ kind, count });
      } else return choices;
    }
  }

  /** A number, a duration in seconds. */
  #number(): number {
    const token = this.token;
    const value = this.expression(comparePower);
    if (value.kind !== 'constant' || !isNumeric(value.type)) return this.fail('expected a number', token);
    return value.type === 'duration' ? Number(value.value) / 1e9 : Number(value.value);
  }

  #stage(): Stage {
    if (this.isSign('{') || this.isSign('(')) return this.#spans(0);
    const token = this.token;
    const word = this.word();
    switch (word) {
      case 'by':
        return { kind: 'by', of: this.inParentheses(() => this.#aboutSpans()) };
      case 'select':
        return { kind: 'select', fields: this.inParentheses(() => this.list(() => this.field())) };
      case 'coalesce':
        this.take('(');
        this.take(')');
        return { kind: 'coalesce' };
      case 'count':
      case 'avg':
      case 'min':
      case 'max':
      case 'sum':
        return this.#aggregate(word);
      default:
        return this.fail(`unexpected ${word}`, token);
    }
  }

  #aggregate(word: 'count' | 'avg' | 'min' | 'max' | 'sum'): Stage {
    const token = this.token;
    const of = this.inParentheses(() => (word === 'count' ? null : this.#aboutSpans()));
    if (of !== null && !isNumeric(of.type)) this.fail(`${word}() needs a number`, token);
    const compare = this.next();
    if (compare.kind !== 'sign' || !compareSigns.includes(compare.sign))
      return this.fail(`compare ${word}() with a number, for example ${word}() > 1`, compare);
    const right = this.token;
    const value = this.expression(comparePower);
    if (value.kind !== 'constant' || !isNumeric(value.type)) return this.fail('expected a number', right);
    return { kind: 'aggregate', word, of, sign: compare.sign as CompareSign, value: value.value as bigint | number };
  }

  #aboutSpans(): Expression {
    const token = this.token;
    const expression = this.expression(0);
    return fieldsIn(expression).length > 0 ? expression : this.fail('this says nothing about a span', token);
  }

  /** Filters, and signs between them. */
  #spans(power: number): Stage {
    let left = this.isSign('(') ? this.#group() : this.#filter();
    for (;;) {
      const token = this.token;
      const sign = token.kind === 'sign' ? token.sign : '|';
      const relation = relationOf(sign);
      const signPower = relation === null ? (sign === '&&' || sign === '||' ? 1 : 0) : relationPower;
      if (signPower <= power) return left;
      this.next();
      const right = this.#spans(signPower);
      left =
        relation === null
          ? { kind: sign === '&&' ? 'both' : 'either', left, right }
          : { kind: 'related', relation, left, right };
    }
  }

  #group(): Stage {
    const token = this.token;
    const { spans, metric } = this.inParentheses(() => this.#pipeline());
    return metric === null ? spans : this.fail('a metric cannot stand among spans', token);
  }

  #filter(): Filter {
    this.take('{');
    const token = this.token;
    const of: Expression = this.isSign('}')
      ? { kind: 'constant', value: true, type: 'bool' }
      : this.nested(() => this.expression(0));
    this.take('}');
    return isCondition(of.type) ? { kind: 'filter', of } : this.fail('expected a condition in the braces', token);
  }
}

/** null for `compare()`. */
function extrapolated(metric: Metric | Comparison | Calculation): Metric | Calculation | null {
  if (metric.word === 'compare') return null;
  if (metric.word !== 'calculation') return { ...metric, isExtrapolated: true };
  const sideOf = (side: Calculation['left']): Calculation['left'] =>
    typeof side === 'object' ? { ...side, metric: extrapolated(side.metric) ?? side.metric } : side;
  return { ...metric, left: sideOf(metric.left), right: sideOf(metric.right) };
}

const isStartOfNumber = (token: Token): boolean =>
  token.kind === 'constant'
    ? isNumeric(token.constant.type)
    : token.kind === 'sign'
      ? token.sign === '-'
      : token.kind === 'word' && integerLimits.has(token.word);

function relationOf(sign: Sign): Relation | null {
  const [, mark, relation] = /^([!&]?)(>>|<<|>|<|~)$/.exec(sign) ?? [];
  if (relation === undefined) return null;
  const answers = mark === '!' ? 'unmatched' : mark === '&' ? 'both' : 'right';
  return { sign: relation as Relation['sign'], answers };
}
