/**
 * End-to-end tests of the web UI's main workflows, with a real node and a real browser. ui/shortcuts.ts lists the keys
 * that the tests press.
 */
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown, withoutTimeZone } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(7));
let node: TestNode;
let browser: TestBrowser;

/** Exports the traces, and returns their IDs. */
async function exportTraces(...roots: readonly SampleCall[]): Promise<string[]> {
  const spans: SampleSpans = new Map();
  const ids = roots.map((root, index) => shop.encodeTrace(root, Date.now() - index * 1_000, spans));
  await exportSpans(node.url, spans);
  return ids;
}

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test('shows setup instructions on an empty cluster, and sends a first trace from the page', async () => {
  const emptyNode = await TestNode.start();
  onTestFinished(() => emptyNode.stop());
  const page = await browser.open(`${emptyNode.url}/`);
  const otherTab = await browser.open(`${emptyNode.url}/`);
  await otherTab.getByText('No spans yet').waitFor();
  expect(await findAccessibilityViolations(otherTab)).toEqual([]);
  await page.getByText('No spans yet').waitFor();
  await page.getByRole('button', { name: 'Send a test trace' }).click();
  await page.getByRole('heading', { name: 'page load' }).waitFor();
  await page.getByText('Complete as of').waitFor();
  // The other tab updates without any interaction.
  await otherTab.getByRole('listitem').filter({ hasText: 'page load' }).waitFor();
});

test('opens a trace when a traceparent is pasted into the search box', async () => {
  const [id = ''] = await exportTraces(shop.createCheckoutTrace());
  const page = await browser.open(`${node.url}/ui/`);
  await page.keyboard.press('/');
  await page.keyboard.type(`00-${id}-00f067aa0ba902b7-01`);
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: /^frontend POST \/checkout/ }).waitFor();
  expect(withoutTimeZone(page.url())).toBe(`${node.url}/ui/trace/${id}`);
});

test('searches, opens a trace, selects the failed span, finds text and goes back by keyboard', async () => {
  const failed: SampleCall = { service: 'bank', name: 'Debit', kind: 2, selfMs: 20, failure: 'no money' };
  await exportTraces({ service: 'till', name: 'Pay', kind: 2, selfMs: 5, calls: [failed] });
  const page = await browser.open(`${node.url}/ui/`);
  await page.keyboard.press('/');
  await page.keyboard.type('service:bank error');
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').filter({ hasText: 'till Pay' }).waitFor();
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: /^bank Debit/ }).waitFor();
  await page.getByText('A call failed in bank Debit: no money.').waitFor();
  await page.keyboard.press('e');
  await page.getByRole('complementary').getByText('no money').first().waitFor();
  await page.keyboard.press('Escape');
  // Select the failed span again, with the mouse.
  await page.getByRole('button', { name: '1 error' }).click();
  await page.getByRole('treeitem', { name: /^bank Debit/, selected: true }).waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('till');
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: /^till Pay/, selected: true }).waitFor();
  // The selection and the find text are stored in the URL.
  await page.reload();
  await page.getByRole('treeitem', { name: /^till Pay/, selected: true }).waitFor();
  await page.goBack();
  await page.getByRole('listitem').filter({ hasText: 'till Pay' }).waitFor();
});

test('copies a link to a span and opens the keyboard help with the mouse', async () => {
  const [id = ''] = await exportTraces({ service: 'till', name: 'Pay', kind: 2, selfMs: 5 });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem', { name: /^till Pay/ }).click();
  await page.getByRole('complementary').getByRole('button', { name: 'copy link' }).click();
  await page.getByText('Copied: link to this page').waitFor();
  expect(new URL(page.url()).searchParams.get('span')).toMatch(/^[\da-f]{16}$/);
  await page.getByRole('button', { name: 'Shortcuts and settings' }).click();
  await page.getByRole('dialog').getByText('Copy a link to this view').waitFor();
});

