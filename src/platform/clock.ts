/**
 * Abstracts time. The modules that run in the simulator never read the system clock or set a timer directly, so the
 * same code can run in virtual time (rule I1 in docs/protocol.md).
 */
export interface Clock {
  /** Wall-clock time in ms since the Unix epoch. May jump in either direction. */
  nowMs(): number;
  /** Monotonic time in ms from an arbitrary origin. Use it for all durations. */
  monotonicMs(): number;
  /** Calls `callback` once, after at least `delayMs` of monotonic time. Returns a function that cancels the timer. */
  after(delayMs: number, callback: () => void): () => void;
}

/** A wall-clock reading, paired with this node's monotonic time at that moment. */
export interface ClockReading {
  readonly wallMs: number;
  readonly monotonicMs: number;
}

export const readClock = (clock: Clock): ClockReading => ({
  wallMs: clock.nowMs(),
  monotonicMs: clock.monotonicMs(),
});
