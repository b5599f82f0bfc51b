/** End-to-end tests of the trace list and its chart. ui/shortcuts.ts lists the keys that the tests press. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { DetectedChange } from '../../src/common/api-types.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown, withoutTimeZone } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(11));
let node: TestNode;
let browser: TestBrowser;

/** Creates a call of this duration. Calls over one second fail, and calls over 100 ms have `card=amex`. */
const createCall = (selfMs: number): SampleCall => ({
  service: 'till',
  name: `Pay ${selfMs}`,
  kind: 2,
  selfMs,
  calls: [{ service: 'bank', name: 'Debit', kind: 2, selfMs: 1, attributes: { card: selfMs > 100 ? 'amex' : 'visa' } }],
  ...(selfMs > 1_000 ? { failure: 'too late' } : {}),
});

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const spans: SampleSpans = new Map();
  const roots = [
    ...Array.from({ length: 80 }, () => createCall(20)),
    ...Array.from({ length: 4 }, () => createCall(200)),
    createCall(1_500),
  ];
  // All traces must start in the same minute, because the tests select one column of the chart.
  const nowMs = Date.now();
  const endMs = nowMs % 60_000 < 5_000 ? nowMs - 5_000 : nowMs;
  for (const [index, root] of roots.entries()) shop.encodeTrace(root, endMs - 10 * index, spans);
  await exportSpans(node.url, spans);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test('opens the newest trace of a chart cell on click', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByRole('heading', { name: /^85 traces, 1 failed/ }).waitFor();
  await page.getByRole('gridcell', { name: '1.07 s to 2.15 s: 1 trace, 1 failed' }).click();
  await page.getByRole('heading', { name: 'Pay 1500' }).waitFor();
});

test('links the failure count to the failed traces', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByRole('button', { name: 'Show only failed' }).click();
  await page.getByRole('heading', { name: /^1 trace, 1 failed/ }).waitFor();
  await expect.poll(() => page.getByRole('listitem').count()).toBe(1);
});

test.each(['mouse', 'keyboard'])('filters the list to a chart area selected by %s', async (inputDevice) => {
  const page = await browser.open(`${node.url}/ui/`);
  const rows = page.getByRole('listitem');
  const slowCell = page.getByRole('gridcell', { name: '1 failed' });
  await rows.nth(49).waitFor();
  if (inputDevice === 'keyboard') {
    await slowCell.focus();
    // The chart must not shift when the page re-renders in a new minute.
    await page.evaluate('{ const now = Date.now; Date.now = () => now() + 60_000; }');
    await page.keyboard.press('u');
    await page.keyboard.press('Shift+ArrowUp');
    await page.keyboard.press('Shift+ArrowDown');
    await page.keyboard.press('Shift+ArrowDown');
    await page.keyboard.press('Enter');
  } else {
    // The summary above the chart loads last, and can move the chart.
    await page.waitForLoadState('networkidle');
    const { x = 0, y = 0, width = 0 } = (await slowCell.boundingBox()) ?? {};
    await page.mouse.move(x - 5, y + 20);
    await page.mouse.down();
    await page.mouse.move(x + width / 2, y + 3, { steps: 3 });
    await page.mouse.up();
  }
  await rows.filter({ hasText: 'Pay 1500' }).waitFor();
  await rows.filter({ hasText: 'Pay 20' }).first().waitFor({ state: 'detached' });
  expect(await rows.count()).toBe(1);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  const { searchParams } = new URL(page.url());
  expect(BigInt(searchParams.get('from') ?? '') % 60_000_000_000n).toBe(0n);
  // The selection is stored in the URL.
  await page.reload();
  await rows.filter({ hasText: 'Pay 1500' }).waitFor();
  await page.getByRole('button', { name: /^Duration over/ }).click();
  await rows.nth(49).waitFor();
});

test('accepts a custom time range, and restores the previous one on Back', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByRole('heading', { name: /^85 traces/ }).waitFor();
  await page.getByText('Custom', { exact: true }).click();
  await page.getByLabel('From', { exact: true }).fill('2026-01-05T05:00');
  // Typed input survives a refresh of the results.
  await page.getByRole('button', { name: 'Refresh' }).click();
  await page.waitForLoadState('networkidle');
  await page.getByText('Custom', { exact: true }).click();
  await page.getByLabel('To', { exact: true }).fill('2026-01-05T06:30');
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByRole('button', { name: 'Apply', exact: true }).click();
  await page.getByText('No matching traces').waitFor();
  const { searchParams } = new URL(page.url());
  expect(BigInt(searchParams.get('to') ?? '') - BigInt(searchParams.get('from') ?? '')).toBe(5_400_000_000_000n);
  await page.goBack();
  await page.getByRole('heading', { name: /^85 traces/ }).waitFor();
});

