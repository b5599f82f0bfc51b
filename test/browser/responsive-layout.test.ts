/** No view may scroll horizontally on screens that are at least 360 px wide. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(21));
const longName = 'AbstractSingletonProxyFactoryBean.'.repeat(9);
let node: TestNode;
let browser: TestBrowser;
let ids: readonly string[] = [];

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const spans: SampleSpans = new Map();
  const longNameCall = {
    service: longName,
    name: longName,
    kind: 2,
    selfMs: 900,
    attributes: { [longName]: longName },
    failure: longName,
  };
  ids = [shop.createCheckoutTrace(), longNameCall, shop.createProductTrace()].map((root) =>
    shop.encodeTrace(root, Date.now(), spans),
  );
  await exportSpans(node.url, spans);
});
afterAll(() => tearDown(browser, node));

const widths = [360, 412, 500, 600, 700, 768, 800, 845, 905, 1_000, 1_085, 1_280, 2_560];
/** A page script that lists the elements that overflow a horizontally scrollable container. */
const findOverflowScript = `Array.from(document.querySelectorAll('html, body, main, .page'))
  .filter((element) => element.scrollWidth > element.clientWidth)
  .flatMap((element) => Array.from(element.querySelectorAll('*')).filter(
    (inner) => inner.getBoundingClientRect().right > element.getBoundingClientRect().right))
  .map((element) => element.outerHTML.slice(0, 80))`;

test('keeps the selected row visible next to the details panel on a phone, and hides keyboard shortcuts', async () => {
  const page = await browser.open(`${node.url}/ui/trace/${ids[0]}?groups=off`, 'light', { width: 360, height: 740 });
  await page.getByRole('treeitem').first().waitFor();
  await page.keyboard.press('End');
  const row = page.getByRole('treeitem', { selected: true });
  await page.getByRole('complementary', { name: 'Span details' }).waitFor();
  const selectedId = await row.getAttribute('id');
  const tree = await page.getByRole('tree', { name: 'Spans' }).boundingBox();
  const rowBox = await row.boundingBox();
  expect(rowBox?.y).toBeGreaterThanOrEqual(tree?.y ?? Infinity);
  expect(rowBox?.y).toBeLessThan((tree?.y ?? 0) + (tree?.height ?? 0));
  // A tap hits the row where it is drawn.
  await page.mouse.click(60, (rowBox?.y ?? 0) + 12);
  expect(await row.getAttribute('id')).toBe(selectedId);
  await page.getByRole('button', { name: 'Shortcuts and settings' }).click();
  await page.getByLabel('Theme').waitFor();
  expect(await page.getByText('Next match').isVisible()).toBe(false);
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
  ['explore', () => '/ui/explore?measure=count,p99&by=service,operation&compare=previous'],
  ['the map', () => '/ui/map'],
  ['tail', () => '/ui/tail'],
  ['records', () => '/ui/records'],
  ['the cluster', () => '/ui/cluster'],
])('has no horizontal overflow at any width: %s', async (_, getPath) => {
  const page = await browser.open(node.url + getPath(ids), 'light');
  await page.getByRole('heading').first().waitFor();
  // The network never goes idle in the live tail, which streams, or on the cluster page, which polls.
  if (!/(?:tail|cluster)$/.test(new URL(page.url()).pathname)) await page.waitForLoadState('networkidle');
  const overflows: string[] = [];
  for (const width of widths) {
    await page.setViewportSize({ width, height: 800 });
    for (const name of await page.evaluate<string[]>(findOverflowScript)) overflows.push(`${width} px: ${name}`);
  }
  await page.close();
  expect(overflows).toEqual([]);
});
