/** The service map of a cluster against a plain list of the calls that were sent. */
import { expect, test } from 'vitest';
import type { MapEdge } from '../../src/common/api-types.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { createStepsWithin } from '../../src/query/scan/time-steps.ts';
import type { ServiceMapResult } from '../../src/query/analysis/service-map-builder.ts';
import { bytesField, type Encoded, fixed64Field, messageField, varintField } from '../support/protobuf-writer.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { type ClusterNode, StoreCluster } from './store-cluster.ts';

const minuteNs = 60_000_000_000n;
const fromNs = 29_000_040n * minuteNs;
/** It begins and ends within a minute. */
const time = { fromNs: fromNs + 7n, toNs: fromNs + 40n * minuteNs + 7n };

interface Call {
  readonly from: string;
  readonly address: string;
  /** Has a span below the call. */
  readonly by?: string;
  readonly system?: string;
}

const kinds: readonly Call[] = [
  { from: 'web', address: 'accounts.svc', by: 'accounts' },
  { from: 'web', address: 'accounts', by: 'accounts' },
  { from: 'accounts', address: 'ledger.bank.svc', by: 'ledger' },
  { from: 'ledger', address: 'ledger-db', system: 'postgresql' },
  { from: 'accounts', address: 'push.example' },
  { from: 'accounts', address: 'localhost', by: 'cards' },
  { from: 'cards', address: 'localhost' },
];

const random = new SeededRandom(35);
const sent = Array.from({ length: 400 }, () => ({
  ...random.pick(kinds),
  isFailed: random.below(7) === 0,
  startNs: fromNs + BigInt(random.below(42 * 60_000)) * 1_000_000n,
}));
const calls = sent.filter(({ startNs }) => startNs >= time.fromNs && startNs <= time.toNs);

const spansOf = (service: string, fields: readonly Encoded[]): Encoded =>
  messageField(1, [
    messageField(1, [encodeAttribute(1, 'service.name', service)]),
    messageField(2, [messageField(2, fields)]),
  ]);

function exportOf({ from, address, by, system, isFailed, startNs }: (typeof sent)[number], at: number): Uint8Array {
  const idOf = (number: number, length: number): Buffer => {
    const id = Buffer.alloc(length);
    id.writeUInt32BE(number, length - 4);
    return id;
  };
  const [trace, call] = [bytesField(1, idOf(at + 1, 16)), idOf(2 * at + 1, 8)];
  const times = [fixed64Field(7, startNs), fixed64Field(8, startNs + BigInt(at) * 1_000_000n)];
  const attributes = [
    encodeAttribute(9, 'server.address', address),
    ...(system === undefined ? [] : [encodeAttribute(9, 'db.system.name', system)]),
  ];
  const status = isFailed ? [messageField(15, [varintField(3, 2)])] : [];
  const served = [trace, bytesField(2, idOf(2 * at + 2, 8)), bytesField(4, call), varintField(6, 2), ...times];
  return Buffer.concat([
    spansOf(from, [trace, bytesField(2, call), varintField(6, 3), ...times, ...attributes, ...status]),
    ...(by === undefined ? [] : [spansOf(by, served)]),
  ]);
}

async function mapAt({ scheduler }: StoreCluster, { opened }: ClusterNode): Promise<ServiceMapResult> {
  return (await scheduler.complete(opened.statistics.serviceMap(null, time, { at: null, hops: 1 }))).result;
}

const placeOf = ({ from, address, by }: Call): string =>
  by ?? (address === 'localhost' ? `localhost of ${from}` : address);
const numbersOf = (edges: readonly MapEdge[]): Map<string, readonly number[]> =>
  new Map(edges.map(({ from, to, calls: count, errors }) => [`${from} > ${to}`, [count, errors]]));

test('has all calls, is the same on each node and after each reload, and its queries find the calls', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  const [n1, n2, n3] = cluster.nodes;
  for (let at = 0; at < sent.length; at += 100) {
    const body = Buffer.concat(sent.slice(at, at + 100).map((call, offset) => exportOf(call, at + offset)));
    await cluster.scheduler.complete(n1.opened.write(body));
  }
  await cluster.caughtUp();
  const map = await mapAt(cluster, n1);
  const due = Map.groupBy(calls, (call) => `${call.from} > ${placeOf(call)}`);
  expect(numbersOf(map.edges)).toEqual(
    new Map([...due].map(([name, all]) => [name, [all.length, all.filter(({ isFailed }) => isFailed).length]])),
  );
  expect(Object.fromEntries(map.nodes.map(({ name, kind, system }) => [name, system ?? kind]))).toEqual({
    ...{ web: 'service', accounts: 'service', ledger: 'service', cards: 'service' },
    ...{ 'ledger-db': 'postgresql', 'push.example': 'outside', 'localhost of cards': 'outside' },
  });
  for (const node of [n1, n2, n3]) expect(await mapAt(cluster, node)).toEqual(map);
  expect(map.edges.map(({ query }) => query)).toContain('service:accounts to:ledger.bank.svc');
  for (const { query = '', calls: count } of map.edges) {
    const steps = createStepsWithin(time, 60_000);
    const found = n2.opened.statistics.histogram(null, steps, parseQuery(query).traces);
    const { counts } = (await cluster.scheduler.complete(found)).result;
    expect([query, counts.reduce((sum, one) => sum + one, 0)]).toEqual([query, count]);
  }
});
