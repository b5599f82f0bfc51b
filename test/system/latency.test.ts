/** Real processes that communicate through proxies with the latency of a multi-region cluster. */
import { expect, onTestFinished, test } from 'vitest';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { LinkProxies } from '../support/link-proxies.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

test('with round trips of 100 ms and jitter, all nodes serve linearizable traffic without an election', async () => {
  const links = new LinkProxies({ roundTripMs: 100 });
  onTestFinished(() => links.close());
  // Each node also advertises the address of a proxy, so no connection bypasses them.
  const cluster = await startTestCluster({ mapPeerAddress: (from, to, address) => links.open(from, to, address) });
  const initialLeader = await cluster.leader();
  const initialBytes = links.forwardedBytes;
  const traffic = new TrafficGenerator(cluster, 100);
  traffic.start();
  // Two writers per node need at least 100 round trips for this, which spans dozens of election timeouts.
  await Promise.all(cluster.ids.map((id) => traffic.waitForAcks(200, [id])));
  const { linearizableReads } = await traffic.finish();
  expect(await cluster.leader()).toEqual(initialLeader);
  expect(traffic.readErrors).toEqual([]);
  expect(linearizableReads).toBeGreaterThan(0);
  expect(links.forwardedBytes).toBeGreaterThan(initialBytes);
});
