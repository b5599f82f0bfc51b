/** When a node looks for index windows that it has to summarise, count or mark. */
import { expect, test } from 'vitest';
import { asIndex, zeroHash } from '../../../src/raft/types.ts';
import { SummaryBackfill, type SummaryBackfillOptions } from '../../../src/store/index/summary-backfill.ts';

test('it looks through all windows after a flush, and not each time that it is woken', async () => {
  let [looks, summed] = [0, 0];
  let flushed = { applied: asIndex(1), hash: zeroHash };
  let hours: object[] = [];
  const updater = {
    nextBlockWithoutRollups: null,
    nextUnsummarizedWindow: null,
    nextSignatureGroup: null,
    get nextHourToRollUp() {
      looks += 1;
      return hours.at(0) ?? null;
    },
    rollUpHour: async () => {
      hours = [];
      summed += 1;
    },
  };
  const index = {
    updater,
    get flushed() {
      return flushed;
    },
  };
  const options = { index, platform: {} } as unknown as SummaryBackfillOptions;
  const backfill = new SummaryBackfill(options);
  const wakeOften = async (): Promise<void> => {
    for (let times = 0; times < 10; times += 1) {
      backfill.wake();
      await backfill.idle();
    }
  };
  await wakeOften();
  expect([looks, summed]).toEqual([1, 0]);
  hours = [{}];
  flushed = { applied: asIndex(2), hash: zeroHash };
  await wakeOften();
  expect([looks, summed]).toEqual([3, 1]);
});
