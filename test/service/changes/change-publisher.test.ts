/** Each change is published once per cluster, and every node has its event. */
import { expect, test } from 'vitest';
import type { DetectedChange } from '../../../src/common/api-types.ts';
import type { ServiceSet } from '../../../src/otlp/services.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { BlockEvent, EventFilter } from '../../../src/service/block-event.ts';
import type { TraceStore } from '../../../src/service/trace-store.ts';
import { deepTest } from '../../support/depth.ts';
import { type ClusterNode, startReadyCluster, type StoreCluster } from '../store-cluster.ts';

const atMs = 1_767_225_600_000;
const failing: DetectedChange = {
  ...{ kind: 'failed', service: 'cards', operation: null, to: null },
  attribute: { key: 'service.version', value: '7.33.0' },
  ...{ sinceMs: [atMs - 120_000, atMs - 60_000], untilMs: null, q: 'service:cards error', qOf: 'service:cards' },
  ...{ time: { from: '1', to: '2' }, spans: 107, of: 2_130, counted: 'all', usual: 0.002, tookMs: 3, usualMs: 3 },
};
const slow: DetectedChange = { ...failing, kind: 'slow', service: 'loans' };

async function publish(
  { changePublisher }: TraceStore,
  changes: readonly DetectedChange[],
): Promise<readonly BlockEvent[]> {
  const events: BlockEvent[] = [];
  for await (const event of changePublisher.publish(changes)) events.push(event);
  return events;
}

/** Runs the periodic publishing step on every node, and returns the services of the published changes. */
async function publishOnAllNodes(cluster: StoreCluster, changes: readonly DetectedChange[]): Promise<string[]> {
  const publishedServices: string[] = [];
  for (const { store } of cluster.nodes) {
    if (store === null) continue;
    for (let isReading = true; isReading; await cluster.runFor(500))
      ({ isReading } = await cluster.scheduler.complete(store.changes.read(null)));
    const events = await cluster.scheduler.complete(publish(store, changes));
    publishedServices.push(
      ...events.map(({ json }) => (JSON.parse(json) as { readonly data: DetectedChange }).data.service),
    );
  }
  return publishedServices;
}

async function readEvents(
  cluster: StoreCluster,
  { runningStore }: ClusterNode,
  filter: Partial<EventFilter> = {},
  allowedServices: ServiceSet = null,
): Promise<readonly BlockEvent[]> {
  const { events } = runningStore.getScopedReadApi({ services: allowedServices });
  return (await cluster.scheduler.complete(events.read(asIndex(0), { services: null, onlyErrors: false, ...filter })))
    .events;
}

test('publishes a change once, across nodes, restarts and leader changes', async () => {
  const { cluster, leader, followers } = await startReadyCluster(1_000);
  expect(await publishOnAllNodes(cluster, [failing])).toEqual(['cards']);
  expect(await publishOnAllNodes(cluster, [{ ...failing, sinceMs: [atMs - 90_000, atMs - 30_000] }])).toEqual([]);

  await cluster.scheduler.complete(leader.stop());
  await cluster.runUntil(() => cluster.leader !== null && cluster.leader.runningStore.ready);
  expect(await publishOnAllNodes(cluster, [failing, slow])).toEqual(['loans']);

  for (const node of followers) await cluster.scheduler.complete(node.stop());
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  expect(await publishOnAllNodes(cluster, [failing, slow])).toEqual([]);

  const events = await readEvents(cluster, leader);
  expect(events.map(({ json }) => JSON.parse(json) as object)).toMatchObject([
    {
      type: 'io.quorate.change.found',
      text: 'cards 7.33.0: error rate rose from 0.2% to 5% (107 of 2,130 calls)',
      data: failing,
    },
    { type: 'io.quorate.change.found', data: slow },
  ]);
  for (const node of followers) expect(await readEvents(cluster, node)).toEqual(events);
  expect(await readEvents(cluster, leader, { onlyErrors: true })).toEqual(events.slice(0, 1));
  expect(await readEvents(cluster, leader, { services: new Set(['loans']) })).toEqual(events.slice(1));
  // A change may depend on services that a restricted client must not see.
  expect(await readEvents(cluster, leader, {}, new Set(['cards']))).toEqual([]);
});

