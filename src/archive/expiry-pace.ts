/**
 * The time by which a leader judges what expires in the archive. A wrong clock must not delete the archive, even if no other voter can
 * confirm or deny that clock, and even if the log already has its times:
 *
 *   time <= safe time of the clock guard
 *   time begins at the newest archived span, or where the first file expires if that is earlier
 *   time grows by at most `expiryPaceMax` a second
 */
import { limits } from '../common/limits.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { expiresAtMs } from './kept-files.ts';

export class ExpiryPace {
  #last: { readonly timeMs: number; readonly atMs: number } | null = null;

  /** Called often: what one look leaves unused is lost for the next. `safeMs`: see `ClockGuard`. Returns null while nothing may expire. */
  timeMs(nowMs: number, safeMs: number | null, files: () => readonly ArchivedFile[]): number | null {
    const last = this.#last ?? { timeMs: beginOf(files()), atMs: nowMs };
    if (last.timeMs === Infinity) return null;
    const grownMs = last.timeMs + (nowMs - last.atMs) * limits.expiryPaceMax;
    const timeMs = safeMs === null ? null : Math.min(safeMs, grownMs);
    this.#last = { timeMs: Math.max(last.timeMs, timeMs ?? 0), atMs: nowMs };
    return timeMs;
  }
}

/** Infinity: there are no files. */
const beginOf = (files: readonly ArchivedFile[]): number =>
  files.reduce((earliest, file) => Math.min(earliest, expiresAtMs(file)), files.at(-1)?.lastMs ?? Infinity);
