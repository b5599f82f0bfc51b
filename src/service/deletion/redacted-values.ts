/**
 * Determines how redaction affects one test of a deletion's condition. The stamp of each span
 * (otlp/redaction/redaction-stamp.ts) records what may have changed, so the results apply to any history of flags.
 */
import { primaryAddressKeys } from '../../otlp/address-keys.ts';
import { addressKeys } from '../../otlp/peer-address.ts';
import { AttributeNames } from '../../otlp/attribute-names.ts';
import { placeholderKey, unsampledKey } from '../../otlp/logs/placeholder.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import { maskCardNumbers } from '../../otlp/redaction/card-numbers.ts';
import { redactedName } from '../../otlp/redaction/genai-filter.ts';
import { tagsByField } from '../../otlp/redaction/redactor.ts';
import {
  mayRemoveAttribute,
  mayReplaceSpanName,
  type RedactionRules,
  hashDigits,
} from '../../otlp/redaction/redaction-rules.ts';
import { peerKeys } from '../../otlp/span-peer.ts';
import type { PatternTest, LeafCondition, SpanCondition, StringTest, ValueTest } from '../../query/language/query.ts';
import { compilePattern, mayMatchAlphabet } from '../../query/language/pattern.ts';
import { compileStringTest } from '../../query/filter/string-predicates.ts';
import { parseCanonicalInteger, parseDecimal } from '../../query/filter/value-predicates.ts';
import {
  encodeStamp,
  factKinds,
  listCoveringRuleFacts,
  listEffectFacts,
  listRuleFacts,
  type StampRules,
  type StampTest,
  toEffectFact,
  toKeyFact,
} from '../../otlp/redaction/redaction-stamp.ts';

/** A condition on a value that redaction can change. */
export type ValueCondition = Extract<LeafCondition, { readonly test: unknown } | { readonly text: string }>;

export type UnknownCause = 'hashed' | 'foreign-hash' | 'removed' | 'masked';

/** Describes the spans whose stamp passes `stamp`, and that also meet `spans` if it is given. */
export interface StampedSpans {
  readonly stamp: StampTest;
  readonly spans?: SpanCondition;
}

const hashPattern = `^[0-9a-f]{${hashDigits}}$`;
export const hashFormatTest: PatternTest = { kind: 'pattern', pattern: hashPattern };
/** A masked card number consists of groups of at least three asterisks. */
const cardMask = '***';
const bodyPrefix = `${bodyKey}.`;
const promptRules: RedactionRules = { remove: [], hash: [], hashKey: new Uint8Array(0), cards: false, prompts: true };
/** These facts record a hash outside the attributes, for example in a status message. */
const hashedFieldFacts = Object.values(tagsByField).flatMap((tags) =>
  tags.map((tag) => toEffectFact('removedPart', tag)),
);

const isAddressTest = ({ kind }: ValueCondition): boolean => kind === 'to' || kind === 'peer';

const isFullTextTest = (condition: ValueCondition): boolean =>
  condition.kind === 'text' && condition.speaker === undefined;

export const isHashLike = (value: string): boolean => new RegExp(hashPattern).test(value);

const isExistenceTest = (condition: ValueCondition): boolean =>
  condition.kind === 'attribute' && condition.test.kind === 'exists';

/** Returns the facts that mean that a value which the condition reads may be stored as a hash. */
export function listHashFacts(condition: ValueCondition, mapKeys = listMapKeys(condition)): string[] {
  const keys = getAttributeKeys(condition);
  return [...listCoveringRuleFacts('hashRule', keys), ...listEffectFacts('hashedPart', keys && [...keys, ...mapKeys])];
}

/** The maps that a dotted name reaches into. The stamp has the names of a body's entries, but not those of other maps. */
const listMapKeys = (condition: ValueCondition): string[] =>
  condition.kind === 'attribute' && condition.key !== null && getAttributeKeys(condition)?.length === 1
    ? listMapNames(condition.key)
    : [];