test('shares the selection between the flame graph and the waterfall', async () => {
  const query: SampleCall = { service: 'db', name: 'SELECT', kind: 3, selfMs: 20 };
  const [id = ''] = await exportTraces({ service: 'till', name: 'Pay', kind: 2, selfMs: 5, calls: [query] });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem').nth(1).waitFor();
  await page.keyboard.press('v');
  const flame = page.getByRole('tree', { name: 'Flame graph' });
  await flame.waitFor();
  for (const key of ['j', 'j']) await page.keyboard.press(key);
  await flame.getByRole('treeitem', { name: /^db SELECT/, selected: true }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  // The root span is drawn at the top.
  await flame.locator('canvas').click({ position: { x: 300, y: 10 } });
  await page.getByRole('complementary').getByRole('heading', { name: 'Pay' }).waitFor();
  await page.getByRole('button', { name: 'flame graph' }).click();
  await page.getByRole('treeitem', { name: /^till Pay/, selected: true }).waitFor();
});

test('shows an error in a query, and applies the suggested correction on Enter', async () => {
  await exportTraces(shop.createProductTrace());
  const page = await browser.open(`${node.url}/ui/?q=servce:catalog`);
  await page.getByText('Unknown field').waitFor();
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').first().waitFor();
  expect(withoutTimeZone(page.url())).toBe(`${node.url}/ui/?q=service:catalog`);
});

test('autocompletes queries with stored service and operation names', async () => {
  await exportTraces(shop.createCheckoutTrace());
  const page = await browser.open(`${node.url}/ui/`);
  await page.keyboard.press('/');
  await page.keyboard.type('service:che');
  await page.getByRole('option', { name: 'service:checkout' }).waitFor();
  await page.keyboard.press('Tab');
  await page.keyboard.type('operation:Pl');
  await page.getByRole('option', { name: 'operation:PlaceOrder' }).waitFor();
  await page.keyboard.press('ArrowDown');
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.keyboard.press('Enter');
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').filter({ hasText: 'POST /checkout' }).first().waitFor();
  expect(withoutTimeZone(page.url())).toBe(`${node.url}/ui/?q=service:checkout+operation:PlaceOrder`);
});

test('links spans to their logs once a valid log URL is configured', async () => {
  const [id = ''] = await exportTraces({ service: 'till', name: 'Pay', kind: 2, selfMs: 5 });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem').first().waitFor();
  await page.keyboard.press('j');
  await page.keyboard.press('?');
  const field = page.getByRole('textbox', { name: 'Log URL template' });
  await field.fill('javascript:alert(1)//{traceId}');
  await page.getByText('Enter a URL that starts with https://').waitFor();
  expect(await page.getByRole('link', { name: 'Open logs', includeHidden: true }).count()).toBe(0);
  await field.fill('https://logs.example/?trace={traceId}');
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.keyboard.press('Escape');
  const link = page.getByRole('link', { name: 'Open logs' });
  expect(await link.getAttribute('href')).toBe(`https://logs.example/?trace=${id}`);
});

test('does not execute markup in span data', async () => {
  const xssPayload = '<img src=x onerror="document.title=1"><script>document.title=1</script>';
  const [id = ''] = await exportTraces({
    service: xssPayload,
    name: xssPayload,
    kind: 1,
    selfMs: 1,
    attributes: { [xssPayload]: xssPayload },
    failure: xssPayload,
  });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem').first().waitFor();
  await page.keyboard.press('e');
  await page.getByRole('complementary').getByText(xssPayload).first().waitFor();
  expect(await page.locator('main img, main script').count()).toBe(0);
  expect(await page.title()).toBe('Trace · Quorate');
});

test('keeps the DOM small while scrolling through 20,000 spans', async () => {
  const [id = ''] = await exportTraces(shop.createLargeTrace(20_000));
  const page = await browser.open(`${node.url}/ui/trace/${id}?show=all&groups=off`);
  await page.getByRole('definition').getByText('20,000', { exact: true }).waitFor();
  const elements = page.locator('main *');
  const count = await elements.count();
  expect(count).toBeLessThan(500);
  for (const _ of Array.from({ length: 20 })) await page.keyboard.press('PageDown');
  // Count only the rows, because the details panel adds elements of its own.
  expect(await page.getByRole('treeitem').count()).toBeLessThan(45);
});

describe.each(['light', 'dark'] as const)('has no accessibility violations in the %s theme', (theme) => {
  test.each([
    ['traces', () => '/ui/'],
    ['a trace', (id: string) => `/ui/trace/${id}`],
  ])('%s', async (_name, getPath) => {
    const [id = ''] = await exportTraces(shop.createCheckoutTrace());
    const page = await browser.open(node.url + getPath(id), theme);
    await page.getByText('POST /checkout').first().waitFor();
    await page.keyboard.press('j');
    expect(await findAccessibilityViolations(page)).toEqual([]);
  });
});
