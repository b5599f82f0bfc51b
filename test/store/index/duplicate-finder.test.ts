/** The search for copies must not depend on how many windows have start times in the future. */
import { expect, test } from 'vitest';
import { minuteMs, nsPerMsNumber } from '../../../src/common/units.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { emptyTimeRange } from '../../../src/store/blocks/block-summary.ts';
import { DuplicateFinder } from '../../../src/store/index/duplicate-finder.ts';
import { IntervalTree } from '../../../src/store/index/interval-tree.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

test('an interval tree finds exactly the intervals that contain a point', () => {
  const random = new SeededRandom(1);
  for (let length = 0; length < 40; length += 1) {
    const intervals = Array.from({ length }, () => {
      const min = random.below(50);
      return { min, max: min + random.below(random.pick([2, 40])) };
    });
    const tree = new IntervalTree(intervals);
    for (let point = -1; point < 90; point += 1) {
      const found: number[] = [];
      tree.some(point, (interval) => found.push(intervals.indexOf(interval)) < 0);
      const expected = intervals.flatMap(({ min, max }, index) => (min <= point && point <= max ? index : []));
      expect(found.toSorted((a, b) => a - b)).toEqual(expected);
    }
  }
});

test('a client whose clock is days ahead does not make the spans of other clients uncertain', () => {
  const [windowCount, spanCount, nowMs] = [5_000, 20_000, 1_750_000_000_000];
  const windows = Array.from({ length: windowCount }, (_, n) => {
    const futureMs = nowMs + (n + 1) * minuteMs;
    const times = { near: emptyTimeRange, far: { min: futureMs, max: futureMs } };
    return { first: asIndex(n + 1), last: asIndex(n + 1), times };
  });
  const keys = Array.from({ length: spanCount }, (_, n) => n * 2_654_435_761);
  const source: ConstructorParameters<typeof DuplicateFinder>[0] = {
    listWindows: () => windows,
    lookup: async () => [],
    *readKeys() {
      yield;
      const readSpan = (): never => expect.unreachable('no span has a copy');
      return { keys, fingerprints: keys, startsNs: keys.map(() => nowMs * nsPerMsNumber), readSpan };
    },
  };
  const job = new DuplicateFinder(source, asIndex(windowCount + 1), spanCount).mark();
  expect(runSync(job as Generator<void, unknown, void>)).toMatchObject({ marks: [], uncertainCount: 0 });
});
