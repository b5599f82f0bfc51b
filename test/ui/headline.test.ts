/** Tests the headline of the traces view, which must count traces, like the list below it. */
import type { RankedTrace } from '../../src/common/api-types.ts';
import { expect, test } from 'vitest';
import {
  buildTraceHeadline,
  describeUncountedTraces,
  getCountQualifier,
  type HeadlineInput,
} from '../../ui/views/traces/headline.ts';

const hourMs = 3_600_000;
const createTraceAt = (ms: number, errors = 0): RankedTrace => ({
  traceId: `${ms}`,
  startNs: `${ms}000000`,
  durationNs: '1000',
  root: null,
  spans: 3,
  errors,
  services: [],
  rankNs: `${ms}000000`,
});
const lastPage = { searchedTo: null, next: null, truncated: false };

/** `spans` is the chart's count, and `search` holds the listed traces. */
const createInput = (q: string, spans: number, search: HeadlineInput['search']): HeadlineInput => ({
  criteria: { q, from: `${hourMs}000000`, to: null, over: null, upTo: null, order: 'newest', columns: '' },
  histogram: {
    fromMs: hourMs,
    stepMs: hourMs,
    counts: [spans],
    errors: [1],
    durations: [[spans]],
    errorDurations: [[1]],
    searchedTo: null,
    counted: 'all',
  },
  search,
});
const traces = [createTraceAt(hourMs + 5, 3), createTraceAt(hourMs + 1)];
/** Marks the count as an upper bound, as when some exports were resent. */
const withResentSpans = (input: HeadlineInput): HeadlineInput => ({
  ...input,
  histogram: input.histogram && { ...input.histogram, counted: { atLeast: 2, atMost: 20 } },
});
const partialPage = { searchedTo: `${hourMs}000000`, next: 'page', truncated: false };

test.each([
  ['the chart counts root spans', createInput('', 2_388, { traces, trailer: partialPage }), '2,388 traces, 1 failed'],
  [
    'the search was truncated',
    createInput('a=b', 9, { traces, trailer: { ...lastPage, truncated: true } }),
    'At least 2 traces',
  ],
  [
    'some traces were resent',
    withResentSpans(createInput('', 2_388, { traces, trailer: partialPage })),
    'At most 2,388 traces, 1 failed',
  ],
  [
    'some traces were resent, and the list is complete',
    withResentSpans(createInput('root', 4, { traces, trailer: lastPage })),
    '2 traces, 1 with errors',
  ],
  [
    'some matching spans were resent',
    withResentSpans(createInput('service:a', 4, { traces, trailer: lastPage })),
    '2 traces, 1 with errors',
  ],
  ['the list has more pages', createInput('service:a', 310, { traces, trailer: partialPage }), 'At least 2 traces'],
  ['the list is complete', createInput('service:a', 310, { traces, trailer: lastPage }), '2 traces, 1 with errors'],
  [
    'the search is still running',
    createInput('trace>700ms', 0, { traces: [], trailer: null }),
    'Searching for traces…',
  ],
  ['nothing matches', createInput('trace>700ms', 0, { traces: [], trailer: lastPage }), 'No traces'],
  [
    'nothing has matched yet, but more pages follow',
    createInput('a=b', 0, {
      traces: [],
      trailer: { searchedTo: `${2 * hourMs}000000`, next: 'page', truncated: false },
    }),
    'No traces found so far',
  ],
  [
    'a trace has no root span, and the list is complete',
    createInput('', 1, { traces, trailer: lastPage }),
    '2 traces, 1 with errors',
  ],
])('counts traces when %s', (_, input, expected) => {
  expect(buildTraceHeadline(input)).toBe(expected);
});

const older = [createTraceAt(hourMs - 9)];
test.each([
  ['a=b', 0, older, lastPage, '1 trace, none with errors'],
  ['', 2, [...traces, ...older], lastPage, '3 traces, 1 with errors'],
  ['a=b', 0, older, { ...partialPage, searchedTo: '1' }, 'At least 1 trace'],
  ['a=b', 2, [...traces, ...older], { ...partialPage, searchedTo: '1' }, '2 traces, 1 with errors (last hour)'],
  ['', 2_388, traces, partialPage, '2,388 traces, 1 failed (last hour)'],
])('without a start, counts all rows or names the hour: "%s" with %i spans', (q, spans, listed, trailer, expected) => {
  const input = createInput(q, spans, { traces: listed, trailer });
  expect(buildTraceHeadline({ ...input, criteria: { ...input.criteria, from: null } })).toBe(expected);
});

test('notes the listed traces that a count of root spans omits', () => {
  const describe = (q: string, trailer: typeof lastPage | typeof partialPage): string =>
    describeUncountedTraces(createInput(q, 9, { traces, trailer }));
  expect(describe('', partialPage)).toMatch(/without a root span.* 2\./);
  expect([describe('', lastPage), describe('a=b', partialPage)]).toEqual(['', '']);
});

test.each([
  [{}, /^312 traces/],
  [{ isApproximate: true }, /^About 310 traces/],
  [{ isComplete: false }, /^At least 312 traces/],
  [{ count: 1 }, /^At least 2 traces/],
])('uses the distinct count %j if the list has more pages', (changes, expected) => {
  const input = createInput('error', 900, { traces, trailer: { searchedTo: null, next: 'more', truncated: false } });
  const traceCount = { count: 312, isComplete: true, isApproximate: false, expiredToMs: 0, ...changes };
  expect(buildTraceHeadline({ ...input, traceCount })).toMatch(expected);
});

test('does not report that there were no traces in a range that has expired', () => {
  const input = createInput('error', 0, { traces: [], trailer: lastPage });
  const histogram = input.histogram && { ...input.histogram, hasExpired: true };
  expect(buildTraceHeadline({ ...input, histogram })).toContain('expired');
});

test('a count below its upper bound is not presented as a maximum', () => {
  const { histogram } = createInput('', 5, null);
  expect(histogram && getCountQualifier({ ...histogram, counted: { atLeast: 0, atMost: 9 } })).toBe('about ');
});
