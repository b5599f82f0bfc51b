/** Tests the statistics of a period that starts or ends within a time step. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createDefaultSteps, createStepsWithin } from '../../../src/query/time/time-steps.ts';
import { toMs, toNs } from '../../../ui/format.ts';
import { getPeriod, type ViewPeriod } from '../../../ui/shared/period.ts';
import { fetchMap } from '../../../ui/views/map/service-map.ts';
import { fetchServiceRates } from '../../../ui/views/services/operations.ts';
import { getCoveredMs, sumValues } from '../../../ui/views/services/rates.ts';

const baseMs = Date.UTC(2025, 0, 1);

/** Responds for a service that has received one call per second since `baseMs`. */
async function respondWithRates(url: string): Promise<Response> {
  const { from = '', to = '', step } = Object.fromEntries(new URLSearchParams(url.split('?')[1]));
  const time = { fromNs: BigInt(from), toNs: BigInt(to) };
  const { fromMs, stepMs, count } =
    step === undefined ? createDefaultSteps(time) : createStepsWithin(time, Number(step));
  const clamp = (ms: number): number => Math.min(toMs(to), Math.max(toMs(from), baseMs, ms));
  const calls = Array.from(
    { length: count },
    (_, index) => (clamp(fromMs + (index + 1) * stepMs) - clamp(fromMs + index * stepMs)) / 1_000,
  );
  const series = [{ name: 'cart', calls, errors: [], durations: [], fineDurations: [] }];
  return Response.json({ fromMs, stepMs, series, summarisedFrom: null, nodes: [], edges: [] });
}

beforeEach(() => void vi.stubGlobal('fetch', respondWithRates));
afterEach(() => vi.unstubAllGlobals());

const createPeriod = (fromSeconds: number, toSeconds: number): ViewPeriod =>
  getPeriod({
    path: '/ui/services',
    parameters: { from: toNs(baseMs + 1_000 * fromSeconds), to: toNs(baseMs + 1_000 * toSeconds) },
  });
const { signal } = new AbortController();
/** The start and end in seconds since `baseMs`, and the number of seconds with calls. */
const periods = [
  [40, 70, 30],
  [3_000, 90_600, 87_600],
  [-86_400, 610, 610],
] as const;

test.each(periods)('counts only the incoming calls from %d s to %d s', async (from, to, seconds) => {
  const { overall } = await fetchServiceRates('cart', createPeriod(from, to), { signal });
  expect(sumValues(overall.calls)).toBe(seconds);
});

test.each(periods)('computes rates over the time with calls from %d s to %d s', async (from, to, seconds) => {
  const period = createPeriod(from, to);
  expect(getCoveredMs((await fetchServiceRates('cart', period, { signal })).rates)).toBe(1_000 * seconds);
  expect((await fetchMap(period, {}, { signal })).periodSeconds).toBe(seconds);
});
