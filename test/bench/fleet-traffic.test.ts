/** Figures of the fleet benchmark are comparable only while its generator produces the same bytes. */
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { generateFleetExports } from '../../bench/fleet/fleet-exports.ts';
import { defaultFleetRangeMs, type FleetOptions, FleetTraffic } from '../../bench/fleet/fleet-traffic.ts';
import { FleetTruthBuilder } from '../../bench/fleet/fleet-truth.ts';
import { sum, sumBy } from '../../bench/harness/statistics.ts';

const options: FleetOptions = {
  spanCount: 3_000,
  seed: 1,
  toMs: Date.parse('2027-01-09T16:00:00Z'),
  rangeMs: defaultFleetRangeMs,
};

function hashExports(fleetOptions: FleetOptions): string {
  const hash = createHash('sha256');
  for (const { body } of generateFleetExports(new FleetTraffic(fleetOptions))) hash.update(body);
  return hash.digest('hex');
}

test('the seed determines the bytes of the exports', () => {
  const published = '2791af301f7f4bc745fd447258571666b00ea74dce647123d7fa275774e19890';
  expect(hashExports(options)).toBe(published);
  expect(hashExports({ ...options, seed: 2 })).not.toBe(published);
});

test('every span is exported once, lies in the range, and is counted in the truth', () => {
  const builder = new FleetTruthBuilder(options);
  const timesUs: number[] = [];
  const exports = [
    ...generateFleetExports(new FleetTraffic(options), (trace) => {
      builder.add(trace);
      timesUs.push(...trace.spans.flatMap(({ startUs, endUs }) => [startUs, endUs]));
    }),
  ];
  const truth = builder.build();
  expect(truth.spans).toBeGreaterThanOrEqual(options.spanCount);
  expect(sumBy(exports, ({ spanCount }) => spanCount)).toBe(truth.spans);
  expect(sum(Object.values(truth.spansByService))).toBe(truth.spans);
  expect(Math.min(...timesUs)).toBeGreaterThanOrEqual(Date.parse(truth.from) * 1_000);
  expect(Math.max(...timesUs)).toBeLessThan(Date.parse(truth.to) * 1_000);
});
