/** Tests how the UI identifies traces that are slow relative to their operation. */
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { getFixtureStartMs } from '../support/fixture-time.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(12));
let node: TestNode;
let browser: TestBrowser;

const createCall = (name: string, selfMs: number, card: string): SampleCall => ({
  ...{ service: 'till', name, kind: 2, selfMs },
  calls: [{ service: 'bank', name: 'Debit', kind: 2, selfMs: 1, attributes: { card } }],
});

/** Starts a node with 140 traces. */
async function startTillNode(): Promise<TestNode> {
  const tillNode = await TestNode.start();
  const spans: SampleSpans = new Map();
  const roots = [
    ...Array.from({ length: 40 }, () => createCall('Report', 2_000, 'visa')),
    ...[1_500, 300, 300, 300].map((ms) => createCall('Pay', ms, 'amex')),
    ...Array.from({ length: 96 }, () => createCall('Pay', 20, 'visa')),
  ];
  const endMs = getFixtureStartMs(1);
  for (const [index, root] of roots.entries()) shop.encodeTrace(root, endMs - 10 * index, spans);
  await exportSpans(tillNode.url, spans);
  return tillNode;
}

beforeAll(async () => {
  [node, browser] = await Promise.all([startTillNode(), TestBrowser.start()]);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test('treats a trace as slow only relative to other traces of the same operation', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  const rows = page.getByRole('listitem');
  await page.getByText('Slow traces more often have card=amex: 4 of 4, compared with 0 of').waitFor();
  await page.getByRole('button', { name: 'Slow traces' }).click();
  await page.getByText('End of results.').waitFor();
  expect(await rows.count()).toBe(4);
  await rows.first().filter({ hasText: '1.50 s' }).waitFor();
  await rows.first().getByText('slower than 99% of 100 similar calls in that hour').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await rows.first().click();
  await page.getByRole('heading', { name: 'Pay' }).first().waitFor();
  await page.keyboard.press('j');
  await page.getByText('slower than 99% of 100 similar calls in that hour').waitFor();
  // The comparison with a typical trace names the cause.
  await page.keyboard.press('b');
  await page.getByText(/^A has card=amex in bank, but B does not\. It appears in 4 of 4 slow traces/).waitFor();
});

test('reports a comparison that has failed, and retries it', async () => {
  const page = await browser.open('about:blank');
  const error = { code: 'unavailable', message: 'query timed out' };
  await page.route('**/traces/differences?*', (route) => route.fulfill({ status: 503, json: { error } }));
  await page.goto(`${node.url}/ui/`);
  const alert = page.getByRole('alert').filter({ hasText: 'could not be compared' });
  await alert.waitFor();
  await page.unrouteAll();
  await alert.getByRole('button', { name: 'Retry' }).click();
  await page.getByText('Slow traces more often have card=amex').waitFor();
});

test('sorts by duration across all matching traces, and pages through them', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  const rows = page.getByRole('listitem');
  await rows.nth(49).waitFor();
  await page.getByText('Newest', { exact: true }).click();
  await page.getByRole('button', { name: 'Longest' }).click();
  await page.getByText('Showing the 50 longest traces.').waitFor();
  expect(await rows.filter({ hasText: 'Report' }).count()).toBe(40);
  await rows.nth(40).filter({ hasText: '1.50 s' }).waitFor();
  await loadAllRows(page);
  expect(new Set(await readLinks(page)).size).toBe(140);
  await page.getByRole('heading', { name: '140 traces, none failed', exact: true }).waitFor();
});

async function loadAllRows(page: Page): Promise<void> {
  for (const rowCount of [100, 140]) {
    await page.getByRole('button', { name: 'Load more' }).click();
    await page
      .getByRole('listitem')
      .nth(rowCount - 1)
      .waitFor();
  }
  await page.getByText('End of results.').waitFor();
}

const readLinks = (page: Page): Promise<string[]> =>
  page.evaluate(`Array.from(document.querySelectorAll('.found a'), ({ pathname }) => pathname)`);

test('restores the rows and the position on Back, on reload, from a link and from a saved search', async () => {
  // This test adds a trace, which the others must not count.
  const ownNode = await startTillNode();
  onTestFinished(() => ownNode.stop());
  const page = await browser.open(`${ownNode.url}/ui/?q=service:till`);
  await loadAllRows(page);
  const links = await readLinks(page);
  const row = page.getByRole('listitem').nth(120);
  await row.scrollIntoViewIfNeeded();
  const { y = 0 } = (await row.boundingBox()) ?? {};
  const expectRestored = async (restored: Page): Promise<void> => {
    await restored.getByRole('heading', { name: /^140 traces/ }).waitFor();
    await restored.getByText('End of results.').waitFor();
    expect(await readLinks(restored)).toEqual(links);
    const current = restored.locator('.found [aria-current]');
    expect(await current.getByRole('link').getAttribute('href')).toContain(links[120]);
    await expect.poll(async () => Math.abs(((await current.boundingBox())?.y ?? 0) - y)).toBeLessThan(2);
  };
  await row.click();
  await page.getByRole('treeitem').first().waitFor();
  // Reading the trace takes two minutes, in which another one arrives.
  await page.evaluate('{ const now = Date.now; Date.now = () => now() + 120_000; }');
  const spans: SampleSpans = new Map();
  shop.encodeTrace(createCall('Refund', 1, 'visa'), Date.now() + 100, spans);
  await exportSpans(ownNode.url, spans);
  await page.goBack();
  await expectRestored(page);
  await page.reload();
  await expectRestored(page);
  await expectRestored(await browser.open(page.url()));

  await page.getByRole('button', { name: 'Refresh' }).click();
  await page.getByRole('listitem').filter({ hasText: 'Refund' }).waitFor();
  const range = { from: `${Date.now() - 600_000}000000`, to: `${Date.now()}000000` };
  await page.goto(`${ownNode.url}/ui/?q=operation:Pay&over=134217728&order=longest&from=${range.from}&to=${range.to}`);
  await page.getByText('Saved', { exact: true }).click();
  await page.getByLabel('Name').fill('Slow pay');
  await page.keyboard.press('Enter');
  await page.goto(`${ownNode.url}/ui/`);
  await page.getByText('Saved', { exact: true }).click();
  await page.getByRole('button', { name: 'Slow pay', exact: true }).click();
  await page.getByRole('heading', { name: /^4 traces/ }).waitFor();
  await expect.poll(() => page.getByRole('list', { name: 'longest first' }).getByRole('listitem').count()).toBe(4);
  expect(Object.fromEntries(new URL(page.url()).searchParams)).toMatchObject(range);
});

test('draws no conclusion about slow traces when there is no baseline', async () => {
  const page = await browser.open('about:blank');
  // `inside` counts the slow traces, and `outside` the other traces, which form the baseline.
  const noBaseline = { query: 'root', inside: 18, outside: 0, differences: [], sampled: true };
  await page.route('**/traces/differences?*', (route) => route.fulfill({ json: noBaseline }));
  await page.goto(`${node.url}/ui/?why=slow`);
  await page.getByText('Too few traces were found in time to compare them').waitFor();
  expect(await page.getByText('No attribute distinguishes').count()).toBe(0);
});
