/** Tests the exceptions view, which counts exceptions by service and type and links to their traces. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { parseTraceql } from '../../src/query/traceql/parse.ts';
import { formatSeenTime } from '../../ui/views/exceptions/exceptions.tsx';
import {
  filterExceptions,
  groupExceptions,
  buildMetricsQueries,
  type MetricsResponse,
  buildExceptionQuery,
} from '../../ui/views/exceptions/fetch-exceptions.ts';

const stepMs = 60_000;
const toLabels = (...texts: readonly string[]) => texts.map((stringValue) => ({ value: { stringValue } }));
const toSamples = (...counts: readonly number[]) =>
  counts.map((value, index) => ({ timestampMs: String((index + 1) * stepMs), ...(value === 0 ? {} : { value }) }));

test('gives each row its most frequent message, and its first and last occurrence', () => {
  const occurrences: MetricsResponse = {
    series: [
      { labels: toLabels('search', 'Timeout'), samples: toSamples(0, 1, 0, 0) },
      { labels: toLabels('payments', 'Timeout'), samples: toSamples(0, 2, 0, 3, 0) },
      { labels: toLabels('payments', 'nil'), samples: toSamples(4) },
      { labels: toLabels('payments', 'Gone'), samples: toSamples(0, 0) },
    ],
  };
  const messages: MetricsResponse = {
    series: [
      { labels: toLabels('payments', 'Timeout', 'after 2 s'), value: 1 },
      { labels: toLabels('payments', 'Timeout', 'after 1 s'), value: 4 },
      { labels: toLabels('search', 'Timeout', 'nil'), value: 1 },
      { labels: toLabels('payments', 'nil', 'no money'), value: 4 },
    ],
  };
  const rows = groupExceptions(occurrences, messages, stepMs, messages);
  expect(rows).toMatchObject([
    {
      service: 'payments',
      type: 'Timeout',
      messages: ['after 1 s', 'after 2 s'],
      total: 5,
      firstMs: 60_000,
      lastMs: 240_000,
    },
    {
      service: 'payments',
      type: null,
      messages: ['no money'],
      total: 4,
      firstMs: 0,
      lastMs: 60_000,
    },
    { service: 'search', type: 'Timeout', messages: [null], total: 1 },
  ]);
  expect(rows.map((row) => buildExceptionQuery(row))).toEqual([
    'service:payments exception.type=Timeout',
    'service:payments exception.message=*',
    'service:search exception.type=Timeout',
  ]);
});

const counts: MetricsResponse = {
  series: [
    { labels: toLabels('payments', 'Timeout'), samples: toSamples(7, 3) },
    { labels: toLabels('search', 'Timeout'), samples: toSamples(0, 3) },
    { labels: toLabels('cart', 'Expired'), samples: toSamples(2, 0) },
  ],
};
/** The totals by message for the selected period, which excludes the first step of `counts`. */
const messagesInPeriod: MetricsResponse = {
  series: [
    { labels: toLabels('payments', 'Timeout', 'no route'), value: 2 },
    { labels: toLabels('payments', 'Timeout', 'TLS handshake'), value: 1 },
    { labels: toLabels('search', 'Timeout', 'nil'), value: 3 },
  ],
};

test('excludes exceptions outside the period from the totals', () => {
  expect(groupExceptions(counts, messagesInPeriod, stepMs, messagesInPeriod).map(({ total }) => total)).toEqual([3, 3]);
});

test('dates a time of yesterday, even if it is less than a day ago', () => {
  const format = (time: string): string => formatSeenTime(Date.parse(time), 'utc', Date.parse('2027-01-04T16:00Z'));
  expect(['2027-01-03T23:59Z', '2027-01-04T00:00Z'].map(format)).toEqual(['2027-01-03 23:59', '00:00']);
});

test('finds an exception by a less frequent message, without changing its total', () => {
  const groups = groupExceptions(counts, messagesInPeriod, stepMs, messagesInPeriod);
  expect(filterExceptions(groups, 'tls')).toMatchObject([{ total: 3, messages: ['TLS handshake', 'no route'] }]);
  expect(filterExceptions(groups, '')).toEqual(groups);
});

test.each(['cart', '<img src=x onerror=alert(1)>', 'سلة', '', 'a"b\\', 'line\nline', '5'])(
  'builds valid search and metrics queries for the name %j',
  (name) => {
    const row = { service: name, type: name };
    for (const query of [
      buildExceptionQuery(row),
      buildExceptionQuery(row, name),
      buildExceptionQuery({ ...row, type: null }),
    ])
      expect(() => parseQuery(`${query} last:1h`)).not.toThrow();
    for (const query of Object.values(buildMetricsQueries(name))) expect(() => parseTraceql(query)).not.toThrow();
  },
);
