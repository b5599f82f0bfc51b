/** Tests the exceptions view, which counts exceptions by service and type and links to their traces. */
import { afterEach, expect, test, vi } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { parseLocation } from '../../ui/router.ts';
import { getPeriod } from '../../ui/shared/period.ts';
import { formatSeenTime } from '../../ui/views/exceptions/exceptions.tsx';
import {
  buildCountQuery,
  buildExceptionQuery,
  type ExceptionCounts,
  fetchExceptions,
  filterExceptions,
} from '../../ui/views/exceptions/fetch-exceptions.ts';

type Row = readonly [key: readonly (string | null)[], counts: readonly number[]];

const toCounts = (
  spanCount: number,
  rows: readonly Row[],
  changes: Partial<ExceptionCounts> = {},
): ExceptionCounts => ({
  fromMs: 0,
  stepMs: 60_000,
  isComplete: true,
  total: { spans: spanCount },
  groups: rows.map(([key, counts]) => ({ key, spans: counts.reduce((a, b) => a + b), series: [counts] })),
  groupCount: rows.length,
  ...changes,
});

/** A missing response stands for a rejected request. */
async function load(responses: { readonly byMessage?: ExceptionCounts; readonly byType?: ExceptionCounts }) {
  const fetch = vi.fn<(path: string) => Promise<Response>>(async (path) => {
    const body = path.includes('by=exception.message') ? responses.byMessage : responses.byType;
    const error = { code: 'bad-request', message: 'too many groups' };
    return body === undefined ? Response.json({ error }, { status: 400 }) : Response.json(body);
  });
  vi.stubGlobal('fetch', fetch);
  const report = await fetchExceptions(null, getPeriod(parseLocation('/ui/exceptions')), new AbortController());
  return { ...report, requestCount: fetch.mock.calls.length };
}

afterEach(() => vi.unstubAllGlobals());

const rows: readonly Row[] = [
  [
    ['search', 'Timeout', null],
    [0, 1, 0, 0, 0],
  ],
  [
    ['payments', 'Timeout', 'TLS handshake'],
    [0, 1, 0, 0, 0],
  ],
  [
    ['payments', 'Timeout', 'no route'],
    [0, 1, 0, 3, 0],
  ],
  [
    ['payments', null, 'no money'],
    [4, 0, 0, 0, 0],
  ],
];

test('one request gives each row its most frequent message, and its first and last occurrence', async () => {
  const report = await load({ byMessage: toCounts(10, rows) });
  expect(report).toMatchObject({ requestCount: 1, spanCount: 10, isPartial: false, hasAllMessages: true });
  expect(report.groups).toMatchObject([
    {
      type: 'Timeout',
      messages: ['no route', 'TLS handshake'],
      total: 5,
      counts: [0, 2, 0, 3, 0],
      firstMs: 60_000,
      lastMs: 240_000,
    },
    { type: null, messages: ['no money'], total: 4, firstMs: 0, lastMs: 60_000 },
    { service: 'search', type: 'Timeout', messages: [null], total: 1 },
  ]);
  expect(report.groups.map((row) => buildExceptionQuery(row))).toEqual([
    'service:payments exception.type=Timeout',
    'service:payments -exception.type=* exception.message=*',
    'service:search exception.type=Timeout',
  ]);
});

test('a span with two exceptions counts once for each type, and neither gets the message of the other', async () => {
  // Two spans have only Timeout with "slow", and one also has Retry with "again".
  const byMessage = toCounts(3, [
    [['shop', 'Timeout', 'slow'], [3]],
    [['shop', 'Timeout', 'again'], [1]],
    [['shop', 'Retry', 'slow'], [1]],
    [['shop', 'Retry', 'again'], [1]],
  ]);
  const byType = toCounts(3, [
    [['shop', 'Timeout'], [3]],
    [['shop', 'Retry'], [1]],
  ]);
  expect(await load({ byMessage, byType })).toMatchObject({
    groups: [
      { total: 3, messages: ['slow'] },
      { total: 1, messages: [] },
    ],
    spanCount: 3,
    repeatedCount: 1,
    isPartial: false,
    hasAllMessages: false,
  });
});

test('dates a time of yesterday, even if it is less than a day ago', () => {
  const format = (time: string): string => formatSeenTime(Date.parse(time), 'UTC', Date.parse('2027-01-04T16:00Z'));
  expect(['2027-01-03T23:59Z', '2027-01-04T00:00Z'].map(format)).toEqual(['2027-01-03 23:59', '00:00']);
});

test.each([
  ['lists only some', { byMessage: toCounts(9, [[['shop', 'Timeout', 'id 1'], [1]]], { groupCount: 9 }) }, ['id 1']],
  ['rejects', {}, []],
])('the totals are exact if the node %s of too many messages', async (_, responses, messages) => {
  const report = await load({ ...responses, byType: toCounts(9, [[['shop', 'Timeout'], [9]]]) });
  expect(report).toMatchObject({ groups: [{ total: 9, messages }], isPartial: false, hasAllMessages: false });
});

test.each([
  ['fewer spans than the total', 10, [[['shop', 'Timeout', 'slow'], [3]]], 7],
  // One span has two messages, so the groups add up to the total although another span is in none.
  [
    'as many spans as the total',
    4,
    [
      [['shop', 'Timeout', 'slow'], [3]],
      [['shop', 'Timeout', 'again'], [1]],
    ],
    1,
  ],
] as const)(
  'counts by type if long messages leave the groups with %s',
  async (_, spanCount, messageRows, longCount) => {
    const report = await load({
      byMessage: toCounts(spanCount, messageRows, { others: { spans: longCount, query: null } }),
      byType: toCounts(spanCount, [
        [['shop', 'Timeout'], [3]],
        [['shop', 'Sql'], [longCount]],
      ]),
    });
    expect(report).toMatchObject({ others: null, repeatedCount: 0, isPartial: false, hasAllMessages: false });
    expect(report.groups.find(({ type }) => type === 'Sql')).toMatchObject({
      total: longCount,
      messages: [],
      hasUnlistedMessages: true,
    });
    expect(report.groups.find(({ type }) => type === 'Timeout')).toMatchObject({
      total: 3,
      hasUnlistedMessages: false,
    });
  },
);

test('counts the spans whose type is not listed', async () => {
  const others = { spans: 5, query: '-exception.type=Timeout' };
  const report = await load({ byType: toCounts(8, [[['shop', 'Timeout'], [3]]], { others, groupCount: 4 }) });
  expect(report).toMatchObject({ groups: [{ total: 3 }], others, spanCount: 8, repeatedCount: 0, isPartial: false });
});

test('the counts are lower bounds if part of the period has expired', async () => {
  expect(await load({ byMessage: toCounts(10, rows, { isComplete: false }) })).toMatchObject({ isPartial: true });
});

test('finds an exception by a less frequent message, without changing its total', async () => {
  const { groups } = await load({ byMessage: toCounts(10, rows) });
  expect(filterExceptions(groups, 'tls')).toMatchObject([{ total: 5, messages: ['TLS handshake', 'no route'] }]);
  expect(filterExceptions(groups, '')).toEqual(groups);
});

test.each(['cart', '<img src=x onerror=alert(1)>', 'سلة', '', 'a"b\\', 'line\nline', '5'])(
  'builds valid queries for the name %j',
  (name) => {
    const row = { service: name, type: name };
    for (const query of [
      buildCountQuery(name),
      buildExceptionQuery(row),
      buildExceptionQuery(row, name),
      buildExceptionQuery({ ...row, type: null }),
    ])
      expect(() => parseQuery(`${query} last:1h`)).not.toThrow();
  },
);
