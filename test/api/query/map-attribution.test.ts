/** The rules by which the service map attributes calls, and the queries that select them. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { type AttributeValues, deriveSpanId, deriveTraceId, getJson, sendSpans } from '../../support/json-spans.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';
import {
  type CallTree,
  fetchCheckedMap,
  formatEdges,
  listTreeSpans,
  type ServiceMap,
  toRange,
} from './map-fixtures.ts';

let node: TestNode;
let nextStartMs = getFixtureStartMs(10);
beforeAll(async () => {
  node = await TestNode.start({ trustsTenantHeader: true });
});
afterAll(() => node.stop());

/** Each test has a second of its own. */
const reserveSecond = (): number => (nextStartMs += 1_000);

async function send(trees: readonly CallTree[], startMs: number, tenant = 'default'): Promise<void> {
  const spans = trees.flatMap((tree, index) => listTreeSpans(`${startMs} ${index}`, tree, () => startMs));
  await sendSpans(node.url, spans, { 'x-scope-orgid': tenant });
}

const fetchMap = (startMs: number, tenants = 'default'): Promise<ServiceMap> =>
  fetchCheckedMap(node.url, toRange(startMs, startMs + 1_000), { 'x-scope-orgid': tenants });

async function buildMap(trees: readonly CallTree[]): Promise<ServiceMap> {
  const startMs = reserveSecond();
  await send(trees, startMs);
  return fetchMap(startMs);
}

const createSpan =
  (kind: CallTree['kind']) =>
  (service: string, values: AttributeValues = {}, ...children: CallTree[]): CallTree => ({
    service,
    kind,
    values,
    children,
  });
const client = createSpan('client');
const server = createSpan('server');
const internal = createSpan('internal');
const producer = createSpan('producer');
const consumer = createSpan('consumer');
const failed = (tree: CallTree): CallTree => ({ ...tree, isFailed: true });
const at = (host: string, port = 80): AttributeValues => ({ 'server.address': host, 'server.port': port });
const queue = (name: string): AttributeValues => ({ 'messaging.system': 'kafka', 'messaging.destination.name': name });
const postgres = { 'db.system.name': 'postgresql' };
const link = { links: [{ traceId: deriveTraceId('other'), spanId: deriveSpanId('other') }] };

