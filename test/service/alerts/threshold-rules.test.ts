/** The states of threshold rules over simulated minutes. test/api/alerts compares their values with the other APIs. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { minuteMs } from '../../../src/common/units.ts';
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

test.for([
  [{ threshold: 'count > 2', for: '1m' }, [3, 2, 3, 3, 0], 'pending ok pending firing ok'],
  [{ threshold: 'count < 1' }, [1, 0, 1], 'ok firing ok'],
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
  ['a timeout', { completeFromMs: 2 * epochMs }],
  ['a count whose bounds are on both sides', { maxDuplicates: 2 }],
] as const)('%s resolves nothing', async ([, uncertainty]) => {
  const cluster = await startCluster({ threshold: 'count < 2' });
  expect(await runMinutes(cluster, [1])).toEqual(['firing']);
  const { statistics } = cluster.store;
  const tabulate = statistics.tabulateSpans.bind(statistics);
  const spy = vi.spyOn(StatisticsService.prototype, 'tabulateSpans').mockImplementation(async (...args) => {
    const response = await tabulate(...args);
    return { ...response, result: { ...response.result, ...uncertainty } };
  });
  onTestFinished(() => spy.mockRestore());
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
  cluster.setRules([{ alert: 'Calls', threshold: 'count > 1', window: '24h' }]);
  await cluster.runFor(1_000);
  expect(await cluster.readHistory()).toEqual(['firing', 'resolved']);
});
