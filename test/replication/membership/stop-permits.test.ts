/**
 * Before a planned restart, a node asks the leader for a stop permit. Permits are granted to one node at a time, and
 * only while the others form a majority.
 */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { type ClusterNode, startReadyCluster, type ClusterFixture, StoreCluster } from '../../service/store-cluster.ts';

const granted = 'yes: the remaining nodes have a quorum';

async function requestStop(node: ClusterNode): Promise<string> {
  const { okToStop, reason } = await node.runningStore.cluster.requestStop();
  return `${okToStop ? 'yes' : 'no'}: ${reason}`;
}
const requestStopAndWait = ({ cluster }: ClusterFixture, node: ClusterNode): Promise<string> =>
  cluster.scheduler.complete(requestStop(node));
const deniedBecauseOf = ({ id }: ClusterNode): string =>
  `no: ${id} is stopping or starting, and only one node may restart at a time`;

test('grants one of several concurrent requests, and the next only after that node is ready again', async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, followers } = fixture;
  const responses = await cluster.scheduler.complete(Promise.all(cluster.nodes.map(requestStop)));
  expect(responses.filter((response) => response === granted)).toHaveLength(1);
  const first = cluster.nodes[responses.indexOf(granted)];
  const next = followers.find((node) => node !== first);
  if (first === undefined || next === undefined) throw new Error('expected one granted request and another follower');
  expect(await requestStopAndWait(fixture, next)).toBe(deniedBecauseOf(first));
  await cluster.scheduler.complete(first.stop());
  expect(await requestStopAndWait(fixture, next)).toMatch(/^no: /);
  await cluster.start(first);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(500);
  expect(await requestStopAndWait(fixture, next)).toBe(granted);
});

test('a leader that gets a permit transfers leadership, and its successor honors the permit', async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, leader, followers } = fixture;
  expect(await requestStopAndWait(fixture, leader)).toBe(granted);
  expect(cluster.leader).not.toBe(leader);
  await cluster.runFor(100);
  for (const node of followers) expect(await requestStopAndWait(fixture, node)).toBe(deniedBecauseOf(leader));
  // The node did not stop, so its permit eventually expires.
  await cluster.runFor(limits.stopPermitMs + 500);
  expect(await requestStopAndWait(fixture, followers[0])).toBe(granted);
});

test('a new leader honors the permit of a node that has disconnected, until that node is ready again', async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, leader, followers } = fixture;
  expect(await requestStopAndWait(fixture, leader)).toBe(granted);
  await cluster.scheduler.complete(leader.stop());
  await cluster.runFor(500);
  // The reason must be the permit: with five voters, the quorum check would not deny these requests.
  for (const node of followers) expect(await requestStopAndWait(fixture, node)).toBe(deniedBecauseOf(leader));
  await cluster.start(leader);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(500);
  expect(await requestStopAndWait(fixture, followers[0])).toBe(granted);
});

test("a follower's permit survives a leader change", async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, leader, followers } = fixture;
  expect(await requestStopAndWait(fixture, followers[0])).toBe(granted);
  await cluster.scheduler.complete(leader.runningStore.cluster.transferLeadership(followers[1].id));
  await cluster.runFor(100);
  expect(await requestStopAndWait(fixture, leader)).toBe(deniedBecauseOf(followers[0]));
});

test('grants only one of two concurrent requests from followers', async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, followers } = fixture;
  const responses = await cluster.scheduler.complete(Promise.all(followers.map(requestStop)));
  expect(responses.filter((response) => response === granted)).toHaveLength(1);
});

test('denies a permit without a leader, unless an operator allows all nodes to stop', async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, leader, followers } = fixture;
  await cluster.scheduler.complete(Promise.all([leader.stop(), followers[0].stop()]));
  await cluster.runFor(2_000);
  expect(await requestStopAndWait(fixture, followers[1])).toBe(
    `no: no leader: ${[leader, followers[0]]
      .map(({ id }) => `${followers[1].id} is not connected to ${id}`)
      .toSorted()
      .join('; ')}`,
  );
  expect(followers[1].runningStore.cluster.allowAllToStop()).toEqual([followers[1].id]);
  expect(await requestStopAndWait(fixture, followers[1])).toBe('yes: an operator has allowed all nodes to stop');
});

test('an operator can allow all nodes to stop through one node', async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, leader } = fixture;
  expect(leader.runningStore.cluster.allowAllToStop()).toEqual(
    expect.arrayContaining(cluster.nodes.map(({ id }) => id)),
  );
  await cluster.runFor(100);
  const responses = await cluster.scheduler.complete(Promise.all(cluster.nodes.map(requestStop)));
  expect(responses).toEqual(cluster.nodes.map(() => 'yes: an operator has allowed all nodes to stop'));
});

test('a removed node may always stop', async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, leader, followers } = fixture;
  const removal = { kind: 'remove', node: followers[0].id, replaces: null, expected: null } as const;
  await cluster.scheduler.complete(leader.runningStore.cluster.changeMembers(removal));
  await cluster.runFor(5_000);
  expect(await requestStopAndWait(fixture, followers[0])).toBe('yes: it is not needed for quorum');
});

test('a node that is waiting to bootstrap or join may always stop', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(cluster.nodes[0]);
  expect(await requestStop(cluster.nodes[0])).toBe('yes: it is not needed for quorum');
});
