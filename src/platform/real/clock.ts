/** Implements `Clock` with the system's clocks and timers. */
import type { Clock } from '../clock.ts';

/** `setTimeout` accepts a 32-bit delay. A longer one would fire immediately. */
const maxTimeoutMs = 2 ** 31 - 1;

export const realClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  after(delayMs, callback) {
    const deadlineMs = performance.now() + delayMs;
    let timer: NodeJS.Timeout;
    // The event loop counts whole milliseconds from a cached time. Without the extra millisecond, nearly every timer
    // would fire early and wake the process twice. If it still fires early, after a long turn, wait for the remainder.
    const wake = (): void => {
      const remainingMs = deadlineMs - performance.now();
      if (remainingMs > 0) arm(remainingMs);
      else callback();
    };
    const arm = (remainingMs: number): void => {
      timer = setTimeout(wake, Math.min(Math.ceil(remainingMs) + 1, maxTimeoutMs));
    };
    arm(Math.max(0, delayMs));
    return () => clearTimeout(timer);
  },
};
