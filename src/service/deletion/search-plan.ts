/**
 * Adapts the condition of a deletion to what is stored. The operator writes it in terms of spans as they were sent, but
 * redaction changes values before they are stored, and a complex pattern reads only the beginning of a long value.
 *
 * A deletion is irreversible, so the planned query selects only traces that are known to match. A test that cannot be
 * decided from a stored span counts as false, or as true where it is negated, and is reported as a gap.
 */
import type { DeletionGap } from '../../common/api-types.ts';
import { addressKeys } from '../../otlp/address-keys.ts';
import { AttributeNames } from '../../otlp/attribute-names.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import { maskCardNumbers } from '../../otlp/redaction/card-numbers.ts';
import {
  computeRedactionHash,
  mayRemoveAttribute,
  mayReplaceSpanName,
  type RedactionRules,
} from '../../otlp/redaction/redaction-rules.ts';
import {
  everySpan,
  type PatternTest,
  type Query,
  type LeafCondition,
  type SpanCondition,
  type StringTest,
  type TraceCondition,
  type ValueTest,
} from '../../query/language/query.ts';
import { compilePattern, mayMatchAlphabet } from '../../query/language/pattern.ts';
import { compileStringTest } from '../../query/filter/string-predicates.ts';
import { parseCanonicalInteger, parseDecimal } from '../../query/filter/value-predicates.ts';
import { createGap } from './gaps.ts';

/** A condition on a value that redaction can change. */
type ValueCondition = Extract<LeafCondition, { readonly test: unknown } | { readonly text: string }>;

const noSpan: SpanCondition = { kind: 'or', operands: [] };
const hashLength = 16;
const hashPattern = `^[0-9a-f]{${hashLength}}$`;
const hashFormatTest: PatternTest = { kind: 'pattern', pattern: hashPattern };
/** A masked card number consists of groups of at least three asterisks. */
const cardMask = '***';
/** Represents all attributes in the names of a gap, as in the query `*=4711`. */
const anyAttribute = '*';
/**
 * Pattern matching cannot yield within a value. At this multiple of a search's budget, the slowest patterns take about
 * half a second.
 */
const patternBudgetFactor = 16;

export class DeletionSearchPlan {
  readonly query: Query;
  readonly #rules: RedactionRules | null;
  readonly #hashedNames: AttributeNames;
  /** The affected attributes, by gap reason. */
  readonly #namesByReason = new Map<PlanGapReason, Set<string>>();
  /** Attributes that are compared with a plain value, and that this node does not hash. */
  readonly #plainKeys = new Set<string>();

  /** `ruleNames` is null if this node redacts nothing. */
  constructor(query: Query, rules: RedactionRules | null) {
    this.#rules = rules;
    this.#hashedNames = new AttributeNames(rules?.hash ?? []);
    this.query = { ...query, traces: this.#planTraceCondition(query.traces) };
  }

  /** Grows while the query runs, because a pattern limit is reported only once a value has exceeded it. */
  get gaps(): DeletionGap[] {
    return [...this.#namesByReason].map(([reason, nameSet]) => {
      const names = [...nameSet];
      const list = names.map((name) => (name === anyAttribute ? 'any attribute' : name)).join(', ');
      return createGap(reason, names, gapMessageFormatters[reason](list));
    });
  }

