/** Tests the list of individual spans: its order, headline, footer and CSV export. */
import { expect, test } from 'vitest';
import type { RankedTrace } from '../../src/common/api-types.ts';
import type { TraceHistogram } from '../../ui/charts/heatmap-grid.ts';
import { buildSearchParameters, type TraceOrder, type SearchCriteria } from '../../ui/views/traces/search.ts';
import { formatSpansCsv } from '../../ui/views/traces/list-download.ts';
import { countTruncatedTraces, buildSpanLink, rankSpans } from '../../ui/views/traces/span-list.ts';
import { describeSearchCoverage } from '../../ui/views/traces/list-footer.ts';
import { buildSpanHeadline } from '../../ui/views/traces/span-headline.ts';

/** Creates a trace whose span IDs are `start/duration`. */
const createRankedTrace = (
  traceId: string,
  ...spans: readonly (readonly [start: number, duration: number])[]
): RankedTrace => ({
  ...{ traceId, startNs: '1', durationNs: '9', root: null, spans: 9, errors: 0, services: [], rankNs: '1' },
  matches: spans.length,
  matching: spans.map(([start, duration]) => ({
    ...{ spanId: `${start}/${duration}`, service: 'shop', name: 'order', failed: duration > 50 },
    ...{ startNs: String(start), durationNs: String(duration) },
  })),
});
const baseQuery: SearchCriteria = {
  ...{ q: '', from: null, to: null, over: null, upTo: null, order: 'longest', columns: 'user.id' },
  isSpanList: true,
};
const getSpanIds = (traces: readonly RankedTrace[], order: TraceOrder, hasMore = false): string[] =>
  rankSpans(traces, order, hasMore).map(({ span }) => span.spanId);

test('sorts spans across traces', () => {
  const traces = [createRankedTrace('a', [9, 10], [3, 90]), createRankedTrace('b', [7, 60], [5, 20])];
  expect(getSpanIds(traces, 'newest')).toEqual(['9/10', '7/60', '5/20', '3/90']);
  expect(getSpanIds(traces, 'oldest')).toEqual(['3/90', '5/20', '7/60', '9/10']);
  expect(getSpanIds(traces, 'longest')).toEqual(['3/90', '7/60', '5/20', '9/10']);
});

test('omits a span while the next page could still have spans that sort before it', () => {
  const first = createRankedTrace('a', [9, 10], [3, 90]);
  const pages = [[first, createRankedTrace('b', [7, 60])], [createRankedTrace('c', [5, 20])]] as const;
  expect(getSpanIds(pages[0], 'newest', true)).toEqual(['9/10', '7/60']);
  expect(getSpanIds(pages.flat(), 'newest')).toEqual(['9/10', '7/60', '5/20', '3/90']);
  expect(getSpanIds([{ ...first, matching: [] }], 'newest', true)).toEqual([]);
});

test('states in the footer whether all matching spans are listed', () => {
  const page = { searchedTo: null, next: null, truncated: false };
  const search = { criteria: { ...baseQuery, order: 'newest' }, trailer: page, isLoading: false, error: null } as const;
  const getFooter = (traces: readonly RankedTrace[], end: object = {}): string =>
    describeSearchCoverage(
      { ...search, traces, trailer: { ...page, ...end }, requestedAtMs: 0, elapsedMs: 0 },
      1,
      'UTC',
    );
  const trace = createRankedTrace('a', [1, 1]);
  expect(getFooter([])).toBe('No matching spans.');
  expect(getFooter([trace], { gaps: ['expired'] })).toBe('End of results. Older traces have expired.');
  expect(getFooter([], { skippedFiles: [{ name: 'spans/a.parquet', problem: 'cold', reason: '' }] })).toBe(
    'The list is incomplete: 1 archive file could not be read (spans/a.parquet).',
  );
  expect(getFooter([trace], { truncated: true })).toBe(
    'The search timed out, so results may be missing. Refresh or narrow the time range.',
  );
  expect(getFooter([{ ...trace, matches: 101 }])).toBe('1 trace has more matching spans than are listed here.');
  expect(getFooter([trace], { next: 'more', searchedTo: '1797908928000000000' })).toBe(
    'Searched back to 2026-12-22 03:08:48.',
  );
});

test('links a row to its span within the trace', () => {
  const [listed] = rankSpans([createRankedTrace('a1', [9, 10])], 'newest', false);
  expect(listed && buildSpanLink({ ...listed, span: { ...listed.span, spanId: '00f0' } })).toBe(
    '/ui/trace/a1?span=00f0',
  );
});

test('counts the traces that have more matching spans than are listed', () => {
  expect(
    countTruncatedTraces([createRankedTrace('a', [1, 1]), { ...createRankedTrace('b', [1, 1]), matches: 101 }]),
  ).toBe(1);
});

test('lists all spans, not only roots, for an empty query', () => {
  expect(buildSearchParameters(baseQuery)).toMatchObject({ q: '', matching: 100, columns: 'user.id' });
  expect(buildSearchParameters({ ...baseQuery, isSpanList: false })).toMatchObject({ q: '', matching: 1 });
});

test('exports the selected columns of each span as CSV', () => {
  const trace = createRankedTrace('a1', [1_797_908_928_407_000_000, 60_000_000]);
  const matching = trace.matching?.map((span) => ({ ...span, columns: { 'user.id': ['=7'] } })) ?? [];
  expect(
    formatSpansCsv(rankSpans([{ ...trace, matching }], 'newest', false), ['user.id', 'absent'], 'UTC').split('\r\n'),
  ).toEqual([
    'start,service,operation,duration_ms,failed,span_id,trace_id,user.id,absent',
    "2026-12-22T03:08:48.407Z,shop,order,60,true,1797908928407000000/60000000,a1,'=7,",
    '',
  ]);
});

test.each([
  [[40], {}, '40 spans, 1 failed'],
  [[40], { searchedTo: '5' }, 'At least 40 spans, 1 failed'],
  [[0], { searchedTo: '5' }, 'At least 2 spans'],
])("bases the headline on the chart's counts: %j %j", (counts, overrides, expected) => {
  const failed = counts[0] === 0 ? 0 : 1;
  const histogram: TraceHistogram = {
    ...{ fromMs: 0, stepMs: 1, counts, errors: [failed], durations: [counts], errorDurations: [[failed]] },
    ...{ searchedTo: null, counted: 'all', ...overrides },
  };
  const search = { traces: [createRankedTrace('a', [1, 1], [2, 1])], trailer: null };
  expect(buildSpanHeadline({ criteria: baseQuery, histogram, search })).toBe(expected);
});
