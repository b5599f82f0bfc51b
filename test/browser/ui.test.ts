/** The web UI of a real node in a real browser. One test is one story. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { barriersOn, TestBrowser } from '../support/browser.ts';
import { type Call, type SampleSpans, sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = sampleTraces(new SeededRandom(7));
let node: OneNode;
let browser: TestBrowser;

/** Exports these traces, and returns their ids. */
async function send(...roots: readonly Call[]): Promise<string[]> {
  const spansOf: SampleSpans = new Map();
  const ids = roots.map((root, index) => shop.encode(root, Date.now() - index * 1_000, spansOf));
  await exportSpans(node.url, spansOf);
  return ids;
}

beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
});
afterAll(() => tearDown(browser, node));

test('a new cluster says how to send spans, and takes the first trace from the page itself', async () => {
  const [page, other] = await Promise.all([browser.open(`${node.url}/`), browser.open(`${node.url}/`)]);
  await other.getByText('No spans yet').waitFor();
  expect(await barriersOn(other)).toEqual([]);
  await page.getByText('No spans yet').waitFor();
  await page.getByRole('button', { name: 'send a trace from this page' }).click();
  await page.getByRole('heading', { name: 'load the page' }).waitFor();
  await page.getByText('Complete: all spans that arrived').waitFor();
  // Nobody touched this one.
  await other.getByRole('listitem').filter({ hasText: 'load the page' }).waitFor();
});

test('a traceparent that is pasted into the box opens the trace', async () => {
  const [id = ''] = await send(shop.checkout());
  const page = await browser.open(`${node.url}/ui/`);
  await page.keyboard.press('/');
  await page.keyboard.type(`00-${id}-00f067aa0ba902b7-01`);
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: /^frontend POST \/checkout/ }).waitFor();
  expect(page.url()).toBe(`${node.url}/ui/trace/${id}`);
});

test('without a mouse: search, open, select the failed span, find, and go back', async () => {
  const failed: Call = { service: 'bank', name: 'Debit', kind: 2, ownMs: 20, failure: 'no money' };
  await send({ service: 'till', name: 'Pay', kind: 2, ownMs: 5, calls: [failed] });
  const page = await browser.open(`${node.url}/ui/`);
  await page.keyboard.press('/');
  await page.keyboard.type('service:bank error');
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').filter({ hasText: 'till Pay' }).waitFor();
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: /^bank Debit/ }).waitFor();
  await page.getByText('A call in it failed: no money, in bank Debit.').waitFor();
  await page.keyboard.press('e');
  await page.getByRole('complementary').getByText('no money').first().waitFor();
  await page.keyboard.press('Escape');
  // The same with the mouse.
  await page.getByRole('button', { name: '1 error' }).click();
  await page.getByRole('treeitem', { name: /^bank Debit/, selected: true }).waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('till');
  await page.keyboard.press('Enter');
  await page.getByRole('treeitem', { name: /^till Pay/, selected: true }).waitFor();
  // What is selected and found is in the address.
  await page.reload();
  await page.getByRole('treeitem', { name: /^till Pay/, selected: true }).waitFor();
  await page.goBack();
  await page.getByRole('listitem').filter({ hasText: 'till Pay' }).waitFor();
});

test('with a mouse: a link to one span, and the keys', async () => {
  const [id = ''] = await send({ service: 'till', name: 'Pay', kind: 2, ownMs: 5 });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem', { name: /^till Pay/ }).click();
  await page.getByRole('complementary').getByRole('button', { name: 'copy link' }).click();
  await page.getByText('Copied: the link to this page').waitFor();
  expect(new URL(page.url()).searchParams.get('span')).toMatch(/^[\da-f]{16}$/);
  await page.getByRole('button', { name: 'Keys and settings' }).click();
  await page.getByRole('dialog').getByText('copy a link to what you see').waitFor();
});

test('a flame graph is another drawing of the same rows', async () => {
  const query: Call = { service: 'db', name: 'SELECT', kind: 3, ownMs: 20 };
  const [id = ''] = await send({ service: 'till', name: 'Pay', kind: 2, ownMs: 5, calls: [query] });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem').nth(1).waitFor();
  await page.keyboard.press('v');
  const flame = page.getByRole('tree', { name: 'Spans, as a flame graph' });
  await flame.waitFor();
  for (const key of ['j', 'j']) await page.keyboard.press(key);
  await flame.getByRole('treeitem', { name: /^db SELECT/, selected: true }).waitFor();
  expect(await barriersOn(page)).toEqual([]);
  // The box of the root is at the top.
  await flame.locator('canvas').click({ position: { x: 300, y: 10 } });
  await page.getByRole('complementary').getByRole('heading', { name: 'Pay' }).waitFor();
  await page.getByRole('button', { name: 'flame graph' }).click();
  await page.getByRole('treeitem', { name: /^till Pay/, selected: true }).waitFor();
});

