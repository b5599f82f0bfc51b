/** The counts of a change must cover its whole time range, even if a busy node returns partial results. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { getStepsEndMs, type TimeSteps } from '../../../src/query/scan/time-steps.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { countChange, type ChangeCountDeps } from '../../../src/service/changes/count-change.ts';

const fromMs = 1_798_090_740_000;
const minutes = 44;
const time = { fromNs: BigInt(fromMs) * 1_000_000n, toNs: BigInt(fromMs + minutes * minuteMs) * 1_000_000n - 1n };

/** A node with one span per second, which counts at most `coveredMs` per request. Records the steps of each request. */
const createBusyNode = (coveredMs: number, requestedSteps: number[]): ChangeCountDeps =>
  ({
    statistics: {
      computeHistogram: (_consistency: null, steps: TimeSteps) => {
        requestedSteps.push(steps.count);
        const completeMs = getStepsEndMs(steps) - coveredMs;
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
const affected = parseQuery('service:accounts service.version=7.36.0 error').traces;

test.each([
  ['in one request', 90 * minuteMs, [44, 44]],
  ['in several requests', 20.5 * minuteMs, [44, 24, 4, 44, 24, 4]],
])('counts the whole range %s', async (_, coveredMs, steps) => {
  const requestedSteps: number[] = [];
  const result = await countChange(
    { affectedQuery: affected, totalQuery: all, time },
    createBusyNode(coveredMs, requestedSteps),
  );
  expect(result).toEqual({ spans: 60 * minutes, of: 60 * minutes, counted: 'all' });
  expect(requestedSteps).toEqual(steps);
});

test('returns a partial count if a retry makes no progress', async () => {
  expect(
    await countChange({ affectedQuery: affected, totalQuery: all, time }, createBusyNode(minuteMs / 2, [])),
  ).toMatchObject({
    spans: 30,
    of: 30,
  });
});
