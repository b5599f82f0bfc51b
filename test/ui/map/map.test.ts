/** What the map shows around a service, where the arrow keys lead, and what finds a service and the traces behind a line. */
import type { MapNode } from '../../../src/common/http-answers.ts';
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { alarm, alarmColour } from '../../../ui/views/map/alarm.ts';
import { found } from '../../../ui/views/map/find-service.ts';
import { placed } from '../../../ui/views/map/layout.ts';
import { around, busiest, partOf } from '../../../ui/views/map/surroundings.ts';
import { queryOver } from '../../../ui/views/map/traces-over.ts';
import { type Spot, walk } from '../../../ui/views/map/walk.ts';
import { mapOf } from './maps.ts';

const shop = mapOf('web>cart:5 web>pay:2 app>pay:1 cart>db:9 pay>bank:2 bank>audit:1');
const namesOf = ({ nodes }: { readonly nodes: readonly MapNode[] }): string[] =>
  nodes.map(({ name }) => name).toSorted();

test('around a service are its callers and what it calls, and one hop further what else its callers call', () => {
  expect(namesOf(around(shop, 'pay', 1))).toEqual(['app', 'bank', 'pay', 'web']);
  expect(namesOf(around(shop, 'pay', 2))).toEqual(['app', 'audit', 'bank', 'cart', 'pay', 'web']);
  expect(namesOf(around(shop, 'nobody', 2))).toEqual([]);
  const nodes = shop.nodes.map((node): MapNode => (node.name === 'db' ? { ...node, kind: 'database' } : node));
  expect(busiest({ ...shop, nodes })).toBe('cart');
  expect(
    busiest({ ...shop, nodes: nodes.map((node) => (node.name === 'web' ? { ...node, otherCalls: 6 } : node)) }),
  ).toBe('web');
  expect(busiest({ nodes: [], edges: [] })).toBeNull();
  const guesses = mapOf('web>web:9000').edges.map((edge) => ({ ...edge, about: true as const }));
  expect(busiest({ nodes, edges: [...shop.edges, ...guesses] })).toBe('cart');
  expect(busiest({ nodes, edges: guesses })).toBe('web');
});

test('without a service in the middle, everything is shown, however much there is', () => {
  const calls = Array.from({ length: 200 }, (_, index) => `s${index}>s${index + 1} s${index}>db${index}`);
  const map = mapOf(calls.join(' '));
  expect(partOf(map, null, 1)).toEqual({ ...map, at: null });
  expect(namesOf(partOf(map, 's3', 1))).toEqual(['db3', 's2', 's3', 's4']);
});

test('arrow keys go along calls and between them', () => {
  const map = placed(shop.nodes, shop.edges);
  const go = (spot: Spot, ...directions: readonly Parameters<typeof walk>[2][]): Spot =>
    directions.reduce((at, direction) => walk(map, at, direction), spot);
  expect(go({ name: 'web' }, 'right')).toMatchObject({ from: 'web', to: 'cart' });
  expect(go({ name: 'web' }, 'right', 'right', 'right', 'right')).toEqual({ name: 'db' });
  expect(go({ name: 'db' }, 'right')).toEqual({ name: 'db' });
  expect(go({ name: 'pay' }, 'left')).toMatchObject({ from: 'web', to: 'pay' });
  const others = [go({ name: 'pay' }, 'left', 'up'), go({ name: 'pay' }, 'left', 'down')];
  expect(others).toContainEqual({ from: 'app', to: 'pay', pivot: 'to' });
  // It is on one side only.
  expect(others).toContainEqual({ from: 'web', to: 'pay', pivot: 'to' });
  expect(go({ name: 'gone' }, 'down')).toEqual({ name: 'gone' });
});

test('red grows with the share of failures, and the lines of a healthy system have none', () => {
  const alarmOf = (errors: number, calls = 10_000): number => alarm({ errors, calls });
  for (const errors of [0, 10, 50, 100]) expect(alarmOf(errors)).toBe(0);
  const some = [200, 400, 800, 2_000].map((errors) => alarmOf(errors));
  expect(some).toEqual([...new Set(some)].toSorted((a, b) => a - b));
  expect(some[0]).toBeLessThan(0.3);
  expect(some[3]).toBe(1);
  // One of a few calls can be chance.
  expect(alarmOf(1, 40)).toBeLessThan(alarmOf(25, 1_000));
  expect(alarmColour({ errors: 9, calls: 10_000 }, 'bar')).toContain('var(--error) 0%, var(--bar)');
});

test('a part of a name finds a service, the nearest first', () => {
  const { nodes } = mapOf('svc-100>my-svc-10 svc-10-gate>mysvc-10 web>svc-10-gate');
  const namesFor = (text: string) => found(nodes, text).map(({ name }) => name);
  expect(namesFor('SVC-10')).toEqual(['svc-100', 'svc-10-gate', 'my-svc-10', 'mysvc-10']);
  expect(namesFor('svc-10-')).toEqual(['svc-10-gate']);
  expect([namesFor('nobody'), namesFor(' ')]).toEqual([[], []]);
  const databases = nodes.map((node): MapNode => (node.name === 'svc-100' ? { ...node, kind: 'database' } : node));
  expect(found(databases, 'svc-10')[0]?.name).toBe('svc-10-gate');
});

test.each(['cart', '<img src=x onerror=alert(1)>', 'سلة', '', 'a"b'])(
  'traces over calls of %j can be searched for',
  (name) => {
    for (const kind of ['service', 'database', 'messaging'] as const)
      for (const edge of [
        { from: name, to: 'other' },
        { from: 'other', to: name },
      ])
        for (const isFailed of [false, true])
          expect(() =>
            parseQuery(`${queryOver(edge, (one) => (one === name ? kind : 'service'), isFailed)} last:1h`),
          ).not.toThrow();
  },
);
