/** Change detection from end to end. All nodes must report the same changes, with counts that agree with searches. */
import { beforeAll, expect, test, vi } from 'vitest';
import { noParent, type WatchedResource, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import type { ChangesResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import type { ServiceSet } from '../../../src/otlp/services.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { SearchService } from '../../../src/service/searches.ts';
import { toJsonExport } from './span-export.ts';
import { type ClusterNode, StoreCluster } from '../store-cluster.ts';

const minuteMs = 60_000;
const minutes = 45;
const changeMinute = 30;
const callsPerMinute = 40;
/** The simulator's start time: 2026-01-01T00:00:00Z. */
const nowMs = 1_767_225_600_000;
const fromMs = nowMs - minutes * minuteMs;
const tenants = ['birch', 'elm', 'kestrel', 'oak'];

const createResource = (service: string, version: string): WatchedResource => ({
  service,
  attributes: new Map([['service.version', version]]),
});
const shops = ['1.0', '1.1'].map((version) => createResource('shop', version));
const desk = createResource('desk', '7');
const bureau = createResource('bureau', '3');

/**
 * From `changeMinute` on, version 1.1 of the service `shop` fails some calls, and one outgoing call of the service
 * `desk` is slow for one tenant.
 */
const traces = Array.from({ length: minutes * callsPerMinute }, (_, index): WatchedSpan[][] => {
  const startMs = fromMs + (index * minuteMs) / callsPerMinute;
  const hasChanged = index >= changeMinute * callsPerMinute;
  const tenant = tenants[index % 4] ?? '';
  const shop = shops[index % 2] ?? desk;
  const common = { peer: null, startMs, hasFailed: false, attributes: new Map([['tenant.id', tenant]]) };
  const waitMs = hasChanged && tenant === 'kestrel' ? 250 : 20 + (index % 7);
  const call = { ...common, resource: desk, name: 'GET', kind: 3, parent: 0, attributes: new Map<string, string>() };
  return [
    [
      {
        ...{ ...common, resource: shop, name: 'POST /orders', kind: 2, durationMs: 10 + (index % 5), parent: noParent },
        hasFailed: hasChanged && shop === shops[1] && index % 10 === 1,
      },
    ],
    [
      { ...common, resource: desk, name: 'GET /offers', kind: 2, durationMs: waitMs + 20, parent: noParent },
      { ...call, peer: { key: 'server.address', value: 'scores.example' }, durationMs: waitMs },
      { ...call, peer: { key: 'server.address', value: 'bureau.svc' }, durationMs: 9 },
      { ...common, resource: bureau, name: 'GET /reports', kind: 2, durationMs: 8, parent: 2 },
    ],
  ];
}).flat();

let cluster: StoreCluster;

async function write(node: ClusterNode, batch: readonly (readonly WatchedSpan[])[]): Promise<void> {
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify(toJsonExport(batch, 0))), limits);
  await cluster.scheduler.complete(node.runningStore.write(request));
}

/** Polls until the node has caught up with the log. */
async function readChanges({ runningStore }: ClusterNode, services: ServiceSet = null): Promise<ChangesResponse> {
  for (let attempt = 0; attempt < 50; attempt += 1) {
    const response = await cluster.scheduler.complete(runningStore.changes.read({ services }));
    if (!response.isReading) return response;
    await cluster.runFor(500);
  }
  throw new Error('the node did not catch up with the log');
}

beforeAll(async () => {
  cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  for (let index = 0; index < traces.length; index += 400)
    await write(cluster.nodes[index % 3 === 0 ? 0 : 1], traces.slice(index, index + 400));
  // A trace counts as complete only once the log's time has advanced, which takes another entry.
  await cluster.runFor(20_000);
  await write(cluster.nodes[0], traces.slice(0, 1));
  await cluster.waitUntilCaughtUp();
});

test('reports one change each for a failing version and a slow tenant, with counts that their queries confirm', async () => {
  const [node] = cluster.nodes;
  const { changes } = await readChanges(node);
  expect(changes).toHaveLength(2);
  const [failed, slow] = ['failed', 'slow'].map((kind) => changes.find((change) => change.kind === kind));
  expect(failed).toMatchObject({
    service: 'shop',
    attribute: { key: 'service.version', value: '1.1' },
    affects: [{ service: 'shop', operation: 'POST /orders' }],
    counted: 'all',
  });
  expect(slow).toMatchObject({
    ...{ service: 'desk', operation: 'GET', to: 'scores.example' },
    attribute: { key: 'tenant.id', value: 'kestrel' },
    affects: [{ service: 'desk', operation: 'GET /offers' }],
  });
  for (const change of [failed, slow]) {
    const sinceMs = change?.sinceMs ?? [0, 0];
    expect(sinceMs[0]).toBeLessThanOrEqual(fromMs + changeMinute * minuteMs);
    expect(sinceMs[1]).toBeGreaterThanOrEqual(fromMs + changeMinute * minuteMs);
    const query = parseQuery(change?.q ?? '');
    const time = { fromNs: BigInt(change?.time.from ?? 0), toNs: BigInt(change?.time.to ?? 0) };
    const request = { query, time, limit: 1_000, after: null, timeBudgetMs: 4_000 };
    const page = await cluster.scheduler.complete(node.runningStore.searches.readPage(request, null));
    expect(page.traces).toHaveLength(change?.spans ?? -1);
  }
});

test('reports the same changes on all nodes', async () => {
  const [first, ...others] = cluster.nodes;
  const expected = await readChanges(first);
  for (const node of others) expect(await readChanges(node)).toEqual(expected);
});

test('hides the changes of other services from a restricted client', async () => {
  const [node] = cluster.nodes;
  const { changes } = await readChanges(node, new Set(['desk']));
  expect(changes.map(({ service }) => service)).toEqual(['desk']);
  expect((await readChanges(node, new Set(['bureau']))).changes).toEqual([]);
});

test('does not report a change whose traces are deleted while it is being confirmed', async () => {
  const [node] = cluster.nodes;
  const { changes, deletions, searches } = node.runningStore;
  await readChanges(node);
  // The last step of a confirmation searches for the affected traces.
  vi.spyOn(SearchService.prototype, 'readPage').mockImplementationOnce(async (request) => {
    const page = await searches.readPage({ ...request, limit: 1_000 }, null);
    const traceIds = Buffer.from(page.traces.map(({ traceId }) => traceId).join(''), 'hex');
    await deletions.deleteTraces({ traceIds, spans: 0, ticket: null, by: null });
    // This resolves once the watcher has reread the log.
    await changes.read({ services: new Set(['bureau']) });
    return page;
  });
  const response = await cluster.scheduler.complete(changes.read({ services: new Set(['shop']) }));
  expect(deletions.completedDeletions).toHaveLength(1);
  // A result without `isReading` would be published after the deletion, which hides only earlier change events.
  expect(response).toMatchObject({ changes: [], isReading: true });
});
