/** Tests the group-by table on data in which one tenant is slower than the others. */
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(11));
const tenants = ['elm', 'oak', 'kestrel', 'a "b" \\ c'];
let node: TestNode;
let browser: TestBrowser;

const createOffersCall = (tenant: string): SampleCall => ({
  service: 'loans',
  name: 'GET /offers',
  kind: 2,
  selfMs: tenant === 'kestrel' ? 240 : 80,
  calls: [],
  attributes: { 'tenant.id': tenant },
});

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const spans: SampleSpans = new Map();
  for (const [index, tenant] of tenants.entries())
    for (let remaining = 12 * (4 - index); remaining > 0; remaining -= 1)
      shop.encodeTrace(createOffersCall(tenant), Date.now(), spans);
  await exportSpans(node.url, spans);
});
afterAll(() => tearDown(browser, node));

test('navigates from a span attribute to the slowest tenant, and from a group to its traces', async () => {
  const page = await browser.open(`${node.url}/ui/?q=root`);
  await page.getByRole('listitem').first().click();
  await page.getByRole('heading', { name: 'GET /offers' }).first().waitFor();
  await page.keyboard.press('j');
  const attribute = page.getByRole('listitem').filter({ hasText: 'tenant.id' });
  // The span's latency rank loads late, and can move the attribute away from the pointer.
  await vi.waitFor(async () => {
    await attribute.hover();
    await attribute.getByRole('link', { name: 'Group by' }).click({ timeout: 3_000 });
  }, 30_000);
  await page.getByRole('heading', { name: /tenant\.id had 4 values/ }).waitFor();
  await page.getByText('kestrel is slower than the rest').waitFor();
  const rows = page.locator('tbody tr');
  expect(await rows.first().textContent()).toMatch(/^elm48/);
  await page.getByRole('button', { name: 'p50' }).click();
  await rows.first().filter({ hasText: 'kestrel' }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  // The generated query must escape the quotes in this tenant's name.
  await rows.filter({ hasText: 'a "b"' }).getByRole('link').first().click();
  await page.getByText(/^12 traces in the last hour/).waitFor();
});

test.each([360, 768, 1_440])('does not overflow horizontally at %i px', async (width) => {
  const viewport = { width, height: 800 };
  const page = await browser.open(`${node.url}/ui/groups?by=tenant.id&sort=median`, 'light', viewport);
  await page.getByRole('row', { name: /^kestrel/ }).waitFor();
  expect(await page.evaluate('document.documentElement.scrollWidth - innerWidth')).toBeLessThanOrEqual(0);
});
