/** The first sentence of the traces view counts what the list below it has: traces. */
import type { RankedTrace } from '../../src/common/http-answers.ts';
import { expect, test } from 'vitest';
import { headline, type Known } from '../../ui/views/traces/headline.ts';

const hourMs = 3_600_000;
const traceAt = (ms: number, errors = 0): RankedTrace => ({
  traceId: `${ms}`,
  startNs: `${ms}000000`,
  durationNs: '1000',
  root: null,
  spans: 3,
  errors,
  services: [],
  rankNs: `${ms}000000`,
});
const end = { searchedTo: null, next: null };

/** `spans` that the chart counts, and the traces of the list. */
const known = (q: string, spans: number, search: Known['search'], sample?: { traces?: number }): Known => ({
  wanted: { q, from: null, to: null, over: null, upTo: null, order: 'newest', columns: '' },
  histogram: {
    fromMs: hourMs,
    stepMs: hourMs,
    counts: [spans],
    errors: [1],
    durations: [[spans]],
    errorDurations: [[1]],
    searchedTo: null,
    counted: 'all',
    ...(sample === undefined ? {} : { sample }),
  },
  search,
  firstMs: null,
  zone: 'utc',
});
const two = [traceAt(hourMs + 5, 3), traceAt(hourMs + 1), traceAt(hourMs - 9)];
/** Some exports came twice. */
const repeated = (given: Known): Known => ({
  ...given,
  histogram: given.histogram && { ...given.histogram, counted: { atLeast: 2, atMost: 20 } },
});
const more = { searchedTo: `${hourMs}000000`, next: 'page' };

test.each([
  ['roots are traces', known('', 2_388, { traces: two, end: more }), '2,388 traces in the last hour, 1 failed.'],
  [
    'the node had no time to find the longest of all',
    known('root a=b', 9, { traces: two, end: { ...end, truncated: true } }, { traces: 2 }),
    'At least 2 traces in the last hour.',
  ],
  [
    'some came twice',
    repeated(known('', 2_388, { traces: two, end: more })),
    'At most 2,388 traces in the last hour, 1 failed.',
  ],
  [
    'some came twice, and the list has each once',
    repeated(known('root', 4, { traces: two, end })),
    '2 traces in the last hour, 1 with errors.',
  ],
  [
    'some spans came twice',
    repeated(known('service:a', 4, { traces: two, end })),
    '2 traces in the last hour, 1 with errors. At most 4 spans match.',
  ],
  [
    'not all are listed',
    known('service:a', 310, { traces: two, end: more }),
    'At least 2 traces in the last hour. 310 spans match.',
  ],
  [
    'all are listed',
    known('service:a', 310, { traces: two, end }),
    '2 traces in the last hour, 1 with errors. 310 spans match.',
  ],
  [
    'the chart has a small sample',
    known('trace>700ms', 1, { traces: two, end }, { traces: 1 }),
    '2 traces in the last hour, 1 with errors.',
  ],
  [
    'the chart has a large sample',
    known('trace>700ms', 200, { traces: two, end: more }, { traces: 200 }),
    'At least 200 traces in the last hour.',
  ],
  ['nothing yet', known('trace>700ms', 0, { traces: [], end: null }), 'Searching for traces'],
  ['nothing', known('trace>700ms', 0, { traces: [], end }), 'No traces in the last hour.'],
])('%s', (_, given, sentence) => {
  expect(headline(given)).toBe(sentence);
});

test('a link that was copied is about the hour before that', () => {
  const given = known('service:a', 2, { traces: two, end });
  const to = `${Date.now() - 600_000}000000`;
  expect(headline({ ...given, wanted: { ...given.wanted, to } })).toMatch(/^2 traces in the hour before \d\d:\d\d, /);
});

test('a time that ends just before a minute ends with that minute', () => {
  const given = known('service:a', 2, { traces: two, end });
  const at = Math.floor(Date.now() / hourMs) * hourMs - hourMs;
  const wanted = { ...given.wanted, from: `${at}000000`, to: `${at + 599_999}999999` };
  expect(headline({ ...given, wanted })).toMatch(/ from \d\d:00 to \d\d:10/);
});
