/**
 * Membership changes and disk loss under load. No other node restarts, and the history is linearizable. Covers rules B2
 * and G4 in docs/protocol.md, and invariant M5 in test/sim/invariants.ts.
 */
import { rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { changeMembers, membersPath } from '../support/membership.ts';
import { eventually } from '../support/quorate-client.ts';
import { TrafficGenerator } from '../support/traffic.ts';

test(
  'no acknowledged span is lost when members are added and replaced, a disk is wiped, and the leader is removed',
  { timeout: 600_000 },
  async () => {
    const cluster = await startTestCluster();
    const traffic = new TrafficGenerator(cluster, 11);
    traffic.start();
    await traffic.waitForAcks(200);

    const n4 = await cluster.startJoiningNode('n4');
    await changeMembers(cluster.client('n2'), 'POST', membersPath, { id: 'n4' });
    await cluster.node('n4').waitUntilReady();
    traffic.addNode(n4);
    await traffic.waitForAcks(50, ['n4']);

    const wiped = cluster.clientsExcept((await cluster.leader()).id, 'n4')[0]?.id ?? '';
    await cluster.node(wiped).kill('SIGKILL');
    rmSync(cluster.node(wiped).data, { recursive: true });
    await cluster.node(wiped).start();
    await traffic.waitForAcks(50, [wiped]);

    const n5 = await cluster.startJoiningNode('n5');
    const leaving =
      cluster.clientsExcept((await cluster.leader(cluster.clientsExcept('n5'))).id, 'n4', 'n5')[0]?.id ?? '';
    await changeMembers(n4, 'POST', membersPath, { id: 'n5', replaces: leaving });
    await cluster.node('n5').waitUntilReady();
    await eventually(`${leaving} to leave the cluster`, async () => !(await cluster.node(leaving).isReady()));
    expect(await cluster.retireNode(leaving)).toBe('exit code 0');
    traffic.addNode(n5);
    await traffic.waitForAcks(50, ['n5']);

    const oldLeader = await cluster.leader();
    await changeMembers(cluster.clientsExcept(oldLeader.id)[0] ?? n5, 'DELETE', `${membersPath}/${oldLeader.id}`);
    await eventually(`${oldLeader.id} to leave the cluster`, async () => !(await cluster.node(oldLeader.id).isReady()));
    expect(await cluster.retireNode(oldLeader.id)).toBe('exit code 0');
    const newLeader = await cluster.leader();
    expect(newLeader.term).toBeGreaterThan(oldLeader.term);
    expect(cluster.ids.length).toBe(3);

    // Three members remain, so the cluster tolerates the failure of one.
    const victim = cluster.clientsExcept(newLeader.id)[0]?.id ?? '';
    await cluster.node(victim).kill('SIGKILL');
    await traffic.waitForAcks(
      50,
      cluster.clientsExcept(victim).map(({ id }) => id),
    );
    // On restart, an existing member reads the membership from its log.
    await cluster.node(victim).start();
    await traffic.waitForAcks(50, [victim]);
    const counts = await traffic.finish();
    expect(counts.acked).toBeGreaterThan(500);
  },
);
