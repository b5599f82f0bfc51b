/** Sums of hours hold what a node can keep in memory, whatever the names of operations are made of. */
import { expect, test } from 'vitest';
import { HourlyDownsampler } from '../../../src/store/index/hourly-rollups.ts';
import { RollupAccumulator } from '../../../src/store/index/rollup-accumulator.ts';
import { rowsOf, scanned, spanOf, toldBy } from './plain-rows.ts';

const hourMs = 3_600_000;
const fromMs = 490_000 * hourMs;

test('of names that are made of ids, some are told apart, and the total of each service is exact', () => {
  const windows = Array.from({ length: 4 }, (_, window) =>
    Array.from({ length: 2_000 }, (__, at) => [
      spanOf({ service: 'shop', operation: `GET /orders/${window}-${at}`, startMs: fromMs + at * 1_000 }),
      spanOf({ service: 'desk', operation: `offers ${at % 50}`, startMs: fromMs + at * 1_000, kind: 3, status: 2 }),
    ]).flat(),
  );
  const [sums, hourRows] = [new RollupAccumulator(), new HourlyDownsampler()];
  for (const spans of windows) sums.add(hourRows.downsample(rowsOf(spans)));
  const inHour = windows.flat().map((span) => ({ ...span, startMs: fromMs }));
  const due = scanned(
    inHour.map((span, at) => ({ ...span, isOverflow: span.service === 'shop' && Math.floor(at / 2) >= 4_096 })),
  );
  const sum = sums.snapshot()();
  expect(toldBy(sum)).toEqual(due);
  // Spans of any labels, and the others of the shop.
  expect(sum.labels).toHaveLength(1 + 4_096 + 1 + 50);
});
