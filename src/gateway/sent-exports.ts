/**
 * Notices exports that a client sends again. Another cell may have stored the first copy, so the next cell must say that these spans may
 * count twice. Only what this gateway has sent in the last ten minutes is known, and at most `recentExportsMax` exports twice over.
 */
import { limits } from '../common/limits.ts';
import type { Clock } from '../platform/clock.ts';
import { crc32 } from '../platform/digest.ts';

export class SentExports {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #newest = new Set<number>();
  #older = new Set<number>();
  #sinceMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Remembers the export. `isAgain`: it was sent before. */
  note(request: Uint8Array): { readonly isAgain: boolean; readonly forget: () => void } {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#sinceMs > limits.repeatedExportMs || this.#newest.size >= limits.recentExportsMax) {
      this.#older = this.#newest;
      this.#newest = new Set();
      this.#sinceMs = nowMs;
    }
    // Clients send the same bytes again. 53 bits tell them from others.
    const name = crc32(request) + (request.length % 2 ** 21) * 2 ** 32;
    const isAgain = this.#newest.has(name) || this.#older.has(name);
    const exports = this.#newest.add(name);
    return { isAgain, forget: () => void (isAgain || exports.delete(name)) };
  }
}
