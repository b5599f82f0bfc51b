/** How much space is enough, on disks of every size (rule A5). */
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import type { SpaceLevel } from '../../../src/platform/disk-space.ts';
import {
  getBallastBytes,
  getLowWatermark,
  getMinStartupBytes,
  computeSpaceLevel,
} from '../../../src/replication/maintenance/disk-watermarks.ts';

const MiB = 2 ** 20;
const GiB = 2 ** 30;

interface Disk {
  readonly totalBytes?: number;
  readonly before?: SpaceLevel;
  readonly hasBallast?: boolean;
}

function levelAt(
  freeBytes: number,
  { totalBytes = 100 * GiB, before = 'ample', hasBallast = true }: Disk = {},
): SpaceLevel {
  const ballastBytes = hasBallast ? getBallastBytes(totalBytes) : 0;
  return computeSpaceLevel({ freeBytes, totalBytes, ballastBytes }, before);
}

test('data is taken down to 5 % of a disk, and on large ones down to 2 GiB', () => {
  for (const [totalBytes, mark] of [
    [2 * GiB, 0.1 * GiB],
    [40 * GiB, 2 * GiB],
    [100 * GiB, 2 * GiB],
    [20_000 * GiB, 2 * GiB],
  ] as const) {
    expect(levelAt(Math.ceil(mark), { totalBytes })).toBe('ample');
    expect(levelAt(Math.floor(mark) - 1, { totalBytes })).toBe('low');
  }
});

test('another amount may be set, and never brings the low mark down to the reserve', () => {
  const set = { percent: 10, bytes: Infinity };
  expect(getLowWatermark(100 * GiB, set)).toBe(10 * GiB);
  expect(computeSpaceLevel({ freeBytes: 9 * GiB, totalBytes: 100 * GiB, ballastBytes: 64 * MiB }, 'ample', set)).toBe(
    'low',
  );
  for (const totalBytes of [MiB, 256 * MiB, 100 * GiB])
    expect(getLowWatermark(totalBytes, { percent: 0, bytes: 0 })).toBeGreaterThan(getMinStartupBytes(totalBytes));
});

test('small disks have marks that do not vanish with them', () => {
  expect([getLowWatermark(GiB), getMinStartupBytes(GiB), getBallastBytes(GiB)]).toEqual([64 * MiB, 32 * MiB, 64 * MiB]);
  expect([getLowWatermark(256 * MiB), getMinStartupBytes(256 * MiB), getBallastBytes(256 * MiB)]).toEqual([
    32 * MiB,
    16 * MiB,
    16 * MiB,
  ]);
});

test.each([MiB, 64 * MiB, GiB, 10_000 * GiB])('the marks of a disk of %i bytes stand in their order', (totalBytes) => {
  const reserve = getMinStartupBytes(totalBytes);
  expect(reserve).toBeGreaterThan(0);
  expect(getLowWatermark(totalBytes)).toBeGreaterThan(reserve);
  expect(getBallastBytes(totalBytes)).toBeGreaterThanOrEqual(reserve);
  expect(getBallastBytes(totalBytes)).toBeLessThanOrEqual(limits.ballastBytes);
});

test('what the ballast lacks is not there to be used: who lives on it appends nothing', () => {
  expect(levelAt(64 * MiB, { hasBallast: false })).toBe('reserve');
  expect(levelAt(32 * MiB, { totalBytes: GiB })).toBe('low');
  expect(levelAt(32 * MiB + 64 * MiB, { totalBytes: GiB, hasBallast: false })).toBe('low');
});

describe('once it was too little', () => {
  test.each<[number, SpaceLevel, SpaceLevel]>([
    [2.2 * GiB, 'ample', 'ample'],
    [2.2 * GiB, 'low', 'low'],
    [2.4 * GiB, 'low', 'ample'],
    [35 * MiB, 'low', 'low'],
    [35 * MiB, 'reserve', 'reserve'],
    [39 * MiB, 'reserve', 'low'],
    [2.2 * GiB, 'reserve', 'low'],
    [2.5 * GiB, 'reserve', 'ample'],
  ])('%i bytes after %s: %s', (freeBytes, before, level) => {
    expect(levelAt(freeBytes, { before })).toBe(level);
  });
});

test('a file system that does not tell its size is believed to have space', () => {
  expect(levelAt(0, { totalBytes: 0 })).toBe('ample');
});
