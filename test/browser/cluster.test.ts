/** Tests what the web UI shows while nodes are down. ui/shortcuts.ts lists the keys that the tests press. */
import { expect, onTestFinished, test } from 'vitest';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { eventually } from '../support/quorate-client.ts';
import { encodeSampleExport, type SampleSpans, createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans, withoutTimeZone } from './fixtures.ts';

test('reports the loss of quorum, and offers a stale read from the local node', async () => {
  const [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await cluster.stop();
  });
  const [{ id: survivorId, url } = { id: '', url: '' }] = cluster.clients;
  const shop = createSampleShop(new SeededRandom(3));
  const spans: SampleSpans = new Map();
  const traceId = shop.encodeTrace(shop.createCheckoutTrace(), Date.now(), spans);
  await exportSpans(url, spans);

  const page = await browser.open(`${url}/ui/`);
  await page.getByText('3 of 3').waitFor();
  await Promise.all(cluster.clientsExcept(survivorId).map(async ({ id }) => cluster.node(id).kill('SIGKILL')));
  await page.getByText(/No leader · 1 of 3 nodes up · writes/i).waitFor();

  await page.goto(`${url}/ui/trace/${traceId}`);
  await page.getByRole('button', { name: 'Show local data' }).click();
  await page.getByRole('treeitem', { name: /^frontend POST \/checkout/ }).waitFor();
  await page.getByText(`Showing local data from ${survivorId}`).waitFor();

  await cluster.startAll();
  await page.getByText('Quorum has been restored').waitFor();
  await page.getByRole('button', { name: 'Use consistent reads' }).click();
  await page.getByText('Complete as of').waitFor();
  expect(browser.pageErrors).toEqual([]);
});

test('keeps the trace list while its node is down, links to other nodes, and recovers automatically', async () => {
  const [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await cluster.stop();
  });
  const [{ id, url } = { id: '', url: '' }, otherNode = { id: '', url: '' }] = cluster.clients;
  const shop = createSampleShop(new SeededRandom(4));
  const spans: SampleSpans = new Map();
  shop.encodeTrace(shop.createCheckoutTrace(), Date.now(), spans);
  const headers = { 'content-type': 'application/x-protobuf' };
  await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: encodeSampleExport(spans) });

  const page = await browser.open(`${url}/ui/`);
  const trace = page.getByRole('list', { name: /^Traces/ }).getByRole('listitem');
  await trace.waitFor();
  await cluster.node(id).kill('SIGKILL');
  await page.keyboard.press('r');
  const alert = page.getByRole('alert').filter({ hasText: 'This node is not responding' });
  await alert.waitFor();
  expect(await trace.count()).toBe(1);
  expect(withoutTimeZone(await alert.getByRole('link', { name: otherNode.id }).getAttribute('href'))).toBe(
    `${otherNode.url}/ui/`,
  );
  // A view whose code has not been loaded yet shows the same alert, and also recovers.
  const servicesPage = await browser.open(`${otherNode.url}/ui/`);
  await servicesPage.getByText('3 nodes').waitFor();
  await cluster.node(otherNode.id).kill('SIGKILL');
  await servicesPage.keyboard.press('2');
  await servicesPage.getByRole('alert').filter({ hasText: 'This node is not responding' }).waitFor();

  await cluster.startAll();
  await alert.waitFor({ state: 'detached' });
  await trace.waitFor();
  await servicesPage.getByRole('heading', { name: 'services', level: 1 }).waitFor();
  expect(browser.pageErrors).toEqual([]);
});

/** Sends traces serially until `stop` is called. `acked` returns the number acknowledged so far. */
function startLoad(url: string): { readonly acked: () => number; readonly stop: () => Promise<void> } {
  const shop = createSampleShop(new SeededRandom(5));
  const headers = { 'content-type': 'application/x-protobuf' };
  let acked = 0;
  let isStopped = false;
  const run = async (): Promise<void> => {
    while (!isStopped) {
      const spans: SampleSpans = new Map();
      shop.encodeTrace(shop.createProductTrace(), Date.now(), spans);
      const response = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: encodeSampleExport(spans) });
      if (response.ok) acked += 1;
    }
  };
  const running = run();
  return {
    acked: () => acked,
    stop: () => {
      isStopped = true;
      return running;
    },
  };
}

