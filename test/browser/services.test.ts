/**
 * End-to-end tests of the service list, the service page and the service map. ui/shortcuts.ts lists the keys that the
 * tests press.
 */
import type { Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type SampleCall, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { type JsonSpan, sendSpans, toNs } from '../support/json-spans.ts';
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
afterEach(() => browser.closePages());
afterAll(async () => {
  await browser.close();
  await Promise.all(nodes.map((node) => node.stop()));
  expect(browser.pageErrors).toEqual([]);
});

test('names the failing service in the headline, and opens it by keyboard', async () => {
  const page = await browser.open(`${populatedNode.url}/ui/`);
  await press(page, '2');
  await page.getByRole('heading', { name: /^3 services, / }).waitFor();
  await page.getByText('bank had the highest error rate: 25%').waitFor();
  await press(page, 'j', 'j', 'k', '/');
  await page.keyboard.type('ban');
  await page.getByRole('row', { name: /^web/ }).waitFor({ state: 'detached' });
  await press(page, 'Enter');
  await page.getByText(/^Handled .* error rate of 25%/).waitFor();
  await page.goBack();
  await page.getByRole('row', { name: /^bank/ }).waitFor();
  await page.getByRole('button', { name: 'Error rate' }).click();
  await page.getByRole('columnheader', { name: 'Error rate' }).and(page.locator('[aria-sort=descending]')).waitFor();
});

test("navigates from a service's operation and time range to its traces, and to a neighbor", async () => {
  const page = await browser.open(`${populatedNode.url}/ui/services/bank`);
  await page.getByRole('row', { name: /^Debit/ }).waitFor();
  await press(page, 'j', 'ArrowLeft', 'Shift+ArrowLeft');
  await page.getByRole('link', { name: /View traces of Debit from/ }).waitFor();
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
  await page.getByRole('heading', { name: 'web', exact: true }).waitFor();
});

test("shows a service's callers after retrying a request that failed with 503", async () => {
  const page = await browser.open('about:blank');
  // The route that is added last goes first. The retry is held, so that the test cannot miss the loading state.
  const retryGate = Promise.withResolvers<undefined>();
  await page.route('**/api/v1/map?*', (route) => retryGate.promise.then(() => route.continue()));
  await page.route('**/api/v1/map?*', (route) => route.fulfill({ status: 503, json: {} }), { times: 1 });
  await page.goto(`${populatedNode.url}/ui/services/bank`);
  await page.getByRole('definition').getByText('Loading…').first().waitFor();
  retryGate.resolve(undefined);
  await page.getByRole('definition').getByRole('link', { name: 'web' }).waitFor();
});

test('follows map edges with the arrow keys, and opens their traces with Enter', async () => {
  const page = await browser.open(`${populatedNode.url}/ui/map?at=web`);
  await page.getByRole('link', { name: /^web calls bank: 20 calls.* 5 failed/ }).waitFor();
  await press(page, 'ArrowRight', 'ArrowUp', 'ArrowDown');
  await page.getByRole('status').getByText('web calls').waitFor();
  await press(page, 't');
  await page.getByRole('row', { name: /^web bank/ }).waitFor();
  await press(page, 't', 'ArrowRight', 'Enter');
  await page.getByRole('heading', { name: /^(?:bank|cart) had 1 known caller/ }).waitFor();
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
  await page.getByRole('button', { name: 'Fit' }).click();
  await expect.poll(measureWidth).toBeLessThan(zoomedWidth / 1.5);
});

test('lists each exception with its message and service, and links to its traces', async () => {
  const page = await browser.open(`${populatedNode.url}/ui/services`);
  await page.getByRole('link', { name: 'View exceptions' }).click();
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
    await page.getByText('End of results.').waitFor();
    // 5 of the 20 orders failed.
    expect(
      await page
        .getByRole('list', { name: /^Traces/ })
        .getByRole('listitem')
        .count(),
    ).toBe(5);
    return new URL(page.url()).searchParams.get('q');
  };
  const edgeQuery = 'service:bank parent_service:web error last:1h';
  expect(await followErrorLink('/ui/map', '5 failed calls from web to bank')).toBe(edgeQuery);
  expect(await followErrorLink('/ui/map?as=table', '✕ 25%')).toBe(edgeQuery);
  expect(await followErrorLink('/ui/services/bank', '✕ 5 failed')).toBe(edgeQuery);
  expect(await followErrorLink('/ui/services', '✕ 25%')).toBe(
    'service:bank (kind:server or kind:consumer or root) error last:1h',
  );
});