test('a mistake in a query is shown where it is, and Enter corrects it', async () => {
  await send(shop.product());
  const page = await browser.open(`${node.url}/ui/?q=servce:catalog`);
  await page.getByText('There is no field').waitFor();
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').first().waitFor();
  expect(page.url()).toBe(`${node.url}/ui/?q=service:catalog`);
});

test('the box suggests what could follow, with names that are stored', async () => {
  await send(shop.checkout());
  const page = await browser.open(`${node.url}/ui/`);
  await page.keyboard.press('/');
  await page.keyboard.type('service:che');
  await page.getByRole('option', { name: 'service:checkout' }).waitFor();
  await page.keyboard.press('Tab');
  await page.keyboard.type('operation:Pl');
  await page.getByRole('option', { name: 'operation:PlaceOrder' }).waitFor();
  await page.keyboard.press('ArrowDown');
  expect(await barriersOn(page)).toEqual([]);
  await page.keyboard.press('Enter');
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').filter({ hasText: 'POST /checkout' }).first().waitFor();
  expect(page.url()).toBe(`${node.url}/ui/?q=service:checkout+operation:PlaceOrder`);
});

test('spans link to their logs, once the settings say where those are', async () => {
  const [id = ''] = await send({ service: 'till', name: 'Pay', kind: 2, ownMs: 5 });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem').first().waitFor();
  await page.keyboard.press('j');
  await page.keyboard.press('?');
  const field = page.getByRole('textbox', { name: 'Logs of a span are at' });
  await field.fill('javascript:alert(1)//{traceId}');
  await page.getByText('Write an address that begins with https://').waitFor();
  expect(await page.getByRole('link', { name: 'of this time', includeHidden: true }).count()).toBe(0);
  await field.fill('https://logs.example/?trace={traceId}');
  expect(await barriersOn(page)).toEqual([]);
  await page.keyboard.press('Escape');
  const link = page.getByRole('link', { name: 'of this time' });
  expect(await link.getAttribute('href')).toBe(`https://logs.example/?trace=${id}`);
});

test('the text of spans is never run', async () => {
  const evil = '<img src=x onerror="document.title=1"><script>document.title=1</script>';
  const [id = ''] = await send({
    service: evil,
    name: evil,
    kind: 1,
    ownMs: 1,
    attributes: { [evil]: evil },
    failure: evil,
  });
  const page = await browser.open(`${node.url}/ui/trace/${id}`);
  await page.getByRole('treeitem').first().waitFor();
  await page.keyboard.press('e');
  await page.getByRole('complementary').getByText(evil).first().waitFor();
  expect(await page.locator('main img, main script').count()).toBe(0);
  expect(await page.title()).toBe('Trace · Quorate');
});

test('20,000 spans need few elements, and scrolling makes none', async () => {
  const [id = ''] = await send(shop.large(20_000));
  const page = await browser.open(`${node.url}/ui/trace/${id}?show=all&groups=off`);
  await page.getByText('20,000 spans').waitFor();
  const elements = page.locator('main *');
  const count = await elements.count();
  expect(count).toBeLessThan(500);
  for (const _ of Array.from({ length: 20 })) await page.keyboard.press('PageDown');
  // The panel about the selected span is not part of the rows.
  expect(await page.getByRole('treeitem').count()).toBeLessThan(45);
});

describe.each(['light', 'dark'] as const)('nobody is kept out of the %s pages', (theme) => {
  test.each([
    ['traces', () => '/ui/'],
    ['a trace', (id: string) => `/ui/trace/${id}`],
  ])('%s', async (_name, pathOf) => {
    const [id = ''] = await send(shop.checkout());
    const page = await browser.open(node.url + pathOf(id), theme);
    await page.getByText('POST /checkout').first().waitFor();
    await page.keyboard.press('j');
    expect(await barriersOn(page)).toEqual([]);
  });
});
