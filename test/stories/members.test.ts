/** One member is added and another removed under load. No node restarts, and no acknowledged span is lost. */
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { changeMembers, membersPath } from '../support/membership.ts';
import { eventually } from '../support/quorate-client.ts';
import { TrafficGenerator } from '../support/traffic.ts';

test('the cluster keeps all spans when a member is added and the leader is removed', async () => {
  const cluster = await startTestCluster();
  const traffic = new TrafficGenerator(cluster, 4);
  traffic.start();
  await traffic.waitForAcks(100);

  const added = await cluster.startJoiningNode('n4');
  await changeMembers(cluster.client('n1'), 'POST', membersPath, { id: 'n4' });
  await cluster.node('n4').waitUntilReady();
  traffic.addNode(added);
  await traffic.waitForAcks(20, ['n4']);

  const leader = await cluster.leader();
  await changeMembers(cluster.clientsExcept(leader.id)[0] ?? added, 'DELETE', `${membersPath}/${leader.id}`);
  await eventually(`${leader.id} to leave the cluster`, async () => !(await cluster.node(leader.id).isReady()));
  expect(await cluster.retireNode(leader.id)).toBe('exit code 0');
  expect((await cluster.leader()).term).toBeGreaterThan(leader.term);
  await traffic.waitForAcks(20);
  await traffic.finish();
});
