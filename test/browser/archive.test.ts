/** Tests how the web UI offers the archive, and marks the time that the log lacks. */
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { restartWithArchiveOnly, startArchivedNode, writeFakeDuckDb } from '../support/archived-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { tearDown } from './fixtures.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';

const directory = createTestDirectory('archive-button', afterAll);
let node: TestNode;
let traceIds: readonly string[];
let browser: TestBrowser;

beforeAll(async () => {
  const duckdb = join(directory, 'duckdb');
  browser = await TestBrowser.start();
  ({ node, traceIds } = await startArchivedNode({ location: join(directory, 'archive'), duckdb }));
  writeFakeDuckDb(duckdb, traceIds);
}, 120_000);
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test.each([1_280, 360])(
  'shows the cost of an archive search, and continues the search there (%i px)',
  async (width) => {
    const page = await browser.open(`${node.url}/ui/?q=service:small`, 'light', { width, height: 740 });
    const button = page.getByRole('button', { name: 'Search the archive' });
    await page.getByText('This reads at most').waitFor();
    const hint = await page.locator('p', { has: button }).innerText();
    expect(hint).toMatch(/Search the archive\sThis reads at most [\d.]+ KB in 1 file\./);
    expect(await page.evaluate('document.documentElement.scrollWidth <= innerWidth')).toBe(true);
    expect(await findAccessibilityViolations(page)).toEqual([]);
    await button.click();
    const row = page.getByRole('list', { name: /^Traces/ }).getByText('Archived');
    await row.waitFor();
    expect(await button.count()).toBe(0);
    await row.click();
    await page.getByRole('treeitem').nth(1).waitFor();
    expect(page.url()).toContain(`/ui/trace/${traceIds[0]}`);
  },
);

test('a ranking without a start offers the archive', async () => {
  const page = await browser.open(`${node.url}/ui/?q=service:small&order=longest`);
  await page.getByText('The archive was not searched.').waitFor();
  await page.getByRole('button', { name: 'Search the archive' }).click();
  await page.getByRole('list', { name: 'Traces, longest first' }).getByRole('listitem').waitFor();
});

test('a story without a start offers the archive', async () => {
  const page = await browser.open(`${node.url}/ui/story?q=service:small`);
  await page.getByRole('button', { name: 'Search the archive' }).click();
  await page.locator('.turns > li').waitFor();
});

test('the overview pages hatch the time that the log lacks', async () => {
  const options = { archive: { location: join(directory, 'recent'), everyMs: 1_000, keep: [], duckdb: null } };
  const send = ({ url }: TestNode, trace: string, startMs: number) =>
    sendSpans(url, [{ trace, id: trace, service: 'shop', startNs: toNs(startMs), endNs: toNs(startMs + 1) }]);
  let shop = await TestNode.start(options);
  await send(shop, 'archived', Date.now() - 600_000);
  shop = await restartWithArchiveOnly(shop, options, 1);
  onTestFinished(() => shop.stop());
  await send(shop, 'new', Date.now());
  const page = await browser.open(`${shop.url}/ui/services`);
  const getHatchedPercent = async (): Promise<number> =>
    Number.parseFloat(await page.evaluate("getComputedStyle(document.querySelector('.small-line')).backgroundSize"));
  await page.locator('.small-line').first().waitFor();
  await expect.poll(getHatchedPercent).toBeGreaterThan(50);
  await page.goto(`${shop.url}/ui/?q=service:shop`);
  await page.getByText(/was not fully searched, because spans have expired from the log/).waitFor();
});

test('a report that the archive cannot answer offers to skip it', async () => {
  const range = `from=${toNs(Date.UTC(2020, 0))}&to=${toNs(Date.now())}`;
  const page = await browser.open(`${node.url}/ui/explore?by=root.service&${range}`);
  await page.getByRole('button', { name: 'Skip the archive' }).click();
  await page.getByText('only in the archive, which was not read').waitFor();
});
