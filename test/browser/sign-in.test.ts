/** Tests the web UI of a node started with --oidc, against a real identity provider. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Page } from 'playwright-core';
import { expect, onTestFinished, test } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { encodeSampleExport, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { TestNode } from '../api/test-node.ts';
import { dumpPageState, findAccessibilityViolations, openSiblingTab, TestBrowser } from '../support/browser.ts';
import { IdentityProvider } from '../support/identity-provider.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { writeOidcFiles } from '../support/oidc-files.ts';
import { withoutTimeZone } from './fixtures.ts';

test('signs in, searches, restores the view after the session expires, reports revoked access, and signs out', async () => {
  const port = await allocatePort();
  const url = `http://127.0.0.1:${port}`;
  const provider = await IdentityProvider.start({ redirectUris: [`${url}/sign-in/callback`] });
  const files = writeOidcFiles(url, provider.url);
  const [node, browser] = await Promise.all([
    TestNode.start({ auth: files.auth, oidc: files.oidc, http: { host: '127.0.0.1', port } }),
    TestBrowser.start(),
  ]);
  onTestFinished(async () => {
    await browser.close();
    await node.stop();
    await provider.stop();
    rmSync(files.directory, { recursive: true });
    expect(browser.pageErrors).toEqual([]);
  });
  const shop = createSampleShop(new SeededRandom(9));
  const spans: SampleSpans = new Map();
  shop.encodeTrace(shop.createCheckoutTrace(), Date.now(), spans);
  const headers = { 'content-type': 'application/x-protobuf', authorization: `Bearer ${deriveTestToken('shop')}` };
  expect((await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: encodeSampleExport(spans) })).status).toBe(
    200,
  );

  const page = await browser.open(`${url}/ui/?q=service:frontend`);
  const logIn = async (): Promise<void> => {
    await page.getByRole('link', { name: 'Sign in' }).click();
    // The provider skips its login form if it still has a session.
    const user = page.getByLabel('User');
    await Promise.race([user.waitFor(), page.getByText('ada@example.com').first().waitFor()]);
    if ((await user.count()) === 0) return;
    await user.fill('ada');
    await page.keyboard.press('Enter');
  };
  const traceRow = page.getByRole('listitem').filter({ hasText: 'POST /checkout' }).first();
  await page.getByText('Sign in to view this cluster.').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await saveScreenshots(page, 'sign-in-prompt');
  await logIn();
  await traceRow.waitFor();
  expect(withoutTimeZone(new URL(page.url()).search)).toBe('?q=service:frontend');
  // Scripts on the page cannot read the session cookie.
  const cookie = (await page.context().cookies()).find(({ name }) => name === 'quorate-session');
  expect(cookie).toMatchObject({ httpOnly: true });
  expect(await dumpPageState(page)).not.toContain(cookie?.value);
  await page.getByText('ada@example.com').first().click();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await saveScreenshots(page, 'user-menu');

  // Expire the session while the page is open.
  await page.context().clearCookies({ name: 'quorate-session' });
  await page.getByText('Your session has ended.').waitFor();
  expect(await dumpPageState(page)).not.toContain('checkout');
  await logIn();
  await traceRow.waitFor();
  expect(withoutTimeZone(new URL(page.url()).search)).toBe('?q=service:frontend');

  const grantedAccess = readFileSync(files.auth);
  // Revoke the user's access while the page is open. The page must not report an outage.
  writeAuthFile(files.auth, {
    tokens: [createTokenEntry('shop', ['write'])],
    people: [{ group: 'other', roles: ['read'] }],
  });
  await page.getByRole('link', { name: 'No access' }).waitFor();
  await page.getByText('Ask your administrator for access.').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  expect(await dumpPageState(page)).not.toContain('checkout');
  await saveScreenshots(page, 'revoked');

  // Sign out with data in two tabs, and a recent search.
  writeFileSync(files.auth, grantedAccess);
  await traceRow.waitFor();
  await page.getByRole('combobox').first().fill('service:checkout');
  await page.keyboard.press('Enter');
  await expect
    .poll(() => page.evaluate('JSON.stringify({ ...localStorage })'), { timeout: 30_000 })
    .toContain('service:checkout');
  const otherTab = await openSiblingTab(page, `${url}/ui/`);
  await otherTab.getByText('POST /checkout').first().waitFor();
  await page.getByText('ada@example.com').first().click();
  await page.getByRole('button', { name: 'Sign out' }).click();
  // Log out of the provider too, or it would admit the next user of this browser.
  await page.getByRole('button', { name: 'Log out' }).click();
  await page.getByText('You are logged out').waitFor();
  await page.goto(`${url}/ui/?q=service:frontend`);
  for (const tab of [page, otherTab]) {
    await tab.getByRole('link', { name: 'Sign in', exact: true }).waitFor();
    expect(await dumpPageState(tab)).not.toMatch(/checkout|ada@/);
  }
  await page.getByRole('link', { name: 'Sign in' }).click();
  await page.getByLabel('User').fill('ben');
  await page.keyboard.press('Enter');
  // The other tab follows the cookie.
  for (const tab of [page, otherTab]) await tab.getByText('ben@example.com').first().waitFor();
  expect(page.url()).toContain('service:frontend');

  // Another user who signs in after the session has expired does not get its view.
  await page.context().clearCookies();
  await page.getByText('Your session has ended.').waitFor();
  await logIn();
  await traceRow.waitFor();
  expect(withoutTimeZone(new URL(page.url()).search)).toBe('');
});

/** Saves screenshots for manual review if the environment variable `PICTURES` names a directory. */
async function saveScreenshots(page: Page, name: string): Promise<void> {
  const directory = process.env['PICTURES'];
  if (directory === undefined) return;
  mkdirSync(directory, { recursive: true });
  const originalViewport = page.viewportSize() ?? { width: 1_280, height: 800 };
  for (const colorScheme of ['light', 'dark'] as const)
    for (const width of [360, 1_280]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 500 });
      await page.screenshot({ path: `${directory}/${name}-${colorScheme}-${width}.png` });
    }
  await page.setViewportSize(originalViewport);
}
