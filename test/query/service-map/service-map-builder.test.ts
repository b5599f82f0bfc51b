/** Builds the edges of the service map from call counts and the callees of a few sampled calls. */
import { expect, test } from 'vitest';
import { toSingleValueHistogram } from '../../../src/common/duration-histogram.ts';
import { findDependencies, buildServiceMap } from '../../../src/query/service-map/service-map-builder.ts';
import type { BackendCalls } from '../../../src/query/service-map/call-graph.ts';
import type { CallSeries } from '../../../src/query/statistics/call-rates.ts';

/** Returns a series of two steps with `calls + 1` calls in total, one of which failed. */
const createSeries = (name: string, kind: string, to: string, calls: number): CallSeries => ({
  ...{ name, kind, to },
  calls: [calls, 1],
  errors: [1, 0],
  durations: [[0, calls], [1]],
  fineDurations: [toSingleValueHistogram(2), null],
});
const sampledCall: BackendCalls = {
  ...{ caller: '', kind: '', address: '', service: null, database: null, broker: null },
  ...{ about: true, calls: 1, errors: 0, durations: [], fineDurations: toSingleValueHistogram(2) },
};
const wholeMap = { at: null, hops: 1 };

function buildMap(
  series: readonly CallSeries[],
  calleesByAddress: Readonly<Record<string, readonly Partial<BackendCalls>[]>>,
): ReturnType<typeof buildServiceMap> {
  const dependencies = findDependencies(series).map((dependency) => ({
    ...dependency,
    backends: (calleesByAddress[dependency.series.to ?? ''] ?? []).map((callee) => ({ ...sampledCall, ...callee })),
  }));
  return buildServiceMap(series, dependencies, { nodes: [], edges: [] }, wholeMap);
}

const formatEdges = ({ edges }: ReturnType<typeof buildServiceMap>): string[] =>
  edges.map(({ from, to, calls, about }) => `${from} > ${to}: ${about === true ? 'about ' : ''}${calls}`);

test('merges several addresses of a service into one edge whose query covers all of them', () => {
  const series = [createSeries('web', 'client', 'ledger.svc', 4), createSeries('web', 'client', 'ledger', 2)];
  const map = buildMap(series, { 'ledger.svc': [{}, { service: 'ledger' }], ledger: [{ service: 'ledger' }] });
  expect(map.edges).toMatchObject([
    { from: 'web', to: 'ledger', calls: 8, errors: 2, query: 'service:web (to:ledger.svc or to:ledger)' },
  ]);
});

test('places services that share an address behind that address, with estimated counts', () => {
  const map = buildMap([createSeries('web', 'client', 'proxy', 9)], { proxy: [{ service: 'a' }, { service: 'b' }] });
  expect(formatEdges(map)).toEqual(['web > proxy: 10', 'proxy > a: about 5', 'proxy > b: about 5']);
  expect(map.nodes).toContainEqual({ name: 'a', kind: 'service' });
});

test('divides the calls of an address as the estimate does', () => {
  const proxy = [
    { service: 'a', calls: 90 },
    { service: 'b', calls: 10 },
    { service: null, calls: 100 },
  ];
  expect(formatEdges(buildMap([createSeries('web', 'client', 'proxy', 199)], { proxy }))).toEqual([
    'web > proxy: 200',
    'proxy > a: about 180',
    'proxy > b: about 20',
  ]);
});

test('attributes the errors of an address to the backends that failed in the sample', () => {
  const series = { ...createSeries('web', 'client', 'proxy', 99), errors: [30, 0] };
  const proxy = [
    { service: 'a', calls: 8, errors: 0 },
    { service: 'b', calls: 8, errors: 4 },
  ];
  const map = buildMap([series], { proxy });
  expect(map.edges).toMatchObject([
    { to: 'proxy', calls: 100, errors: 30 },
    { to: 'a', about: true, calls: 50, errors: 0 },
    { to: 'b', about: true, calls: 50, errors: 30 },
  ]);
});

test('treats localhost as a separate node for each caller', () => {
  const map = buildMap([createSeries('a', 'client', 'localhost', 5), createSeries('b', 'client', 'localhost', 3)], {
    localhost: [{ database: 'redis' }],
  });
  expect(formatEdges(map)).toEqual(['a > localhost of a: 6', 'b > localhost of b: 4']);
  expect(map.nodes).toContainEqual({ name: 'localhost of a', kind: 'database', system: 'redis' });
});

test('routes messages through a queue node, even if a service has the same name', () => {
  const series = [createSeries('shop', 'producer', 'mail', 5), createSeries('mail', 'consumer', 'mail', 4)];
  const map = buildMap(series, { mail: [{ broker: 'kafka' }] });
  expect(formatEdges(map)).toEqual(['shop > mail (kafka): 6', 'mail (kafka) > mail: 5']);
  expect(map.edges[0]?.query).toBe('service:shop to:mail');
});

test('reports the calls that a service served beyond those of its known callers', () => {
  const series = [createSeries('web', 'client', 'cart', 4), createSeries('cart', 'server', '', 9)];
  const { nodes } = buildMap(series, { cart: [{ service: 'cart' }] });
  expect(nodes).toEqual([
    { name: 'web', kind: 'service' },
    { name: 'cart', kind: 'service', otherCalls: 5 },
  ]);
});

test('does not subtract consumed messages from the calls that a service served', () => {
  const { nodes } = buildMap([createSeries('cart', 'server', '', 9), createSeries('cart', 'consumer', 'jobs', 50)], {});
  expect(nodes).toContainEqual({ name: 'cart', kind: 'service', otherCalls: 10 });
});

test('keeps a shared address separate from a service with the same name', () => {
  const series = [createSeries('web', 'client', 'cart', 9), createSeries('cart', 'server', '', 4)];
  expect(formatEdges(buildMap(series, { cart: [{ service: 'cart' }, { service: 'canary' }] }))).toEqual([
    'web > cart (address): 10',
    'cart (address) > canary: about 5',
    'cart (address) > cart: about 5',
  ]);
});
