/** When the watcher has read what was told, so that nothing is told again. */
import { expect, test } from 'vitest';
import { ChangeWatcher } from '../../../src/service/changes/watcher.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { Machine } from '../../store/machine.ts';

const hourMs = 3_600_000;

test('clocks that were ahead at the start hide what was told: it begins again once they are right', async () => {
  const machine = new Machine(1);
  const { clock, codec } = machine.platform;
  const log = {
    appliedIndex: asIndex(5),
    logTimeMs: 100 * hourMs,
    lastDeletionIndex: asIndex(0),
    readAfter: async () => [],
  };
  const begun: number[] = [];
  const findIndexBefore = async (timeMs: number) => {
    begun.push(Math.round(timeMs / hourMs));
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
  const read = () => machine.wait(new Promise<void>((resolve) => clock.after(2_000, resolve)));
  await read();
  expect(watcher.isUpToDate).toBe(true);
  log.logTimeMs = 50 * hourMs;
  expect(watcher.isUpToDate).toBe(false);
  await read();
  expect(watcher.isUpToDate).toBe(true);
  expect(begun).toEqual([97, 47]);
  await machine.wait(watcher.close());
});
