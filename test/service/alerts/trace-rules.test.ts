/** Trace rules on a simulated cluster, one scenario at a time. test/sim/alert-rules.test.ts adds random faults. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { planCarryOver } from '../../../src/recovery/compliance-state.ts';
import { recoverDirectory } from '../../../src/recovery/recover-directory.ts';
import { readRecoverySource } from '../../../src/recovery/recovery-source.ts';
import { restoreBackup } from '../../../src/recovery/restore-backup.ts';
import { dayMs, hourMs } from '../../../src/common/units.ts';
import type { Clock } from '../../../src/platform/clock.ts';
import { sleep } from '../../../src/platform/timers.ts';
import { OpenBlockCache } from '../../../src/query/spans/block-cache.ts';
import { SpanScan } from '../../../src/query/scan/span-scan.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { AlertLog } from '../../../src/service/alerts/alert-log.ts';
import { readLogStream } from '../../../src/store/log/log-stream.ts';
import { decodeTrim } from '../../../src/store/log/trim-record.ts';
import { bootPlatform, createBackup, startSingleNode } from '../../recovery/simulated-recovery.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { SimDiskState } from '../../sim/platform/disk-state.ts';
import { isDeep } from '../../support/depth.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { AlertCluster, encodeSpans, paymentRule, toTraceId } from './alert-cluster.ts';

const startCluster = (): Promise<AlertCluster> => new AlertCluster([paymentRule]).startAll();

/** Sends payments, and waits until their deadline has been evaluated. */
async function pay(cluster: AlertCluster, ...traces: number[]): Promise<void> {
  await cluster.send('payment', traces);
  await cluster.runFor(3_000);
}

const listNotifications = (cluster: AlertCluster): string[] =>
  cluster
    .listNotifications()
    .map(({ labels, isOpen }) => `${isOpen ? 'open' : 'closed'} ${labels.trace_id ?? 'overflow'}`);

test('a ledger span before the deadline prevents the alert, and a later one resolves it', async () => {
  const cluster = await startCluster();
  await cluster.send('payment', [1, 2]);
  await cluster.runFor(1_800);
  await cluster.send('ledger', [1]);
  expect(cluster.status.state).toBe('ok');
  await cluster.runFor(1_000);
  expect(cluster.openTraces).toEqual([2]);
  await cluster.send('ledger', [2]);
  await cluster.runFor(1_000);
  expect(await cluster.readHistory()).toEqual(['firing 2', 'resolved 2']);
  expect(listNotifications(cluster)).toEqual([`closed ${toTraceId(2)}`]);
  expect(await cluster.backtest()).toMatchObject([{ fired: 1, transitions: [{ traceId: toTraceId(2) }], skipped: [] }]);
});

test('a payment fires on an idle cluster whatever its timestamp, and the log then stops growing', async () => {
  const cluster = await startCluster();
  for (const [index, startMs] of [epochMs - dayMs, 0, epochMs + 400 * dayMs].entries())
    await cluster.send('payment', [1 + index], { startMs });
  await cluster.runFor(4_000);
  expect(cluster.openTraces).toEqual([1, 2, 3]);
  const { appliedIndex } = cluster.store.events;
  await cluster.runFor(5_000);
  expect(cluster.store.events.appliedIndex).toBe(appliedIndex);
  expect(cluster.status.lagMs).toBe(0);
});

test('an alert expires, and a later trigger does not fire its trace again', async () => {
  const cluster = await new AlertCluster([{ ...paymentRule, expire_after: '1s' }]).startAll();
  await pay(cluster, 1);
  await cluster.runFor(4_000);
  await pay(cluster, 1);
  expect(await cluster.readHistory()).toEqual(['firing 1', 'expired 1']);
});

test(
  'after an overflow, events open and close each alert once, and only the incomplete trace remains',
  { timeout: hourMs },
  async () => {
    const cluster = await startCluster();
    const traces = Array.from({ length: isDeep ? 50_000 : 1_200 }, (_, index) => 1 + index);
    const sendAll = async (service: string, selected: readonly number[]): Promise<void> => {
      for (let start = 0; start < selected.length; start += 5_000)
        await cluster.send(service, selected.slice(start, start + 5_000));
    };
    await sendAll('payment', traces);
    await cluster.runFor(3_000);
    for (let round = 0; round < 1_000 && cluster.status.lagMs > 0; round += 1) await cluster.runFor(1_000);
    expect(listNotifications(cluster).slice(100)).toEqual(['open overflow']);
    await sendAll('ledger', traces.slice(0, -1));
    for (let round = 0; round < 1_000 && cluster.status.hasOverflow; round += 1) await cluster.runFor(1_000);
    expect(listNotifications(cluster).filter((alert) => alert.startsWith('open'))).toEqual([
      `open ${toTraceId(traces.length)}`,
    ]);
    const expected = [...traces.map((n) => `firing ${n}`), ...traces.slice(0, -1).map((n) => `resolved ${n}`)];
    expect((await cluster.readHistory()).toSorted()).toEqual(expected.toSorted());
  },
);

