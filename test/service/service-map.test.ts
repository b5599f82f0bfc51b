/** Compares the service map of a cluster with the list of calls that were sent. */
import { expect, test } from 'vitest';
import type { MapEdge } from '../../src/common/api-types.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { createStepsWithin } from '../../src/query/time/time-steps.ts';
import type { ServiceMapResult } from '../../src/query/service-map/service-map-builder.ts';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../support/protobuf-writer.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { type ClusterNode, StoreCluster } from './store-cluster.ts';

const minuteNs = 60_000_000_000n;
const fromNs = 29_000_040n * minuteNs;
/** Both ends fall inside a minute. */
const time = { fromNs: fromNs + 7n, toNs: fromNs + 40n * minuteNs + 7n };

interface Call {
  readonly from: string;
  readonly address: string;
  /** The service that serves the call, if it is instrumented. */
  readonly callee?: string;
  readonly system?: string;
}

const callTypes: readonly Call[] = [
  { from: 'web', address: 'accounts.svc', callee: 'accounts' },
  { from: 'web', address: 'accounts', callee: 'accounts' },
  { from: 'accounts', address: 'ledger.bank.svc', callee: 'ledger' },
  { from: 'ledger', address: 'ledger-db', system: 'postgresql' },
  { from: 'accounts', address: 'push.example' },
  { from: 'accounts', address: 'localhost', callee: 'cards' },
  { from: 'cards', address: 'localhost' },
];

const random = new SeededRandom(35);
const sent = Array.from({ length: 400 }, () => ({
  ...random.pick(callTypes),
  isFailed: random.below(7) === 0,
  startNs: fromNs + BigInt(random.below(42 * 60_000)) * 1_000_000n,
}));
const calls = sent.filter(({ startNs }) => startNs >= time.fromNs && startNs <= time.toNs);

const encodeSpan = (service: string, fields: readonly EncodedProtobuf[]): EncodedProtobuf =>
  messageField(1, [
    messageField(1, [encodeAttribute(1, 'service.name', service)]),
    messageField(2, [messageField(2, fields)]),
  ]);

function createExport(
  { from, address, callee, system, isFailed, startNs }: (typeof sent)[number],
  index: number,
): Uint8Array {
  const createId = (number: number, length: number): Buffer => {
    const id = Buffer.alloc(length);
    id.writeUInt32BE(number, length - 4);
    return id;
  };
  const [trace, call] = [bytesField(1, createId(index + 1, 16)), createId(2 * index + 1, 8)];
  const times = [fixed64Field(7, startNs), fixed64Field(8, startNs + BigInt(index) * 1_000_000n)];
  const attributes = [
    encodeAttribute(9, 'server.address', address),
    ...(system === undefined ? [] : [encodeAttribute(9, 'db.system.name', system)]),
  ];
  const status = isFailed ? [messageField(15, [varintField(3, 2)])] : [];
  const serverFields = [
    trace,
    bytesField(2, createId(2 * index + 2, 8)),
    bytesField(4, call),
    varintField(6, 2),
    ...times,
  ];
  return Buffer.concat([
    encodeSpan(from, [trace, bytesField(2, call), varintField(6, 3), ...times, ...attributes, ...status]),
    ...(callee === undefined ? [] : [encodeSpan(callee, serverFields)]),
  ]);
}

async function fetchMap({ scheduler }: StoreCluster, { runningStore }: ClusterNode): Promise<ServiceMapResult> {
  return (await scheduler.complete(runningStore.statistics.readServiceMap(null, time, { at: null, hops: 1 }))).result;
}

const getTargetNode = ({ from, address, callee }: Call): string =>
  callee ?? (address === 'localhost' ? `localhost of ${from}` : address);
const getEdgeCounts = (edges: readonly MapEdge[]): Map<string, readonly number[]> =>
  new Map(edges.map(({ from, to, calls: count, errors }) => [`${from} > ${to}`, [count, errors]]));

test('counts all calls, is identical on every node and on every request, and has edge queries that find the calls', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const [n1, n2, n3] = cluster.nodes;
  for (let index = 0; index < sent.length; index += 100) {
    const body = Buffer.concat(
      sent.slice(index, index + 100).map((call, offset) => createExport(call, index + offset)),
    );
    await cluster.scheduler.complete(n1.runningStore.write(body));
  }
  await cluster.waitUntilCaughtUp();
  const map = await fetchMap(cluster, n1);
  const expected = Map.groupBy(calls, (call) => `${call.from} > ${getTargetNode(call)}`);
  expect(getEdgeCounts(map.edges)).toEqual(
    new Map(
      [...expected].map(([name, edgeCalls]) => [
        name,
        [edgeCalls.length, edgeCalls.filter(({ isFailed }) => isFailed).length],
      ]),
    ),
  );
  expect(Object.fromEntries(map.nodes.map(({ name, kind, system }) => [name, system ?? kind]))).toEqual({
    ...{ web: 'service', accounts: 'service', ledger: 'service', cards: 'service' },
    ...{ 'ledger-db': 'postgresql', 'push.example': 'outside', 'localhost of cards': 'outside' },
  });
  for (const node of [n1, n2, n3]) expect(await fetchMap(cluster, node)).toEqual(map);
  expect(map.edges.map(({ query }) => query)).toContain('service:accounts to_host:ledger.bank.svc');
  for (const { query = '', calls: count } of map.edges) {
    const steps = createStepsWithin(time, 60_000);
    const histogram = n2.runningStore.statistics.computeHistogram(null, steps, parseQuery(query).traces);
    const { counts } = (await cluster.scheduler.complete(histogram)).result;
    expect([query, counts.reduce((sum, stepCount) => sum + stepCount, 0)]).toEqual([query, count]);
  }
});

test('counts the calls and errors of each service behind a shared address exactly', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const [n1] = cluster.nodes;
  const exports = Array.from({ length: 200 }, (_, index) => {
    const callee = index === 100 ? 'canary' : index % 4 === 1 ? 'failing' : 'healthy';
    const startNs = time.fromNs + BigInt(index) * 1_000_000n;
    return createExport({ from: 'web', address: 'proxy', callee, isFailed: callee === 'failing', startNs }, index);
  });
  await cluster.scheduler.complete(n1.runningStore.write(Buffer.concat(exports)));
  const map = await fetchMap(cluster, n1);
  expect(Object.fromEntries(getEdgeCounts(map.edges))).toEqual({
    'web > healthy': [149, 0],
    'web > failing': [50, 50],
    'web > canary': [1, 0],
  });
  expect(map.sample).toEqual({ spans: 400, of: 400 });
});