test('shows a large map as a table on a phone, and draws the neighborhood of a selected service', async () => {
  const callees = Array.from({ length: 20 }, (_, index) => createServerCall(`service-${index}`, 'Work'));
  const node = await startNodeWith(createServerCall('hub', 'Fan out', [...callees, createOrder('no money')]));
  const page = await browser.open(`${node.url}/ui/map`, 'light', { width: 360, height: 740 });
  const firstRow = page.locator('tbody tr').first();
  await firstRow.filter({ hasText: 'bank' }).waitFor();
  const { y = Infinity, height = 0 } = (await firstRow.boundingBox()) ?? {};
  expect(y + height).toBeLessThan(740);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await firstRow.getByRole('link', { name: 'web' }).click();
  await page.getByRole('link', { name: /^web calls bank/ }).waitFor();
  await page.getByRole('link', { name: 'All services' }).click();
  await page.getByRole('button', { name: 'Graph' }).click();
  await expect.poll(() => page.locator('.map .node').count()).toBe(24);
});

test.each(['/ui/services', '/ui/map', '/ui/exceptions', '/ui/explore'])(
  'keeps the period of the displayed numbers in the headline if the next request fails: %s',
  async (path) => {
    const page = await browser.open(populatedNode.url + path);
    await page.locator('main :is(tbody tr, .map .node)').first().waitFor();
    await page.waitForLoadState('networkidle');
    await page.route(/\/(?:v1\/(?:services|map|aggregate)|metrics\/\w+)\?/, (route) =>
      route.fulfill({ status: 500, json: {} }),
    );
    await page.getByRole('button', { name: '7d' }).click();
    await page.getByRole('alert').waitFor();
    expect(await page.getByRole('heading', { level: 1 }).textContent()).toMatch(/since|in the last hour/);
  },
);

