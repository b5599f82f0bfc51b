/** Generates random queries from the values of stored spans, so that they often match. */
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
  getCalledAddress,
  listSpanAttributes,
  getSpanDurationNs,
  getSpanService,
  type NaiveSpan,
  listSpanStrings,
  getTraceDurationNs,
  getSpanVersion,
} from './naive-search.ts';
import { relativeKeywords } from '../../src/query/language/keywords.ts';

const comparisons = ['<', '<=', '>', '>=', '='] as const satisfies readonly ComparisonOperator[];

/** Returns a condition that `trace` often matches, nested up to `depth` levels. */
export function generateTraceCondition(
  random: SeededRandom,
  trace: readonly NaiveSpan[],
  depth: number,
): TraceCondition {
  const generateOperand = (): TraceCondition => generateTraceCondition(random, trace, depth - 1);
  const generateSpanFilter = (): SpanCondition => generateSpanCondition(random, random.pick(trace), 2);
  switch (random.below(depth > 0 ? 10 : 6)) {
    case 0:
      return { kind: 'none', spans: generateSpanFilter() };
    case 1:
      return {
        kind: 'duration',
        operator: random.pick(comparisons),
        ns: getTraceDurationNs(trace) + BigInt(random.between(-1, 1)),
      };
    case 6:
    case 7:
    case 8:
      return { kind: 'and', operands: Array.from({ length: random.below(4) }, generateOperand) };
    case 9:
      return { kind: 'or', operands: Array.from({ length: random.below(4) }, generateOperand) };
    default:
      return { kind: 'some', spans: generateSpanFilter() };
  }
}

/** Returns a condition that `span` often matches, nested up to `depth` levels. */
export function generateSpanCondition(random: SeededRandom, span: NaiveSpan, depth: number): SpanCondition {
  const generateOperand = (): SpanCondition => generateSpanCondition(random, span, depth - 1);
  switch (random.below(depth > 0 ? 11 : 8)) {
    case 8:
      return { kind: 'not', operands: generateOperand() };
    case 9:
    case 10:
      return { kind: random.pick(['and', 'or']), operands: Array.from({ length: random.below(4) }, generateOperand) };
    case 5:
    case 6:
    case 7:
      return leafGenerators.attribute(random, span);
    default:
      return random.pick(Object.values(leafGenerators))(random, span);
  }
}

/** Returns a test of relatives that `span` often passes. It needs an oracle that sets `NaiveSpan.relatives`. */
export function generateRelativeCondition(random: SeededRandom, span: NaiveSpan): SpanCondition {
  const relative = random.pick(relativeKeywords);
  return { kind: 'relative', relative, test: generateStringTest(random, span.relatives?.[relative][0] ?? '') };
}

const leafGenerators: Readonly<
  Record<
    Exclude<LeafCondition['kind'], 'tenant' | 'tenant-set' | 'redaction' | 'writer' | 'peer' | 'relative'>,
    (random: SeededRandom, span: NaiveSpan) => LeafCondition
  >
> = {
  service: (random, span) => ({ kind: 'service', test: generateStringTest(random, getSpanService(span)) }),
  operation: (random, { name = '' }) => ({ kind: 'operation', test: generateStringTest(random, name) }),
  version: (random, span) => ({ kind: 'version', test: generateStringTest(random, getSpanVersion(span)) }),
  to: (random, span) => ({ kind: 'to', test: generateStringTest(random, getCalledAddress(span)) }),
  'span-kind': (_, { kind = 0 }) => ({ kind: 'span-kind', value: kind }),
  status: (random, { status }) => ({ kind: 'status', value: status?.code ?? random.below(3) }),
  'trace-id': (_, { traceId }) => ({ kind: 'trace-id', id: traceId }),
  'span-id': (random, { spanId = '', parentSpanId = '' }) => ({
    kind: 'span-id',
    field: random.pick(['span_id', 'parent_span_id']),
    id: random.pick([spanId, parentSpanId]).padStart(16, '1').slice(0, 16),
  }),
  'status-message': (random, { status }) => ({
    kind: 'status-message',
    test: generateStringTest(random, status?.message ?? ''),
  }),
  text: (random, span) => {
    const texts = listSpanStrings(span).filter((text) => text !== '' && isValidUtf8(text));
    const characters = [...random.pick(texts.length === 0 ? ['text'] : texts).slice(0, 1_000)];
    const startIndex = random.below(characters.length);
    return { kind: 'text', text: characters.slice(startIndex, startIndex + random.between(1, 20)).join('') };
  },
  root: () => ({ kind: 'root' }),
  duration: (random, span) => ({
    kind: 'duration',
    operator: random.pick(comparisons),
    ns: getSpanDurationNs(span) + BigInt(random.between(-1, 1)),
  }),
  attribute: (random, span) => {
    const attributes = listSpanAttributes(span).filter(({ key = '' }) => isValidUtf8(key));
    if (attributes.length === 0) return createAttributeCondition('key', existsTest);
    const { key = '', value = {} } = random.pick(attributes);
    return createAttributeCondition(random.below(6) === 0 ? null : key, generateValueTest(random, value));
  },
};

const createStringEquals = (text: string): StringTest => ({ kind: 'equals', text });
const createValueEquals = (text: string, isString = false): ValueTest => ({ kind: 'equals', text, isString });
const createAttributeCondition = (key: string | null, value: ValueTest): LeafCondition => ({
  kind: 'attribute',
  key,
  test: value,
});
const existsTest: ValueTest = { kind: 'exists' };

/** Strings with invalid UTF-8 cannot be searched for, because decoding changes them. */
const isValidUtf8 = (text: string): boolean => !text.includes('\ufffd');

function generateStringTest(random: SeededRandom, source: string): StringTest {
  const characters = isValidUtf8(source) ? [...source.slice(0, 1_000)] : [];
  const startIndex = random.below(characters.length + 1);
  const substring = characters.slice(startIndex, startIndex + random.below(20)).join('');
  switch (random.below(4)) {
    case 0:
      return { kind: 'prefix', text: characters.slice(0, startIndex).join('') };
    case 1:
      return { kind: 'pattern', pattern: `${random.pick(['', '^', '^.+', '(?i)'])}${RE2JS.quote(substring)}` };
    default:
      return createStringEquals(random.below(8) === 0 ? substring : isValidUtf8(source) ? source : '');
  }
}

function generateValueTest(random: SeededRandom, value: AnyValue): ValueTest {
  const elements = value.arrayValue?.values;
  if (elements && elements.length > 0) return generateValueTest(random, random.pick(elements));
  const { stringValue, intValue, boolValue, doubleValue } = value;
  const text = stringValue ?? String(intValue ?? boolValue ?? doubleValue ?? '');
  switch (random.below(5)) {
    case 0:
      return existsTest;
    case 1: {
      const nearbyValue = Number(text) + random.between(-1, 1);
      return {
        kind: 'compare',
        operator: random.pick(['<', '<=', '>', '>=']),
        value: Number.isFinite(nearbyValue) ? nearbyValue : 1,
      };
    }
    case 2: {
      const stringTest = generateStringTest(random, text);
      return stringTest.kind === 'equals' ? createValueEquals(stringTest.text) : stringTest;
    }
    default:
      return createValueEquals(isValidUtf8(text) ? text : '', random.below(4) === 0);
  }
}
