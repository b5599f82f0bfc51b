/** `kill -9` under load: an acknowledged span survives the crash of any one process, or of all at once. */
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';
import { isReduced } from '../support/reduced-size.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

const rounds = isReduced ? 6 : 20;

test(
  `the history is linearizable across ${rounds} rounds of killing leaders and followers under load`,
  { timeout: 600_000 },
  async () => {
    const cluster = await startTestCluster();
    const traffic = new TrafficGenerator(cluster, 1);
    const random = new SeededRandom(2);
    traffic.start();
    for (let round = 0; round < rounds; round += 1) {
      const leader = await cluster.leader();
      await traffic.waitForAcks(random.between(5, 150));
      const victim = round % 3 === 2 ? random.pick(cluster.clientsExcept(leader.id)).id : leader.id;
      await cluster.node(victim).kill('SIGKILL');
      const survivors = cluster.clientsExcept(victim);
      await traffic.waitForAcks(
        random.between(5, 60),
        survivors.map(({ id }) => id),
      );
      if (victim === leader.id) expect((await cluster.leader(survivors)).term).toBeGreaterThan(leader.term);
      await cluster.node(victim).start();
    }
    await traffic.waitForAcks(50);
    const counts = await traffic.finish();
    expect(counts.acked).toBeGreaterThan(rounds * 10);
    expect(counts.linearizableReads).toBeGreaterThan(rounds * 10);
    expect(counts.staleReads).toBeGreaterThan(rounds);
    expect(counts.unknown + counts.failed).toBeGreaterThan(0);
  },
);

test('no acknowledged span is lost when all nodes are killed at once, twice', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 3);
  traffic.start();
  for (let round = 0; round < 2; round += 1) {
    await traffic.waitForAcks(200);
    await Promise.all(cluster.nodes.map(async (node) => node.kill('SIGKILL')));
    await cluster.startAll();
    // Require acks through each node, to prove that it is a full member again.
    await Promise.all(cluster.ids.map(async (id) => traffic.waitForAcks(20, [id])));
  }
  const counts = await traffic.finish();
  expect(counts.acked).toBeGreaterThan(400);
});

test('a graceful stop of all nodes under load exits with 0 and loses no acknowledged span', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 4);
  traffic.start();
  await traffic.waitForAcks(200);
  const exitStatuses = await Promise.all(cluster.nodes.map(async (node) => node.stop()));
  expect(exitStatuses).toEqual(['exit code 0', 'exit code 0', 'exit code 0']);
  await cluster.startAll();
  await eventually('acks after the restart', async () => traffic.countAcks() > 250);
  await traffic.finish();
});