test('reaches every trace in the list by keyboard', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  const rows = page.getByRole('listitem');
  await rows.nth(49).waitFor();
  await page.getByRole('button', { name: 'Traces', exact: true }).click();
  await page.keyboard.press('End');
  await rows.nth(84).waitFor();
  await page.keyboard.press('End');
  // The focused button must not consume the key.
  await page.keyboard.press('Enter');
  await page.waitForURL(/\/ui\/trace\//);
  await page.goBack();
  await rows.nth(84).waitFor();
  expect(await rows.nth(84).getAttribute('aria-current')).toBe('true');
});

test('shows what slow traces have in common, and searches for that condition', async () => {
  // `over` is in nanoseconds. 2^27 ns, or 134 ms, is the boundary between two rows of the chart.
  const page = await browser.open(`${node.url}/ui/?over=134217728`, 'light');
  await page.getByText('Those over 134 ms more often have card=amex: 5 of 5, compared with 0 of').waitFor();
  await page.keyboard.press('w');
  await page.getByRole('row', { name: 'card=amex' }).getByText('5 of 5').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByRole('button', { name: 'Include' }).first().click();
  await page.getByRole('heading', { name: /^5 traces, 1 failed/ }).waitFor();
  // The list is loaded by a separate request.
  await page.getByText('End of results.').waitFor();
  expect(await page.getByRole('listitem').count()).toBe(5);
  expect(withoutTimeZone(page.url())).toBe(`${node.url}/ui/?q=%7Broot%7D+%7Bcard%3Damex%7D`);
});

test('offers the column and download menus on a phone', async () => {
  const page = await browser.open(`${node.url}/ui/`, 'light', { width: 360, height: 800 });
  for (const label of ['Saved', 'Columns', 'Actions']) {
    const menu = page.getByText(label, { exact: true });
    await menu.click();
    expect((await menu.boundingBox())?.height).toBeGreaterThanOrEqual(36);
    expect(await page.evaluate('document.querySelector(".page").scrollWidth')).toBeLessThanOrEqual(360);
  }
  await page.getByRole('button', { name: 'as CSV' }).click({ trial: true });
});

test('shows the first trace on a phone without scrolling, even below several incidents', async () => {
  const page = await browser.open('about:blank', 'light', { width: 360, height: 740 });
  const nowMs = Date.now();
  const time = { from: `${nowMs - 600_000}000000`, to: `${nowMs}000000` };
  const changes = ['statements', 'customers', 'mobile-gateway', 'accounts'].map((service): DetectedChange => ({
    ...{ kind: 'failed', service, operation: 'GET /accounts/{id}/transactions', to: null },
    ...{ attribute: { key: 'service.version', value: '3.16.0' }, sinceMs: [nowMs - 600_000, nowMs - 600_000] },
    ...{ untilMs: null, q: `service:${service} error`, qOf: `service:${service}`, time, spans: 262, of: 423 },
    ...{ counted: 'all', usual: 0.003, tookMs: 20, usualMs: 20 },
    affects: [{ service: 'web-gateway', operation: 'GET /statements/{month}' }],
  }));
  const looked = { fromMs: nowMs - 3_600_000, toMs: nowMs };
  await page.route('**/api/v1/changes*', (route) =>
    route.fulfill({ json: { changes, share: 0.06, isReading: false, looked } }),
  );
  const difference = {
    condition: 'k8s.pod.name=statements-7c9f',
    inside: 38,
    outside: 1,
    also: [],
    only: '',
    without: '',
  };
  const comparison = { query: 'root', inside: 40, outside: 48, differences: [difference], sampled: false };
  await page.route('**/traces/differences?*', (route) => route.fulfill({ json: comparison }));
  await page.goto(`${node.url}/ui/`);
  // Wait for everything that can appear above the list.
  await page.getByRole('link', { name: /^statements/ }).waitFor();
  await page.getByRole('gridcell').first().waitFor();
  await page.getByText(difference.condition).waitFor();
  const row = await page
    .getByRole('list', { name: /^Traces/ })
    .getByRole('listitem')
    .first()
    .boundingBox();
  expect((row?.y ?? Infinity) + (row?.height ?? 0)).toBeLessThanOrEqual(740);
  expect(await findAccessibilityViolations(page)).toEqual([]);
});

test('labels the columns, and explains the colors of the bars', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  const results = page.getByRole('region', { name: 'Results' });
  for (const heading of ['Start time', 'Service', 'Operation', 'Duration', 'Errors'])
    await results.getByText(heading, { exact: true }).waitFor();
  await page.waitForLoadState('networkidle');
  const readStyles = (selector: string): Promise<string[]> =>
    page.evaluate(`Array.from(document.querySelectorAll('${selector}'), ({ style }) => style.background)`);
  expect(await results.locator('.legend bdi').allInnerTexts()).toEqual(['bank', 'till']);
  const [bankColor, tillColor] = await readStyles('.results .legend i');
  expect(bankColor).not.toBe(tillColor);
  expect(await readStyles('.found li:first-child .strip i')).toEqual([tillColor, bankColor]);
});