  /**
   * A query for evidence that another node, or this node with earlier flags, hashed an attribute that the condition
   * compares with a plain value, and the gap to report if the query matches. Null if the condition has no such
   * attribute.
   */
  get foreignHashProbe(): { readonly query: Query; readonly gap: DeletionGap } | null {
    const keys = [...this.#plainKeys];
    if (keys.length === 0) return null;
    const buildHashCondition = (key: string): SpanCondition => ({
      kind: 'and',
      operands: [
        { kind: 'attribute', key, test: hashFormatTest },
        // Require a letter: a value of 16 decimal digits is far more likely to be a number than a hash.
        { kind: 'attribute', key, test: { kind: 'pattern', pattern: '[a-f]' } },
      ],
    });
    const message = `Some values of ${keys.join(', ')} look like --redact-hash output, but this node does not hash them. If they are hashes, repeat the deletion on a node with the flags and key that stored them, or delete by the hash.`;
    return {
      query: { traces: { kind: 'some', spans: { kind: 'or', operands: keys.map(buildHashCondition) } }, lastMs: null },
      gap: createGap('hashed-attribute', keys, message),
    };
  }

  #planTraceCondition(condition: TraceCondition): TraceCondition {
    switch (condition.kind) {
      case 'and':
      case 'or':
        return { ...condition, operands: condition.operands.map((operand) => this.#planTraceCondition(operand)) };
      case 'some':
      case 'none':
        return { ...condition, spans: this.#planSpanCondition(condition.spans, condition.kind === 'none') };
      default:
        return condition;
    }
  }

  #planSpanCondition(condition: SpanCondition, isNegated: boolean): SpanCondition {
    switch (condition.kind) {
      case 'and':
      case 'or':
        return {
          ...condition,
          operands: condition.operands.map((operand) => this.#planSpanCondition(operand, isNegated)),
        };
      case 'not':
        return { ...condition, operands: this.#planSpanCondition(condition.operands, !isNegated) };
      case 'predicate':
        return { ...condition, operands: this.#planSpanCondition(condition.operands, isNegated) };
      case 'span-kind':
      case 'status':
      case 'trace-id':
      case 'tenant-set':
      case 'root':
      case 'duration':
        return condition;
      default:
        return this.#planValueCondition(condition, isNegated);
    }
  }

  #planValueCondition(condition: ValueCondition, isNegated: boolean): SpanCondition {
    const name = getConditionName(condition);
    const hashing = this.#classifyHashing(condition);
    const value = getExactValue(condition);
    const rules = this.#rules;
    const storedValueCondition = this.#extendPatternBudget(condition, isNegated);
    if (condition.kind === 'attribute' && condition.key !== null && hashing === 'none')
      if (value !== null && !new RegExp(hashPattern).test(value)) this.#plainKeys.add(condition.key);
    if (rules === null) return storedValueCondition;

    /** Conditions for the spans that are known to pass the test, and for the spans on which it cannot be decided. */
    const passingConditions: SpanCondition[] = [];
    const undecidedConditions: SpanCondition[] = [];
    const isExistenceTest = condition.kind === 'attribute' && condition.test.kind === 'exists';
    if (hashing !== 'none' && !isExistenceTest && (!isDecidedByHash(condition) || this.#readsHashedBody(condition))) {
      this.#reportGap('hashed-attribute', name);
      undecidedConditions.push(withTest(condition, hashFormatTest));
    }
    // A substring, prefix, pattern or comparison would match the hashes of unrelated values by chance.
    const mayMatchByChance = hashing !== 'none' && value === null && !isExistenceTest;
    const chanceTest = mayMatchByChance
      ? hashing === 'whole'
        ? hashFormatTest
        : buildChanceMatchTest(condition)
      : null;
    passingConditions.push(
      chanceTest === null
        ? storedValueCondition
        : {
            kind: 'and',
            operands: [storedValueCondition, { kind: 'not', operands: withTest(condition, chanceTest), isGuard: true }],
          },
    );
    const hashInput = condition.kind === 'text' && condition.speaker === undefined ? condition.text : value;
    // Any attribute can be a map with a hashed entry, so this does not depend on the name.
    if (hashInput !== null && rules.hash.length > 0 && condition.kind !== 'operation') {
      const hash = computeRedactionHash(rules.hashKey, Buffer.from(hashInput));
      // `quorate export` and `quorate import` resend stored spans, whose hashes the receiving node hashes again.
      for (const text of [hash, computeRedactionHash(rules.hashKey, Buffer.from(hash))])
        passingConditions.push(withTest(condition, { kind: 'equals', text }));
      if (hashing !== 'none') this.#reportGap('hash-key', name);
    }
    // A value is hashed before card numbers are masked.
    if (rules.cards && hashing !== 'whole' && mayOverlapCard(condition)) {
      this.#reportGap('masked-value', name);
      undecidedConditions.push(
        condition.kind === 'text'
          ? { kind: 'text', text: cardMask }
          : withTest(condition, { kind: 'pattern', pattern: RegExp.escape(cardMask) }),
      );
    }
    if (mayBeRemoved(condition, rules)) {
      this.#reportGap('removed-attribute', name);
      if (isNegated) return everySpan;
      // `service:""` would match every span whose service name was removed.
      if (passesWhenAbsent(condition)) return noSpan;
    }
    return { kind: 'or', operands: isNegated ? [...passingConditions, ...undecidedConditions] : passingConditions };
  }

  /**
   * Returns `whole` if the value that the condition tests is stored as a hash, and `part` if only some of the tested
   * values may be.
   */
  #classifyHashing(condition: ValueCondition): 'none' | 'part' | 'whole' {
    const rules = this.#rules?.hash ?? [];
    const keys = getAttributeKeys(condition);
    if (keys === null) return rules.length > 0 ? 'part' : 'none';
    if (keys.some((key) => this.#hashedNames.has(Buffer.from(key)))) return 'whole';
    return keys.some((key) => hasNestedRule(rules, key)) ? 'part' : 'none';
  }

  /** A log record's body is often a map, which is hashed as a whole, so its entries have no hashes of their own. */
  #readsHashedBody(condition: ValueCondition): boolean {
    return this.#hashedNames.has(Buffer.from(bodyKey)) && (getAttributeKeys(condition)?.includes(bodyKey) ?? true);
  }

  /** Lets a pattern read more of each value than it does in a search, and reports a gap if a value is longer still. */
  #extendPatternBudget(condition: ValueCondition, isNegated: boolean): ValueCondition {
    if (condition.kind === 'text' || condition.test.kind !== 'pattern') return condition;
    const onUndecided = (): boolean => {
      this.#reportGap('pattern-limit', getConditionName(condition));
      return isNegated;
    };
    return { ...condition, test: { ...condition.test, prefixLimit: { workFactor: patternBudgetFactor, onUndecided } } };
  }

  #reportGap(reason: PlanGapReason, name: string): void {
    this.#namesByReason.set(reason, (this.#namesByReason.get(reason) ?? new Set<string>()).add(name));
  }
}

type PlanGapReason = keyof typeof gapMessageFormatters;

const gapMessageFormatters = {
  'hashed-attribute': (names: string) =>
    `The condition on ${names} cannot be checked against values that --redact-hash stores as a hash. Use key="exact value", without a pattern, prefix or comparison. The entries of a hashed map cannot be matched at all.`,
  'hash-key': (names: string) =>
    `The condition on ${names} was also checked against the hash of its value. Spans that were hashed with a different --redact-key-file are not found.`,
  'removed-attribute': (names: string) =>
    `The condition on ${names} tests data that --redact or --redact-prompts may have removed before it was stored. The rest of such a trace remains: select it by another attribute or by its ID.`,
  'masked-value': (names: string) =>
    `The condition on ${names} may match digits that --redact-cards has masked. The rest of such a trace remains: select it by another attribute or by its ID.`,
  'pattern-limit': (names: string) =>
    `The pattern for ${names} is too complex to be matched against the full length of some long values. Simplify it: a short pattern without {n} is always matched against the whole value.`,
} as const;

/** The attributes that the condition reads. Null means all of them. */
function getAttributeKeys(condition: ValueCondition): readonly string[] | null {
  switch (condition.kind) {
    case 'attribute':
      return condition.key === null ? null : [condition.key];
    case 'service':
      return ['service.name'];
    case 'version':
      return ['service.version'];
    case 'to':
      return addressKeys;
    case 'operation':
    case 'tenant':
    case 'writer':
      return [];
    default:
      return null;
  }
}

const getConditionName = (condition: ValueCondition): string =>
  condition.kind === 'attribute' ? (condition.key ?? anyAttribute) : `${condition.kind}:`;

/** Whether a rule such as `login.password` names an entry of the map `key`. Any rule can name an entry of a body. */
const hasNestedRule = (ruleNames: readonly string[], key: string): boolean =>
  ruleNames.some((rule) => key === bodyKey || rule.startsWith(`${key}.`));

const getExactValue = (condition: ValueCondition): string | null =>
  condition.kind !== 'text' && condition.test.kind === 'equals' ? condition.test.text : null;

/** Returns a condition on the same field with a different test. */
function withTest(condition: ValueCondition, test: StringTest): SpanCondition {
  const valueTest: ValueTest = test.kind === 'equals' ? { ...test, isString: true } : test;
  if (condition.kind === 'text') return { kind: 'attribute', key: null, test: valueTest };
  return condition.kind === 'attribute' ? { ...condition, test: valueTest } : { ...condition, test };
}

/**
 * Returns a test for the hashes that could meet `condition` by chance, or null if none could. The test is as narrow as
 * possible, because a span with such a hash is not selected even if another of its values matches.
 */
function buildChanceMatchTest(condition: ValueCondition): PatternTest | null {
  if (condition.kind === 'text') return buildHashTest(condition.text);
  const { test } = condition;
  switch (test.kind) {
    case 'prefix':
      return buildHashTest(test.text, { isPrefix: true });
    case 'pattern':
      if (!mayMatchAlphabet(test.pattern, '0123456789abcdef')) return null;
      return buildHashTest(compilePattern(test.pattern).requiredSubstring?.toString() ?? '');
    case 'compare':
      // A hash that consists of decimal digits and `e` can parse as a number.
      return { kind: 'pattern', pattern: `^[0-9e]{${hashLength}}$` };
    default:
      return null;
  }
}

/**
 * Matches the hashes that contain `literal`. Returns null if no hash can contain it, or if it is a whole hash, which
 * does not match by chance.
 */
function buildHashTest(literal: string, { isPrefix = false } = {}): PatternTest | null {
  const otherDigits = hashLength - literal.length;
  if (otherDigits <= 0 || !/^[0-9a-f]*$/.test(literal)) return null;
  // For a very short literal, match every hash. Many hashes contain it anyway, and one alternative per offset would
  // exceed the size limit for patterns.
  if (literal.length < 3 && !isPrefix) return hashFormatTest;
  const alternatives = Array.from(
    { length: isPrefix ? 1 : otherDigits + 1 },
    (_, offset) => `[0-9a-f]{${offset}}${literal}[0-9a-f]{${otherDigits - offset}}`,
  );
  return { kind: 'pattern', pattern: `^(?:${alternatives.join('|')})$` };
}

/** Whether every value that passes the test has the hash of the test's text. */
function isDecidedByHash(condition: ValueCondition): boolean {
  // An address is derived from one of several attributes, depending on their values.
  if (condition.kind === 'text' || condition.kind === 'to' || condition.test.kind !== 'equals') return false;
  const { test } = condition;
  if (!('isString' in test) || test.isString || parseCanonicalInteger(test.text) !== null) return true;
  // `1.50` also matches the double 1.5. Searching for the hash of that double is not safe, because the string "1.5",
  // which does not match, has the same hash.
  const numericValue = parseDecimal(test.text);
  return Number.isNaN(numericValue) || String(numericValue) === test.text;
}

function mayBeRemoved(condition: ValueCondition, rules: RedactionRules): boolean {
  const value = getExactValue(condition) ?? undefined;
  if (condition.kind === 'operation') return mayReplaceSpanName(rules, value);
  const keys = getAttributeKeys(condition);
  if (keys === null) return mayRemoveAttribute(rules, null);
  return keys.some((key) => mayRemoveAttribute(rules, key, value) || hasNestedRule(rules.remove, key));
}

function passesWhenAbsent(condition: ValueCondition): boolean {
  if (condition.kind === 'attribute' || condition.kind === 'text' || condition.kind === 'operation') return false;
  return compileStringTest(condition.test)(new Uint8Array(0), 0, 0);
}

/** Whether the test could match the digits of a card number, which redaction masks. */
function mayOverlapCard(condition: ValueCondition): boolean {
  const hasCard = (text: string): boolean => maskCardNumbers(Buffer.from(text)) !== null;
  if (condition.kind === 'text') return hasCard(condition.text) || /^[ -]?\d|\d[ -]?$/.test(condition.text);
  const { test } = condition;
  switch (test.kind) {
    case 'exists':
      return false;
    case 'equals':
      return hasCard(test.text);
    case 'prefix':
      return hasCard(test.text) || /\d[ -]?$/.test(test.text);
    case 'compare':
      return true;
    default:
      // Apart from escaped punctuation, any digit, wildcard, class or escape sequence may match a digit.
      return /[\d.[\\]/.test(test.pattern.replaceAll(/\\\W/g, ''));
  }
}
