/** End-to-end tests of the span list, searches for IDs, span logs, and release markers on the chart. */
import { readFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { readSheet } from '../api/report/report-client.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';

const xssPayload = '<img src=x onerror="document.title=1">';
const minuteMs = 60_000;
const nowMs = Date.now();
let node: TestNode;
let browser: TestBrowser;
let logServer: Server;
/** Whether the mock log server sends CORS headers. */
let isCorsEnabled = true;
const requestedUrls: string[] = [];

const stringAttribute = (key: string, stringValue: string): object => ({ key, value: { stringValue } });

/**
 * Creates order number `index`, one per minute over the last half hour, with a payment call. Every fifth call fails.
 */
function createOrder(index: number): readonly object[] {
  const traceId = `${index + 1}`.padStart(32, '0');
  const startMs = nowMs - (30 - index) * minuteMs;
  const createTimes = (ms: number): object => ({
    startTimeUnixNano: `${startMs}000000`,
    endTimeUnixNano: `${startMs + ms}000000`,
  });
  const order = { traceId, spanId: 'a'.repeat(16), name: 'Order', kind: 2, ...createTimes(90) };
  const pay = {
    traceId,
    spanId: 'b'.repeat(16),
    parentSpanId: 'a'.repeat(16),
    name: 'Pay',
    kind: 3,
    ...createTimes(10 + index),
  };
  const status = index % 5 === 0 ? { status: { code: 2 } } : {};
  const resource = {
    attributes: [
      stringAttribute('service.name', 'shop'),
      stringAttribute('service.version', index < 15 ? '7.32.0' : '7.33.0'),
    ],
  };
  return [
    {
      resource,
      scopeSpans: [{ spans: [order, { ...pay, ...status, attributes: [stringAttribute('card', `card${index}`)] }] }],
    },
  ];
}

const orderIds = ['ORD-17755', '7c9e6679-7425-40de-944b-e07fc1f90ae7', '4000123456789012', '65a1f0c2e4b0a1b2c3d4e5f6'];
const invoiceSpanId = '00f067aa0ba902b7';

/** One invoice is three days old, and has all the IDs. The other is recent, and longer. */
function createInvoices(): object {
  const createSpan = (digit: string, ageMs: number, ms: number): object => ({
    traceId: digit.repeat(32),
    name: `Invoice ${digit}`,
    startTimeUnixNano: `${nowMs - ageMs}000000`,
    endTimeUnixNano: `${nowMs - ageMs + ms}000000`,
  });
  const attributes = [
    ...orderIds.map((id, index) => stringAttribute(`order.id${index}`, id)),
    stringAttribute('note', 'Ошибка'),
    { key: 'ledger', value: { intValue: '9007199254740993' } },
  ];
  const spans = [
    { ...createSpan('c', 3 * 24 * 60 * minuteMs, 5), spanId: invoiceSpanId, attributes },
    { ...createSpan('d', minuteMs, 9), spanId: 'd'.repeat(16) },
  ];
  return { resource: { attributes: [stringAttribute('service.name', 'billing')] }, scopeSpans: [{ spans }] };
}

beforeAll(async () => {
  logServer = createServer((request, response) => {
    requestedUrls.push(request.url ?? '');
    const values = [[`${nowMs}000000`, xssPayload]];
    response.writeHead(200, isCorsEnabled ? { 'access-control-allow-origin': '*' } : {});
    response.end(
      JSON.stringify({
        warnings: ['limit reached'],
        data: { resultType: 'streams', result: [{ stream: {}, values }] },
      }),
    );
  }).listen(0, '127.0.0.1');
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const exported = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({
      resourceSpans: [...Array.from({ length: 30 }, (_, index) => createOrder(index)).flat(), createInvoices()],
    }),
  });
  expect(exported.status).toBe(200);
});
afterEach(() => browser.closePages());
afterAll(async () => {
  await browser.close();
  await node.stop();
  logServer.close();
  // The browser itself logs an error when CORS blocks a response.
  expect(browser.pageErrors.filter((error) => !error.includes('CORS policy'))).toEqual([]);
});

test('lists individual spans with custom columns, a CSV download and a shareable URL', async () => {
  const page = await browser.open(`${node.url}/ui/?q=operation:Pay`);
  await page.getByRole('heading', { name: /^30 traces/ }).waitFor();
  await page.keyboard.press('s');
  await page.getByText('30 matching spans, 6 failed').waitFor();
  expect(page.url()).toContain('as=spans');
  await page.getByText('Columns', { exact: true }).click();
  await page.getByLabel('Attribute', { exact: true }).fill('card');
  await page.keyboard.press('Enter');
  await page.waitForURL(/columns=card/);
  // The menu closes on a click elsewhere.
  await page.getByText('Newest', { exact: true }).click();
  await page.getByRole('button', { name: 'Longest' }).click();
  expect(await page.getByLabel('Attribute', { exact: true }).isVisible()).toBe(false);
  const rows = page.getByRole('list', { name: 'Spans, longest first' }).getByRole('listitem');
  await rows.first().getByText('39.0 ms').waitFor();
  await rows.first().getByText('card29').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByText('Saved', { exact: true }).click();
  await page.keyboard.press('Escape');
  expect(await page.getByText('Save search').isVisible()).toBe(false);
  await page.getByText('Actions', { exact: true }).click();
  const [file] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'as CSV' }).click(),
  ]);
  const lines = (await readFile(await file.path(), 'utf8')).trimEnd().split('\r\n');
  expect(lines).toHaveLength(31);
  // An export is in order of time, whatever the order of the list.
  expect(lines.at(-1)).toMatch(new RegExp(`,shop,Pay,39,false,${'b'.repeat(16)},0{30}30,card29$`));
  await page.getByText('Actions', { exact: true }).click();
  const [sheet] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'for Excel' }).click(),
  ]);
  const table = await readSheet(await readFile(await sheet.path()));
  expect(table).toHaveLength(31);
  expect(table.at(-1)).toEqual([
    expect.any(Date),
    'shop',
    'Pay',
    39,
    false,
    'b'.repeat(16),
    '30'.padStart(32, '0'),
    'card29',
  ]);
  await rows.first().click();
  await page.getByRole('complementary', { name: 'Span details' }).getByText('card29').waitFor();
  await page.goBack();
  await rows.first().getByText('39.0 ms').waitFor();
});