test("never shows the previous search's summary above new results", async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByRole('heading', { name: /^85 traces/ }).waitFor();
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  await page.route('**/traces/histogram?*', async (route) => {
    await released;
    await route.continue();
  });
  const histogramRequest = page.waitForRequest('**/traces/histogram?*');
  await page.keyboard.press('/');
  await page.keyboard.type('trace>100ms');
  await page.keyboard.press('Enter');
  await histogramRequest;
  await page.getByRole('heading', { name: 'Searching for traces' }).waitFor();
  release();
  await page.getByRole('heading', { name: /^5 traces/ }).waitFor();
  await expect.poll(() => page.getByRole('listitem').count()).toBe(5);
  await page.getByText('more often have card=amex: 5 of 5, compared with 0 of').waitFor();
});

test('requests the histogram once for each search', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByRole('heading', { name: /^85 traces/ }).waitFor();
  const requestedQueries: (string | null)[] = [];
  page.on('request', (request) => {
    const url = new URL(request.url());
    if (url.pathname === '/api/v1/traces/histogram') requestedQueries.push(url.searchParams.get('q'));
  });
  await page.keyboard.press('/');
  await page.keyboard.type('trace>100ms');
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: /^5 traces/ }).waitFor();
  expect(requestedQueries).toEqual(['root trace>100ms']);
});

test('finds the attribute that contains a bare word, and suggests operations without requiring a service', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  const search = async (typed: string, ...keys: readonly string[]): Promise<void> => {
    await page.keyboard.press('/');
    await page.keyboard.type(typed);
    for (const key of keys) await page.keyboard.press(key);
  };
  await page.getByRole('heading', { name: /^85 traces/ }).waitFor();
  await search('amex', 'Enter');
  await page.getByRole('heading', { name: /^5 traces/ }).waitFor();
  // Part of a value matches nothing, but leads to the whole value.
  await search('ame', 'Enter');
  await page.getByText('No matching traces').waitFor();
  expect(new URL(page.url()).searchParams.get('q')).toBe('*=ame');
  await page.getByRole('button', { name: 'card=amex' }).click();
  await page.getByRole('heading', { name: /^5 traces/ }).waitFor();
  // Tab waits for the suggestions to load.
  await search('operation:1500', 'Tab');
  await expect.poll(() => page.getByRole('combobox').inputValue()).toBe('operation:"Pay 1500" ');
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').filter({ hasText: 'Pay 1500' }).waitFor();
});

test.each([
  ['duration>200ms', '>200ms'],
  ['service:"till', 'service:"till"'],
  ['status:failed', 'status:error'],
  ['operation:Pay 200', 'operation:"Pay 200"'],
])('corrects %s to %s', async (typed, suggestion) => {
  const page = await browser.open(`${node.url}/ui/?q=${encodeURIComponent(typed)}`);
  await page.getByRole('button', { name: `Search for ${suggestion}`, exact: true }).waitFor();
});

test('previews a trace on Space, and marks two traces for comparison with x', async () => {
  const page = await browser.open(`${node.url}/ui/?q=error`);
  await page.getByRole('listitem').filter({ hasText: 'Pay 1500' }).waitFor();
  await page.keyboard.press('Space');
  const preview = page.getByRole('complementary', { name: 'Preview' });
  await preview.getByText('of the time was spent in till Pay 1500 itself').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.keyboard.press('Escape');
  await preview.waitFor({ state: 'detached' });
  await page.goto(`${node.url}/ui/`);
  await page.getByRole('listitem').nth(49).waitFor();
  for (const key of ['x', 'j', 'x', 'b']) await page.keyboard.press(key);
  await page.waitForURL(/\/ui\/compare\/[\da-f]{32}\/[\da-f]{32}\?/);
});

test('steps to the previous and next trace of the same operation with the bracket keys', async () => {
  const page = await browser.open(`${node.url}/ui/?q=operation:"Pay 200"`);
  const rows = page.getByRole('listitem');
  await rows.nth(3).waitFor();
  const links = await rows.getByRole('link').all();
  const hrefs = await Promise.all(links.map((link) => link.getAttribute('href')));
  await page.keyboard.press('Enter');
  for (const [key, index] of [
    ['[', 1],
    ['[', 2],
    [']', 1],
    [']', 0],
  ] as const) {
    await page.getByRole('heading', { name: 'Pay 200' }).waitFor();
    await page.keyboard.press(key);
    await page.waitForURL(node.url + hrefs[index]);
  }
  await page.getByRole('heading', { name: 'Pay 200' }).waitFor();
  await page.keyboard.press(']');
  await page.getByText('No later trace of this operation was found.').waitFor();
});
