/**
 * Changes in errors, latency and call volume are detected, confirmed and published per tenant, although the tenants use
 * the same services and IDs.
 */
import { beforeAll, expect, test } from 'vitest';
import type { ChangesResponse, DetectedChange } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { noParent, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { type ClusterNode, startReadyCluster, type StoreCluster } from '../store-cluster.ts';
import { toJsonExport } from './span-export.ts';

const [minutes, changeMinute, callsPerMinute] = [30, 20, 10];
const shop = { service: 'shop', attributes: new Map<string, string>() };

/** If `isFaulty`, then from `changeMinute` on, every request runs its query three times and half of them fail. */
const createTraces = (isFaulty: boolean): WatchedSpan[][] =>
  Array.from({ length: minutes * callsPerMinute }, (_, index) => {
    const startMs = epochMs - minutes * minuteMs + (index * minuteMs) / callsPerMinute;
    const hasChanged = isFaulty && index >= changeMinute * callsPerMinute;
    const common = { resource: shop, peer: null, startMs, durationMs: 5, attributes: new Map<string, string>() };
    const query = { ...common, name: 'SELECT', kind: 3, parent: 0, hasFailed: false };
    return [
      { ...common, name: 'POST /orders', kind: 2, parent: noParent, hasFailed: hasChanged && index % 2 === 0 },
      ...Array.from({ length: hasChanged ? 3 : 1 }, () => query),
    ];
  });

const faultyTenants = ['default', 'prod'];
const select = (...tenants: string[]): ReadAccess => ({ services: null, tenants: new Set(tenants) });

async function startCluster(tenants: readonly string[]): Promise<{ cluster: StoreCluster; leader: ClusterNode }> {
  const { cluster, leader } = await startReadyCluster(1_000);
  for (const tenant of tenants) {
    const body = JSON.stringify(toJsonExport(createTraces(faultyTenants.includes(tenant)), 0));
    const { request } = decodeJsonExport(Buffer.from(body), limits);
    await cluster.scheduler.complete(leader.runningStore.write(request, { tenant }));
  }
  // The newest traces are counted only after the watcher has waited for more of their spans.
  await cluster.runFor(20_000);
  return { cluster, leader };
}

let shared: Awaited<ReturnType<typeof startCluster>>;

async function readChanges(access: ReadAccess | null, { cluster, leader } = shared): Promise<ChangesResponse> {
  for (let attempt = 0; attempt < 100; attempt += 1) {
    await cluster.runFor(500);
    const response = await cluster.scheduler.complete(leader.runningStore.changes.read(access));
    // `looked` is the time range that has been analyzed.
    if (!response.isReading && response.looked?.toMs === epochMs) return response;
  }
  throw new Error('the node did not catch up with the log');
}

const listTenants = (changes: readonly DetectedChange[]): string[] =>
  [...new Set(changes.map(({ tenant = 'default (implicit)' }) => tenant))].toSorted();

beforeAll(async () => {
  shared = await startCluster(['healthy', ...faultyTenants]);
});

test.each(faultyTenants)('%s gets the changes that a cluster without other tenants reports', async (tenant) => {
  const response = await readChanges(select(tenant));
  expect(response.changes).not.toEqual([]);
  expect(response).toEqual(await readChanges(select(tenant), await startCluster([tenant])));
});

test.each<[string, ReadAccess | null, string[]]>([
  ['a healthy tenant', select('healthy'), []],
  ['a tenant without spans', select('unused'), []],
  ['a client of a node without tenants', { services: null }, ['default (implicit)']],
  ['a client with several tenants', select('healthy', 'prod'), ['prod']],
  ['the publisher', null, ['default (implicit)', 'prod']],
])('%s gets the changes of the tenants that it reads', async (_, access, tenants) => {
  expect(listTenants((await readChanges(access)).changes)).toEqual(tenants);
});

test('the queries of a change match only its own tenant if the client reads several', async () => {
  const access = select('healthy', ...faultyTenants);
  const { searches } = shared.leader.runningStore.getScopedReadApi(access);
  const { changes } = await readChanges(access);
  expect(listTenants(changes)).toEqual(['default (implicit)', 'prod']);
  // `qOf` is the query for the denominator of the change's ratio.
  for (const { tenant = 'default', q, qOf, time } of changes) {
    for (const query of [q, qOf]) expect(query).toContain(`quorate.tenant:${tenant}`);
    const range = { fromNs: BigInt(time.from), toNs: BigInt(time.to) };
    const request = { query: parseQuery(q), time: range, limit: 1, after: null, timeBudgetMs: 4_000 };
    expect((await shared.cluster.scheduler.complete(searches.readPage(request, null))).traces).toHaveLength(1);
  }
});

test('the same change is published once for each tenant, and delivered only to its clients', async () => {
  const { cluster, leader } = shared;
  const { changes } = await readChanges(null);
  const publish = async (): Promise<string[]> => {
    const ids: string[] = [];
    for await (const { id } of leader.runningStore.changePublisher.publish(changes)) ids.push(id);
    return ids;
  };
  expect(await cluster.scheduler.complete(publish())).toHaveLength(changes.length);
  expect(await cluster.scheduler.complete(publish())).toEqual([]);

  const readEvents = async (access: ReadAccess): Promise<{ text: string; data: DetectedChange }[]> => {
    const { events } = leader.runningStore.getScopedReadApi(access);
    const page = await cluster.scheduler.complete(events.read(asIndex(0), { services: null, onlyErrors: false }));
    return page.events
      .filter(({ json }) => json.includes('io.quorate.change.found'))
      .map(({ json }) => JSON.parse(json) as { text: string; data: DetectedChange });
  };
  for (const access of [select('prod'), select('default'), select('healthy'), { services: null }])
    expect((await readEvents(access)).map(({ data }) => data)).toEqual((await readChanges(access)).changes);
  expect((await readEvents(select('prod')))[0]?.text).toMatch(/^\[prod] shop: /);
  expect(await readEvents({ ...select('prod'), services: new Set(['shop']) })).toEqual([]);
});

test("a deletion withdraws its own tenant's change events, but not those of other tenants", async () => {
  const started = await startCluster(faultyTenants);
  const [{ scheduler }, store] = [started.cluster, started.leader.runningStore];
  const { changes } = await readChanges(null, started);
  const publication = store.changePublisher.publish(changes);
  while ((await scheduler.complete(publication.next())).done !== true);
  const traceIds = new Uint8Array(16).fill(0xee);
  await scheduler.complete(
    store.deletions.deleteTraces({ tenant: 'prod', traceIds, spans: 0, ticket: null, by: null }),
  );
  const readEventTenants = async ({ events }: Pick<typeof store, 'events'>): Promise<string[]> => {
    const page = await scheduler.complete(events.read(asIndex(0), { services: null, onlyErrors: false }));
    const changeEvents = page.events.filter(({ json }) => json.includes('io.quorate.change.found'));
    return listTenants(changeEvents.map(({ json }) => (JSON.parse(json) as { data: DetectedChange }).data));
  };
  expect(await readEventTenants(store.getScopedReadApi(select('default')))).toEqual(['default (implicit)']);
  expect(await readEventTenants(store.getScopedReadApi(select('prod')))).toEqual([]);
  expect(await readEventTenants(store)).toEqual(['default (implicit)']);
});
