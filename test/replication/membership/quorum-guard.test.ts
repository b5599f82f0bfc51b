/** No operator command leaves the cluster without a working quorum (rule G6 in docs/protocol.md). */
import { describe, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import type { MemberChange } from '../../../src/replication/transport/transport.ts';
import type { ClusterNode } from '../../service/store-cluster.ts';
import { TcpCluster, type TcpClusterFixture } from '../../service/tcp-cluster.ts';
import { Wire } from '../../sim/platform/pipe.ts';

/** Resolves with `ok`, or with the refusal. */
type Command = (fixture: TcpClusterFixture, through: ClusterNode) => Promise<string>;

function settle({ cluster }: TcpClusterFixture, request: Promise<unknown>): Promise<string> {
  const describeError = (error: unknown): string =>
    error instanceof QuorateError ? `${error.code}: ${error.message}` : String(error);
  return cluster.scheduler.complete(request.then(() => 'ok', describeError));
}

const changeMembers = (
  fixture: TcpClusterFixture,
  through: ClusterNode,
  change: Partial<MemberChange> & Pick<MemberChange, 'kind' | 'node'>,
): Promise<string> =>
  settle(fixture, through.runningStore.cluster.changeMembers({ replaces: null, expected: null, ...change }));

async function requestStop({ cluster }: TcpClusterFixture, node: ClusterNode): Promise<string> {
  const { okToStop, reason } = await cluster.scheduler.complete(node.runningStore.cluster.requestStop());
  return okToStop ? 'ok' : `conflict: ${reason}`;
}

/** Faults of the second follower. Those that have no delay are not visible in any connection or report yet. */
const faults: readonly [name: string, inflict: (fixture: TcpClusterFixture, node: ClusterNode) => unknown][] = [
  ['has stopped', ({ cluster }, node) => cluster.scheduler.complete(node.stop()).then(() => cluster.runFor(100))],
  ['was just cut off', ({ cluster }, node) => cluster.isolate(node)],
  ['was just paused', (_, node) => node.pauseFor(60_000)],
  ['has a frozen disk', (_, node) => node.disk.stall(Infinity)],
  [
    'has a full disk',
    ({ cluster }, node) => {
      node.disk.space.fillTo(1_000_000);
      return cluster.runFor(2_000);
    },
  ],
  ['holds a stop permit', requestStop],
];

const commands: readonly [name: string, run: Command][] = [
  [
    'removing a follower',
    (fixture, through) => changeMembers(fixture, through, { kind: 'remove', node: fixture.followers[0].id }),
  ],
  [
    'removing a follower by force',
    (fixture, through) =>
      changeMembers(fixture, through, { kind: 'remove', node: fixture.followers[0].id, force: true }),
  ],
  [
    'removing the leader',
    (fixture, through) => changeMembers(fixture, through, { kind: 'remove', node: fixture.leader.id }),
  ],
  ['stopping a node', requestStop],
];

describe.each(faults)('if one of three nodes %s', (_fault, inflict) => {
  test.each(commands)('%s is refused through either node, and writes continue', async (_, run) => {
    const fixture = await TcpCluster.start();
    const { cluster, leader, followers } = fixture;
    const [healthy, faulty] = followers;
    await inflict(fixture, faulty);
    for (const through of [healthy, leader])
      expect(await run(fixture, through)).toMatch(new RegExp(`^conflict: .*${faulty.id}`));
    expect(await cluster.scheduler.complete(cluster.export(healthy, 100))).toBe(true);
    expect(cluster.leader).toBe(leader);
  });

  test.each(['remove', 'replace'])('an operator can %s that node', async (command) => {
    const fixture = await TcpCluster.start();
    const { cluster, leader, followers } = fixture;
    const [healthy, faulty] = followers;
    const newcomer = cluster.createJoiningNode('n4');
    await inflict(fixture, faulty);
    await cluster.start(newcomer);
    const change =
      command === 'remove'
        ? ({ kind: 'remove', node: faulty.id } as const)
        : ({ kind: 'add', node: newcomer.id, replaces: faulty.id } as const);
    expect(await changeMembers(fixture, healthy, change)).toBe('ok');
    const { cluster: admin } = leader.runningStore;
    await cluster.runUntil(() => admin.status.members.every(({ id, voter }) => id !== faulty.id || !voter));
    expect(await cluster.scheduler.complete(cluster.export(healthy, 100))).toBe(true);
  });
});

test('a refusal has the last error of the node that is down, and the next step', async () => {
  const fixture = await TcpCluster.start();
  const { cluster, leader, followers } = fixture;
  const [healthy, dead] = followers;
  await cluster.scheduler.complete(dead.stop());
  await cluster.runFor(1_000);
  const refusal = await changeMembers(fixture, leader, { kind: 'remove', node: healthy.id });
  expect(refusal).toContain(`${leader.id} cannot reach ${dead.id} (nobody listens on ${dead.id}:4319)`);
  expect(refusal).toContain(`quorate cluster remove ${dead.id}`);
});

describe('if the followers cannot reach each other', () => {
  test.each<[string, Command, RegExp]>([
    [
      'removing the leader',
      (fixture, through) => changeMembers(fixture, through, { kind: 'remove', node: through.id }),
      /^conflict: .*cannot reach/,
    ],
    ['stopping the leader', requestStop, /^conflict: .*cannot reach/],
    ['stopping a follower', (fixture) => requestStop(fixture, fixture.followers[0]), /^ok$/],
    [
      'a transfer',
      (fixture, through) => settle(fixture, through.runningStore.cluster.transferLeadership(null)),
      /^ok$/,
    ],
  ])('%s is allowed only if a node can still lead', async (_, run, expected) => {
    const fixture = await TcpCluster.start();
    fixture.cluster.cut(...fixture.followers);
    await fixture.cluster.runFor(2 * limits.controlSilenceMs);
    expect(await run(fixture, fixture.leader)).toMatch(expected);
  });
});

test('leadership is not transferred to a node that reaches only the leader, or that is about to stop', async () => {
  const fixture = await TcpCluster.start();
  const { cluster, leader, followers } = fixture;
  const [remote, stopping] = followers;
  const newcomer = cluster.createJoiningNode('n4');
  await cluster.start(newcomer);
  expect(await changeMembers(fixture, leader, { kind: 'add', node: newcomer.id })).toBe('ok');
  await cluster.runUntil(() => newcomer.runningStore.ready);
  await cluster.runFor(2_000);
  expect(await requestStop(fixture, stopping)).toBe('ok');
  for (const other of [stopping, newcomer]) cluster.cut(remote, other);
  await cluster.runFor(2 * limits.controlSilenceMs);
  const transfer = (target: ClusterNode | null): Promise<string> =>
    settle(fixture, leader.runningStore.cluster.transferLeadership(target?.id ?? null));
  expect(await transfer(remote)).toMatch(new RegExp(`^conflict: .*${remote.id} cannot reach n4`));
  expect(await transfer(stopping)).toMatch(new RegExp(`^conflict: .*${stopping.id} is stopping`));
  expect(await transfer(null)).toBe('ok');
  expect(cluster.leader).toBe(newcomer);
});

test('a refusal does not suggest removing a node that is connected', async () => {
  const fixture = await TcpCluster.start();
  const [healthy, stopping] = fixture.followers;
  await requestStop(fixture, stopping);
  const refusal = await changeMembers(fixture, fixture.leader, { kind: 'remove', node: healthy.id });
  expect(refusal).toMatch(new RegExp(`${stopping.id} is stopping or starting. Retry when`));
});

test('leadership is not transferred to a stalled node', async () => {
  const fixture = await TcpCluster.start();
  const { cluster, leader, followers } = fixture;
  const [frozen] = followers;
  frozen.disk.stall(Infinity);
  void cluster.export(leader, 100);
  await cluster.runFor(limits.stallMs + 2_000);
  expect(await settle(fixture, leader.runningStore.cluster.transferLeadership(frozen.id))).toMatch(
    /^conflict: .* is stalled .*check its disk/,
  );
});

test.each([
  { isReplacement: false, expected: /^conflict: .*must be ready first/ },
  { isReplacement: true, expected: /^ok$/ },
])('a learner may stop only if that is safe after its promotion: %o', async ({ isReplacement, expected }) => {
  const fixture = await TcpCluster.start();
  const { cluster, leader, followers } = fixture;
  const [dead] = followers;
  for (let n = 0; n < 10; n += 1) await cluster.scheduler.complete(cluster.export(leader, 100_000));
  await cluster.scheduler.complete(dead.stop());
  const learner = cluster.createJoiningNode('n4');
  cluster.throttle(learner, 'downlink', new Wire(250));
  await cluster.start(learner);
  const addition = { kind: 'add', node: learner.id, replaces: isReplacement ? dead.id : null } as const;
  expect(await changeMembers(fixture, leader, addition)).toBe('ok');
  await cluster.runFor(1_000);
  expect(await requestStop(fixture, learner)).toMatch(expected);
  const notReadyReasons = new Set<string | null>();
  await cluster.runUntil(() => notReadyReasons.add(learner.runningStore.cluster.status.waiting).has(null));
  expect([...notReadyReasons].join()).not.toContain('not a member');
});

test('the leader waits a moment for a new node to connect', async () => {
  const fixture = await TcpCluster.start();
  const newcomer = fixture.cluster.createJoiningNode('n4');
  fixture.cluster.scheduler.after(200, () => void newcomer.start());
  expect(await changeMembers(fixture, fixture.followers[0], { kind: 'add', node: newcomer.id })).toBe('ok');
});
