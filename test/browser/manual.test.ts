/** The manual in a browser: served by a node, and opened from disk. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { builtManualUrl } from '../../src/common/program-files.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { tearDown } from './fixtures.ts';

let node: TestNode;
let browser: TestBrowser;
beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
afterAll(() => tearDown(browser, node));

test.each(['a node', 'disk'])('finds and opens a page with the keyboard, from %s', async (source) => {
  const base = source === 'disk' ? builtManualUrl.href : `${node.url}/ui/docs/`;
  const page = await browser.open(`${base}index.html`);
  const requests: string[] = [];
  page.on('request', (request) => requests.push(request.url()));
  expect(await page.locator('#web-ui-link').isVisible()).toBe(source !== 'disk');
  await page.keyboard.press('/');
  await page.keyboard.type('legal');
  await page.locator('#search-results li').first().waitFor();
  expect(await page.locator('article').isVisible()).toBe(false);
  await page.keyboard.type(' hold');
  expect(page.url()).toContain('?q=legal+hold');
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await page.waitForURL(`${base}holds.html`);
  expect(await page.locator('[aria-current=page]').getAttribute('href')).toBe('holds.html');
  expect(requests.filter((url) => !url.startsWith(base))).toEqual([]);
});

test('restores the page on Escape, and the results on Back', async () => {
  const base = `${node.url}/ui/docs/`;
  const page = await browser.open(`${base}deploy.html`);
  await page.keyboard.press('/');
  await page.keyboard.type('ports firewall');
  await page.locator('#search-results a[href="deploy.html#ports-and-firewall"]').click();
  await page.locator('#ports-and-firewall').waitFor();
  await page.goBack();
  await page.locator('#search-results li').first().waitFor();
  await page.keyboard.press('Escape');
  await page.locator('article').waitFor();
  expect(page.url()).toBe(`${base}deploy.html`);
});

test.each([
  ['light', 1_440],
  ['dark', 360],
] as const)('is accessible and fits the window in the %s theme at %i px', async (theme, width) => {
  const page = await browser.open('about:blank', theme, { width, height: 800 });
  for (const path of ['', 'web-ui.html', 'configuration.html', 'architecture.html', 'search-results.html?q=backup']) {
    await page.goto(`${node.url}/ui/docs/${path}`);
    if (path.includes('?q=')) await page.locator('#search-results li').first().waitFor();
    expect(await findAccessibilityViolations(page), path).toEqual([]);
    expect(await page.evaluate('document.documentElement.scrollWidth'), path).toBeLessThanOrEqual(width);
    expect(await page.evaluate('[...document.images].every((image) => image.naturalWidth > 0)'), path).toBe(true);
  }
});

test('shows the sidebar on demand on a phone', async () => {
  const page = await browser.open(`${node.url}/ui/docs/`, 'light', { width: 360, height: 700 });
  const findLink = (name: string) => page.locator(`#sidebar a[href="${name}.html"]`);
  expect(await findLink('holds').isVisible()).toBe(false);
  await page.getByRole('button', { name: 'Contents' }).click();
  await findLink('holds').click();
  await page.waitForURL(/holds\.html$/);
});

test('opens from the web UI, in the theme that is selected there', async () => {
  const page = await browser.open(`${node.url}/ui/explore?tenant=default`, 'dark');
  await page.getByRole('button', { name: 'Shortcuts and settings' }).click();
  await page.getByLabel('Theme').selectOption('light');
  await page.keyboard.press('Escape');
  for (const [name, path] of Object.entries({ Docs: 'index', Guide: 'explore', 'Query syntax': 'search' })) {
    const [manual] = await Promise.all([page.waitForEvent('popup'), page.getByRole('link', { name }).click()]);
    await manual.waitForURL(`${node.url}/ui/docs/${path}.html`);
    expect(await manual.evaluate('getComputedStyle(document.documentElement).colorScheme')).toBe('light');
    await manual.close();
  }
});
