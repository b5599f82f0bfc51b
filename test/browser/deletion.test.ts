/** Tests deleting a trace from its page. */
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createGap } from '../../src/service/deletion/gaps.ts';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { tearDown } from './fixtures.ts';

const directory = createTestDirectory('delete-button', afterAll);
const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
let node: TestNode;
let browser: TestBrowser;

const fetchAsAdmin = (path: string, body?: object): Promise<Response> =>
  fetch(node.url + path, {
    headers: { authorization: `Bearer ${deriveTestToken('ada')}`, 'content-type': 'application/json' },
    ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
  });

/** Stores a trace of two spans. A test that deletes a trace stores its own. */
async function sendTrace(id: string): Promise<void> {
  const times = { startTimeUnixNano: '1700000000000000000', endTimeUnixNano: '1700000000000000001' };
  const spans = ['1', '2'].map((n) => ({ traceId: id, spanId: n.padStart(16, '0'), name: 'GET /cart', ...times }));
  expect((await fetchAsAdmin('/v1/traces', { resourceSpans: [{ scopeSpans: [{ spans }] }] })).status).toBe(200);
}

beforeAll(async () => {
  const tokens = [createTokenEntry('ada', ['admin', 'read', 'write']), createTokenEntry('bob', ['read'])];
  browser = await TestBrowser.start();
  node = await TestNode.start({ auth: writeAuthFile(join(directory, 'auth.json'), { tokens }) });
  await sendTrace(traceId);
});
afterAll(() => tearDown(browser, node));

interface PageOptions {
  readonly id?: string;
  readonly width?: number;
  /** Runs before the token is entered. */
  readonly prepare?: (page: Page) => Promise<unknown>;
}

/** Opens a trace and its menu. */
async function openAs(client: string, { id = traceId, width = 1_280, prepare }: PageOptions = {}) {
  const page = await browser.open(`${node.url}/ui/trace/${id}`, 'light', { width, height: 740 });
  await prepare?.(page);
  await page.getByLabel('Token').fill(deriveTestToken(client));
  await page.getByRole('button', { name: 'Use token' }).click();
  await page.getByRole('treeitem').first().waitFor();
  await page.getByText('Actions', { exact: true }).click();
  await page.getByRole('button', { name: 'Download as HTML' }).waitFor();
  return page;
}

test('hides the delete button and the Records page from a read-only user', async () => {
  const page = await openAs('bob');
  await page.waitForLoadState('networkidle');
  expect(await page.getByRole('button', { name: 'Delete trace…' }).count()).toBe(0);
  await page.keyboard.press('9');
  await page.getByText('Only administrators can manage records').waitFor();
  expect(await page.getByLabel('Query', { exact: true }).count()).toBe(0);
  await page.close();
});

test('offers deletion although the first permission check fails', async () => {
  const page = await openAs('ada', {
    prepare: (newPage) => newPage.route('**/api/v1/deletions/allowed', (route) => route.abort(), { times: 1 }),
  });
  await page.getByRole('button', { name: 'Delete trace…' }).waitFor();
  await page.close();
});

test('shows the trace ID, and copies it', async () => {
  const page = await openAs('bob', {
    prepare: (newPage) => newPage.context().grantPermissions(['clipboard-read', 'clipboard-write']),
  });
  await page.getByRole('main').getByText(traceId).waitFor();
  await page.getByRole('button', { name: 'Copy trace ID' }).click();
  await expect.poll(() => page.evaluate('navigator.clipboard.readText()')).toBe(traceId);
  await page.close();
});

test('keeps the dialog open and shows the reason when a deletion is incomplete', async () => {
  const page = await openAs('ada');
  const gaps = [createGap('archive-stopped', [], 'The archive was stopped.')];
  await page.route('**/api/v1/deletions', (route) => route.fulfill({ json: { complete: false, gaps } }));
  await page.getByRole('button', { name: 'Delete trace…' }).click();
  const dialog = page.getByRole('dialog', { name: 'Delete trace' });
  await dialog.getByLabel('Type 2 to confirm').fill('2');
  await dialog.getByRole('button', { name: 'Delete' }).click();
  expect(await dialog.getByRole('alert').textContent()).toMatch(/incomplete.*archive was stopped/);
  await page.close();
});

test('deletes a trace with a ticket once the user confirms the span count', async () => {
  const id = 'c'.repeat(32);
  await sendTrace(id);
  const page = await openAs('ada', { id, width: 360 });
  await page.getByRole('button', { name: 'Delete trace…' }).click();
  const dialog = page.getByRole('dialog', { name: 'Delete trace' });
  await dialog.getByText('This deletes all 2 spans of this trace').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  expect(await page.evaluate('document.documentElement.scrollWidth <= innerWidth')).toBe(true);
  const button = dialog.getByRole('button', { name: 'Delete' });
  await dialog.getByLabel('Ticket').fill('DSR-812');
  await dialog.getByLabel('Type 2 to confirm').fill('3');
  expect(await button.isDisabled()).toBe(true);
  await dialog.getByLabel('Type 2 to confirm').fill('2');
  await button.click();
  const deletion = await page.getByRole('button', { name: /^Deletion \d+$/, expanded: true }).textContent();
  await page.getByText('1 trace with 2 spans, deleted by ada').waitFor();
  const response = await fetchAsAdmin(`/api/v1/deletions/${deletion}`);
  expect(await response.json()).toMatchObject({ traces: 1, spans: 2, ticket: 'DSR-812', by: 'ada' });
  await page.close();
});

test('removes a deleted trace from the list that it was opened from', async () => {
  for (const id of ['a', 'b']) await sendTrace(id.repeat(32));
  const page = await browser.open(`${node.url}/ui/`, 'light', { width: 1_280, height: 740 });
  const getRow = (id: string) => page.locator(`.found a[href*="${id.repeat(32)}"]`);
  await page.getByLabel('Token').fill(deriveTestToken('ada'));
  await page.getByRole('button', { name: 'Use token' }).click();
  await getRow('a').click();
  await page.getByText('Actions', { exact: true }).click();
  await page.getByRole('button', { name: 'Delete trace…' }).click();
  const dialog = page.getByRole('dialog', { name: 'Delete trace' });
  await dialog.getByLabel('Type 2 to confirm').fill('2');
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('region', { name: 'Deletions' }).waitFor();
  await page.getByRole('navigation').getByRole('link', { name: 'Traces' }).click();
  await getRow('b').waitFor();
  expect(await getRow('a').count()).toBe(0);
  await page.close();
});
