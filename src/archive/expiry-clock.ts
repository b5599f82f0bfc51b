/**
 * A rate-limited clock that the leader uses to expire archive files. A wrong wall clock must not delete the archive,
 * even if no other voter can cross-check that clock, and even if its times are already in the log. Invariants:
 *
 *   time <= safe time of the clock guard
 *   time starts at the newest archived span, or at the earliest expiry time of a file if that comes first
 *   time advances at most `expiryPaceMax` times as fast as monotonic time
 */
import { limits } from '../common/limits.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { computeExpiryMs } from './live-files.ts';

export class ArchiveExpiryClock {
  /** This clock showed `timeMs` at the monotonic time `atMs`. */
  #lastReading: { readonly timeMs: number; readonly atMs: number } | null = null;

  /**
   * Advances the clock and returns its time, or null while nothing may expire. `nowMs` is monotonic time, and
   * `safeTimeMs` comes from `ClockGuard`. Call this frequently, because an unused part of the rate limit does not carry
   * over to the next call.
   */
  advance(nowMs: number, safeTimeMs: number | null, listFiles: () => readonly ArchivedFile[]): number | null {
    const lastReading = this.#lastReading ?? { timeMs: getInitialTimeMs(listFiles()), atMs: nowMs };
    if (lastReading.timeMs === Infinity) return null;
    const maxTimeMs = lastReading.timeMs + (nowMs - lastReading.atMs) * limits.expiryPaceMax;
    const timeMs = safeTimeMs === null ? null : Math.min(safeTimeMs, maxTimeMs);
    this.#lastReading = { timeMs: Math.max(lastReading.timeMs, timeMs ?? 0), atMs: nowMs };
    return timeMs;
  }
}

/** Returns Infinity if there are no files. */
const getInitialTimeMs = (files: readonly ArchivedFile[]): number =>
  files.reduce((earliest, file) => Math.min(earliest, computeExpiryMs(file)), files.at(-1)?.lastMs ?? Infinity);
