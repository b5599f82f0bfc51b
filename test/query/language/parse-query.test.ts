import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { speakers } from '../../../src/otlp/agents/message-search.ts';
import { buildAgentCondition, agentKeywords } from '../../../src/query/language/agent-keywords.ts';
import { conditionKinds } from '../../../src/query/filter/condition-kinds.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery, QueryError } from '../../../src/query/language/parse-query.ts';
import type {
  ComparisonOperator,
  Query,
  SpanCondition,
  TraceCondition,
  ValueTest,
} from '../../../src/query/language/query.ts';
import { isDeep } from '../../support/depth.ts';
import { relativeKeywords } from '../../../src/query/language/keywords.ts';

const numRuns = isDeep ? 100_000 : 600;
const ms = 1_000_000n;

const and = (...operands: SpanCondition[]): SpanCondition => ({ kind: 'and', operands });
const or = (...operands: SpanCondition[]): SpanCondition => ({ kind: 'or', operands });
const not = (operand: SpanCondition): SpanCondition => ({ kind: 'not', operands: operand });
const service = (text: string): SpanCondition => ({ kind: 'service', test: { kind: 'equals', text } });
const spanDuration = (operator: ComparisonOperator, ns: bigint): SpanCondition => ({ kind: 'duration', operator, ns });
const attribute = (key: string | null, value: ValueTest): SpanCondition => ({ kind: 'attribute', key, test: value });
const equals = (key: string | null, text: string): SpanCondition =>
  attribute(key, { kind: 'equals', text, isString: false });
const equalsString = (key: string, text: string): SpanCondition =>
  attribute(key, { kind: 'equals', text, isString: true });
const error: SpanCondition = { kind: 'status', value: 2 };
const root: SpanCondition = { kind: 'root' };

const some = (spans: SpanCondition): TraceCondition => ({ kind: 'some', spans });
const none = (spans: SpanCondition): TraceCondition => ({ kind: 'none', spans });
const traceDuration = (operator: ComparisonOperator, ns: bigint): TraceCondition => ({
  kind: 'duration',
  operator,
  ns,
});

function getQueryError(text: string): QueryError {
  try {
    parseQuery(text);
  } catch (thrown) {
    if (thrown instanceof QueryError) return thrown;
    throw thrown;
  }
  throw new Error(`${text} parsed without an error`);
}

describe('span conditions', () => {
  const rows: [string, SpanCondition][] = [
    ['', and()],
    ['  \n ', and()],
    ['service:checkout', service('checkout')],
    ['service=checkout', service('checkout')],
    ['service!=checkout', not(service('checkout'))],
    ['service:""', service('')],
    ['service:магазин', service('магазин')],
    ['operation:"POST /orders"', { kind: 'operation', test: { kind: 'equals', text: 'POST /orders' } }],
    ['name:GET*', { kind: 'operation', test: { kind: 'prefix', text: 'GET' } }],
    ['operation:"GET /"*', { kind: 'operation', test: { kind: 'prefix', text: 'GET /' } }],
    ['operation:/^GET .*/', { kind: 'operation', test: { kind: 'pattern', pattern: '^GET .*' } }],
    ['kind:SERVER', { kind: 'span-kind', value: 2 }],
    ['status:unset', { kind: 'status', value: 0 }],
    ['error root', and(error, root)],
    ['error >200ms', and(error, spanDuration('>', 200n * ms))],
    ['<=1m30s', spanDuration('<=', 90_000n * ms)],
    ['>=1.5us', spanDuration('>=', 1_500n)],
    ['=2µs', spanDuration('=', 2_000n)],
    ['user.id=007', equals('user.id', '007')],
    ['user.id="007"', equalsString('user.id', '007')],
    ['user.id=anna', equalsString('user.id', 'anna')],
    ['a=true', equals('a', 'true')],
    ['a!=1', and(attribute('a', { kind: 'exists' }), not(equals('a', '1')))],
    ['a=*', attribute('a', { kind: 'exists' })],
    ['a=b*', attribute('a', { kind: 'prefix', text: 'b' })],
    ['a>-1.5e3', attribute('a', { kind: 'compare', operator: '>', value: -1500 })],
    ['a>9007199254740993', attribute('a', { kind: 'compare', operator: '>', value: 9_007_199_254_740_993n })],
    ['http.url=https://x/y?a=b&c=d', equalsString('http.url', 'https://x/y?a=b&c=d')],
    ['at=12:30:00', equalsString('at', '12:30:00')],
    ['"my key"=5', equals('my key', '5')],
    ['tool:pay_credit', buildAgentCondition('tool', { kind: 'equals', text: 'pay_credit', isString: true })],
    ['-tool:*', not(buildAgentCondition('tool', { kind: 'exists' }))],
    ['conversation:17', buildAgentCondition('conversation', { kind: 'equals', text: '17', isString: false })],
    ['text:"steel burr"', { kind: 'text', text: 'steel burr' }],
    ['text=burr', equalsString('text', 'burr')],
    ['said:"steel burr"', { kind: 'text', text: 'steel burr', speaker: null }],
    ['said.user:burr', { kind: 'text', text: 'burr', speaker: 'user' }],
    // With any operator but a colon, agent keywords remain attribute names, for backward compatibility.
    ['model=T', equalsString('model', 'T')],
    ['tool!=a', and(attribute('tool', { kind: 'exists' }), not(equalsString('tool', 'a')))],
    ['*=007', equals(null, '007')],
    ['"*"=007', equals('*', '007')],
    ['"service"=5', equals('service', '5')],
    [String.raw`a='it\'s\n"\\"'`, equalsString('a', 'it\'s\n"\\"')],
    ['-error', not(error)],
    ['-(error or root)', not(or(error, root))],
    ['error root OR root error', or(and(error, root), and(root, error))],
    ['(error or root) error', and(or(error, root), error)],
  ];
  test.each(rows)('parses %s', (text, spans) => {
    expect(parseQuery(text)).toEqual({ traces: some(spans), lastMs: null });
    expect(parseQuery(`{${text}}`)).toEqual({ traces: some(spans), lastMs: null });
  });
});

