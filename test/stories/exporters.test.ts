/** OpenTelemetry's own exporters over HTTP and gRPC: each node has what they report as exported, once, whoever leads. */
import { expect, test } from 'vitest';
import { clusterForTest } from '../support/for-test.ts';
import type { QuorateClient } from '../support/quorate-client.ts';
import { SdkSender, senderKinds } from '../support/sdk-sender.ts';

test('stock exporters over HTTP and gRPC do not notice that the leader is killed', async () => {
  const cluster = await clusterForTest({ extendDeadlines: true });
  const leader = await cluster.leader();
  const [survivor] = cluster.others(leader.id).map(({ id }) => cluster.node(id));
  if (survivor === undefined) throw new Error('three nodes have two followers');
  const senders = senderKinds.map((kind) => new SdkSender({ kind, http: survivor.http, grpc: survivor.grpc }));
  const exportBatches = async (): Promise<void> => {
    for (let n = 0; n < 5; n += 1) await Promise.all(senders.map(async (sender) => sender.exportBatch()));
  };
  await exportBatches();
  const meanwhile = exportBatches();
  await cluster.node(leader.id).kill('SIGKILL');
  await meanwhile;
  await Promise.all(senders.map(async (sender) => sender.stop()));
  await cluster.startAll();

  const exported = senders.flatMap(({ acked }) => [...acked]);
  expect(exported.length).toBeGreaterThan(0);
  const lookUpAll = async (client: QuorateClient): Promise<void> => {
    for (const [traceId, spanIds] of exported)
      expect((await client.spanIds(traceId)).toSorted()).toEqual([...spanIds].toSorted());
  };
  await Promise.all(cluster.clients.map(lookUpAll));
  expect(senders.map(({ kind, failures }) => [kind, failures])).toEqual(senderKinds.map((kind) => [kind, 0]));
});
