/** Time ranges in titles and links, and the details that make a view readable. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { parseLocation } from '../../ui/router.ts';
import { defaultSettings, updateSettings } from '../../ui/settings.ts';
import { formatRange, getPeriod } from '../../ui/shared/period.ts';
import { describeRange } from '../../ui/shared/time-range-picker.tsx';
import { buildRouteLink, rememberPeriod } from '../../ui/shell/carried-period.ts';
import { draftRule, parseThresholdLimit } from '../../ui/views/alerts/rule-draft.ts';
import { resolveRangeParameter } from '../../ui/views/traces/traces-route.tsx';

beforeEach(() => updateSettings({ zone: 'UTC' }));
afterEach(() => {
  updateSettings(defaultSettings);
  vi.useRealTimers();
  vi.restoreAllMocks();
});

test.each([
  ['2027-01-01T19:00Z', '2027-01-02T19:00Z', 'from 2027-01-01 19:00 to 2027-01-02 19:00 (UTC)'],
  ['2027-01-01T08:00Z', '2027-01-01T09:00Z', 'from 2027-01-01 08:00 to 09:00 (UTC)'],
  ['2027-01-02T08:00Z', '2027-01-02T09:00Z', 'from 08:00 to 09:00 (UTC)'],
])('the range from %s to %s is titled "%s"', (from, to, title) => {
  expect(formatRange(Date.parse(from), Date.parse(to), 'UTC', Date.parse('2027-01-02T20:00Z'))).toBe(title);
});

test('a named range is a calendar day, and names its zone', () => {
  const { label, durationMs, endMs } = getPeriod(parseLocation('/ui/explore?range=yesterday'));
  expect([label, durationMs, Number(endMs) % durationMs]).toEqual(['yesterday (UTC)', 86_400_000, 0]);
});

const [search, statistics] = [
  { path: '/ui/', period: 'search' },
  { path: '/ui/map', period: 'statistics' },
] as const;
const bounds = 'from=1700000000000000000&to=1700000060000000000';

test.each([
  [search, '?q=error+last:6h', '/ui/?q=last:6h', '/ui/map?last=6h'],
  [search, `?q=error&${bounds}`, `/ui/?${bounds}`, `/ui/map?${bounds}`],
  [statistics, '?last=7d&at=shop', '/ui/?q=last:7d', '/ui/map?last=7d'],
  [statistics, '?range=last-month', expect.stringMatching(/^\/ui\/\?from=\d+&to=\d+$/), '/ui/map?range=last-month'],
  [search, '?q=last:3h', '/ui/?q=last:3h', '/ui/map?last=3h'],
  [statistics, '', '/ui/', '/ui/map'],
])('the range of %j at %s survives a page without one', (route, query, searchLink, statisticsLink) => {
  rememberPeriod(route, parseLocation(route.path + query));
  rememberPeriod({}, parseLocation('/ui/trace/a?from=5'));
  expect([search, statistics, { path: '/ui/tail' }].map(buildRouteLink)).toEqual([
    searchLink,
    statisticsLink,
    '/ui/tail',
  ]);
});

test.each([
  ['the bounds that the link to the search had', '2027-01-02T10:00Z', /range=today$/],
  ['bounds that were zoomed', '2027-01-02T05:00Z', /from=\d+&to=\d+$/],
])('Today is carried through a search only if it is unchanged: %s', (_, end, link) => {
  vi.useFakeTimers({ toFake: ['Date'], now: Date.parse('2027-01-02T10:00Z') });
  rememberPeriod(statistics, parseLocation('/ui/map?range=last-week'));
  rememberPeriod(statistics, parseLocation('/ui/map?range=today'));
  vi.setSystemTime(Date.parse('2027-01-02T10:05Z'));
  rememberPeriod(search, { path: '/ui/', parameters: { from: '2027-01-02T00:00Z', to: end } });
  expect(buildRouteLink(statistics)).toMatch(link);
});

test.each([
  ['?range=yesterday&q=error', { range: null, from: expect.any(String), to: expect.any(String) }],
  ['?range=yesterday&q=last:1h', { range: null }],
  ['?range=yesterday&from=5', { range: null }],
  ['?range=never', { range: null }],
  ['?q=error', null],
])('the trace list resolves the range in %s', (query, changes) => {
  expect(resolveRangeParameter(parseLocation(`/ui/${query}`))).toEqual(changes);
});

test.each([
  [null, null, 'Custom'],
  ['2027-01-01T00:00Z', '2027-01-02T00:00Z', 'Yesterday'],
  ['2027-01-02T08:00Z', '2027-01-02T08:59:59.999Z', '08:00 to 09:00 (UTC)'],
  ['2027-01-02T08:00Z', null, 'Since 08:00'],
  [null, '2027-01-02T08:00Z', 'Until 08:00'],
  ['now-2d', null, 'Since now-2d'],
])('the picker labels the range from %s to %s "%s"', (from, to, label) => {
  expect(describeRange({ from, to, durationMs: 3_600_000 }, 'UTC', Date.parse('2027-01-02T20:00Z'))).toBe(label);
});

test.each([
  ['service:pay -error', 'PayWithoutError'],
  ['-service:pay error', 'WithoutPayError'],
  ['currency!=EUR', 'NotEUR'],
  ['service:pay-api', 'PayApi'],
])('the rule for %s is named %s', (q, name) => {
  expect(draftRule({ search: { q, over: null, upTo: null } }).name).toBe(name);
});

test.each([
  ['sum(cents) < -1500', -1_500],
  ['p99 >= 1.5s', 1.5e9],
  ['error_rate > 5%', 0.05],
  ['count >', null],
])('the line of the threshold %s is at %s', (threshold, limit) => {
  expect(parseThresholdLimit(threshold)).toBe(limit);
});
