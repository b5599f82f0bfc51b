/** Services, one service and the map, as somebody uses them who looks for what is wrong. */
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { barriersOn, TestBrowser } from '../support/browser.ts';
import { type Call, type SampleSpans, sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { kinds } from '../support/shop-model.ts';
import { exportSpans } from './fixtures.ts';

const shop = sampleTraces(new SeededRandom(11));
const evil = '<img src=x onerror="document.title=1">';
const arabic = 'خدمة الدفع';
let browser: TestBrowser;
const nodes: OneNode[] = [];

async function nodeWith(...roots: readonly Call[]): Promise<OneNode> {
  const node = await OneNode.start();
  nodes.push(node);
  const spansOf: SampleSpans = new Map();
  for (const root of roots) shop.encode(root, Date.now(), spansOf);
  if (roots.length === 0) return node;
  await exportSpans(node.url, spansOf);
  return node;
}

const server = (service: string, name: string, calls: readonly Call[] = [], failure?: string): Call => ({
  service,
  name,
  kind: kinds.server,
  ownMs: 5,
  calls,
  ...(failure === undefined ? {} : { failure }),
});
const order = (failure?: string): Call =>
  server('web', 'POST /order', [server('cart', 'GetCart'), server('bank', 'Debit', [], failure)]);

const press = async (page: Page, ...keys: readonly string[]): Promise<void> => {
  for (const key of keys) await page.keyboard.press(key);
};

let busy: OneNode;
beforeAll(async () => {
  browser = await TestBrowser.start();
  busy = await nodeWith(...Array.from({ length: 20 }, (_, index) => order(index % 4 === 0 ? 'no money' : undefined)));
});
afterAll(async () => {
  await browser.close();
  await Promise.all(nodes.map((node) => node.stop()));
  expect(browser.complaints).toEqual([]);
});

test('services: the sentence names who fails, and keys lead to it', async () => {
  const page = await browser.open(`${busy.url}/ui/`);
  await press(page, '2');
  await page.getByRole('heading', { name: /3 services.*bank fails most: 25 % of its calls/ }).waitFor();
  await press(page, 'j', 'j', 'k', '/');
  await page.keyboard.type('ban');
  await page.getByRole('row', { name: /^web/ }).waitFor({ state: 'detached' });
  await press(page, 'Enter');
  await page.getByRole('heading', { name: /^bank had .* 25 % failed/ }).waitFor();
  await page.goBack();
  await page.getByRole('row', { name: /^bank/ }).waitFor();
  await page.getByRole('button', { name: 'Errors' }).click();
  await page.getByRole('columnheader', { name: 'Errors' }).and(page.locator('[aria-sort=descending]')).waitFor();
});

test('one service: from an operation and a time to its traces, and to a neighbour', async () => {
  const page = await browser.open(`${busy.url}/ui/services/bank`);
  await page.getByRole('row', { name: /^Debit/ }).waitFor();
  await press(page, 'j', 'ArrowLeft', 'Shift+ArrowLeft');
  await page.getByRole('link', { name: /Show the traces of Debit from/ }).waitFor();
  expect(new URL(page.url()).searchParams.get('op')).toBe('Debit');
  await press(page, 'Enter');
  await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
  await page.goBack();
  // The errors of the whole time, with the mouse.
  const errors = await page.getByRole('figure', { name: 'Errors over time' }).locator('canvas').boundingBox();
  const { x = 0, y = 0, width = 0 } = errors ?? {};
  await page.mouse.move(x + width / 2, y + 20);
  await page.mouse.down();
  await page.mouse.move(x + width - 1, y + 20);
  await page.mouse.up();
  await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
  expect(new URL(page.url()).searchParams.get('q')).toBe('service:bank operation:Debit kind:server error');
  await page.goBack();
  await page.getByRole('link', { name: 'web', exact: true }).click();
  await page.getByRole('heading', { name: /^web had/ }).waitFor();
});

test('one service: its callers come, although the node had no time for them at first', async () => {
  const page = await browser.open('about:blank');
  await page.route('**/api/v1/map?*', (route) => route.fulfill({ status: 503, json: {} }), { times: 1 });
  await page.goto(`${busy.url}/ui/services/bank`);
  await page.getByText('Counting the calls of its neighbours').waitFor();
  await page.getByText(/^Called by web/).waitFor();
});

test('map: arrow keys walk along a call, Enter shows its traces', async () => {
  const page = await browser.open(`${busy.url}/ui/map?at=web`);
  await page.getByRole('link', { name: /^web calls bank: .* 25 % failed/ }).waitFor();
  await press(page, 'ArrowRight', 'ArrowUp', 'ArrowDown');
  await page.getByRole('status').getByText('web calls').waitFor();
  await press(page, 't');
  await page.getByRole('row', { name: /^web bank/ }).waitFor();
  await press(page, 't', 'ArrowRight', 'Enter');
  await page.getByRole('heading', { name: /^(?:bank|cart) had 1 caller/ }).waitFor();
  await press(page, 'ArrowLeft', 'Enter');
  await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
});

test('map: keys, buttons and a wheel zoom it, and a mouse moves it', async () => {
  const page = await browser.open(`${busy.url}/ui/map`, 'dark', { width: 640, height: 500 });
  const node = page.locator('.map .node').first();
  const widthOf = async (): Promise<number> => (await node.boundingBox())?.width ?? 0;
  await node.waitFor();
  const before = await widthOf();
  await press(page, 'w', '+', 'w', 'w', 'w', 'w');
  const large = await widthOf();
  expect(large).toBeGreaterThan(1.5 * before);
  const map = page.locator('.map');
  await map.hover({ position: { x: 5, y: 5 } });
  await page.mouse.down();
  await page.mouse.move(0, 0, { steps: 3 });
  await page.mouse.up();
  await press(page, 'Shift+ArrowRight');
  await expect.poll(() => page.evaluate("document.querySelector('.map').scrollLeft")).toBeGreaterThan(5);
  await map.hover();
  await page.keyboard.down('Control');
  await page.mouse.wheel(0, 100);
  await page.keyboard.up('Control');
  await expect.poll(widthOf).toBeLessThan(large);
  await page.getByRole('button', { name: 'fit' }).click();
  await expect.poll(widthOf).toBeLessThan(large / 1.5);
});

test('exceptions: each has its message and its service, and leads to its traces', async () => {
  const page = await browser.open(`${busy.url}/ui/services`);
  await page.getByRole('link', { name: 'All exceptions' }).click();
  await page.getByRole('row', { name: /^UpstreamError no money bank 5/ }).waitFor();
  expect(await barriersOn(page)).toEqual([]);
  await press(page, 'Enter');
  await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
  expect(new URL(page.url()).searchParams.get('q')).toBe('service:bank exception.type=UpstreamError last:1h');
});

test('a share of failures leads to the traces that failed, wherever it stands', async () => {
  const failed = async (path: string, name: string | RegExp): Promise<string | null> => {
    const page = await browser.open(busy.url + path);
    await page.getByRole('link', { name }).first().click();
    await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
    // 5 of 20 orders.
    expect(
      await page
        .getByRole('list', { name: /^Traces/ })
        .getByRole('listitem')
        .count(),
    ).toBe(5);
    return new URL(page.url()).searchParams.get('q');
  };
  const between = '{service:web} {service:bank error} last:1h';
  expect(await failed('/ui/map', /^web calls bank/)).toBe(between);
  expect(await failed('/ui/map?as=table', '✕ 25 %')).toBe(between);
  expect(await failed('/ui/services/bank', '✕ 25 %')).toBe(between);
  expect(await failed('/ui/services', '✕ 25 %')).toBe(
    'service:bank (kind:server or kind:consumer or root) error last:1h',
  );
});

describe('nothing breaks', () => {
  test('without any span', async () => {
    const node = await nodeWith();
    const page = await browser.open(`${node.url}/ui/services`);
    await page.getByText('No service sent spans in the last hour').waitFor();
    await press(page, 'j', 'Enter', '3');
    await page.getByText('No service sent spans in the last hour').waitFor();
    await press(page, 'ArrowRight', 'Enter', 't');
    await page.goto(`${node.url}/ui/services/nobody`);
    await page.getByText('nobody sent no spans').waitFor();
  });

  test('with 300 services and names that are code or Arabic', async () => {
    const others = Array.from({ length: 300 }, (_, index) => server(`service-${index}`, 'Work'));
    const node = await nodeWith(
      server('hub', 'Fan out', [...others, server(evil, evil, [], evil), server(arabic, arabic)]),
    );
    const page = await browser.open(`${node.url}/ui/services`);
    await page.getByRole('heading', { name: /303 services/ }).waitFor();
    await page.getByRole('link', { name: evil }).first().click();
    await page.getByRole('row', { name: evil }).waitFor();
    await press(page, 'j', 'Enter');
    await page.getByRole('listitem').filter({ hasText: 'hub Fan out' }).waitFor();
    await page.goto(`${node.url}/ui/map`);
    await page.getByRole('heading', { name: /^303 services/ }).waitFor();
    expect(await page.locator('.map .node').count()).toBe(303);
    // A part of a name finds a service, and Enter puts it in the middle.
    await press(page, '/');
    await page.keyboard.type('CE-17');
    await page.getByText('11 names have “CE-17”').waitFor();
    await press(page, 'Enter');
    await page.getByRole('heading', { name: /^service-17 had 1 caller/ }).waitFor();
    await press(page, 'Escape');
    await page.getByRole('heading', { name: /^303 services/ }).waitFor();
    await page.goto(`${node.url}/ui/map?at=${encodeURIComponent(arabic)}`);
    await page.getByRole('link', { name: `hub calls ${arabic}` }).waitFor();
    expect(await page.locator('main img').count()).toBe(0);
    expect(await page.title()).toBe('Map · Quorate');
  });
});

describe.each(['light', 'dark'] as const)('nobody is kept out of the %s pages', (theme) => {
  test.each(['/ui/services', '/ui/services/bank', '/ui/map', '/ui/map?as=table'])('%s', async (path) => {
    const page = await browser.open(busy.url + path, theme);
    await page.getByText('bank').first().waitFor();
    await page.getByRole('heading', { name: /since/ }).waitFor();
    expect(await barriersOn(page)).toEqual([]);
  });
});