test('a failed read neither fires nor resolves, and evaluation then catches up', async () => {
  const cluster = await startCluster();
  await pay(cluster, 1);
  const open = vi.spyOn(OpenBlockCache.prototype, 'open').mockRejectedValue(new Error('disk failure'));
  onTestFinished(() => open.mockRestore());
  await cluster.send('ledger', [1]);
  await pay(cluster, 2);
  expect([cluster.openTraces, cluster.status.error]).toEqual([[1], 'disk failure']);
  expect(cluster.status.lagMs).toBeGreaterThan(0);
  open.mockRestore();
  await cluster.runFor(1_000);
  expect([cluster.openTraces, cluster.status.error]).toEqual([[2], null]);
});

test('a span that is resent just after an outage causes no notification', async () => {
  const cluster = await startCluster();
  await cluster.runFor(500);
  await cluster.send('payment', [1]);
  for (const node of cluster.nodes) node.crash();
  await cluster.runFor(10_000);
  await cluster.startAll();
  await cluster.runFor(2_000);
  await cluster.send('ledger', [1]);
  await cluster.runFor(2_000);
  expect(await cluster.readHistory()).toEqual(['firing 1', 'resolved 1']);
  expect(listNotifications(cluster)).toEqual([]);
});

test('a new rule starts at the end of the log, and a removed one keeps its position for an hour', async () => {
  const cluster = await new AlertCluster([]).startAll();
  await pay(cluster, 1);
  cluster.setRules([paymentRule]);
  await pay(cluster, 2);
  cluster.setRules([]);
  await pay(cluster, 3);
  cluster.setRules([{ ...paymentRule, after: '1s' }]);
  await cluster.runFor(1_000);
  expect(cluster.openTraces).toEqual([3]);
  cluster.setRules([]);
  await cluster.runFor(500);
  await cluster.skip(hourMs);
  expect(cluster.store.alerts.state.rules).toEqual({});
});

test('a rule can exclude the spans of an importer', async () => {
  const cluster = await new AlertCluster([
    { ...paymentRule, query: 'service:payment -quorate.writer:import' },
  ]).startAll();
  await cluster.send('payment', [1], { writer: 'import' });
  await cluster.send('payment', [2], { writer: 'shop' });
  await cluster.runFor(3_000);
  expect(cluster.openTraces).toEqual([2]);
});

test('in ap mode, an alert names an isolated node, whose span resolves it once it is replicated', async () => {
  const cluster = new AlertCluster([paymentRule]);
  for (const node of cluster.nodes) node.mode = 'ap';
  await cluster.startAll();
  await cluster.runFor(1_000);
  const isolated = cluster.nodes.find((node) => node !== cluster.leader) as ClusterNode;
  for (const { id } of cluster.nodes) cluster.network.cut(isolated.id, id);
  await cluster.scheduler.complete(isolated.runningStore.write(encodeSpans('ledger', [1])));
  await pay(cluster, 1);
  expect(cluster.status.openTraces).toMatchObject([{ unreplicated: [isolated.id] }]);
  cluster.network.heal();
  await cluster.runUntil(() => cluster.leader !== null && cluster.status.state === 'ok');
});

test.for(['restore', 'restore --until', 'recover'])('evaluation resumes from the state after %s', async (command) => {
  const cluster = await startCluster();
  await pay(cluster, 1);
  await cluster.send('payment', [2]);
  const index = asIndex(cluster.store.events.appliedIndex);
  if (command === 'restore --until') await pay(cluster, 3);
  const leader = cluster.leader as ClusterNode;
  const files = [await createBackup(cluster, leader)];
  for (const node of cluster.nodes) node.crash();
  const disk = command === 'recover' ? leader.disk : new SimDiskState(cluster.random.fork('restored'));
  const platform = bootPlatform(cluster, disk);
  if (command === 'recover') {
    const source = await cluster.scheduler.complete(readRecoverySource(platform, leader.id));
    await cluster.scheduler.complete(recoverDirectory(platform, source, planCarryOver([source], source)));
  } else await cluster.scheduler.complete(restoreBackup({ platform, node: leader.id, files, until: { index } }));
  await startSingleNode(cluster, leader.id, disk);
  await cluster.runFor(5_000);
  expect(await cluster.readHistory()).toEqual(['firing 1', 'firing 2']);
  expect(cluster.openTraces).toEqual([1, 2]);
});

const shortRetention = { retention: { ageMs: 6_000, bytes: null }, tuning: { indexFlushEntries: 1, trimEveryMs: 500 } };

test('retention overtakes a rule, which reports a gap, as does its backtest', async () => {
  const cluster = await new AlertCluster([{ ...paymentRule, after: '1m' }], shortRetention).startAll();
  await pay(cluster, 1);
  await cluster.runUntil(() => cluster.status.gapAtMs !== null);
  expect(await cluster.readHistory()).toEqual(['gap']);
  expect(await cluster.backtest()).toMatchObject([{ skipped: [expect.stringContaining('expired')] }]);
});

