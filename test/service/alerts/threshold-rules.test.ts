/** The states of threshold rules over simulated minutes. test/api/alerts compares their values with the other APIs. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { toOmittedRecordsCaveat } from '../../../src/query/measure/caveats.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { AlertCluster } from './alert-cluster.ts';

const startCluster = (fields: object): Promise<AlertCluster> =>
  new AlertCluster([{ alert: 'Calls', query: 'service:payment', window: '1m', after: '0s', ...fields }]).startAll();

/** Sends each count of spans in a minute of its own, and returns the state of the rule after each minute. */
async function runMinutes(cluster: AlertCluster, counts: readonly number[]): Promise<string[]> {
  const states: string[] = [];
  for (const count of counts) {
    const startMs = Math.floor(cluster.store.events.logTimeMs);
    if (count > 0)
      await cluster.send(
        'payment',
        Array.from({ length: count }, (_, n) => startMs + n),
        { startMs },
      );
    await cluster.skip(minuteMs);
    states.push(cluster.status.state);
  }
  return states;
}

function addUncertainty({ store: { statistics } }: AlertCluster, uncertainty: object, caveat?: string) {
  const { tabulateSpans } = StatisticsService.prototype;
  const spy = vi.spyOn(StatisticsService.prototype, 'tabulateSpans').mockImplementation(async (...args) => {
    const response = await tabulateSpans.apply(statistics, args);
    if (caveat !== undefined) response.result.table.caveats.add(caveat);
    return { ...response, result: { ...response.result, ...uncertainty } };
  });
  onTestFinished(() => spy.mockRestore());
  return spy;
}

/** Sends a span for each value of `amount`, and evaluates their minute. */
async function sendAmounts(cluster: AlertCluster, amounts: readonly (string | number)[]): Promise<void> {
  const startMs = Math.floor(cluster.store.events.logTimeMs);
  for (const [n, amount] of amounts.entries())
    await cluster.send('payment', [startMs + n], { startMs, values: { amount } });
  await cluster.skip(minuteMs);
}

test.for([
  [{ threshold: 'count > 2', for: '1m' }, [3, 2, 3, 3, 0], 'pending ok pending firing ok'],
  [{ threshold: 'count < 1' }, [1, 0, 1], 'ok firing ok'],
  [{ threshold: 'count > 1', query: 'service:payment -caller:*' }, [1, 2], 'ok firing'],
  [{ threshold: 'p99 < 1s', min_count: 3 }, [0, 2, 3, 2], 'ok ok firing ok'],
] as const)('%j with the counts %j is %s, as in its backtest', async ([fields, counts, states]) => {
  const cluster = await startCluster(fields);
  await cluster.runFor(500);
  expect((await runMinutes(cluster, counts)).join(' ')).toBe(states);
  expect(await cluster.backtest(epochMs)).toMatchObject([
    { transitions: await cluster.readTransitions(), skipped: [] },
  ]);
});

test.for([
  ['a timeout', 'count > 3', 4, { completeFromMs: 2 * epochMs }],
  ['a count whose bounds are on both sides', 'count < 2', 1, { maxDuplicates: 2 }],
] as const)('%s resolves nothing', async ([, threshold, firingCount, uncertainty]) => {
  const cluster = await startCluster({ threshold });
  expect(await runMinutes(cluster, [firingCount])).toEqual(['firing']);
  const spy = addUncertainty(cluster, uncertainty);
  expect(await runMinutes(cluster, [3])).toEqual(['firing']);
  expect(cluster.status.error).toContain('could not be measured');
  spy.mockRestore();
  expect(await runMinutes(cluster, [3])).toEqual(['ok']);
  expect(cluster.status.error).toBeNull();
});

test.for(['error_rate < 5%', 'p99 < 1s', 'count < 4'])(
  '%s fires from rollups despite a resent span',
  async (threshold) => {
    const { aggregateScanBytesMax } = limits;
    Object.assign(limits, { aggregateScanBytesMax: 0 });
    onTestFinished(() => void Object.assign(limits, { aggregateScanBytesMax }));
    const cluster = await startCluster({ threshold: 'count > 9' });
    const startMs = epochMs - 2 * minuteMs;
    for (const traces of [[1, 2, 3], [1]]) await cluster.send('payment', traces, { startMs });
    cluster.setRules([{ alert: 'Calls', query: 'service:payment', threshold, window: '5m', after: '0s' }]);
    await cluster.runFor(2_000);
    expect(cluster.status).toMatchObject({ state: 'firing', error: null });
  },
);

test('an edited threshold takes effect before its next window is due', async () => {
  const cluster = await startCluster({ threshold: 'count < 1', window: '24h' });
  await cluster.runUntil(() => cluster.status.state === 'firing');
  cluster.setRules([{ alert: 'Calls', threshold: 'count > 1', window: '24h', after: '0s' }]);
  await cluster.runFor(1_000);
  expect(await cluster.readHistory()).toEqual(['firing', 'resolved']);
});

