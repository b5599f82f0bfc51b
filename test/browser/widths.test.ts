/** No view scrolls sideways, on any screen from 360 px on. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { type SampleSpans, sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = sampleTraces(new SeededRandom(21));
const long = 'AbstractSingletonProxyFactoryBean.'.repeat(9);
let node: OneNode;
let browser: TestBrowser;
let ids: readonly string[] = [];

beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
  const spansOf: SampleSpans = new Map();
  const odd = { service: long, name: long, kind: 2, ownMs: 900, attributes: { [long]: long }, failure: long };
  ids = [shop.checkout(), odd, shop.product()].map((root) => shop.encode(root, Date.now(), spansOf));
  await exportSpans(node.url, spansOf);
});
afterAll(() => tearDown(browser, node));

const widths = [360, 412, 500, 600, 700, 768, 800, 845, 905, 1_000, 1_085, 1_280, 2_560];
/** What sticks out of the page, if that can be moved sideways. */
const tooWide = `Array.from(document.querySelectorAll('html, body, main, .page'))
  .filter((one) => one.scrollWidth > one.clientWidth)
  .flatMap((one) => Array.from(one.querySelectorAll('*')).filter(
    (inner) => inner.getBoundingClientRect().right > one.getBoundingClientRect().right))
  .map((one) => one.outerHTML.slice(0, 80))`;

test('on a phone, what a span says leaves its row in sight, and the keys that it has not are not listed', async () => {
  const page = await browser.open(`${node.url}/ui/trace/${ids[0]}?groups=off`, 'light', { width: 360, height: 740 });
  await page.getByRole('treeitem').first().waitFor();
  await page.keyboard.press('End');
  const row = page.getByRole('treeitem', { selected: true });
  await page.getByRole('complementary', { name: 'The selected span' }).waitFor();
  const last = await row.getAttribute('id');
  const tree = await page.getByRole('tree', { name: 'Spans' }).boundingBox();
  const itsBox = await row.boundingBox();
  expect(itsBox?.y).toBeGreaterThanOrEqual(tree?.y ?? Infinity);
  expect(itsBox?.y).toBeLessThan((tree?.y ?? 0) + (tree?.height ?? 0));
  // What is drawn is where a tap finds it.
  await page.mouse.click(60, (itsBox?.y ?? 0) + 12);
  expect(await row.getAttribute('id')).toBe(last);
  await page.getByRole('button', { name: 'Keys and settings' }).click();
  await page.getByLabel('Colours').waitFor();
  expect(await page.getByText('In a trace').isVisible()).toBe(false);
  await page.close();
});

test.each([
  ['traces', () => '/ui/?q=service:*'],
  ['how to send traces', () => '/ui/send'],
  ['a trace', ([id]: readonly string[]) => `/ui/trace/${id}`],
  ['a trace with long names', ([, id]: readonly string[]) => `/ui/trace/${id}`],
  ['two traces', ([a, , b]: readonly string[]) => `/ui/compare/${a}/${b}`],
  ['services', () => '/ui/services'],
  ['a service', () => '/ui/services/checkout'],
  ['groups', () => '/ui/groups'],
  ['the map', () => '/ui/map'],
  ['tail', () => '/ui/tail'],
  ['the cluster', () => '/ui/cluster'],
])('%s', async (_, pathOf) => {
  const page = await browser.open(node.url + pathOf(ids), 'light');
  await page.getByRole('heading').first().waitFor();
  // The live tail never ends, and the page of the cluster asks again and again.
  if (!/(?:tail|cluster)$/.test(page.url())) await page.waitForLoadState('networkidle');
  const found: string[] = [];
  for (const width of widths) {
    await page.setViewportSize({ width, height: 800 });
    for (const name of await page.evaluate<string[]>(tooWide)) found.push(`${width} px: ${name}`);
  }
  await page.close();
  expect(found).toEqual([]);
});
