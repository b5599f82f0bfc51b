/** Tests the tenant switcher, the end of a tenant's session, and the tenant and writer in the span details. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { tenantHeader } from '../../src/common/tenants.ts';
import { TestNode } from '../api/test-node.ts';
import { dumpPageState, findAccessibilityViolations, openSiblingTab, TestBrowser } from '../support/browser.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';
import { tearDown, withoutTimeZone } from './fixtures.ts';

const directory = createTestDirectory('ui-tenants', afterAll);
const traceId = deriveTraceId('order');
const authPath = join(directory, 'auth.json');
const contractorEntry = createTokenEntry('contractor', ['read'], { tenants: ['staging'] });
const tokens = [
  createTokenEntry('collector', ['write'], { tenants: ['*'] }),
  createTokenEntry('legacy', ['read']),
  createTokenEntry('single', ['read'], { tenants: ['prod'] }),
  contractorEntry,
  createTokenEntry('team', ['read', 'admin'], { tenants: ['prod', 'staging'] }),
  createTokenEntry('ops', ['read'], { tenants: ['*'] }),
];
let node: TestNode;
let browser: TestBrowser;

beforeAll(async () => {
  browser = await TestBrowser.start();
  node = await TestNode.start({ auth: writeAuthFile(authPath, { tokens }) });
  const startNs = toNs(Date.now() - 60_000);
  for (const tenant of ['default', 'prod', 'staging']) {
    const values = { 'quorate.writer': 'forged' };
    const span = { trace: 'order', id: `order in ${tenant}`, service: `${tenant}-shop`, values, startNs };
    await sendSpans(node.url, [{ ...span, endNs: startNs + 5_000_000n }], asClient('collector', tenant));
  }
});
afterAll(() => tearDown(browser, node));

async function openAs(client: string, path: string): Promise<Page> {
  const page = await browser.open(node.url + path);
  await enterToken(page, client);
  return page;
}
async function enterToken(page: Page, client: string): Promise<void> {
  await page.getByLabel('Token').fill(deriveTestToken(client));
  await page.keyboard.press('Enter');
  await getAccount(page).locator('summary', { hasText: client }).waitFor();
}
const getAccount = (page: Page) => page.getByRole('group', { name: 'Account' });
const getSwitcher = (page: Page) => page.getByRole('group', { name: 'Tenant', exact: true });
const getTraceRow = (page: Page, tenant: string) =>
  page.getByRole('listitem').filter({ hasText: `order in ${tenant}` });

test.each([
  ['legacy', 'default'],
  ['single', 'prod'],
])('hides the switcher from the user %s, who has one tenant', async (client, tenant) => {
  const page = await openAs(client, '/ui/');
  await getTraceRow(page, tenant).waitFor();
  expect(await getSwitcher(page).count()).toBe(0);
  await page.close();
});

test('applies the selected tenant to every request and link, and keeps nothing of the previous one', async () => {
  const page = await openAs('team', '/ui/?tenant=staging');
  await getTraceRow(page, 'staging').waitFor();
  const searchBox = page.getByRole('combobox').first();
  await searchBox.fill('service:');
  await page.getByRole('option', { name: /staging-shop/ }).waitFor();
  await searchBox.fill('');
  await getSwitcher(page).getByText('Tenant: staging').click();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await getSwitcher(page).getByRole('button', { name: 'prod' }).click();
  await page.waitForURL((url) => withoutTimeZone(url.href).endsWith('/ui/?tenant=prod'));

  const requests: [path: string, tenant: string | undefined][] = [];
  page.on('request', (request) => requests.push([new URL(request.url()).pathname, request.headers()[tenantHeader]]));
  await getTraceRow(page, 'prod').waitFor();
  await searchBox.fill('service:');
  await page.getByRole('option', { name: /prod-shop/ }).waitFor();
  expect(await page.getByText(/staging-shop|in staging/).count()).toBe(0);
  await searchBox.fill('quorate.tenant:');
  await page.getByRole('option', { name: /quorate.tenant:prod/ }).waitFor();
  await searchBox.fill('');
  expect(await page.locator('a[href^="/ui/"]').count()).toBeGreaterThan(0);
  expect(
    await page.locator('a[href^="/ui/"]:not([href^="/ui/docs/"], [href*="tenant=prod"])').allTextContents(),
  ).toEqual([]);

  const tailRequest = page.waitForRequest('**/api/v1/tail*');
  await page.getByRole('navigation').locator('a[href^="/ui/tail"]').click();
  await tailRequest;
  await page.goBack();
  await getTraceRow(page, 'prod').getByRole('link').first().click();
  await page.getByRole('treeitem', { name: /order in prod/ }).waitFor();
  expect(await page.getByRole('treeitem').count()).toBe(1);
  expect(page.url()).toContain('tenant=prod');

  await page.route('**/api/v1/deletions', (route) => route.abort());
  await page.getByText('Actions', { exact: true }).click();
  await page.getByRole('button', { name: 'Delete trace…' }).click();
  const dialog = page.getByRole('dialog', { name: 'Delete trace' });
  await dialog.getByText('in the tenant prod').waitFor();
  await dialog.locator('input').last().fill('1');
  const deletionRequest = page.waitForRequest('**/api/v1/deletions');
  await dialog.getByRole('button', { name: 'Delete trace' }).click();
  await deletionRequest;

  const apiRequests = requests.filter(([path]) => path.includes('/api/') && path !== '/api/v1/tenants');
  expect(apiRequests.filter(([, tenant]) => tenant !== 'prod')).toEqual([]);
  await page.close();
});

