/** Tests Explore on data in which one tenant is slower than the others. */
import { readFile } from 'node:fs/promises';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import { minuteMs } from '../../src/common/units.ts';
import { readSheet } from '../api/report/report-client.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown, withoutTimeZone } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(11));
const tenants = ['elm', 'oak', 'kestrel', 'a "b" \\ c'];
/** The spans start in the sixth minute of a ten-minute range. */
const fromMs = (Math.floor(Date.now() / minuteMs) - 15) * minuteMs;
const range = `from=${fromMs}&to=${fromMs + 10 * minuteMs}&step=1m`;
/** When each sale ends, and its cents. In Berlin, the second and the fourth are just after midnight on the first day of a month. */
const sales = [
  ['2025-10-31T12:00Z', 1],
  ['2025-10-31T23:30Z', 20],
  ['2025-11-15T12:00Z', 300],
  ['2025-11-30T23:30Z', 4_000],
  ['2025-12-31T12:00Z', 50_000],
] as const;
const december = `from=${Date.parse('2025-11-30T23:00Z')}&to=${Date.parse('2025-12-31T23:00Z')}`;
let node: TestNode;
let browser: TestBrowser;

const createOffersCall = (tenant: string): SampleCall => ({
  service: 'loans',
  name: 'GET /offers',
  kind: 2,
  selfMs: tenant === 'kestrel' ? 240 : 80,
  calls: [],
  attributes: { 'tenant.id': tenant, 'loan.cents': 250 },
});

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const spans: SampleSpans = new Map();
  for (const [index, tenant] of tenants.entries())
    for (let remaining = 12 * (4 - index); remaining > 0; remaining -= 1)
      shop.encodeTrace(createOffersCall(tenant), fromMs + 5.5 * minuteMs, spans);
  shop.encodeTrace(createOffersCall('elm'), fromMs - 4.5 * minuteMs, spans);
  for (const [time, cents] of sales) {
    const attributes = { cents, price: '19.90', release: '1.10' };
    shop.encodeTrace(
      { service: 'till', name: 'sell', kind: 2, selfMs: 1, calls: [], attributes },
      Date.parse(time),
      spans,
    );
  }
  await exportSpans(node.url, spans);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test('navigates from a span attribute to the slowest tenant, and from a group to its traces', async () => {
  const page = await browser.open(`${node.url}/ui/?q=root`);
  await page.getByRole('listitem').first().click();
  await page.getByRole('heading', { name: 'GET /offers' }).first().waitFor();
  await page.keyboard.press('j');
  const attribute = page.getByRole('listitem').filter({ hasText: 'tenant.id' });
  // The span's latency rank loads late, and can move the attribute away from the pointer.
  await vi.waitFor(async () => {
    await attribute.hover();
    await attribute.getByRole('link', { name: 'Group by' }).click({ timeout: 3_000 });
  }, 30_000);
  await page.getByRole('heading', { name: /^Spans by tenant\.id/ }).waitFor();
  const rows = page.locator('tbody tr');
  expect(await rows.first().textContent()).toMatch(/^elm49/);
  await page.getByRole('button', { name: 'p50 duration' }).click();
  await rows.first().filter({ hasText: 'kestrel' }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  // The generated query must escape the quotes in this tenant's name.
  await rows.filter({ hasText: 'a "b"' }).getByRole('link').first().click();
  await page.getByRole('heading', { name: /^12 traces/ }).waitFor();
});

/** Moves the pointer to a position in the first chart, given as fractions from its top left corner. */
async function pointAt(page: Page, x: number, y: number): Promise<void> {
  const canvas = page.locator('canvas').first();
  const { width = 0, height = 0 } = (await canvas.boundingBox()) ?? {};
  await canvas.hover({ position: { x: x * width, y: y * height } });
}

const getParameters = (page: Page) => Object.fromEntries(new URL(withoutTimeZone(page.url())).searchParams);

async function download(page: Page, menu: string, item: string): Promise<Buffer> {
  await page.locator('summary', { hasText: menu }).click();
  const [file] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: item }).click()]);
  return readFile(await file.path());
}

test('builds a query from suggestions, compares it, restores it from the URL and downloads it', async () => {
  const page = await browser.open(`${node.url}/ui/explore?${range}&limit=3`);
  await page.getByRole('combobox', { name: 'Measure' }).fill('cents');
  await page.getByRole('option', { name: 'sum(loan.cents)' }).click();
  await page.getByLabel('Group by').fill('tenant.id');
  await page.keyboard.press('Enter');
  await page.getByRole('row', { name: /^1 other group 3,000/ }).waitFor();
  await page.getByLabel('Compare').selectOption('Previous period');
  await page.getByRole('button', { name: 'Stacked' }).click();
  await page.reload();
  await page.getByRole('row', { name: /^elm 12,000 \+4,700% from 250/ }).waitFor();
  await page.getByRole('row', { name: /^oak 9,000 new/ }).waitFor();
  expect(String(await download(page, 'Download', 'Totals as CSV'))).toMatch(/elm,.*12000/);
  expect(await readSheet(await download(page, 'Download', 'Totals for Excel'))).toContainEqual(['elm', 12_000]);
  await page.getByRole('combobox', { name: 'Measure' }).click();
  expect(await findAccessibilityViolations(page)).toEqual([]);
});

