/** Calendar steps and exclusive range ends, on a node and through a gateway. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import type { GroupsResponse, UsageResponse } from '../../../src/common/api-types.ts';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { getJson, type JsonSpan, toNs } from '../../support/json-spans.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { MetricClient } from '../tempo/metric-client.ts';
import { fetchAggregate, overrideLimit, requestAggregate } from './aggregate-client.ts';

/** An implementation that shares nothing with `Intl`: the hours by which each zone is ahead of UTC in 2025, from when. */
const offsetsByZone: Readonly<Record<string, readonly (readonly [since: string, hours: number])[]>> = {
  'Europe/Berlin': [
    ['2024-12-01T00:00Z', 1],
    ['2025-03-30T01:00Z', 2],
    ['2025-10-26T01:00Z', 1],
  ],
  'America/New_York': [
    ['2024-12-01T00:00Z', -5],
    ['2025-03-09T07:00Z', -4],
    ['2025-11-02T06:00Z', -5],
  ],
  'Asia/Kolkata': [['2024-12-01T00:00Z', 5.5]],
  // Its clocks change by half an hour.
  'Australia/Lord_Howe': [
    ['2024-12-01T00:00Z', 11],
    ['2025-04-05T15:00Z', 10.5],
    ['2025-10-04T15:30Z', 11],
  ],
  // Its clocks change at midnight.
  'America/Santiago': [
    ['2024-12-01T00:00Z', -3],
    ['2025-04-06T03:00Z', -4],
    ['2025-09-07T04:00Z', -3],
  ],
};

/** Returns a number that is equal for the instants of one day, week or month. */
function toPeriod(zone: string, step: string, ms: number): number {
  const [, hours = NaN] = offsetsByZone[zone]?.findLast(([since]) => Date.parse(since) <= ms) ?? [];
  const day = Math.floor((ms + hours * hourMs) / dayMs);
  // Day 0 was a Thursday.
  if (step === '1w') return Math.floor((day + 3) / 7);
  return step === '1d' ? day : 12 * new Date(day * dayMs).getUTCFullYear() + new Date(day * dayMs).getUTCMonth();
}

const random = new SeededRandom(testSeed);
const [yearStartMs, halfHourMs] = [Date.parse('2025-01-01T00:00Z'), 30 * minuteMs];
const changesMs = Object.values(offsetsByZone).flatMap((offsets) =>
  offsets.slice(1).map(([since]) => Date.parse(since)),
);

