/**
 * The history stays linearizable when the quorum is lost and restored under load. test/stories/no-quorum.test.ts checks
 * the error responses.
 */
import { expect, test } from 'vitest';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

test('the history is linearizable when the quorum is lost and restored under load', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 8);
  traffic.start();
  for (let round = 0; round < 2; round += 1) {
    await traffic.waitForAcks(100);
    const { id: leader } = await cluster.leader();
    const killed =
      round === 0
        ? cluster.clientsExcept(leader)
        : [cluster.client(leader), ...cluster.clientsExcept(leader).slice(0, 1)];
    await Promise.all(killed.map(async ({ id }) => cluster.node(id).kill('SIGKILL')));
    const survivors = cluster.clientsExcept(...killed.map(({ id }) => id));
    await eventually('the last node to report that it is not ready', async () =>
      (await Promise.all(survivors.map(async (client) => client.isReady()))).every((ready) => !ready),
    );
    await cluster.startAll();
    await Promise.all(cluster.ids.map(async (id) => traffic.waitForAcks(10, [id])));
  }
  expect((await traffic.finish()).acked).toBeGreaterThan(200);
});
