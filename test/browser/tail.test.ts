/** Tests the live tail against a real cluster. */
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';

let cluster: TestCluster;
let browser: TestBrowser;
beforeAll(async () => {
  [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
});
afterEach(() => browser.closePages());
afterAll(async () => {
  await browser.close();
  await cluster.stop();
  expect(browser.pageErrors).toEqual([]);
});

const createNames = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}-${index}`);

/** Sends one export to n2, which no test stops. It has a span for each trace in `names`. */
async function exportTraces(service: string, names: readonly string[], part: 'root' | 'child' = 'root'): Promise<void> {
  const startNs = toNs(Date.now());
  const spans = names.map((name) => ({
    ...{ trace: name, service, startNs, endNs: startNs + 1_000_000n },
    ...(part === 'root' ? { id: name } : { id: `child of ${name}`, parent: name }),
  }));
  await sendSpans(cluster.client('n2').url, spans);
}

/** Opens the tail of a service on n1, and waits for the stream. */
async function openTail(service: string, height = 800): Promise<Page> {
  const page = await browser.open('about:blank', 'dark', { width: 1_280, height });
  await Promise.all([
    page.waitForResponse(/\/api\/v1\/tail/),
    page.goto(`${cluster.client('n1').url}/ui/tail?q=service:${service}`),
  ]);
  return page;
}

const getRows = (page: Page) => page.getByRole('list', { name: /^Traces/ }).getByRole('link');
const readNames = async (page: Page): Promise<string[]> =>
  (await getRows(page).locator('.what').allInnerTexts()).toSorted();
const waitForCount = (page: Page, count: number): Promise<void> =>
  page.getByRole('heading', { name: new RegExp(`^${count} matching traces? received$`) }).waitFor();
const readScrollTop = (page: Page): Promise<unknown> => page.evaluate("document.querySelector('.page').scrollTop");

test('streams new traces, and buffers them while paused', async () => {
  const page = await browser.open(`${cluster.client('n1').url}/ui/`);
  await page.getByRole('heading', { level: 1 }).waitFor();
  // `4` opens the live tail, Space pauses it, and `r` resumes it.
  await Promise.all([page.waitForResponse(/\/api\/v1\/tail/), page.keyboard.press('4')]);
  await page.getByText('appear here as soon as they are stored').waitFor();
  await exportTraces('till', ['first']);
  await getRows(page).filter({ hasText: 'first' }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);

  await page.keyboard.press(' ');
  await exportTraces('till', ['second']);
  await page.getByText('1 new trace').waitFor();
  expect(await readNames(page)).toEqual(['first']);
  await page.keyboard.press('r');
  await getRows(page).filter({ hasText: 'second' }).waitFor();
});

test('keeps its rows and position after Back, and catches up', async () => {
  const page = await openTail('back', 300);
  const earlier = createNames('earlier', 20);
  await exportTraces('back', earlier);
  await waitForCount(page, 20);
  await page.evaluate("document.querySelector('.page').scrollTop = 200");
  await page.getByText('Paused').waitFor();
  await getRows(page).nth(6).dispatchEvent('click');
  await page.getByRole('treeitem').first().waitFor();
  const meanwhile = createNames('meanwhile', 30);
  await exportTraces('back', meanwhile);
  await page.goBack();
  await page.getByText('Paused · 30 new traces').waitFor();
  expect(await readNames(page)).toEqual(earlier.toSorted());
  expect(await readScrollTop(page)).toBe(200);

  await page.keyboard.press('r');
  await waitForCount(page, 50);
  expect(await readNames(page)).toEqual([...earlier, ...meanwhile].toSorted());
  expect(await readScrollTop(page)).toBe(0);
});

test('the rows and the missed count add up to the traces sent, across a restart', async () => {
  const page = await openTail('restart');
  await exportTraces('restart', createNames('before', 5));
  await waitForCount(page, 5);
  await cluster.node('n1').stop();
  await cluster.leader(cluster.clientsExcept('n1'));
  await page.getByText('Disconnected').waitFor();
  // More than the node lists at once.
  const burst = createNames('burst', 250);
  await exportTraces('restart', burst);
  await cluster.node('n1').start();
  await waitForCount(page, 255);
  // The node reports these traces again, and lists other ones this time.
  await exportTraces('restart', burst.slice(1), 'child');
  for (const [index, name] of createNames('after', 3).entries()) {
    await exportTraces('restart', [name]);
    await waitForCount(page, 256 + index);
  }
  const note = await page.getByText(/^\d+ traces are not shown/).innerText();
  expect((await getRows(page).count()) + Number.parseInt(note, 10)).toBe(258);
  await page.getByText('The stream resumed where it stopped.').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
});

test('fails over to another node without losing or repeating a trace', async () => {
  const page = await openTail('failover');
  await exportTraces('failover', createNames('seen', 3));
  await waitForCount(page, 3);
  await cluster.node('n1').kill('SIGKILL');
  onTestFinished(() => cluster.node('n1').start());
  await cluster.leader(cluster.clientsExcept('n1'));
  await page.getByText('n1 is not responding').waitFor();
  const missed = createNames('missed', 25);
  await exportTraces('failover', missed);
  await page.keyboard.press('Enter');
  await waitForCount(page, 25);
  expect(new URL(page.url()).origin).not.toBe(cluster.client('n1').url);
  await page.getByText('Continued from another node').waitFor();
  await exportTraces('failover', ['live']);
  await waitForCount(page, 26);
  expect(await readNames(page)).toEqual([...missed, 'live'].toSorted());
});