test("shows the spans of all the user's tenants if no tenant is selected", async () => {
  const page = await openAs('team', '/ui/?q=quorate.writer:collector');
  await getSwitcher(page).locator('summary', { hasText: 'All tenants' }).waitFor();
  await page.goto(`${node.url}/ui/trace/${traceId}`);
  for (const tenant of ['prod', 'staging']) await page.getByRole('treeitem', { name: `order in ${tenant}` }).waitFor();
  await page.close();
});

test('asks an administrator of several tenants to choose one before a deletion', async () => {
  const page = await openAs('team', `/ui/trace/${traceId}`);
  await page.getByText('Actions', { exact: true }).click();
  await page.getByRole('button', { name: 'Delete trace…' }).click();
  const dialog = page.getByRole('dialog', { name: 'Choose a tenant' });
  await dialog.getByRole('button', { name: 'Close' }).click();
  await page.getByRole('link', { name: 'Records' }).click();
  await page.getByRole('main').getByRole('button', { name: 'staging' }).click();
  await page.getByLabel('Query', { exact: true }).fill(`trace:${traceId}`);
  await page.keyboard.press('Enter');
  await page.getByText('1 span in 1 trace matches.').waitFor();
  await page.getByText('in the tenant staging').waitFor();
  await page.close();
});

test('lets a user with all tenants type a name', async () => {
  const page = await openAs('ops', '/ui/');
  await getSwitcher(page).locator('summary', { hasText: 'All tenants' }).click();
  await page.getByLabel('Tenant name').fill('not valid');
  await page.getByText('A name must be').waitFor();
  await page.getByLabel('Tenant name').fill('staging');
  await page.keyboard.press('Enter');
  await getTraceRow(page, 'staging').waitFor();
  await page.setViewportSize({ width: 360, height: 740 });
  expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(360);
  await page.close();
});

test.each([
  ['legacy', 'prod', 'default'],
  ['single', 'staging', 'prod'],
  ['ops', '生产', 'default'],
])('explains that %s cannot follow a link to the tenant %s', async (client, tenant, ownTenant) => {
  const page = await openAs(client, `/ui/?tenant=${tenant}`);
  await page.getByText('No access to this tenant').waitFor();
  await page.getByRole('link', { name: '1 of 1 node up' }).waitFor();
  expect(await page.getByText('X-Scope-OrgID').count()).toBe(0);
  await page.getByRole('button', { name: 'Continue without this tenant' }).click();
  await getTraceRow(page, ownTenant).waitFor();
  await page.close();
});

test('shows the tenant and writer apart from attributes, also in a saved trace', async () => {
  const page = await openAs('team', `/ui/trace/${traceId}?tenant=prod`);
  const expectProvenance = async (viewer: Page): Promise<void> => {
    const getValue = (name: string) => viewer.locator(`.details > dl dt:text-is("${name}") + dd bdi`).textContent();
    expect([await getValue('Tenant'), await getValue('Writer')]).toEqual(['prod', 'collector']);
  };
  await page.getByRole('treeitem').first().click();
  await expectProvenance(page);
  expect(await findAccessibilityViolations(page)).toEqual([]);

  await page.getByText('Actions', { exact: true }).click();
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'Download as HTML' }).click(),
  ]);
  const file = join(directory, 'saved.html');
  await download.saveAs(file);
  const saved = await browser.open(pathToFileURL(file).href);
  await expectProvenance(saved);
  await saved.close();

  await page.getByRole('link', { name: 'Search traces of this writer' }).click();
  await getTraceRow(page, 'prod').waitFor();
  expect(Object.fromEntries(new URL(withoutTimeZone(page.url())).searchParams)).toEqual({
    q: 'quorate.writer:collector',
    tenant: 'prod',
  });
  await page.close();
});

