/** Tests saving a trace as a self-contained HTML file. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-saved-'));
const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
const xssPayload = '</script><img src=x onerror="document.title=1"><script>document.title=1</script><!--';
let node: TestNode;
let browser: TestBrowser;

/** Exports two spans that contain `text` in every string field. */
async function exportSpansWithText(text: string): Promise<void> {
  const attributes = [{ key: text, value: { stringValue: text } }];
  const toUnixNano = (ms: number): string => `${Date.now() - 1_000 + ms}000000`;
  const createSpan = (spanId: string, parentSpanId: string, from: number, to: number) => ({
    traceId,
    spanId,
    parentSpanId,
    traceState: text,
    name: text,
    kind: 2,
    startTimeUnixNano: toUnixNano(from),
    endTimeUnixNano: toUnixNano(to),
    attributes,
    events: [{ timeUnixNano: toUnixNano(from), name: text, attributes }],
    links: [{ traceId, spanId, traceState: text, attributes }],
    status: { code: 2, message: text },
  });
  const spans = [createSpan('00f067aa0ba902b7', '', 0, 90), createSpan('00f067aa0ba902b8', '00f067aa0ba902b7', 20, 70)];
  const resource = { attributes: [...attributes, { key: 'service.name', value: { stringValue: text } }] };
  const scopeSpans = [{ scope: { name: text, version: text, attributes }, spans }];
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ resource, scopeSpans }] }),
  });
  expect(response.status).toBe(200);
}

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
afterAll(async () => {
  await browser.close();
  await node.stop();
  rmSync(directory, { recursive: true });
  expect(browser.pageErrors).toEqual([]);
});

test('opens a saved trace offline, and does not execute markup from its spans', async () => {
  await exportSpansWithText(xssPayload);
  const page = await browser.open(`${node.url}/ui/trace/${traceId}?find=${encodeURIComponent(xssPayload)}`);
  await page.getByRole('treeitem').nth(1).waitFor();
  await page.getByText('Actions', { exact: true }).click();
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'Download as HTML' }).click(),
  ]);
  const file = join(directory, download.suggestedFilename());
  await download.saveAs(file);
  const html = readFileSync(file, 'utf8');
  // Compare booleans, so that a failure does not print the whole file.
  expect(html.includes(`content="default-src 'none'; script-src 'sha256-`)).toBe(true);
  expect(html.includes('<img')).toBe(false);

  const saved = await browser.open(pathToFileURL(file).href);
  const requests: string[] = [];
  saved.on('request', (request) => requests.push(request.url()));
  await saved.context().setOffline(true);
  await saved.reload();
  await saved.getByRole('treeitem').nth(1).waitFor();
  await saved.getByText('Complete as of').waitFor();
  await saved.getByText(traceId).waitFor();
  for (const key of ['e', 'e']) await saved.keyboard.press(key);
  const details = saved.getByRole('complementary', { name: 'Span details' });
  // The payload appears as text at least nine times: in the status message, the name, the attributes, and so on.
  await details.getByText(xssPayload).nth(8).waitFor();
  expect(await saved.locator('img').count()).toBe(0);
  expect(await saved.title()).toBe(`${xssPayload} · Quorate`);
  expect(await findAccessibilityViolations(saved)).toEqual([]);
  expect(requests.filter((url) => !url.startsWith('file:'))).toEqual([]);

  await saved.getByRole('button', { name: 'Events (2)' }).click();
  await expect.poll(() => saved.getByRole('region', { name: 'Events' }).getByRole('listitem').count()).toBe(2);
  await saved.getByRole('button', { name: 'Flame graph' }).click();
  await saved.getByRole('tree', { name: 'Flame graph' }).waitFor();
  await saved.getByRole('button', { name: 'Waterfall' }).click();

  // Printing includes all rows, not only the visible ones.
  await saved.evaluate(
    `addEventListener('beforeprint', () => void (document.title = document.querySelector('.printed').textContent))`,
  );
  await saved.pdf();
  expect((await saved.title()).split(xssPayload)).toHaveLength(5);
  await saved.locator('.printed').waitFor({ state: 'detached' });

  // The selection is stored in the file's URL, too.
  await saved.reload();
  await details.waitFor();
  await saved.keyboard.press('/');
  await saved.keyboard.type('no such text');
  await saved.keyboard.press('Enter');
  await saved.getByText('There is no match in this trace.').waitFor();
});
