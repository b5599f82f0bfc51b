/**
 * A wrong wall clock must not delete the archive, even if no other clock can expose the error. `advance` takes the
 * monotonic time and the "safe time", which is the latest wall-clock time that `ClockGuard` allows expiry to use.
 */
import { expect, test } from 'vitest';
import { ArchiveExpiryClock } from '../../src/archive/expiry-clock.ts';
import { limits } from '../../src/common/limits.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';

const dayMs = 86_400_000;
const startMs = 1_797_516_000_000;
const createFile = (days: number, lastMs: number): ArchivedFile =>
  ({ name: `keep=${days}d/x`, lastMs }) as ArchivedFile;

test('advances from the newest span at a limited rate, and never passes the safe time', () => {
  const clock = new ArchiveExpiryClock();
  const files = (): ArchivedFile[] => [createFile(30, startMs - dayMs), createFile(30, startMs)];
  expect(clock.advance(0, startMs + 500 * dayMs, files)).toBe(startMs);
  expect(clock.advance(1_000, startMs + 500 * dayMs, files)).toBe(startMs + 1_000 * limits.expiryPaceMax);
  expect(clock.advance(2_000, startMs, files)).toBe(startMs);
  // Nothing expires without a safe time, and the unused allowance does not carry over.
  expect(clock.advance(dayMs, null, files)).toBeNull();
  expect(clock.advance(dayMs + 1_000, startMs + 500 * dayMs, files)).toBe(startMs + 2_000 * limits.expiryPaceMax);
});

test('expires only the oldest file immediately if the log also has timestamps from the wrong clock', () => {
  const files = (): ArchivedFile[] => [
    createFile(30, startMs),
    createFile(30, startMs + dayMs),
    createFile(30, startMs + 500 * dayMs),
  ];
  expect(new ArchiveExpiryClock().advance(0, startMs + 500 * dayMs, files)).toBe(startMs + 30 * dayMs);
});

test('returns null if there are no files', () => {
  expect(new ArchiveExpiryClock().advance(0, startMs, () => [])).toBeNull();
});
