/** Each change is told once in a cluster, and every node has the event. */
import { expect, test } from 'vitest';
import type { DetectedChange } from '../../../src/common/api-types.ts';
import type { Services } from '../../../src/otlp/services.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { BlockEvent, EventFilter } from '../../../src/service/block-event.ts';
import type { TraceStore } from '../../../src/service/trace-store.ts';
import { deepTest } from '../../support/depth.ts';
import { type ClusterNode, readyStage, StoreCluster } from '../store-cluster.ts';

const atMs = 1_767_225_600_000;
const failing: DetectedChange = {
  ...{ kind: 'failed', service: 'cards', operation: null, to: null },
  attribute: { key: 'service.version', value: '7.33.0' },
  ...{ sinceMs: [atMs - 120_000, atMs - 60_000], untilMs: null, q: 'service:cards error', qOf: 'service:cards' },
  ...{ time: { from: '1', to: '2' }, spans: 107, of: 2_130, counted: 'all', usual: 0.002, tookMs: 3, usualMs: 3 },
};
const slow: DetectedChange = { ...failing, kind: 'slow', service: 'loans' };

async function tell({ changePublisher }: TraceStore, found: readonly DetectedChange[]): Promise<readonly BlockEvent[]> {
  const events: BlockEvent[] = [];
  for await (const event of changePublisher.publish(found)) events.push(event);
  return events;
}

/** As once a minute on every node. */
async function look(cluster: StoreCluster, found: readonly DetectedChange[]): Promise<string[]> {
  const told: string[] = [];
  for (const { store } of cluster.nodes) {
    if (store === null) continue;
    for (let isReading = true; isReading; await cluster.runFor(500))
      ({ isReading } = await cluster.scheduler.complete(store.changes.read(null)));
    const events = await cluster.scheduler.complete(tell(store, found));
    told.push(...events.map(({ json }) => (JSON.parse(json) as { readonly data: DetectedChange }).data.service));
  }
  return told;
}

async function eventsOf(
  cluster: StoreCluster,
  { opened }: ClusterNode,
  filter: Partial<EventFilter> = {},
  rights: Services = null,
): Promise<readonly BlockEvent[]> {
  const { events } = opened.getScopedReads(rights);
  return (await cluster.scheduler.complete(events.read(asIndex(0), { services: null, onlyErrors: false, ...filter })))
    .events;
}

test('a change is told once: not again by another node, after a restart, or by the next leader', async () => {
  const { cluster, leader, followers } = await readyStage(1_000);
  expect(await look(cluster, [failing])).toEqual(['cards']);
  expect(await look(cluster, [{ ...failing, sinceMs: [atMs - 90_000, atMs - 30_000] }])).toEqual([]);

  await cluster.scheduler.complete(leader.stop());
  await cluster.until(() => cluster.leader !== null && cluster.leader.opened.ready);
  expect(await look(cluster, [failing, slow])).toEqual(['loans']);

  for (const node of followers) await cluster.scheduler.complete(node.stop());
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  expect(await look(cluster, [failing, slow])).toEqual([]);

  const events = await eventsOf(cluster, leader);
  expect(events.map(({ json }) => JSON.parse(json) as object)).toMatchObject([
    { type: 'io.quorate.change.found', text: 'cards 7.33.0 fails: 5 % of 2,130 calls instead of 0.2 %', data: failing },
    { type: 'io.quorate.change.found', data: slow },
  ]);
  for (const node of followers) expect(await eventsOf(cluster, node)).toEqual(events);
  expect(await eventsOf(cluster, leader, { onlyErrors: true })).toEqual(events.slice(0, 1));
  expect(await eventsOf(cluster, leader, { services: new Set(['loans']) })).toEqual(events.slice(1));
  // What changed may depend on services that such a client must not see.
  expect(await eventsOf(cluster, leader, {}, new Set(['cards']))).toEqual([]);
});

deepTest('a leader without a majority tells nothing, and the next one does it once', async () => {
  const { cluster, leader, followers } = await readyStage(1_000);
  await look(cluster, []);
  for (const node of followers) node.pauseFor(20_000);
  const alone = tell(leader.opened, [failing]).then(
    (events) => events.length,
    () => 0,
  );
  await cluster.runFor(30_000);
  expect(await cluster.scheduler.complete(alone)).toBe(0);
  await cluster.caughtUp();
  expect(await look(cluster, [failing])).toEqual(['cards']);
  expect(await look(cluster, [failing])).toEqual([]);
});

deepTest('a leader that dies while it tells leaves one event, or none', async () => {
  const { cluster, leader } = await readyStage(1_000);
  await look(cluster, []);
  const end = (): number => leader.store?.cluster.replicaStatus?.last ?? 0;
  const before = end();
  void tell(leader.opened, [failing]);
  await cluster.until(() => end() > before);
  leader.crash();
  await cluster.until(() => cluster.leader !== null && cluster.leader.opened.ready);
  await cluster.start(leader);
  await cluster.caughtUp();
  await look(cluster, [failing]);
  expect(await eventsOf(cluster, leader)).toHaveLength(1);
});

deepTest('a node whose clock is a day ahead knows what was told', async () => {
  const { cluster, followers } = await readyStage(1_000);
  expect(await look(cluster, [failing])).toEqual(['cards']);
  const [node] = followers;
  await cluster.scheduler.complete(node.stop());
  node.skew.offsetMs = 86_400_000;
  await cluster.start(node);
  await cluster.caughtUp();
  expect(await look(cluster, [failing])).toEqual([]);
  expect(await cluster.scheduler.complete(node.opened.changes.listPublished())).toEqual([failing]);
});

test('nothing is told before all nodes can read it', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.formats = { oldest: 1, newest: 2 };
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  expect(await look(cluster, [failing])).toEqual([]);
});
