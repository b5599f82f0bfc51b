/**
 * Parses one term of a query, such as `service:checkout`, `>200ms`, `user.id=4711` or `or`. Whitespace ends a term,
 * except within quotes and patterns. parse-query.ts has the grammar and combines the terms.
 */
import { findTypoCorrection, findNearestName } from '../../common/nearest-name.ts';
import { nsPerMs, dayMs } from '../../common/units.ts';
import { type Speaker, speakers } from '../../otlp/agents/message-search.ts';
import { extractTraceId, isXrayTraceId } from '../../otlp/trace-id.ts';
import { buildAgentCondition, agentKeywords } from './agent-keywords.ts';
import {
  type ComparisonOperator,
  type SpanCondition,
  type StringTest,
  type TraceCondition,
  type ValueTest,
  negateIf,
} from './query.ts';
import {
  ParseError,
  type QuerySource,
  type SourceRange,
  quoteForMessage,
  type ValueToken,
  type WordToken,
} from './query-source.ts';
import { parseCanonicalInteger } from '../filter/value-predicates.ts';
import {
  fieldKeywords,
  durationKeyPattern,
  foreignOperators,
  foreignKeywords,
  isForeignToSpan,
  type LabelKind,
  labelKeywords,
  mayBeNonString,
  type PeerKeyword,
  peerKeywords,
  primaryAddressKeyword,
  relativeKeywords,
  resolveColumnAlias,
  resolveKeyAlias,
  quoteQueryString,
  spanKinds,
  statuses,
  durationUnits,
  unitNamePrefixes,
} from './keywords.ts';
import { hasAttribute } from './record-condition.ts';
import { anchorPattern, formatPattern } from './wildcards.ts';

export type QueryTerm = SourceRange &
  (
    | { readonly kind: 'spans'; readonly condition: SpanCondition; readonly value: ValueToken | null }
    | { readonly kind: 'traces'; readonly condition: TraceCondition }
    | { readonly kind: 'last'; readonly ms: number }
    | { readonly kind: 'or' }
  );

/** A term split into its three parts, such as `service`, `:` and `checkout`. */
interface RawTerm extends SourceRange {
  readonly key: WordToken;
  readonly operator: string;
  readonly value: ValueToken;
}

const maxLookbackMs = 36_500 * dayMs;

/**
 * Keywords of other query languages: synonyms of `last:` here, and search options in `optionKeywords`. Errors never
 * suggest rewriting them as attribute conditions, which would silently match nothing.
 */
const lookbackKeywords: ReadonlySet<string> = new Set([
  'since',
  'from',
  'after',
  'within',
  'past',
  'lookback',
  'earliest',
  'newer_than',
]);
const optionKeywords: ReadonlySet<string> = new Set([
  'until',
  'before',
  'latest',
  'older_than',
  'limit',
  'sort',
  'has',
  'is',
  '_exists_',
]);

export class TermParser {
  readonly #source: QuerySource;

  constructor(source: QuerySource) {
    this.#source = source;
  }

  /**
   * Parses the term at `start`, where the source must not have a space, bracket or minus. `previousValue` is the value
   * of the preceding term.
   */
  parse(start: number, previousValue: ValueToken | null): QueryTerm {
    const key = this.#source.readQuoted(start) ?? this.#source.match(/[^\s"'(){}:=!<>~]*/y, start);
    const operator = this.#source.match(/[:=!<>~]*/y, key.end);
    if (operator.text === '') return this.#parseBareWord(key, previousValue);
    const nativeOperator = key.text === '' && operator.text === '!' ? '-' : foreignOperators.get(operator.text);
    if (nativeOperator !== undefined)
      throw this.#createForeignOperatorError(operator, nativeOperator, this.#suggestQuotedKey(key));
    const value = this.#source.readValue(operator.end, start);
    return this.#parseTerm({ start, end: value.end, key, operator: operator.text, value });
  }

