/**
 * Tests that a view does not claim that something is absent, or that a list is complete, after an incomplete search.
 */
import { h } from 'preact';
import { expect, test } from 'vitest';
import { currentLocation } from '../../ui/router.ts';
import { ExceptionsView } from '../../ui/views/exceptions/exceptions.tsx';
import { MapHeadline, describeHealthyEdges } from '../../ui/views/map/map-headline.tsx';
import { StoryView } from '../../ui/views/story/story.tsx';
import { createPage } from './render.ts';
import { NoSpans } from '../../ui/views/services/no-spans.tsx';
import { describeEmptyComparison } from '../../ui/views/traces/per-operation-differences.ts';
import { ExplanationTable } from '../../ui/views/traces/explanation-table.tsx';
import type { SearchCriteria } from '../../ui/views/traces/search.ts';
import { getChartCoverage } from '../../ui/views/traces/chart-coverage.ts';

test.each([
  [{}, true],
  [{ 'quorate-gaps': 'not-searched; reason=time' }, false],
  [{ 'quorate-gaps': 'not-searched; reason=sample' }, false],
])('with the headers %j, claims that no span recorded an exception: %s', async (headers, isComplete) => {
  const counts = { groups: [], groupCount: 0, total: { spans: 0 }, stepMs: 60_000, isComplete: true };
  const text = await createPage(() => counts, headers).show(h(ExceptionsView, {}));
  expect(text.includes('No spans recorded an exception')).toBe(isComplete);
  expect(text.includes('No exceptions found')).toBe(isComplete);
  expect(text.includes('Not all exceptions could be counted')).toBe(!isComplete);
});

test.each([
  [{}, true],
  // `more` marks a map as incomplete, and `summarisedFrom` means that older spans have not been counted yet.
  [{ more: true }, false],
  [{ summarisedFrom: 1 }, false],
  [{ hasExpired: true }, false],
] as const)('with an empty map and %j, claims that there were no spans: %s', async (coverage, isComplete) => {
  const page = createPage(() => null);
  const map = {
    nodes: [],
    edges: [],
    sample: { spans: 0, of: 0 },
    firstMs: null,
    periodSeconds: 60,
    periodLabel: 'today',
    ...coverage,
  };
  const describeMap = (center: string | null) => page.show(h(MapHeadline, { map, subgraph: { ...map, center } }));
  expect((await describeMap(null)) === 'No services today').toBe(isComplete);
  expect((await page.show(h(NoSpans, { coverage }))).includes('No spans')).toBe(isComplete);
  expect(describeHealthyEdges(map, []).startsWith('No calls')).toBe(isComplete);
  expect((await describeMap('cart')) === 'cart was not seen today').toBe(isComplete);
});

test('the story view keeps the warning about an incomplete page after the next page has loaded', async () => {
  const createTurn = (traceId: string) => ({
    ...{ traceId, startNs: '1', durationNs: '1', root: null, spans: 1, errors: 0, steps: [] },
    tokens: { read: 0, cached: 0, written: 0 },
  });
  const page = createPage(({ pathname, searchParams }) => {
    if (pathname !== '/api/v1/turns') return null;
    return searchParams.has('after')
      ? { turns: [createTurn('b')], next: null, truncated: false }
      : { turns: [createTurn('a')], next: '1', truncated: true };
  });
  currentLocation.value = { path: '/ui/story', parameters: { q: 'order.id=1' } };
  expect(await page.show(h(StoryView, {}))).toContain('traces may be missing');
  const text = await page.click('Load later traces');
  expect(text).toContain('2 traces');
  expect(text).toContain('traces may be missing');
});

test.each([
  [{}, false, true],
  [{}, true, false],
  [{ sampled: true }, false, false],
  [{ hasExpired: true }, false, false],
  [{ inside: 2 }, false, false],
])(
  'with the comparison %j and partial operations (%s), claims no differences: %s',
  (changes, isPartial, isComplete) => {
    const overall = { query: '', inside: 23, outside: 64, differences: [], sampled: false, ...changes };
    expect(
      describeEmptyComparison(overall, { findings: [], comparedCount: 7, isPartial }).includes('No differences'),
    ).toBe(isComplete);
  },
);

test.each([
  ['an exact count', {}, 0, null],
  ['a count that timed out', { searchedTo: '30000000' }, 0, 30],
  ['expired time', {}, 20, 20],
])('hatches the heatmap as needed for %s', (_, counts, expiredToMs, expectedMs) => {
  const steps = { fromMs: 10, stepMs: 100, counts: [0], errors: [0], durations: [], errorDurations: [] };
  const coverage = getChartCoverage({ ...steps, counted: 'all', searchedTo: null, ...counts }, expiredToMs, 'UTC');
  expect(coverage.completeFromMs).toBe(expectedMs);
});

test.each([
  [{}, false],
  [{ 'quorate-gaps': 'split-records' }, true],
])('with the headers %j, the comparison table warns of log records in another cell: %s', async (headers, hasGap) => {
  const table = h(ExplanationTable, {
    comparison: { query: '', inside: 50, outside: 50, differences: [], sampled: false },
    parameters: {},
    group: { id: 'found', name: 'matching traces', parameters: {} },
    groups: [],
    criteria: { q: 'log.severity=error' } as SearchCriteria,
  });
  const text = await createPage(() => ({ groups: [] }), headers).show(table);
  expect(text.includes('in another cell')).toBe(hasGap);
  expect(text.includes('No differences were found')).toBe(!hasGap);
});
