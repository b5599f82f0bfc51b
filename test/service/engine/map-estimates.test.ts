/** Compares the estimated service map of a large time range with the calls that were sent. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { nsPerMinute } from '../../../src/common/units.ts';
import type { ServiceMapResult } from '../../../src/query/service-map/service-map-builder.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import type { PlainAttributes } from '../../support/json-logs.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { EngineCluster, openNode, packingNode } from './engine-cluster.ts';
import { createResource, createSpan, lastHour, listNumbers, toSpanId, toTraceId } from './plain-spans.ts';

/** Long enough to be counted in steps of an hour. Its minutes are numbered from -180 to 59. */
const time = { ...lastHour, fromNs: lastHour.fromNs - 180n * nsPerMinute };
const minutes = listNumbers(240, -180);

const { exactMapSpansMax, mapSliceSpans } = limits;
beforeEach(() => void Object.assign(limits, { exactMapSpansMax: 200, mapSliceSpans: 30 }));
afterEach(() => void Object.assign(limits, { exactMapSpansMax, mapSliceSpans }));

interface CallOptions {
  readonly isFailed?: boolean;
  readonly attributes?: PlainAttributes;
}

let traceCount = 0;

function createCall(from: string, to: string, minute: number, { isFailed, attributes }: CallOptions = {}): NaiveSpan[] {
  traceCount += 1;
  const status = { code: isFailed === true ? 2 : 0 };
  const client = { ...createSpan(traceCount, attributes, minute), kind: 3, status, resource: createResource(from) };
  const ids = { spanId: toSpanId(0), parentSpanId: toSpanId(traceCount) };
  return [client, { ...client, ...ids, kind: 2, attributes: [], resource: createResource(to) }];
}

/** Sends the calls of ten minutes per export. */
async function launch(createCalls: (minute: number) => NaiveSpan[], settings = [packingNode]): Promise<EngineCluster> {
  const cluster = await EngineCluster.launch(settings);
  for (let start = 0; start < minutes.length; start += 10) {
    const spans = minutes.slice(start, start + 10).flatMap(createCalls);
    if (spans.length > 0) await cluster.send(cluster.nodes[0], spans);
  }
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(3_000);
  return cluster;
}

async function readMap(cluster: EngineCluster, node: ClusterNode = cluster.nodes[0]): Promise<ServiceMapResult> {
  const { statistics } = node.runningStore.getScopedReadApi({ services: null, tenants: new Set(['default']) });
  return (await cluster.scheduler.complete(statistics.readServiceMap(null, time, { at: null, hops: 1 }))).result;
}

/** Lists the calls and the errors of each edge. */
const formatEdges = ({ edges }: ServiceMapResult): string[] =>
  edges
    .map(({ from, to, calls, errors, about }) => `${from} > ${to}: ${about ? '~' : ''}${calls}/${errors}`)
    .toSorted();

const createPayments = (minute: number): NaiveSpan[] =>
  listNumbers(3).flatMap((call) => createCall('till', 'billing', minute, { isFailed: call === 0 && minute % 7 === 0 }));

test('scales calls and failures to their true numbers, marks them, and is the same on every node', async () => {
  const cluster = await launch(createPayments, [packingNode, openNode]);
  const map = await readMap(cluster);
  expect(formatEdges(map)).toEqual(['till > billing: ~720/34']);
  expect(map.sample.of).toBe(1_440);
  expect(map.sample.spans).toBeLessThan(1_440 / 4);
  expect(await readMap(cluster, cluster.nodes[1])).toEqual(map);
});

test('finds a service and the callee of an address that occur only once', async () => {
  const cluster = await launch((minute) => [
    ...createPayments(minute),
    ...(minute === -97 ? createCall('cron', 'report', minute) : []),
    ...(minute === 3 ? createCall('till', 'billing', minute, { attributes: { 'server.address': 'legacy' } }) : []),
  ]);
  const map = await readMap(cluster);
  expect(map.nodes.map(({ name }) => name).toSorted()).toEqual(['billing', 'cron', 'report', 'till']);
  expect(formatEdges(map)).toContain('cron > report: ~1/0');
});

test('counts a call that has only a URL once, by its address', async () => {
  const attributes = { 'http.url': 'http://billing.svc/pay' };
  const cluster = await launch((minute) => createCall('till', 'billing', minute, { attributes }));
  expect(formatEdges(await readMap(cluster))).toEqual(['till > billing: 240/0']);
});

test('attributes the failures of a short incident to the caller that had them', async () => {
  const cluster = await launch((minute) => [
    ...createCall('web', 'bank', minute, { isFailed: minute % 5 === 0 }),
    ...createCall('batch', 'bank', minute),
    ...listNumbers(minute === -61 ? 80 : 0).flatMap(() => createCall('batch', 'bank', minute, { isFailed: true })),
    ...listNumbers(10).flatMap(() => createCall('till', 'billing', minute)),
  ]);
  const errors = Object.fromEntries((await readMap(cluster)).edges.map((edge) => [edge.from, edge.errors]));
  // The true numbers are 80 and 48. The hour of the incident also has 12 failures of `web`.
  expect(Math.abs((errors['batch'] ?? 0) - 80)).toBeLessThanOrEqual(12);
  expect((errors['batch'] ?? 0) + (errors['web'] ?? 0)).toBe(128);
});

test('reads only part of a minute that has too many spans', async () => {
  const cluster = await EngineCluster.launch([openNode]);
  for (let batch = 0; batch < 30; batch += 1) {
    const spans = listNumbers(20).flatMap(() => createCall('import', 'parser', 17));
    // The first call has its two spans in different blocks.
    await cluster.send(cluster.nodes[0], spans.slice(1));
    await cluster.send(cluster.nodes[0], spans.slice(0, 1));
  }
  const map = await readMap(cluster);
  expect(formatEdges(map)).toEqual(['import > parser: ~600/0']);
  expect(map.sample.spans).toBeLessThan(map.sample.of / 4);
});

test('omits other tenants, deleted traces and resent spans', async () => {
  const cluster = await launch(createPayments);
  const [node] = cluster.nodes;
  const resent = createCall('till', 'billing', 0);
  for (const spans of [resent, resent]) await cluster.send(node, spans);
  await cluster.send(
    node,
    minutes.flatMap((minute) => createCall('secret', 'billing', minute)),
    { tenant: 'other' },
  );
  await cluster.send(node, createCall('gone', 'billing', 5));
  const traceIds = Buffer.from(toTraceId(traceCount), 'hex');
  await cluster.scheduler.complete(
    node.runningStore.deletions.deleteTraces({ traceIds, spans: 0, ticket: null, by: null }),
  );
  expect(formatEdges(await readMap(cluster))).toEqual(['till > billing: ~721/34']);
});
