/**
 * Unlike a crashed process, a paused one resumes with stale state. A paused leader may still consider itself the
 * leader.
 */
import { expect, test } from 'vitest';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

test('the history is linearizable when the leader is paused for longer than an election timeout, five times', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 5);
  traffic.start();
  for (let round = 0; round < 5; round += 1) {
    const leader = await cluster.leader();
    await traffic.waitForAcks(30);
    await cluster.node(leader.id).kill('SIGSTOP');
    const others = cluster.clientsExcept(leader.id);
    const successor = await eventually('a successor of the paused leader', async () => {
      const current = await cluster.leader(others);
      return current.id !== leader.id && current;
    });
    expect(successor.term).toBeGreaterThan(leader.term);
    await traffic.waitForAcks(
      60,
      others.map(({ id }) => id),
    );
    await cluster.node(leader.id).kill('SIGCONT');
    // Reads are queued in the paused node's socket, and it handles them as soon as it resumes.
    await traffic.waitForAcks(20, [leader.id]);
  }
  const counts = await traffic.finish();
  expect(counts.linearizableReads).toBeGreaterThan(100);
});

test('a read sent to a paused, deposed leader either includes the spans acknowledged meanwhile or fails', async () => {
  const cluster = await startTestCluster();
  const random = new SeededRandom(6);
  const before = createSmallExport(random, { spans: 1 });
  const { id: paused } = await cluster.leader();
  expect(await cluster.client(paused).export(before.body)).toMatchObject({ outcome: 'ok' });
  await cluster.node(paused).kill('SIGSTOP');
  const others = cluster.clientsExcept(paused);
  await eventually('a successor', async () => (await cluster.leader(others)).id !== paused);
  const duringPause = createSmallExport(random, { spans: 1, traceId: before.traceId });
  expect(await random.pick(others).export(duringPause.body)).toMatchObject({ outcome: 'ok' });
  const pendingRead = cluster
    .client(paused)
    .fetchSpanIds(before.traceId, 'linearizable', 20_000)
    .catch((error: unknown) => String(error));
  await cluster.node(paused).kill('SIGCONT');
  const result = await pendingRead;
  if (typeof result === 'string') expect(result).toContain('503');
  else expect(new Set(result)).toEqual(new Set([...before.spanIds, ...duringPause.spanIds]));
});