const cases: Readonly<Record<string, readonly [trees: readonly CallTree[], edges: readonly string[]]>> = {
  'failures at another port of a host are not those of the service on that host': [
    [client('shop', at('app1', 8081), server('pricing')), failed(client('shop', at('app1', 9200)))],
    ['shop > app1:9200: 1/1', 'shop > pricing: 1/0'],
  ],
  'failures at another port are not those of the service that the host is named after': [
    [client('shop', at('cart', 8080), server('cart')), failed(client('shop', at('cart', 9200)))],
    ['shop > cart: 1/0', 'shop > cart:9200: 1/1'],
  ],
  'the port can come from a URL': [
    [
      client('shop', { 'url.full': 'http://app1/a' }, server('pricing')),
      failed(client('shop', { 'http.url': 'http://user:secret@app1:80/b' })),
      failed(client('shop', { 'url.full': 'https://app1/c' })),
    ],
    ['shop > app1:443: 1/1', 'shop > pricing: 2/1'],
  ],
  'the port can be a string, part of the host, or that of a socket': [
    [
      client('shop', at('::1', 81), server('pricing')),
      client('shop', { 'net.peer.name': '::1', 'net.peer.port': '81' }),
      client('shop', { 'http.host': '[::1]:81' }),
      client('shop', { 'network.peer.address': '::1', 'network.peer.port': 81 }),
    ],
    ['shop > pricing: 4/0'],
  ],
  'an unanswered call belongs to the service at its host and port': [
    [client('shop', at('app1'), server('cart')), failed(client('shop', at('app1'))), failed(client('web', at('app1')))],
    ['shop > cart: 2/1', 'web > cart: 1/1'],
  ],
  'what the caller has reached at an address comes first': [
    [
      client('a', at('api'), server('x')),
      client('b', at('api'), server('y')),
      client('a', at('api')),
      client('c', at('api')),
    ],
    ['a > x: 2/0', 'b > y: 1/0', 'c > api: 1/0'],
  ],
  'a loopback address is a different host for each caller': [
    [client('shop', at('localhost'), server('cart')), failed(client('web', at('localhost')))],
    ['shop > cart: 1/0', 'web > localhost of web: 1/1'],
  ],
  'peer.service names a service that did not answer': [
    [server('cart'), failed(client('shop', { ...at('10.0.0.1'), 'peer.service': 'cart' }))],
    ['shop > cart: 1/1'],
  ],
  'the services behind a proxy get their own calls, and the proxy the unanswered ones': [
    [
      client('web', at('proxy'), server('a')),
      failed(client('web', at('proxy'), server('b'))),
      failed(client('web', at('proxy'))),
    ],
    ['web > a: 1/0', 'web > b: 1/1', 'web > proxy: 1/1'],
  ],
  'a call that two services answer counts for both': [
    [client('web', at('proxy'), server('a'), server('b'), server('b'))],
    ['web > a: 1/0', 'web > b: 1/0'],
  ],
  'a timeout counts as a failure although the callee succeeded': [
    [failed(client('web', at('a'), server('a'))), failed(client('web', {}, server('b')))],
    ['web > a: 1/1', 'web > b: 1/1'],
  ],
  "without a client span, the callee's span counts": [
    [server('web', {}, server('cart'), failed(internal('cart')), client('web', {}, server('cart')))],
    ['web > cart: 3/1'],
  ],
  'an edge has only the direct calls, and none of the failures below them': [
    [
      server('web', {}, server('cart', {}, failed(server('stock')))),
      server('web', {}, server('cart', {}, server('stock', {}, failed(client('stock', postgres)))), server('stock')),
    ],
    ['cart > stock: 2/1', 'stock > postgresql: 1/1', 'web > cart: 2/0', 'web > stock: 1/0'],
  ],
  'a call is answered through the spans of its client library': [
    [failed(client('web', at('lb'), internal('web', {}, server('cart'))))],
    ['web > cart: 1/1'],
  ],
  'a client span without an address that wraps a call is not another call': [
    [client('web', {}, client('web', at('lb'), server('cart')))],
    ['web > cart: 1/0'],
  ],
  'both sides of a call can have one span ID': [
    [server('web', {}, client('web', at('lb'), { ...server('cart', {}, client('cart', postgres)), sharesId: true }))],
    ['cart > postgresql: 1/0', 'web > cart: 1/0'],
  ],
  'calls of a service to itself are omitted': [[client('web', at('lb'), server('web')), client('web', at('lb'))], []],
  'a database that answers is a service': [
    [client('web', { ...postgres, ...at('pooler') }, server('pgcat')), client('web', postgres)],
    ['web > pgcat: 1/0', 'web > postgresql: 1/0'],
  ],
  'a database, a queue and a service of one name are different nodes': [
    [
      client('orders', { ...postgres, ...at('orders') }),
      producer('web', queue('orders')),
      client('web', at('orders', 1)),
    ],
    ['orders > orders:80: 1/0', 'web > orders (kafka): 1/0', 'web > orders:1: 1/0'],
  ],
  'a queue has one name, although its producer records the broker': [
    [
      producer(
        'shop',
        { ...queue('orders'), ...at('broker') },
        failed(consumer('ledger', { ...queue('orders'), ...at('broker') })),
      ),
    ],
    ['orders > ledger: 1/1', 'shop > orders: 1/0'],
  ],
  'a consumer that only links to its producer is connected': [
    [
      producer('shop', { ...queue('orders'), ...at('broker') }),
      { ...consumer('ledger', queue('orders')), fields: link },
    ],
    ['orders > ledger: 1/0', 'shop > orders: 1/0'],
  ],
  'a consumer whose queue has another name than the topic is connected': [
    [producer('shop', queue('events'), consumer('ledger', queue('ledger-events')))],
    ['ledger-events > ledger: 1/0', 'shop > events: 1/0', 'shop > ledger-events: 1/0'],
  ],
  'a consumer that names no queue is connected to its producer': [
    [producer('shop', {}, consumer('ledger'), consumer('ledger', queue('q')))],
    ['q > ledger: 1/0', 'shop > ledger: 1/0', 'shop > q: 1/0'],
  ],
  'client spans send and receive messages, and settling one is no call': [
    ['send', 'receive', 'settle'].map((type) => client(type, { ...queue('q'), 'messaging.operation.type': type })),
    ['q > receive: 1/0', 'send > q: 1/0'],
  ],
  'a consumer does not answer the request that sent its message': [
    [producer('shop', queue('q'), client('shop', at('sqs'), consumer('ledger', queue('q'))))],
    ['q > ledger: 1/0', 'shop > q: 1/0', 'shop > sqs: 1/0'],
  ],
  'temporary queues are one node': [
    [producer('a', queue('amq.gen-1')), producer('a', { ...queue('r2'), 'messaging.destination.temporary': 'true' })],
    ['a > (temporary): 2/0'],
  ],
};

