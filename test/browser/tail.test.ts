/** Tests the live tail against a real cluster. */
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, tearDown } from './fixtures.ts';

const shop = createSampleShop(new SeededRandom(7));

async function exportTrace(url: string, name: string): Promise<void> {
  const spans: SampleSpans = new Map();
  shop.encodeTrace({ service: 'till', name, kind: 2, selfMs: 20 }, Date.now(), spans);
  await exportSpans(url, spans);
}

test('streams new traces, buffers them while paused, and resumes on another node after a failure', async () => {
  const [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await cluster.stop();
  });
  const [{ id, url } = { id: '', url: '' }, otherNode = { url: '' }] = cluster.clients;
  const page = await browser.open(`${url}/ui/`);
  // `4` opens the live tail, Space pauses it, and `r` resumes it.
  await page.keyboard.press('4');
  await page.getByText('appear here as soon as they are stored').waitFor();
  const rows = page.getByRole('listitem');
  await exportTrace(otherNode.url, 'first');
  await rows.filter({ hasText: 'first' }).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);

  await page.keyboard.press(' ');
  await exportTrace(otherNode.url, 'second');
  await page.getByText('1 new trace').waitFor();
  expect(await rows.count()).toBe(1);
  await page.keyboard.press('r');
  await rows.filter({ hasText: 'second' }).waitFor();

  await cluster.node(id).kill('SIGKILL');
  await page.getByText(`${id} is not responding`).waitFor();
  await exportTrace(otherNode.url, 'third');
  await page.keyboard.press('Enter');
  await rows.filter({ hasText: 'third' }).waitFor();
  expect(new URL(page.url()).port).not.toBe(new URL(url).port);
  expect(browser.pageErrors).toEqual([]);
});

test('pauses when the list is scrolled, and returns to the top on resume', async () => {
  const [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  onTestFinished(() => tearDown(browser, node));
  const page = await browser.open('about:blank', 'dark', { width: 1_280, height: 300 });
  await Promise.all([page.waitForResponse(/\/api\/v1\/tail/), page.goto(`${node.url}/ui/tail`)]);
  // Wait for each trace, because the node samples a burst.
  for (let index = 0; index < 12; index += 1) {
    await exportTrace(node.url, `trace ${index}`);
    await page.getByText(`trace ${index}`).waitFor();
  }
  await page.evaluate("document.querySelector('.page').scrollTop = 60");
  await page.getByText('Paused').waitFor();
  await page.keyboard.press('r');
  await page.getByText('Live', { exact: true }).waitFor();
  expect(await page.evaluate("document.querySelector('.page').scrollTop")).toBe(0);
});