describe('values that start with a slash', () => {
  const path = (text: string): SpanCondition => equalsString('p', text);
  const pattern = (text: string): SpanCondition => attribute('p', { kind: 'pattern', pattern: text });
  const rows: [string, SpanCondition][] = [
    ['p=/users/{id}', path('/users/{id}')],
    ['p=/cart or p=/', or(path('/cart'), path('/'))],
    ['p=/cart p=/x/', and(path('/cart'), pattern('x'))],
    ['p=/^/api/v1/', pattern('^/api/v1')],
    [String.raw`p=/a\/b c/`, pattern('a/b c')],
    ['(p=/(a|b)$/)', pattern('(a|b)$')],
    [String.raw`(p=/\)/)`, pattern(String.raw`\)`)],
  ];
  test.each(rows)('parses %s', (text, spans) => {
    expect(parseQuery(text).traces).toEqual(some(spans));
  });
});

describe('trace conditions', () => {
  const rows: [string, TraceCondition, number | null][] = [
    ['last:1h', some(and()), 3_600_000],
    ['last:1w error', some(error), 604_800_000],
    ['error last:2d or root', some(or(error, root)), 172_800_000],
    ['trace>2s', traceDuration('>', 2_000n * ms), null],
    ['!{error}', none(error), null],
    ['trace>2s error root', { kind: 'and', operands: [some(and(error, root)), traceDuration('>', 2_000n * ms)] }, null],
    ['{error} {} !{root}', { kind: 'and', operands: [some(error), some(and()), none(root)] }, null],
    ['{error}or{root}', { kind: 'or', operands: [some(error), some(root)] }, null],
    [
      '({error} or trace<1s) {root} last:1m',
      { kind: 'and', operands: [{ kind: 'or', operands: [some(error), traceDuration('<', 1_000n * ms)] }, some(root)] },
      60_000,
    ],
  ];
  test.each(rows)('parses %s', (text, traces, lastMs) => {
    expect(parseQuery(text)).toEqual({ traces, lastMs });
  });
});

