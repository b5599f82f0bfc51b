import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { isErasureDue } from '../../../src/replication/maintenance/trimmed-entry-deleter.ts';

const GiB = 1_024 * MiB;

type Catalog = Parameters<typeof isErasureDue>[0];

test.each([
  ['only unpacked entries have expired', 0, GiB, true],
  ['a small store is below its share', MiB - 1, GiB, false],
  ['a small store has reached its share', MiB, GiB, true],
  ['a large store is below one step', 32 * MiB - 1, 300 * GiB, false],
  ['a large store has reached one step', 32 * MiB, 300 * GiB, true],
])('expired packs are erased in batches: %s', (_name, expiredBytes, totalBytes, isDue) => {
  const expired = expiredBytes === 0 ? [] : [{ bytes: 1 }, { bytes: expiredBytes - 1 }];
  const catalog = { list: () => expired, totals: { bytes: totalBytes } } as unknown as Catalog;
  expect(isErasureDue(catalog, 100)).toBe(isDue);
});
