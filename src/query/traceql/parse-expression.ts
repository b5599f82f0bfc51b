/** Parses and type-checks TraceQL span expressions (fields, conditions and arithmetic) by precedence climbing. */
import { limits } from '../../common/limits.ts';
import { PatternError } from '../language/pattern.ts';
import { applyArithmetic } from './arithmetic.ts';
import {
  intrinsicAliases,
  type ArithmeticOperator,
  type CompareOperator,
  type Expression,
  type TraceqlField,
  intrinsics,
  type ValueType,
  isField,
} from './ast.ts';
import { compileAnchoredPattern, computeAnchoredPatternCost } from './anchored-pattern.ts';
import { type TokenSymbol, type TraceqlToken, tokenizeTraceql, TraceqlError } from './lexer.ts';

type SymbolToken = Extract<TraceqlToken, { kind: 'symbol' }>;

export const compareOperators: readonly string[] = ['=', '!=', '<', '<=', '>', '>='] satisfies CompareOperator[];
/** Operators with higher precedence bind more tightly. */
const operatorPrecedence: Readonly<Partial<Record<TokenSymbol, number>>> = {
  '&&': 1,
  '||': 1,
  '=': 2,
  '!=': 2,
  '<': 2,
  '<=': 2,
  '>': 2,
  '>=': 2,
  '=~': 2,
  '!~': 2,
  '+': 3,
  '-': 3,
  '*': 5,
  '/': 5,
  '%': 5,
  '^': 6,
};
export const comparePrecedence = 2;
const unaryMinusPrecedence = 3;
const notPrecedence = 4;

const keywordTypes: Readonly<Record<string, ValueType>> = {
  ok: 'status',
  error: 'status',
  unset: 'status',
  unspecified: 'kind',
  internal: 'kind',
  server: 'kind',
  client: 'kind',
  producer: 'kind',
  consumer: 'kind',
};
export const integerLimits: ReadonlyMap<string, bigint> = new Map([
  ['minInt', -(2n ** 63n)],
  ['maxInt', 2n ** 63n - 1n],
]);
export const isNumericType = (type: ValueType): boolean => ['int', 'float', 'duration', 'any'].includes(type);
const isStringType = (type: ValueType): boolean => type === 'string' || type === 'any';
export const isBooleanType = (type: ValueType): boolean => type === 'bool' || type === 'any';

/** Parses a tag name, such as `span.user` or `name`. Throws a TraceqlError. */
export const parseField = (text: string): TraceqlField => new ExpressionParser(text).parseSingleField();

export class ExpressionParser {
  readonly #tokens: readonly TraceqlToken[];
  #position = 0;
  #depth = 0;
  #operatorCount = 0;
  #patternCharacters = 0;

  constructor(text: string) {
    this.#tokens = tokenizeTraceql(text);
  }

  parseSingleField(): TraceqlField {
    const field = this.parseField();
    this.expectEnd();
    return field;
  }

  protected get token(): TraceqlToken {
    return this.#tokens[this.#position] as TraceqlToken;
  }

  /** Starts with the current token. */
  protected get remainingTokens(): readonly TraceqlToken[] {
    return this.#tokens.slice(this.#position);
  }

  protected consumeToken(): TraceqlToken {
    const token = this.token;
    if (token.kind !== 'end') this.#position += 1;
    return token;
  }