describe('keywords that apply to the whole trace when used without braces', () => {
  const rows: [string, sameAs: string][] = [
    ['agent:support tool:pay_credit', '{tool:pay_credit} {agent:support}'],
    [
      'conversation:c-1 agent:support tool:pay_credit error',
      '{tool:pay_credit error} {conversation:c-1} {agent:support}',
    ],
    ['conversation:c-1 error trace>2s last:1h', '{error} {conversation:c-1} trace>2s last:1h'],
    ['(agent:a or agent:b) error', '{error} {agent:a or agent:b}'],
    ['-agent:support error', '{error} !{agent:support}'],
    ['agent:a error or root', '({error} {agent:a}) or {root}'],
    ['agent:a or error', '{agent:a or error}'],
    ['agent:a agent:b', '{agent:a} {agent:b}'],
    ['-agent:*', '!{agent:*}'],
    ['(agent:a or error) tool:pay', '({tool:pay} {agent:a}) or {error tool:pay}'],
    ['(conversation:c error) tool:pay', '{error tool:pay} {conversation:c}'],
    ['(-said:refund or error) tool:pay', '({tool:pay} !{said:refund}) or {error tool:pay}'],
    ['-(agent:a or error)', '{-error} !{agent:a}'],
    ['-(agent:a error)', '!{agent:a} or {-error}'],
    ['root -(-agent:a or -error)', '{root error} {agent:a}'],
    ['(root or agent:a or error) tool:pay', '({tool:pay} {agent:a}) or {(root or error) tool:pay}'],
    ['-(root agent:a error)', '!{agent:a} or {-(root error)}'],
    ['(root or error) agent:a', '{root or error} {agent:a}'],
    ['said.user:refund tool:pay_credit error', '{tool:pay_credit error} {said.user:refund}'],
  ];
  test.each(rows)('parses %s', (text, sameAs) => {
    expect(parseQuery(text)).toEqual(parseQuery(sameAs));
  });
  test('requires braces if separating the scopes would produce too many alternatives', () => {
    const text = Array.from({ length: 30 }, (_, n) => `(agent:a${n} or n=${n})`).join(' ');
    expect(() => parseQuery(text)).toThrow('braces');
    expect(formatQuery(parseQuery(`{${text}}`))).toBe(`{${text}}`);
  });
  test('restricts the keywords to one span inside braces', () => {
    const { traces } = parseQuery('{agent:support error}');
    expect(traces.kind).toBe('some');
    expect(formatQuery({ traces, lastMs: null })).toBe('{agent:support error}');
  });
});