/** Spans start on a half hour, where any step can start, or one nanosecond earlier. Many are near a change of clocks. */
const payments = Array.from({ length: 1_500 }, (_, n) => {
  const ms =
    n % 2 === 0
      ? yearStartMs + random.below(365 * 48) * halfHourMs
      : random.pick(changesMs) + (random.below(144) - 72) * halfHourMs;
  return { startNs: toNs(ms) - BigInt(random.below(2)), cents: random.below(10_000) - 1_000 };
});
const agentCall = { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': 'opal' };
const toSpan = (id: string, service: string, startNs: bigint, cents = 1): JsonSpan => ({
  ...{ trace: id, id, name: 'pay', service, kind: 2, startNs, endNs: startNs + 1_000n },
  values: { cents, ...agentCall },
});

let client: MetricClient;
beforeAll(async () => {
  client = await MetricClient.start();
  const spans = payments.map(({ startNs, cents }, n) => toSpan(`p${n}`, 'pay', startNs, cents));
  const halfHours = Array.from({ length: 384 }, (_, n) => Date.parse('2024-10-23T00:15Z') + n * halfHourMs);
  spans.push(...halfHours.map((ms, n) => toSpan(`h${n}`, 'clock', toNs(ms))));
  spans.push(toSpan('midnight', 'midnight', toNs(Date.parse('2024-06-02T00:00Z'))));
  while (spans.length > 0) await client.send(spans.splice(0, 500));
});
afterEach(() => client.cells.pathTransforms.clear());
afterAll(() => client.stop());

/** A cell with another time zone database can reject a zone, or derive other steps. */
function useOtherZones(): void {
  client.cells.pathTransforms.set(0, (path) =>
    path.replaceAll(/&timeZone=[^&]*/g, '').replace('step=1mo', 'step=invalid'),
  );
}

const targets = ['node', 'gateway', 'gateway whose cell has other time zones'] as const;
function getUrl(target: (typeof targets)[number]): string {
  if (target === 'gateway whose cell has other time zones') useOtherZones();
  return target === 'node' ? client.node.url : client.cells.url;
}

const sum = (values: readonly unknown[] = []): number =>
  values.reduce<number>((total, value) => total + Number(value), 0);
const selectPayments = (fromNs: bigint, endNs: bigint) =>
  payments.filter(({ startNs }) => startNs >= fromNs && startNs < endNs);

describe.each(targets)(`on a %s (SEED=${testSeed})`, (target) => {
  test.each(Object.keys(offsetsByZone))('steps follow the calendar of %s', async (timeZone) => {
    const url = getUrl(target);
    const changeMs = Date.parse(random.pick(offsetsByZone[timeZone]?.slice(-2) ?? [])[0]);
    for (const [step, days] of [
      ['1d', 3],
      ['1w', 20],
      ['1mo', 55],
    ] as const) {
      const centerMs = changeMs < yearStartMs ? random.pick(changesMs) : changeMs;
      const [from, to] = [-1, 1].map((sign) => centerMs + sign * (days * dayMs - random.below(dayMs))) as [
        number,
        number,
      ];
      // Counts alone can come from rollups, and sums need a scan.
      for (const measure of ['count', 'sum(cents)']) {
        if (measure === 'count') overrideLimit('aggregateScanBytesMax', 0);
        const result = await fetchAggregate(url, { q: 'service:pay', measure, from, to, step, timeZone });
        const [first, last] = [from, to - 1].map((ms) => toPeriod(timeZone, step, ms)) as [number, number];
        const expected = Array.from({ length: last - first + 1 }, () => 0);
        for (const { startNs, cents } of selectPayments(toNs(from), toNs(to))) {
          const position = toPeriod(timeZone, step, Number(startNs / 1_000_000n)) - first;
          expected[position] = (expected[position] as number) + (measure === 'count' ? 1 : cents);
        }
        expect(result.total.series?.[0]?.map(Number), `${measure} by ${step}`).toEqual(expected);
        const periods = result.stepStartsMs?.map((ms) =>
          [ms - 1, ms].map((time) => toPeriod(timeZone, step, time) - first),
        );
        expect(periods).toEqual(expected.map((_, position) => [position - 1, position]));
      }
    }
  });

  test('totals over adjacent ranges add up, in every aggregation', async () => {
    const url = getUrl(target);
    const cutsNs = Array.from({ length: 4 }, () => random.pick(payments).startNs + BigInt(random.below(4) === 0));
    const boundsNs = [...new Set([toNs(yearStartMs), ...cutsNs])].toSorted((a, b) => (a < b ? -1 : 1));
    for (const [position, endNs] of boundsNs.slice(1).entries()) {
      const [fromNs = 0n, q] = [boundsNs[position], 'service:pay'];
      const [range, matches] = [{ from: String(fromNs), to: String(endNs) }, selectPayments(fromNs, endNs)];
      const get = <Body>(path: string, parameters = {}) =>
        getJson<Body>(`${url}/api/v1/${path}`, { ...range, ...parameters });
      const { total } = await fetchAggregate(url, { q, ...range, measure: 'sum(cents)' });
      expect(Number(total.values[0])).toBe(sum(matches.map(({ cents }) => cents)));
      const counts = {
        aggregate: total.spans,
        histogram: sum((await get<{ counts: number[] }>('traces/histogram', { q })).counts),
        groups: sum((await get<GroupsResponse>('groups', { q, by: 'service' })).groups[0]?.calls),
        services: sum((await get<{ series: { calls: number[] }[] }>('services')).series[0]?.calls),
        usage: sum((await get<UsageResponse>('usage', { q })).usage.map(({ calls }) => calls)),
      };
      expect(counts).toEqual(Object.fromEntries(Object.keys(counts).map((name) => [name, matches.length])));
    }
  });

  test('a span at midnight counts only in the day that it starts, and is listed in both', async () => {
    const url = getUrl(target);
    const days = [
      { from: '2024-06-01', to: '2024-06-02' },
      { from: '2024-06-02', to: '2024-06-03' },
    ];
    for (const q of ['', '{service:midnight} !{error}'])
      for (const [count, range] of days.entries())
        expect((await fetchAggregate(url, { q, ...range })).total.values).toEqual([count]);
    for (const range of days) expect(await getJson(`${url}/api/v1/traces`, range)).toMatchObject({ traces: [{}] });
  });
});

const clockRange = { q: 'service:clock', from: '2024-10-25T22:00Z', to: '2024-10-28T23:00Z' };

test('steps keep their fixed length without a zone, and if they are given in hours', async () => {
  for (const parameters of [{ step: '1d' }, { step: '24h', timeZone: 'Europe/Berlin' }])
    expect((await fetchAggregate(client.node.url, { ...clockRange, ...parameters })).total.series).toEqual([
      [48, 48, 48, 2],
    ]);
});

test('a rate refers to the real length of a day', async () => {
  const { total } = await fetchAggregate(client.node.url, {
    ...clockRange,
    step: '1d',
    timeZone: 'Europe/Berlin',
    measure: ['count', 'rate'],
  });
  expect(total.series).toEqual([
    [48, 50, 48],
    [48 / 86_400, 50 / 90_000, 48 / 86_400],
  ]);
});

test('steps of hours start with the hours of the zone', async () => {
  const range = { from: '2024-10-25T00:00+05:30', to: '2024-10-26T00:00+05:30' };
  const result = await fetchAggregate(client.cells.url, { ...range, step: '12h', timeZone: 'Asia/Kolkata' });
  expect(result).toMatchObject({ fromMs: Date.parse(range.from), total: { series: [[24, 24]] } });
});

test('a named range is resolved in the zone', async () => {
  const { fromMs, toMs } = await fetchAggregate(client.node.url, { range: 'yesterday', timeZone: 'Asia/Kolkata' });
  expect([(fromMs + 5.5 * hourMs) % dayMs, toMs - fromMs]).toEqual([0, dayMs]);
});

test.each([{ timeZone: 'Mars/Olympus' }, { range: 'tomorrow' }, { range: 'today', from: 'now-1h' }, { tz: 'UTC' }])(
  'rejects %j',
  async (parameters) => expect((await requestAggregate(client.node.url, parameters)).status).toBe(400),
);

test.each([
  [
    'Europe/Berlin',
    ['2024-10-26T00:00:00.000+02:00,48', '2024-10-27T00:00:00.000+02:00,50', '2024-10-28T00:00:00.000+01:00,48'],
  ],
  [
    'Asia/Kolkata',
    ['2024-10-26T00:00:00.000+05:30,48', '2024-10-27T00:00:00.000+05:30,48', '2024-10-28T00:00:00.000+05:30,48'],
  ],
])('the CLI reports the calendar days of %s, and names the zone', async (zone, rows) => {
  const args = [
    'trace',
    'aggregate',
    '--url',
    client.node.url,
    '--from',
    '2024-10-26',
    '--to',
    '2024-10-29',
    '--step',
    '1d',
  ];
  const csv = await runCli([...args, '--format', 'csv'], { TZ: zone });
  expect(csv.stdout.split('\r\n')).toEqual(['time,count', ...rows, '']);
  const table = await runCli([...args, '--time-zone', zone], { TZ: 'America/New_York' });
  expect(table.stdout).toContain(`from 2024-10-26 00:00:00 to 2024-10-29 00:00:00 (${zone})`);
});
