/** Statistics over too many spans return a coarser or a partial result instead of failing. */
import { expect, test } from 'vitest';
import { hourMs, MiB, minuteMs } from '../../src/common/units.ts';
import { computeSpanHistogram } from '../../src/query/statistics/span-histogram.ts';
import { sumCounts } from '../../src/query/counts.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { createReadView, type PinnedLog, type ScanWindow } from '../../src/query/read-view.ts';
import { coarsenSteps, computeCompleteFromMs } from '../../src/query/rollups/rollups.ts';
import { createStepsBetween } from '../../src/query/time/time-steps.ts';
import { Visibility } from '../../src/query/visibility.ts';
import { IndexedNode, nowMs } from '../store/index/indexed-node.ts';
import { readNoDuplicates } from './no-duplicates.ts';

test.each([
  ['per-minute rollups', false],
  ['windows with deleted traces', true],
])('a chart that cannot read all %s returns its newest steps before the deadline', async (_, isUnpurged) => {
  const node = new IndexedNode(1, { windowBytes: 1, flushWindows: 1, flushEntries: 1_000 });
  node.entryIntervalMs = 600_000;
  await node.start();
  for (let count = 0; count < 40; count += 1) await node.append();
  const { machine, indexer, log, base } = node;
  const windows = indexer.getSearchableWindowsAfter(base);
  const steps = createStepsBetween(nowMs - 4 * hourMs, nowMs + 10 * hourMs, 10 * minuteMs);
  const pinned: PinnedLog = {
    name: '',
    windows,
    afterIndex: base,
    lastIndex: indexer.applied,
    read: (index) => log.read(index),
    lookup: async () => [],
    readDuplicates: readNoDuplicates,
    listUnpurgedBlocks: async () => (isUnpurged ? windows.map(({ first }) => first) : []),
  };
  const countSpans = async (jobMs: number) => {
    let elapsedMs = 0;
    const view = createReadView({
      ...machine.platform,
      clock: { monotonicMs: () => elapsedMs },
      executor: { run: (job) => machine.platform.executor.run(job).finally(() => (elapsedMs += jobMs)) },
      visibility: Visibility.all,
      logs: [pinned],
      deadlineMs: 3_000,
    });
    const result = await machine.wait(computeSpanHistogram(view, parseQuery('').traces, steps));
    expect(elapsedMs).toBeLessThan(view.deadlineMs);
    return result;
  };
  const [complete, partial] = [await countSpans(0), await countSpans(100)];
  const completeFromMs =
    computeCompleteFromMs(partial.uncountedWindows) ?? expect.fail('the result claims to be complete');
  const firstStep = Math.ceil((completeFromMs - steps.fromMs) / steps.stepMs);
  expect(sumCounts(partial.counts)).toBeGreaterThan(0);
  expect(partial.counts.slice(firstStep)).toEqual(complete.counts.slice(firstStep));
});

test.each([
  { hours: 12, gib: 100, isAdjustable: true, fromMs: 0, stepMs: hourMs },
  { hours: 12, gib: 100, isAdjustable: false, fromMs: minuteMs, stepMs: minuteMs },
  { hours: 12, gib: 1, isAdjustable: true, fromMs: minuteMs, stepMs: minuteMs },
  { hours: 1, gib: 100, isAdjustable: true, fromMs: minuteMs, stepMs: minuteMs },
])(
  '$hours h with $gib GiB get steps of $stepMs ms (adjustable: $isAdjustable)',
  ({ hours, gib, isAdjustable, ...expected }) => {
    const steps = { ...createStepsBetween(minuteMs, minuteMs + hours * hourMs, minuteMs), isAdjustable };
    const view = { windows: () => [{ bytes: gib * 1_024 * MiB } as ScanWindow] };
    expect(coarsenSteps(view, steps)).toMatchObject({ ...expected, time: steps.time });
  },
);
