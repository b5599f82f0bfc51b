/** One tenant waits longer than the others: the table of groups shows it, however the reader gets there. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { barriersOn, TestBrowser } from '../support/browser.ts';
import { type Call, type SampleSpans, sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = sampleTraces(new SeededRandom(11));
const tenants = ['elm', 'oak', 'kestrel', 'a "b" \\ c'];
let node: OneNode;
let browser: TestBrowser;

const offers = (tenant: string): Call => ({
  service: 'loans',
  name: 'GET /offers',
  kind: 2,
  ownMs: tenant === 'kestrel' ? 240 : 80,
  calls: [],
  attributes: { 'tenant.id': tenant },
});

beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
  const spansOf: SampleSpans = new Map();
  for (const [at, tenant] of tenants.entries())
    for (let left = 12 * (4 - at); left > 0; left -= 1) shop.encode(offers(tenant), Date.now(), spansOf);
  await exportSpans(node.url, spansOf);
});
afterAll(() => tearDown(browser, node));

test('from an attribute of a span to the tenant that waits longer, and to its traces', async () => {
  const page = await browser.open(`${node.url}/ui/?q=root`);
  await page.getByRole('listitem').first().click();
  await page.getByRole('heading', { name: 'GET /offers' }).first().waitFor();
  await page.keyboard.press('j');
  const attribute = page.getByRole('listitem').filter({ hasText: 'tenant.id' });
  await attribute.hover();
  await attribute.getByRole('link', { name: 'group by' }).click();
  await page.getByRole('heading', { name: /4 values of tenant\.id.*kestrel takes longest/ }).waitFor();
  const rows = page.locator('tbody tr');
  expect(await rows.first().textContent()).toMatch(/^elm48/);
  await page.getByRole('button', { name: 'Half within' }).click();
  await rows.first().filter({ hasText: 'kestrel' }).waitFor();
  expect(await barriersOn(page)).toEqual([]);
  // Its name has quotes, and its query finds it all the same.
  await rows.filter({ hasText: 'a "b"' }).getByRole('link').first().click();
  await page.getByText(/^12 traces in the last hour/).waitFor();
});

test.each([360, 768, 1_440])('at %i px nothing is cut off', async (width) => {
  const viewport = { width, height: 800 };
  const page = await browser.open(`${node.url}/ui/groups?by=tenant.id&sort=median`, 'light', viewport);
  await page.getByRole('row', { name: /^kestrel/ }).waitFor();
  expect(await page.evaluate('document.documentElement.scrollWidth - innerWidth')).toBeLessThanOrEqual(0);
});
