/** Tests links to Explore, which preserve the query and the time range. */
import { expect, test } from 'vitest';
import { buildSimilarSpansLink } from '../../ui/trace/similar-spans-link.ts';
import { buildGroupsLink, parseConditionKey, toPeriodChanges } from '../../ui/views/explore/explore-link.ts';

const nowMs = 1_797_908_928_407;
const defaults = { order: 'newest' as const, columns: '', q: '', from: null, to: null, over: null, upTo: null };

test.each([
  ['tenant.id=kestrel', 'tenant.id'],
  ['"my key"="a=b"', '"my key"'],
  ['version=2', '"version"'],
  ['http.status_code>=500', 'http.status_code'],
  ['service:cart >5ms', null],
  ['error', null],
  ['-tenant.id=*', null],
])('extracts the attribute key, if any, from %s', (condition, key) => {
  expect(parseConditionKey(condition)).toBe(key);
});

test.each([
  [{ q: 'error' }, 'q=error&by=host'],
  [{ q: 'last:1h30m' }, 'by=host&last=1h30m'],
  [{ q: 'error last:6h' }, 'q=error&by=host&last=6h'],
  [{ q: 'error last:2h' }, 'q=error&by=host&last=2h'],
  [
    { from: `${nowMs}000000`, to: `${nowMs}000009`, over: '200' },
    `by=host&from=${nowMs}000000&to=${nowMs}000009&over=200`,
  ],
])('builds the link for %j', (overrides, link) => {
  expect(buildGroupsLink('host', { ...defaults, ...overrides }, nowMs)).toBe(`/ui/groups?${link}`);
});

test("links to spans of the same operation around the span's start time", () => {
  const operation = { service: 'loans', operation: 'GET /offers', kind: 'server' };
  const q = 'service:loans operation:"GET /offers" kind:server';
  const getLinkParameters = (key: string, startMs: number): object => {
    const { searchParams } = new URL(buildSimilarSpansLink(key, { ...operation, startMs }, nowMs), 'http://node');
    return Object.fromEntries(searchParams);
  };
  for (const key of ['status', 'version', 'to'])
    expect(getLinkParameters(key, nowMs - 1_000)).toEqual({ q, by: `"${key}"` });
  // The range starts 30 minutes before the span, rounded down to a minute.
  const [from, to] = ['1797820680000000000', '1797824280000000000'];
  expect(getLinkParameters('host', nowMs - 86_400_000)).toEqual({ q, by: 'host', from, to });
});

test.each([
  ['error', {}],
  ['error last:6h', { last: '6h', from: null, to: null }],
  ['error last:24h', { last: '24h', from: null, to: null }],
  ['last:1.5h', { last: '1.5h', from: null, to: null }],
])('selects the period of the typed query %s', (q, changes) => {
  expect(toPeriodChanges(q, nowMs)).toEqual(changes);
});
