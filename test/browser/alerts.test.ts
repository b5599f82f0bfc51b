/** Tests the Alerts page and the drafting of rules, on a node with one payment that has no ledger span. */
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { minuteMs } from '../../src/common/units.ts';
import { TestNode } from '../api/test-node.ts';
import { createSpan, listOpenTraces, listRules, paymentRules } from '../support/alerts.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { tearDown } from './fixtures.ts';

const alertRules = join(createTestDirectory('ui-alerts', afterAll), 'rules.yaml');
const traceId = deriveTraceId('unbooked');
const { alertRoundMs } = limits;
let node: TestNode;
let browser: TestBrowser;

beforeAll(async () => {
  Object.assign(limits, { alertRoundMs: 200 });
  writeFileSync(alertRules, paymentRules);
  [node, browser] = await Promise.all([TestNode.start({ alertRules }), TestBrowser.start()]);
  await vi.waitUntil(async () => (await listRules(node.url))[0]?.state === 'ok', 30_000);
  const startNs = toNs(Date.now() - 20 * minuteMs);
  await sendSpans(node.url, [createSpan('payment', 'unbooked', { name: 'charge', startNs, endNs: startNs + toNs(5) })]);
  await vi.waitUntil(async () => (await listOpenTraces(node.url)).length > 0, 30_000);
});
afterAll(async () => {
  Object.assign(limits, { alertRoundMs });
  await tearDown(browser, node);
});

test('lists a firing rule, and drafts a rule from its search that finds the same trace', async () => {
  const page = await browser.open(`${node.url}/ui/alerts`, 'light');
  await page.getByRole('link', { name: traceId }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  // A line never ends between a negation and its group.
  await page.locator('.query-term', { hasText: /^!\{/ }).waitFor();
  await page.getByRole('link', { name: 'Search traces' }).click();
  await page.getByText('Actions', { exact: true }).click();
  await page.getByRole('button', { name: 'Create alert rule' }).click();
  const dialog = page.getByRole('dialog', { name: 'Create alert rule' });
  await dialog.getByLabel('Wait for late spans').fill('soon');
  await dialog.getByRole('alert').filter({ hasText: 'Line 4' }).waitFor();
  await expect.poll(() => dialog.getByRole('button', { name: 'Copy YAML' }).isDisabled()).toBe(true);
  await dialog.getByLabel('Wait for late spans').fill('1s');
  await dialog.getByRole('link', { name: traceId }).waitFor();
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await dialog.getByRole('button', { name: 'Copy YAML' }).click();
  await expect
    .poll(() => page.evaluate('navigator.clipboard.readText()'))
    .toMatch(/^ {2}- alert: PaymentWithoutLedger2\n/);
  await page.close();
});

test('leads from the badge on another page to the open trace and the history of a firing rule', async () => {
  const page = await browser.open(`${node.url}/ui/cluster`, 'dark', { width: 375, height: 700 });
  await page.getByRole('link', { name: 'Alerts 1 rule firing' }).click();
  const card = page.getByRole('article', { name: 'PaymentWithoutLedger' });
  await card
    .getByRole('listitem')
    .filter({ hasText: /payment charge.*min.* ago/ })
    .waitFor();
  await card.getByRole('button', { name: 'Show history' }).click();
  await card.getByRole('list', { name: 'History' }).filter({ hasText: 'Fired' }).getByText(traceId).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.close();
});

test('drafts a threshold rule for one group of a chart', async () => {
  const page = await browser.open(`${node.url}/ui/explore?measure=p99&by=service`);
  await page.getByRole('button', { name: 'Create alert rule' }).click();
  const dialog = page.getByRole('dialog', { name: 'Create alert rule' });
  await dialog.getByLabel('Group').selectOption('payment');
  await dialog.getByText(/would not have fired|examined nothing/).waitFor();
  await dialog.getByLabel('Fire when').fill('p99 > 1ms');
  await dialog.getByText('would have fired 1 time').waitFor();
  expect(await dialog.locator('pre').textContent()).toMatch(/service:payment(?!.*by:)/s);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.keyboard.press('Escape');
  await dialog.waitFor({ state: 'detached' });
  expect(page.url()).toContain('/ui/explore');
  await page.close();
});

test('copies a rule by service that can be appended to the file, and reports a file that is rejected', async () => {
  const page = await browser.open(`${node.url}/ui/explore?measure=count&by=service`);
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await page.getByRole('button', { name: 'Create alert rule' }).click();
  const dialog = page.getByRole('dialog', { name: 'Create alert rule' });
  await dialog.getByLabel('Fire when').fill('count > 0');
  await dialog.getByLabel('Window').fill('1h');
  await dialog.getByText('would have fired 1 time').waitFor();
  await dialog.getByRole('button', { name: 'Copy YAML' }).click();
  await dialog.getByText('Copied').waitFor();
  const yaml = await page.evaluate<string>('navigator.clipboard.readText()');
  onTestFinished(async () => {
    writeFileSync(alertRules, paymentRules);
    await expect.poll(() => listRules(node.url)).toHaveLength(1);
  });
  appendFileSync(alertRules, `${yaml}    annotations: { summary: '{{ $labels.service }} had {{ $value }}' }\n`);

  await page.goto(`${node.url}/ui/alerts`);
  const card = page.getByRole('article', { name: 'Count' });
  await card
    .getByRole('listitem')
    .filter({ hasText: /service: payment.*1 when it fired/ })
    .waitFor();
  await card.getByText('payment had 1').waitFor();

  appendFileSync(alertRules, `rules:\n${yaml}`);
  const notice = page.getByRole('alert').filter({ hasText: /--alert-rules file.*line \d+.*unique/ });
  await notice.waitFor();
  expect(await page.getByRole('article').count()).toBe(2);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  writeFileSync(alertRules, paymentRules);
  await notice.waitFor({ state: 'detached' });
  await page.close();
});
