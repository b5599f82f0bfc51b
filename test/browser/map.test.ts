/** The counts on the service map, and the traces that they open, compared with known calls. */
import type { Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { spanKind } from '../../src/otlp/constants.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { deriveTraceId, type JsonSpan, sendSpans, toNs } from '../support/json-spans.ts';
import { tearDown } from './fixtures.ts';

const { server, client } = spanKind;
const orders = Array.from({ length: 40 }, (_, order) => order);
/** In every order, `web` calls `cart`, which calls `stock`. No call records an address. */
const directOrders = [3, 4, 5];
const failedCallOrders = [5, 6, 7, 8, 9, 10];
/** The database call of `stock` fails, but `stock` itself succeeds. */
const failedQueryOrders = [10, 11, 12, 13];

function createOrder(order: number, firstMs: number): JsonSpan[] {
  const startNs = toNs(firstMs + order);
  const times = { trace: `order-${order}`, startNs, endNs: startNs + toNs(5) };
  const failIn = (failedOrders: readonly number[]) => (failedOrders.includes(order) ? { status: { code: 2 } } : {});
  const createCall = (from: string, to: string, parent: string, fields = {}): JsonSpan[] => [
    { ...times, id: `${from}>${to}`, parent, service: from, kind: client, fields },
    { ...times, id: `${to}<${from}`, parent: `${from}>${to}`, service: to, kind: server, fields },
  ];
  const query = { values: { 'db.system.name': 'postgresql' }, fields: failIn(failedQueryOrders) };
  return [
    { ...times, id: 'order', service: 'web', kind: server },
    ...createCall('web', 'cart', 'order'),
    ...createCall('cart', 'stock', 'cart<web', failIn(failedCallOrders)),
    { ...times, id: 'query', parent: 'stock<cart', service: 'stock', kind: client, ...query },
    ...(directOrders.includes(order) ? createCall('web', 'stock', 'order') : []),
  ];
}

let browser: TestBrowser;
let node: TestNode;
beforeAll(async () => {
  browser = await TestBrowser.start();
  node = await TestNode.start();
  const firstMs = Date.now() - 60_000;
  await sendSpans(
    node.url,
    orders.flatMap((order) => createOrder(order, firstMs)),
  );
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

async function expectTraces(page: Page, link: Locator, expectedOrders: readonly number[]): Promise<void> {
  await link.click();
  await page.getByText('End of results.').waitFor();
  const rows = await page
    .getByRole('list', { name: /^Traces/ })
    .getByRole('listitem')
    .all();
  const links = await Promise.all(rows.map((row) => row.locator('a').first().getAttribute('href')));
  expect(new Set(links.map((href) => /[\da-f]{32}/.exec(href ?? '')?.[0]))).toEqual(
    new Set(expectedOrders.map((order) => deriveTraceId(`order-${order}`))),
  );
  await page.goBack();
}

test('each count in the graph opens exactly the traces of its calls', async () => {
  const page = await browser.open(`${node.url}/ui/map`);
  await page.locator('.map .edge').first().waitFor();
  expect((await page.locator('.map .edge a').allTextContents()).toSorted()).toEqual(
    ['40', '3', '✕ 6', '40', '✕ 4', '40'].toSorted(),
  );
  expect(await findAccessibilityViolations(page)).toEqual([]);
  const getLink = (name: string): Locator => page.getByRole('link', { name });
  await expectTraces(page, getLink('web calls stock: 3 calls'), directOrders);
  await expectTraces(page, getLink('6 failed calls from cart to stock'), failedCallOrders);
  await expectTraces(page, getLink('4 failed calls from stock to postgresql'), failedQueryOrders);
  await expectTraces(page, getLink('6 of 40 calls'), failedCallOrders);
});

test('each count in the table opens exactly the traces of its calls', async () => {
  const page = await browser.open(`${node.url}/ui/map?as=table`);
  const getCount = (edge: RegExp, name: string): Locator =>
    page.getByRole('row', { name: edge }).getByRole('link', { name, exact: true });
  await expectTraces(page, getCount(/^web stock 3 0 /, '3'), directOrders);
  await expectTraces(page, getCount(/^cart stock 40 6 /, '6'), failedCallOrders);
});

test("a service's callers and dependencies open exactly the traces of their calls", async () => {
  const page = await browser.open(`${node.url}/ui/services/stock`);
  const getLink = (name: string): Locator => page.locator('.neighbors').getByRole('link', { name, exact: true });
  await expectTraces(page, getLink('3 calls'), directOrders);
  await expectTraces(page, getLink('✕ 6 failed'), failedCallOrders);
  await expectTraces(page, getLink('✕ 4 failed'), failedQueryOrders);
});

test.each(['/ui/map', '/ui/services/stock'])('%s reports the calls that a gateway could not join', async (path) => {
  const page = await browser.open('about:blank');
  await page.route('**/api/v1/map?*', async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, headers: { ...response.headers(), 'quorate-gaps': 'split-traces' } });
  });
  await page.goto(node.url + path);
  await page.getByText('Calls may be missing').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
});
