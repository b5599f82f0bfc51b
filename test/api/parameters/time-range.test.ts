import { describe, expect, test } from 'vitest';
import {
  type RequestedRange,
  parseDuration,
  parseRange,
  parseStep,
  resolveSteps,
  maxSteps,
} from '../../../src/api/parameters/time-range.ts';
import { timeSeries } from '../../../src/api/v1/fields.ts';
import { bindParameters } from '../../../src/api/v1/route.ts';

const nowMs = Date.parse('2026-12-21T13:52:30Z');
const parseNs = (text: string): bigint => BigInt(Date.parse(text)) * 1_000_000n;
const minuteMs = 60_000;

describe('a time range', () => {
  test('defaults to the last hour, plus a minute for clock skew', () => {
    expect(parseRange({}, nowMs)).toEqual({
      fromNs: parseNs('2026-12-21T12:52:30Z'),
      toNs: parseNs('2026-12-21T13:53:30Z'),
    });
  });

  test('defaults to the hour before `to` if that is in the past', () => {
    expect(parseRange({ to: '2026-12-01T10:00:00Z' }, nowMs).fromNs).toBe(parseNs('2026-12-01T09:00:00Z'));
  });

  test("starts at the later of `from` and the query's `last:`", () => {
    const from = '2026-12-21T12:00:00Z';
    expect(parseRange({ from }, nowMs, 30 * minuteMs).fromNs).toBe(parseNs('2026-12-21T13:22:30Z'));
    expect(parseRange({ from }, nowMs, 300 * minuteMs).fromNs).toBe(parseNs(from));
  });

  test.each([
    ['2026-12-21T13:00:00Z', parseNs('2026-12-21T13:00:00Z')],
    ['2026-12-21T13:00:00.000000001Z', parseNs('2026-12-21T13:00:00Z') + 1n],
    ['2026-12-21T13:00:00.5+02:00', parseNs('2026-12-21T11:00:00.500Z')],
    ['2026-12-21T13:00:00 02:00', parseNs('2026-12-21T11:00:00Z')],
    ['1798552320000000001', 1_798_552_320_000_000_001n],
    ['0', 0n],
    ['1798552320', 1_798_552_320_000_000_000n],
    ['1798552320.25', 1_798_552_320_250_000_000n],
    ['1798552320000', 1_798_552_320_000_000_000n],
    ['1798552320000.5', 1_798_552_320_000_500_000n],
    ['1798552320000001', 1_798_552_320_000_001_000n],
    ['1.79855232e+18', 1_798_552_320_000_000_000n],
    ['2026-12-21', parseNs('2026-12-21T00:00:00Z')],
    ['2026-12-21T13:00', parseNs('2026-12-21T13:00:00Z')],
    ['2026-12-21 13:00:07.5', parseNs('2026-12-21T13:00:07.500Z')],
    ['2026-12-21 13:00:07.123 UTC', parseNs('2026-12-21T13:00:07.123Z')],
    ['2026-12-21T13:00:00+0900', parseNs('2026-12-21T04:00:00Z')],
    ['2026-12-21T00:30:00+01:00', parseNs('2026-12-20T23:30:00Z')],
    ['0001-01-01T00:00:00Z', 0n],
    ['now-2h', parseNs('2026-12-21T11:52:30Z')],
    ['now-2h/m', parseNs('2026-12-21T11:52:00Z')],
    ['now-7d/h', parseNs('2026-12-14T13:00:00Z')],
    ['', parseNs('2026-12-21T12:52:30Z')],
  ])('starts at from=%s', (from, fromNs) => {
    expect(parseRange({ from, to: '2027-01-01T00:00:00Z' }, nowMs).fromNs).toBe(fromNs);
  });

  test.each([
    [{ from: 'yesterday' }, /^from must be a time.* got "yesterday"/],
    [{ to: '2026-02-30' }, /^to must be a time.* got "2026-02-30"/],
    [{ to: '2026-13-21T00:00:00Z' }, 'must be a time'],
    [{ to: '2026-12-21T24:30:00Z' }, 'must be a time'],
    [{ from: '12345678' }, 'such as 2026-12-21T13:52:00Z, 1798552320 or'],
    [{ from: ['0', '0'] }, 'got ["0","0"]'],
    [{ from: '2026-12-21T13:00:00Z', to: '2026-12-21T13:00:00Z' }, '"from" must be earlier than "to"'],
  ])('rejects %j', (query, message) => {
    expect(() => parseRange(query, nowMs)).toThrow(message);
  });
});