test('zooms in on a drag, and opens the traces of a point or a heatmap cell', async () => {
  const page = await browser.open(`${node.url}/ui/explore?by=tenant.id&${range}`);
  await pointAt(page, 0.45, 0.5);
  await page.mouse.down();
  await pointAt(page, 0.65, 0.5);
  await page.mouse.up();
  await page.waitForURL((url) => !url.searchParams.has('step'));
  const toNs = (minutes: number): string => `${fromMs + minutes * minuteMs}000000`;
  expect(getParameters(page)).toEqual({ by: 'tenant.id', from: toNs(4), to: toNs(7) });
  for (const [view, headline] of [
    ['by=tenant.id', /^48 /],
    ['chart=heatmap&heatmap=loan.cents', /^120 /],
  ] as const) {
    await page.goto(`${node.url}/ui/explore?q=root&${view}&${range}`);
    await pointAt(page, 0.55, 0.05);
    await page.mouse.down();
    await page.mouse.up();
    await page.getByRole('heading', { name: headline }).waitFor();
    expect(getParameters(page)).toMatchObject({ from: toNs(5), to: toNs(6) });
  }
  expect(getParameters(page)['q']).toContain('loan.cents<=');
});

test('charts an unfinished result, and cancels and repeats its query', async () => {
  const page = await browser.open(`${node.url}/ui/explore?${range}`);
  await page.getByText('without sampling').waitFor();
  // Playwright cannot stream a response, so the page turns its next result into a progress line.
  await page.evaluate(`{
    const realFetch = fetch;
    window.fetch = async (path, options) => {
      if (!path.includes('timeout=max')) return realFetch(path, options);
      window.fetch = realFetch;
      const partial = await (await realFetch(path.replace('timeout=max', ''))).json();
      const line = JSON.stringify({ isPart: true, progress: { fraction: 0.4, remainingMs: 9000 }, partial });
      const start = (stream) => {
        stream.enqueue(new TextEncoder().encode(line + '\\n'));
        options.signal.onabort = () => stream.error(options.signal.reason);
      };
      return new Response(new ReadableStream({ start }));
    };
  }; undefined`);
  await page.getByLabel('Step').selectOption('5m');
  await page.getByText('40%, about 9 s left').waitFor();
  await page.getByText('Incomplete: based on only 120 spans').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByRole('button', { name: 'Cancel' }).click();
  await page.getByText('The query was cancelled. The result shown is unfinished.').waitFor();
  await page.getByRole('button', { name: 'Run again' }).click();
  await page.getByText('without sampling').waitFor();
  expect(await page.getByText('unfinished').count()).toBe(0);
});

test('offers an estimate if the exact query needs too much memory', async () => {
  const page = await browser.open('about:blank');
  const error = { code: 'bad-request', message: 'too many distinct values', canEstimate: true };
  await page.route(/\/aggregate\?(?!.*estimate=true)/, (route) => route.fulfill({ json: { error } }));
  await page.goto(`${node.url}/ui/explore?measure=traces&${range}`);
  await page.getByRole('button', { name: 'Show an estimate' }).click();
  await page.getByRole('button', { name: 'Count exactly' }).click();
  expect(await page.getByRole('alert').textContent()).toContain('Too many distinct values');
});

test('claims that no spans match only after a complete search', async () => {
  const page = await browser.open(`${node.url}/ui/explore?q=error&over=134000000&${range}`);
  await page.getByText('No spans match').waitFor();
  await page.getByText('over 134 ms').waitFor();
  await page.route('**/api/v1/aggregate?*', async (route) => {
    const lines = (await (await route.fetch()).text()).trim().split('\n');
    const body = JSON.parse(lines.at(-1) ?? '') as AggregateResponse;
    const notSearched = [{ fromMs, toMs: fromMs + minuteMs, reason: 'timeout' }];
    await route.fulfill({ json: { ...body, isComplete: false, notSearched, warnings: ['The query timed out.'] } });
  });
  await page.getByRole('button', { name: 'Refresh' }).click();
  await page.getByText('The query timed out.').waitFor();
  await page.getByText('Not fully searched').waitFor();
  expect(await page.getByText('No spans match').count()).toBe(0);
});

