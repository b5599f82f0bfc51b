/** Tests the web UI of a node started with --auth, including token rotation while a page is open. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { encodeSampleExport, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { SeededRandom } from '../support/seeded-random.ts';

test('prompts for a token once per tab, sends it in a header, and prompts again when it is revoked', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-ui-'));
  const shopEntry = createTokenEntry('shop', ['write']);
  const team = createTokenEntry('team', ['read'], { services: ['warehouse'] });
  const tokens = [createTokenEntry('old', ['read']), createTokenEntry('new', ['read', 'admin']), shopEntry, team];
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens });
  const [node, browser] = await Promise.all([TestNode.start({ auth }), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await node.stop();
    rmSync(directory, { recursive: true });
    expect(browser.pageErrors).toEqual([]);
  });
  const shop = createSampleShop(new SeededRandom(9));
  const spans: SampleSpans = new Map();
  const traceId = shop.encodeTrace(shop.createCheckoutTrace(), Date.now(), spans);
  const headers = { 'content-type': 'application/x-protobuf', authorization: `Bearer ${deriveTestToken('shop')}` };
  const exported = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: encodeSampleExport(spans) });
  expect(exported.status).toBe(200);

  const page = await browser.open(`${node.url}/ui/trace/${traceId}`);
  const requestedUrls: string[] = [];
  page.on('request', (request) => requestedUrls.push(request.url()));
  const enterToken = async (name: string): Promise<void> => {
    await page.getByLabel('Token').fill(deriveTestToken(name));
    await page.keyboard.press('Enter');
  };
  await page.getByText('This cluster requires a token').waitFor();
  await page.getByLabel('Token').fill(`“${deriveTestToken('old')}”`);
  await page.keyboard.press('Enter');
  await page.getByText('Invalid token').waitFor();
  await enterToken('unknown');
  await page.getByText('Unknown token').waitFor();
  await enterToken('old');
  await page.getByRole('treeitem', { name: /^frontend POST \/checkout/ }).waitFor();
  expect(await page.getByLabel('Token').count()).toBe(0);

  // The tab keeps the token, and also uses it for streamed searches.
  await page.goto(`${node.url}/ui/`);
  await page.getByRole('listitem').filter({ hasText: 'POST /checkout' }).first().waitFor();

  // Revoke the old token while the page is open.
  writeAuthFile(auth, { tokens: tokens.slice(1) });
  await page.getByText('Unknown token').waitFor();
  await enterToken('new');
  await page.getByRole('listitem').filter({ hasText: 'POST /checkout' }).first().waitFor();

  // A new tab starts without a token.
  const otherTab = await browser.open(`${node.url}/ui/`);
  await otherTab.getByText('This cluster requires a token').waitFor();
  expect(await findAccessibilityViolations(otherTab)).toEqual([]);

  // A token without access to the shop reveals nothing about it, and the page does not claim that the store is empty.
  await otherTab.getByLabel('Token').fill(deriveTestToken('team'));
  await otherTab.keyboard.press('Enter');
  await otherTab.getByRole('heading', { name: 'No spans yet that you have access to' }).waitFor();
  expect(await otherTab.getByText(/checkout|frontend/).count()).toBe(0);
  // No URL may contain a token, all of which start with `qrt_`.
  expect(requestedUrls.filter((url) => url.includes('qrt_'))).toEqual([]);
});