test('shows the outage and the new leader after a kill under load, and is operable by keyboard', async () => {
  const [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await cluster.stop();
  });
  const { id: firstLeaderId } = await cluster.leader();
  const [pageNode, otherNode] = cluster.clientsExcept(firstLeaderId);
  if (pageNode === undefined || otherNode === undefined) throw new Error('expected two followers');
  const traffic = startLoad(pageNode.url);
  onTestFinished(traffic.stop);

  const page = await browser.open(`${pageNode.url}/ui/`);
  await page.keyboard.press('5');
  await page.getByRole('heading', { name: `${firstLeaderId} has been leader since` }).waitFor();
  await page.getByText('once 2 of 3 voters have them on disk').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  const getMemberRow = (id: string) =>
    page.getByRole('region', { name: 'Members' }).getByRole('row').filter({ hasText: id });

  await eventually('the first acknowledgement', async () => traffic.acked() > 0);
  await cluster.node(firstLeaderId).kill('SIGKILL');
  await getMemberRow(firstLeaderId).filter({ hasText: 'Unreachable' }).waitFor();
  await page
    .getByText(new RegExp(`^${firstLeaderId} became unreachable, and n. was elected leader. Writes paused for`))
    .waitFor();
  await page.getByText('cannot tolerate another failure').waitFor();
  const header = page.locator('.page-header');
  await header.getByText(`Next step: Restart ${firstLeaderId},`).waitFor();
  const acked = traffic.acked();
  await eventually('acknowledgements to resume', async () => traffic.acked() > acked);

  // Transfer leadership to the other survivor.
  const secondLeader = await cluster.leader([pageNode, otherNode]);
  const transferTargetId = secondLeader.id === pageNode.id ? otherNode.id : pageNode.id;
  await page.keyboard.press('Home');
  for (const _ of cluster.ids.slice(0, cluster.ids.indexOf(transferTargetId))) await page.keyboard.press('j');
  await page.keyboard.press('L');
  await page.keyboard.press('Enter');
  await page.getByText(`${secondLeader.id} transferred leadership to ${transferTargetId} on request`).waitFor();

  // `x` toggles a what-if failure of the selected node.
  await page.keyboard.press('x');
  await page.getByText('Blocked until the quorum is restored').waitFor();
  await page.keyboard.press('x');
  await traffic.stop();

  // Without a quorum, the page shows the node's local state.
  await cluster.node(otherNode.id).kill('SIGKILL');
  await page.getByText(`Stale reads from ${pageNode.id} still work`).waitFor();
  await page.getByText(/stalled for [\d.]+ s/).waitFor();
  await header.getByText(/Next step: Restart n. or n.\./).waitFor();
  // The node explains a missing leader once the election has stalled for some seconds.
  await page.getByText(/stalled for (?:[4-9]|\d\d+)\.\d s/).waitFor();
  const countMentions = async (text: string): Promise<number> =>
    (await page.getByRole('main').innerText()).split(text).length - 1;
  for (const fact of ['Restart ', `cannot reach ${firstLeaderId}`, `cannot reach ${otherNode.id}`])
    await eventually(`one mention of "${fact}"`, async () => (await countMentions(fact)) === 1);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.emulateMedia({ colorScheme: 'light' });
  expect(await findAccessibilityViolations(page)).toEqual([]);

  await cluster.startAll();
  await page.getByText('can tolerate one failure').waitFor();
  // Kill the node that serves the page, too.
  await cluster.node(pageNode.id).kill('SIGKILL');
  await page
    .getByRole('alert')
    .filter({ hasText: `${pageNode.id} is not responding` })
    .waitFor();
  expect(await page.getByRole('heading', { level: 1 }).textContent()).not.toContain('tolerate');
  await page.getByText('Last known state').waitFor();
  for (const text of ['Voters up', 'Make leader']) expect(await countMentions(text)).toBe(0);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'has been leader since' }).waitFor();
  expect(page.url()).not.toContain(pageNode.url);
  expect(browser.pageErrors).toEqual([]);
});