  /** Each binary operator can add a level to the AST, which is traversed recursively, so their number is limited. */
  protected consumeOperator(): void {
    this.#operatorCount += 1;
    if (this.#operatorCount > limits.traceqlOperatorsMax)
      this.fail(`query exceeds the limit of ${limits.traceqlOperatorsMax} operators`);
    this.consumeToken();
  }

  protected isSymbol(symbol: TokenSymbol): boolean {
    return this.token.kind === 'symbol' && this.token.symbol === symbol;
  }

  protected isWord(word: string): boolean {
    return this.token.kind === 'word' && this.token.word === word;
  }

  /** Consumes the current token if it is the given symbol or word. */
  protected accept(text: string): boolean {
    const isMatch = this.isSymbol(text as TokenSymbol) || this.isWord(text);
    if (isMatch) this.consumeToken();
    return isMatch;
  }

  protected expectSymbol(symbol: TokenSymbol): void {
    if (!this.accept(symbol)) this.fail(`expected ${symbol}, found ${formatToken(this.token)}`);
  }

  protected expectWord(): string {
    const token = this.consumeToken();
    return token.kind === 'word' ? token.word : this.fail(`unexpected ${formatToken(token)}`, token);
  }

  protected expectEnd(): void {
    if (this.token.kind !== 'end') this.fail(`unexpected ${formatToken(this.token)}`);
  }

  protected fail(message: string, { offset }: Pick<TraceqlToken, 'offset'> = this.token): never {
    throw new TraceqlError(message, offset);
  }

  protected parseList<Item>(parse: () => Item): Item[] {
    return [parse(), ...this.parseRemainingItems(parse)];
  }

  /** Parses any number of list items, each preceded by a comma. */
  protected parseRemainingItems<Item>(parse: () => Item): Item[] {
    const items: Item[] = [];
    while (this.accept(',')) items.push(parse());
    return items;
  }

  protected parseParenthesized<Result>(parse: () => Result): Result {
    this.expectSymbol('(');
    const result = this.parseNested(parse);
    this.expectSymbol(')');
    return result;
  }

  protected parseNested<Result>(parse: () => Result): Result {
    this.#depth += 1;
    if (this.#depth > limits.queryDepthMax)
      this.fail(`brackets are nested more than ${limits.queryDepthMax} levels deep`);
    const result = parse();
    this.#depth -= 1;
    return result;
  }

  protected parseField(): TraceqlField {
    const token = this.token;
    const operand = this.parseOperand();
    return isField(operand) ? operand : this.fail('expected an attribute name such as span.user', token);
  }

  protected parseExpression(minPrecedence: number): Expression {
    let left = this.parseOperand();
    for (;;) {
      const token = this.token;
      const precedence = token.kind === 'symbol' ? (operatorPrecedence[token.symbol] ?? 0) : 0;
      if (token.kind !== 'symbol' || precedence <= minPrecedence) return left;
      // A comparison of a field cannot lengthen a chain of operators, so it does not count toward the operator limit.
      if (isField(left) && precedence === comparePrecedence) this.consumeToken();
      else this.consumeOperator();
      // `^` is right-associative.
      const right = this.parseExpression(token.symbol === '^' ? precedence - 1 : precedence);
      left = this.#buildBinary(left, token, right);
    }
  }

  protected parseOperand(): Expression {
    const token = this.consumeToken();
    switch (token.kind) {
      case 'constant':
        return token.constant;
      case 'attribute': {
        const { level, name } = token;
        return level === 'parent'
          ? this.fail('the parent scope is not supported (use { ... } > { ... } instead)', token)
          : { kind: 'attribute', level, name, type: 'any' };
      }
      case 'word':
        return this.parseKeyword(token.word, token);
      case 'symbol':
        return this.#parseUnary(token);
      default:
        return this.fail('unexpected end of query', token);
    }
  }

  #parseUnary(token: SymbolToken): Expression {
    switch (token.symbol) {
      case '(': {
        const expression = this.parseNested(() => this.parseExpression(0));
        this.expectSymbol(')');
        return expression;
      }
      case '-': {
        const operand = this.parseNested(() => this.parseExpression(unaryMinusPrecedence));
        if (!isNumericType(operand.type)) return this.fail('unary minus requires a number', token);
        if (operand.kind === 'constant') return { ...operand, value: -(operand.value as number) };
        return { kind: 'minus', operand, type: operand.type };
      }
      case '!': {
        const operand = this.parseNested(() => this.parseExpression(notPrecedence));
        return isBooleanType(operand.type)
          ? { kind: 'not', operand, type: 'bool' }
          : this.fail('! requires a boolean operand', token);
      }
      case '{':
        return this.fail(
          'multiple values must be in one quoted string such as "a|b" (for a Grafana variable, use "${NAME:pipe}")',
          token,
        );
      default:
        return this.fail(`unexpected ${token.symbol}`, token);
    }
  }

  protected parseKeyword(word: string, token: TraceqlToken): Expression {
    if (word === 'true' || word === 'false') return { kind: 'constant', value: word === 'true', type: 'bool' };
    const limit = integerLimits.get(word);
    if (limit !== undefined) return { kind: 'constant', value: limit, type: 'int' };
    if (word === 'nil') return { kind: 'constant', value: word, type: 'nil' };
    const type = Object.hasOwn(keywordTypes, word) ? keywordTypes[word] : undefined;
    if (type !== undefined) return { kind: 'constant', value: word, type };
    const name = intrinsicAliases[word] ?? word;
    if (Object.hasOwn(intrinsics, name)) {
      const intrinsicName = name as keyof typeof intrinsics;
      return { kind: 'intrinsic', name: intrinsicName, type: intrinsics[intrinsicName] };
    }
    return this.fail(`unknown identifier ${word} (quote a string, or write an attribute as .${word})`, token);
  }

  #buildBinary(left: Expression, token: SymbolToken, right: Expression): Expression {
    const { symbol } = token;
    if (left.type === 'nil' || right.type === 'nil') return this.#buildNilComparison(left, token, right);
    const areCompatible =
      left.type === right.type ||
      [left, right].some(({ type }) => type === 'any') ||
      (isNumericType(left.type) && isNumericType(right.type));
    if (!areCompatible) this.fail(`${symbol} requires operands of the same type`, token);
    const requireTypes = (isAllowed: (type: ValueType) => boolean): void => {
      if (!isAllowed(left.type) || !isAllowed(right.type))
        this.fail(`${symbol} is not supported for these types`, token);
    };
    if (symbol === '&&' || symbol === '||') {
      requireTypes(isBooleanType);
      return { kind: symbol === '&&' ? 'and' : 'or', left, right, type: 'bool' };
    }
    if (symbol === '=~' || symbol === '!~') {
      requireTypes(isStringType);
      return this.#buildMatch(left, token, right);
    }
    if (compareOperators.includes(symbol)) {
      if (symbol !== '=' && symbol !== '!=') requireTypes((type) => isNumericType(type) || isStringType(type));
      const operator = symbol as CompareOperator;
      return { kind: 'compare', operator, left, right: padTraceId(left, right), type: 'bool' };
    }
    requireTypes(isNumericType);
    return this.#buildArithmetic(left, symbol as ArithmeticOperator, right);
  }

