/** A run that counts as purged is scanned without regard to tombstones, so every doubt must count against it. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import { PurgedRunFinder } from '../../../src/service/views/purged-runs.ts';

function createFinder() {
  const searches: PromiseWithResolvers<number[]>[] = [];
  const listBlocks = (): Promise<number[]> => {
    const search = Promise.withResolvers<number[]>();
    searches.push(search);
    return search.promise;
  };
  const group = {
    index: { first: 1, applied: 200 },
    purger: { state: { cleanTo: 0 }, job: { isStopped: false } },
    unpurgedBlocks: { listBlocks },
  };
  const filteredLog = { tombstoneIndex: 100 };
  const finder = new PurgedRunFinder(group as never, filteredLog as never);
  /** Returns the first entries of the purged runs, of four with ten entries each. */
  const listPurgedRuns = (): number[] =>
    [1, 11, 21, 201].filter((first) => finder.isPurged({ first: asIndex(first), last: asIndex(first + 9) }));
  const finishSearch = async (blocks: number[]): Promise<void> => {
    for (const search of searches) search.resolve(blocks);
    await nextTurn();
  };
  return { group, filteredLog, searches, listPurgedRuns, finishSearch };
}

test('a run counts as purged once the search for the newest deletion has covered it without a match', async () => {
  const { group, filteredLog, searches, listPurgedRuns, finishSearch } = createFinder();
  expect(listPurgedRuns()).toEqual([]);
  await finishSearch([20]);
  expect(listPurgedRuns()).toEqual([1, 21]);
  filteredLog.tombstoneIndex = 101;
  expect(listPurgedRuns()).toEqual([]);
  await finishSearch([20, 21]);
  expect(listPurgedRuns()).toEqual([1]);
  group.purger.state.cleanTo = 101;
  expect(listPurgedRuns()).toEqual([1, 11, 21, 201]);
  expect(searches).toHaveLength(2);
});

test('a run that expires during the search does not count as purged', async () => {
  const { group, listPurgedRuns, finishSearch } = createFinder();
  listPurgedRuns();
  group.index.first = 2;
  await finishSearch([]);
  expect(listPurgedRuns()).toEqual([11, 21]);
});

test.each(['lags', 'fails', 'stops'])('no run counts as purged if the trace index %s', async (fault) => {
  const { group, searches, listPurgedRuns, finishSearch } = createFinder();
  if (fault === 'lags') group.index.applied = 99;
  listPurgedRuns();
  if (fault === 'fails') searches[0]?.reject(new Error('the lookup failed'));
  if (fault === 'stops') group.purger.job.isStopped = true;
  await finishSearch([]);
  expect(listPurgedRuns()).toEqual([]);
});
