/** Since when the archive has all traces of a query, after the files of other traces have expired. */
import { expect, test } from 'vitest';
import { findKeptFromMs } from '../../src/archive/kept-traces.ts';
import { dayMs } from '../../src/common/units.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { allTime } from '../../src/query/time/time-range.ts';
import type { LogBase, QueryRule } from '../../src/raft/types.ts';
import type { JournalEntry } from '../../src/store/log/archive-journal.ts';
import { computeRulesDigest } from '../../src/store/log/query-rules.ts';

const nowDay = 100;
const payments = { name: 'payments', tenant: 'default', query: 'payment.id=*', samplePpm: 1_000_000, days: 400 };
const keep = [
  { service: '*', days: 8 },
  { service: 'audit', days: 50 },
];

/** Builds one entry every ten days, each with a file that has expired and one that has not. */
function buildJournal(getRules: (day: number) => readonly QueryRule[]): JournalEntry[] {
  return Array.from({ length: 10 }, (_, n) => {
    const day = 10 * n;
    const rules = getRules(day);
    const settings = {
      everyMs: dayMs,
      keep,
      ...(rules.length > 0 && { queryRules: { digest: computeRulesDigest(rules), rules } }),
    };
    const file = { first: day - 5, last: day - 1, firstMs: (day - 5) * dayMs, lastMs: day * dayMs };
    const files = ['short', 'long'].map((period) => ({ ...file, name: `${period} ${day}` }));
    if (n === 0) return [{ what: 'begin', index: 1, to: 0, settings }];
    return [
      { what: 'files', index: day, to: day, files, settings },
      { what: 'expire', index: day + 1, to: day, names: [`short ${day}`], held: [], settings },
    ];
  }).flat() as unknown as JournalEntry[];
}

function findKeptFromDay(
  q: string,
  getRules: (day: number) => readonly QueryRule[],
  tenants: string[] | null = null,
): number {
  const selection = { traces: parseQuery(q).traces, time: allTime, tenants: tenants && new Set(tenants) };
  const base = { position: { index: 90 } } as LogBase;
  return findKeptFromMs(buildJournal(getRules), base, selection, nowDay * dayMs) / dayMs;
}

test.each([
  ['payment.id=*', 0],
  ['payment.id=7 service:shop', 0],
  ['{error} {payment.id=*}', 0],
  ['>2s', 0],
  ['payment.id=* or >1s', 0],
  ['service:audit', 50],
  ['payment.id=* or service:audit', 50],
  ['>=1s', 92],
  ['payment.id=* or error', 92],
  ['-payment.id=*', 92],
  ['{error} !{payment.id=*}', 92],
  ['payment=*', 92],
])('with rules for payments and slow spans, %s is kept from day %i', (q, day) => {
  expect(findKeptFromDay(q, () => [payments, { ...payments, name: 'slow', query: '>1s' }])).toBe(day);
});

test.each([
  ['is sampled', () => [{ ...payments, samplePpm: 999_999 }], 92],
  ['is for another tenant', () => [{ ...payments, tenant: 'other' }], 92],
  ['keeps traces for 30 days', () => [{ ...payments, days: 30 }], 70],
  ['was added on day 40', (day: number) => (day >= 40 ? [payments] : []), 45],
  ['was missing from day 20 to day 60', (day: number) => (day < 20 || day >= 60 ? [payments] : []), 65],
  ['was removed after the last expired file', (day: number) => (day < 90 ? [payments] : []), 0],
])('a rule that %s guarantees less', (_, getRules, day) => {
  expect(findKeptFromDay('payment.id=*', getRules)).toBe(day);
});

test('a rule must apply to every selected tenant', () => {
  expect(findKeptFromDay('payment.id=*', () => [payments], ['default', 'other'])).toBe(92);
  expect(findKeptFromDay('payment.id=*', () => [{ ...payments, tenant: '*' }], ['default', 'other'])).toBe(0);
});