describe('syntax errors', () => {
  const rows: [string, invalidPart: string, suggestion: string | null][] = [
    ['error servce:checkout', 'servce', 'error service:checkout'],
    ['tool:pay agent:a error {root}', 'tool:pay', '{tool:pay error} {agent:a} {root}'],
    ['said.agent:burr', 'said.agent', 'said.assistant:burr'],
    ['said:bur*', 'bur*', 'said:"bur"'],
    ['agent:a error last:1h {root}', 'agent:a', '{error} {agent:a} last:1h {root}'],
    ['servce:checkout kind:sever', 'servce', 'service:checkout kind:server'],
    ['SERVICE:checkout', 'SERVICE', 'service:checkout'],
    ['host:web1', 'host', 'host=web1'],
    ['eror', 'eror', 'error'],
    ['timeout', 'timeout', 'text:timeout'],
    ['pay_8812 error', 'pay_8812', '*=pay_8812 error'],
    ['4711', '4711', '*=4711'],
    ['4bf92f3577b34da6a3ce929d0e0e4736', '4bf92f3577b34da6a3ce929d0e0e4736', 'trace:4bf92f3577b34da6a3ce929d0e0e4736'],
    ['ERROR', 'ERROR', 'error'],
    ['250ms', '250ms', '>250ms'],
    ['*!=a', '*!=a', '-*=a'],
    ['*:a', '*', '*=a'],
    ['operation:GET /a b', '/a', 'operation:"GET /a b"'],
    ['service:"checkout', '"checkout', 'service:"checkout"'],
    ['operation:"POST /orders error', '"POST /orders error', 'operation:"POST /orders" error'],
    ['{service:checkout error', '{', '{service:checkout error}'],
    ['(error or root', '(', '(error or root)'],
    ['(error}', '}', '(error)'],
    ['error)', ')', 'error'],
    ['{error {root}', '{', '{error} {root}'],
    ['a="x"b=1', 'b', 'a="x" b=1'],
    ['service: checkout', 'service:', 'service:checkout'],
    ['service:', 'service:', null],
    ['trace > 2s', 'trace', 'trace>2s'],
    ['trace:2s', ':', 'trace>2s'],
    ['>200sec', '200sec', '>200s'],
    ['>5 sec', '5', '>5s'],
    ['>5 error', '5', '>5ms error'],
    ['last:24', '24', 'last:24h'],
    ['last:0s', '0s', null],
    ['last:1h last:2h', 'last:2h', 'last:1h'],
    ['(last:1h error)', 'last:1h', '(error) last:1h'],
    ['status:500', '500', '(http.response.status_code=500 or http.status_code=500)'],
    ['status:failed', 'failed', 'status:error'],
    ['service checkout', 'service', 'service:checkout'],
    // These must not be corrected to the most similar keyword, which has a different meaning.
    ['node:web1', 'node', 'node=web1'],
    ['port:80', 'port', 'port=80'],
    ['role:admin', 'role', 'role=admin'],
    ['cost:5m', 'cost', 'cost=5m'],
    ['device:phone', 'device', 'device=phone'],
    ['guid:x-request-id=r-17', 'guid', '"guid:x-request-id"=r-17'],
    ['k8s:pod:restarts>3', 'k8s', '"k8s:pod:restarts">3'],
    ['x~y=up', '~', '"x~y"=up'],
    ['since:1h', 'since', 'last:1h'],
    ['from:now-15m', 'from', 'last:15m'],
    ['since:2026-12-01', 'since', null],
    ['limit:10', 'limit', null],
    ['error=false', 'error=false', '-error'],
    ['!error', '!', '-error'],
    ['-{error}', '-', '!{error}'],
    ['--error', '-', 'error'],
    ['-trace>2s', '-', null],
    ['error or', 'or', 'error'],
    ['or error', 'or', 'error'],
    ['error ()', '()', 'error'],
    ['error -', '-', 'error'],
    ['error or trace>2s', 'trace>2s', '{error} or trace>2s'],
    ['{error} (root or >1s) root', 'root', '{error} {(root or >1s) root}'],
    ['a!=*', 'a!=*', '-a=*'],
    ['a>"5"', '"5"', 'a>5'],
    ['http.*=5', 'http.*', null],
    ['text:steel*', 'steel*', 'text:"steel"'],
    ['text:*', '*', null],
    ['text:""', '""', null],
    ['text:/cart/', '/cart/', 'text:"/cart/"'],
    ['text:/a.*b/', '/a.*b/', '*=/a.*b/'],
    ['text:steel burr', 'burr', 'text:"steel burr"'],
    ['a=/(/', '/(/', 'a="/(/"'],
    ['a=/(?=b)/', '/(?=b)/', 'a="/(?=b)/"'],
    ['operation:/^GET .*', '/^GET', 'operation:/^GET .*/'],
    [String.raw`a="C:\data"`, String.raw`\d`, String.raw`a="C:\\data"`],
  ];
  test.each(rows)('reports the position and a suggestion for %s', (text, invalidPart, suggestion) => {
    const { position, length, suggestion: actualSuggestion } = getQueryError(text);
    expect(text.slice(position, position + length)).toBe(invalidPart);
    expect(actualSuggestion).toBe(suggestion);
  });

  test('rejects queries that are too long, too deeply nested, or have oversized patterns', () => {
    const nest = (depth: number): string => `${'('.repeat(depth)}error${')'.repeat(depth)}`;
    expect(parseQuery(nest(limits.queryDepthMax)).traces).toEqual(some(error));
    expect(getQueryError(nest(limits.queryDepthMax + 1)).message).toContain('deep');
    expect(getQueryError(`{}${'&&{}'.repeat(4_090)}`).name).toBe('QueryError');
    expect(parseQuery('error'.padEnd(limits.queryCharactersMax)).traces).toEqual(some(error));
    expect(getQueryError('error'.padEnd(limits.queryCharactersMax + 1)).message).toContain(
      `${limits.queryCharactersMax} characters`,
    );
    const long = 'x'.repeat(limits.patternSizeMax);
    expect(parseQuery(`a=/${long}/ b=/${long}/`).traces).toMatchObject({ kind: 'some' });
    expect(getQueryError(`a=/${long}/ b=/${long}/ c=/${long}/`).message).toContain('1024 characters');
    expect(getQueryError(`a=/${long}x/`).message).toContain('too large');
    expect(getQueryError('a=/x{501}/').message).toContain('too large');
  });
});

