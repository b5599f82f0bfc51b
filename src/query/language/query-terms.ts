/**
 * One term of a query, from its text: `service:checkout`, `>200ms`, `user.id=4711`, `or`. Spaces end a term, except in
 * quotes and patterns. parse-query.ts has the grammar, and joins the terms.
 */
import { misspeltName, nearestName } from '../../common/nearest-name.ts';
import { type Speaker, speakers } from '../../otlp/agents/said.ts';
import { extractTraceId } from '../../otlp/trace-id.ts';
import { agentCondition, agentWords } from './agent-words.ts';
import type { Comparison, SpanCondition, TextTest, TraceCondition, ValueTest } from './query.ts';
import { Mistake, type QueryText, type Range, shown, type Value, type Word } from './query-values.ts';
import { integerIn } from '../filter/value-check.ts';
import {
  fields,
  foreignOperators,
  foreignWords,
  labels,
  mayBeNumber,
  otherName,
  quote,
  spanKinds,
  statuses,
  units,
  unitWords,
} from './query-words.ts';

export type Term = Range &
  (
    | { readonly kind: 'spans'; readonly condition: SpanCondition; readonly value: Value | null }
    | { readonly kind: 'traces'; readonly condition: TraceCondition }
    | { readonly kind: 'last'; readonly ms: number }
    | { readonly kind: 'or' }
  );

/** What stands before, between and after: `service`, `:`, `checkout`. */
interface WrittenTerm extends Range {
  readonly key: Word;
  readonly operator: string;
  readonly value: Value;
}

const lastMsMax = 36_500 * 86_400_000;

