/** Nodes that ask before they stop: one at a time, and only while the others are a majority. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { type ClusterNode, startReadyCluster, type ClusterFixture, StoreCluster } from '../../service/store-cluster.ts';

const goOn = 'yes: the other nodes go on without it';

async function asking(node: ClusterNode): Promise<string> {
  const { okToStop, reason } = await node.runningStore.cluster.requestStop();
  return `${okToStop ? 'yes' : 'no'}: ${reason}`;
}
const ask = ({ cluster }: ClusterFixture, node: ClusterNode): Promise<string> =>
  cluster.scheduler.complete(asking(node));
const busy = ({ id }: ClusterNode): string => `no: ${id} is stopping or starting, and nodes do so one at a time`;

test('of all that ask at once, one may go; the next may once that one is ready again', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, followers } = stage;
  const answers = await cluster.scheduler.complete(Promise.all(cluster.nodes.map(asking)));
  expect(answers.filter((answer) => answer === goOn)).toHaveLength(1);
  const first = cluster.nodes[answers.indexOf(goOn)];
  const next = followers.find((node) => node !== first);
  if (first === undefined || next === undefined) throw new Error('one of three may go');
  expect(await ask(stage, next)).toBe(busy(first));
  await cluster.scheduler.complete(first.stop());
  expect(await ask(stage, next)).toMatch(/^no: /);
  await cluster.start(first);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(500);
  expect(await ask(stage, next)).toBe(goOn);
});

test('a leader that may go has handed over, and the new leader knows of its permit', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, leader, followers } = stage;
  expect(await ask(stage, leader)).toBe(goOn);
  expect(cluster.leader).not.toBe(leader);
  await cluster.runFor(100);
  for (const node of followers) expect(await ask(stage, node)).toBe(busy(leader));
  // It was not stopped: after a while the others need not wait for it any more.
  await cluster.runFor(limits.stopPermitMs + 500);
  expect(await ask(stage, followers[0])).toBe(goOn);
});

test('the permit of a follower survives the leader that gave it', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, leader, followers } = stage;
  expect(await ask(stage, followers[0])).toBe(goOn);
  await cluster.scheduler.complete(leader.runningStore.cluster.transferLeadership(followers[1].id));
  await cluster.runFor(100);
  expect(await ask(stage, leader)).toBe(busy(followers[0]));
});

test('of two followers that ask at once, the leader lets one go', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, followers } = stage;
  const answers = await cluster.scheduler.complete(Promise.all(followers.map(asking)));
  expect(answers.filter((answer) => answer === goOn)).toHaveLength(1);
});

test('nobody may go while another node is behind or missing', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, leader, followers } = stage;
  const [missing, other] = followers;
  const reason = `no: ${missing.id} must be ready first, or no majority would be left`;
  // Its last report says that it is ready, and its connections still count as open.
  missing.pauseFor(limits.stopLagMs + 500);
  await cluster.write(leader, [1]);
  await cluster.runFor(limits.stopLagMs);
  expect(leader.runningStore.cluster.status.members.find(({ id }) => id === missing.id)?.ready).toBe(true);
  expect(await ask(stage, other)).toBe(reason);
  await cluster.waitUntilCaughtUp();
  await cluster.scheduler.complete(missing.stop());
  expect(await ask(stage, other)).toBe(reason);
});

test('without a leader a node waits, unless an operator lets all go', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, leader, followers } = stage;
  await cluster.scheduler.complete(Promise.all([leader.stop(), followers[0].stop()]));
  await cluster.runFor(2_000);
  expect(await ask(stage, followers[1])).toBe('no: the cluster has no leader');
  expect(followers[1].runningStore.cluster.allowAllToStop()).toEqual([followers[1].id]);
  expect(await ask(stage, followers[1])).toBe('yes: an operator lets all nodes stop');
});

test('an operator lets all go by asking one node', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, leader } = stage;
  expect(leader.runningStore.cluster.allowAllToStop()).toEqual(
    expect.arrayContaining(cluster.nodes.map(({ id }) => id)),
  );
  await cluster.runFor(100);
  const answers = await cluster.scheduler.complete(Promise.all(cluster.nodes.map(asking)));
  expect(answers).toEqual(cluster.nodes.map(() => 'yes: an operator lets all nodes stop'));
});

test('a node that was removed may go', async () => {
  const stage = await startReadyCluster(500);
  const { cluster, leader, followers } = stage;
  const removal = { kind: 'remove', node: followers[0].id, replaces: null, expected: null } as const;
  await cluster.scheduler.complete(leader.runningStore.cluster.changeMembers(removal));
  await cluster.runFor(5_000);
  expect(await ask(stage, followers[0])).toBe('yes: the other nodes do not count on it');
});

test('a node that waits to be founded or added may go', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(cluster.nodes[0]);
  expect(await asking(cluster.nodes[0])).toBe('yes: the other nodes do not count on it');
});
