/** How alerts close, how edits of the rules keep them, and what they cost the log and the other rules. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { hourMs } from '../../../src/common/units.ts';
import { sleep } from '../../../src/platform/timers.ts';
import { isAlertDelta } from '../../../src/raft/format-level.ts';
import { restoreBackup } from '../../../src/recovery/restore-backup.ts';
import { ControlProposer } from '../../../src/replication/replica/control-proposer.ts';
import { AlertLog } from '../../../src/service/alerts/alert-log.ts';
import { OpenBlockCache } from '../../../src/query/spans/block-cache.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import { bootPlatform, createBackup, startSingleNode } from '../../recovery/simulated-recovery.ts';
import { SimDiskState } from '../../sim/platform/disk-state.ts';
import { listNumbers } from '../engine/plain-spans.ts';
import type { ClusterNode, StoreClusterOptions } from '../store-cluster.ts';
import { AlertCluster, paymentRule, toTraceId } from './alert-cluster.ts';

/** The first trace has the only slot, and the others are in the overflow. */
async function startFiring(traces: number[], options: Partial<StoreClusterOptions> = {}): Promise<AlertCluster> {
  const tuning = { alertTracesMax: 1, ...options.tuning };
  const cluster = await new AlertCluster([paymentRule], { ...options, tuning }).startAll();
  await cluster.send('payment', traces);
  await cluster.runFor(3_000);
  return cluster;
}

const readClosings = async (cluster: AlertCluster): Promise<string[]> =>
  (await cluster.readReasons()).filter((line) => !line.includes('firing')).toSorted();

async function replaceLeader(cluster: AlertCluster): Promise<void> {
  (cluster.leader as ClusterNode).crash();
  await cluster.runUntil(() => cluster.leader !== null);
  await cluster.startAll();
}

const edit = (fields: object | null) => async (cluster: AlertCluster) =>
  cluster.setRules(fields === null ? [] : [{ ...paymentRule, ...fields }]);

test.for([
  ['a late span', 'resolved', 'recovered', (cluster: AlertCluster) => cluster.send('ledger', [1, 2])],
  ['expire_after', 'expired', 'expired', (cluster: AlertCluster) => cluster.skip(24 * hourMs)],
  [
    'a deletion',
    'resolved',
    'deleted',
    (cluster: AlertCluster) => cluster.deleteTrace(2).then(() => cluster.deleteTrace(1)),
  ],
  ['a removal', 'resolved', 'rule-changed', edit(null)],
  ['another query', 'resolved', 'rule-changed', edit({ query: 'service:cart' })],
  ['another tenant', 'resolved', 'rule-changed', edit({ tenant: 'other' })],
  ['another kind', 'resolved', 'rule-changed', edit({ query: 'service:cart', threshold: 'count > 1' })],
] as const)('%s closes tracked and overflowed alerts as %s (%s) on every channel', async ([, state, reason, act]) => {
  const cluster = await startFiring([1, 2]);
  await act(cluster);
  await cluster.runFor(1_000);
  expect(await readClosings(cluster)).toEqual([1, 2].map((trace) => `NoLedger ${state} ${trace} ${reason}`));
  const notifications = cluster.listNotifications();
  expect(notifications.length).toBeGreaterThanOrEqual(2);
  for (const notification of notifications)
    expect(notification).toMatchObject({ isOpen: false, annotations: { close_reason: reason } });
});

test('an alert of the overflow closes while older ones stay open', async () => {
  const cluster = await startFiring([1, 2, 3]);
  await cluster.send('ledger', [3]);
  await cluster.runFor(1_000);
  expect([await readClosings(cluster), cluster.status.overflowCount]).toEqual([['NoLedger resolved 3 recovered'], 1]);
});

test('beyond the limit of overflow events, the alerts of the oldest one expire', async () => {
  const cluster = await startFiring([1, 2], { tuning: { alertOverflowEventsMax: 2 } });
  for (const [trace, closings] of [
    [3, []],
    [4, ['NoLedger expired 2 expired']],
  ] as const) {
    await cluster.send('payment', [trace]);
    await cluster.runFor(3_500);
    expect(await readClosings(cluster)).toEqual(closings);
  }
});

