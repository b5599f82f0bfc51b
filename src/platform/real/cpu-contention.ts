/** Detects that the main thread is waiting for a CPU, from the scheduler statistics of Linux. */
import { readFileSync } from 'node:fs';
import { nsPerMs } from '../../common/units.ts';
import type { Clock } from '../clock.ts';

const sampleIntervalMs = 200;
/** The share of time in the run queue above which the CPUs count as contended. */
const maxWaitFraction = 0.05;

/** Returns the total time that the main thread has spent in the run queue, or 0 if the system does not report it. */
function readRunQueueMs(): number {
  try {
    return Number(readFileSync('/proc/self/schedstat', 'latin1').split(' ')[1] ?? 0) / Number(nsPerMs);
  } catch {
    return 0;
  }
}

/**
 * Returns a function that reports whether the CPUs were contended between its last two samples. A call takes a new
 * sample if the previous one is at least `sampleIntervalMs` old.
 */
export function createContentionDetector(
  clock: Pick<Clock, 'monotonicMs'>,
  readWaitMs: () => number = readRunQueueMs,
): () => boolean {
  let lastSample = { atMs: clock.monotonicMs(), waitMs: readWaitMs() };
  let isContended = false;
  return () => {
    const atMs = clock.monotonicMs();
    if (atMs - lastSample.atMs < sampleIntervalMs) return isContended;
    const waitMs = readWaitMs();
    isContended = waitMs - lastSample.waitMs > maxWaitFraction * (atMs - lastSample.atMs);
    lastSample = { atMs, waitMs };
    return isContended;
  };
}