/** Lists the spans that may have passed the test before redaction. `hashKey` is null if this node has none. */
export function listUnknownSpans(
  condition: ValueCondition,
  hashKey: Uint8Array | null,
): (StampedSpans & { readonly cause: UnknownCause })[] {
  const keys = getAttributeKeys(condition);
  const unknown: ReturnType<typeof listUnknownSpans> = [
    ...listRemovalTests(condition).map((stamp) => ({ cause: 'removed' as const, stamp })),
    { cause: 'hashed', stamp: { facts: listEffectFacts('hashedMap', keys && [...keys, ...listMapKeys(condition)]) } },
  ];
  // No address can be derived from a hashed URL.
  const hasHash = isAddressTest(condition) ? {} : { spans: withTest(condition, hashFormatTest) };
  if (isDecidedByHash(condition)) {
    const unless = hashKey === null ? [] : [toKeyFact(hashKey)];
    unknown.push({ cause: 'foreign-hash', stamp: { facts: listHashFacts(condition), unless }, ...hasHash });
    // If the original values have the format of a hash, that format is no evidence of earlier hashing.
    if (!isHashLike(getExactValue(condition) ?? ''))
      unknown.push({ cause: 'foreign-hash', stamp: { facts: listEffectFacts('rehashed', keys) }, ...hasHash });
  } else if (!isExistenceTest(condition))
    unknown.push({ cause: 'hashed', stamp: { facts: listHashFacts(condition) }, ...hasHash });
  if (mayOverlapCard(condition)) unknown.push({ cause: 'masked', ...selectMaskedSpans(condition) });
  return unknown.filter(({ stamp }) => stamp.facts.length > 0);
}

