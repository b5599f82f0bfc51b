/** Random queries made of what stored spans say, so that they often match. */
import { RE2JS } from 're2js';
import type {
  ComparisonOperator,
  LeafCondition,
  SpanCondition,
  StringTest,
  TraceCondition,
  ValueTest,
} from '../../src/query/language/query.ts';
import type { SeededRandom } from '../support/seeded-random.ts';
import {
  type AnyValue,
  naiveAddress,
  naiveAttributes,
  naiveDuration,
  naiveService,
  type NaiveSpan,
  naiveTexts,
  naiveTraceDuration,
  naiveVersion,
} from './naive-search.ts';

const comparisons = ['<', '<=', '>', '>=', '='] as const satisfies readonly ComparisonOperator[];

/** A condition that is often met by `trace`, with groups inside groups up to `depth`. */
export function traceConditionOf(random: SeededRandom, trace: readonly NaiveSpan[], depth: number): TraceCondition {
  const inner = (): TraceCondition => traceConditionOf(random, trace, depth - 1);
  const spans = (): SpanCondition => spanConditionOf(random, random.pick(trace), 2);
  switch (random.below(depth > 0 ? 10 : 6)) {
    case 0:
      return { kind: 'none', spans: spans() };
    case 1:
      return {
        kind: 'duration',
        compare: random.pick(comparisons),
        ns: naiveTraceDuration(trace) + BigInt(random.between(-1, 1)),
      };
    case 6:
    case 7:
    case 8:
      return { kind: 'and', of: Array.from({ length: random.below(4) }, inner) };
    case 9:
      return { kind: 'or', of: Array.from({ length: random.below(4) }, inner) };
    default:
      return { kind: 'some', spans: spans() };
  }
}

/** A condition made of what `span` says, so that it often matches. */
export function spanConditionOf(random: SeededRandom, span: NaiveSpan, depth: number): SpanCondition {
  const inner = (): SpanCondition => spanConditionOf(random, span, depth - 1);
  switch (random.below(depth > 0 ? 11 : 8)) {
    case 8:
      return { kind: 'not', of: inner() };
    case 9:
    case 10:
      return { kind: random.pick(['and', 'or']), of: Array.from({ length: random.below(4) }, inner) };
    case 5:
    case 6:
    case 7:
      return ofKinds.attribute(random, span);
    default:
      return random.pick(Object.values(ofKinds))(random, span);
  }
}

const ofKinds: Readonly<Record<LeafCondition['kind'], (random: SeededRandom, span: NaiveSpan) => LeafCondition>> = {
  service: (random, span) => ({ kind: 'service', test: textTestOf(random, naiveService(span)) }),
  operation: (random, { name = '' }) => ({ kind: 'operation', test: textTestOf(random, name) }),
  version: (random, span) => ({ kind: 'version', test: textTestOf(random, naiveVersion(span)) }),
  to: (random, span) => ({ kind: 'to', test: textTestOf(random, naiveAddress(span)) }),
  'span-kind': (_, { kind = 0 }) => ({ kind: 'span-kind', value: kind }),
  status: (random, { status }) => ({ kind: 'status', value: status?.code ?? random.below(3) }),
  'trace-id': (_, { traceId }) => ({ kind: 'trace-id', id: traceId }),
  text: (random, span) => {
    const texts = naiveTexts(span).filter((text) => text !== '' && isValid(text));
    const characters = [...random.pick(texts.length === 0 ? ['text'] : texts).slice(0, 1_000)];
    const from = random.below(characters.length);
    return { kind: 'text', text: characters.slice(from, from + random.between(1, 20)).join('') };
  },
  root: () => ({ kind: 'root' }),
  duration: (random, span) => ({
    kind: 'duration',
    compare: random.pick(comparisons),
    ns: naiveDuration(span) + BigInt(random.between(-1, 1)),
  }),
  attribute: (random, span) => {
    const attributes = naiveAttributes(span).filter(({ key = '' }) => isValid(key));
    if (attributes.length === 0) return has('key', exists);
    const { key = '', value = {} } = random.pick(attributes);
    return has(random.below(6) === 0 ? null : key, valueTestOf(random, value));
  },
};

const equals = (text: string): StringTest => ({ kind: 'equals', text });
const valueIs = (text: string, isString = false): ValueTest => ({ kind: 'equals', text, isString });
const has = (key: string | null, value: ValueTest): LeafCondition => ({ kind: 'attribute', key, test: value });
const exists: ValueTest = { kind: 'exists' };

/** Texts that were no UTF-8 cannot be searched for: decoded, they are others. */
const isValid = (text: string): boolean => !text.includes('\ufffd');

function textTestOf(random: SeededRandom, whole: string): StringTest {
  const characters = isValid(whole) ? [...whole.slice(0, 1_000)] : [];
  const from = random.below(characters.length + 1);
  const piece = characters.slice(from, from + random.below(20)).join('');
  switch (random.below(4)) {
    case 0:
      return { kind: 'prefix', text: characters.slice(0, from).join('') };
    case 1:
      return { kind: 'pattern', pattern: `${random.pick(['', '^', '^.+', '(?i)'])}${RE2JS.quote(piece)}` };
    default:
      return equals(random.below(8) === 0 ? piece : isValid(whole) ? whole : '');
  }
}

function valueTestOf(random: SeededRandom, value: AnyValue): ValueTest {
  const elements = value.arrayValue?.values;
  if (elements && elements.length > 0) return valueTestOf(random, random.pick(elements));
  const { stringValue, intValue, boolValue, doubleValue } = value;
  const text = stringValue ?? String(intValue ?? boolValue ?? doubleValue ?? '');
  switch (random.below(5)) {
    case 0:
      return exists;
    case 1: {
      const near = Number(text) + random.between(-1, 1);
      return { kind: 'compare', compare: random.pick(['<', '<=', '>', '>=']), value: Number.isFinite(near) ? near : 1 };
    }
    case 2: {
      const textTest = textTestOf(random, text);
      return textTest.kind === 'equals' ? valueIs(textTest.text) : textTest;
    }
    default:
      return valueIs(isValid(text) ? text : '', random.below(4) === 0);
  }
}