test('a renamed rule keeps its waiting triggers, and takes over the open alerts', async () => {
  const cluster = await startFiring([1, 2]);
  await cluster.send('payment', [3]);
  await cluster.runFor(700);
  cluster.setRules([{ ...paymentRule, alert: 'Unbooked' }]);
  await cluster.runFor(3_000);
  expect((await cluster.readReasons()).slice(2).toSorted()).toEqual([
    ...[1, 2].map((trace) => `NoLedger resolved ${trace} rule-changed`),
    ...[1, 2, 3].map((trace) => `Unbooked firing ${trace}`),
  ]);
});

test('new labels keep the alert, and end the one that Alertmanager has under the old labels', async () => {
  const cluster = await startFiring([1]);
  cluster.setRules([{ ...paymentRule, labels: { team: 'books' } }]);
  await cluster.runFor(1_000);
  expect(await readClosings(cluster)).toEqual([]);
  expect(cluster.listNotifications().map(({ labels, isOpen }) => ['team' in labels, isOpen])).toEqual([
    [false, false],
    [true, true],
  ]);
});

test('an edited query fires a trace whose earlier trigger the old query had ruled out', async () => {
  const cluster = await new AlertCluster([{ ...paymentRule, query: '{service:payment} {service:cart}' }]).startAll();
  for (const name of ['first', 'second']) {
    await cluster.send('payment', [1], { name });
    await cluster.runFor(3_000);
    cluster.setRules([paymentRule]);
    await cluster.runFor(500);
  }
  expect(cluster.openTraces).toEqual([1]);
});

test('a removal closes nothing while a connected voter has other rules', async () => {
  const cluster = await startFiring([1]);
  const follower = cluster.nodes.find((node) => node !== cluster.leader) as ClusterNode;
  follower.leaderSettings = { 'alert-rules': 'old' };
  await cluster.runFor(1_000);
  cluster.setRules([]);
  await cluster.skip(2 * hourMs);
  expect(cluster.listNotifications()).toMatchObject([{ isOpen: true }]);
  follower.crash();
  await cluster.runFor(10_000);
  expect(await readClosings(cluster)).toEqual(['NoLedger resolved 1 rule-changed']);
});

test('a state that 1.0.0 wrote keeps its position and its alerts, including those of the overflow', async () => {
  const newKeys = new Set(['coverage', 'description', 'fingerprint', 'formerLabels', 'batches']);
  const { proposeAlert } = ControlProposer.prototype;
  const spy = vi.spyOn(ControlProposer.prototype, 'proposeAlert');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(function (this: ControlProposer, payload, previousIndex) {
    const [state = '', event] = Buffer.from(payload).toString().split('\n');
    const parsed = JSON.parse(state, (key, value: unknown) => (newKeys.has(key) ? undefined : value)) as object;
    return proposeAlert.call(
      this,
      Buffer.from(`${JSON.stringify({ ...parsed, index: undefined })}\n${event}`),
      previousIndex,
    );
  });
  const cluster = await startFiring([1, 2, 3]);
  await cluster.send('payment', [4]);
  spy.mockRestore();
  await replaceLeader(cluster);
  await cluster.runFor(6_000);
  expect([cluster.openTraces, cluster.status.overflowCount]).toEqual([[1], 3]);
  await cluster.send('ledger', [1, 2, 3, 4]);
  await cluster.runFor(1_000);
  expect(await readClosings(cluster)).toEqual([1, 2, 3, 4].map((trace) => `NoLedger resolved ${trace} recovered`));
});

