/** Tests what the map states about its edges, and the links behind their counts. */
import { expect, test } from 'vitest';
import type { MapEdge } from '../../../src/common/api-types.ts';
import { buildEdgeLink } from '../../../ui/views/map/edge-counts.tsx';
import { describeEdgeStats } from '../../../ui/views/map/edge-description.tsx';
import { describeHealthyEdges } from '../../../ui/views/map/map-headline.tsx';
import type { ServiceMap } from '../../../ui/views/map/service-map.ts';
import { parseTestMap } from './fixtures.ts';

const parseEdge = (text: string): MapEdge => parseTestMap(text).edges[0] as MapEdge;

test.each([
  ['web>bank:5040/1260', 3_600, '5,040 calls (1.40/s), 1,260 failed (25%).'],
  ['web>bank:10', 86_400, '10 calls, no errors.'],
  ['web>bank:1/1', 86_400, '1 call, 1 failed (100%).'],
])('describes %s over %d s by its counts', (edge, periodSeconds, description) => {
  expect(describeEdgeStats(parseEdge(edge), periodSeconds)).toBe(description);
});

test.each<[Partial<ServiceMap>, boolean]>([
  [{}, true],
  [{ more: true }, false],
  [{ hasExpired: true }, false],
  [{ hasSplitTraces: true }, false],
  [{ edges: [] }, false],
])('claims that no call failed on a map with %j: %s', (fields, claimsNone) => {
  const map = { ...parseTestMap('web>bank:500'), ...fields };
  expect(describeHealthyEdges(map, map.edges).startsWith('None')).toBe(claimsNone);
});

test("links each count to the edge's query, and an edge without a query to nothing", () => {
  const edge = parseEdge('web>bank:16/4');
  const query = 'service:web (callee:bank or to_host:bank:80 -callee:*)';
  const readQuery = (link: string | null) => new URLSearchParams(link?.split('?')[1]).get('q');
  expect(readQuery(buildEdgeLink({ ...edge, query }, 'calls'))).toBe(`${query} last:1h`);
  expect(readQuery(buildEdgeLink({ ...edge, query }, 'errors'))).toBe(`${query} error last:1h`);
  expect(buildEdgeLink(edge, 'calls')).toBeNull();
});