describe('with known calls in a past hour', () => {
  const minuteMs = 60_000;
  const fromMs = Math.floor(Date.now() / minuteMs - 180) * minuteMs;
  const period = `from=${toNs(fromMs)}&to=${toNs(fromMs + 60 * minuteMs)}`;
  let node: TestNode;
  let traceCount = 0;
  /** Creates traces of one span each, which take 1.1 s. */
  const createTraces = (count: number, minute: number, span: Partial<JsonSpan>): JsonSpan[] =>
    Array.from({ length: count }, () => {
      const id = String((traceCount += 1));
      const startMs = fromMs + minute * minuteMs;
      return {
        trace: id,
        id,
        name: 'Work',
        kind: spanKindCodes.server,
        startNs: toNs(startMs),
        endNs: toNs(startMs + 1_100),
        ...span,
      };
    });
  const createFailures = (count: number, exception: Readonly<Record<string, string>>): JsonSpan[] => {
    const attributes = Object.entries(exception).map(([key, stringValue]) => ({
      key: `exception.${key}`,
      value: { stringValue },
    }));
    return createTraces(count, 7, { service: 'reports', fields: { events: [{ name: 'exception', attributes }] } });
  };
  const outgoingCall = { service: 'checkout', name: 'GET', kind: spanKindCodes.client, parent: 'lost' };
  const readCells = (page: Page, name: RegExp): Promise<string[]> =>
    page.getByRole('row', { name }).locator('.number').allInnerTexts();
  /** Returns the number of traces that a link opens. */
  async function countLinkedTraces(link: Locator): Promise<number> {
    const page = await browser.open(node.url + (await link.getAttribute('href')));
    await page.getByText('End of results.').waitFor();
    const count = await page
      .getByRole('list', { name: /^Traces/ })
      .getByRole('listitem')
      .count();
    await page.close();
    return count;
  }

  beforeAll(async () => {
    node = await startNodeWith();
    await sendSpans(node.url, [
      ...createTraces(3, 0, { service: 'cron' }),
      ...createTraces(340, 40, { service: 'checkout' }),
      ...createTraces(20, 40, { service: 'checkout', name: 'Sweep', kind: 1 }),
      ...createTraces(4, 41, outgoingCall),
      ...createTraces(6, 41, { ...outgoingCall, values: { 'server.address': 'bank' } }),
      ...createFailures(30, { type: 'OperationalError', message: 'SELECT '.repeat(200) }),
      ...createFailures(12, { type: 'TimeoutError', message: 'slow' }),
      ...createFailures(5, { type: 'TimeoutError', message: 'slow '.repeat(300) }),
      ...createFailures(7, { message: 'slow' }),
      ...createFailures(2, { type: 'Generic'.repeat(200) }),
    ]);
  });

  test('a service has the same rate in the list and on its page, and its operations open their own traces', async () => {
    const page = await browser.open(`${node.url}/ui/services?${period}`);
    // 360 calls in an hour, although they began only after 40 minutes.
    const expectedCells = ['0.10/s', '0%', '~1.10 s', '~1.10 s'];
    await page.getByRole('heading', { name: /^3 services, \d/ }).waitFor();
    expect(await readCells(page, /^checkout/)).toEqual(expectedCells);
    expect((await readCells(page, /^cron/))[0]).toBe('3');
    await page.getByText('Percentiles (~) are estimates').waitFor();
    await page.getByRole('link', { name: 'checkout', exact: true }).click();
    await page.getByText('Handled 0.10 calls/s, with no errors. Latency was ~1.10 s at p50').waitFor();
    expect(await readCells(page, /^All incoming calls/)).toEqual(expectedCells);
    await page.getByText('includes 20 calls not listed').waitFor();
    for (const [name, count] of [
      [/^GET \d/, 4],
      [/^GET → bank/, 6],
    ] as const) {
      expect((await readCells(page, name))[0]).toBe(String(count));
      expect(await countLinkedTraces(page.getByRole('row', { name }).getByRole('link'))).toBe(count);
    }
  });

  test('the exceptions add up to the headline, and each row opens the traces that it counts', async () => {
    const page = await browser.open(`${node.url}/ui/exceptions?${period}`);
    await page.getByRole('heading', { name: /^56 spans recorded an exception/ }).waitFor();
    const rows = page.locator('tbody tr');
    const links = rows.locator('.name > a');
    expect(await links.allInnerTexts()).toEqual(['OperationalError', 'TimeoutError', '(no type)', '(others)']);
    const counts = [30, 17, 7, 2];
    expect(await rows.locator('.count').allInnerTexts()).toEqual(counts.map(String));
    for (const [index, count] of counts.entries()) expect(await countLinkedTraces(links.nth(index))).toBe(count);
    await rows.nth(1).getByText('slow and other messages').waitFor();
    expect(await findAccessibilityViolations(page)).toEqual([]);

    // Steps of one minute give the exact time, and longer ones an estimate.
    expect(await rows.first().locator('.first').innerText()).not.toContain('~');
    await page.getByRole('button', { name: '1d', exact: true }).click();
    await rows.first().locator('.first', { hasText: /^~/ }).waitFor();
  });
});

describe('edge cases', () => {
  test('handles an empty store', async () => {
    const node = await startNodeWith();
    const page = await browser.open(`${node.url}/ui/services`);
    await page.getByRole('heading', { name: 'No services' }).waitFor();
    await press(page, 'j', 'Enter', '3');
    await page.waitForURL(/\/ui\/map\?/);
    await page.getByRole('heading', { name: 'No services' }).waitFor();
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
    await page.getByText('11 names contain “CE-17”').waitFor();
    await press(page, 'Enter');
    await page.getByRole('heading', { name: /^service-17 had 1 known caller/ }).waitFor();
    await press(page, 'Escape');
    await page.getByRole('heading', { name: /^303 services/ }).waitFor();
    await page.goto(`${node.url}/ui/map?at=${encodeURIComponent(arabic)}`);
    await page.getByRole('link', { name: `hub calls ${arabic}` }).waitFor();
    expect(await page.locator('main img').count()).toBe(0);
    expect(await page.title()).toBe('Service map · Quorate');
  });
});

describe.each(['light', 'dark'] as const)('has no accessibility violations in the %s theme', (theme) => {
  test.each(['/ui/services', '/ui/services/bank', '/ui/map', '/ui/map?as=table'])('%s', async (path) => {
    const page = await browser.open(populatedNode.url + path, theme);
    await page.getByText('bank').first().waitFor();
    await page.locator('.page-header').getByText(/since/).waitFor();
    expect(await findAccessibilityViolations(page)).toEqual([]);
  });
});
