/** A backtest that runs as a long query joins on trace IDs, and still judges each trace as of its deadline. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseRulesFile } from '../../../src/api/alerts/rules-file.ts';
import { AlertLog } from '../../../src/service/alerts/alert-log.ts';
import { listNumbers } from '../engine/plain-spans.ts';
import { AlertCluster, paymentRule, toTraceId } from './alert-cluster.ts';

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