describe('a step', () => {
  const hour = parseRange({}, nowMs);
  const year = parseRange({ from: '2026-01-01T00:00:00Z', to: '2027-01-01T00:00:00Z' }, nowMs);

  test('defaults to a minute for a one-hour range, and is rounded up to whole minutes', () => {
    expect(parseStep(undefined, hour)).toBe(minuteMs);
    expect(parseStep('1000', hour)).toBe(minuteMs);
    expect(parseStep('60001', hour)).toBe(2 * minuteMs);
    expect(parseStep('2m', hour)).toBe(2 * minuteMs);
  });

  test('is lengthened to stay within the maximum number of steps', () => {
    const stepMs = parseStep('60000', year);
    expect(stepMs % minuteMs).toBe(0);
    expect((365 * 86_400_000) / stepMs).toBeLessThanOrEqual(maxSteps - 1);
  });

  test.each(['0', '-1', '1x', '', '0.5ms'])('rejects %j', (step) => {
    expect(() => parseStep(step, hour)).toThrow('must be a positive duration');
  });
});

describe('steps', () => {
  const parseSteps = (query: Record<string, string>, range: RequestedRange) =>
    resolveSteps(bindParameters(timeSeries, query, nowMs), range);
  const fromNs = parseNs('2026-12-14T13:52:30Z') + 7n;
  const week = { fromNs, toNs: parseNs('2026-12-21T13:52:30Z') + 7n };

  test('of a long range are aligned to hours, unless the client sets the step length', () => {
    expect(parseSteps({}, week)).toMatchObject({
      fromMs: Date.parse('2026-12-14T13:00Z'),
      stepMs: 180 * minuteMs,
      time: week,
    });
    const expected = { fromMs: Date.parse('2026-12-14T13:52Z'), stepMs: 180 * minuteMs, time: week };
    expect(parseSteps({ step: '3h' }, week)).toMatchObject(expected);
  });

  test.each([
    { length: 'a day', lengthNs: 86_400_000_000_000n, start: '13:00', stepMinutes: 60 },
    { length: 'a day without its last nanosecond', lengthNs: 86_399_999_999_999n, start: '13:00', stepMinutes: 60 },
    { length: 'half a day', lengthNs: 43_200_000_000_000n, start: '13:52', stepMinutes: 12 },
  ])('of $length start at $start and last $stepMinutes minutes', ({ lengthNs, start, stepMinutes }) => {
    const time = { fromNs, toNs: fromNs + lengthNs };
    const expected = { fromMs: Date.parse(`2026-12-14T${start}Z`), stepMs: stepMinutes * minuteMs, time };
    expect(parseSteps({}, time)).toMatchObject(expected);
  });

  test.each(['1m', '90s', '8.5m'])('of %s over a week are rejected instead of lengthened', (step) => {
    expect(() => parseSteps({ step }, week)).toThrow(/use step=[89]m/);
  });

  test('can start less than one step before the range', () => {
    const parseWithOrigin = (stepsFrom: string): unknown => parseSteps({ step: '3h', stepsFrom }, week);
    expect(parseWithOrigin('2026-12-14T13:00Z')).toEqual(parseSteps({}, week));
    for (const invalid of ['2026-12-14T10:52:30Z', '2026-12-14T13:53Z'])
      expect(() => parseWithOrigin(invalid)).toThrow('stepsFrom must be less than one step before');
  });
});

test('parses a duration in nanoseconds or with a unit', () => {
  expect([parseDuration('200000000', 'over'), parseDuration('1.5s', 'upTo')]).toEqual([200_000_000n, 1_500_000_000n]);
  expect(() => parseDuration('long', 'over')).toThrow('over must be a duration such as 200ms');
});
