/** The list of traces and its chart, on a real node in a real browser. One test is one story. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { barriersOn, TestBrowser } from '../support/browser.ts';
import { type Call, type SampleSpans, sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = sampleTraces(new SeededRandom(11));
let node: OneNode;
let browser: TestBrowser;

/** A call that took so long. Those above a second fail, and all slow ones use another card. */
const call = (ownMs: number): Call => ({
  service: 'till',
  name: `Pay ${ownMs}`,
  kind: 2,
  ownMs,
  calls: [{ service: 'bank', name: 'Debit', kind: 2, ownMs: 1, attributes: { card: ownMs > 100 ? 'amex' : 'visa' } }],
  ...(ownMs > 1_000 ? { failure: 'too late' } : {}),
});

beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
  const spansOf: SampleSpans = new Map();
  const roots = [
    ...Array.from({ length: 80 }, () => call(20)),
    ...Array.from({ length: 4 }, () => call(200)),
    call(1_500),
  ];
  for (const [at, root] of roots.entries()) shop.encode(root, Date.now() - 10 * at, spansOf);
  await exportSpans(node.url, spansOf);
});
afterAll(() => tearDown(browser, node));

test('a click on the slowest cell opens its newest trace', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByText('85 traces in the last hour, 1 failed').waitFor();
  await page.getByRole('gridcell', { name: '1.07 s to 2.15 s: 1 trace, 1 failed' }).click();
  await page.getByRole('heading', { name: 'Pay 1500' }).waitFor();
});

test('the number of failed traces leads to these traces', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByRole('button', { name: 'Show those that failed' }).click();
  await page.getByText('1 trace in the last hour, all failed').waitFor();
  expect(await page.getByRole('listitem').count()).toBe(1);
});

test.each(['mouse', 'keyboard'])(
  'an area of the chart that is chosen by %s leaves its traces in the list',
  async (by) => {
    const page = await browser.open(`${node.url}/ui/`);
    const rows = page.getByRole('listitem');
    const slow = page.getByRole('gridcell', { name: '1 failed' });
    await rows.nth(49).waitFor();
    if (by === 'keyboard') {
      await slow.focus();
      // The chart stays as it is when a minute begins and the page is drawn again.
      await page.evaluate('{ const now = Date.now; Date.now = () => now() + 60_000; }');
      await page.keyboard.press('u');
      await page.keyboard.press('Shift+ArrowUp');
      await page.keyboard.press('Shift+ArrowDown');
      await page.keyboard.press('Shift+ArrowDown');
      await page.keyboard.press('Enter');
    } else {
      // The sentence above the chart comes last, and can move the chart.
      await page.waitForLoadState('networkidle');
      const { x = 0, y = 0, width = 0 } = (await slow.boundingBox()) ?? {};
      await page.mouse.move(x - 5, y + 20);
      await page.mouse.down();
      await page.mouse.move(x + width / 2, y + 3, { steps: 3 });
      await page.mouse.up();
    }
    await rows.filter({ hasText: 'Pay 1500' }).waitFor();
    await rows.filter({ hasText: 'Pay 20' }).first().waitFor({ state: 'detached' });
    expect(await rows.count()).toBe(1);
    expect(await barriersOn(page)).toEqual([]);
    const { searchParams } = new URL(page.url());
    expect(BigInt(searchParams.get('from') ?? '') % 60_000_000_000n).toBe(0n);
    // What is chosen is in the address.
    await page.reload();
    await rows.filter({ hasText: 'Pay 1500' }).waitFor();
    await page.getByRole('button', { name: /^over/ }).click();
    await rows.nth(49).waitFor();
  },
);

test('any time can be chosen, and the back button returns from it', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByText('85 traces in the last hour').waitFor();
  await page.getByText('other time').click();
  await page.getByLabel('from', { exact: true }).fill('2026-01-05T05:00');
  // What somebody types stays when the page gets an answer.
  await page.getByRole('button', { name: 'refresh' }).click();
  await page.waitForLoadState('networkidle');
  await page.getByText('other time').click();
  await page.getByLabel('to', { exact: true }).fill('2026-01-05T06:30');
  expect(await barriersOn(page)).toEqual([]);
  await page.getByRole('button', { name: 'show', exact: true }).click();
  await page.getByText('No trace matches').waitFor();
  const { searchParams } = new URL(page.url());
  expect(BigInt(searchParams.get('to') ?? '') - BigInt(searchParams.get('from') ?? '')).toBe(5_400_000_000_000n);
  await page.goBack();
  await page.getByText('85 traces in the last hour').waitFor();
});

test('the keyboard gets to all traces of a list', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  const rows = page.getByRole('listitem');
  await rows.nth(49).waitFor();
  await page.getByRole('button', { name: 'newest first' }).click();
  await page.keyboard.press('End');
  await rows.nth(84).waitFor();
  await page.keyboard.press('End');
  // The button does not take the key.
  await page.keyboard.press('Enter');
  await page.waitForURL(/\/ui\/trace\//);
  await page.goBack();
  await rows.nth(84).waitFor();
  expect(await rows.nth(84).getAttribute('aria-current')).toBe('true');
});

