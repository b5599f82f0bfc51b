/**
 * An unpurged block still contains deleted traces, so a read rebuilds the rollups of its window without them. An hourly
 * rollup that includes that window must not count its spans again.
 */
import { expect, test } from 'vitest';
import { IndexedNode, nowMs } from '../store/index/indexed-node.ts';
import type { LogIndex } from '../../src/raft/types.ts';
import { Visibility } from '../../src/query/visibility.ts';
import { createStepsBetween } from '../../src/query/time/time-steps.ts';
import { createReadView, type PinnedLog } from '../../src/query/read-view.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { hourMs } from '../../src/common/units.ts';
import { computeSpanHistogram } from '../../src/query/statistics/span-histogram.ts';
import { readNoDuplicates } from './no-duplicates.ts';

test('counts each span once when a window that shares an hourly rollup has unpurged blocks', async () => {
  const node = new IndexedNode(1, { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 });
  node.entryIntervalMs = 600_000;
  await node.start();
  for (let offset = 0; offset < 48; offset += 1) await node.append();
  const { machine, indexer, log, base } = node;
  for (let poll = 0; poll < 5; poll += 1) {
    void indexer.maybeFlush();
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_000, afterEvent: () => false });
  }
  const windows = indexer.getSearchableWindowsAfter(base);
  const windowsSharingHour = windows.filter(
    ({ hour }, offset) => hour !== null && hour.ref === windows[offset - 1]?.hour?.ref,
  );
  expect(windowsSharingHour).not.toEqual([]);
  const fromMs = Math.floor(nowMs / hourMs) * hourMs - 4 * hourMs;
  const steps = createStepsBetween(fromMs, fromMs + 14 * hourMs, hourMs);
  const countSpans = async (unpurged: readonly LogIndex[]): Promise<readonly number[]> => {
    const pinned: PinnedLog = {
      name: '',
      windows,
      afterIndex: base,
      lastIndex: indexer.applied,
      read: (index) => log.read(index),
      lookup: async () => [],
      readDuplicates: readNoDuplicates,
      listUnpurgedBlocks: async () => unpurged,
    };
    const view = createReadView({
      ...machine.platform,
      visibility: Visibility.all,
      logs: [pinned],
      deadlineMs: Infinity,
    });
    return (await machine.wait(computeSpanHistogram(view, parseQuery('').traces, steps))).counts;
  };
  expect(await countSpans(windowsSharingHour.slice(0, 1).map(({ first }) => first))).toEqual(await countSpans([]));
});