test('saves a chart, downloads its series, and keeps its time range on other pages', async () => {
  const page = await browser.open(`${node.url}/ui/explore?${range}&by=tenant.id&limit=1`);
  await page.getByText('Saved', { exact: true }).click();
  await page.getByLabel('Name', { exact: true }).fill('Offers');
  await page.getByRole('button', { name: 'Save chart' }).click();
  await page.keyboard.press('Escape');
  const series = String(await download(page, 'Download', 'Time series as CSV'));
  expect(series).toMatch(/^\uFEFFtime,tenant.id,count\r\n[^]*,elm,[^]*,oak,/);
  const { from, to } = getParameters(page);
  for (const name of ['Services', 'Cluster', 'Explore'])
    await page.getByRole('navigation', { name: 'Main' }).getByText(name).click();
  expect(getParameters(page)).toEqual({ from, to });
  await page.locator('summary', { hasText: / to \d/ }).click();
  await page.getByRole('button', { name: 'Last month' }).click();
  await page.locator('summary', { hasText: 'Last month' }).waitFor();
  await page.reload();
  await page.getByText('Saved', { exact: true }).click();
  await page.getByRole('button', { name: 'Offers', exact: true }).click();
  expect(getParameters(page)).toEqual({ from, to, step: '1m', by: 'tenant.id', limit: '1' });
});

test('a link shows the days of its time zone, compared with the previous month, in a browser in any zone', async () => {
  const view = `q=service:till&measure=sum(cents)&step=1d&compare=previous&${december}`;
  const page = await browser.open(
    `${node.url}/ui/explore?${view}&timeZone=Europe/Berlin`,
    'light',
    undefined,
    'America/New_York',
  );
  await page.getByRole('row', { name: /^All matching spans 54,000 \S+ from 320 2/ }).waitFor();
  await page.getByText('Compared with the period from 2025-11-01 00:00 to 2025-12-01 00:00 (Europe/Berlin)').waitFor();
  await page.getByText('This link shows times in Europe/Berlin.').waitFor();
  const sheet = await readSheet(await download(page, 'Download', 'Time series for Excel'));
  expect([sheet.length, sheet[1], sheet.at(-1)]).toEqual([
    32,
    [new Date('2025-12-01Z'), 4_000],
    [new Date('2025-12-31Z'), 50_000],
  ]);
  expect(await findAccessibilityViolations(page)).toEqual([]);

  await page.getByRole('link', { name: 'All matching spans' }).click();
  await page.getByRole('heading', { name: /^2 traces/ }).waitFor();
  await page.getByText('2025-12-01 00:29:59').waitFor();
  await page.locator('summary', { hasText: '(Europe/Berlin)' }).click();
  await page.getByLabel('Time zone').selectOption('Asia/Kathmandu');
  await page.getByText('2025-12-01 05:14:59').waitFor();
  expect(await page.getByRole('listitem').getByRole('link').first().getAttribute('href')).toContain(
    'timeZone=Asia/Kathmandu',
  );
});

test('keeps Today across pages, accepts any duration, and discards a rejected entry', async () => {
  const page = await browser.open(`${node.url}/ui/explore?last=3h`, 'light', undefined, 'America/New_York');
  await page.getByText('Based on 121 spans').waitFor();
  expect(page.url()).toContain('timeZone=America/New_York');
  await page.getByText('Last 3 h').click();
  await page.getByLabel('From', { exact: true }).fill('2999-01-01T00:00');
  await page.getByRole('button', { name: 'Apply' }).click();
  await page.getByText('The start time must be before').waitFor();
  await page.getByRole('button', { name: 'Today' }).click();
  await page.locator('summary', { hasText: 'Today' }).click();
  expect(await page.getByLabel('From', { exact: true }).inputValue()).not.toContain('2999');
  // Today would end if the test ran across midnight, so it continues in a zone where it is about noon.
  const hours = 12 - new Date().getUTCHours();
  const zone = `Etc/GMT${hours > 0 ? '-' : '+'}${Math.abs(hours)}`;
  await page.goto(`${node.url}/ui/explore?range=today&timeZone=${encodeURIComponent(zone)}`);
  await page.getByRole('link', { name: 'Traces', exact: true }).click();
  await page.getByRole('heading', { name: /^121 traces/ }).waitFor();
  await page.getByRole('link', { name: 'Map', exact: true }).click();
  await page.locator('summary', { hasText: 'Today' }).waitFor();
});

test('a sheet keeps strings as text, except in a column that is marked as an amount', async () => {
  const page = await browser.open(`${node.url}/ui/?q=service:till&columns=price,release&${december}`);
  await page.getByRole('heading', { name: /^2 traces/ }).waitFor();
  const downloadCells = async () => (await readSheet(await download(page, 'Actions', 'spans for Excel')))[1]?.slice(-2);
  expect(await downloadCells()).toEqual(['19.90', '1.10']);
  await page.getByText('Actions', { exact: true }).click();
  await page.getByLabel('price as an amount').check();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.keyboard.press('Escape');
  expect(await downloadCells()).toEqual([19.9, '1.10']);
});
