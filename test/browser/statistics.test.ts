/** Tests the statistics on the home page, the chart, the map and the service page, using spans that arrive late. */
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { DetectedChange, ChangesResponse } from '../../src/common/api-types.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { tearDown } from './fixtures.ts';

const minuteMs = 60_000;
const orderCount = 40;
let node: TestNode;
let browser: TestBrowser;

const toHexId = (number: number, digits: number): string => number.toString(16).padStart(digits, '0');
const toAttributes = (values: Readonly<Record<string, string>>) =>
  Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } }));

/**
 * Creates an order from the last 50 minutes. It calls a database, and an external service that fails one call in four.
 */
function createOrder(index: number, firstMs: number) {
  const startMs = firstMs + index * minuteMs;
  const createSpan = (number: number, kind: number, name: string, attributes: Readonly<Record<string, string>>) => ({
    ...{
      traceId: toHexId(index + 1, 32),
      spanId: toHexId(10 * index + number, 16),
      kind,
      name,
      attributes: toAttributes(attributes),
    },
    ...(number === 1 ? {} : { parentSpanId: toHexId(10 * index + 1, 16) }),
    startTimeUnixNano: `${startMs + number}000000`,
    endTimeUnixNano: `${startMs + 30 - number}000000`,
    ...(number === 3 && index % 4 === 0 ? { status: { code: 2 } } : {}),
  });
  const version = index < orderCount / 2 ? '1.0' : '2.0';
  return {
    resource: { attributes: toAttributes({ 'service.name': 'web', 'service.version': version }) },
    scopeSpans: [
      {
        spans: [
          createSpan(1, 2, 'POST /order', {}),
          createSpan(2, 3, 'SELECT', { 'db.system.name': 'postgresql', 'server.address': 'pg.shop.svc' }),
          createSpan(3, 3, 'POST', { 'server.address': 'push.example' }),
        ],
      },
    ],
  };
}

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const firstMs = Date.now() - 50 * minuteMs;
  const exported = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({
      resourceSpans: Array.from({ length: orderCount }, (_, index) => createOrder(index, firstMs)),
    }),
  });
  expect(exported.status).toBe(200);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

const getTraceRows = (page: Page) => page.getByRole('list', { name: /^Traces/ }).getByRole('listitem');

test('shows databases and external services on the map, with rates based on span start times', async () => {
  const page = await browser.open(`${node.url}/ui/map`);
  // The rate is 40 calls over 50 minutes, not over the one second in which they were ingested.
  await page.getByRole('link', { name: 'web calls pg.shop.svc: 40 calls (0.01/s), no errors' }).waitFor();
  await page.getByRole('link', { name: /^push\.example external/ }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByRole('link', { name: '10 failed calls from web to push.example' }).click();
  await page.getByText('End of results.').waitFor();
  expect(await getTraceRows(page).count()).toBe(orderCount / 4);
});

test("shows when a service's version changed", async () => {
  const page = await browser.open(`${node.url}/ui/services/web`);
  await page.getByText(/Version 2\.0 was first seen at \d\d:\d\d/).waitFor();
});

test('shows a loading message and then the detected changes, each linked to its traces', async () => {
  const page = await browser.open('about:blank');
  const fromMs = Date.now() - 60 * minuteMs;
  const change: DetectedChange = {
    ...{ kind: 'failed', service: 'web', operation: 'POST', to: 'push.example', attribute: null },
    ...{ sinceMs: [fromMs, fromMs + 5 * minuteMs], untilMs: null, q: 'service:web to:push.example error' },
    time: { from: `${fromMs}000000`, to: `${Date.now()}000000` },
    ...{
      qOf: 'service:web to:push.example',
      spans: 10,
      of: orderCount,
      counted: 'all',
      usual: 0,
      tookMs: 30,
      usualMs: 30,
    },
  };
  // `looked` is the analyzed time range, `isReading` means that the scan is in progress, and `share` is the sample
  // rate.
  let response: ChangesResponse = { changes: [], looked: null, isReading: true, share: 1 };
  await page.route('**/api/v1/changes', (route) => route.fulfill({ json: response }));
  await page.goto(`${node.url}/ui/`);
  await page.getByText('Checking the last three hours').waitFor();
  response = { changes: [change], looked: { fromMs, toMs: Date.now() }, isReading: false, share: 0.5, unconfirmed: 1 };
  const line = page.getByRole('link', { name: 'web: error rate of POST calls to push.example rose from 0% to 25%' });
  await line.waitFor();
  await page.getByText(/1 possible change is not shown.* 50% of spans/).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await line.click();
  await page.getByText('End of results.').waitFor();
  expect(await getTraceRows(page).count()).toBe(10);
});

test('hatches the uncounted part of the chart, and plots the listed traces as clickable dots', async () => {
  const page = await browser.open('about:blank');
  await page.route('**/traces/histogram?*', async (route) => {
    const response = await route.fetch();
    const lines = (await response.text()).trim().split('\n');
    const histogram = JSON.parse(lines.at(-1) ?? '') as { readonly counts: readonly number[] };
    const emptyBuckets = histogram.counts.map(() => []);
    const counted = { counts: histogram.counts.map(() => 0), durations: emptyBuckets, errorDurations: emptyBuckets };
    const searchedTo = `${Date.now() - 10 * minuteMs}000000`;
    await route.fulfill({ response, json: { ...histogram, ...counted, searchedTo } });
  });
  await page.goto(`${node.url}/ui/?q=service:web`);
  await page.getByTitle('Not fully searched').waitFor();
  await expect.poll(() => page.locator('a.dot').count()).toBe(orderCount);
  await page.locator('a.dot').first().click();
  await page.getByRole('heading', { name: 'POST /order' }).first().waitFor();
});

test('opens Explore with the g key, and returns to the list with Escape', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await getTraceRows(page).first().waitFor();
  await page.keyboard.press('g');
  await page.getByRole('row', { name: /^web 40/ }).waitFor();
  await page.getByLabel('Group by').fill('service.version');
  await page.keyboard.press('Enter');
  await page.getByRole('row', { name: /^web 2\.0 20/ }).waitFor();
  await page.keyboard.press('Escape');
  await page.keyboard.press('Escape');
  await getTraceRows(page).first().waitFor();
});
