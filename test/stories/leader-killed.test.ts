/**
 * The leader is killed under load. The survivors keep serving, the killed node rejoins, and no acknowledged span is
 * lost.
 */
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { TrafficGenerator } from '../support/traffic.ts';

test('both survivors resume acknowledging after the leader is killed, and the history is linearizable', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 1);
  traffic.start();
  await traffic.waitForAcks(100);
  const leader = await cluster.leader();
  await cluster.node(leader.id).kill('SIGKILL');
  const survivors = cluster.clientsExcept(leader.id);
  await Promise.all(survivors.map(async ({ id }) => traffic.waitForAcks(20, [id])));
  expect((await cluster.leader(survivors)).term).toBeGreaterThan(leader.term);
  await cluster.node(leader.id).start();
  await traffic.waitForAcks(20, [leader.id]);
  await traffic.finish();
});
