/** Counts must be exact and cover their whole range, even if a busy node returns partial or sampled results. */
import { expect, test } from 'vitest';
import { minuteMs } from '../../../src/common/units.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { getStepsEndMs, type TimeSteps } from '../../../src/query/time/time-steps.ts';
import { type ChangeReads, countSpans } from '../../../src/service/changes/call-series.ts';

const range = { start: 29_968_179, end: 29_968_179 + 44 };
const query = parseQuery('service:accounts k8s.pod.name=accounts-1').traces;

interface NodeLimits {
  /** Each request times out once the node has counted this much of the range, starting from its end. */
  readonly coveredMs?: number;
  /** The node samples any range that is longer than this. */
  readonly deadlineMs?: number;
}

/** Counts the spans of a mock node that stores one span per second, and takes a second to answer each request. */
async function count({ coveredMs = Infinity, deadlineMs = Infinity }: NodeLimits) {
  const requestedSteps: number[] = [];
  const computeHistogram = async (_consistency: null, steps: TimeSteps) => {
    requestedSteps.push(steps.count);
    const completeMs = getStepsEndMs(steps) - coveredMs;
    const counts = Array.from({ length: steps.count }, (_, step) => {
      const missingMs = Math.max(0, completeMs - (steps.fromMs + step * minuteMs));
      return Math.max(0, 60 - missingMs / 1_000);
    });
    const searchedTo = completeMs <= steps.fromMs ? null : `${completeMs}000000`;
    return { result: { counts, errors: counts, counted: 'all', searchedTo } };
  };
  const reads = { statistics: { computeHistogram } } as unknown as ChangeReads;
  const clock = { monotonicMs: () => 1_000 * requestedSteps.length };
  return { ...(await countSpans(query, range, { reads, clock, deadlineMs })), requestedSteps };
}

test.each([
  ['in one request', {}, [44]],
  ['by continuing after a timeout', { coveredMs: 20.5 * minuteMs }, [44, 24, 4]],
])('counts the whole range %s', async (_, nodeLimits, requestedSteps) => {
  expect(await count(nodeLimits)).toMatchObject({ calls: Array<number>(44).fill(60), requestedSteps });
});

test.each([
  ['the node cannot count a single minute', { coveredMs: minuteMs / 2 }],
  ['the deadline passes', { coveredMs: 2.5 * minuteMs, deadlineMs: 5_000 }],
])('rejects if %s', async (_, nodeLimits) => {
  await expect(count(nodeLimits)).rejects.toMatchObject({ code: 'unavailable' });
});
