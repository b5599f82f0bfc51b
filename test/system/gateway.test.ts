/** Gateways and members are killed at random. Clients behind a load balancer lose no acknowledged span. */
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import type { LocalProcess } from '../../src/cli/dev/local-process.ts';
import type { NodeEnvironment, TestCluster } from '../support/cluster.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { GatewayFleet } from '../support/gateways.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SdkSender, senderKinds } from '../support/sdk-sender.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

/** Set `KILL_SECONDS=300` for a longer run. */
const killSeconds = Number(process.env['KILL_SECONDS'] ?? 30);
const random = new SeededRandom(24);

async function startClusterAndGateways(
  settings: NodeEnvironment = {},
): Promise<{ readonly cluster: TestCluster; readonly gateways: GatewayFleet }> {
  const cluster = await startTestCluster({ settings });
  // List all members, because a gateway may start while n1 is down.
  const gateways = await GatewayFleet.start(3, ['--members', cluster.nodes.map(({ http }) => http).join()]);
  onTestFinished(async () => gateways.stop());
  return { cluster, gateways };
}

/**
 * Repeatedly kills and restarts one process of each group, so that a majority stays up. Returns the number of kills.
 */
async function killAtRandom(groups: readonly (readonly LocalProcess[])[], seconds: number): Promise<number> {
  const deadlineMs = performance.now() + seconds * 1_000;
  const kills = groups.map(async (group) => {
    let count = 0;
    while (performance.now() < deadlineMs) {
      await delay(random.between(200, 3_000));
      const victim = random.pick(group);
      await victim.kill(random.between(0, 3) === 0 ? 'SIGTERM' : 'SIGKILL');
      await victim.exited;
      await delay(random.between(0, 2_000));
      await victim.start();
      count += 1;
    }
    return count;
  });
  return (await Promise.all(kills)).reduce((sum, count) => sum + count, 0);
}

test(
  'every span that stock exporters send through a load balancer is stored exactly once',
  { timeout: (killSeconds + 300) * 1_000 },
  async () => {
    const { cluster, gateways } = await startClusterAndGateways();
    const address = {
      http: `http://${await gateways.startLoadBalancer('http')}`,
      grpc: await gateways.startLoadBalancer('grpc'),
    };
    const senders = [...senderKinds, ...senderKinds].map((kind) => new SdkSender({ kind, ...address }));
    for (const sender of senders) sender.start();
    const kills = await killAtRandom([cluster.nodes, gateways.gateways], killSeconds);
    await Promise.all(senders.map(async (sender) => sender.stop()));

    let [spans, lost, duplicated] = [0, 0, 0];
    const pending = senders.flatMap(({ ackedSpanIds }) => [...ackedSpanIds]);
    const readAll = async (reader: QuorateClient): Promise<void> => {
      for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
        const [traceId, spanIds] = next;
        const returned = await reader.fetchSpanIds(traceId);
        spans += spanIds.size;
        lost += spanIds.difference(new Set(returned)).size;
        duplicated += returned.length - new Set(returned).size;
      }
    };
    await Promise.all([...gateways.clients, ...gateways.clients].map(readAll));
    const failures = senderKinds.map((kind) => {
      const sendersOfKind = senders.filter((sender) => sender.kind === kind);
      const sum = (read: (sender: SdkSender) => number): number =>
        sendersOfKind.reduce((total, member) => total + read(member), 0);
      return `${kind} ${sum(({ failedBatchCount: count }) => count)} of ${sum(({ batchCount }) => batchCount)}`;
    });
    console.log(
      `${killSeconds} s, ${kills} kills, ${spans} spans reported as exported: ${lost} lost, ${duplicated} duplicated. ` +
        `Batches that exporters dropped: ${failures.join(', ')}`,
    );
    expect({ lost, duplicated }).toEqual({ lost: 0, duplicated: 0 });
    expect(spans).toBeGreaterThan(killSeconds * 100);
  },
);

test('in AP mode, a client reads its own writes through any gateway', async () => {
  const { cluster, gateways } = await startClusterAndGateways({ QUORATE_MODE: 'ap' });
  const [writer, reader] = gateways.clients as [QuorateClient, QuorateClient];
  // After a late health probe, a gateway skips that member and names it. Such a lookup does not count as complete.
  let completeLookups = 0;
  for (let attempt = 0; attempt < 3_000 && completeLookups < 300; attempt += 1) {
    const { body, traceId, spanIds } = createSmallExport(random, { spans: 2 });
    expect(await writer.export(body)).toMatchObject({ outcome: 'ok', mode: 'ap' });
    const response = await fetch(`${gateways.gateways[1]?.http}/api/v1/traces/${traceId}?consistency=stale`);
    const text = await response.text();
    if (response.headers.has('quorate-unsettled')) continue;
    expect(Array.from(text.matchAll(/"spanId":"(\w+)"/g), ([, id = '']) => id).toSorted()).toEqual(spanIds.toSorted());
    completeLookups += 1;
  }
  expect(completeLookups).toBe(300);
  // Replicated spans remain readable while a member is down.
  const { body, traceId } = createSmallExport(random, { spans: 1 });
  await writer.export(body);
  await eventually('replication to all members', async () =>
    (await Promise.all(cluster.clients.map((client) => client.fetchSpanIds(traceId, 'stale')))).every(
      ({ length }) => length === 1,
    ),
  );
  await cluster.nodes[0]?.kill('SIGKILL');
  for (let remaining = 50; remaining > 0; remaining -= 1)
    expect(await reader.fetchSpanIds(traceId, 'stale')).toHaveLength(1);
});

test('the history observed through gateways is linearizable', { timeout: (killSeconds + 300) * 1_000 }, async () => {
  const { cluster, gateways } = await startClusterAndGateways();
  const traffic = new TrafficGenerator(gateways, 24);
  traffic.start();
  await traffic.waitForAcks(50);
  await killAtRandom([cluster.nodes, gateways.gateways], killSeconds);
  await eventually('all gateways', async () =>
    (await Promise.all(gateways.clients.map((client) => client.isReady()))).every(Boolean),
  );
  await traffic.waitForAcks(50);
  const counts = await traffic.finish();
  console.log(counts);
  expect(counts.acked).toBeGreaterThan(killSeconds * 10);
  expect(counts.linearizableReads).toBeGreaterThan(killSeconds * 10);
});