  #buildNilComparison(left: Expression, token: SymbolToken, right: Expression): Expression {
    const operand = left.type === 'nil' ? right : left;
    if (token.symbol !== '=' && token.symbol !== '!=')
      return this.fail(`${token.symbol} cannot be used with nil`, token);
    const alwaysExists =
      operand.kind === 'intrinsic' ||
      (operand.kind === 'attribute' && operand.level === 'resource' && operand.name === 'service.name');
    if (token.symbol === '=' && alwaysExists) this.fail('this field exists on every span and cannot be nil', token);
    return { kind: token.symbol === '=' ? 'missing' : 'exists', operand, type: 'bool' };
  }

  #buildMatch(operand: Expression, token: SymbolToken, pattern: Expression): Expression {
    if (pattern.kind !== 'constant' || typeof pattern.value !== 'string')
      return this.fail(`${token.symbol} requires a quoted regular expression`, token);
    this.#patternCharacters += computeAnchoredPatternCost(pattern.value);
    if (this.#patternCharacters > limits.patternCharactersMax)
      this.fail(`regular expressions exceed the combined limit of ${limits.patternCharactersMax} characters`, token);
    try {
      const isNegated = token.symbol === '!~';
      return { kind: 'match', operand, pattern: compileAnchoredPattern(pattern.value), isNegated, type: 'bool' };
    } catch (error) {
      if (error instanceof PatternError) return this.fail(error.message.replace(/\.$/, ''), token);
      throw error;
    }
  }

  #buildArithmetic(left: Expression, operator: ArithmeticOperator, right: Expression): Expression {
    const type = widenType(left.type, right.type);
    if (left.kind === 'constant' && right.kind === 'constant') {
      const value = applyArithmetic(left.value, operator, right.value);
      return value === undefined ? this.fail('division by zero') : { kind: 'constant', value, type };
    }
    return { kind: 'arithmetic', operator, left, right, type };
  }
}

/** Returns the type of an arithmetic result. For example, `10 * 100ms` is a duration. */
const widenType = (...types: readonly ValueType[]): ValueType =>
  (['any', 'duration', 'float'] as const).find((type) => types.includes(type)) ?? 'int';

/** Trace IDs are compared as 32 digits, so a shorter constant is padded with leading zeros. */
function padTraceId(left: Expression, right: Expression): Expression {
  const isId = left.kind === 'intrinsic' && (left.name === 'trace:id' || left.name === 'link:traceID');
  if (!isId || right.kind !== 'constant' || typeof right.value !== 'string') return right;
  return { ...right, value: right.value.padStart(32, '0') };
}

function formatToken(token: TraceqlToken): string {
  switch (token.kind) {
    case 'end':
      return 'the end of the query';
    case 'symbol':
      return token.symbol;
    case 'word':
      return token.word;
    case 'attribute':
      return `${token.level}.${token.name}`;
    default:
      return String(token.constant.value);
  }
}
