/** Compares the service map with a plain list of the calls that were exported. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const minuteMs = 60_000;
/** The start of the last complete hour. */
const fromMs = 60 * minuteMs * Math.floor(Date.now() / minuteMs / 60 - 1);
const toMs = fromMs + 50 * minuteMs;
const range = `from=${fromMs}000000&to=${toMs}000000`;

interface Call {
  readonly from: string;
  readonly address: string;
  /** The service that records a server span under the call, if any. */
  readonly callee?: string;
  readonly system?: string;
}

const callKinds: readonly Call[] = [
  { from: 'web', address: 'accounts.svc', callee: 'accounts' },
  { from: 'web', address: 'accounts', callee: 'accounts' },
  { from: 'accounts', address: 'ledger.bank.svc', callee: 'ledger' },
  { from: 'ledger', address: 'ledger-db', system: 'postgresql' },
  { from: 'accounts', address: 'push.example' },
  { from: 'accounts', address: 'localhost', callee: 'cards' },
  { from: 'cards', address: 'localhost' },
  { from: 'web', address: 'proxy.svc', callee: 'cards' },
  { from: 'web', address: 'proxy.svc', callee: 'loans' },
];

const random = new SeededRandom(35);
const calls = Array.from({ length: 600 }, () => ({
  ...random.pick(callKinds),
  isFailed: random.below(7) === 0,
  startMs: fromMs + random.below(49 * minuteMs),
}));
/** The number of calls to `accounts` from uninstrumented clients. */
const browserCalls = 12;

const makeId = (number: number, length: number): string => number.toString(16).padStart(length, '0');
const attribute = (key: string, stringValue: string): object => ({ key, value: { stringValue } });
const wrapSpan = (service: string, span: object): object => ({
  resource: { attributes: [attribute('service.name', service)] },
  scopeSpans: [{ spans: [span] }],
});

function createCallSpans(
  { from, address, callee, system, isFailed, startMs }: (typeof calls)[number],
  index: number,
): object[] {
  const common = {
    traceId: makeId(index + 1, 32),
    startTimeUnixNano: `${startMs}000000`,
    endTimeUnixNano: `${startMs + 1 + (index % 90)}000000`,
    ...(isFailed ? { status: { code: 2 } } : {}),
  };
  const attributes = [
    attribute('server.address', address),
    ...(system === undefined ? [] : [attribute('db.system.name', system)]),
  ];
  const [call, serverSpanId] = [makeId(2 * index + 1, 16), makeId(2 * index + 2, 16)];
  return [
    wrapSpan(from, { ...common, spanId: call, name: 'GET', kind: 3, attributes }),
    ...(callee === undefined
      ? []
      : [wrapSpan(callee, { ...common, spanId: serverSpanId, parentSpanId: call, name: '/', kind: 2 })]),
  ];
}

let node: TestNode;

const fetchJson = async <Body>(path: string): Promise<Body> => {
  const response = await fetch(node.url + path);
  const text = await response.text();
  expect(response.status, text).toBe(200);
  return JSON.parse(text) as Body;
};
const fetchMap = (
  extraQuery = '',
): Promise<{ readonly nodes: readonly MapNode[]; readonly edges: readonly MapEdge[] }> =>
  fetchJson(`/api/v1/map?${range}${extraQuery}`);

beforeAll(async () => {
  node = await TestNode.start();
  const browsers = Array.from({ length: browserCalls }, (_, index) =>
    wrapSpan('accounts', {
      ...{ traceId: makeId(9_000 + index, 32), spanId: makeId(9_000 + index, 16), name: '/', kind: 2 },
      startTimeUnixNano: `${fromMs + index}000000`,
      endTimeUnixNano: `${fromMs + index}000000`,
    }),
  );
  const resourceSpans = [...calls.flatMap(createCallSpans), ...browsers];
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ resourceSpans });
  const { status } = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body });
  expect(status).toBe(200);
});
afterAll(() => node.stop());

/** Returns the name of the map node that the call's edge points to. */
function getTargetNode({ from, address, callee }: Call): string {
  return callee ?? (address === 'localhost' ? `localhost of ${from}` : address);
}

test('counts every call, by the service or address that it went to', async () => {
  const { nodes, edges } = await fetchMap();
  const expected = Map.groupBy(calls, (call) => `${call.from} > ${getTargetNode(call)}`);
  expect(new Map(edges.map(({ from, to, calls: count, errors }) => [`${from} > ${to}`, [count, errors]]))).toEqual(
    new Map(
      [...expected].map(([name, edgeCalls]) => [
        name,
        [edgeCalls.length, edgeCalls.filter(({ isFailed }) => isFailed).length],
      ]),
    ),
  );
  const kindByNode = new Map(nodes.map(({ name, kind, system }) => [name, system ?? kind]));
  expect(Object.fromEntries(kindByNode)).toEqual({
    ...{ web: 'service', accounts: 'service', ledger: 'service', cards: 'service', loans: 'service' },
    ...{
      'ledger-db': 'postgresql',
      'push.example': 'outside',
      'localhost of cards': 'outside',
    },
  });
  expect(nodes.find(({ name }) => name === 'accounts')?.otherCalls).toBe(browserCalls);
  expect(nodes.find(({ name }) => name === 'ledger')?.otherCalls).toBeUndefined();
});

test('the query of an edge matches exactly its spans', async () => {
  const { edges } = await fetchMap();
  for (const { query = '', calls: count, errors } of edges)
    for (const [q, expected] of [
      [query, count],
      [`${query} error`, errors],
    ] as const) {
      const path = `/api/v1/traces/histogram?${range}&q=${encodeURIComponent(q)}`;
      const { counts } = await fetchJson<{ readonly counts: readonly number[] }>(path);
      expect([q, counts.reduce((sum, stepCount) => sum + stepCount, 0)]).toEqual([q, expected]);
    }
  expect(edges.map(({ query }) => query)).toContain('service:accounts to_host:ledger.bank.svc');
});

test('returns the same map on every request', async () => {
  const first = await fetchMap();
  for (let reload = 0; reload < 20; reload += 1) expect(await fetchMap()).toEqual(first);
});

describe('related queries', () => {
  test('restricts the map to the neighbors of one service', async () => {
    const { nodes } = await fetchMap('&at=ledger');
    expect(nodes.map(({ name }) => name).toSorted()).toEqual(['accounts', 'ledger', 'ledger-db']);
  });

  test('the Jaeger and Zipkin dependencies include only services', async () => {
    const { data } = await fetchJson<{ readonly data: readonly object[] }>(
      `/jaeger/api/dependencies?endTs=${toMs}&lookback=${toMs - fromMs}`,
    );
    const callCount = calls.filter(({ callee }) => callee === 'ledger').length;
    expect(data).toContainEqual({ parent: 'accounts', child: 'ledger', callCount });
    expect(JSON.stringify(data)).not.toContain('push.example');
    const links = await fetchJson<readonly object[]>(
      `/zipkin/api/v2/dependencies?endTs=${toMs}&lookback=${toMs - fromMs}`,
    );
    expect(links).toContainEqual(expect.objectContaining({ parent: 'accounts', child: 'ledger', callCount }));
  });

  test('groups calls without a service version under the empty name', async () => {
    const { series } = await fetchJson<{ readonly series: readonly { readonly name: string }[] }>(
      `/api/v1/services/web/red?by=version&${range}`,
    );
    expect(series.map(({ name }) => name)).toEqual(['']);
  });
});
