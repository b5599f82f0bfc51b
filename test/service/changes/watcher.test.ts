/**
 * The watcher must not report that it is up to date before it has read the change events in the log. Otherwise, the
 * node would publish those changes again.
 */
import { expect, test } from 'vitest';
import { ChangeWatcher } from '../../../src/service/changes/watcher.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';

const hourMs = 3_600_000;

test('rereads the log when its time jumps back, because a clock that was ahead may have hidden change events', async () => {
  const machine = new SimulatedMachine(1);
  const { clock, codec } = machine.platform;
  const log = {
    appliedIndex: asIndex(5),
    logTimeMs: 100 * hourMs,
    lastDeletionIndex: asIndex(0),
    readAfter: async () => [],
  };
  const startHours: number[] = [];
  const findIndexBefore = async (timeMs: number) => {
    startHours.push(Math.round(timeMs / hourMs));
    return log.appliedIndex;
  };
  const throttle = { run: async <Result>() => undefined as Result };
  const watcher = new ChangeWatcher({
    log: Object.assign(log, { findIndexBefore }),
    clock,
    codec,
    throttle,
    logger: silentLogger,
  });
  watcher.wake();
  const waitForRead = () => machine.wait(new Promise<void>((resolve) => clock.after(2_000, resolve)));
  await waitForRead();
  expect(watcher.isUpToDate).toBe(true);
  log.logTimeMs = 50 * hourMs;
  expect(watcher.isUpToDate).toBe(false);
  await waitForRead();
  expect(watcher.isUpToDate).toBe(true);
  // Each scan starts three hours before the log's time.
  expect(startHours).toEqual([97, 47]);
  await machine.wait(watcher.close());
});
