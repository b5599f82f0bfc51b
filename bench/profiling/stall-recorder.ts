/**
 * Preloaded into a node by tail.ts. Records events that may stall the node, with timestamps, as JSON lines. Recording
 * adds some CPU overhead.
 */
import { appendFileSync, existsSync, readFileSync, watch } from 'node:fs';
import { performance, PerformanceObserver } from 'node:perf_hooks';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';
import { Level } from 'level';

export const stallCauses = {
  loop: 'event-loop delay',
  gc: 'garbage collection',
  write: 'synced log write',
  flush: 'index flush',
  table: 'LevelDB file created or deleted in the log store',
} as const;

export interface StallEvent {
  readonly cause: keyof typeof stallCauses;
  /** Start time, in milliseconds since the epoch. */
  readonly atMs: number;
  /** The event's duration. */
  readonly forMs: number;
  /** For an event-loop delay: how long the thread waited in the run queue. */
  readonly waitedMs?: number;
}

/** The environment variable that names the directory in which each node writes `ID.jsonl`. */
export const directoryVariable = 'TAIL_DIRECTORY';

const tickIntervalMs = 5;
const minGcMs = 2;
const flushIntervalMs = 1_000;
const directoryPollIntervalMs = 200;

function getFlag(name: string): string {
  return process.argv[process.argv.indexOf(name) + 1] ?? '';
}

function start(directory: string): void {
  const path = join(directory, `${getFlag('--id')}.jsonl`);
  let events: StallEvent[] = [];
  const nowMs = (): number => performance.timeOrigin + performance.now();
  const record = (event: StallEvent): unknown => events.push(event);
  setInterval(() => {
    const lines = events.map((event) => `${JSON.stringify(event)}\n`);
    events = [];
    appendFileSync(path, lines.join(''));
  }, flushIntervalMs).unref();

  new PerformanceObserver((list) => {
    for (const { startTime, duration } of list.getEntries())
      if (duration >= minGcMs) record({ cause: 'gc', atMs: performance.timeOrigin + startTime, forMs: duration });
  }).observe({ entryTypes: ['gc'] });

  watchEventLoop(nowMs, record);
  watchWrites(nowMs, record);
  const logDirectory = join(getFlag('--data'), 'log');
  const pollTimer = setInterval(() => {
    if (!existsSync(logDirectory)) return;
    clearInterval(pollTimer);
    watch(
      logDirectory,
      (type) => void (type === 'rename' && record({ cause: 'table', atMs: nowMs(), forMs: 0 })),
    ).unref();
  }, directoryPollIntervalMs);
  pollTimer.unref();
}

function watchEventLoop(nowMs: () => number, record: (event: StallEvent) => unknown): void {
  // The first two fields are this thread's run time and run-queue wait time, in nanoseconds.
  const readWaitedMs = (): number => Number(readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ')[1]) / 1e6;
  let lastMs = nowMs();
  let lastWaitedMs = readWaitedMs();
  setInterval(() => {
    const atMs = nowMs();
    const totalWaitedMs = readWaitedMs();
    if (atMs - lastMs > 2 * tickIntervalMs)
      record({ cause: 'loop', atMs: lastMs, forMs: atMs - lastMs, waitedMs: totalWaitedMs - lastWaitedMs });
    lastMs = atMs;
    lastWaitedMs = totalWaitedMs;
  }, tickIntervalMs).unref();
}

function watchWrites(nowMs: () => number, record: (event: StallEvent) => unknown): void {
  const { batch } = Level.prototype as { batch: (...args: unknown[]) => Promise<void> };
  Level.prototype.batch = function (this: Level, ...args: unknown[]) {
    const atMs = nowMs();
    const written = batch.apply(this, args);
    const cause = this.location.endsWith('log') ? 'write' : 'flush';
    void written.then(
      () => record({ cause, atMs, forMs: nowMs() - atMs }),
      () => undefined,
    );
    return written;
  } as typeof Level.prototype.batch;
}

const directory = process.env[directoryVariable];
if (directory !== undefined && isMainThread && process.argv.includes('start')) start(directory);
