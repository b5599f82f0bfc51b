/** Tests the Records page against clusters with an archive and proofs, directly and through a gateway with cells. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { Deletion } from '../../src/common/api-types.ts';
import { TestNode } from '../api/test-node.ts';
import { runCli } from '../cli/run-quorate.ts';
import { TestGateway } from '../gateway/test-gateway.ts';
import { dumpPageState, findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';

const directory = createTestDirectory('records', afterAll);
let browser: TestBrowser;

beforeAll(async () => {
  browser = await TestBrowser.start();
});
afterAll(async () => {
  await browser.close();
  expect(browser.pageErrors).toEqual([]);
});

/** Each test has its own cluster, because the page lists all deletions and holds. `url` is that of the leader. */
async function startCluster(nodes: 1 | 3): Promise<{ readonly cluster: TestCluster; readonly url: string }> {
  const settings = {
    QUORATE_ARCHIVE: mkdtempSync(join(directory, 'archive-')),
    QUORATE_ARCHIVE_EVERY: '1s',
    QUORATE_ARCHIVE_PROOFS: 'true',
  };
  const cluster = await TestCluster.start({ nodes, settings });
  onTestFinished(() => cluster.stop());
  return { cluster, url: cluster.client((await cluster.leader()).id).url };
}

/** Stores traces of two spans, of which one names the user. */
async function sendTraces(url: string, user: string, traces: readonly string[]): Promise<void> {
  const times = { startNs: toNs(Date.now() - 60_000), endNs: toNs(Date.now() - 59_000) };
  const spans = traces.flatMap((trace) => [
    { ...times, trace, id: 'checkout', values: { 'user.id': user } },
    { ...times, trace, id: 'charge', parent: 'checkout' },
  ]);
  await sendSpans(url, spans);
}

async function listStored(url: string, traces: readonly string[]): Promise<string[]> {
  const responses = await Promise.all(traces.map((trace) => fetch(`${url}/api/v1/traces/${deriveTraceId(trace)}`)));
  return traces.filter((_, index) => responses[index]?.ok);
}

async function preview(page: Page, query: string): Promise<void> {
  await page.getByLabel('Query', { exact: true }).fill(query);
  await page.getByRole('button', { name: 'Preview', exact: true }).click();
}

async function confirm(page: Page, count: number, ticket: string): Promise<void> {
  await page.getByLabel(/^Ticket/).fill(ticket);
  await page.getByLabel(`Type ${count} to confirm`).fill(String(count));
  await page.getByRole('button', { name: /^Delete \d+ trace/ }).click();
  await page.getByText('Follow its purge below').waitFor();
}

const getRow = (page: Page, region: string, ticket: string) =>
  page.getByRole('region', { name: region }).getByRole('row').filter({ hasText: ticket });

async function expectUsableOnPhone(page: Page): Promise<void> {
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.setViewportSize({ width: 360, height: 800 });
  const overflows = `[...document.querySelectorAll('html, .page, .card')].some((box) => box.scrollWidth > box.clientWidth)`;
  expect(await page.evaluate(overflows)).toBe(false);
  await page.setViewportSize({ width: 1_280, height: 800 });
}

test('deletes exactly the previewed traces, and reports the purge as pending until a stopped node returns', async () => {
  const { cluster, url } = await startCluster(3);
  const followerId = cluster.clients.find((client) => client.url !== url)?.id ?? '';
  await sendTraces(url, 'ada-4711', ['a1', 'a2', 'a3']);
  await sendTraces(url, 'bob', ['b1']);
  const page = await browser.open(`${url}/ui/`);
  await page.getByRole('combobox', { name: /^Search traces/ }).fill('user.id=ada-4711');
  await page.keyboard.press('Enter');
  await eventually('the recent search', () =>
    page.evaluate<boolean>(`Object.values(localStorage).join().includes('ada-4711')`),
  );
  await page.getByRole('link', { name: 'Records' }).click();
  await page.getByText('No deletions').waitFor();
  const requestUrls: string[] = [];
  page.on('request', (request) => requestUrls.push(request.url()));
  await preview(page, 'user.id=bob');
  await page.getByLabel('Type 1 to confirm').waitFor();
  await page.getByLabel('Query', { exact: true }).fill('user.id=b');
  await page.getByLabel('Type 1 to confirm').waitFor({ state: 'detached' });

  await preview(page, 'user.id=ada-4711');
  await page.getByText('3 spans in 3 traces match. All 6 spans of these traces will be deleted.').waitFor();
  await page.getByLabel('Type 3 to confirm').fill('6');
  expect(await page.getByRole('button', { name: 'Delete 3 traces' }).isDisabled()).toBe(true);
  await expectUsableOnPhone(page);
  await sendTraces(url, 'ada-4711', ['late']);
  await cluster.node(followerId).kill('SIGKILL');
  await confirm(page, 3, 'DSR-1');
  expect(await listStored(url, ['a1', 'a2', 'a3', 'b1', 'late'])).toEqual(['b1', 'late']);

  const row = getRow(page, 'Deletions', 'DSR-1');
  await row.filter({ hasText: new RegExp(`Still on disk: ${followerId}(?:, archive)?$`) }).waitFor();
  expect((await row.getByRole('cell').allInnerTexts()).slice(1, 3)).toEqual(['3', '6']);
  await page.getByText('down: the data is still on disk').waitFor();
  await page.getByRole('heading', { name: '1 deletion not yet purged' }).waitFor();
  await expectUsableOnPhone(page);
  expect([await dumpPageState(page), page.url(), ...requestUrls].join()).not.toContain('ada-4711');

  await cluster.startAll();
  await page.reload();
  await row.getByText('Purged', { exact: true }).waitFor({ timeout: 120_000 });
  const { nodes, archive } = await getJson<Deletion>(`${url}/api/v1/deletions/1`);
  expect(nodes.map(({ state }) => state)).toEqual(['clean', 'clean', 'clean']);
  expect(archive).toMatchObject({ left: 0, sinceMs: expect.any(Number) });
  await page.close();
});

