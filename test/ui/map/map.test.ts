/** Tests the service map: neighborhoods, keyboard navigation and service search. */
import type { MapNode } from '../../../src/common/api-types.ts';
import { expect, test } from 'vitest';
import { getEdgeSeverity, getEdgeColor } from '../../../ui/views/map/edge-severity.ts';
import { findServices } from '../../../ui/views/map/find-service.ts';
import { layOutMap } from '../../../ui/views/map/layout.ts';
import { getNeighborhood, findBusiestService, selectSubgraph } from '../../../ui/views/map/subgraph.ts';
import { type MapSelection, moveSelection } from '../../../ui/views/map/keyboard-navigation.ts';
import { parseTestMap } from './fixtures.ts';

const shop = parseTestMap('web>cart:5 web>pay:2 app>pay:1 cart>db:9 pay>bank:2 bank>audit:1');
const getSortedNames = ({ nodes }: { readonly nodes: readonly MapNode[] }): string[] =>
  nodes.map(({ name }) => name).toSorted();

test("selects a service's neighbors within one or two hops, and finds the busiest service", () => {
  expect(getSortedNames(getNeighborhood(shop, 'pay', 1))).toEqual(['app', 'bank', 'pay', 'web']);
  expect(getSortedNames(getNeighborhood(shop, 'pay', 2))).toEqual(['app', 'audit', 'bank', 'cart', 'pay', 'web']);
  expect(getSortedNames(getNeighborhood(shop, 'nobody', 2))).toEqual([]);
  const nodes = shop.nodes.map((node): MapNode => (node.name === 'db' ? { ...node, kind: 'database' } : node));
  expect(findBusiestService({ ...shop, nodes })).toBe('cart');
  expect(
    findBusiestService({
      ...shop,
      nodes: nodes.map((node) => (node.name === 'web' ? { ...node, otherCalls: 6 } : node)),
    }),
  ).toBe('web');
  expect(findBusiestService({ nodes: [], edges: [] })).toBeNull();
});

test('shows the calls among neighbors only from the second hop on', () => {
  const map = parseTestMap('web>cart web>stock cart>stock');
  const listEdges = (hops: number) => getNeighborhood(map, 'web', hops).edges.map(({ from, to }) => `${from}>${to}`);
  expect(listEdges(1)).toEqual(['web>cart', 'web>stock']);
  expect(listEdges(2)).toEqual(['web>cart', 'web>stock', 'cart>stock']);
});

test('shows the whole map when no service is focused, regardless of its size', () => {
  const calls = Array.from({ length: 200 }, (_, index) => `s${index}>s${index + 1} s${index}>db${index}`);
  const map = parseTestMap(calls.join(' '));
  expect(selectSubgraph(map, null, 1)).toEqual({ ...map, center: null });
  expect(getSortedNames(selectSubgraph(map, 's3', 1))).toEqual(['db3', 's2', 's3', 's4']);
});

test('moves along and between edges with the arrow keys', () => {
  const map = layOutMap(shop.nodes, shop.edges);
  const move = (start: MapSelection, ...directions: readonly Parameters<typeof moveSelection>[2][]): MapSelection =>
    directions.reduce((current, direction) => moveSelection(map, current, direction), start);
  expect(move({ name: 'web' }, 'right')).toMatchObject({ from: 'web', to: 'cart' });
  expect(move({ name: 'web' }, 'right', 'right', 'right', 'right')).toEqual({ name: 'db' });
  expect(move({ name: 'db' }, 'right')).toEqual({ name: 'db' });
  expect(move({ name: 'pay' }, 'left')).toMatchObject({ from: 'web', to: 'pay' });
  const siblings = [move({ name: 'pay' }, 'left', 'up'), move({ name: 'pay' }, 'left', 'down')];
  expect(siblings).toContainEqual({ from: 'app', to: 'pay', pivot: 'to' });
  // `pay` has only two incoming edges, so one of the two keys leaves the selection unchanged.
  expect(siblings).toContainEqual({ from: 'web', to: 'pay', pivot: 'to' });
  expect(move({ name: 'gone' }, 'down')).toEqual({ name: 'gone' });
});

test('increases the red tint with the error rate, and leaves healthy edges untinted', () => {
  const getLevel = (errors: number, calls = 10_000): number => getEdgeSeverity({ errors, calls });
  for (const errors of [0, 10, 50, 100]) expect(getLevel(errors)).toBe(0);
  const levels = [200, 400, 800, 2_000].map((errors) => getLevel(errors));
  expect(levels).toEqual([...new Set(levels)].toSorted((a, b) => a - b));
  expect(levels[0]).toBeLessThan(0.3);
  expect(levels[3]).toBe(1);
  // One failure among a few calls may be due to chance.
  expect(getLevel(1, 40)).toBeLessThan(getLevel(25, 1_000));
  expect(getEdgeColor({ errors: 9, calls: 10_000 }, 'bar')).toContain('var(--error) 0%, var(--bar)');
});

test('finds services by substring, with the best match first', () => {
  const { nodes } = parseTestMap('svc-100>my-svc-10 svc-10-gate>mysvc-10 web>svc-10-gate');
  const findNames = (text: string) => findServices(nodes, text).map(({ name }) => name);
  expect(findNames('SVC-10')).toEqual(['svc-100', 'svc-10-gate', 'my-svc-10', 'mysvc-10']);
  expect(findNames('svc-10-')).toEqual(['svc-10-gate']);
  expect([findNames('nobody'), findNames(' ')]).toEqual([[], []]);
  const databases = nodes.map((node): MapNode => (node.name === 'svc-100' ? { ...node, kind: 'database' } : node));
  expect(findServices(databases, 'svc-10')[0]?.name).toBe('svc-10-gate');
});
