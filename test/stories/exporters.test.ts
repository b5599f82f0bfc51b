/**
 * OpenTelemetry's official HTTP and gRPC exporters: every node has each exported span exactly once, across a leader
 * change.
 */
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import type { QuorateClient } from '../support/quorate-client.ts';
import { SdkSender, senderKinds } from '../support/sdk-sender.ts';

test('stock HTTP and gRPC exporters see no errors when the leader is killed', async () => {
  const cluster = await startTestCluster();
  const leader = await cluster.leader();
  const [survivor] = cluster.clientsExcept(leader.id).map(({ id }) => cluster.node(id));
  if (survivor === undefined) throw new Error('expected two followers');
  const senders = senderKinds.map((kind) => new SdkSender({ kind, http: survivor.http, grpc: survivor.grpc }));
  const exportBatches = async (): Promise<void> => {
    for (let n = 0; n < 5; n += 1) await Promise.all(senders.map(async (sender) => sender.exportBatch()));
  };
  await exportBatches();
  const inFlight = exportBatches();
  await cluster.node(leader.id).kill('SIGKILL');
  await inFlight;
  await Promise.all(senders.map(async (sender) => sender.stop()));
  await cluster.startAll();

  const exported = senders.flatMap(({ ackedSpanIds }) => [...ackedSpanIds]);
  expect(exported.length).toBeGreaterThan(0);
  const expectAllStored = async (client: QuorateClient): Promise<void> => {
    for (const [traceId, spanIds] of exported)
      expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual([...spanIds].toSorted());
  };
  await Promise.all(cluster.clients.map(expectAllStored));
  expect(senders.map(({ kind, failedBatchCount }) => [kind, failedBatchCount])).toEqual(
    senderKinds.map((kind) => [kind, 0]),
  );
});
