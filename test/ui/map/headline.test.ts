/** Tests that the map presents only exact counts as facts. */
import { expect, test } from 'vitest';
import type { MapEdge } from '../../../src/common/api-types.ts';
import { describeEdgeStats } from '../../../ui/views/map/edge-description.tsx';
import { findWorstEdge } from '../../../ui/views/map/edge-severity.ts';
import { describeEdgeFailures, describeHealthyEdges } from '../../../ui/views/map/map-headline.tsx';
import { countUnattributedCalls, dropApportionedErrors, type ServiceMap } from '../../../ui/views/map/service-map.ts';
import { parseTestMap } from './fixtures.ts';

/** Sets `about`, which marks an edge's counts as estimates. */
const toEstimate = (map: ServiceMap): ServiceMap => ({
  ...map,
  edges: map.edges.map((edge) => ({ ...edge, about: true })),
});

test('marks an estimated error rate, and never turns an estimate into a count', () => {
  const describeFirstEdge = (map: ServiceMap): string => describeEdgeFailures(map, map.edges[0] as MapEdge);
  const map = parseTestMap('web>bank:16/4');
  expect(describeFirstEdge(map)).toBe('4 of 16 calls');
  expect(describeFirstEdge(toEstimate(map))).toBe('An estimated 25% of calls');
});

test('claims that no call failed only if all calls were counted', () => {
  const map = parseTestMap('web>bank:500');
  const claimsNone = (candidate: ServiceMap): boolean =>
    describeHealthyEdges(candidate, candidate.edges).startsWith('None');
  expect(claimsNone(map)).toBe(true);
  for (const candidate of [
    toEstimate(map),
    { ...map, more: true as const },
    { ...map, summarisedFrom: 1 },
    { ...map, edges: [] },
  ])
    expect(claimsNone(candidate)).toBe(false);
  expect(describeEdgeStats(toEstimate(map).edges[0] as MapEdge, 60)).toBe('8.33/s (estimated).');
});

test('blames a service behind a load balancer only if its errors were counted exactly', () => {
  const { nodes, ...rest } = parseTestMap('web>balancer:1000/104 balancer>cart:900/99 balancer>bank:100/5');
  const map = {
    ...rest,
    nodes: nodes.map((node) => (node.name === 'balancer' ? { ...node, kind: 'outside' as const } : node)),
  };
  expect(findWorstEdge(dropApportionedErrors(toEstimate(map)).edges)).toMatchObject({ from: 'web', to: 'balancer' });
  expect(dropApportionedErrors(map)).toEqual(map);
});

test('reports calls from unidentified callers only if the edge counts are exact', () => {
  const { nodes, ...rest } = parseTestMap('web>bank:480');
  const map = { ...rest, nodes: nodes.map((node) => ({ ...node, otherCalls: 20 })) };
  expect(countUnattributedCalls(map, 'bank')).toBe(20);
  expect(countUnattributedCalls(toEstimate(map), 'bank')).toBe(0);
});
