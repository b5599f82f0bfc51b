/** Tests what must not depend on the browser: team settings, counts, time ranges and service colors. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveSpanId, deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { tearDown } from './fixtures.ts';

const startMs = Date.now() - 120_000;
let node: TestNode;
let browser: TestBrowser;
const teamSettings = join(createTestDirectory('ui-team', afterAll), 'team.json');
const unusualNames = ['', '..', 'x'.repeat(1_100)];

beforeAll(async () => {
  writeFileSync(teamSettings, '{}');
  [node, browser] = await Promise.all([TestNode.start({ teamSettings }), TestBrowser.start()]);
  const searches = [{ name: 'Shop calls', query: 'service:shop' }];
  writeFileSync(teamSettings, JSON.stringify({ logUrlTemplate: `${node.url}/logs/{traceId}`, searches }));
  await node.node.reloadFiles();
  const call = { kind: 2, id: 'a', startNs: toNs(startMs), endNs: toNs(startMs + 5) };
  const roots = Array.from({ length: 70 }, (_, index) => ({ ...call, trace: `order-${index}` }));
  await sendSpans(node.url, [
    ...roots,
    ...roots.map((root) => ({ ...root, id: 'b', parent: 'a', kind: 1 })),
    ...unusualNames.map((service) => ({ ...call, trace: service, service, startNs: toNs(startMs - 1) })),
  ]);
});
afterAll(() => tearDown(browser, node));

test("runs a team's search, counts all of its traces, and links to the team's logs", async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByText('Saved', { exact: true }).click();
  await page.getByRole('button', { name: 'Shop calls' }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByRole('button', { name: 'Shop calls' }).click();
  await page.getByRole('heading', { name: /^70 traces/ }).waitFor();
  await page.getByText('Columns', { exact: true }).click();
  await page.keyboard.type('payment.cents\n');
  await page.getByRole('button', { name: 'Remove payment.cents' }).waitFor();
  const traceId = deriveTraceId('order-0');
  await page.goto(`${node.url}/ui/trace/${traceId}?span=${deriveSpanId('a')}`);
  expect(await page.getByRole('link', { name: 'Open logs' }).getAttribute('href')).toBe(`${node.url}/logs/${traceId}`);
  await page.close();
});

test("shows recent calls although the browser's clock is slow, whatever the service's name", async () => {
  const page = await browser.open('about:blank');
  await page.clock.setSystemTime(startMs - 1_200_000);
  for (const name of unusualNames) {
    await page.goto(`${node.url}/ui/service?name=${name}`);
    await expect
      .poll(() => page.locator('.page-header').textContent(), { timeout: 30_000 })
      .toMatch(/Handled (at least )?1 call/);
  }
  await page.close();
});

test('keeps the service colors if the list of services is unavailable after a reload', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await expect.poll(() => page.evaluate('Object.keys(localStorage).join()'), { timeout: 30_000 }).toContain('colors');
  const readColor = () => page.locator('.found .swatch').first().getAttribute('style');
  const color = await readColor();
  await page.route('**/api/v1/services?*', (route) => route.fulfill({ status: 503 }));
  await page.reload();
  expect(await readColor()).toBe(color);
  await page.close();
});
