/**
 * Free space watermarks for disks of all sizes (rule A5 in docs/protocol.md). At the level `low`, a node rejects
 * exports. At `reserve`, it has only the space left that it needs to start, and stores no blocks at all. The *ballast*
 * is a file that a node deletes to recover from a full disk.
 */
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

interface DiskOptions {
  readonly totalBytes?: number;
  readonly previousLevel?: SpaceLevel;
  readonly hasBallast?: boolean;
}

function computeLevel(
  freeBytes: number,
  { totalBytes = 100 * GiB, previousLevel = 'ample', hasBallast = true }: DiskOptions = {},
): SpaceLevel {
  const ballastBytes = hasBallast ? getBallastBytes(totalBytes) : 0;
  return computeSpaceLevel({ freeBytes, totalBytes, ballastBytes }, previousLevel);
}

test('the low watermark is 5% of the disk, capped at 2 GiB', () => {
  for (const [totalBytes, watermark] of [
    [2 * GiB, 0.1 * GiB],
    [40 * GiB, 2 * GiB],
    [100 * GiB, 2 * GiB],
    [20_000 * GiB, 2 * GiB],
  ] as const) {
    expect(computeLevel(Math.ceil(watermark), { totalBytes })).toBe('ample');
    expect(computeLevel(Math.floor(watermark) - 1, { totalBytes })).toBe('low');
  }
});

test('the low watermark is configurable, but always stays above the reserve', () => {
  const custom = { percent: 10, bytes: Infinity };
  expect(getLowWatermark(100 * GiB, custom)).toBe(10 * GiB);
  expect(
    computeSpaceLevel({ freeBytes: 9 * GiB, totalBytes: 100 * GiB, ballastBytes: 64 * MiB }, 'ample', custom),
  ).toBe('low');
  for (const totalBytes of [MiB, 256 * MiB, 100 * GiB])
    expect(getLowWatermark(totalBytes, { percent: 0, bytes: 0 })).toBeGreaterThan(getMinStartupBytes(totalBytes));
});

test('small disks have minimum watermarks', () => {
  expect([getLowWatermark(GiB), getMinStartupBytes(GiB), getBallastBytes(GiB)]).toEqual([64 * MiB, 32 * MiB, 64 * MiB]);
  expect([getLowWatermark(256 * MiB), getMinStartupBytes(256 * MiB), getBallastBytes(256 * MiB)]).toEqual([
    32 * MiB,
    16 * MiB,
    16 * MiB,
  ]);
});

test.each([MiB, 64 * MiB, GiB, 10_000 * GiB])('the watermarks of a disk of %i bytes are ordered', (totalBytes) => {
  const reserve = getMinStartupBytes(totalBytes);
  expect(reserve).toBeGreaterThan(0);
  expect(getLowWatermark(totalBytes)).toBeGreaterThan(reserve);
  expect(getBallastBytes(totalBytes)).toBeGreaterThanOrEqual(reserve);
  expect(getBallastBytes(totalBytes)).toBeLessThanOrEqual(limits.ballastBytes);
});

test('if the ballast is missing, the space needed to recreate it does not count as free', () => {
  expect(computeLevel(64 * MiB, { hasBallast: false })).toBe('reserve');
  expect(computeLevel(32 * MiB, { totalBytes: GiB })).toBe('low');
  expect(computeLevel(32 * MiB + 64 * MiB, { totalBytes: GiB, hasBallast: false })).toBe('low');
});

describe('hysteresis', () => {
  test.each<[number, SpaceLevel, SpaceLevel]>([
    [2.2 * GiB, 'ample', 'ample'],
    [2.2 * GiB, 'low', 'low'],
    [2.4 * GiB, 'low', 'ample'],
    [35 * MiB, 'low', 'low'],
    [35 * MiB, 'reserve', 'reserve'],
    [39 * MiB, 'reserve', 'low'],
    [2.2 * GiB, 'reserve', 'low'],
    [2.5 * GiB, 'reserve', 'ample'],
  ])('%i free bytes at level %s give level %s', (freeBytes, previousLevel, level) => {
    expect(computeLevel(freeBytes, { previousLevel })).toBe(level);
  });
});

test('a file system that reports no size is assumed to have space', () => {
  expect(computeLevel(0, { totalBytes: 0 })).toBe('ample');
});
