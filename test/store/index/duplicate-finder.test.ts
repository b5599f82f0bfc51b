/** The search for copies must not depend on how many windows have start times in the future, or from wrong clocks. */
import { expect, test } from 'vitest';
import { minuteMs, nsPerMsNumber } from '../../../src/common/units.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { emptyTimeRange } from '../../../src/store/blocks/block-summary.ts';
import { DuplicateFinder } from '../../../src/store/index/duplicate-finder.ts';
import { listStartRanges, withFarRuns } from '../../../src/store/index/far-runs.ts';
import { runWaitingJob } from '../../../src/platform/waiting-job.ts';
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
      return { keys, idKeys: keys, fingerprints: keys, startsNs: keys.map(() => nowMs * nsPerMsNumber), readSpan };
    },
  };
  const job = new DuplicateFinder(source, asIndex(windowCount + 1), spanCount).mark();
  expect(runSync(job as Generator<void, unknown, void>)).toMatchObject({ marks: [], uncertainCount: 0 });
});

test('the runs of a far range cover every start time, and omit the largest gap', () => {
  const random = new SeededRandom(2);
  for (let length = 2; length < 60; length += 1) {
    const startsMs = Array.from({ length }, (_, n) => (n % 2) * 1_000 * minuteMs + random.below(100 * minuteMs));
    const times = { near: emptyTimeRange, far: { min: Math.min(...startsMs), max: Math.max(...startsMs) } };
    const minutes = startsMs.map((ms) => Math.floor(ms / minuteMs));
    const ranges = listStartRanges(withFarRuns(times, minutes));
    const isCovered = (ms: number): boolean => ranges.some(({ min, max }) => min <= ms && ms <= max);
    expect([startsMs.every(isCovered), isCovered(500 * minuteMs)]).toEqual([true, false]);
  }
});

test('if fast clocks put a span of every old window into the present, few spans are looked up and all copies are found', async () => {
  const [windowCount, spansPerWindow, nowMs] = [100, 50, 1_750_000_000_000];
  const oldMs = nowMs - 60 * minuteMs;
  // Span n has the key and the trace n. The first span of each old block comes from the fast clock.
  const oldSpanCount = windowCount * spansPerWindow;
  const getStartMs = (span: number): number => (span < oldSpanCount && span % spansPerWindow > 0 ? oldMs : nowMs);
  const listSpans = (first: number, length: number): number[] => Array.from({ length }, (_, n) => first + n);
  const copies = [3 * spansPerWindow, 7 * spansPerWindow + 1];
  const times = { near: { min: oldMs, max: oldMs }, far: { min: nowMs, max: nowMs } };
  const scope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };
  let lookupCount = 0;
  const source: ConstructorParameters<typeof DuplicateFinder>[0] = {
    listWindows: () => listSpans(1, windowCount).map((n) => ({ first: asIndex(n), last: asIndex(n), times })),
    async lookup(span) {
      lookupCount += 1;
      return span < oldSpanCount ? [asIndex(Math.floor(span / spansPerWindow) + 1)] : [];
    },
    *readKeys(index) {
      yield;
      const spans =
        index > windowCount
          ? [...listSpans(oldSpanCount, 20_000), ...copies]
          : listSpans((index - 1) * spansPerWindow, spansPerWindow);
      const startsNs = spans.map((span) => getStartMs(span) * nsPerMsNumber);
      return {
        keys: spans,
        idKeys: spans,
        fingerprints: spans,
        startsNs,
        readSpan: (n) => ({ scope, bytes: Buffer.from(`${spans[n]}`) }),
      };
    },
  };
  const finder = new DuplicateFinder(source, asIndex(windowCount + 1), 30_000);
  expect(await runWaitingJob({ run: async (job) => runSync(job) }, finder.mark())).toMatchObject({
    marks: [{ original: 4 }, { original: 8 }],
    uncertainCount: 0,
  });
  expect(lookupCount).toBeLessThan(1_000);
});