test.each(Object.entries(cases))('%s', async (_, [trees, edges]) => {
  expect(formatEdges(await buildMap(trees))).toEqual(edges);
});

test.each(['messaging.system', 'messaging.system.name'])('a queue has the system of %s', async (key) => {
  const { nodes } = await buildMap([producer('shop', { [key]: 'kafka', 'messaging.destination.name': 'q' })]);
  expect(nodes).toContainEqual({ name: 'q', kind: 'messaging', system: 'kafka' });
});

test("a receive span of kind client leaves its queue in Jaeger's dependencies", async () => {
  await buildMap([
    client('ledger', { ...queue('orders'), 'messaging.operation.type': 'receive' }),
    producer('shop', queue('orders'), consumer('ledger', queue('orders'))),
  ]);
  const range = { endTs: String(nextStartMs + 500), lookback: '1000' };
  expect(await getJson(`${node.url}/jaeger/api/dependencies`, range)).toMatchObject({
    data: [
      { parent: 'kafka', child: 'ledger', callCount: 2 },
      { parent: 'shop', child: 'kafka', callCount: 1 },
    ],
  });
});

test('a query has a join only if the address does not identify the edge', async () => {
  const { edges } = await buildMap([
    client('web', at('a'), server('a')),
    ...['b', 'c'].map((service) => client('web', at('proxy'), server(service))),
  ]);
  expect(edges.map(({ query }) => query)).toEqual([
    'service:web to_host:a:80',
    'service:web callee:b',
    'service:web callee:c',
  ]);
});

test('counts the requests without a known caller as other calls', async () => {
  const lostCall = { ...client('web', {}, server('cart')), isLost: true };
  const { nodes } = await buildMap([server('cart'), lostCall, client('web', {}, server('cart'))]);
  expect(nodes).toEqual([
    { name: 'cart', kind: 'service', otherCalls: 2 },
    { name: 'web', kind: 'service' },
  ]);
});

test("one tenant's spans neither answer the calls of another, nor explain its addresses", async () => {
  const startMs = reserveSecond();
  await send([client('web', at('app'), server('cart'))], startMs, 'prod');
  await send([failed(client('web', at('app')))], startMs, 'test');
  expect(formatEdges(await fetchMap(startMs, 'prod|test'))).toEqual(['web > app: 1/1', 'web > cart: 1/0']);
});

const listNumbers = (length: number): number[] => Array.from({ length }, (_, index) => index);

test.each([
  [limits.mapPeersPerServiceMax, 'host0', 1, 'browser'],
  [limits.mapPeersPerServiceMax + 1, 'hosts of crawler', limits.mapPeersPerServiceMax, 'crawler'],
])('of %i hosts, the first is the node %s, and the others keep their edges', async (hostCount, to, calls, from) => {
  // The limit also applies to each edge table, which covers the spans of other tests. These services are in no other.
  const hosts = listNumbers(hostCount - 1).map((index) => at(`host${index}`));
  const unanswered = [...hosts, at('10.0.0.1'), { ...postgres, ...at('db') }].map((values) => client(from, values));
  const startMs = reserveSecond();
  await send([...unanswered, client(from, at('c'), server('cart'))], startMs);
  const map = await getJson<ServiceMap>(`${node.url}/api/v1/map`, toRange(startMs, startMs + 1_000));
  expect(formatEdges(map)).toEqual(
    expect.arrayContaining(
      ['10.0.0.1: 1/0', 'cart: 1/0', 'db: 1/0', `${to}: ${calls}/0`].map((edge) => `${from} > ${edge}`),
    ),
  );
});

