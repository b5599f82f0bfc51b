/** The sliding windows of Jaeger's Monitor page, over a stubbed time series. */
import Fastify from 'fastify';
import { expect, test } from 'vitest';
import { jaegerMonitorRoutes } from '../../../src/api/jaeger/monitor-routes.ts';
import { computeQuantileNs, mergeDurations, toSingleValueHistogram } from '../../../src/common/duration-histogram.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import type { TimeSteps } from '../../../src/query/time/time-steps.ts';

/** Returns the duration histogram of a time step: one call with an arbitrary duration, or none in every fifth step. */
const createStep = (step: number) => (step % 5 === 3 ? null : toSingleValueHistogram(1e6 * (1 + ((step * 37) % 101))));

test.each([1, 2, 7, 60])('computes windows of %i steps, and merges each step at most twice', async (size) => {
  let [stepCount, mergeCount] = [0, 0];
  const computeCallRates = async (_: unknown, { count }: TimeSteps) => {
    stepCount = count;
    const fineDurations = Array.from({ length: count }, (_step, step) => createStep(step)).map(
      (histogram) =>
        histogram && {
          ...histogram,
          // Each merge reads this property once.
          get longestNs() {
            mergeCount += 1;
            return histogram.longestNs;
          },
        },
    );
    const calls = fineDurations.map((histogram) => (histogram === null ? 0 : 1));
    const series = [{ name: 'shop', calls, errors: calls, fineDurations }];
    return {
      result: { series, summarisedFrom: null, counted: 'all' },
      gaps: [],
      mode: 'cp',
      consistency: 'stale',
      applied: 1,
    };
  };
  const store = { id: 'n1', getScopedReadApi: () => ({ statistics: { computeCallRates } }) };
  const server = Fastify();
  await jaegerMonitorRoutes(server, { store: store as never, clock: realClock });
  const range = `endTs=${1_000 * minuteMs}&lookback=${60 * minuteMs}&step=${minuteMs}&ratePer=${size * minuteMs}`;
  const response = await server.inject(`/api/metrics/latencies?service=shop&quantile=0.5&${range}`);
  const expectedPoints = Array.from({ length: stepCount - size + 1 }, (_, start) => {
    const window = Array.from({ length: size }, (_step, offset) => createStep(start + offset));
    const ns = computeQuantileNs(mergeDurations(window), 0.5);
    return { gaugeValue: { doubleValue: ns === null ? 'NaN' : ns / 1e6 } };
  });
  expect(response.json()).toMatchObject({ metrics: [{ metricPoints: expectedPoints }] });
  expect(mergeCount).toBeLessThanOrEqual(2 * stepCount);
});
