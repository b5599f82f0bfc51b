/** Comparing and merging sets of `--archive-keep` rules. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { KeepRule } from '../../../src/store/log/archive-record.ts';
import { findKeepDays, isKeptAsLong, mergeKeepRules } from '../../../src/store/log/keep-rules.ts';

const ruleSets = fc.uniqueArray(
  fc.record(
    {
      service: fc.constantFrom('*', 'a', 'b'),
      days: fc.integer({ min: 1, max: 4 }),
      tenant: fc.constantFrom('x', 'y'),
    },
    { requiredKeys: ['service', 'days'] },
  ),
  { selector: ({ service, tenant }) => `${tenant}/${service}` },
);

const listPeriods = (rules: readonly KeepRule[]): number[] =>
  ['x', 'y', 'other'].flatMap((tenant) => ['a', 'b', 'other'].map((service) => findKeepDays(rules, tenant, service)));

test('merged rules give every tenant and service exactly the longer of its periods', async () => {
  await fc.assert(
    fc.property(ruleSets, ruleSets, (a, b) => {
      const longest = listPeriods(a).map((days, position) => Math.max(days, listPeriods(b)[position] ?? 0));
      const merged = mergeKeepRules(a, b);
      expect(listPeriods(merged)).toEqual(longest);
      expect(merged.every(({ days }) => Number.isInteger(days))).toBe(true);
      expect(isKeptAsLong(a, b)).toBe(listPeriods(a).join() === longest.join());
    }),
    { numRuns: 500 },
  );
});
