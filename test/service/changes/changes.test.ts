/** What changed, from exports to lines: equal on all nodes, with numbers that the list has, too. */
import { beforeAll, expect, test } from 'vitest';
import { noParent, type WatchedResource, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import type { ChangesResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import type { Services } from '../../../src/otlp/services.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { exportOf } from './span-export.ts';
import { type ClusterNode, StoreCluster } from '../store-cluster.ts';

const minuteMs = 60_000;
const minutes = 45;
const changedAt = 30;
const callsPerMinute = 40;
/** Where the simulator begins: 2026-01-01T00:00:00Z. */
const nowMs = 1_767_225_600_000;
const fromMs = nowMs - minutes * minuteMs;
const tenants = ['birch', 'elm', 'kestrel', 'oak'];

const placeOf = (service: string, version: string): WatchedResource => ({
  service,
  attributes: new Map([['service.version', version]]),
});
const shops = ['1.0', '1.1'].map((version) => placeOf('shop', version));
const desk = placeOf('desk', '7');
const bureau = placeOf('bureau', '3');

/** The shop's version 1.1 fails for a while, and the desk waits longer for one tenant. */
const traces = Array.from({ length: minutes * callsPerMinute }, (_, at): WatchedSpan[][] => {
  const startMs = fromMs + (at * minuteMs) / callsPerMinute;
  const hasChanged = at >= changedAt * callsPerMinute;
  const tenant = tenants[at % 4] ?? '';
  const shop = shops[at % 2] ?? desk;
  const common = { peer: null, startMs, hasFailed: false, attributes: new Map([['tenant.id', tenant]]) };
  const waitMs = hasChanged && tenant === 'kestrel' ? 250 : 20 + (at % 7);
  const call = { ...common, resource: desk, name: 'GET', kind: 3, parent: 0, attributes: new Map<string, string>() };
  return [
    [
      {
        ...{ ...common, resource: shop, name: 'POST /orders', kind: 2, durationMs: 10 + (at % 5), parent: noParent },
        hasFailed: hasChanged && shop === shops[1] && at % 10 === 1,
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

async function write(node: ClusterNode, sent: readonly (readonly WatchedSpan[])[]): Promise<void> {
  const { request } = decodeJsonExport(Buffer.from(JSON.stringify(exportOf(sent, 0))), limits);
  await cluster.scheduler.complete(node.opened.write(request));
}

/** Asks until the node has read everything. */
async function changesOf({ opened }: ClusterNode, services: Services = null): Promise<ChangesResponse> {
  for (let tries = 0; tries < 50; tries += 1) {
    const answer = await cluster.scheduler.complete(opened.changes.read(services));
    if (!answer.isReading) return answer;
    await cluster.runFor(500);
  }
  throw new Error('the node reads on and on');
}

beforeAll(async () => {
  cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  for (let at = 0; at < traces.length; at += 400)
    await write(cluster.nodes[at % 3 === 0 ? 0 : 1], traces.slice(at, at + 400));
  // Only the time of the log says that no more spans of these traces are to come.
  await cluster.runFor(20_000);
  await write(cluster.nodes[0], traces.slice(0, 1));
  await cluster.caughtUp();
});

test('a version that fails and a tenant that waits are one line each, with numbers that their queries find', async () => {
  const [node] = cluster.nodes;
  const { changes } = await changesOf(node);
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
    const begins = change?.sinceMs ?? [0, 0];
    expect(begins[0]).toBeLessThanOrEqual(fromMs + changedAt * minuteMs);
    expect(begins[1]).toBeGreaterThanOrEqual(fromMs + changedAt * minuteMs);
    const query = parseQuery(change?.q ?? '');
    const time = { fromNs: BigInt(change?.time.from ?? 0), toNs: BigInt(change?.time.to ?? 0) };
    const request = { query, time, limit: 1_000, after: null, workMs: 4_000 };
    const found = await cluster.scheduler.complete(node.opened.searches.page(request, null));
    expect(found.traces).toHaveLength(change?.spans ?? -1);
  }
});

test('all nodes find the same', async () => {
  const [first, ...others] = cluster.nodes;
  const expected = await changesOf(first);
  for (const node of others) expect(await changesOf(node)).toEqual(expected);
});

test('a client learns nothing of services that it may not see', async () => {
  const [node] = cluster.nodes;
  const { changes } = await changesOf(node, new Set(['desk']));
  expect(changes.map(({ service }) => service)).toEqual(['desk']);
  expect((await changesOf(node, new Set(['bureau']))).changes).toEqual([]);
});
