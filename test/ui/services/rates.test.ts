/** Rates, errors and durations, and what stands out among them. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { failingVersion } from '../../../ui/views/services/failing-version.ts';
import {
  type CallRates,
  perSecond,
  perSecondText,
  type Rate,
  rateOf,
  type Series,
  shareText,
  untilNow,
} from '../../../ui/views/services/rates.ts';
import { mostFailing, mostSlowed } from '../../../ui/views/services/stands-out.ts';
import { queryFor } from '../../../ui/views/services/traces-of.ts';
import { deployments, versionsIn } from '../../../ui/views/services/versions.ts';

const minuteMs = 60_000;
const ratesOf = (...series: readonly Series[]): CallRates => ({
  fromMs: 0,
  stepMs: minuteMs,
  series,
  summarisedFrom: null,
});
/** `bucket`: how long all calls took. */
const steady = (name: string, calls: readonly number[], errors: readonly number[], bucket = 20): Series => ({
  name,
  calls,
  errors,
  durations: calls.map((count) => [...Array<number>(bucket).fill(0), count]),
  fineDurations: calls.map((count) => ({ longestNs: 2 ** bucket, buckets: [16 * bucket + 15], counts: [count] })),
});

test('a minute that has only begun does not look like a fall', () => {
  const cart = steady('cart', [60, 60, 30, 0], [0, 6, 3, 0]);
  const half = untilNow(ratesOf(cart), 2.5 * minuteMs);
  expect(perSecond(half.series[0]?.calls ?? [], half)).toEqual([1, 1, 1]);
  expect(rateOf(half.series[0] as Series, half.lengthMs)).toMatchObject({ total: 150, failed: 9, perSecond: 1 });
  const begun = untilNow(ratesOf(cart), 2.1 * minuteMs);
  expect(perSecond(begun.series[0]?.calls ?? [], begun)).toEqual([1, 1]);
  // The clock of the browser is behind that of the node.
  const early = untilNow(ratesOf(cart), -minuteMs);
  expect(early.lengthMs).toBeGreaterThan(0);
});

const rates = (...series: readonly Series[]): Rate[] => series.map((one) => rateOf(one, one.calls.length * minuteMs));

test('a version fails if the others do not', () => {
  const old = steady('7.32.2', [600, 600], [1, 0]);
  const newer = steady('7.33.0', [400, 400], [0, 30]);
  expect(failingVersion([old, newer])).toEqual({
    ...{ version: '7.33.0', failed: 30, total: 800 },
    ...{ othersFailed: 1, othersTotal: 1_200 },
  });
  // Both do, there is no other one, or it may be chance.
  expect(failingVersion([steady('7.32.2', [600], [20]), steady('7.33.0', [400], [30])])).toBeNull();
  expect(failingVersion([newer])).toBeNull();
  expect(failingVersion([old, steady('7.33.0', [400], [3])])).toBeNull();
});

test('one failure of two calls stands out less than many of a thousand', () => {
  const [few, many, fine] = rates(
    steady('few', [2], [1]),
    steady('many', [1_000], [400]),
    steady('fine', [9_000], [0]),
  );
  expect(mostFailing([few as Rate, many as Rate, fine as Rate])?.name).toBe('many');
  expect(mostFailing([few as Rate, fine as Rate])?.name).toBe('few');
  // One of one would be more than 9 %.
  const [one, ledger] = rates(steady('one', [1], [1]), steady('ledger', [50_000], [4_500]));
  expect(mostFailing([one as Rate, ledger as Rate])?.name).toBe('ledger');
  expect(mostFailing([fine as Rate])).toBeNull();
});

test('who got slower is found by the last quarter, if there were enough calls', () => {
  const turning = (name: string, calls: number): Series => {
    const fast = steady(name, Array<number>(6).fill(calls), Array<number>(6).fill(0), 20);
    const slow = steady(name, [calls, calls], [0, 0], 23);
    return {
      name,
      calls: [...fast.calls, ...slow.calls],
      errors: [...fast.errors, ...slow.errors],
      durations: [...fast.durations, ...slow.durations],
      fineDurations: [...fast.fineDurations, ...slow.fineDurations],
    };
  };
  expect(
    mostSlowed(rates(steady('same', Array<number>(8).fill(90), Array<number>(8).fill(0)), turning('slow', 90))),
  ).toMatchObject({
    name: 'slow',
    steps: 2,
  });
  expect(mostSlowed(rates(turning('rare', 1)))).toBeNull();
});

test.each([
  [0, 0, '0'],
  [0.004, 0, '<0.01'],
  [1.4, 0, '1.40'],
  [99.96, 0, '100'],
  [12_345, 0, '12,345'],
])('%d calls a second', (rate, _, text) => expect(perSecondText(rate)).toBe(text));

test.each([
  [1, 12, '8.3 %'],
  [1, 100_000, '<0.1 %'],
  [99_999, 100_000, '>99.9 %'],
  [5, 5, '100 %'],
])('%d of %d', (part, total, text) => expect(shareText(part, total)).toBe(text));

test('versions come, and may be taken back', () => {
  const version = (value: string, first: number, last: number) => ({
    value,
    firstMs: first * minuteMs,
    lastMs: last * minuteMs,
  });
  const textsOf = (...values: ReturnType<typeof version>[]): string[] =>
    deployments({ values }, minuteMs).map(({ atMs, text }) => `${atMs / minuteMs}: ${text}`);
  // A canary that was there from the beginning is no deployment.
  expect(textsOf(version('2.5', 30, 60), version('2.4', 1, 31), version('2.4-canary', 2, 30))).toEqual([
    '30: version 2.5 came',
  ]);
  expect(textsOf(version('2.5', 30, 40), version('2.4', 1, 60))).toEqual([
    '30: version 2.5 came',
    '40: version 2.5 went',
  ]);
  expect(textsOf()).toEqual([]);
});

test('a version is there from its first span to its last one', () => {
  const version = (name: string, ...calls: readonly number[]): Series => {
    return { name, calls, errors: [], durations: [], fineDurations: [] };
  };
  const series = [version('2.4', 9, 0, 5, 0), version('', 1, 1, 1, 1), version('2.5', 0, 0, 1, 7)];
  expect(versionsIn({ fromMs: 100, stepMs: 10, series, summarisedFrom: null }).values).toEqual([
    { value: '2.4', firstMs: 100, lastMs: 120 },
    { value: '2.5', firstMs: 120, lastMs: 130 },
  ]);
});

test.each(['cart', 'a b"c\\', '<img src=x onerror=alert(1)>', 'سلة', '', '/x/', 'or', 'a*', "it's", '{}', '-x'])(
  'the traces of a service and an operation called %j can be searched for',
  (name) => {
    const all = { service: name, isCalled: true };
    const word = JSON.stringify(name);
    for (const operation of [null, { name, kind: 'client' }, { name, kind: 'unknown' }])
      expect(() => parseQuery(`${queryFor({ ...all, operation, isFailed: true })} last:1h`)).not.toThrow();
    expect(parseQuery(queryFor({ ...all, operation: null }))).toEqual(parseQuery(`service:${word}`));
  },
);