test('events store deltas instead of all open alerts, which restarts and restores apply', async () => {
  const cluster = new AlertCluster([paymentRule]);
  await cluster.startAll();
  const fire = async (traces: number[]) => {
    await cluster.send('payment', traces);
    await cluster.runFor(3_000);
    return (await cluster.readEntries()).findLast(({ kind }) => kind === 'alert')?.payload.length;
  };
  await fire(listNumbers(90, 1));
  await fire([91]);
  expect(await fire([92])).toBeLessThan(1_000);
  const files = [await createBackup(cluster, cluster.leader as ClusterNode)];
  for (const node of cluster.nodes) node.crash();
  await cluster.startAll();
  expect([cluster.openTraces, cluster.unreadableMessages]).toEqual([listNumbers(92, 1), []]);
  for (const node of cluster.nodes) node.crash();
  const [{ id }] = cluster.nodes;
  const disk = new SimDiskState(cluster.random.fork('restored'));
  await cluster.scheduler.complete(
    restoreBackup({ platform: bootPlatform(cluster, disk), node: id, files, until: null }),
  );
  await startSingleNode(cluster, id, disk);
  expect(cluster.openTraces).toEqual(listNumbers(92, 1));
});

test('retention overtakes a node that lacks the full state, and closes an overflow whose events have expired', async () => {
  const retention = { retention: { ageMs: 8_000, bytes: null }, tuning: { indexFlushEntries: 1, trimEveryMs: 500 } };
  const cluster = await new AlertCluster([{ ...paymentRule, after: '1s' }], retention).startAll();
  const follower = cluster.nodes.find((node) => node !== cluster.leader) as ClusterNode;
  follower.crash();
  for (let second = 0; second < 12; second += 1) {
    await cluster.send('payment', listNumbers(30, 1 + 30 * second));
    await cluster.runFor(1_000);
  }
  expect((await cluster.readEntries()).some(isAlertDelta)).toBe(true);
  await cluster.startAll();
  await cluster.runUntil(() => follower.runningStore.events.appliedIndex === cluster.store.events.appliedIndex);
  expect(follower.runningStore.alerts.state).toEqual(cluster.store.alerts.state);
  await cluster.runUntil(() => cluster.status.state === 'ok');
  expect(cluster.status.overflowCount).toBe(0);
});

test.for(['trace', 'threshold'])('a %s rule whose read hangs does not hold up another rule', async (kind) => {
  const slowRule = {
    alert: 'Slow',
    query: 'service:slow',
    after: '1s',
    ...(kind === 'threshold' && { threshold: 'count > 0' }),
  };
  const [{ findBlocks }, { tabulateSpans }] = [AlertLog.prototype, StatisticsService.prototype];
  const cluster = await new AlertCluster([paymentRule]).startAll();
  const { clock } = bootPlatform(cluster, new SimDiskState(cluster.random.fork('clock')));
  const spies = [
    vi.spyOn(AlertLog.prototype, 'findBlocks').mockImplementation(async function (this: AlertLog, traceId) {
      if (Buffer.from(traceId).toString('hex') === toTraceId(9)) await sleep(clock, 30_000);
      return findBlocks.call(this, traceId);
    }),
    vi.spyOn(StatisticsService.prototype, 'tabulateSpans').mockImplementation(async function (
      this: StatisticsService,
      ...args
    ) {
      await sleep(clock, 30_000);
      return tabulateSpans.apply(this, args);
    }),
  ];
  onTestFinished(() => spies.forEach((spy) => spy.mockRestore()));
  cluster.setRules([paymentRule, slowRule]);
  await cluster.runFor(500);
  await cluster.send('slow', [9]);
  await cluster.runFor(2_000);
  await cluster.send('payment', [1]);
  await cluster.runFor(6_000);
  expect(await cluster.readReasons()).toEqual(['NoLedger firing 1']);
  await cluster.runFor(30_000);
  expect(cluster.store.alerts.list(null)[1]).toMatchObject({ state: kind === 'trace' ? 'firing' : 'ok', error: null });
});

test('a long trace that can no longer fire is not read again for each export', async () => {
  const cluster = await new AlertCluster([paymentRule]).startAll();
  await cluster.send('ledger', [1]);
  const grow = async (first: number): Promise<void> => {
    for (const n of listNumbers(40, first)) await cluster.send('payment', [1], { name: `${n}` });
    await cluster.runFor(3_000);
  };
  await grow(100);
  const open = vi.spyOn(OpenBlockCache.prototype, 'open');
  onTestFinished(() => open.mockRestore());
  await grow(200);
  expect([open.mock.calls.length, cluster.status.examined]).toEqual([0, 80]);
});