test.for([
  ['one possible copy', 'error_rate < 5%', 'firing'],
  ['one possible copy', 'sum(amount) > 55', 'firing'],
  ['one possible copy', 'sum(amount) > 95', 'error'],
  ['one possible copy', 'avg(amount) > 15', 'firing'],
  ['one possible copy', 'avg(amount) > 24', 'error'],
  ['one possible copy', 'p50(amount) > 5', 'firing'],
  ['one possible copy', 'p50(amount) > 15', 'error'],
  ['one possible copy', 'max(amount) > 39', 'firing'],
  ['one possible copy', 'distinct(amount) > 4', 'ok'],
  ['a timeout', 'count > 3', 'firing'],
  ['a timeout', 'min(amount) < 11', 'firing'],
  ['a timeout', 'sum(amount) > 1', 'error'],
  ['a doubtful value', 'sum(amount) > 1', 'firing'],
  ['a doubtful value', 'sum(amount) < 1', 'error'],
  ['a doubtful value', 'count > 9', 'ok'],
] as const)('with %s, %s is %s', async ([cause, threshold, expected]) => {
  const cluster = await startCluster({ threshold });
  if (cause === 'a doubtful value') addUncertainty(cluster, {}, toOmittedRecordsCaveat('1'.repeat(32)));
  else addUncertainty(cluster, cause === 'a timeout' ? { completeFromMs: 2 * epochMs } : { maxDuplicates: 1 });
  await sendAmounts(cluster, [10, 20, 30, 40]);
  expect(cluster.status.error === null ? cluster.status.state : 'error').toBe(expected);
});

test('a rule reports what it examined, delivers all digits, and closes for lack of data', async () => {
  const annotations = { summary: '{{ $labels.alertname }} is {{ $value }}' };
  const cluster = await startCluster({ threshold: 'sum(amount) > 1000', annotations });
  await cluster.runFor(1_000);
  expect(cluster.status).toMatchObject({ lastSeenAtMs: null, warnings: [expect.stringContaining('no spans')] });
  await sendAmounts(cluster, ['1234567.89', '1,500.00']);
  const coverage = { examined: 2, unreadable: 1, warnings: [expect.stringContaining('1 of 2 spans')] };
  expect(cluster.status).toMatchObject({ state: 'firing', ...coverage });
  expect(await cluster.backtest(epochMs)).toMatchObject([coverage]);
  const expanded = { annotations: { summary: 'Calls is 1234567.89' } };
  expect([cluster.listNotifications(), await cluster.readTransitions()]).toMatchObject([[expanded], [expanded]]);
  await sendAmounts(cluster, ['1,500.00']);
  expect(await cluster.readReasons()).toEqual(['Calls firing', 'Calls resolved no-data']);
});

test.for(['count > 0', 'max(duration) > 10m', 'sum(amount) > 5', 'distinct(amount) > 0', 'cost > 1'])(
  '%s sees a span that outlasts the window, but not a flushed backlog',
  async (threshold) => {
    const cluster = await startCluster({ query: 'service:payment amount>0', threshold, window: '2m', after: '10s' });
    const values = {
      amount: 7,
      'gen_ai.request.model': 'opal',
      'gen_ai.usage.input_tokens': 1,
      'gen_ai.usage.cost': 2,
    };
    const sendJob = (trace: number, ageMs: number): Promise<void> => {
      const startMs = cluster.store.events.logTimeMs - ageMs - 15 * minuteMs;
      return cluster.send('payment', [trace], { startMs, durationMs: 15 * minuteMs, values });
    };
    await cluster.skip(30 * minuteMs + 20_000);
    await sendJob(1, 5 * minuteMs);
    await cluster.skip(minuteMs);
    expect(cluster.status).toMatchObject({ state: 'ok', late: 1 });
    await sendJob(2, 0);
    expect(await runMinutes(cluster, [0, 0, 0])).toEqual(['firing', 'firing', 'ok']);
    expect(await cluster.backtest(epochMs)).toMatchObject([
      { transitions: await cluster.readTransitions(), late: 1, skipped: [] },
    ]);
  },
);

test('a window of 30 days is evaluated within five minutes', async () => {
  const cluster = await startCluster({ threshold: 'count > 0', window: '30d' });
  expect(await runMinutes(cluster, [1, 0, 0, 0, 0])).toContain('firing');
});

test('each group has its own alert, including one whose spans stop, until an edit of `by` closes it', async () => {
  const rule = { alert: 'Quiet', threshold: 'count < 1', window: '1m', after: '0s' };
  const cluster = await new AlertCluster([{ ...rule, by: ['service'] }]).startAll();
  for (const services of [['cart', 'payment'], ['cart']]) {
    const startMs = Math.floor(cluster.store.events.logTimeMs);
    for (const service of services) await cluster.send(service, [startMs], { startMs });
    await cluster.skip(minuteMs);
  }
  expect(cluster.status.threshold?.groups).toMatchObject([
    { group: { service: 'payment' }, state: 'firing', value: 0 },
  ]);
  expect(cluster.listNotifications()).toMatchObject([{ labels: { service: 'payment' }, isOpen: true }]);
  cluster.setRules([rule]);
  await cluster.runFor(1_000);
  expect(await cluster.readReasons()).toEqual(['Quiet firing payment', 'Quiet resolved payment rule-changed']);
});

test.for([
  [2, null],
  [3, expect.stringContaining('Only 2 groups')],
] as const)('with %d groups and a limit of 2, the error is %j', async ([count, error]) => {
  const { alertGroupsMax } = limits;
  Object.assign(limits, { alertGroupsMax: 2 });
  onTestFinished(() => void Object.assign(limits, { alertGroupsMax }));
  const cluster = await startCluster({ query: '', threshold: 'count > 0', by: ['service'] });
  const startMs = Math.floor(cluster.store.events.logTimeMs);
  for (let n = 1; n <= count; n += 1) await cluster.send(`s${n}`, [n], { startMs });
  await cluster.skip(minuteMs);
  expect([cluster.status.threshold?.groups.length, cluster.status.error]).toEqual([2, error]);
});
