/**
 * Loaded with `--import` into every Quorate process of the model-based test, so that a sequence can cover years. It
 * works for sources and for packages of any version.
 *
 * - The wall clock is ahead by CLOCK_OFFSET_MS. The parent sends a new offset over the IPC channel, and the process
 *   echoes it once it applies.
 * - Only limits that throttle, delay or batch work are overridden. Nothing here affects which spans are stored, served,
 *   deleted or expired at a given time.
 */
import { flushCompileCache, registerHooks } from 'node:module';
import type { Limits } from '../../src/common/limits.ts';

const overrides: Partial<Record<keyof Limits, number>> = {
  // By default, a node treats a jump as a faulty clock and slows down expiry (rule E3 in docs/protocol.md).
  clockToleranceMs: 1e12,
  expiryPaceMax: 1e12,
  trimEveryMs: 200,
  alertRoundMs: 500,
  alertGraceMs: 0,
  archiveExpireEveryMs: 200,
  archiveRetryMsMax: 2_000,
  // A busy machine must not cause a timeout or a failover, which would leave the outcome of a request unknown.
  writeDeadlineMs: 30_000,
  readDeadlineMs: 30_000,
  archiveReadMs: 60_000,
  archiveSearchMs: 60_000,
  cellPatienceMs: 14_000,
  memberAnswerMs: 14_000,
  // A sequence stores only a few spans, which would neither complete an index window nor be worth packing.
  ...(process.env['QUORATE_PACK_AFTER'] === '1s' && {
    indexFlushEntries: 6,
    packEntriesMax: 4,
    packPollMs: 200,
    packSavingsPercentMin: -1e6,
  }),
};

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    if (!/\/(src\/(common\/)?limits\.ts|lib\/limits-[\w-]+\.js)$/.test(url)) return loaded;
    const { source } = loaded;
    const text = typeof source === 'string' ? source : new TextDecoder().decode(source ?? new Uint8Array(0));
    return { ...loaded, source: `${text}\nObject.assign(limits, ${JSON.stringify(overrides)});\n` };
  },
});

let offsetMs = Number(process.env['CLOCK_OFFSET_MS']);
const realNow = Date.now;
Date.now = () => realNow() + offsetMs;
process.on('message', (message) => {
  offsetMs = Number(message);
  process.send?.(offsetMs);
});

// Node.js saves compiled code at exit, which a killed process never reaches.
setInterval(flushCompileCache, 2_000).unref();

// Do not preload this file into a node's worker processes: they need their IPC channels, and compare the clock only
// with file times.
delete process.env['NODE_OPTIONS'];