test('the page says what the slow traces have in common, and finds the others like them', async () => {
  const page = await browser.open(`${node.url}/ui/?over=134217728`, 'light');
  await page.getByText('Those over 134 ms more often have card=amex: 5 of 5, and 0 of').waitFor();
  await page.keyboard.press('w');
  await page.getByRole('row', { name: 'card=amex' }).getByText('5 of 5').waitFor();
  expect(await barriersOn(page)).toEqual([]);
  await page.getByRole('button', { name: 'only these' }).first().click();
  await page.getByText('5 traces in the last hour, 1 failed').waitFor();
  // The list has an answer of its own.
  await page.getByText('These are all.').waitFor();
  expect(await page.getByRole('listitem').count()).toBe(5);
  expect(page.url()).toBe(`${node.url}/ui/?q=%7Broot%7D+%7Bcard%3Damex%7D`);
});

test('a phone has the columns and the download, too', async () => {
  const page = await browser.open(`${node.url}/ui/`, 'light', { width: 360, height: 800 });
  for (const word of ['columns', 'searches', 'download']) {
    const tool = page.getByText(word, { exact: true });
    await tool.click();
    expect((await tool.boundingBox())?.height).toBeGreaterThanOrEqual(36);
    expect(await page.evaluate('document.querySelector(".page").scrollWidth')).toBeLessThanOrEqual(360);
  }
  await page.getByRole('button', { name: 'as CSV' }).waitFor();
});

test('the first sentence is about the traces below it, and never about those of the search before', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByText('85 traces in the last hour').waitFor();
  const { promise: isAnswered, resolve: answer } = Promise.withResolvers<void>();
  // The page asks again when the list has begun. Each question waits.
  await page.route('**/traces/histogram?*', async (route) => {
    await isAnswered;
    await route.continue();
  });
  const isAsked = page.waitForRequest('**/traces/histogram?*');
  await page.keyboard.press('/');
  await page.keyboard.type('trace>100ms');
  await page.keyboard.press('Enter');
  await isAsked;
  await page.getByRole('heading', { name: 'Searching for traces' }).waitFor();
  answer();
  await page.getByText('5 traces in the last hour').waitFor();
  expect(await page.getByRole('listitem').count()).toBe(5);
  await page.getByText('more often have card=amex: 5 of 5, and 0 of').waitFor();
});

test('a plain word is found where it is stored, and operations are suggested without their service', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  const search = async (typed: string, ...keys: readonly string[]): Promise<void> => {
    await page.keyboard.press('/');
    await page.keyboard.type(typed);
    for (const key of keys) await page.keyboard.press(key);
  };
  await search('amex', 'Enter');
  await page.getByRole('button', { name: 'card=amex' }).waitFor();
  await page.keyboard.press('Enter');
  await page.getByText('5 traces in the last hour').waitFor();
  await search('nobody', 'Enter');
  await page.getByText('no service or operation had this name').waitFor();
  await page.getByRole('button', { name: '*=nobody' }).waitFor();
  await page.keyboard.press('Enter');
  await page.getByText('No trace matches').waitFor();
  expect(page.url()).toContain('q=*%3Dnobody');
  // Tab waits for the suggestions.
  await search('operation:1500', 'Tab');
  await expect.poll(() => page.getByRole('combobox').inputValue()).toBe('operation:"Pay 1500" ');
  await page.keyboard.press('Enter');
  await page.getByRole('listitem').filter({ hasText: 'Pay 1500' }).waitFor();
});

test.each([
  ['duration>200ms', '>200ms'],
  ['service:"till', 'service:"till"'],
  ['status:failed', 'status:error'],
  ['operation:Pay 200', 'operation:"Pay 200"'],
])('for %s, %s is offered', async (typed, offered) => {
  const page = await browser.open(`${node.url}/ui/?q=${encodeURIComponent(typed)}`);
  await page.getByRole('button', { name: `search for ${offered}`, exact: true }).waitFor();
});

test('Space shows what is in a trace before it is opened, and x marks two to compare', async () => {
  const page = await browser.open(`${node.url}/ui/?q=error`);
  await page.getByRole('listitem').filter({ hasText: 'Pay 1500' }).waitFor();
  await page.keyboard.press('Space');
  const preview = page.getByRole('complementary', { name: 'Preview' });
  await preview.getByText('of the time was spent in till Pay 1500 itself').waitFor();
  expect(await barriersOn(page)).toEqual([]);
  await page.keyboard.press('Escape');
  await preview.waitFor({ state: 'detached' });
  await page.goto(`${node.url}/ui/`);
  await page.getByRole('listitem').nth(49).waitFor();
  for (const key of ['x', 'j', 'x', 'b']) await page.keyboard.press(key);
  await page.waitForURL(/\/ui\/compare\/[\da-f]{32}\/[\da-f]{32}$/);
});

test('brackets go to the trace before and after with the same operation', async () => {
  const page = await browser.open(`${node.url}/ui/?q=operation:"Pay 200"`);
  const rows = page.getByRole('listitem');
  await rows.nth(3).waitFor();
  const links = await rows.getByRole('link').all();
  const addresses = await Promise.all(links.map((link) => link.getAttribute('href')));
  await page.keyboard.press('Enter');
  for (const [key, at] of [
    ['[', 1],
    ['[', 2],
    [']', 1],
    [']', 0],
  ] as const) {
    await page.getByRole('heading', { name: 'Pay 200' }).waitFor();
    await page.keyboard.press(key);
    await page.waitForURL(node.url + addresses[at]);
  }
  await page.getByRole('heading', { name: 'Pay 200' }).waitFor();
  await page.keyboard.press(']');
  await page.getByText('No trace of this operation came after this one.').waitFor();
});
