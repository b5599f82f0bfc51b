/**
 * The leader's wall clock jumps eight days ahead, with a retention of seven days. No spans expire, and the cluster
 * raises an alarm, because the clock guard compares the leader's clock with those of the other voters (rule E3 in
 * docs/protocol.md). With the guard removed, the same scenario loses data.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { TestCluster, TestClusterOptions } from '../support/cluster.ts';
import { restoreExpiredSpans } from '../support/expiry.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { checkHistory } from '../support/history.ts';
import { fetchMetric } from '../support/metrics.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { TrafficGenerator } from '../support/traffic.ts';
import { FakeClocks } from './fake-clocks.ts';

const withoutClockGuard = {
  file: 'src/replication/maintenance/clock-guard.ts',
  find: 'const trustedMs = isTrusted ? Math.min(now.wallMs, bounds.lowerMs) : null;',
  replace: 'const trustedMs = now.wallMs;',
};

async function start(options: TestClusterOptions): Promise<{ cluster: TestCluster; clocks: FakeClocks }> {
  const clocks = new FakeClocks();
  onTestFinished(() => clocks.remove());
  const cluster = await startTestCluster({ ...options, wrapper: clocks.wrapper });
  return { cluster, clocks };
}

function runClusterStatus({ url }: QuorateClient): Promise<string> {
  return new Promise((resolve) => {
    execFile(join(import.meta.dirname, '../../bin/quorate'), ['cluster', 'status', '--url', url], (_, out) =>
      resolve(out),
    );
  });
}

const fetchTrimIndex = async (client: QuorateClient): Promise<number> =>
  (await client.fetchClusterView())?.retention.trimmedTo ?? 0;

/** Advances the leader's clock by eight days, and waits for its alarm. */
async function jumpLeaderClock(cluster: TestCluster, clocks: FakeClocks): Promise<{ id: string; alarm: string }> {
  const { id } = await cluster.leader();
  clocks.setOffset(id, '+8d');
  const alarm = await eventually(
    'the alarm',
    async () => (await cluster.client(id).fetchClusterView())?.clockAlarm ?? undefined,
  );
  return { id, alarm };
}

/**
 * Rereads every trace through every node. Returns the number of acknowledged spans that no node returned, and whether
 * the history is linearizable.
 */
async function readAll(traffic: TrafficGenerator): Promise<{ lost: number; ok: boolean }> {
  await traffic.readAll();
  const history = traffic.recorder.history();
  const returned = new Set(
    history.flatMap((operation) =>
      operation.kind === 'read' && operation.client.startsWith('last reader') ? operation.elements : [],
    ),
  );
  const acked = history.filter((operation) => operation.kind === 'add' && operation.outcome === 'ok');
  const lost = acked.filter((operation) => operation.kind === 'add' && !returned.has(operation.element)).length;
  return { lost, ok: checkHistory(history).ok };
}

test('a jump of eight days with --retention 7d loses nothing, and raises an actionable alarm', async () => {
  const { cluster, clocks } = await start({ settings: { QUORATE_RETENTION: '7d' } });
  const traffic = new TrafficGenerator(cluster, 31);
  traffic.start();
  await traffic.waitForAcks(100);
  const { id, alarm } = await jumpLeaderClock(cluster, clocks);
  expect(alarm).toMatch(/^this node's clock is 691\d\d\d s ahead of the voters' clocks: synchronize it with NTP/);
  expect(await fetchMetric(cluster.client(id).url, 'quorate_clock_alarm')).toBe(1);
  for (const client of cluster.clients)
    expect(await runClusterStatus(client)).toContain(`clock alarm on ${id}: ${alarm.slice(0, 24)}`);
  await traffic.waitForAcks(300);
  expect((await cluster.leader()).id).toBe(id);

  // Restarting with the wrong clock must not expire anything either.
  await cluster.node(id).kill('SIGKILL');
  await traffic.waitForAcks(
    50,
    cluster.clientsExcept(id).map((other) => other.id),
  );
  await cluster.node(id).start();
  await eventually(`${id} leads again`, async () => {
    const response = await cluster
      .client(id)
      .sendAdminRequest('POST', '/api/v1/cluster/leader', { to: id })
      .catch(() => undefined);
    return response?.status === 200 && (await cluster.leader()).id === id;
  });
  await traffic.waitForAcks(600);
  await eventually('the alarm', async () => (await cluster.client(id).fetchClusterView())?.clockAlarm);
  expect(await readAll(traffic)).toEqual({ lost: 0, ok: true });
  for (const client of cluster.clients) expect(await fetchTrimIndex(client)).toBe(0);

  clocks.setOffset(id, '+0');
  await eventually(
    'the alarm to clear',
    async () => (await cluster.client(id).fetchClusterView())?.clockAlarm === null,
  );
});

test('without the clock guard, the same jump loses acknowledged spans', async () => {
  const { cluster, clocks } = await start({ settings: { QUORATE_RETENTION: '7d' }, plant: withoutClockGuard });
  const traffic = new TrafficGenerator(cluster, 31);
  traffic.start();
  await traffic.waitForAcks(100);
  const { id } = await jumpLeaderClock(cluster, clocks);
  await eventually('a trim', async () => (await fetchTrimIndex(cluster.client(id))) > 0);
  const { lost, ok } = await readAll(traffic);
  expect(lost).toBeGreaterThan(0);
  expect(ok).toBe(false);
});

test("after a leadership transfer, spans expire by the new leader's clock and never early", async () => {
  const retentionMs = 10_000;
  const { cluster, clocks } = await start({ settings: { QUORATE_RETENTION: `${retentionMs / 1_000}s` } });
  const traffic = new TrafficGenerator(cluster, 33, { retentionMs });
  traffic.start();
  await eventually('a trim', async () => (await fetchTrimIndex(cluster.client('n1'))) > 0);
  const { id } = await jumpLeaderClock(cluster, clocks);
  const successor = cluster.clientsExcept(id)[0] as QuorateClient;
  await traffic.waitForAcks(50);
  const before = await fetchTrimIndex(successor);
  await eventually(`${successor.id} leads`, async () => {
    const response = await successor
      .sendAdminRequest('POST', '/api/v1/cluster/leader', { to: successor.id })
      .catch(() => undefined);
    return response?.status === 200 && (await cluster.leader()).id === successor.id;
  });
  for (const client of cluster.clients) await eventually('a trim', async () => (await fetchTrimIndex(client)) > before);
  expect(await runClusterStatus(successor)).toContain(`clock alarm on ${id}: `);
  await traffic.stop();
  expect(checkHistory(restoreExpiredSpans(traffic.recorder.history(), retentionMs))).toMatchObject({ ok: true });
});