test('places a hold, marks the trace, downloads its proof, deletes around it, and releases it', async () => {
  const { url } = await startCluster(1);
  await sendTraces(url, 'cy', ['held', 'c2']);
  await sendTraces(url, 'di', ['d1']);
  const traceId = deriveTraceId('held');
  const page = await browser.open(`${url}/ui/records`, 'light');
  await page.getByRole('button', { name: 'Place hold…' }).click();
  await page.getByRole('textbox', { name: 'Trace ID' }).fill(traceId.toUpperCase());
  await page.getByLabel(/^Ticket/).fill('case <12> & co');
  await page.getByRole('button', { name: 'Place hold', exact: true }).click();
  const row = getRow(page, 'Legal holds', 'case <12> & co');
  await row.getByRole('link', { name: traceId }).click();

  const marker = page.getByRole('link', { name: 'Legal hold: case <12> & co' });
  await marker.waitFor();
  await eventually('the proof', async () => {
    const { proof, unproven } = await getJson<{ proof: string | null; unproven: number }>(
      `${url}/api/v1/cluster/proofs/${traceId}`,
    );
    return proof !== null && unproven === 0;
  });
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'Download proof' }).click(),
  ]);
  expect(download.suggestedFilename()).toBe(`${traceId}.proof`);
  const checkpointPath = join(directory, 'checkpoint.txt');
  writeFileSync(checkpointPath, (await runCli(['checkpoint', '--url', url])).stdout);
  expect(await runCli(['proof', 'verify', await download.path(), '--checkpoint', checkpointPath])).toMatchObject({
    code: 0,
  });
  await page.getByText('Actions', { exact: true }).click();
  await page.getByRole('button', { name: 'Delete trace…' }).click();
  await page.getByText('cannot be deleted while it is held for case <12> & co').waitFor();
  await page.keyboard.press('Escape');
  await expectUsableOnPhone(page);

  await marker.click();
  await preview(page, 'user.id=cy or user.id=di');
  await page.getByText('1 matching trace is under a legal hold').waitFor();
  expect(await page.getByLabel('to confirm').count()).toBe(0);
  await expectUsableOnPhone(page);
  await page.getByRole('button', { name: 'Exclude held traces' }).click();
  await confirm(page, 2, 'DSR-2');
  expect(await listStored(url, ['held', 'c2', 'd1'])).toEqual(['held']);

  await row.getByRole('button', { name: 'Release…' }).click();
  await page.getByRole('button', { name: 'Release hold' }).click();
  await page.getByText('No legal holds').waitFor();
  expect(await getJson(`${url}/api/v1/cluster/holds`)).toEqual({ holds: [] });
  await page.close();
});

test('deletes in all cells through a gateway, and reports an incomplete deletion and list if a cell is gone', async () => {
  const { url } = await startCluster(1);
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const formerNode = await TestNode.start();
  const goneUrl = formerNode.url;
  await formerNode.stop();
  const cells = [
    { name: 'eu', state: 'write', urls: [url] },
    { name: 'us', state: 'write', urls: [node.url] },
    { name: 'old', state: 'gone', urls: [goneUrl] },
  ];
  writeFileSync(join(directory, 'cells.json'), JSON.stringify({ cells }));
  const gateway = await TestGateway.start({ cells: join(directory, 'cells.json') });
  onTestFinished(() => gateway.stop());
  await sendTraces(url, 'eve', ['e1']);
  await sendTraces(node.url, 'eve', ['e2']);
  const page = await browser.open(`${gateway.url}/ui/records`);
  await preview(page, 'user.id=eve');
  await page.getByText('2 spans in 2 traces match.').waitFor();
  await page.getByText('Incomplete (cell old)').waitFor();
  await confirm(page, 2, 'DSR-3');
  await page.getByText('but is incomplete: matching spans may remain readable').waitFor();
  await page.getByText('The list of deletions is incomplete').waitFor();
  await getRow(page, 'Deletions', 'DSR-3').filter({ hasText: 'Purged in cell us' }).waitFor({ timeout: 120_000 });
  expect(await getRow(page, 'Deletions', 'DSR-3').count()).toBe(2);
  expect(await page.getByText('Purged', { exact: true }).count()).toBe(0);
  expect(await page.getByText('No legal holds').count()).toBe(0);
  await page.close();
});
