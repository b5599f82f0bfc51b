/** Two traces against one another, on a real node in a real browser. One test is one story. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { barriersOn, TestBrowser } from '../support/browser.ts';
import { type Call, type SampleSpans, sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = sampleTraces(new SeededRandom(5));
let node: OneNode;
let browser: TestBrowser;

const order = (bankMs: number, queries: number): Call => ({
  service: 'till',
  name: 'Pay',
  kind: 2,
  ownMs: 10,
  attributes: { card: bankMs > 100 ? 'amex' : 'visa' },
  calls: [
    ...Array.from({ length: queries }, () => ({ service: 'postgres', name: 'SELECT', kind: 3, ownMs: 5 })),
    { service: 'bank', name: 'Debit', kind: 2, ownMs: bankMs },
  ],
});

beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
  const spansOf: SampleSpans = new Map();
  const orders = [order(400, 20), order(20, 1), order(30, 1), order(40, 1)];
  for (const [at, root] of orders.entries()) shop.encode(root, Date.now() - 1_000 * at, spansOf);
  await exportSpans(node.url, spansOf);
});
afterAll(() => tearDown(browser, node));

test.each(['light', 'dark'] as const)(
  'without a mouse: why did this trace take longer than usual? (%s)',
  async (theme) => {
    const page = await browser.open(`${node.url}/ui/?q=service:till`, theme);
    await page.getByRole('listitem').nth(3).waitFor();
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Pay' }).waitFor();
    await page.keyboard.press('b');
    await page.getByText('A took 465 ms longer than B, the median of 3').waitFor();
    await page.getByText(/attributes? of the first span differ/).click();
    await page.getByRole('row', { name: 'card amex visa' }).waitFor();
    await page.getByText(/attributes? of the first span differ/).click();
    const lines = page.getByRole('table').last().locator('tbody').getByRole('row');
    expect(await lines.allInnerTexts()).toEqual([
      expect.stringMatching(/^\+370 ms\s+bank Debit/),
      expect.stringMatching(/^\+95\.0 ms\s+postgres SELECT.*20 instead of 1/s),
      expect.stringMatching(/^0\s+till Pay/),
    ]);
    for (const key of ['j', 'Enter']) await page.keyboard.press(key);
    const inA = page.getByRole('tree', { name: 'The place in A' });
    await inA.getByRole('treeitem', { name: /^postgres SELECT ×20/, selected: true }).waitFor();
    await page
      .getByRole('tree', { name: 'The place in B' })
      .getByRole('treeitem', { name: /^postgres SELECT/, selected: true })
      .waitFor();
    expect(await barriersOn(page)).toEqual([]);
    // The place is in the address.
    await page.reload();
    await inA.waitFor();
    await page.keyboard.press('Escape');
    await inA.waitFor({ state: 'detached' });
    await page.keyboard.press('Escape');
    await page.getByRole('heading', { name: 'Pay' }).waitFor();
  },
);
