/** End-to-end test of the trace comparison view. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(5));
let node: TestNode;
let browser: TestBrowser;

const createOrder = (bankMs: number, queries: number): SampleCall => ({
  service: 'till',
  name: 'Pay',
  kind: 2,
  selfMs: 10,
  attributes: { card: bankMs > 100 ? 'amex' : 'visa' },
  calls: [
    ...Array.from({ length: queries }, () => ({ service: 'postgres', name: 'SELECT', kind: 3, selfMs: 5 })),
    { service: 'bank', name: 'Debit', kind: 2, selfMs: bankMs },
  ],
});

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const spans: SampleSpans = new Map();
  const orders = [createOrder(400, 20), createOrder(20, 1), createOrder(30, 1), createOrder(40, 1)];
  for (const [index, root] of orders.entries()) shop.encodeTrace(root, Date.now() - 1_000 * index, spans);
  await exportSpans(node.url, spans);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test.each(['light', 'dark'] as const)(
  'explains why a trace was slower than the median, using only the keyboard (%s)',
  async (theme) => {
    const page = await browser.open(`${node.url}/ui/?q=service:till`, theme);
    await page.getByRole('listitem').nth(3).waitFor();
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Pay' }).waitFor();
    // `b` compares the trace with the median trace of its operation.
    await page.keyboard.press('b');
    await page.getByText('A was 465 ms slower than B, the median of 3').waitFor();
    await page.getByText(/root span attributes? differ/).click();
    await page.getByRole('row', { name: 'card amex visa' }).waitFor();
    await page.getByText(/root span attributes? differ/).click();
    const lines = page.getByRole('table').last().locator('tbody').getByRole('row');
    expect(await lines.allInnerTexts()).toEqual([
      expect.stringMatching(/^\+370 ms\s+bank Debit/),
      expect.stringMatching(/^\+95\.0 ms\s+postgres SELECT.*\s20\s+1\s*$/s),
      expect.stringMatching(/^0\s+till Pay/),
    ]);
    for (const key of ['j', 'Enter']) await page.keyboard.press(key);
    const treeA = page.getByRole('tree', { name: 'Call in trace A' });
    await treeA.getByRole('treeitem', { name: /^postgres SELECT ×20/, selected: true }).waitFor();
    await page
      .getByRole('tree', { name: 'Call in trace B' })
      .getByRole('treeitem', { name: /^postgres SELECT/, selected: true })
      .waitFor();
    expect(await findAccessibilityViolations(page)).toEqual([]);
    // The selection is stored in the URL.
    await page.reload();
    await treeA.waitFor();
    await page.keyboard.press('Escape');
    await treeA.waitFor({ state: 'detached' });
    await page.keyboard.press('Escape');
    await page.getByRole('heading', { name: 'Pay' }).waitFor();
  },
);