/** Returns spans with more peers of each kind than the map tells apart. */
const listCrowdedSpans = (service: string): CallTree[] =>
  listNumbers(limits.mapPeersPerServiceMax + 1).flatMap((port) => [
    client(service, at('host', port)),
    client(service, at('10.1.1.1', port)),
    client(service, { ...postgres, ...at('db', port) }),
    producer(service, queue(`q${port}`)),
    consumer(service, queue(`q${port}`)),
  ]);

const awkwardNames = ['web', '', 'a "b" \\c', 'x) or (y', 'pre*', '/re/', 'größe\n', '404', 'error'];

function generateTree(random: SeededRandom, names: readonly string[], depth: number, above?: CallTree): CallTree {
  const isLocal = above !== undefined && random.below(above.kind === 'client' ? 4 : 2) === 0;
  const kind = random.pick([
    'internal',
    'server',
    'server',
    'client',
    'client',
    'client',
    'producer',
    'consumer',
  ] as const);
  const host = random.pick([...names, 'localhost', '10.0.0.1', '10.0.0.2', '::1']);
  const values = random.pick<AttributeValues>([
    {},
    at(host, random.pick([80, 81])),
    at(host),
    { 'peer.service': host },
    { 'url.full': `http://app:${random.pick([80, 81])}/${random.below(9)}` },
    { ...postgres, ...random.pick([{}, at(host)]) },
    { ...queue(host), 'messaging.operation.type': random.pick(['send', 'receive', 'settle']) },
    { 'messaging.system.name': 'kafka', ...at(host) },
  ]);
  const tree: CallTree = {
    service: isLocal ? above.service : random.pick(names),
    kind,
    values,
    isFailed: random.below(4) === 0,
    isLost: random.below(12) === 0,
    sharesId: kind === 'server' && above?.kind === 'client' && random.below(3) === 0,
    // The attributes of a link do not name the peer.
    fields: {
      links: [{ ...link.links[0], attributes: [{ key: 'messaging.destination.name', value: { stringValue: host } }] }],
    },
  };
  const children = Array.from({ length: depth === 0 ? 0 : random.below(3) }, () =>
    generateTree(random, names, depth - 1, tree),
  );
  // Only one span can be the other side of a call.
  return { ...tree, children: children.map((child, index) => (index === 0 ? child : { ...child, sharesId: false })) };
}

test.each([
  { tenants: ['default'], hasManyPeers: false },
  { tenants: ['prod', 'test'], hasManyPeers: false },
  { tenants: ['default'], hasManyPeers: true },
])(
  'the query of every edge selects its calls and failures in random traces, with %j',
  async ({ tenants, hasManyPeers }) => {
    const random = new SeededRandom(3 * testSeed + (hasManyPeers ? 0 : tenants.length));
    const first = random.below(awkwardNames.length);
    const names = [...awkwardNames, ...awkwardNames].slice(first, first + 3);
    const startMs = reserveSecond();
    for (const tenant of tenants) {
      const spans = Array.from({ length: 25 }, (_, index) =>
        listTreeSpans(`${startMs} ${index}`, generateTree(random, names, 4), () => startMs + random.below(1_000)),
      ).flat();
      // Spans arrive in any order, and some twice.
      const copies = spans.flatMap((span) => (random.below(10) === 0 ? [span, span] : [span]));
      for (const batch of Map.groupBy(copies, () => random.below(3)).values())
        await sendSpans(node.url, batch, { 'x-scope-orgid': tenant });
    }
    const crowded = random.pick(names);
    if (hasManyPeers) await send([internal(crowded, {}, ...listCrowdedSpans(crowded))], startMs + 500);
    // The range cuts through traces.
    const range = toRange(startMs + 100, startMs + 900);
    const { edges } = await fetchCheckedMap(node.url, range, { 'x-scope-orgid': tenants.join('|') });
    expect(edges.length).toBeGreaterThan(5);
  },
);