test('publishes a second incident of a service, but not a new description of the first', async () => {
  const { cluster } = await startReadyCluster(1_000);
  const pod = { ...failing, attribute: { key: 'k8s.pod.name', value: 'cards-1' } };
  const customer = { ...failing, attribute: { key: 'customer.id', value: 'globex' } };
  expect(await publishOnAllNodes(cluster, [failing])).toEqual(['cards']);
  expect(await publishOnAllNodes(cluster, [pod])).toEqual([]);
  expect(await publishOnAllNodes(cluster, [customer, failing])).toEqual(['cards']);
  expect(await publishOnAllNodes(cluster, [pod, customer])).toEqual([]);
  const published = await cluster.scheduler.complete(cluster.nodes[0].runningStore.changes.listPublished());
  expect(published).toEqual([failing, customer]);
});

deepTest('publishes nothing from a leader without a quorum, and once from the next leader', async () => {
  const { cluster, leader, followers } = await startReadyCluster(1_000);
  await publishOnAllNodes(cluster, []);
  for (const node of followers) node.pauseFor(20_000);
  const eventCount = publish(leader.runningStore, [failing]).then(
    (events) => events.length,
    () => 0,
  );
  await cluster.runFor(30_000);
  expect(await cluster.scheduler.complete(eventCount)).toBe(0);
  await cluster.waitUntilCaughtUp();
  expect(await publishOnAllNodes(cluster, [failing])).toEqual(['cards']);
  expect(await publishOnAllNodes(cluster, [failing])).toEqual([]);
});

deepTest('leaves exactly one event if the leader crashes while publishing', async () => {
  const { cluster, leader } = await startReadyCluster(1_000);
  await publishOnAllNodes(cluster, []);
  const getLastIndex = (): number => leader.store?.cluster.replicaStatus?.last ?? 0;
  const lastIndexBefore = getLastIndex();
  void publish(leader.runningStore, [failing]);
  await cluster.runUntil(() => getLastIndex() > lastIndexBefore);
  leader.crash();
  await cluster.runUntil(() => cluster.leader !== null && cluster.leader.runningStore.ready);
  await cluster.start(leader);
  await cluster.waitUntilCaughtUp();
  await publishOnAllNodes(cluster, [failing]);
  expect(await readEvents(cluster, leader)).toHaveLength(1);
});

deepTest('does not republish a change on a node whose clock is a day ahead', async () => {
  const { cluster, followers } = await startReadyCluster(1_000);
  expect(await publishOnAllNodes(cluster, [failing])).toEqual(['cards']);
  const [node] = followers;
  await cluster.scheduler.complete(node.stop());
  node.skew.offsetMs = 86_400_000;
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
  expect(await publishOnAllNodes(cluster, [failing])).toEqual([]);
  expect(await cluster.scheduler.complete(node.runningStore.changes.listPublished())).toEqual([failing]);
});

test.each(['appended', 'applied'])('stops publishing changes that predate a deletion once it is %s', async (stage) => {
  const { cluster, leader } = await startReadyCluster(1_000);
  await publishOnAllNodes(cluster, []);
  const store = leader.runningStore;
  const publisher = store.changePublisher.publish([failing, slow]);
  expect(await cluster.scheduler.complete(publisher.next())).toMatchObject({ done: false });
  const getLastIndex = (): number => store.cluster.replicaStatus?.last ?? 0;
  const lastIndexBefore = getLastIndex();
  const deletion = store.deletions.deleteTraces({ traceIds: Buffer.alloc(16, 1), spans: 0, ticket: null, by: null });
  if (stage === 'applied') await cluster.scheduler.complete(deletion);
  else await cluster.runUntil(() => getLastIndex() > lastIndexBefore);
  await cluster.scheduler.complete(Promise.all([publisher.next(), deletion]));
  expect(await readEvents(cluster, leader)).toEqual([]);
});
