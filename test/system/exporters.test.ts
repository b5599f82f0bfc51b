/**
 * Runs OpenTelemetry's official exporters against a cluster that loses its leader and, temporarily, its quorum. Every
 * span reported as exported is on every node exactly once, although retries send some spans twice.
 */
import { expect, test } from 'vitest';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { fetchMetric } from '../support/metrics.ts';
import { eventually } from '../support/quorate-client.ts';
import { SdkSender, senderKinds } from '../support/sdk-sender.ts';

useProductionDeadlines();

test('exporters retry through the loss of the leader and of the quorum, without losing or duplicating spans', async () => {
  const cluster = await startTestCluster();
  const leader = await cluster.leader();
  const [survivor, other] = cluster.clientsExcept(leader.id).map(({ id }) => cluster.node(id));
  if (survivor === undefined || other === undefined) throw new Error('expected two followers');
  // Export through both followers, to cover every path from a node to the leader.
  const senders = senderKinds.map((kind) => new SdkSender({ kind, http: survivor.http, grpc: survivor.grpc }));
  const otherSenders = senderKinds.map((kind) => new SdkSender({ kind, http: other.http, grpc: other.grpc }));
  const allSenders = [...senders, ...otherSenders];
  const countBatches = (): number => Math.min(...allSenders.map((sender) => sender.batchCount));
  const waitForBatches = async (count: number): Promise<void> => {
    const target = countBatches() + count;
    await eventually(`${count} more batches of each`, async () => countBatches() >= target);
  };
  for (const sender of allSenders) sender.start();
  await waitForBatches(20);

  // A new leader is elected within the write deadline, so no exporter sees an error.
  await cluster.node(leader.id).kill('SIGKILL');
  await waitForBatches(20);
  expect(allSenders.map(({ failedBatchCount }) => failedBatchCount)).toEqual(allSenders.map(() => 0));

  // Without a quorum, the survivor returns 503, and the HTTP exporters retry until the quorum is restored.
  const countRejections = async (encoding: string, protocol: string): Promise<number> =>
    fetchMetric(
      survivor.http,
      `quorate_otlp_requests_total{protocol="${protocol}",encoding="${encoding}",code="unavailable"}`,
    );
  const before = await Promise.all([countRejections('json', 'http'), countRejections('protobuf', 'http')]);
  await other.kill('SIGSTOP');
  await eventually(
    'a 503 to each HTTP exporter',
    async () =>
      (await countRejections('json', 'http')) > (before[0] ?? 0) &&
      (await countRejections('protobuf', 'http')) > (before[1] ?? 0),
  );
  await other.kill('SIGCONT');
  await cluster.startAll();
  await waitForBatches(20);
  await Promise.all(allSenders.map(async (sender) => sender.stop()));

  // The JavaScript gRPC exporter reports UNAVAILABLE as a failure without retrying. The other exporters must never
  // fail.
  for (const { kind, failedBatchCount } of allSenders)
    if (kind !== 'grpc') expect([kind, failedBatchCount]).toEqual([kind, 0]);
  let spans = 0;
  for (const { ackedSpanIds } of allSenders) {
    for (const [traceId, spanIds] of ackedSpanIds) {
      spans += spanIds.size;
      for (const client of cluster.clients) {
        expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual([...spanIds].toSorted());
      }
    }
  }
  expect(spans).toBeGreaterThan(6 * 60 * 10 - 100);
  console.log(
    `${spans} spans reported as exported by ${allSenders.length} exporters, each found once on each of 3 nodes`,
  );
});
