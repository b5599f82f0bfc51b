/**
 * Cuts each direction of each link separately, under load. Connections stay open and traffic stalls silently. The
 * reverse direction still works, so the two endpoints have different views of each other.
 *
 * Whichever node leads, all other nodes and at least one endpoint keep acknowledging: a majority is still connected in
 * both directions, and the node that is cut off from the leader must not disrupt it. After healing, all nodes serve
 * again. The history is linearizable, and all nodes end with the same data. The title cites a known bug of another Raft
 * implementation, listed in test/raft/known-bugs.ts.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { LinkProxies, type CutKind } from '../support/link-proxies.ts';
import { eventually } from '../support/quorate-client.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

const quorate = join(import.meta.dirname, '../../bin/quorate');
/** Long enough for the endpoints to close their silent connections. */
const cutMs = limits.controlSilenceMs + 2 * limits.pingMs;

/** An unused address. The nodes advertise it, so that peers can reach them only through the proxies. */
const unusedAddress = '127.0.0.1:1';

const allKinds: readonly CutKind[] = ['bytes', 'calls'];

test.each([
  { nodes: 3, getCutKinds: () => allKinds },
  // With twenty links, alternate between the two kinds instead of testing both.
  { nodes: 5, getCutKinds: (link: number) => [allKinds[link % 2] ?? 'bytes'] },
])(
  '$nodes nodes keep serving and lose nothing when each directed link is cut and healed (bug l5)',
  { timeout: 600_000 },
  async ({ nodes, getCutKinds }) => {
    const links = new LinkProxies();
    onTestFinished(() => links.close());
    const mapPeerAddress = async (from: string, to: string, address: string): Promise<string> =>
      from === to ? unusedAddress : links.open(from, to, address);
    const cluster = await startTestCluster({ nodes, mapPeerAddress });
    const directedLinks = cluster.ids.flatMap((from) =>
      cluster.clientsExcept(from).map(({ id: to }) => ({ from, to })),
    );
    expect(directedLinks).toHaveLength(nodes * (nodes - 1));
    const traffic = new TrafficGenerator(cluster, nodes);
    traffic.start();
    for (const [index, { from, to }] of directedLinks.entries()) {
      for (const kind of getCutKinds(index)) {
        const { id: leader } = await cluster.leader();
        links.cut(from, to, kind);
        await delay(cutMs);
        const isolated = from === leader ? to : to === leader ? from : null;
        // The isolated node must report that it is not ready, so that load balancers avoid it, unless the leader has
        // changed.
        if (isolated !== null) {
          const [third] = cluster.clientsExcept(from, to);
          await eventually(`${isolated} to lose contact with the leader ${leader}`, async () => {
            if (!(await cluster.client(isolated).isReady())) return true;
            const view = await third?.fetchClusterView();
            return view?.leader !== undefined && view.leader !== leader;
          });
        }
        const before = new Map(cluster.ids.map((id) => [id, traffic.countAcks([id])]));
        const countNewAcks = (id: string): number => traffic.countAcks([id]) - (before.get(id) ?? 0);
        await eventually(
          `acks while ${from} -> ${to} is cut (${kind}; ${leader} leads)`,
          async () => {
            const endpointAcks = Math.max(countNewAcks(from), countNewAcks(to));
            return endpointAcks >= 5 && cluster.clientsExcept(from, to).every(({ id }) => countNewAcks(id) >= 5);
          },
          { timeoutMs: 20_000 },
        );
        links.heal();
        await Promise.all(cluster.ids.map(async (id) => traffic.waitForAcks(3, [id])));
      }
    }
    const counts = await traffic.finish();
    expect(counts.acked).toBeGreaterThan(directedLinks.length * 10);
    const { stdout } = await promisify(execFile)(quorate, ['verify', '--url', cluster.nodes[0]?.http ?? '']);
    expect(stdout).toMatch(new RegExp(`^Checked ${nodes} nodes at entry \\d+: no differences\\.`));
  },
);
