/** Tests the button that continues a search in the archive. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { TestNode } from '../api/test-node.ts';
import { startArchivedNode, writeFakeDuckDb } from '../support/archived-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { tearDown } from './fixtures.ts';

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
afterAll(() => tearDown(browser, node));

test.each([1_280, 360])(
  'shows the cost of an archive search, and continues the search there (%i px)',
  async (width) => {
    const page = await browser.open(`${node.url}/ui/?q=service:small`, 'light', { width, height: 740 });
    const button = page.getByRole('button', { name: 'Search the archive' });
    await button.waitFor();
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
    await page.close();
  },
);
