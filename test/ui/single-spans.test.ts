/** The list of single spans: its order, its first sentence, and its file. */
import { expect, test } from 'vitest';
import type { RankedTrace } from '../../src/common/http-answers.ts';
import type { Histogram } from '../../ui/charts/heatmap-grid.ts';
import { parametersOf, type Order, type Wanted } from '../../ui/views/traces/search.ts';
import { spansCsvOf } from '../../ui/views/traces/list-file.ts';
import { cutTraces, spanLink, spansIn } from '../../ui/views/traces/single-spans.ts';
import { reachText } from '../../ui/views/traces/reach.ts';
import { spanHeadline } from '../../ui/views/traces/span-headline.ts';

/** Its spans are named by start and duration. */
const traceOf = (traceId: string, ...spans: readonly (readonly [start: number, took: number])[]): RankedTrace => ({
  ...{ traceId, startNs: '1', durationNs: '9', root: null, spans: 9, errors: 0, services: [], rankNs: '1' },
  matches: spans.length,
  matching: spans.map(([start, took]) => ({
    ...{ spanId: `${start}/${took}`, service: 'shop', name: 'order', failed: took > 50 },
    ...{ startNs: String(start), durationNs: String(took) },
  })),
});
const wanted: Wanted = {
  ...{ q: '', from: null, to: null, over: null, upTo: null, order: 'longest', columns: 'user.id' },
  isSpans: true,
};
const idsOf = (traces: readonly RankedTrace[], order: Order, hasMore = false): string[] =>
  spansIn(traces, order, hasMore).map(({ span }) => span.spanId);

test('spans of several traces are in one order', () => {
  const traces = [traceOf('a', [9, 10], [3, 90]), traceOf('b', [7, 60], [5, 20])];
  expect(idsOf(traces, 'newest')).toEqual(['9/10', '7/60', '5/20', '3/90']);
  expect(idsOf(traces, 'oldest')).toEqual(['3/90', '5/20', '7/60', '9/10']);
  expect(idsOf(traces, 'longest')).toEqual(['3/90', '7/60', '5/20', '9/10']);
});

test('a span that others can still stand before waits for the next page', () => {
  const first = traceOf('a', [9, 10], [3, 90]);
  const pages = [[first, traceOf('b', [7, 60])], [traceOf('c', [5, 20])]] as const;
  expect(idsOf(pages[0], 'newest', true)).toEqual(['9/10', '7/60']);
  expect(idsOf(pages.flat(), 'newest')).toEqual(['9/10', '7/60', '5/20', '3/90']);
  expect(idsOf([{ ...first, matching: [] }], 'newest', true)).toEqual([]);
});

test('the end of the list says whether it has all spans that match', () => {
  const page = { searchedTo: null, next: null };
  const search = { wanted: { ...wanted, order: 'newest' }, end: page, isAsking: false, error: null } as const;
  const textOf = (traces: readonly RankedTrace[], end: object = {}): string =>
    reachText({ ...search, traces, end: { ...page, ...end }, askedMs: 0, tookMs: 0 }, 1, 'utc');
  const trace = traceOf('a', [1, 1]);
  expect(textOf([])).toBe('No span matches.');
  expect(textOf([trace], { expired: true })).toBe('These are all. Older traces have expired.');
  expect(textOf([], { skippedFiles: [{ name: 'spans/a.parquet', problem: 'cold', reason: '' }] })).toBe(
    'The list is incomplete: 1 archive file could not be read (spans/a.parquet).',
  );
  expect(textOf([trace], { truncated: true })).toBe(
    'There was no time to find all: refresh, or choose a shorter time.',
  );
  expect(textOf([{ ...trace, matches: 101 }])).toBe('1 trace has more matching spans than are listed here.');
  expect(textOf([trace], { next: 'more', searchedTo: '1797908928000000000' })).toBe(
    'Searched back to 2026-12-22 03:08:48.',
  );
});

test('a row leads to its span in its trace', () => {
  const [listed] = spansIn([traceOf('a1', [9, 10])], 'newest', false);
  expect(listed && spanLink({ ...listed, span: { ...listed.span, spanId: '00f0' } })).toBe('/ui/trace/a1?span=00f0');
});

test('traces with more spans than are listed are counted', () => {
  expect(cutTraces([traceOf('a', [1, 1]), { ...traceOf('b', [1, 1]), matches: 101 }])).toBe(1);
});

test('without a query, every span counts, and not only roots', () => {
  expect(parametersOf(wanted)).toMatchObject({ q: '', matching: 100, columns: 'user.id' });
  expect(parametersOf({ ...wanted, isSpans: false })).toMatchObject({ q: 'root', matching: null });
});

test('a file has the chosen columns of each span', () => {
  const trace = traceOf('a1', [1_797_908_928_407_000_000, 60_000_000]);
  const matching = trace.matching?.map((span) => ({ ...span, columns: { 'user.id': ['=7'] } })) ?? [];
  expect(spansCsvOf(spansIn([{ ...trace, matching }], 'newest', false), ['user.id', 'absent']).split('\r\n')).toEqual([
    'start,service,operation,duration_ms,failed,span_id,trace_id,user.id,absent',
    "2026-12-22T03:08:48.407Z,shop,order,60,true,1797908928407000000/60000000,a1,'=7,",
    '',
  ]);
});

test.each([
  [[40], {}, '40 spans in the last hour, 1 failed.'],
  [[4_321], { sample: {} }, 'About 4,300 spans in the last hour, about 1 failed.'],
  [[40], { searchedTo: '5' }, 'At least 40 spans in the last hour, 1 failed.'],
  [[0], { sample: {} }, 'At least 2 spans.'],
  [[40], { sample: { traces: 20 } }, 'At least 40 spans.'],
])('the first sentence counts what the chart has: %j %j', (counts, more, sentence) => {
  const failed = counts[0] === 0 ? 0 : 1;
  const histogram: Histogram = {
    ...{ fromMs: 0, stepMs: 1, counts, errors: [failed], durations: [counts], errorDurations: [[failed]] },
    ...{ searchedTo: null, counted: 'all', ...more },
  };
  const search = { traces: [traceOf('a', [1, 1], [2, 1])], end: null };
  expect(spanHeadline({ wanted, histogram, search, firstMs: null, zone: 'utc' })).toBe(sentence);
});
