/** Lines of the service map, from counted calls and the traces of a few of them. */
import { expect, test } from 'vitest';
import { toSingleValueHistogram } from '../../../src/common/duration-histogram.ts';
import type { Callee } from '../../../src/query/analysis/callee-resolver.ts';
import { findDependencies, buildServiceMap } from '../../../src/query/analysis/service-map-builder.ts';
import type { CallGraph } from '../../../src/query/analysis/call-graph.ts';
import type { CallSeries } from '../../../src/query/aggregate/call-rates.ts';

const called = (name: string, kind: string, to: string, calls: number): CallSeries => ({
  ...{ name, kind, to },
  calls: [calls, 1],
  errors: [1, 0],
  durations: [[0, calls], [1]],
  fineDurations: [toSingleValueHistogram(2), null],
});
const nobody: Callee = { service: null, database: null, broker: null };
const everything = { at: null, hops: 1 };

/** `answers`: by address. */
function mapOf(
  series: readonly CallSeries[],
  answers: Readonly<Record<string, readonly Partial<Callee>[]>>,
  joined: CallGraph = { nodes: [], edges: [] },
): ReturnType<typeof buildServiceMap> {
  const lines = findDependencies(series).map((line) => {
    const callees = (answers[line.series.to ?? ''] ?? []).map((one) => ({ ...nobody, ...one }));
    return { ...line, callees };
  });
  return buildServiceMap(series, lines, joined, everything);
}

const textsOf = ({ edges }: ReturnType<typeof buildServiceMap>): string[] =>
  edges.map(({ from, to, calls, about }) => `${from} > ${to}: ${about === true ? 'about ' : ''}${calls}`);

test('several addresses of a service are one line, and its query has all of them', () => {
  const series = [called('web', 'client', 'ledger.svc', 4), called('web', 'client', 'ledger', 2)];
  const map = mapOf(series, { 'ledger.svc': [{}, { service: 'ledger' }], ledger: [{ service: 'ledger' }] });
  expect(map.edges).toMatchObject([
    { from: 'web', to: 'ledger', calls: 8, errors: 2, query: 'service:web (to:ledger.svc or to:ledger)' },
  ]);
});

test('services that share an address are behind it, with estimates', () => {
  const map = mapOf([called('web', 'client', 'proxy', 9)], { proxy: [{ service: 'a' }, { service: 'b' }] });
  expect(textsOf(map)).toEqual(['web > proxy: 10', 'proxy > a: about 5', 'proxy > b: about 5']);
  expect(map.nodes).toContainEqual({ name: 'a', kind: 'service' });
});

test('localhost is another place for each caller', () => {
  const map = mapOf([called('a', 'client', 'localhost', 5), called('b', 'client', 'localhost', 3)], {
    localhost: [{ database: 'redis' }],
  });
  expect(textsOf(map)).toEqual(['a > localhost of a: 6', 'b > localhost of b: 4']);
  expect(map.nodes).toContainEqual({ name: 'localhost of a', kind: 'database', system: 'redis' });
});

test('messages go to a queue and come from it, also if a service has its name', () => {
  const series = [called('shop', 'producer', 'mail', 5), called('mail', 'consumer', 'mail', 4)];
  const map = mapOf(series, { mail: [{ broker: 'kafka' }] });
  expect(textsOf(map)).toEqual(['shop > mail (kafka): 6', 'mail (kafka) > mail: 5']);
  expect(map.edges[0]?.query).toBe('service:shop to:mail');
});

test('a service can serve more calls than the others made', () => {
  const series = [called('web', 'client', 'cart', 4), called('cart', 'server', '', 9)];
  const { nodes } = mapOf(series, { cart: [{ service: 'cart' }] });
  expect(nodes).toEqual([
    { name: 'web', kind: 'service' },
    { name: 'cart', kind: 'service', otherCalls: 5 },
  ]);
});