describe('docs/search.md', () => {
  const page = readFileSync(join(import.meta.dirname, '../../../docs/search.md'), 'utf8');
  const extractCode = (text = ''): string[] =>
    [...text.matchAll(/`([^`]+)`/g)].map(([, code = '']) => code.replaceAll(String.raw`\|`, '|'));
  /** Returns the cells of each table row that starts with a code span. */
  const parseTableRows = (text: string): string[][] =>
    text.split('\n').flatMap((line) => (line.startsWith('| `') ? [line.split(' | ')] : []));
  const mistakes = page.split('\n## ').find((section) => section.startsWith('Common mistakes')) ?? '';
  const examples = page.replace(mistakes, '');

  test.each(parseTableRows(examples).flatMap(([first]) => extractCode(first)))('round-trips the example %s', (text) => {
    expect(parseQuery(formatQuery(parseQuery(text)))).toEqual(parseQuery(text));
  });

  test('has an example of each kind of condition', () => {
    const trees = parseTableRows(examples).flatMap(([first]) =>
      extractCode(first).map((text) => parseQuery(text).traces),
    );
    const text = JSON.stringify(trees, (_, value: unknown) => (typeof value === 'bigint' ? String(value) : value));
    for (const kind of Object.keys(conditionKinds)) expect(text).toContain(`"kind":"${kind}"`);
  });

  test.each(parseTableRows(mistakes).map((row) => row.flatMap(extractCode)))(
    'rejects %s and suggests %s',
    (invalid = '', corrected = '') => {
      expect(getQueryError(invalid).suggestion).toBe(corrected);
    },
  );
});

/**
 * Generates trees in the form that `parseQuery` returns: `and` and `or` have at least two operands, and `isString` is
 * set unless the text can be a number or a boolean.
 */
const trees = ((): fc.Arbitrary<Query> => {
  const text = fc.oneof(
    fc.string(),
    fc.string({ unit: 'binary', maxLength: 5 }),
    fc.constantFrom(
      'checkout',
      'GET /a',
      '/a/',
      '/^a',
      'a*',
      '*',
      '7',
      'true',
      'or',
      'a=b',
      '-x',
      '\\',
      '{id}',
      '"',
      'Infinity',
    ),
  );
  const number = fc.double({ noNaN: true, noDefaultInfinity: true }).map((value) => value + 0);
  // Integers that a double cannot represent exactly are bigints.
  const comparisonValue = fc.oneof(
    number.filter((value) => !Number.isInteger(value) || Number.isSafeInteger(value)),
    fc.bigInt({ min: 2n ** 53n, max: 2n ** 64n }),
  );
  const pattern = fc.constantFrom(
    '',
    '^GET .*$',
    'a/b',
    '/',
    ' ',
    'a b/c d',
    String.raw`\)`,
    '[(]',
    String.raw`a \=`,
    String.raw`\\`,
    '"',
    'x\ny',
    '}',
  );
  const stringTest = fc.oneof(
    fc.record({ kind: fc.constant('equals' as const), text }),
    fc.record({ kind: fc.constant('prefix' as const), text }),
    fc.record({ kind: fc.constant('pattern' as const), pattern }),
  );
  const valueTest: fc.Arbitrary<ValueTest> = fc.oneof(
    fc.constant({ kind: 'exists' as const }),
    fc.record({ kind: fc.constant('equals' as const), text, isString: fc.constant(true) }),
    fc.record({
      kind: fc.constant('equals' as const),
      text: fc.oneof(number.map(String), fc.constantFrom('true', 'false', '007', '+5', '.5', '0x1F')),
      isString: fc.constant(false),
    }),
    fc.record({
      kind: fc.constant('compare' as const),
      operator: fc.constantFrom('<', '<=', '>', '>='),
      value: comparisonValue,
    }),
    stringTest.filter((candidate) => candidate.kind !== 'equals'),
  );
  const duration = fc.record({
    kind: fc.constant('duration' as const),
    operator: fc.constantFrom<ComparisonOperator[]>('<', '<=', '>', '>=', '='),
    ns: fc.oneof(
      fc.bigInt({ min: 0n, max: 2n ** 64n }),
      fc.nat(5_000).map((count) => BigInt(count) * 1_000n * ms),
    ),
  });
  const compound = <Part>(part: fc.Arbitrary<Part>): fc.Arbitrary<{ kind: 'and' | 'or'; operands: Part[] }> =>
    fc.record({ kind: fc.constantFrom('and', 'or'), operands: fc.array(part, { minLength: 2, maxLength: 4 }) });
  const { spans } = fc.letrec<{ spans: SpanCondition }>((tie) => ({
    spans: fc.oneof(
      { depthSize: 'small', withCrossShrink: true },
      fc.record({ kind: fc.constantFrom('service', 'operation', 'version', 'to'), test: stringTest }),
      fc.record({ kind: fc.constant('span-kind' as const), value: fc.nat(5) }),
      fc.record({ kind: fc.constant('status' as const), value: fc.nat(2) }),
      fc.record({
        kind: fc.constant('relative' as const),
        relative: fc.constantFrom(...relativeKeywords),
        test: stringTest,
      }),
      fc.constant(root),
      fc.record({ kind: fc.constant('text' as const), text: text.filter((value) => value !== '') }),
      fc.record({
        ...{ kind: fc.constant('text' as const), text: text.filter((value) => value !== '') },
        speaker: fc.constantFrom(null, ...speakers),
      }),
      duration,
      fc.record({ kind: fc.constant('attribute' as const), key: fc.option(text), test: valueTest }),
      compound(tie('spans')),
      tie('spans').map(not),
      fc
        .tuple(fc.constantFrom(...agentKeywords), valueTest)
        .map(([keyword, value]) => (value.kind === 'compare' ? root : buildAgentCondition(keyword, value))),
      fc
        .tuple(fc.option(text), valueTest)
        .map(([key, value]) => and(attribute(key, { kind: 'exists' }), not(attribute(key, value)))),
    ),
  }));
  const group = fc.oneof({ weight: 9, arbitrary: spans }, { weight: 1, arbitrary: fc.constant(and()) });
  const { traces } = fc.letrec<{ traces: TraceCondition }>((tie) => ({
    traces: fc.oneof(
      { depthSize: 'small', withCrossShrink: true },
      fc.record({ kind: fc.constantFrom('some', 'none'), spans: group }),
      duration,
      compound(tie('traces')),
    ),
  }));
  return fc.record({ traces, lastMs: fc.option(fc.integer({ min: 1, max: 36_500 * 86_400_000 })) });
})();

