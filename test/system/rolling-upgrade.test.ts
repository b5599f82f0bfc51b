/**
 * From released versions to this one and back, node by node and with writers on all of them (rule B4): nothing acked is
 * missing, whichever versions are mixed. What an old binary says of a newer format level: test/replication/membership/format-upgrade.test.ts.
 */
import { expect, onTestFinished, test } from 'vitest';
import { thisVersion } from '../../cluster/local-process.ts';
import { formatRange } from '../../src/raft/format-level.ts';
import { TestCluster } from '../support/cluster.ts';
import { eventually } from '../support/quorate-client.ts';
import { type Release, unpackRelease } from '../support/release.ts';
import { Traffic } from '../support/traffic.ts';

test.each<Release>(['0.2.0', 'a611b5d', '0.3.1', '0.4.0', '0.5.0', '0.6.0', '0.7.0'])(
  'a rolling upgrade from %s under load, rolled back before the last node, and done again; then a member is added',
  { timeout: 600_000 },
  async (release) => {
    const { program: old, remove } = unpackRelease(release);
    onTestFinished(remove);
    const cluster = await TestCluster.start({ program: old });
    onTestFinished(() => cluster.stop());
    const traffic = new Traffic(cluster, 21);
    traffic.start();
    await traffic.moreAcks(100);

    /** Stops a node as operators do, and starts another version on what it left. */
    const restartAs = async (id: string, program: string): Promise<void> => {
      const node = cluster.node(id);
      expect(await node.stop()).toBe('exit code 0');
      const others = cluster.others(id).map(({ id: other }) => other);
      await traffic.moreAcks(20, others);
      node.program = program;
      await node.start();
      await traffic.moreAcks(20, [id]);
    };
    /** The leader last: the others are asked for votes by it, and have to follow it, as long as possible. */
    const leaderLast = async (): Promise<readonly string[]> => {
      const leader = await cluster.leader();
      return [...cluster.others(leader.id).map(({ id }) => id), leader.id];
    };

    const [first = '', second = '', last = ''] = await leaderLast();
    for (const id of [first, second]) await restartAs(id, thisVersion);
    // Once with an old leader, and once with a new one.
    await eventually('a leader that runs this version', async () => {
      const leader = await cluster.leader();
      if (leader.id !== last) return true;
      await restartAs(last, old);
      return false;
    });
    await traffic.moreAcks(100);
    const toAp = (id: string): Promise<{ status: number }> =>
      cluster.client(id).admin('POST', '/api/v1/cluster/mode', { mode: 'ap' });
    if (release === '0.2.0') expect((await toAp(second)).status).toBe(409);
    for (const id of [second, first]) await restartAs(id, old);
    await traffic.moreAcks(100);
    for (const id of await leaderLast()) await restartAs(id, thisVersion);
    await eventually(`format level ${formatRange.newest} on every node`, async () => {
      const states = await Promise.all(cluster.clients.map((client) => client.cluster()));
      return states.every(
        (state) => (state as { formatLevel?: number } | undefined)?.formatLevel === formatRange.newest,
      );
    });

    const n4 = await cluster.newcomer('n4');
    await eventually('n4 is added', async () => {
      const { status } = await cluster.client(first).admin('POST', '/api/v1/cluster/members', { id: 'n4' });
      return status === 200;
    });
    await cluster.node('n4').waitUntilReady();
    traffic.through(n4);
    await traffic.moreAcks(50, ['n4']);
    const counts = await traffic.finish();
    expect(counts.acked).toBeGreaterThan(400);
    expect(counts.linearizableReads).toBeGreaterThan(100);
    expect((await toAp(second)).status).toBe(200);
  },
);