/** Lists the spans that can pass the test only because redaction changed them. */
export function listFalseMatches(condition: ValueCondition): StampedSpans[] {
  const keys = getAttributeKeys(condition);
  const matches = listRenamedSpans(condition);
  // A substring, prefix, pattern or comparison would match the hashes of unrelated values by chance.
  if (getExactValue(condition) === null && !isExistenceTest(condition)) {
    const chanceTest = buildChanceMatchTest(condition);
    if (chanceTest !== null)
      matches.push({ stamp: { facts: listHashFacts(condition) }, spans: withHashTest(condition, chanceTest) });
    if (chanceTest !== null && (isFullTextTest(condition) || condition.kind === 'status-message'))
      matches.push({ stamp: { facts: hashedFieldFacts } });
    if (keys !== null)
      matches.push({
        stamp: { facts: listCoveringRuleFacts('hashRule', keys) },
        spans: withHashTest(condition, hashFormatTest),
      });
  }
  // `service:""` would match every span whose service name was removed.
  if (passesWhenAbsent(condition))
    matches.push(...[...listRemovalTests(condition), { facts: listHashFacts(condition) }].map((stamp) => ({ stamp })));
  // A negated class can match an asterisk, but not the digit that it masks.
  if (condition.kind !== 'text' && condition.test.kind === 'pattern' && /\[\^|\\[DWP]/.test(condition.test.pattern))
    matches.push(selectMaskedSpans(condition));
  return matches.filter(({ stamp }) => stamp.facts.length > 0);
}

/** Redaction replaces some span and event names with "redacted", which `text:ted` or `operation:re*` would match. */
function listRenamedSpans(condition: ValueCondition): StampedSpans[] {
  const test = { kind: 'equals', text: redactedName.toString() } as const;
  const eventName = { kind: 'attribute', key: 'event.name', test: { ...test, isString: true } } as const;
  const ruleFacts = (['removeRule', 'hashRule'] as const).flatMap((kind) =>
    listCoveringRuleFacts(kind, [eventName.key]),
  );
  const stamp = { facts: [factKinds.prompts, ...(condition.kind === 'operation' ? [] : ruleFacts)] };
  if (condition.kind === 'text')
    return isFullTextTest(condition) && test.text.includes(condition.text)
      ? [{ stamp, spans: { kind: 'or', operands: [{ kind: 'operation', test }, eventName] } }]
      : [];
  const readsName =
    condition.kind === 'operation' || (condition.kind === 'attribute' && condition.key === eventName.key);
  if (!readsName || (condition.test.kind !== 'prefix' && condition.test.kind !== 'pattern')) return [];
  return compileStringTest(condition.test)(redactedName, 0, redactedName.length)
    ? [{ stamp, spans: withTest(condition, test) }]
    : [];
}

function selectMaskedSpans(condition: ValueCondition): StampedSpans {
  const key = condition.kind === 'attribute' ? condition.key : null;
  return {
    // A hashed value is not masked.
    stamp: { facts: [factKinds.maskedCard], unless: key === null ? [] : listCoveringRuleFacts('hashRule', [key]) },
    spans:
      condition.kind === 'text'
        ? { kind: 'text', text: cardMask }
        : withTest(condition, { kind: 'pattern', pattern: RegExp.escape(cardMask) }),
  };
}

function listRemovalTests(condition: ValueCondition): StampTest[] {
  const value = getExactValue(condition) ?? undefined;
  if (condition.kind === 'operation')
    return mayReplaceSpanName(promptRules, value) ? [{ facts: [factKinds.prompts] }] : [];
  const keys = getAttributeKeys(condition);
  const keysAndMaps = keys && [...keys, ...listMapKeys(condition)];
  return [
    {
      facts: [
        ...new Set([
          ...listCoveringRuleFacts('removeRule', keysAndMaps),
          ...listEffectFacts('removedPart', keysAndMaps),
        ]),
      ],
    },
    ...(keys ?? [null])
      .filter((key) => mayRemoveAttribute(promptRules, key, value))
      .map((key) => ({
        facts: [factKinds.prompts],
        unless: key === null ? [] : listCoveringRuleFacts('keepRule', [key]),
      })),
  ];
}

/**
 * Returns the stamp to assume for spans that these rules redacted before stamps existed. It has only the effects that
 * the rules suggest: `login.password` may name an entry of the map `login`, and any rule one of a log record's body.
 */
export function inferStamp(rules: StampRules): string {
  const listMaps = (names: readonly string[]): string[] =>
    names.flatMap((name) => [bodyKey, ...name.matchAll(/\./g).map(({ index }) => name.slice(0, index))]);
  return encodeStamp([
    ...listRuleFacts(rules),
    ...(rules.cards ? [factKinds.maskedCard] : []),
    ...listMaps(rules.remove).map((name) => toEffectFact('removedPart', name)),
    ...listMaps(rules.hash).map((name) => toEffectFact('hashedPart', name)),
    ...(new AttributeNames(rules.hash).has(Buffer.from(bodyKey)) ? [toEffectFact('hashedMap', bodyKey)] : []),
  ]);
}

/** The attributes that the condition reads. Null means all of them. */
export function getAttributeKeys(condition: ValueCondition): readonly string[] | null {
  switch (condition.kind) {
    case 'attribute':
      if (condition.key === null) return null;
      // The join of log records adds these after redaction.
      if (condition.key === placeholderKey || condition.key === unsampledKey) return [];
      // This key also tests the names of events, which a rule for Jaeger's `event` field covers.
      if (condition.key === 'event.name') return [condition.key, 'event'];
      return condition.key.startsWith(bodyPrefix)
        ? [condition.key, condition.key.slice(bodyPrefix.length)]
        : [condition.key];
    case 'service':
      return ['service.name'];
    case 'version':
      return ['service.version'];
    case 'to':
      return condition.isPrimary === true ? primaryAddressKeys : addressKeys;
    case 'peer':
      return peerKeys;
    case 'operation':
    case 'tenant':
    case 'writer':
      return [];
    default:
      return null;
  }
}

export const getExactValue = (condition: ValueCondition): string | null =>
  condition.kind !== 'text' && condition.test.kind === 'equals' ? condition.test.text : null;

/** Returns a condition on the same field with a different test. */
export function withTest(condition: ValueCondition, test: StringTest): SpanCondition {
  const valueTest: ValueTest = test.kind === 'equals' ? { ...test, isString: true } : test;
  if (condition.kind === 'text') return { kind: 'attribute', key: null, test: valueTest };
  return condition.kind === 'attribute' ? { ...condition, test: valueTest } : { ...condition, test };
}

/** Like `withTest`, for a pattern of whole hashes. In the name of a peer, a port can follow the hash. */
const withHashTest = (condition: ValueCondition, test: PatternTest): SpanCondition =>
  withTest(condition, condition.kind === 'peer' ? { ...test, pattern: `${test.pattern.slice(0, -1)}(?::|$)` } : test);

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
      return { kind: 'pattern', pattern: `^[0-9e]{${hashDigits}}$` };
    default:
      return null;
  }
}

/**
 * Matches the hashes that contain `literal`. Returns null if no hash can contain it, or if it is a whole hash, which
 * does not match by chance.
 */
function buildHashTest(literal: string, { isPrefix = false } = {}): PatternTest | null {
  const otherDigits = hashDigits - literal.length;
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
  if (condition.kind === 'text' || isAddressTest(condition) || condition.test.kind !== 'equals') return false;
  const { test } = condition;
  if (!('isString' in test) || test.isString || parseCanonicalInteger(test.text) !== null) return true;
  // `1.50` also matches the double 1.5. Searching for the hash of that double is not safe, because the string "1.5",
  // which does not match, has the same hash.
  const numericValue = parseDecimal(test.text);
  return Number.isNaN(numericValue) || String(numericValue) === test.text;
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
