/** Hourly rollups must fit in memory, regardless of the cardinality of operation names. */
import { expect, test } from 'vitest';
import { HourlyDownsampler } from '../../../src/store/index/hourly-rollups.ts';
import { RollupAccumulator } from '../../../src/store/index/rollup-accumulator.ts';
import { buildBlockRollups, countByScan, makeRollupSpan, toRollupCounts } from './rollup-fixtures.ts';
import { toStoredService } from '../../../src/store/blocks/series-labels.ts';

const hourMs = 3_600_000;
const fromMs = 490_000 * hourMs;

test("caps the series for operation names that contain IDs, and keeps each service's total exact", () => {
  const windows = Array.from({ length: 4 }, (_, window) =>
    Array.from({ length: 2_000 }, (__, i) => [
      makeRollupSpan({ service: 'shop', operation: `GET /orders/${window}-${i}`, startMs: fromMs + i * 1_000 }),
      makeRollupSpan({
        service: 'desk',
        operation: `offers ${i % 50}`,
        startMs: fromMs + i * 1_000,
        kind: 3,
        status: 2,
      }),
    ]).flat(),
  );
  const [accumulator, downsampler] = [new RollupAccumulator(), new HourlyDownsampler()];
  for (const spans of windows) accumulator.add(downsampler.downsample(buildBlockRollups(spans)));
  const inHour = windows.flat().map((span) => ({ ...span, startMs: fromMs }));
  const expected = countByScan(
    inHour.map((span, i) => ({ ...span, isOverflow: span.service === 'shop' && Math.floor(i / 2) >= 4_096 })),
  );
  const rollups = accumulator.snapshot()();
  expect(toRollupCounts(rollups.expand())).toEqual(expected);
  // The catch-all series, the shop's 4,096 series and its overflow series, and the desk's 50 series.
  expect(rollups.labels).toHaveLength(1 + 4_096 + 1 + 50);
});

test('caps the series of each tenant separately, although their services have the same name', () => {
  const downsampler = new HourlyDownsampler();
  const countOverflowSeries = (tenant: string, operationCount: number): number => {
    const service = toStoredService({ tenant, service: 'shop' });
    const spans = Array.from({ length: operationCount }, (_, i) =>
      makeRollupSpan({ service, operation: `${tenant} ${i}` }),
    );
    const accumulator = new RollupAccumulator();
    accumulator.add(downsampler.downsample(buildBlockRollups(spans)));
    return accumulator
      .snapshot()()
      .labels.filter((labels) => labels?.isOverflow === true).length;
  };
  expect(countOverflowSeries('noisy', 4_100)).toBe(1);
  expect(countOverflowSeries('quiet', 2)).toBe(0);
});