/** Leaves data of the tenant in the list, the recent searches and two history entries. */
async function searchAndOpenTrace(page: Page, tenant: string): Promise<void> {
  await page.getByRole('combobox').first().fill(`service:${tenant}-shop`);
  await page.keyboard.press('Enter');
  await expect
    .poll(() => page.evaluate('JSON.stringify({ ...localStorage })'), { timeout: 30_000 })
    .toContain(`${tenant}-shop`);
  await getTraceRow(page, tenant).getByRole('link').first().click();
  await page.getByRole('treeitem', { name: `order in ${tenant}` }).waitFor();
}

test("shows nothing of a revoked token's tenant, neither on Back nor to the next reader", async () => {
  const page = await openAs('contractor', '/ui/');
  await searchAndOpenTrace(page, 'staging');
  writeAuthFile(authPath, { tokens: tokens.filter((entry) => entry !== contractorEntry) });
  await page.getByText('Authentication failed: unknown token').waitFor();
  expect(await dumpPageState(page)).not.toMatch(/staging|qrt_/);
  await page.goBack();
  await page.waitForURL(/staging-shop/);
  await page.getByLabel('Token').waitFor();
  expect(await dumpPageState(page)).not.toContain('staging');

  await enterToken(page, 'single');
  await getTraceRow(page, 'prod').waitFor();
  await page.getByRole('combobox').first().click();
  await page.getByRole('option').first().waitFor();
  expect(page.url() + (await dumpPageState(page))).not.toContain('staging');
  await page.goForward();
  await getTraceRow(page, 'prod').waitFor();
  expect(new URL(page.url()).pathname).toBe('/ui/');
  await page.close();
});

test('signs out of all tabs, including one that shows another page', async () => {
  const page = await openAs('single', '/ui/');
  await searchAndOpenTrace(page, 'prod');
  // The icon's URL must not be relative, because it would lead elsewhere from the next page.
  expect(await page.locator('link[rel="icon"]').getAttribute('href')).toContain(`${node.url}/ui/assets/`);
  const openTab = await openSiblingTab(page, `${node.url}/ui/`);
  await enterToken(openTab, 'single');
  await getTraceRow(openTab, 'prod').waitFor();
  const awayTab = await openSiblingTab(page, `${node.url}/ui/`);
  await enterToken(awayTab, 'single');
  await getTraceRow(awayTab, 'prod').waitFor();
  // Playwright disables the back/forward cache, so the test sends the event that precedes it.
  const enterCache = `dispatchEvent(new PageTransitionEvent('pagehide', { persisted: true })), document.body.innerText`;
  expect(await awayTab.evaluate(enterCache)).toBe('');
  await awayTab.goto(`${node.url}/ui/docs/`);

  await getAccount(page).locator('summary').click();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByLabel('Token').waitFor();
  await awayTab.goBack();
  for (const tab of [page, openTab, awayTab]) {
    await tab.getByText('This cluster requires a token').waitFor();
    expect(await dumpPageState(tab)).not.toMatch(/prod|\bsingle\b|qrt_/);
  }
  await page.close();
});

test.each([
  ['--tenant-header', { trustsTenantHeader: true }, {}],
  ['a token for all tenants', { auth: authPath }, asClient('ops')],
])('separates the readers of an authenticating proxy with %s', async (_, settings, proxyHeaders) => {
  const proxied = await TestNode.start(settings);
  onTestFinished(() => proxied.stop());
  const startNs = toNs(Date.now() - 60_000);
  for (const tenant of ['prod', 'staging']) {
    const span = { trace: 'order', id: `order in ${tenant}`, values: { 'customer.id': `${tenant}-ada` }, startNs };
    await sendSpans(proxied.url, [{ ...span, endNs: startNs + 5_000_000n }], asClient('collector', tenant));
  }
  const page = await browser.open(`${proxied.url}/ui/docs/`);
  const visitAs = async (tenant: string): Promise<void> => {
    await page.route('**/api/**', (route) =>
      route.continue({ headers: { ...route.request().headers(), ...proxyHeaders, [tenantHeader]: tenant } }),
    );
    await page.goto(`${proxied.url}/ui/`);
    await getTraceRow(page, tenant).waitFor();
  };
  const searchBox = page.getByRole('combobox').first();
  await visitAs('prod');
  await searchBox.fill('customer.id=prod-ada');
  await page.keyboard.press('Enter');
  await expect.poll(() => page.evaluate('Object.values(localStorage).join()')).toContain('prod-ada');
  await page.reload();
  await getTraceRow(page, 'prod').waitFor();
  expect(page.url()).toContain('prod-ada');

  await visitAs('staging');
  expect(await dumpPageState(page)).not.toContain('prod-ada');
  await page.goBack();
  await getTraceRow(page, 'staging').waitFor();
  expect(page.url()).not.toContain('prod-ada');
  await page.close();
});
