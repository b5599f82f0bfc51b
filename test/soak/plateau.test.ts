/** The soak test's criterion for leveling off, on synthetic memory usage in MiB over two hours. */
import { expect, test } from 'vitest';
import { hourMs, minuteMs } from '../../src/common/units.ts';
import { SeededRandom, testSeed } from '../support/seeded-random.ts';
import { assessPlateau, plateauRules, type Sample } from './plateau.ts';

const durationMinutes = 120;
const survivorRule = { ...plateauRules.memory, requiresOneProcess: true };

/** Adds noise, and the sawtooth of garbage collection, to `getTrend`. */
function createSamples(getTrend: (minute: number) => number): Sample[] {
  const random = new SeededRandom(testSeed);
  return Array.from({ length: durationMinutes * 30 }, (_, index) => ({
    atMs: index * 2_000,
    value: 120 + getTrend(index / 30) + (index % 37) + random.below(10),
    pid: 1,
  }));
}

const getVerdict = (samples: readonly Sample[]): string => assessPlateau(samples, 2 * hourMs, survivorRule).verdict;

test.each<[string, (minute: number) => number]>([
  ['constant usage', () => 0],
  ['a cache that fills during the warm-up', (minute) => 2 * Math.min(minute, 40)],
  ['a single step in the first half', (minute) => (minute < 55 ? 0 : 50)],
  ['a spike near the end', (minute) => (minute > 116 ? 200 : 0)],
  ['falling usage', (minute) => -minute / 2],
])('%s counts as level', (_, getTrend) => {
  expect(getVerdict(createSamples(getTrend))).toBe('level');
});

test.each<[string, (minute: number) => number]>([
  ['a leak of 20 MiB per hour', (minute) => minute / 3],
  ['a leak that starts in the last half hour', (minute) => Math.max(0, minute - 90)],
  ['a leak in steps', (minute) => 10 * Math.floor(minute / 15)],
  ['growth that slows down but continues', (minute) => 10 * Math.sqrt(minute)],
])('%s counts as growing', (_, getTrend) => {
  expect(getVerdict(createSamples(getTrend))).toBe('growing');
});

test('restarts cannot hide a leak', () => {
  const samples = createSamples((minute) => 10 * (minute % 5));
  expect(getVerdict(samples)).toBe('level');
  const withRestarts = samples.map((sample) => ({ ...sample, pid: Math.floor(sample.atMs / (5 * minuteMs)) }));
  expect(getVerdict(withRestarts)).toBe('restarted');
});

test('a series that is empty, ends early or is not numeric fails', () => {
  const samples = createSamples(() => 0);
  expect(getVerdict([])).toBe('too few samples');
  expect(getVerdict(samples.filter(({ atMs }) => atMs < 100 * minuteMs))).toBe('too few samples');
  expect(getVerdict(samples.map((sample) => ({ ...sample, value: Number.NaN })))).not.toBe('level');
});

test('a descriptor that leaks once every five minutes counts as growing', () => {
  const samples = createSamples(() => 0).map(({ atMs }) => ({ atMs, value: 60 + Math.floor(atMs / (5 * minuteMs)) }));
  expect(assessPlateau(samples, 2 * hourMs, plateauRules.descriptors).verdict).toBe('growing');
});
