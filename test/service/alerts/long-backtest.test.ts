/** A backtest that runs as a long query joins on trace IDs, and still judges each trace as of its deadline. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseRulesFile } from '../../../src/api/alerts/rules-file.ts';
import { hourMs } from '../../../src/common/units.ts';
import { SpanScan } from '../../../src/query/scan/span-scan.ts';
import { tallyTask } from '../../../src/query/tasks/span-number-task.ts';
import { AlertLog } from '../../../src/service/alerts/alert-log.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { listNumbers } from '../engine/plain-spans.ts';
import { AlertCluster, encodeRecord, paymentRule, toTraceId } from './alert-cluster.ts';

test('only the payments whose ledger span is missing or late are read, and they fire', async () => {
  const cluster = await new AlertCluster([]).startAll();
  await cluster.send('payment', listNumbers(40, 1));
  await cluster.send('ledger', listNumbers(37, 4));
  await cluster.send('ledger', [3], { tenant: 'other' });
  await cluster.runFor(3_000);
  await cluster.send('ledger', [2]);
  await cluster.runFor(3_000);
  const { rules } = parseRulesFile(JSON.stringify({ rules: [{ ...paymentRule }] }));
  const request = { rules, fromMs: 0, toMs: Infinity, consistency: null, estimateCost: () => null };
  const lookUp = vi.spyOn(AlertLog.prototype, 'findBlocks');
  onTestFinished(() => lookUp.mockRestore());
  const backtester = cluster.store.alerts.getBacktester({ services: null });
  const result = await cluster.scheduler.complete(
    backtester.runLong({ timeoutMs: 60_000 }, (long) => long.backtest(request)),
  );
  expect(result.rules).toMatchObject([{ skipped: [], transitions: [1, 2, 3].map((n) => ({ traceId: toTraceId(n) })) }]);
  expect(lookUp).toHaveBeenCalledTimes(3);
  expect((await cluster.scheduler.complete(backtester.backtest(request))).rules).toEqual(result.rules);
});

const backtestLong = (cluster: AlertCluster, fromMs: number, toMs: number, query = paymentRule.query) => {
  const { rules } = parseRulesFile(JSON.stringify({ rules: [{ ...paymentRule, query }] }));
  const request = { rules, fromMs, toMs, consistency: null, estimateCost: () => null };
  const backtester = cluster.store.alerts.getBacktester({ services: null });
  return {
    long: async () =>
      (await cluster.scheduler.complete(backtester.runLong({ timeoutMs: 60_000 }, (long) => long.backtest(request))))
        .rules,
    short: async () => (await cluster.scheduler.complete(backtester.backtest(request))).rules,
  };
};

test('a join of many slices agrees with reading every trace, for any range, despite deletions and log records', async () => {
  const cluster = await new AlertCluster([], { tuning: { indexFlushEntries: 4 } }).startAll();
  const timesMs: number[] = [];
  for (const round of listNumbers(24)) {
    timesMs.push(cluster.store.events.logTimeMs);
    await cluster.send('payment', listNumbers(5, 10 * round + 1));
    await cluster.scheduler.complete(
      cluster.store.writeLogs?.(encodeRecord('due', 10 * round + 6, 'check'), {}) ??
        Promise.reject(new Error('no logs')),
    );
    // These are early, on time, or late. The other traces have no ledger span.
    const ledgers = [10 * round + 11, 10 * round + 2, 10 * round - 7, 10 * round - 56, 10 * round - 4];
    await cluster.send(
      'ledger',
      ledgers.filter((trace) => trace > 0 && trace % 70 !== 6),
    );
    await cluster.runFor(600);
  }
  await cluster.deleteTrace(105);
  await cluster.runFor(3_000);
  for (const query of [paymentRule.query, '{service:payment or audit=due} !{service:ledger}'])
    for (const [fromMs, toMs] of [
      [0, Infinity],
      [timesMs[7], timesMs[20]],
    ] as [number, number][]) {
      const { long, short } = backtestLong(cluster, fromMs, toMs, query);
      const [expected] = await short();
      expect(expected?.fired).toBeGreaterThan(20);
      expect(await long()).toMatchObject([
        { transitions: expected?.transitions, examined: expected?.examined, skipped: [] },
      ]);
    }
});

test('the triggers of an import are counted in columns', async () => {
  const cluster = await new AlertCluster([], { tuning: { indexFlushEntries: 2 } }).startAll();
  const fromMs = epochMs - 24 * hourMs;
  for (const hour of listNumbers(12)) {
    const options = { startMs: fromMs + hour * hourMs };
    await cluster.send('payment', listNumbers(50, 100 * hour + 1), options);
    await cluster.send('ledger', listNumbers(49, 100 * hour + 2), options);
    // The first has ended long before its arrival, and the second has not.
    await cluster.send('payment', [100 * hour + 60], { ...options, durationMs: hourMs });
    await cluster.send('payment', [100 * hour + 61], { ...options, durationMs: 30 * hourMs });
    await cluster.runFor(500);
  }
  const createVisitor = vi.spyOn(SpanScan.prototype, 'createRunVisitor');
  onTestFinished(() => createVisitor.mockRestore());
  const [result] = await backtestLong(cluster, fromMs, fromMs + 12 * hourMs).long();
  expect(result).toMatchObject({ fired: 24, examined: 612, lastSeenAtMs: fromMs + 11 * hourMs, skipped: [] });
  expect(createVisitor.mock.calls.map(([sink]) => sink.columns?.task)).toContain(tallyTask);
});