  /** `isAlias` is set if the key has lost a prefix such as `resource.`, after which it cannot name a column. */
  #parseTerm(rawTerm: RawTerm, { isAlias = false } = {}): QueryTerm {
    const { start, end, key, value } = rawTerm;
    const range = { start, end };
    const toSpanTerm = (condition: SpanCondition): QueryTerm => ({ ...range, kind: 'spans', condition, value });
    const toFieldTerm = (condition: SpanCondition): QueryTerm =>
      toSpanTerm(negateIf(this.#expectOperator(rawTerm, [':', '=', '!=']) === '!=', condition));
    if (key.isQuoted) return toSpanTerm(this.#parseAttribute(rawTerm));
    if (key.text === '') return toSpanTerm({ kind: 'duration', ...this.#parseDurationComparison(rawTerm) });
    // With any other operator, these keywords are attribute names.
    if (rawTerm.operator === ':') {
      if (key.text === primaryAddressKeyword)
        return toSpanTerm(buildLabelCondition({ kind: 'to', isPrimary: true }, value));
      const keyword = Object.values(peerKeywords).find((candidate) => candidate === key.text);
      if (keyword !== undefined) return toSpanTerm(buildLabelCondition({ kind: 'peer', keyword }, value));
      const label = labelKeywords.get(key.text);
      if (label !== undefined) return toSpanTerm(buildLabelCondition({ kind: label }, value));
      const relative = relativeKeywords.find((candidate) => candidate === key.text);
      if (relative !== undefined) return toSpanTerm({ kind: 'relative', relative, test: toStringTest(value) });
      if (key.text === 'span_id' || key.text === 'parent_span_id') return toSpanTerm(parseSpanId(key.text, value));
      if (key.text === 'text') return toSpanTerm({ kind: 'text', text: this.#parseSearchText(rawTerm) });
      if (/^said(\.|$)/.test(key.text))
        return toSpanTerm({ kind: 'text', text: this.#parseSearchText(rawTerm), speaker: this.#parseSpeaker(key) });
      const agentKeyword = agentKeywords.find((candidate) => candidate === key.text);
      if (agentKeyword !== undefined) return toSpanTerm(buildAgentCondition(agentKeyword, toValueTest(value)));
    }
    const field = fieldKeywords.find((candidate) => candidate === key.text);
    switch (field) {
      case 'trace': {
        const id =
          /^(?:0x)?[\da-f-]{16,}$/i.test(value.text) && /^[:=]$/.test(rawTerm.operator)
            ? extractTraceId(value.text)
            : null;
        if (id !== null && value.kind === 'text') return toSpanTerm({ kind: 'trace-id', id });
        if (isMeantAsTraceId(rawTerm))
          throw new ParseError(
            value,
            `${quoteForMessage(value.text)} is not a valid trace ID. Use 16 to 32 hex digits, a UUID, a traceparent value or an X-Ray ID.`,
          );
        return { ...range, kind: 'traces', condition: { kind: 'duration', ...this.#parseDurationComparison(rawTerm) } };
      }
      case 'last':
        return { ...range, kind: 'last', ms: this.#parseLast(rawTerm) };
      case 'service':
        return toFieldTerm({ kind: 'service', test: toStringTest(value) });
      case 'operation':
      case 'name':
        return toFieldTerm({ kind: 'operation', test: toStringTest(value) });
      case 'kind':
        return toFieldTerm({ kind: 'span-kind', value: this.#parseEnum(rawTerm, spanKinds) });
      case 'status':
        return toFieldTerm({ kind: 'status', value: this.#parseEnum(rawTerm, statuses) });
      case undefined:
        return toSpanTerm(this.#parseAttributeOrAlias(rawTerm, isAlias));
      default:
        throw this.#createUnexpectedValueError(field, rawTerm);
    }
  }

  /** Returns the speaker in a key such as `said.user`, or null for a plain `said`. */
  #parseSpeaker(key: WordToken): Speaker | null {
    const name = key.text.slice('said.'.length);
    const speaker = speakers.find((candidate) => candidate === name);
    if (speaker !== undefined || key.text === 'said') return speaker ?? null;
    const nearestName = /^(agent|ai|model)$/i.test(name) ? 'assistant' : findNearestName(name, speakers);
    throw new ParseError(
      key,
      `Unknown speaker ${quoteForMessage(name)}. Use ${speakers.map((candidate) => `\`said.${candidate}:\``).join(' or ')}, or \`said:\` for any speaker.`,
      [this.#source.replaceRange(key, nearestName === undefined ? 'said' : `said.${nearestName}`)],
    );
  }

  #parseSearchText({ key, value }: RawTerm): string {
    const { kind, text } = value;
    if (kind === 'text' && text !== '') return text;
    if (kind === 'pattern') {
      const isPath = !/[\\^$.*+?()[\]{}|]/.test(text);
      throw new ParseError(
        value,
        `\`${key.text}:\` does not support regular expressions. Quote text that contains slashes. To match a regular expression against any attribute, use \`*=/.../\`.`,
        [
          isPath
            ? this.#source.replaceRange(value, quoteQueryString(`/${text}/`))
            : this.#source.replaceRange({ start: key.start, end: value.start }, '*='),
        ],
      );
    }
    throw new ParseError(
      value,
      `\`${key.text}:\` already matches substrings anywhere in a span. Remove the \`*\`.`,
      text === '' ? [] : [this.#source.replaceRange(value, quoteQueryString(text))],
    );
  }

  #createUnexpectedValueError(field: 'error' | 'root', { start, end, key, value }: RawTerm): ParseError {
    const range = { start, end };
    const booleanValue = /^(true|1)$/i.test(value.text) ? true : /^(false|0)$/i.test(value.text) ? false : null;
    const word = booleanValue === null ? null : `${booleanValue ? '' : '-'}${field}`;
    return new ParseError(
      range,
      `\`${field}\` does not take a value. To match an attribute with this name, quote it: \`"${field}"=...\`.`,
      [this.#source.replaceRange(word === null ? key : range, word ?? quoteQueryString(field))],
    );
  }

  /**
   * Parses an attribute condition. If the key is another tool's name for a field, the condition tests that field on
   * spans that have no attribute with this key.
   */
  #parseAttributeOrAlias(rawTerm: RawTerm, isAlias: boolean): SpanCondition {
    const { key, value } = rawTerm;
    const fieldCondition = this.#parseAlias(rawTerm) ?? (isAlias ? null : this.#parseColumnAlias(rawTerm));
    // Applications record X-Ray IDs in attributes with these names.
    if (fieldCondition?.kind === 'trace-id' && !isXrayTraceId(value.text)) return fieldCondition;
    const attributeCondition = this.#parseAttribute(rawTerm);
    if (fieldCondition === null) return attributeCondition;
    const lacksAttribute: SpanCondition = { kind: 'not', operands: hasAttribute(key.text) };
    return { kind: 'or', operands: [attributeCondition, { kind: 'and', operands: [lacksAttribute, fieldCondition] }] };
  }

  #parseAlias(rawTerm: RawTerm): SpanCondition | null {
    const text = resolveKeyAlias(rawTerm.key.text);
    if (text === null) return null;
    if (fieldKeywords.some((field) => field === text) && !canReferToField(rawTerm)) return null;
    if (text === 'error') return parseErrorFlag(rawTerm);
    try {
      const term = this.#parseTerm({ ...rawTerm, key: { ...rawTerm.key, text } }, { isAlias: true });
      return term.kind === 'spans' ? term.condition : null;
    } catch (error) {
      if (error instanceof ParseError) return null;
      throw error;
    }
  }

  /** Returns null unless the key names a column of exports, and the term is a valid test of that column. */
  #parseColumnAlias(rawTerm: RawTerm): SpanCondition | null {
    const { key, operator, value } = rawTerm;
    const column = resolveColumnAlias(key.text);
    if (column === null) return null;
    if (column === 'failed') return parseErrorFlag(rawTerm);
    const isNegated = operator === '!=';
    if (column === 'duration_ms') {
      if (value.kind !== 'text' || !/^\d+(?:\.\d+)?$/.test(value.text) || operator === ':') return null;
      const term = { ...rawTerm, operator: isNegated ? '=' : operator, value: { ...value, text: `${value.text}ms` } };
      return negateIf(isNegated, { kind: 'duration', ...this.#parseDurationComparison(term) });
    }
    if (operator !== '=' && !isNegated) return null;
    if (column === 'status_message') return negateIf(isNegated, buildLabelCondition({ kind: 'status-message' }, value));
    if (column === 'parent_span_id' && value.text === '')
      return negateIf(isNegated !== (value.kind !== 'text'), { kind: 'root' });
    return isSpanId(value) ? negateIf(isNegated, parseSpanId(column, value)) : null;
  }

  /** Parses a term that has no operator. */
  #parseBareWord(word: WordToken, previousValue: ValueToken | null): QueryTerm {
    const range = { start: word.start, end: word.end };
    if (!word.isQuoted) {
      if (word.text === 'or' || word.text === 'OR') return { ...range, kind: 'or' };
      if (word.text === 'error')
        return { ...range, kind: 'spans', condition: { kind: 'status', value: 2 }, value: null };
      if (word.text === 'root') return { ...range, kind: 'spans', condition: { kind: 'root' }, value: null };
    }
    const whitespace = this.#source.match(/\s*/y, word.end);
    const foreignHint = foreignKeywords.get(word.text);
    if (foreignHint !== undefined)
      throw new ParseError(range, `${quoteForMessage(word.text)} is not supported. ${foreignHint.message}`, [
        this.#source.replaceRange({ start: word.start, end: whitespace.end }, foreignHint.fix),
      ]);
    const traceId =
      /^([\da-f]{2}-)?[\da-f]{32}(-|$)/i.test(word.text) || isXrayTraceId(word.text) ? extractTraceId(word.text) : null;
    if (traceId !== null)
      throw new ParseError(
        range,
        `This looks like a trace ID. Run \`quorate trace get ${traceId}\` to show the trace.`,
        [this.#source.replaceRange(word, `trace:${traceId}`)],
      );
    const fixes: string[] = [];
    if (/[:=!<>]/.test(this.#source.text.charAt(whitespace.end))) fixes.push(this.#source.replaceRange(whitespace, ''));
    else if (whitespace.text !== '' && /^(service|operation|name|kind|status|last)$/i.test(word.text))
      fixes.push(this.#source.replaceRange({ start: word.start, end: whitespace.end }, `${word.text.toLowerCase()}:`));
    const nearestName = findTypoCorrection(word.text.toLowerCase(), ['error', 'root']);
    if (nearestName !== undefined) fixes.push(this.#source.replaceRange(word, nearestName));
    if (/^\d.*\D/.test(word.text)) fixes.push(this.#source.replaceRange(word, `>${word.text}`));
    if (previousValue?.kind === 'text')
      fixes.push(
        this.#source.replaceRange(
          { start: previousValue.start, end: word.end },
          quoteQueryString(`${previousValue.text} ${word.text}`),
        ),
      );
    // A word with digits is probably an order or customer ID. Any other word may be part of a longer value.
    const field = word.isQuoted ? 'operation:' : /\d/.test(word.text) ? '*=' : 'text:';
    fixes.push(this.#source.replaceRange(word, `${field}${word.isQuoted ? quoteQueryString(word.text) : word.text}`));
    throw new ParseError(
      range,
      `${quoteForMessage(word.text)} is not a condition on its own. Specify a field, as in \`service:checkout\`, search span text, as in \`text:timeout\`, or match any attribute, as in \`*=4711\`. Quote values that contain spaces.`,
      fixes,
    );
  }

  /**
   * Suggests quoting a key that contains operator characters, as in `guid:x-request-id=7`. Returns the corrected query,
   * or null if the key is already quoted or needs no quotes.
   */
  #suggestQuotedKey(key: WordToken): string | null {
    const fullKey = this.#source.match(/[\w.@/-]+(?:[:~]+[\w.@-]+)+(?=[=<>]|!=)/y, key.start);
    return key.isQuoted || fullKey.text === ''
      ? null
      : this.#source.replaceRange(fullKey, quoteQueryString(fullKey.text));
  }

  #createForeignOperatorError(operator: WordToken, nativeOperator: string, quotedKeyFix: string | null): ParseError {
    const patternStart = this.#source.match(/\s*/y, operator.end).end;
    const pattern = operator.text.includes('~') ? this.#source.readQuoted(patternStart) : null;
    // In PromQL and TraceQL, `=~` and `!~` match whole values.
    const source = pattern?.text ?? '';
    const patternText = nativeOperator + formatPattern(/^[=!]~$/.test(operator.text) ? anchorPattern(source) : source);
    return new ParseError(
      operator,
      `\`${operator.text}\` is not supported. Use \`${nativeOperator}\`${pattern === null ? '' : ' with a regular expression written as `/.../`'}.`,
      [
        quotedKeyFix ??
          (pattern === null
            ? this.#source.replaceRange(operator, nativeOperator)
            : this.#source.replaceRange({ ...operator, end: pattern.end }, patternText)),
      ],
    );
  }

  /** Returns the term's operator, or throws if it is not in `allowed`. */
  #expectOperator<Operator extends string>(
    { key, operator, value }: RawTerm,
    allowed: readonly [Operator, ...Operator[]],
  ): Operator {
    const match = allowed.find((candidate) => candidate === operator);
    if (match !== undefined) return match;
    const range = { start: key.end, end: value.start };
    throw new ParseError(
      range,
      `\`${operator}\` cannot be used ${key.text === '' ? 'with a span duration' : `with \`${key.text}\``}. Use ${allowed.map((candidate) => `\`${candidate}\``).join(' or ')}.`,
      [this.#source.replaceRange(range, allowed[0])],
    );
  }

  #parseEnum({ key, value }: RawTerm, allowed: readonly string[]): number {
    // Also accept the OTLP names, such as `SPAN_KIND_SERVER` and `STATUS_CODE_ERROR`.
    const word = value.text.toLowerCase().replace(/^(span_kind|status_code)_/, '');
    const index = value.kind === 'text' ? allowed.indexOf(word) : -1;
    if (index !== -1) return index;
    const nearestName = /^fail/i.test(word) ? 'error' : findNearestName(word, allowed);
    throw new ParseError(
      value,
      `${quoteForMessage(value.text)} is not a valid ${key.text}. Use ${allowed.slice(0, -1).join(', ')} or ${allowed.at(-1)}. To match an attribute with this name, quote it: \`"${key.text}"=...\`.`,
      key.text === 'status' && /^[1-5]\d\d$/.test(value.text)
        ? [this.#source.replaceRange({ start: key.start, end: value.end }, formatHttpStatusQuery(value.text))]
        : nearestName === undefined
          ? [this.#source.replaceRange({ start: key.start, end: value.start }, `${quoteQueryString(key.text)}=`)]
          : [this.#source.replaceRange(value, nearestName)],
    );
  }

  #suggestFieldFixes({ key, value }: RawTerm): readonly string[] {
    const name = key.isQuoted ? '' : key.text.toLowerCase();
    const quotedKeyFix = this.#suggestQuotedKey(key);
    if (quotedKeyFix !== null) return [quotedKeyFix];
    const [, lookback] = /^(?:now)?-?(\d+(?:\.\d+)?(?:ms|[smhdw]))$/.exec(value.text) ?? [];
    if (lookback !== undefined && lookbackKeywords.has(name))
      return [this.#source.replaceRange({ start: key.start, end: value.end }, `last:${lookback}`)];
    if (lookbackKeywords.has(name) || optionKeywords.has(name)) return [];
    const column = key.isQuoted ? null : resolveColumnAlias(key.text);
    if (column !== null && column !== key.text) return [this.#source.replaceRange(key, column)];
    const nearestName = key.isQuoted
      ? undefined
      : findTypoCorrection(name, [...fieldKeywords, ...relativeKeywords, 'version']);
    return [
      ...(nearestName === undefined ? [] : [this.#source.replaceRange(key, nearestName)]),
      this.#source.replaceRange({ start: key.end, end: value.start }, '='),
    ];
  }

  #parseAttribute(rawTerm: RawTerm): SpanCondition {
    const { key, operator, value } = rawTerm;
    if (operator === ':') {
      throw new ParseError(
        key,
        `Unknown field ${quoteForMessage(key.text)}. Valid fields are \`service\`, \`operation\`, \`kind\`, \`status\`, \`version\`, \`to\`, \`span_id\`, \`status_message\` and \`text\`, plus \`tool\`, \`model\`, \`agent\`, \`conversation\` and \`said\` for AI agents. To match an attribute, use \`=\`.`,
        this.#suggestFieldFixes(rawTerm),
      );
    }
    const isAnyKey = !key.isQuoted && key.text === '*';
    if (!isAnyKey && !key.isQuoted && key.text.includes('*'))
      throw new ParseError(
        key,
        'Attribute names cannot contain wildcards. Use the full name, or `*` on its own to match any attribute.',
      );
    const buildCondition = (test: ValueTest): SpanCondition => ({
      kind: 'attribute',
      key: isAnyKey ? null : key.text,
      test,
    });
    const checkedOperator = this.#expectOperator(rawTerm, ['=', '!=', '<', '<=', '>', '>=']);
    if (isAnyKey && checkedOperator === '!=')
      throw new ParseError(
        rawTerm,
        'This would match almost every span. Use `-*=` to find spans that do not have this value.',
        [this.#source.replaceRange({ start: key.start, end: value.start }, '-*=')],
      );
    if (checkedOperator === '=') return buildCondition(toValueTest(value));
    if (checkedOperator !== '!=')
      return buildCondition({ kind: 'compare', operator: checkedOperator, value: this.#parseNumber(rawTerm) });
    if (value.kind !== 'any')
      return {
        kind: 'and',
        operands: [buildCondition({ kind: 'exists' }), { kind: 'not', operands: buildCondition(toValueTest(value)) }],
      };
    const rawKey = this.#source.text.slice(key.start, key.end);
    throw new ParseError(
      rawTerm,
      `This condition can never match. Use \`-${rawKey}=*\` to find spans without the attribute.`,
      [this.#source.replaceRange(rawTerm, `-${rawKey}=*`)],
    );
  }

  #parseNumber({ key, value }: RawTerm): number | bigint {
    const number = value.kind === 'text' && /^[-+]?[\d.]/.test(value.text) ? Number(value.text) : Number.NaN;
    // Adding zero turns negative zero into zero.
    if (Number.isFinite(number) && !value.isQuoted)
      return Number.isSafeInteger(number) ? number + 0 : (parseCanonicalInteger(value.text) ?? number);
    if (/^\d{4}-\d\d-\d\d/.test(value.text))
      throw new ParseError(value, 'Expected a number, such as 5 or 0.25. To select spans by time, use the time range.');
    // Any other attribute, such as a timeout, does not mean the duration of its span.
    const durationFixes = durationKeyPattern.test(key.text)
      ? [this.#source.replaceRange(key, /^trace/i.test(key.text) ? 'trace' : '')]
      : [];
    throw new ParseError(
      value,
      'Expected a number, such as 5 or 0.25. To filter by span duration, omit the attribute name, as in `>200ms`.',
      value.isQuoted ? [this.#source.replaceRange(value, value.text)] : durationFixes,
    );
  }

  #parseDurationComparison(rawTerm: RawTerm): { readonly operator: ComparisonOperator; readonly ns: bigint } {
    const operator = this.#expectOperator(rawTerm, ['>', '>=', '<', '<=', '=']);
    return { operator, ns: this.#parseDurationNs(rawTerm.value, 'ms') };
  }

  #parseLast(rawTerm: RawTerm): number {
    this.#expectOperator(rawTerm, [':', '=']);
    const lastMs = Number(this.#parseDurationNs(rawTerm.value, 'h') / nsPerMs);
    if (lastMs > 0 && lastMs <= maxLookbackMs) return lastMs;
    throw new ParseError(rawTerm.value, '`last:` must be between 1ms and 36500d, for example `last:1h`.');
  }

  /** Parses a duration such as `1m30s` or `1.5s`. Fractions of a nanosecond are truncated. */
  #parseDurationNs(value: ValueToken, defaultUnit: string): bigint {
    let totalNs = 0n;
    if (value.kind !== 'text' || !/^\d/.test(value.text))
      throw new ParseError(
        value,
        `${quoteForMessage(value.text)} is not a valid duration. Use a number and a unit, as in 200ms or 1m30s.`,
      );
    for (const [part, integerDigits = '', fractionDigits = '', unit = ''] of value.text.matchAll(
      /(\d+)(?:\.(\d+))?(\D*)/g,
    )) {
      const unitNs = durationUnits.get(unit);
      if (unitNs === undefined) {
        // Grafana and Elasticsearch write a month as `M`, so it must not become a minute.
        const lowercaseUnit = unit === 'M' ? unit : unit.toLowerCase();
        const word = unitNamePrefixes.find(([prefix]) => lowercaseUnit.startsWith(prefix))?.[1] ?? lowercaseUnit;
        const number = part.slice(0, part.length - unit.length);
        throw new ParseError(
          value,
          `${quoteForMessage(value.text)} ${unit === '' ? 'has no unit' : `has an unknown unit, ${quoteForMessage(unit)}`}. Valid units are ns, us, ms, s, m, h, d and w.`,
          [
            ...(unit === '' ? [this.#source.removeRange({ start: value.end, end: value.end })] : []),
            this.#source.replaceRange(value, value.text.replace(part, `${number}${unit === '' ? defaultUnit : word}`)),
          ],
        );
      }
      totalNs += (BigInt(integerDigits + fractionDigits) * unitNs) / 10n ** BigInt(fractionDigits.length);
    }
    return totalNs;
  }
}

/**
 * Whether the term's key may be treated as an alias of a built-in span field. False for existence tests (`key=*`),
 * which would match every span, and for keys such as `event.name`, which do not describe the span itself.
 */
const canReferToField = ({ key, value }: RawTerm): boolean => value.kind !== 'any' && !isForeignToSpan(key.text);

/** Parses a test such as `failed=true`. Returns null if the value is no boolean. */
function parseErrorFlag({ operator, value }: RawTerm): SpanCondition | null {
  if (!/^!?=(true|false|yes|no|0|1)$/i.test(`${operator}${value.text}`)) return null;
  return negateIf(/^(false|no|0)$/i.test(value.text) !== (operator === '!='), { kind: 'status', value: 2 });
}

const isSpanId = ({ kind, text }: ValueToken): boolean => kind === 'text' && /^(?:0x)?[\da-f]{16}$/i.test(text);

function parseSpanId(field: 'span_id' | 'parent_span_id', value: ValueToken): SpanCondition {
  if (isSpanId(value)) return { kind: 'span-id', field, id: value.text.slice(-16).toLowerCase() };
  throw new ParseError(value, `${quoteForMessage(value.text)} is not a valid span ID. Use 16 hex digits.`);
}

/** Whether a `trace` term that has no valid ID was meant to have one, and not a duration. */
function isMeantAsTraceId({ operator, value }: RawTerm): boolean {
  if (operator === ':') return !/^(?:[\d.]+(?:[nuµμm]?s|[mhdw]))+$/.test(value.text);
  return operator === '=' && /^(?:0x)?[\da-f-]{16,}$/i.test(value.text) && !/^\d+d$/.test(value.text);
}

/** Matches both the current and the deprecated name of the attribute. */
const formatHttpStatusQuery = (code: string): string =>
  `(http.response.status_code=${code} or http.status_code=${code})`;

/** A lone `*` matches any non-empty value. */
function buildLabelCondition(
  label:
    | { readonly kind: LabelKind }
    | { readonly kind: 'to'; readonly isPrimary: true }
    | { readonly kind: 'peer'; readonly keyword: PeerKeyword },
  value: ValueToken,
): SpanCondition {
  if (value.kind !== 'any') return { ...label, test: toStringTest(value) };
  return { kind: 'not', operands: { ...label, test: { kind: 'equals', text: '' } } };
}

function toStringTest({ kind, text }: ValueToken): StringTest {
  switch (kind) {
    case 'text':
      return { kind: 'equals', text };
    case 'pattern':
      return { kind: 'pattern', pattern: text };
    default:
      return { kind: 'prefix', text };
  }
}

function toValueTest(value: ValueToken): Exclude<ValueTest, { kind: 'compare' }> {
  if (value.kind === 'any') return { kind: 'exists' };
  const test = toStringTest(value);
  return test.kind === 'equals' ? { ...test, isString: value.isQuoted || !mayBeNonString(test.text) } : test;
}
