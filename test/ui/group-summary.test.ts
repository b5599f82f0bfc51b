/** Tests the headline of the groups view, and the detection of a slow group. */
import { expect, test } from 'vitest';
import type { GroupsResponse } from '../../src/common/api-types.ts';
import {
  computeQuantileNs,
  mergeDurations,
  scaleHistogram,
  toSingleValueHistogram,
} from '../../src/common/duration-histogram.ts';
import { describeGroups, findSlowGroup } from '../../ui/views/groups/group-summary.ts';

/** Creates a group whose fast spans take 10 ms, and whose slow spans take 200 ms. */
function createGroup(value: string, fastCount: number, slowCount: number): GroupsResponse['groups'][number] {
  const fineDurations = mergeDurations([
    scaleHistogram(toSingleValueHistogram(10e6), fastCount),
    scaleHistogram(toSingleValueHistogram(200e6), slowCount),
  ]);
  const [p50Ns, p95Ns] = [computeQuantileNs(fineDurations, 0.5), computeQuantileNs(fineDurations, 0.95)];
  return {
    value,
    query: null,
    calls: [fastCount + slowCount],
    errors: [0],
    longestNs: 200e6,
    p50Ns,
    p95Ns,
    fineDurations,
  };
}

const createResponse = (...groups: GroupsResponse['groups']): GroupsResponse => ({
  ...{ fromMs: 0, stepMs: 60_000, others: null, without: null, counted: 'all', summarisedFrom: null },
  groups,
});

test('names a group that is significantly slower than the rest', () => {
  const response = createResponse(createGroup('elm', 950, 50), createGroup('oak', 2, 38));
  expect(findSlowGroup(response)).toMatchObject({ value: 'oak', p50Ns: 200e6 });
});

test('names no group whose median is higher by chance', () => {
  expect(findSlowGroup(createResponse(createGroup('elm', 600, 400), createGroup('oak', 5, 7)))).toBeNull();
});

test('names a slow group from estimated counts only if enough spans were sampled', () => {
  const response = createResponse(createGroup('elm', 50_000, 0), createGroup('oak', 0, 200));
  expect(findSlowGroup({ ...response, counted: { share: 0.5 } })?.value).toBe('oak');
  expect(findSlowGroup({ ...response, counted: { share: 0.01 } })).toBeNull();
});

test('states the number of values, or the absence of spans, only if the counts are exact', () => {
  const summarize = (response: GroupsResponse): string => describeGroups(response, 'host', 'today');
  const group = createGroup('elm', 9, 0);
  const sampled = { counted: { share: 0.1 } };
  expect(summarize(createResponse(group))).toContain('had 1 value');
  expect(summarize({ ...createResponse(group), ...sampled })).toContain('at least 1 value');
  expect(summarize({ ...createResponse(group), others: group })).toContain('more than 1 value');
  expect(summarize({ ...createResponse(), ...sampled })).toContain('No sampled spans');
  expect(summarize({ ...createResponse(), ...sampled, without: group })).toContain('No sampled span has host');
});
