/** Tests the layout of service maps of all sizes. */
import { describe, expect, test } from 'vitest';
import { layOutMap, type PlacedMap } from '../../../ui/views/map/layout.ts';
import { getScrollAfterZoom, getInitialScale } from '../../../ui/views/map/viewport.ts';
import { placeEdgeLabels } from '../../../ui/views/map/edge-labels.ts';
import { createLargeMap, parseTestMap } from './fixtures.ts';

const shop = parseTestMap('web>cart:5 web>pay:2 app>pay:1 cart>db:9 pay>bank:2 bank>audit:1');

test('places callers on the left, even with cycles and names such as __proto__', () => {
  const { nodes, edges } = parseTestMap('__proto__>constructor constructor>toString toString>__proto__ a>constructor');
  const map = layOutMap(nodes, edges);
  const x = new Map(map.nodes.map((node) => [node.name, node.x]));
  expect(x.get('a')).toBeLessThan(x.get('constructor') ?? 0);
  expect(map.edges).toHaveLength(4);
  for (const { points } of map.edges) for (const point of points) expect(point.x + point.y).toBeGreaterThan(0);
});

test('places callers above their callees on a narrow screen', () => {
  const map = layOutMap(shop.nodes, shop.edges, true);
  const y = new Map(map.nodes.map((node) => [node.name, node.y]));
  for (const { from, to, points } of map.edges) {
    expect(y.get(from)).toBeLessThan(y.get(to) ?? 0);
    expect(points[0]?.y).toBeLessThan(points.at(-1)?.y ?? 0);
  }
  expect(map.width).toBeLessThan(layOutMap(shop.nodes, shop.edges).width);
});

test('widens only the column of a long name, and spreads a small map over the page', () => {
  const name = 'productcatalogservice-canary';
  const { nodes, edges } = parseTestMap(`web>${name} web>a web>b web>c`);
  const map = layOutMap(nodes, edges);
  const widths = new Map(map.nodes.map((node) => [node.name, node.width]));
  expect(widths.get(name)).toBeGreaterThan(8 * name.length);
  expect(widths.get('web')).toBeLessThan(100);
  expect(map.height).toBeGreaterThan(8 * map.nodeHeight);
});

const hub = parseTestMap(Array.from({ length: 150 }, (_, index) => `hub>s${index}`).join(' '));

/** Lists the overlapping nodes, and the edges that pass behind a node. */
function findOverlaps({ nodes, edges, nodeHeight }: PlacedMap): string[] {
  const isApart = (a: number, b: number, minDistance: number): boolean => Math.abs(a - b) >= minDistance - 0.01;
  const pairs = nodes.flatMap((a, index) => nodes.slice(index + 1).map((b) => [a, b] as const));
  const hidden = edges.flatMap(({ from, to, points }) =>
    points.slice(1).flatMap((end, index) => {
      const start = points[index] ?? end;
      const [x, y] = [(start.x + end.x) / 2, (start.y + end.y) / 2];
      return nodes
        .filter((node) => !isApart(node.x, x, node.width / 2) && !isApart(node.y, y, nodeHeight / 2))
        .map(({ name }) => `${name} hides ${from}>${to}`);
    }),
  );
  return [
    ...pairs
      .filter(([a, b]) => !isApart(a.x, b.x, (a.width + b.width) / 2) && !isApart(a.y, b.y, nodeHeight))
      .map(([a, b]) => `${a.name} is on ${b.name}`),
    ...hidden,
  ];
}

describe.each([
  ['a shop', shop],
  ['60 services', createLargeMap(60)],
  ['a hub that calls 150 services', hub],
])('%s', (_, map) => {
  test.each([false, true])('draws every node and edge without overlaps (narrow screen: %s)', (isNarrow) => {
    const layout = layOutMap(map.nodes, map.edges, isNarrow);
    expect(layout.nodes).toHaveLength(map.nodes.length);
    expect(layout.edges).toHaveLength(map.edges.length);
    expect(findOverlaps(layout)).toEqual([]);
  });
});

test('keeps a map of 100 services readable on about one screen', () => {
  const map = createLargeMap(100);
  const layout = layOutMap(map.nodes, map.edges);
  const screen = { width: 1_412, height: 700 };
  const scale = getInitialScale(layout, screen);
  expect(scale).toBeGreaterThanOrEqual(0.75);
  expect(layout.width * scale).toBeLessThan(1.2 * screen.width);
  expect(layout.height * scale).toBeLessThan(1.5 * screen.height);
});

test('keeps the point under the pointer fixed while zooming', () => {
  expect(getScrollAfterZoom(100, 50, 2)).toBe(250);
  expect(getScrollAfterZoom(250, 50, 0.5)).toBe(100);
});

test("labels only the selected service's edges on a large map, or else the failing ones", () => {
  const { nodes, edges } = parseTestMap(
    `a>s0:100/90 b>s0:100/20 c>s1:1000/2 ${Array.from({ length: 80 }, (_, index) => `hub>s${index}`).join(' ')}`,
  );
  const layout = layOutMap(nodes, edges);
  expect(layout.isDetailed).toBe(false);
  const getLabeledCallers = (...args: Parameters<typeof placeEdgeLabels>) =>
    placeEdgeLabels(...args).map(({ edge }) => edge.from);
  expect(getLabeledCallers(layout, null)).toEqual(['a']);
  expect(getLabeledCallers(layout, { name: 's0' }).toSorted()).toEqual(['a', 'b', 'hub']);
  expect(getLabeledCallers(layout, { from: 'c', to: 's1', pivot: 'to' })).toEqual(['c']);
  const positions = placeEdgeLabels(layout, { name: 'hub' }).map(({ x, y }) => `${x} ${y}`);
  expect(new Set(positions).size).toBe(80);
});
