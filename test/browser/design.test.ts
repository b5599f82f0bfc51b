/** What must hold across pages: the colors of services, the names of requests, and the layout on a phone. */
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { dayMs, hourMs } from '../../src/common/units.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';
import { tearDown } from './fixtures.ts';

const longName = 'grpc.oteldemo.CheckoutService/PlaceOrder/prepareOrderItems';
const startMs = Math.floor(Date.now() / dayMs) * dayMs - 12 * hourMs;
const times = { kind: 2, startNs: toNs(startMs), endNs: toNs(startMs + 9) };
/** These names prefer the same color. */
const firstService = 'shop-a';
const secondService = 'shop-k';
let node: TestNode;
let browser: TestBrowser;

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const request = { values: { 'http.url': 'http://proxy/api/checkout?id=7' }, fields: { status: { code: 2 } } };
  await sendSpans(node.url, [
    { ...times, trace: 'order', id: 'POST', service: secondService, ...request },
    { ...times, trace: 'order', id: longName, parent: 'POST', service: secondService },
    { ...times, trace: 'rootless', id: 'ingress', parent: 'missing', service: firstService },
    { ...times, trace: 'rootless', id: 'egress', parent: 'ingress', service: firstService, endNs: toNs(startMs + 1) },
  ]);
});
afterAll(() => tearDown(browser, node));

async function openInUtc(path: string, width = 1_440): Promise<Page> {
  const page = await browser.open('about:blank', 'light', { width, height: 800 });
  await page.addInitScript(`localStorage.setItem('quorate', '{"zone":"utc"}')`);
  await page.goto(node.url + path);
  return page;
}

const bounds = `from=${toNs(startMs)}&to=${toNs(startMs + hourMs)}`;

test('applies a calendar range to the trace list, and shows it in the picker', async () => {
  const page = await openInUtc('/ui/?range=last-month');
  await page.locator('summary', { hasText: 'Last month' }).waitFor();
  expect([...new URL(page.url()).searchParams.keys()]).toEqual(['timeZone', 'from', 'to']);
  await page.close();
});

test('identifies requests in rows and titles, and shows long span names in full', async () => {
  const page = await openInUtc(`/ui/?${bounds}`);
  await page.getByRole('link', { name: /shop-a ingress.*No root span/ }).waitFor();
  await page.getByRole('gridcell', { name: '1 failed' }).waitFor();
  expect(await page.evaluate('getComputedStyle(document.querySelector(".failed")).backgroundSize')).toMatch(/^100%/);
  await page.getByRole('link', { name: 'POST /api/checkout' }).click();
  await page.getByRole('heading', { name: 'POST /api/checkout' }).waitFor();
  await page.getByRole('treeitem', { name: longName }).waitFor();
  const isCutOff = `[...document.querySelectorAll('.row .operation')].some((name) => name.scrollWidth > name.clientWidth)`;
  expect(await page.evaluate(isCutOff)).toBe(false);
  await page.close();
});

test('keeps the color of an inactive service on a page that shows more services', async () => {
  const page = await openInUtc(`/ui/?q=error&${bounds}`);
  const readColor = async (): Promise<string | null> => {
    const swatch = page.locator(`.swatch:has(+ :has-text("${secondService}"))`).first();
    await swatch.waitFor();
    await page.waitForLoadState('networkidle');
    return swatch.getAttribute('style');
  };
  const color = await readColor();
  await page.goto(`${node.url}/ui/?${bounds}`);
  expect(await readColor()).toBe(color);
  await page.close();
});

test('fits the navigation and the list toolbar on a phone', async () => {
  const page = await openInUtc(`/ui/?q=error&${bounds}`, 390);
  await page.getByText('Actions', { exact: true }).waitFor();
  const isCutOff = `[...document.querySelectorAll('nav, .list-toolbar')].some((bar) => bar.scrollWidth > bar.clientWidth)`;
  expect(await page.evaluate(isCutOff)).toBe(false);
  await page.getByText('More', { exact: true }).click();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByRole('button', { name: 'Cluster' }).click();
  await page.waitForURL(/\/ui\/cluster\?/);
  await page.close();
});
