/** The service map against a plain list of the calls that were sent. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

const minuteMs = 60_000;
/** In the last hour that is over. */
const fromMs = 60 * minuteMs * Math.floor(Date.now() / minuteMs / 60 - 1);
const toMs = fromMs + 50 * minuteMs;
const range = `from=${fromMs}000000&to=${toMs}000000`;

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
  { from: 'web', address: 'proxy.svc', by: 'cards' },
  { from: 'web', address: 'proxy.svc', by: 'loans' },
];

const random = new SeededRandom(35);
const calls = Array.from({ length: 600 }, () => ({
  ...random.pick(kinds),
  isFailed: random.below(7) === 0,
  startMs: fromMs + random.below(49 * minuteMs),
}));
/** Calls that `accounts` served for others. */
const fromBrowsers = 12;

const idOf = (number: number, length: number): string => number.toString(16).padStart(length, '0');
const attribute = (key: string, stringValue: string): object => ({ key, value: { stringValue } });
const spanOf = (service: string, span: object): object => ({
  resource: { attributes: [attribute('service.name', service)] },
  scopeSpans: [{ spans: [span] }],
});

function spansOf({ from, address, by, system, isFailed, startMs }: (typeof calls)[number], at: number): object[] {
  const common = {
    traceId: idOf(at + 1, 32),
    startTimeUnixNano: `${startMs}000000`,
    endTimeUnixNano: `${startMs + 1 + (at % 90)}000000`,
    ...(isFailed ? { status: { code: 2 } } : {}),
  };
  const attributes = [
    attribute('server.address', address),
    ...(system === undefined ? [] : [attribute('db.system.name', system)]),
  ];
  const [call, served] = [idOf(2 * at + 1, 16), idOf(2 * at + 2, 16)];
  return [
    spanOf(from, { ...common, spanId: call, name: 'GET', kind: 3, attributes }),
    ...(by === undefined ? [] : [spanOf(by, { ...common, spanId: served, parentSpanId: call, name: '/', kind: 2 })]),
  ];
}

let node: OneNode;

const json = async <Body>(path: string): Promise<Body> => {
  const answer = await fetch(node.url + path);
  const text = await answer.text();
  expect(answer.status, text).toBe(200);
  return JSON.parse(text) as Body;
};
const mapOf = (more = ''): Promise<{ readonly nodes: readonly MapNode[]; readonly edges: readonly MapEdge[] }> =>
  json(`/api/v1/map?${range}${more}`);

beforeAll(async () => {
  node = await OneNode.start();
  const browsers = Array.from({ length: fromBrowsers }, (_, at) =>
    spanOf('accounts', {
      ...{ traceId: idOf(9_000 + at, 32), spanId: idOf(9_000 + at, 16), name: '/', kind: 2 },
      startTimeUnixNano: `${fromMs + at}000000`,
      endTimeUnixNano: `${fromMs + at}000000`,
    }),
  );
  const resourceSpans = [...calls.flatMap(spansOf), ...browsers];
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ resourceSpans });
  const { status } = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body });
  expect(status).toBe(200);
});
afterAll(() => node.stop());

/** The node that calls to an address lead to. */
function placeOf({ from, address, by }: Call): string {
  if (address === 'proxy.svc' || by === undefined) return address === 'localhost' ? `localhost of ${from}` : address;
  return by;
}

test('has all calls, by the service or the address that they went to', async () => {
  const { nodes, edges } = await mapOf();
  const exact = edges.filter(({ about }) => about !== true);
  const due = Map.groupBy(calls, (call) => `${call.from} > ${placeOf(call)}`);
  expect(new Map(exact.map(({ from, to, calls: count, errors }) => [`${from} > ${to}`, [count, errors]]))).toEqual(
    new Map([...due].map(([name, all]) => [name, [all.length, all.filter(({ isFailed }) => isFailed).length]])),
  );
  const kindOf = new Map(nodes.map(({ name, kind, system }) => [name, system ?? kind]));
  expect(Object.fromEntries(kindOf)).toEqual({
    ...{ web: 'service', accounts: 'service', ledger: 'service', cards: 'service', loans: 'service' },
    ...{
      'ledger-db': 'postgresql',
      'push.example': 'outside',
      'localhost of cards': 'outside',
      'proxy.svc': 'outside',
    },
  });
  expect(nodes.find(({ name }) => name === 'accounts')?.otherCalls).toBe(fromBrowsers);
  expect(nodes.find(({ name }) => name === 'ledger')?.otherCalls).toBeUndefined();
});

test('the query of a line finds exactly its spans', async () => {
  const { edges } = await mapOf();
  const exact = edges.filter(({ about }) => about !== true);
  for (const { query = '', calls: count, errors } of exact)
    for (const [q, due] of [
      [query, count],
      [`${query} error`, errors],
    ] as const) {
      const path = `/api/v1/traces/histogram?${range}&q=${encodeURIComponent(q)}`;
      const { counts } = await json<{ readonly counts: readonly number[] }>(path);
      expect([q, counts.reduce((sum, one) => sum + one, 0)]).toEqual([q, due]);
    }
  expect(exact.map(({ query }) => query)).toContain('service:accounts to:ledger.bank.svc');
});

test('is the same after each reload', async () => {
  const first = await mapOf();
  for (let reload = 0; reload < 20; reload += 1) expect(await mapOf()).toEqual(first);
});

describe('other readers', () => {
  test('around one service', async () => {
    const { nodes } = await mapOf('&at=ledger');
    expect(nodes.map(({ name }) => name).toSorted()).toEqual(['accounts', 'ledger', 'ledger-db']);
  });

  test('Jaeger and Zipkin get the services', async () => {
    const { data } = await json<{ readonly data: readonly object[] }>(
      `/jaeger/api/dependencies?endTs=${toMs}&lookback=${toMs - fromMs}`,
    );
    const callCount = calls.filter(({ by }) => by === 'ledger').length;
    expect(data).toContainEqual({ parent: 'accounts', child: 'ledger', callCount });
    expect(JSON.stringify(data)).not.toContain('push.example');
    const found = await json<readonly object[]>(`/zipkin/api/v2/dependencies?endTs=${toMs}&lookback=${toMs - fromMs}`);
    expect(found).toContainEqual(expect.objectContaining({ parent: 'accounts', child: 'ledger', callCount }));
  });

  test('versions of a service, by the minute', async () => {
    const { series } = await json<{ readonly series: readonly { readonly name: string }[] }>(
      `/api/v1/services/web/red?by=version&${range}`,
    );
    expect(series.map(({ name }) => name)).toEqual(['']);
  });
});