test('parses a formatted query back into the same tree', async () => {
  await fc.assert(
    fc.property(trees, (query) => {
      const text = formatQuery(query);
      fc.pre(text.length <= limits.queryCharactersMax);
      expect(parseQuery(text), text).toEqual(query);
    }),
    { numRuns },
  );
});

test('formats non-canonical trees as equivalent queries', () => {
  const spans = and(and(), { kind: 'or', operands: [] }, or(root));
  expect(formatQuery({ traces: some(spans), lastMs: null })).toBe('>=0s <0s root');
  expect(formatQuery({ traces: { kind: 'and', operands: [] }, lastMs: null })).toBe('trace>=0s');
  const pattern = 'a b=';
  expect(formatQuery({ traces: some({ kind: 'service', test: { kind: 'pattern', pattern } }), lastMs: null })).toBe(
    String.raw`service:/a b\=/`,
  );
});

/** Keywords, values and punctuation of the query language, from which random queries are assembled. */
const tokens = fc.constantFrom(
  ...['service', 'kind', 'a', 'trace', 'last', 'error', 'root', 'or', 'and', 'not', 'server', '5', '200ms', '1h'],
  ...['.', '~', ':', '=', '!=', '!', '<', '>', '>=', '==', '-', '(', ')', '{', '}', '!{', '"', "'", '/', '\\'],
  ...['*', '^', ' ', ' ', ' ', '\n', '&&'],
);

test('parses any text or rejects it with a QueryError whose suggestion is valid', async () => {
  const text = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.array(tokens, { maxLength: 30 }).map((drawnTokens) => drawnTokens.join('')),
  );
  await fc.assert(
    fc.property(text, (query) => {
      try {
        expect(parseQuery(formatQuery(parseQuery(query)))).toEqual(parseQuery(query));
      } catch (thrown) {
        if (!(thrown instanceof QueryError)) throw thrown;
        expect(thrown.position).toBeGreaterThanOrEqual(0);
        expect(thrown.position + thrown.length).toBeLessThanOrEqual(query.length);
        if (thrown.suggestion !== null) parseQuery(thrown.suggestion);
      }
    }),
    { numRuns: numRuns * 5 },
  );
});

// Exponential backtracking would hang this test, and unbounded recursion would throw a RangeError.
test('parses a repetitive query of the maximum length, or rejects it with a QueryError', async () => {
  await fc.assert(
    fc.property(fc.array(tokens, { minLength: 1, maxLength: 4 }), (drawnTokens) => {
      const fragment = drawnTokens.join('');
      try {
        parseQuery(fragment.repeat(limits.queryCharactersMax / fragment.length));
      } catch (thrown) {
        expect(thrown).toBeInstanceOf(QueryError);
      }
    }),
    { numRuns: numRuns / 4 },
  );
});
