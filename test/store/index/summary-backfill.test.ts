/** Scheduling of the background scan for index windows that lack hourly rollups or trace signatures. */
import { expect, test } from 'vitest';
import { asIndex, zeroHash } from '../../../src/raft/types.ts';
import { SummaryBackfill, type SummaryBackfillOptions } from '../../../src/store/index/summary-backfill.ts';
import { SimulatedMachine } from '../simulated-machine.ts';

test('scans the windows after a flush, not on every wakeup', async () => {
  let [scans, rolledUp] = [0, 0];
  let flushed = { applied: asIndex(1), hash: zeroHash };
  let hours: object[] = [];
  const updater = {
    nextSignatureGroup: null,
    listWindowsToConvert: () => [],
    get nextHourToRollUp() {
      scans += 1;
      return hours.at(0) ?? null;
    },
    rollUpHour: async () => {
      hours = [];
      rolledUp += 1;
    },
  };
  const index = {
    updater,
    get flushed() {
      return flushed;
    },
  };
  const { platform } = new SimulatedMachine(1);
  const options = {
    index,
    platform,
    getBaseIndex: () => 0,
    listWindows: () => [],
  } as unknown as SummaryBackfillOptions;
  const backfill = new SummaryBackfill(options);
  const wakeRepeatedly = async (): Promise<void> => {
    for (let i = 0; i < 10; i += 1) {
      backfill.wake();
      await backfill.job.idle();
    }
  };
  await wakeRepeatedly();
  expect([scans, rolledUp]).toEqual([1, 0]);
  hours = [{}];
  flushed = { applied: asIndex(2), hash: zeroHash };
  await wakeRepeatedly();
  expect([scans, rolledUp]).toEqual([3, 1]);
});
