/** Reads what TraceQL says about one span: fields, conditions and calculations. It checks their types. */
import { limits } from '../../common/limits.ts';
import { PatternError } from '../language/pattern.ts';
import { calculate } from './arithmetic.ts';
import {
  aliases,
  type ArithmeticSign,
  type CompareSign,
  type Expression,
  type Field,
  intrinsics,
  type ValueType,
} from './syntax.ts';
import { textPattern, weighTextPattern } from './text-pattern.ts';
import { type Sign, type Token, tokensOf, TraceqlError } from './tokens.ts';

export const compareSigns: readonly string[] = ['=', '!=', '<', '<=', '>', '>='] satisfies CompareSign[];
/** How strongly a sign binds. */
const fieldPower: Readonly<Partial<Record<Sign, number>>> = {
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
const minusPower = 3;
const notPower = 4;

const wordTypes: Readonly<Record<string, ValueType>> = {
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
export const isNumeric = (type: ValueType): boolean => ['int', 'float', 'duration', 'any'].includes(type);
const isText = (type: ValueType): boolean => type === 'string' || type === 'any';
export const isCondition = (type: ValueType): boolean => type === 'bool' || type === 'any';

/** Reads the name of a tag, such as `span.user` or `name`. Throws a TraceqlError. */
export const parseField = (text: string): Field => new ExpressionParser(text).onlyField();

export class ExpressionParser {
  readonly #tokens: readonly Token[];
  #at = 0;
  #depth = 0;
  #patternCharacters = 0;

  constructor(text: string) {
    this.#tokens = tokensOf(text);
  }

  onlyField(): Field {
    const field = this.field();
    this.end();
    return field;
  }

  protected get token(): Token {
    return this.#tokens[this.#at] as Token;
  }

  /** From `token` to the end. */
  protected get ahead(): readonly Token[] {
    return this.#tokens.slice(this.#at);
  }

  protected next(): Token {
    const token = this.token;
    if (token.kind !== 'end') this.#at += 1;
    return token;
  }

  protected isSign(sign: Sign): boolean {
    return this.token.kind === 'sign' && this.token.sign === sign;
  }

  protected isWord(word: string): boolean {
    return this.token.kind === 'word' && this.token.word === word;
  }

  protected take(sign: Sign): void {
    if (!this.isSign(sign)) this.fail(`expected ${sign}, found ${nameOf(this.token)}`);
    this.next();
  }

  protected word(): string {
    const token = this.next();
    return token.kind === 'word' ? token.word : this.fail(`unexpected ${nameOf(token)}`, token);
  }

  protected end(): void {
    if (this.token.kind !== 'end') this.fail(`unexpected ${nameOf(this.token)}`);
  }

  protected fail(message: string, { at }: Pick<Token, 'at'> = this.token): never {
    throw new TraceqlError(message, at);
  }

  protected list<Item>(read: () => Item): Item[] {
    const items = [read()];
    while (this.isSign(',')) {
      this.next();
      items.push(read());
    }
    return items;
  }

  protected inParentheses<Result>(read: () => Result): Result {
    this.take('(');
    const result = this.nested(read);
    this.take(')');
    return result;
  }

  protected nested<Result>(read: () => Result): Result {
    this.#depth += 1;
    if (this.#depth > limits.queryDepthMax)
      this.fail(`brackets can be ${limits.queryDepthMax} deep in each other: leave out some of them`);
    const result = read();
    this.#depth -= 1;
    return result;
  }

  protected field(): Field {
    const token = this.token;
    const operand = this.operand();
    if (operand.kind === 'attribute' || operand.kind === 'intrinsic') return operand;
    return this.fail('expected the name of an attribute, for example span.user', token);
  }

  protected expression(power: number): Expression {
    let left = this.operand();
    for (;;) {
      const token = this.token;
      const signPower = token.kind === 'sign' ? (fieldPower[token.sign] ?? 0) : 0;
      if (token.kind !== 'sign' || signPower <= power) return left;
      this.next();
      // `2 ^ 3 ^ 2` is read from the right.
      const right = this.expression(token.sign === '^' ? signPower - 1 : signPower);
      left = this.#joined(left, token, right);
    }
  }

  protected operand(): Expression {
    const token = this.next();
    switch (token.kind) {
      case 'constant':
        return token.constant;
      case 'attribute': {
        const { level, name } = token;
        return level === 'parent'
          ? this.fail('parent is not supported: ask with { ... } > { ... }', token)
          : { kind: 'attribute', level, name, type: 'any' };
      }
      case 'word':
        return this.named(token.word, token);
      case 'sign':
        return this.#signed(token);
      default:
        return this.fail('unexpected end of the query', token);
    }
  }

  #signed(token: Extract<Token, { kind: 'sign' }>): Expression {
    switch (token.sign) {
      case '(': {
        const expression = this.nested(() => this.expression(0));
        this.take(')');
        return expression;
      }
      case '-': {
        const of = this.nested(() => this.expression(minusPower));
        if (!isNumeric(of.type)) return this.fail('only a number can be negative', token);
        if (of.kind === 'constant') return { ...of, value: -(of.value as number) };
        return { kind: 'minus', of, type: of.type };
      }
      case '!': {
        const of = this.nested(() => this.expression(notPower));
        return isCondition(of.type) ? { kind: 'not', of, type: 'bool' } : this.fail('! needs a condition', token);
      }
      case '{':
        return this.fail(
          'several values stand in quotes, as "a|b": write a variable of Grafana as "${NAME:pipe}"',
          token,
        );
      default:
        return this.fail(`unexpected ${token.sign}`, token);
    }
  }

  protected named(word: string, token: Token): Expression {
    if (word === 'true' || word === 'false') return { kind: 'constant', value: word === 'true', type: 'bool' };
    const limit = integerLimits.get(word);
    if (limit !== undefined) return { kind: 'constant', value: limit, type: 'int' };
    if (word === 'nil') return { kind: 'constant', value: word, type: 'nil' };
    const type = Object.hasOwn(wordTypes, word) ? wordTypes[word] : undefined;
    if (type !== undefined) return { kind: 'constant', value: word, type };
    const name = aliases[word] ?? word;
    if (Object.hasOwn(intrinsics, name)) {
      const known = name as keyof typeof intrinsics;
      return { kind: 'intrinsic', name: known, type: intrinsics[known] };
    }
    return this.fail(
      `unknown name ${word}: write a text in quotes, and an attribute with a dot, for example .${word}`,
      token,
    );
  }

  #joined(left: Expression, token: Extract<Token, { kind: 'sign' }>, right: Expression): Expression {
    const { sign } = token;
    if (left.type === 'nil' || right.type === 'nil') return this.#comparedWithNil(left, token, right);
    const areAlike =
      left.type === right.type ||
      [left, right].some(({ type }) => type === 'any') ||
      (isNumeric(left.type) && isNumeric(right.type));
    if (!areAlike) this.fail(`${sign} needs two values of the same type`, token);
    const bothAre = (fits: (type: ValueType) => boolean): void => {
      if (!fits(left.type) || !fits(right.type)) this.fail(`${sign} is not for these types`, token);
    };
    if (sign === '&&' || sign === '||') {
      bothAre(isCondition);
      return { kind: sign === '&&' ? 'and' : 'or', left, right, type: 'bool' };
    }
    if (sign === '=~' || sign === '!~') {
      bothAre(isText);
      return this.#match(left, token, right);
    }
    if (compareSigns.includes(sign)) {
      if (sign !== '=' && sign !== '!=') bothAre((type) => isNumeric(type) || isText(type));
      return { kind: 'compare', sign: sign as CompareSign, left: left, right: wholeId(left, right), type: 'bool' };
    }
    bothAre(isNumeric);
    return this.#calculated(left, sign as ArithmeticSign, right);
  }

  #comparedWithNil(left: Expression, token: Extract<Token, { kind: 'sign' }>, right: Expression): Expression {
    const of = left.type === 'nil' ? right : left;
    if (token.sign !== '=' && token.sign !== '!=') return this.fail(`${token.sign} is not for nil`, token);
    const isAlwaysThere =
      of.kind === 'intrinsic' || (of.kind === 'attribute' && of.level === 'resource' && of.name === 'service.name');
    if (token.sign === '=' && isAlwaysThere) this.fail('this is never nil: every span has it', token);
    return { kind: token.sign === '=' ? 'missing' : 'exists', of, type: 'bool' };
  }

  #match(of: Expression, token: Extract<Token, { kind: 'sign' }>, pattern: Expression): Expression {
    if (pattern.kind !== 'constant' || typeof pattern.value !== 'string')
      return this.fail(`${token.sign} needs a pattern in quotes`, token);
    this.#patternCharacters += weighTextPattern(pattern.value);
    if (this.#patternCharacters > limits.patternCharactersMax)
      this.fail(
        `all patterns together have at most ${limits.patternCharactersMax} characters: make them shorter`,
        token,
      );
    try {
      return { kind: 'match', of, pattern: textPattern(pattern.value), isDenied: token.sign === '!~', type: 'bool' };
    } catch (error) {
      if (error instanceof PatternError) return this.fail(error.message.replace(/\.$/, ''), token);
      throw error;
    }
  }

  #calculated(left: Expression, sign: ArithmeticSign, right: Expression): Expression {
    const type =
      left.type === 'any' || right.type === 'any' ? 'any' : left.type === right.type ? left.type : widerOf(left, right);
    if (left.kind === 'constant' && right.kind === 'constant') {
      const value = calculate(left.value, sign, right.value);
      return value === undefined ? this.fail('this divides by zero') : { kind: 'constant', value, type };
    }
    return { kind: 'arithmetic', sign, left, right, type };
  }
}

/** `10 * 100ms` is a duration. */
const widerOf = (left: Expression, right: Expression): ValueType =>
  left.type === 'duration' || right.type === 'duration' ? 'duration' : 'float';

/** Trace ids are compared with their zeros in front. */
function wholeId(left: Expression, right: Expression): Expression {
  const isId = left.kind === 'intrinsic' && (left.name === 'trace:id' || left.name === 'link:traceID');
  if (!isId || right.kind !== 'constant' || typeof right.value !== 'string') return right;
  return { ...right, value: right.value.padStart(32, '0') };
}

function nameOf(token: Token): string {
  switch (token.kind) {
    case 'end':
      return 'the end of the query';
    case 'sign':
      return token.sign;
    case 'word':
      return token.word;
    case 'attribute':
      return `${token.level}.${token.name}`;
    default:
      return String(token.constant.value);
  }
}
