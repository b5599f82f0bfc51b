/** End-to-end tests of the service list, the service page and the service map. */
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { spanKindCodes } from '../support/shop-model.ts';
import { exportSpans } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(11));
const xssPayload = '<img src=x onerror="document.title=1">';
const arabic = 'خدمة الدفع';
let browser: TestBrowser;
const nodes: TestNode[] = [];

async function startNodeWith(...roots: readonly SampleCall[]): Promise<TestNode> {
  const node = await TestNode.start();
  nodes.push(node);
  const spans: SampleSpans = new Map();
  for (const root of roots) shop.encodeTrace(root, Date.now(), spans);
  if (roots.length === 0) return node;
  await exportSpans(node.url, spans);
  return node;
}

const createServerCall = (
  service: string,
  name: string,
  calls: readonly SampleCall[] = [],
  failure?: string,
): SampleCall => ({
  service,
  name,
  kind: spanKindCodes.server,
  selfMs: 5,
  calls,
  ...(failure === undefined ? {} : { failure }),
});
const createOrder = (failure?: string): SampleCall =>
  createServerCall('web', 'POST /order', [
    createServerCall('cart', 'GetCart'),
    createServerCall('bank', 'Debit', [], failure),
  ]);

const press = async (page: Page, ...keys: readonly string[]): Promise<void> => {
  for (const key of keys) await page.keyboard.press(key);
};

let populatedNode: TestNode;
beforeAll(async () => {
  browser = await TestBrowser.start();
  populatedNode = await startNodeWith(
    ...Array.from({ length: 20 }, (_, index) => createOrder(index % 4 === 0 ? 'no money' : undefined)),
  );
});
afterAll(async () => {
  await browser.close();
  await Promise.all(nodes.map((node) => node.stop()));
  expect(browser.pageErrors).toEqual([]);
});

test('names the failing service in the headline, and opens it by keyboard', async () => {
  const page = await browser.open(`${populatedNode.url}/ui/`);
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

test("navigates from a service's operation and time range to its traces, and to a neighbor", async () => {
  const page = await browser.open(`${populatedNode.url}/ui/services/bank`);
  await page.getByRole('row', { name: /^Debit/ }).waitFor();
  await press(page, 'j', 'ArrowLeft', 'Shift+ArrowLeft');
  await page.getByRole('link', { name: /Show the traces of Debit from/ }).waitFor();
  expect(new URL(page.url()).searchParams.get('op')).toBe('Debit');
  await press(page, 'Enter');
  await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
  await page.goBack();
  // Drag across the error chart with the mouse.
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

test("shows a service's callers after retrying a request that failed with 503", async () => {
  const page = await browser.open('about:blank');
  await page.route('**/api/v1/map?*', (route) => route.fulfill({ status: 503, json: {} }), { times: 1 });
  await page.goto(`${populatedNode.url}/ui/services/bank`);
  await page.getByText('Counting the calls of its neighbours').waitFor();
  await page.getByText(/^Called by web/).waitFor();
});

test('follows map edges with the arrow keys, and opens their traces with Enter', async () => {
  const page = await browser.open(`${populatedNode.url}/ui/map?at=web`);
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

test('zooms the map with keys, buttons and the wheel, and pans it by dragging', async () => {
  const page = await browser.open(`${populatedNode.url}/ui/map`, 'dark', { width: 640, height: 500 });
  const node = page.locator('.map .node').first();
  const measureWidth = async (): Promise<number> => (await node.boundingBox())?.width ?? 0;
  await node.waitFor();
  const before = await measureWidth();
  await press(page, 'w', '+', 'w', 'w', 'w', 'w');
  const zoomedWidth = await measureWidth();
  expect(zoomedWidth).toBeGreaterThan(1.5 * before);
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
  await expect.poll(measureWidth).toBeLessThan(zoomedWidth);
  await page.getByRole('button', { name: 'fit' }).click();
  await expect.poll(measureWidth).toBeLessThan(zoomedWidth / 1.5);
});

test('lists each exception with its message and service, and links to its traces', async () => {
  const page = await browser.open(`${populatedNode.url}/ui/services`);
  await page.getByRole('link', { name: 'All exceptions' }).click();
  await page.getByRole('row', { name: /^UpstreamError no money bank 5/ }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await press(page, 'Enter');
  await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
  expect(new URL(page.url()).searchParams.get('q')).toBe('service:bank exception.type=UpstreamError last:1h');
});

test('links every error rate to the failed traces', async () => {
  const followErrorLink = async (path: string, name: string | RegExp): Promise<string | null> => {
    const page = await browser.open(populatedNode.url + path);
    await page.getByRole('link', { name }).first().click();
    await page.getByRole('listitem').filter({ hasText: 'web POST /order' }).first().waitFor();
    // 5 of the 20 orders failed.
    expect(
      await page
        .getByRole('list', { name: /^Traces/ })
        .getByRole('listitem')
        .count(),
    ).toBe(5);
    return new URL(page.url()).searchParams.get('q');
  };
  const edgeQuery = '{service:web} {service:bank error} last:1h';
  expect(await followErrorLink('/ui/map', /^web calls bank/)).toBe(edgeQuery);
  expect(await followErrorLink('/ui/map?as=table', '✕ 25 %')).toBe(edgeQuery);
  expect(await followErrorLink('/ui/services/bank', '✕ 25 %')).toBe(edgeQuery);
  expect(await followErrorLink('/ui/services', '✕ 25 %')).toBe(
    'service:bank (kind:server or kind:consumer or root) error last:1h',
  );
});

describe('edge cases', () => {
  test('handles an empty store', async () => {
    const node = await startNodeWith();
    const page = await browser.open(`${node.url}/ui/services`);
    await page.getByText('No service sent spans in the last hour').waitFor();
    await press(page, 'j', 'Enter', '3');
    await page.getByText('No service sent spans in the last hour').waitFor();
    await press(page, 'ArrowRight', 'Enter', 't');
    await page.goto(`${node.url}/ui/services/nobody`);
    await page.getByText('nobody sent no spans').waitFor();
  });

  test('handles 300 services, and names with markup or right-to-left text', async () => {
    const others = Array.from({ length: 300 }, (_, index) => createServerCall(`service-${index}`, 'Work'));
    const node = await startNodeWith(
      createServerCall('hub', 'Fan out', [
        ...others,
        createServerCall(xssPayload, xssPayload, [], xssPayload),
        createServerCall(arabic, arabic),
      ]),
    );
    const page = await browser.open(`${node.url}/ui/services`);
    await page.getByRole('heading', { name: /303 services/ }).waitFor();
    await page.getByRole('link', { name: xssPayload }).first().click();
    await page.getByRole('row', { name: xssPayload }).waitFor();
    await press(page, 'j', 'Enter');
    await page.getByRole('listitem').filter({ hasText: 'hub Fan out' }).waitFor();
    await page.goto(`${node.url}/ui/map`);
    await page.getByRole('heading', { name: /^303 services/ }).waitFor();
    expect(await page.locator('.map .node').count()).toBe(303);
    // A substring finds a service, and Enter centers the map on it.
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

describe.each(['light', 'dark'] as const)('has no accessibility violations in the %s theme', (theme) => {
  test.each(['/ui/services', '/ui/services/bank', '/ui/map', '/ui/map?as=table'])('%s', async (path) => {
    const page = await browser.open(populatedNode.url + path, theme);
    await page.getByText('bank').first().waitFor();
    await page.getByRole('heading', { name: /since/ }).waitFor();
    expect(await findAccessibilityViolations(page)).toEqual([]);
  });
});