/** What other tools call `last:`, and their options. As attribute conditions, these would silently match nothing. */
const lookbackWords: ReadonlySet<string> = new Set([
  'since',
  'from',
  'after',
  'within',
  'past',
  'lookback',
  'earliest',
  'newer_than',
]);
const optionWords: ReadonlySet<string> = new Set([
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

export class TermReader {
  readonly #text: QueryText;

  constructor(text: QueryText) {
    this.#text = text;
  }

  /** The term at this offset, where no space, bracket or minus stands. `before` is the value of the term on its left. */
  read(at: number, before: Value | null): Term {
    const key = this.#text.quoted(at) ?? this.#text.match(/[^\s"'(){}:=!<>~]*/y, at);
    const operator = this.#text.match(/[:=!<>~]*/y, key.end);
    if (operator.text === '') return this.#word(key, before);
    const meant = key.text === '' && operator.text === '!' ? '-' : foreignOperators.get(operator.text);
    if (meant !== undefined) throw this.#foreignOperator(operator, meant, this.#quoteLongerKey(key));
    const value = this.#text.value(operator.end, at);
    return this.#term({ at, end: value.end, key, operator: operator.text, value });
  }

  #term(written: WrittenTerm): Term {
    const { at, end, key, value } = written;
    const range = { at, end };
    const spans = (condition: SpanCondition): Term => ({ ...range, kind: 'spans', condition, value });
    if (key.isQuoted) return spans(this.#attribute(written));
    if (key.text === '') return spans({ kind: 'duration', ...this.#duration(written) });
    // With other operators, these are attributes.
    const label = written.operator === ':' ? labels.find((each) => each === key.text) : undefined;
    if (label !== undefined) return spans(labelCondition(label, value));
    if (key.text === 'text' && written.operator === ':')
      return spans({ kind: 'text', text: this.#soughtText(written) });
    if (/^said(\.|$)/.test(key.text) && written.operator === ':')
      return spans({ kind: 'text', text: this.#soughtText(written), by: this.#speaker(key) });
    const agentWord = written.operator === ':' ? agentWords.find((each) => each === key.text) : undefined;
    if (agentWord !== undefined) return spans(agentCondition(agentWord, valueTest(value)));
    const field = fields.find((each) => each === key.text);
    switch (field) {
      case 'trace': {
        const id =
          /^(?:0x)?[\da-f-]{16,}$/i.test(value.text) && /^[:=]$/.test(written.operator)
            ? extractTraceId(value.text)
            : null;
        if (id !== null && value.kind === 'text') return spans({ kind: 'trace-id', id });
        return { ...range, kind: 'traces', condition: { kind: 'duration', ...this.#duration(written) } };
      }
      case 'last':
        return { ...range, kind: 'last', ms: this.#last(written) };
      case 'service':
        return spans(this.#equality(written, { kind: 'service', test: textTest(value) }));
      case 'operation':
      case 'name':
        return spans(this.#equality(written, { kind: 'operation', test: textTest(value) }));
      case 'kind':
        return spans(this.#equality(written, { kind: 'span-kind', value: this.#choice(written, spanKinds) }));
      case 'status':
        return spans(this.#equality(written, { kind: 'status', value: this.#choice(written, statuses) }));
      case undefined:
        return spans(this.#attributeOrField(written));
      default:
        throw this.#standsAlone(field, written);
    }
  }

  /** Of `said.user`. null: `said` alone. */
  #speaker(key: Word): Speaker | null {
    const name = key.text.slice('said.'.length);
    const speaker = speakers.find((one) => one === name);
    if (speaker !== undefined || key.text === 'said') return speaker ?? null;
    const near = /^(agent|ai|model)$/i.test(name) ? 'assistant' : nearestName(name, speakers);
    throw new Mistake(
      key,
      `${shown(name)} says nothing. Write ${speakers.map((one) => `\`said.${one}:\``).join(' or ')}, or \`said:\` for all.`,
      [this.#text.with(key, near === undefined ? 'said' : `said.${near}`)],
    );
  }

  #soughtText({ key, value }: WrittenTerm): string {
    const { kind, text } = value;
    if (kind === 'text' && text !== '') return text;
    if (kind === 'pattern') {
      const isPath = !/[\\^$.*+?()[\]{}|]/.test(text);
      throw new Mistake(
        value,
        `\`${key.text}:\` takes no pattern. Put a text with slashes into quotes. For a pattern in any attribute, write \`*=/.../\`.`,
        [isPath ? this.#text.with(value, quote(`/${text}/`)) : this.#text.with({ at: key.at, end: value.at }, '*=')],
      );
    }
    throw new Mistake(
      value,
      `\`${key.text}:\` finds a text anywhere in a span, also inside of words. Write the text without a star.`,
      text === '' ? [] : [this.#text.with(value, quote(text))],
    );
  }

  #standsAlone(field: 'error' | 'root', { at, end, key, value }: WrittenTerm): Mistake {
    const range = { at, end };
    const isSo = /^(true|1)$/i.test(value.text) ? true : /^(false|0)$/i.test(value.text) ? false : null;
    const word = isSo === null ? null : `${isSo ? '' : '-'}${field}`;
    return new Mistake(
      range,
      `\`${field}\` stands alone, without a value. An attribute of this name needs quotes: \`"${field}"=...\`.`,
      [this.#text.with(word === null ? key : range, word ?? quote(field))],
    );
  }

  /** Where a span has no attribute with exactly this name, the key can be what another tool calls it. */
  #attributeOrField(written: WrittenTerm): SpanCondition {
    const { key } = written;
    const meant = this.#meant(written);
    if (meant?.kind === 'trace-id') return meant;
    const exact = this.#attribute(written);
    if (meant === null) return exact;
    const missing: SpanCondition = { kind: 'not', of: { kind: 'attribute', key: key.text, test: { kind: 'exists' } } };
    return { kind: 'or', of: [exact, { kind: 'and', of: [missing, meant] }] };
  }

  #meant(written: WrittenTerm): SpanCondition | null {
    const text = otherName(written.key.text);
    if (text === null) return null;
    if (text === 'error') {
      const isDenied = /^(false|0)$/i.test(written.value.text) !== (written.operator === '!=');
      return isDenied ? { kind: 'not', of: { kind: 'status', value: 2 } } : { kind: 'status', value: 2 };
    }
    try {
      const term = this.#term({ ...written, key: { ...written.key, text } });
      return term.kind === 'spans' ? term.condition : null;
    } catch (error) {
      if (error instanceof Mistake) return null;
      throw error;
    }
  }

  /** A term without operator. */
  #word(word: Word, before: Value | null): Term {
    const range = { at: word.at, end: word.end };
    if (!word.isQuoted) {
      if (word.text === 'or' || word.text === 'OR') return { ...range, kind: 'or' };
      if (word.text === 'error')
        return { ...range, kind: 'spans', condition: { kind: 'status', value: 2 }, value: null };
      if (word.text === 'root') return { ...range, kind: 'spans', condition: { kind: 'root' }, value: null };
    }
    const space = this.#text.match(/\s*/y, word.end);
    const foreign = foreignWords.get(word.text);
    if (foreign !== undefined)
      throw new Mistake(range, `${shown(word.text)} is not used here. ${foreign.sentence}`, [
        this.#text.with({ at: word.at, end: space.end }, foreign.fix),
      ]);
    const traceId = /^([\da-f]{2}-)?[\da-f]{32}(-|$)/i.test(word.text) ? extractTraceId(word.text) : null;
    if (traceId !== null)
      throw new Mistake(
        range,
        `This is a trace id, which needs no search. \`quorate trace get ${traceId}\` shows the trace.`,
        [this.#text.with(word, `trace:${traceId}`)],
      );
    const fixes: string[] = [];
    if (/[:=!<>]/.test(this.#text.text.charAt(space.end))) fixes.push(this.#text.with(space, ''));
    else if (space.text !== '' && /^(service|operation|name|kind|status|last)$/i.test(word.text))
      fixes.push(this.#text.with({ at: word.at, end: space.end }, `${word.text.toLowerCase()}:`));
    const near = misspeltName(word.text.toLowerCase(), ['error', 'root']);
    if (near !== undefined) fixes.push(this.#text.with(word, near));
    if (/^\d.*\D/.test(word.text)) fixes.push(this.#text.with(word, `>${word.text}`));
    if (before?.kind === 'text')
      fixes.push(this.#text.with({ at: before.at, end: word.end }, quote(`${before.text} ${word.text}`)));
    // Names have letters, and the numbers of orders and customers have digits.
    const field = word.isQuoted ? 'operation:' : /\d/.test(word.text) ? '*=' : 'service:';
    fixes.push(this.#text.with(word, `${field}${word.isQuoted ? quote(word.text) : word.text}`));
    throw new Mistake(
      range,
      `${shown(word.text)} alone is not a condition. Say what it belongs to, as in \`service:checkout\`, or look in all attributes, as in \`*=4711\`. Text with spaces needs quotes.`,
      fixes,
    );
  }

  /** Returns the query with quotes around a key that contains operators, as `guid:x-request-id=7` does; null if it is no such key. */
  #quoteLongerKey(key: Word): string | null {
    const longer = this.#text.match(/[\w.@/-]+(?:[:~]+[\w.@-]+)+(?=[=<>]|!=)/y, key.at);
    return key.isQuoted || longer.text === '' ? null : this.#text.with(longer, quote(longer.text));
  }

  #foreignOperator(operator: Word, meant: string, withQuotedKey: string | null): Mistake {
    const patternAt = this.#text.match(/\s*/y, operator.end).end;
    const pattern = operator.text.includes('~') ? this.#text.quoted(patternAt) : null;
    const slashed = `${meant}/${pattern?.text.replaceAll('/', String.raw`\/`)}/`;
    return new Mistake(
      operator,
      `\`${operator.text}\` is not used here. Write \`${meant}\`${pattern === null ? '' : ', and the pattern as `/.../`'}.`,
      [
        withQuotedKey ??
          (pattern === null
            ? this.#text.with(operator, meant)
            : this.#text.with({ ...operator, end: pattern.end }, slashed)),
      ],
    );
  }

  /** The operator of the term, if it is one of these. */
  #operator<Operator extends string>(
    { key, operator, value }: WrittenTerm,
    allowed: readonly [Operator, ...Operator[]],
  ): Operator {
    const found = allowed.find((candidate) => candidate === operator);
    if (found !== undefined) return found;
    const range = { at: key.end, end: value.at };
    throw new Mistake(
      range,
      `\`${operator}\` does not work ${key.text === '' ? 'with the duration of a span' : `with \`${key.text}\``}. Write ${allowed.map((each) => `\`${each}\``).join(' or ')}.`,
      [this.#text.with(range, allowed[0])],
    );
  }

  #equality(written: WrittenTerm, condition: SpanCondition): SpanCondition {
    return this.#operator(written, [':', '=', '!=']) === '!=' ? { kind: 'not', of: condition } : condition;
  }

  #choice({ key, value }: WrittenTerm, choices: readonly string[]): number {
    // `SPAN_KIND_SERVER` and `STATUS_CODE_ERROR` are the names in OTLP.
    const word = value.text.toLowerCase().replace(/^(span_kind|status_code)_/, '');
    const found = value.kind === 'text' ? choices.indexOf(word) : -1;
    if (found !== -1) return found;
    const near = /^fail/i.test(word) ? 'error' : nearestName(word, choices);
    throw new Mistake(
      value,
      `${shown(value.text)} is not a ${key.text}. Write ${choices.slice(0, -1).join(', ')} or ${choices.at(-1)}. An attribute of this name needs quotes: \`"${key.text}"=...\`.`,
      key.text === 'status' && /^[1-5]\d\d$/.test(value.text)
        ? [this.#text.with({ at: key.at, end: value.end }, httpStatus(value.text))]
        : near === undefined
          ? [this.#text.with({ at: key.at, end: value.at }, `${quote(key.text)}=`)]
          : [this.#text.with(value, near)],
    );
  }

  #fixUnknownField({ key, value }: WrittenTerm): readonly string[] {
    const name = key.isQuoted ? '' : key.text.toLowerCase();
    const withQuotedKey = this.#quoteLongerKey(key);
    if (withQuotedKey !== null) return [withQuotedKey];
    const [, age] = /^(?:now)?-?(\d+(?:\.\d+)?(?:ms|[smhdw]))$/.exec(value.text) ?? [];
    if (age !== undefined && lookbackWords.has(name))
      return [this.#text.with({ at: key.at, end: value.end }, `last:${age}`)];
    if (lookbackWords.has(name) || optionWords.has(name)) return [];
    const near = key.isQuoted ? undefined : misspeltName(name, [...fields, 'version']);
    return [
      ...(near === undefined ? [] : [this.#text.with(key, near)]),
      this.#text.with({ at: key.end, end: value.at }, '='),
    ];
  }

  #attribute(written: WrittenTerm): SpanCondition {
    const { key, operator, value } = written;
    if (operator === ':') {
      throw new Mistake(
        key,
        `There is no field ${shown(key.text)}. The fields are service, operation, kind, status, version, to and text, and for AI agents tool, model, agent, conversation and said. Write an attribute with \`=\`.`,
        this.#fixUnknownField(written),
      );
    }
    const isAny = !key.isQuoted && key.text === '*';
    if (!isAny && !key.isQuoted && key.text.includes('*'))
      throw new Mistake(
        key,
        'The name of an attribute cannot have a star. Write the whole name, or a star alone for any attribute.',
      );
    const attribute = (test: ValueTest): SpanCondition => ({ kind: 'attribute', key: isAny ? null : key.text, test });
    const compare = this.#operator(written, ['=', '!=', '<', '<=', '>', '>=']);
    if (isAny && compare === '!=')
      throw new Mistake(written, 'Nearly all spans have some other value. Write a minus for spans without this one.', [
        this.#text.with({ at: key.at, end: value.at }, '-*='),
      ]);
    if (compare === '=') return attribute(valueTest(value));
    if (compare !== '!=') return attribute({ kind: 'compare', compare, value: this.#number(written) });
    if (value.kind !== 'any')
      return { kind: 'and', of: [attribute({ kind: 'exists' }), { kind: 'not', of: attribute(valueTest(value)) }] };
    const start = this.#text.text.slice(key.at, key.end);
    throw new Mistake(written, `No attribute meets this. Write \`-${start}=*\` for spans without the attribute.`, [
      this.#text.with(written, `-${start}=*`),
    ]);
  }

  #number({ key, value }: WrittenTerm): number | bigint {
    const number = value.kind === 'text' && /^[-+]?[\d.]/.test(value.text) ? Number(value.text) : Number.NaN;
    // 0 and -0 are one number.
    if (Number.isFinite(number) && !value.isQuoted)
      return Number.isSafeInteger(number) ? number + 0 : (integerIn(value.text) ?? number);
    throw new Mistake(
      value,
      `An attribute is compared with a number, such as 5 or 0.25. The duration of a span has no name: \`>200ms\`.`,
      [value.isQuoted ? this.#text.with(value, value.text) : this.#text.with(key, '')],
    );
  }

  #duration(written: WrittenTerm): { readonly compare: Comparison; readonly ns: bigint } {
    const compare = this.#operator(written, ['>', '>=', '<', '<=', '=']);
    return { compare, ns: this.#nanoseconds(written.value, 'ms') };
  }

  #last(written: WrittenTerm): number {
    this.#operator(written, [':', '=']);
    const ms = Number(this.#nanoseconds(written.value, 'h') / 1_000_000n);
    if (ms > 0 && ms <= lastMsMax) return ms;
    throw new Mistake(written.value, '`last:` takes 1ms to 36500d, for example `last:1h`.');
  }

  /** `1m30s`, `1.5s`. Fractions of a nanosecond are cut off. */
  #nanoseconds(value: Value, usualUnit: string): bigint {
    let sum = 0n;
    if (value.kind !== 'text' || !/^\d/.test(value.text))
      throw new Mistake(
        value,
        `${shown(value.text)} is not a duration. Write a number and a unit, as in 200ms or 1m30s.`,
      );
    for (const [part, whole = '', fraction = '', unit = ''] of value.text.matchAll(/(\d+)(?:\.(\d+))?(\D*)/g)) {
      const size = units.get(unit);
      if (size === undefined) {
        const lower = unit.toLowerCase();
        const word = unitWords.find(([start]) => lower.startsWith(start))?.[1] ?? lower;
        const number = part.slice(0, part.length - unit.length);
        throw new Mistake(
          value,
          `${shown(value.text)} ${unit === '' ? 'has no unit' : `has an unknown unit, ${shown(unit)}`}. The units are ns, us, ms, s, m, h, d and w.`,
          [
            ...(unit === '' ? [this.#text.without({ at: value.end, end: value.end })] : []),
            this.#text.with(value, value.text.replace(part, `${number}${unit === '' ? usualUnit : word}`)),
          ],
        );
      }
      sum += (BigInt(whole + fraction) * size) / 10n ** BigInt(fraction.length);
    }
    return sum;
  }
}

/** OpenTelemetry has changed the name. */
const httpStatus = (code: string): string => `(http.response.status_code=${code} or http.status_code=${code})`;

/** A star stands for any text but none. */
function labelCondition(kind: (typeof labels)[number], value: Value): SpanCondition {
  if (value.kind !== 'any') return { kind, test: textTest(value) };
  return { kind: 'not', of: { kind, test: { kind: 'equals', text: '' } } };
}

function textTest({ kind, text }: Value): TextTest {
  switch (kind) {
    case 'text':
      return { kind: 'equals', text };
    case 'pattern':
      return { kind: 'pattern', pattern: text };
    default:
      return { kind: 'prefix', text };
  }
}

function valueTest(value: Value): Exclude<ValueTest, { kind: 'compare' }> {
  if (value.kind === 'any') return { kind: 'exists' };
  const test = textTest(value);
  return test.kind === 'equals' ? { ...test, isText: value.isQuoted || !mayBeNumber(test.text) } : test;
}