test('lists and exports the same traces in every order', async () => {
  const page = await browser.open(`${node.url}/ui/?q=service:billing`);
  for (const [current, order, digits] of [
    ['Newest', 'oldest', 'cd'],
    ['Oldest', 'longest', 'dc'],
    ['Longest', 'newest', 'dc'],
  ] as const) {
    await page.getByText(current, { exact: true }).click();
    await page.getByRole('button', { name: `${order} first` }).click();
    const names = page.getByRole('list', { name: `${order} first` }).locator('.what');
    await expect.poll(() => names.allInnerTexts()).toEqual(Array.from(digits, (digit) => `Invoice ${digit}`));
    await page.getByRole('heading', { name: /^2 traces/ }).waitFor();
    await page.getByText('Actions', { exact: true }).click();
    const [file] = await Promise.all([
      page.waitForEvent('download'),
      page.getByRole('button', { name: 'as OTLP' }).click(),
    ]);
    expect((await readFile(await file.path(), 'utf8')).match(/Invoice \w/g)).toHaveLength(2);
  }
  await page.getByRole('button', { name: '1h', exact: true }).click();
  await page.getByRole('heading', { name: /^1 trace/ }).waitFor();
  await expect.poll(() => page.locator('.found .what').allInnerTexts()).toEqual(['Invoice d']);
});

test('finds a trace by any ID, and any value within it', async () => {
  const page = await browser.open(`${node.url}/ui/?from=${nowMs - minuteMs}000000`);
  const search = async (text: string): Promise<void> => {
    await page.locator('.box input').fill(text);
    await page.keyboard.press('Enter');
  };
  for (const id of [...orderIds, invoiceSpanId, '9007199254740993']) {
    await search(id);
    await page.waitForURL((url) => url.searchParams.get('q')?.startsWith(`*=${id}`) === true);
    await page.getByRole('heading', { name: /^1 trace, none/ }).waitFor();
    await expect.poll(() => page.locator('.found .what').allInnerTexts()).toEqual(['Invoice c']);
  }
  await page.getByRole('listitem').click();
  await page.getByRole('treeitem').waitFor();
  for (const [text, matchCount] of [
    ['ошибка', 1],
    ['ошибки', 0],
    ['9007199254740993', 1],
    ['none', 0],
    [invoiceSpanId, 1],
  ] as const) {
    await search(text);
    await page.getByRole('button', { name: `Matches only (${matchCount})` }).waitFor();
  }
  await page.getByRole('complementary', { name: 'Span details' }).getByText(invoiceSpanId).waitFor();

  await page.goto(`${node.url}/ui/trace/${orderIds[3]}`);
  expect(await page.getByRole('alert').innerText()).not.toContain('/api/');
  await page.getByRole('link', { name: 'Search attribute values' }).click();
  await page.getByRole('heading', { name: /^1 trace, none/ }).waitFor();
});

test("marks a service's releases on its chart", async () => {
  const page = await browser.open(`${node.url}/ui/?q=service:shop`);
  await page.getByRole('list', { name: 'Deployments of shop' }).getByText('7.33.0', { exact: true }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
});

test("shows a span's logs as plain text, or explains why they are unavailable", async () => {
  const { port } = logServer.address() as AddressInfo;
  const spanUrl = `${node.url}/ui/trace/${'1'.padStart(32, '0')}?span=${'b'.repeat(16)}`;
  const page = await browser.open(spanUrl);
  const template = `http://127.0.0.1:${port}/loki?query={app="{service}"} |= "{traceId}"&start={start}`;
  await page.evaluate((address) => localStorage.setItem('quorate', JSON.stringify({ logs: address })), template);
  await page.reload();
  const panel = page.getByRole('complementary', { name: 'Span details' });
  await panel.getByText('1 log line').waitFor();
  await panel.getByText('Some lines may be missing: limit reached').waitFor();
  await panel.getByText(xssPayload).waitFor();
  expect(new URL(requestedUrls[0] ?? '', 'http://logs').searchParams.get('query')).toBe(
    `{app="shop"} |= "${'1'.padStart(32, '0')}"`,
  );
  expect(await findAccessibilityViolations(page)).toEqual([]);
  isCorsEnabled = false;
  await page.reload();
  await panel.getByText(`CORS policy does not allow ${node.url}`).waitFor();
  await panel.getByRole('link', { name: 'Open logs' }).waitFor();
});