test('a trace whose ledger span has expired causes a gap instead of an alert', async () => {
  const cluster = await new AlertCluster([{ ...paymentRule, after: '4s' }], shortRetention).startAll();
  await cluster.send('ledger', [1]);
  await cluster.runFor(5_000);
  await cluster.send('payment', [1, 2]);
  await cluster.runUntil(() => cluster.status.state === 'firing');
  await cluster.runUntil(() => cluster.status.state === 'ok');
  expect(await cluster.readHistory()).toEqual(['gap 1', 'firing 2', 'expired 2']);
});

test('a partly expired trace fires a rule that its remaining spans prove, and otherwise reports one gap', async () => {
  const rules = [
    { alert: 'Refund', query: 'service:refund', after: '1s' },
    { alert: 'Both', query: '{service:refund} {service:cart}', after: '1s' },
    { alert: 'Refuted', query: '{service:refund} !{service:step}', after: '1s' },
  ];
  const cluster = await new AlertCluster(rules, shortRetention).startAll();
  for (let step = 0; step < 12; step += 1) {
    await cluster.send(step >= 9 ? 'refund' : 'step', [1], { name: `step ${step}` });
    await cluster.runFor(1_000);
  }
  expect((await cluster.readReasons()).toSorted()).toEqual(['Both gap 1', 'Refund firing 1']);
});

test('the outbox counts the events that expire before they are delivered, and continues', async () => {
  const cluster = await new AlertCluster([paymentRule], shortRetention).startAll();
  for (const trace of [1, 2, 3, 4, 5]) await pay(cluster, trace);
  const { outbox, state } = cluster.store.alerts;
  const bodies: string[] = [];
  await cluster.scheduler.complete(outbox.drain(state, async ({ json }) => bodies.push(json) > 0));
  expect(outbox.lossCount).toBe(1);
  expect(bodies.join()).toContain(toTraceId(5));
});

test('a trim carries the state only if it removes its entry, and a lagging node still receives it', async () => {
  const cluster = await new AlertCluster([paymentRule], shortRetention).startAll();
  const follower = cluster.nodes.find((node) => node !== cluster.leader) as ClusterNode;
  follower.crash();
  for (const trace of [1, 2, 3, 4]) await pay(cluster, trace);
  const { entries } = await readLogStream((await createBackup(cluster, cluster.leader as ClusterNode)).read());
  const carriedStates = new Set<unknown>();
  for await (const { kind, payload } of entries)
    if (kind === 'trim') carriedStates.add(decodeTrim(payload).facts?.alerts);
  expect([...carriedStates]).toEqual([undefined]);

  cluster.setRules([]);
  for (const trace of [5, 6, 7, 8]) await pay(cluster, trace);
  const { state } = cluster.store.alerts;
  expect(cluster.store.events.baseIndex).toBeGreaterThan(state.lastEventIndex);
  await cluster.startAll();
  expect(follower.runningStore.alerts.state).toEqual(state);
});

test('a window is pruned once, however many batches it has', async () => {
  const cluster = await new AlertCluster([], { tuning: { indexFlushEntries: 2_048 } }).startAll();
  for (let trace = 1; trace <= 260; trace += 1) await cluster.send(trace % 130 === 0 ? 'payment' : 'cart', [trace]);
  cluster.setRules([paymentRule]);
  await cluster.runFor(3_000);
  const prune = vi.spyOn(SpanScan.prototype, 'findCandidates');
  onTestFinished(() => prune.mockRestore());
  expect(await cluster.backtest()).toMatchObject([{ fired: 2, skipped: [] }]);
  expect(new Set(prune.mock.calls.map(([window]) => window)).size).toBe(prune.mock.calls.length);
});

test('the lookups of several rules overlap, and their events keep to the limit', async () => {
  const rules = ['A', 'B', 'C', 'D', 'E', 'F'].map((alert) => ({ ...paymentRule, alert }));
  const cluster = await new AlertCluster(rules, { tuning: { alertTransitionsMax: 3 } }).startAll();
  const { findBlocks } = AlertLog.prototype;
  let [pendingCount, maxPendingCount] = [0, 0];
  const spy = vi.spyOn(AlertLog.prototype, 'findBlocks').mockImplementation(function (this: AlertLog, traceId) {
    maxPendingCount = Math.max(maxPendingCount, (pendingCount += 1));
    return sleep(this.view.clock as Clock, 20)
      .then(() => findBlocks.call(this, traceId))
      .finally(() => (pendingCount -= 1));
  });
  onTestFinished(() => spy.mockRestore());
  await pay(cluster, 1);
  await cluster.send('ledger', [1]);
  await cluster.runFor(2_000);
  expect(maxPendingCount).toBeGreaterThan(1);
  const sizes = (await cluster.readEvents()).map(({ length }) => length);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(3);
  expect((await cluster.readTransitions()).map(({ alert, state }) => `${alert} ${state}`).toSorted()).toEqual(
    rules.flatMap(({ alert }) => [`${alert} firing`, `${alert} resolved`]),
  );
});