test('a rule reports that no deadline passes after the clocks have jumped back', async () => {
  const cluster = await new AlertCluster([paymentRule]).startAll();
  await cluster.skip(8 * hourMs);
  await cluster.send('cart', [1]);
  await cluster.skip(-8 * hourMs);
  await cluster.runFor(2_000);
  expect(cluster.status.error).toContain('clock');
});

test('every node reports the delivery failures of the leader', async () => {
  const cluster = await new AlertCluster([paymentRule]).startAll();
  for (const error of ['400: unknown channel', null]) {
    cluster.store.alerts.reportDelivery('--alert-webhook', error);
    await cluster.runFor(1_000);
    for (const { runningStore } of cluster.nodes)
      expect(runningStore.alerts.deliveryFailures).toMatchObject(error === null ? [] : [{ error }]);
  }
});

const named = (alert: string, fields: object = {}): object => ({ ...paymentRule, alert, ...fields });
const inRegion = (region: string): object =>
  named(region, { query: `{service:payment region=${region}} !{service:ledger}` });

/** Returns the open alerts according to the events, in the form `NoLedger 3`. Fails if one fires or closes twice. */
async function listOpenAlerts(cluster: AlertCluster): Promise<string[]> {
  const open = new Set<string>();
  for (const { alert, traceId = '', state } of await cluster.readTransitions()) {
    const key = `${alert} ${Number.parseInt(traceId, 16)}`;
    expect(open.delete(key), key).toBe(state !== 'firing');
    if (state === 'firing') open.add(key);
  }
  return [...open].toSorted();
}

test.for([
  ['a split', [[inRegion('eu'), inRegion('us')]], ['eu 1', 'eu 2', 'us 3']],
  ['a rename that is reverted', [[named('New')], [paymentRule]], ['NoLedger 1', 'NoLedger 2', 'NoLedger 3']],
  ['a rename that is repeated', [[named('New')], [paymentRule], [named('New')]], ['New 1', 'New 2', 'New 3']],
  ['a rename in two steps', [[paymentRule, named('New')], [named('New')]], ['New 1', 'New 2', 'New 3']],
  ['another `after`', [[named('NoLedger', { after: '1s' })]], ['NoLedger 1', 'NoLedger 2', 'NoLedger 3']],
] as const)('after %s and further triggers, each unbooked payment has one open alert', async ([, edits, expected]) => {
  const cluster = await new AlertCluster([paymentRule], { tuning: { alertTracesMax: 1 } }).startAll();
  const sendPayments = async (name: string): Promise<void> => {
    await cluster.send('payment', [1, 2], { name, values: { region: 'eu' } });
    await cluster.send('payment', [3], { name, values: { region: 'us' } });
    await cluster.runFor(3_000);
  };
  await sendPayments('first');
  for (const rules of edits) {
    cluster.setRules(rules);
    await cluster.runFor(1_000);
  }
  expect(await listOpenAlerts(cluster)).toEqual(expected);
  await sendPayments('second');
  expect(await listOpenAlerts(cluster)).toEqual(expected);
});

test('a rule that returns does not repeat the triggers that it has evaluated under another name', async () => {
  const cluster = await startFiring([1]);
  cluster.setRules([named('New')]);
  await cluster.send('payment', [2]);
  await cluster.runFor(3_000);
  await cluster.send('ledger', [2]);
  cluster.setRules([paymentRule]);
  await cluster.runFor(3_000);
  expect(await cluster.readReasons()).not.toContain('NoLedger firing 2');
});

test.each(['leader', 'follower'])('a %s that is left alone reports that evaluation has stopped', async (role) => {
  const cluster = await new AlertCluster([paymentRule]).startAll();
  const survivor = cluster.nodes.find((node) => (node === cluster.leader) === (role === 'leader')) as ClusterNode;
  expect(survivor.runningStore.alerts.isStopped).toBe(false);
  for (const node of cluster.nodes) if (node !== survivor) node.crash();
  await cluster.runFor(5_000);
  expect(survivor.runningStore.alerts.isStopped).toBe(true);
});
