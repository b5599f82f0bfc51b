/** A wrong clock must not delete the archive, even where no other clock tells that it is wrong. */
import { expect, test } from 'vitest';
import { ArchiveExpiryClock } from '../../src/archive/expiry-clock.ts';
import { limits } from '../../src/common/limits.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';

const dayMs = 86_400_000;
const startMs = 1_797_516_000_000;
const file = (days: number, lastMs: number): ArchivedFile => ({ name: `keep=${days}d/x`, lastMs }) as ArchivedFile;

test('the time goes on from the newest span at a limited pace, and never passes the clock', () => {
  const pace = new ArchiveExpiryClock();
  const files = (): ArchivedFile[] => [file(30, startMs - dayMs), file(30, startMs)];
  expect(pace.timeMs(0, startMs + 500 * dayMs, files)).toBe(startMs);
  expect(pace.timeMs(1_000, startMs + 500 * dayMs, files)).toBe(startMs + 1_000 * limits.expiryPaceMax);
  expect(pace.timeMs(2_000, startMs, files)).toBe(startMs);
  // Without a time, nothing expires, and what was not used is lost.
  expect(pace.timeMs(dayMs, null, files)).toBeNull();
  expect(pace.timeMs(dayMs + 1_000, startMs + 500 * dayMs, files)).toBe(startMs + 2_000 * limits.expiryPaceMax);
});

test('if the log has times of a wrong clock too, only the oldest file goes at once', () => {
  const files = (): ArchivedFile[] => [file(30, startMs), file(30, startMs + dayMs), file(30, startMs + 500 * dayMs)];
  expect(new ArchiveExpiryClock().timeMs(0, startMs + 500 * dayMs, files)).toBe(startMs + 30 * dayMs);
});

test('without files there is no time', () => {
  expect(new ArchiveExpiryClock().timeMs(0, startMs, () => [])).toBeNull();
});
