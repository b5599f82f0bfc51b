/**
 * Tests when a comparison between two sets of traces is large enough to report. `inside` counts the traces of the
 * selected group, and `outside` those of the baseline.
 */
import { expect, test } from 'vitest';
import {
  type Difference,
  type Differences,
  fetchUntilConclusive,
  hasEnoughToCompare,
} from '../../ui/views/traces/differences.ts';

test('requires at least four traces on each side', () => {
  expect(hasEnoughToCompare({ inside: 1, outside: 40 })).toBe(false);
  expect(hasEnoughToCompare({ inside: 40, outside: 3 })).toBe(false);
  expect(hasEnoughToCompare({ inside: 4, outside: 4 })).toBe(true);
});

const reason: Difference = { condition: 'a=b', inside: 9, outside: 1, also: [], only: null, without: null };

test('retries on a busy node until enough traces have been compared', async () => {
  const withSampleSizes = (...inside: readonly number[]) => {
    const responses = inside.map((count) => ({
      ...{ query: '', inside: count, outside: 60, sampled: count < 60 },
      differences: count > 8 ? [reason] : [],
    }));
    return async () => (await fetchUntilConclusive(async () => responses.shift() as Differences)).inside;
  };
  expect(await withSampleSizes(5, 0, 12)()).toBe(12);
  // There are at most four attempts.
  expect(await withSampleSizes(0, 1, 2, 3, 40)()).toBe(3);
  // With a baseline of only four traces, a difference may be due to chance.
  const smallBaseline = { query: '', inside: 16, outside: 4, differences: [reason], sampled: true };
  const responses = [smallBaseline, { ...smallBaseline, outside: 40 }];
  expect(await fetchUntilConclusive(async () => responses.shift() as Differences)).toMatchObject({ outside: 40 });
  const exhaustive = { query: '', inside: 3, outside: 4, differences: [], sampled: false };
  expect(await fetchUntilConclusive(async () => exhaustive)).toBe(exhaustive);
});
