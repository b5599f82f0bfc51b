/**
 * Detects exports that a client resends. Another cell may have stored the first copy, so the resent export is flagged
 * as one whose spans may be counted twice. Digests are kept in two generations, which rotate after ten minutes or
 * `recentExportsMax` exports. Only exports sent through this gateway are detected.
 */
import { limits } from '../common/limits.ts';
import type { Clock } from '../platform/clock.ts';
import { crc32 } from '../platform/digest.ts';

export class ResendDetector {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #currentDigests = new Set<number>();
  #previousDigests = new Set<number>();
  #rotatedAtMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Records the export, and reports whether this tenant has sent it before. `untrack` undoes the recording. */
  record(request: Uint8Array, tenantKey: string): { readonly isResend: boolean; readonly untrack: () => void } {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#rotatedAtMs > limits.resendWindowMs || this.#currentDigests.size >= limits.recentExportsMax) {
      this.#previousDigests = this.#currentDigests;
      this.#currentDigests = new Set();
      this.#rotatedAtMs = nowMs;
    }
    // Clients resend identical bytes, so a 53-bit digest of CRC-32 and length identifies an export.
    const digest = crc32(request, crc32(Buffer.from(tenantKey))) + (request.length % 2 ** 21) * 2 ** 32;
    const isResend = this.#currentDigests.has(digest) || this.#previousDigests.has(digest);
    const generation = this.#currentDigests.add(digest);
    return { isResend, untrack: () => void (isResend || generation.delete(digest)) };
  }
}
