/** Generates spans whose values and events reach every rule of a table's cells and rows. */
import { minuteMs, nsPerMinute, nsPerMs } from '../../../src/common/units.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { type PlainValue, toAnyValue, toKeyValues } from '../../support/json-logs.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import { nowNs } from './random-workload.ts';

const texts = [
  ...[
    '/cart/7?a=b',
    'a-b',
    '1e5',
    '007',
    '1.10',
    '1.2.3',
    '12',
    '-4',
    '+4',
    '+.5',
    '',
    ' =x',
    '=cmd()',
    '@a',
    '-x',
    "'a",
  ],
  ...['a,b', 'say "hi"', 'a;=b', 'a;b', 'a\\b', 'line\n=break', '\ttab', 'Café', '＝wide', '\u007f', 'é'.repeat(20)],
  ...[`${'x'.repeat(15)},`, `${'x'.repeat(16)};+`],
];
const integers = ['0', '-7', '999999999999999', '1000000000000000', '-999999999999999', '9223372036854775807'];
const others: readonly PlainValue[] = [0.25, -1.5e-9, true, ['a', 'b'], [1, 2], [], { deep: 1 }];

const values: Readonly<Record<string, readonly object[]>> = {
  note: [
    ...[...texts, ...others].map(toAnyValue),
    ...integers.map((intValue) => ({ intValue })),
    { bytesValue: 'AQ==' },
  ],
  currency: [...['EUR', 'USD'].map(toAnyValue), {}],
  amount: [...[1, 20, 0.5, '1.10', 'free'].map(toAnyValue), {}],
  'item.cents': [300, 4_000].map(toAnyValue),
  item: [{ cents: 5 }, [{ cents: 6 }, { cents: 7 }]].map(toAnyValue),
  user: ['ada', 7].map(toAnyValue),
};

const resources = [
  { 'service.name': 'cart' },
  { 'service.name': 'cart', currency: 'EUR', amount: 1_000, note: 7 },
  { 'service.name': 'cart', note: '7' },
  { 'service.name': 'payment', note: ['7'], item: [{ cents: 8 }, { cents: 9 }] },
].map((attributes) => ({ attributes: toKeyValues(attributes) }));
const scope = {};

/** The first of these minutes is one in which the offset of Africa/Monrovia changed, and Europe/Berlin repeats the second. */
const oddMinutesMs = ['1972-01-07T00:44Z', '2025-10-26T01:30Z', '1970-01-01T00:01Z'].map((text) => Date.parse(text));

export const variedColumns = [...Object.keys(values), 'event.name'];

export function createVariedSpans(random: SeededRandom, count: number): NaiveSpan[] {
  const createId = (bytes: number): string => random.bytes(bytes).toString('hex');
  const createAttributes = (maxCount: number): object[] =>
    Array.from({ length: random.between(0, maxCount) }, () => {
      const [key, options] = random.pick(Object.entries(values));
      return { key, value: random.pick(options) };
    });
  const spans: NaiveSpan[] = [];
  let minuteNs = 0n;
  for (let position = 0; position < count; position += 1) {
    const parent = random.below(3) === 0 ? undefined : spans.at(-1);
    if (parent === undefined)
      minuteNs = random.below(4) === 0 ? BigInt(random.pick(oddMinutesMs)) * nsPerMs : nowNs - 5n * nsPerMinute;
    const startNs = minuteNs + BigInt(random.below(minuteMs)) * nsPerMs + BigInt(random.pick([0, 999_999]));
    const durationNs = random.pick([0, -5, 1, 10, 1e6, 1_200_000, 1e15 - 1, 1e15 + 1, 2 ** 60, random.below(1e9)]);
    const isFlat = random.below(2) === 0;
    spans.push({
      traceId: parent?.traceId ?? createId(16),
      spanId: createId(8),
      parentSpanId: parent?.spanId ?? random.pick(['', '', '0'.repeat(16)]),
      name: random.pick(['charge', '=name', '']),
      kind: random.below(3),
      startTimeUnixNano: String(startNs),
      endTimeUnixNano: String(startNs + BigInt(durationNs)),
      attributes: [...createAttributes(3), { key: 'note', value: random.pick(values['note'] ?? []) }].slice(
        random.below(2),
      ),
      events: Array.from({ length: isFlat ? 0 : random.below(5) }, () => ({
        name: random.pick(['item', 'refund', '']),
        attributes: createAttributes(4),
      })),
      links: Array.from({ length: isFlat ? 0 : random.pick([0, 0, 2]) }, () => ({
        traceId: createId(16),
        spanId: createId(8),
        attributes: createAttributes(2),
      })),
      status: random.pick([{}, { code: 2, message: 'declined, again' }]),
      resource: random.pick(resources),
      scope,
    });
  }
  return spans;
}
