/** The numbers of a change are about the whole time, however busy the node is. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { getStepsEndMs, type TimeSteps } from '../../../src/query/scan/time-steps.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { countChange, type ChangeCountDeps } from '../../../src/service/changes/count-change.ts';

const fromMs = 1_798_090_740_000;
const minutes = 44;
const time = { fromNs: BigInt(fromMs) * 1_000_000n, toNs: BigInt(fromMs + minutes * minuteMs) * 1_000_000n - 1n };

/** A node with a span in each second. It counts `reachMs` at a time. */
const busyNode = (reachMs: number, asked: number[]): ChangeCountDeps =>
  ({
    statistics: {
      histogram: (_consistency: null, steps: TimeSteps) => {
        asked.push(steps.count);
        const completeMs = getStepsEndMs(steps) - reachMs;
        const counts = Array.from({ length: steps.count }, (_, step) => {
          const missingMs = Math.max(0, completeMs - (steps.fromMs + step * minuteMs));
          return Math.max(0, 60 - missingMs / 1_000);
        });
        const searchedTo = completeMs <= steps.fromMs ? null : `${completeMs}000000`;
        return Promise.resolve({ result: { fromMs: steps.fromMs, counts, counted: 'all', searchedTo } });
      },
    },
  }) as unknown as ChangeCountDeps;

const all = parseQuery('service:accounts service.version=7.36.0').traces;
const such = parseQuery('service:accounts service.version=7.36.0 error').traces;

test.each([
  ['at once', 90 * minuteMs, [44, 44]],
  ['in parts', 20.5 * minuteMs, [44, 24, 4, 44, 24, 4]],
])('%s', async (_, reachMs, steps) => {
  const asked: number[] = [];
  const numbers = await countChange({ affected: such, all, time }, busyNode(reachMs, asked));
  expect(numbers).toEqual({ spans: 60 * minutes, of: 60 * minutes, counted: 'all' });
  expect(asked).toEqual(steps);
});

test('a node that gets no further says what it has', async () => {
  expect(await countChange({ affected: such, all, time }, busyNode(minuteMs / 2, []))).toMatchObject({
    spans: 30,
    of: 30,
  });
});
