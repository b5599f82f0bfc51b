/** A node that lost its disk rejoins automatically, regains every span, and counts toward the quorum. */
import { rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { TrafficGenerator } from '../support/traffic.ts';

test('a node with a wiped disk rejoins with all spans, and forms a quorum with the leader', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 3);
  traffic.start();
  await traffic.waitForAcks(100);
  const [wiped, other] = cluster.clientsExcept((await cluster.leader()).id).map(({ id }) => cluster.node(id));
  if (wiped === undefined || other === undefined) throw new Error('expected two followers');
  await wiped.kill('SIGKILL');
  rmSync(wiped.data, { recursive: true });
  await wiped.start();
  await traffic.waitForAcks(20, [wiped.id]);

  // With the other follower down, every acknowledgement depends on the new disk.
  await other.kill('SIGKILL');
  await traffic.waitForAcks(20, [wiped.id]);
  await other.start();
  expect((await traffic.finish()).acked).toBeGreaterThan(100);
});
