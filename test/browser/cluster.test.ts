/** What the web UI shows while nodes of a cluster are gone. */
import { expect, onTestFinished, test } from 'vitest';
import { barriersOn, TestBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { eventually } from '../support/quorate-client.ts';
import { exportOf, type SampleSpans, sampleTraces } from '../../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { exportSpans } from './fixtures.ts';

test('without a majority the page says so, and still shows what its node has', async () => {
  const [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await cluster.stop();
  });
  const [{ id: last, url } = { id: '', url: '' }] = cluster.clients;
  const shop = sampleTraces(new SeededRandom(3));
  const spansOf: SampleSpans = new Map();
  const traceId = shop.encode(shop.checkout(), Date.now(), spansOf);
  await exportSpans(url, spansOf);

  const page = await browser.open(`${url}/ui/`);
  await page.getByText('3 of 3').waitFor();
  await Promise.all(cluster.others(last).map(async ({ id }) => cluster.node(id).kill('SIGKILL')));
  await page.getByText('no leader · 1 of 3 nodes · writes wait').waitFor();

  await page.goto(`${url}/ui/trace/${traceId}`);
  await page.getByRole('button', { name: 'show what this node has' }).click();
  await page.getByRole('treeitem', { name: /^frontend POST \/checkout/ }).waitFor();
  await page.getByText(`You see what ${last} has`).waitFor();

  await cluster.startAll();
  await page.getByText('A majority is there again').waitFor();
  await page.getByRole('button', { name: 'show everything' }).click();
  await page.getByText('Complete: all spans that arrived').waitFor();
  expect(browser.complaints).toEqual([]);
});

test('a list stays while the node of the page is gone, with links to the others, and goes on by itself', async () => {
  const [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await cluster.stop();
  });
  const [{ id, url } = { id: '', url: '' }, other = { id: '', url: '' }] = cluster.clients;
  const shop = sampleTraces(new SeededRandom(4));
  const spansOf: SampleSpans = new Map();
  shop.encode(shop.checkout(), Date.now(), spansOf);
  const headers = { 'content-type': 'application/x-protobuf' };
  await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: exportOf(spansOf) });

  const page = await browser.open(`${url}/ui/`);
  const trace = page.getByRole('list', { name: /^Traces/ }).getByRole('listitem');
  await trace.waitFor();
  await cluster.node(id).kill('SIGKILL');
  await page.keyboard.press('r');
  const alert = page.getByRole('alert').filter({ hasText: 'This node does not answer' });
  await alert.waitFor();
  expect(await trace.count()).toBe(1);
  expect(await alert.getByRole('link', { name: other.id }).getAttribute('href')).toBe(`${other.url}/ui/`);
  // So does a view whose code was never loaded.
  const services = await browser.open(`${other.url}/ui/`);
  await services.getByText('3 nodes').waitFor();
  await cluster.node(other.id).kill('SIGKILL');
  await services.keyboard.press('2');
  await services.getByRole('alert').filter({ hasText: 'This node does not answer' }).waitFor();

  await cluster.startAll();
  await alert.waitFor({ state: 'detached' });
  await trace.waitFor();
  await services.getByRole('heading', { name: 'services' }).waitFor();
  expect(browser.complaints).toEqual([]);
});

/** Sends traces one after the other until `stop` is called. Returns how many were acknowledged so far. */
function load(url: string): { readonly acked: () => number; readonly stop: () => Promise<void> } {
  const shop = sampleTraces(new SeededRandom(5));
  const headers = { 'content-type': 'application/x-protobuf' };
  let acked = 0;
  let isOver = false;
  const run = async (): Promise<void> => {
    while (!isOver) {
      const spansOf: SampleSpans = new Map();
      shop.encode(shop.product(), Date.now(), spansOf);
      const answer = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: exportOf(spansOf) });
      if (answer.ok) acked += 1;
    }
  };
  const running = run();
  return {
    acked: () => acked,
    stop: () => {
      isOver = true;
      return running;
    },
  };
}

test('the leader is killed under load: the page shows the gap and the next leader, and needs no mouse', async () => {
  const [cluster, browser] = await Promise.all([TestCluster.start(), TestBrowser.start()]);
  onTestFinished(async () => {
    await browser.close();
    await cluster.stop();
  });
  const { id: first } = await cluster.leader();
  const [here, other] = cluster.others(first);
  if (here === undefined || other === undefined) throw new Error('there are three nodes');
  const traffic = load(here.url);
  onTestFinished(traffic.stop);

  const page = await browser.open(`${here.url}/ui/`);
  await page.keyboard.press('5');
  await page.getByRole('heading', { name: `${first} leads since` }).waitFor();
  await page.getByText('when 2 of 3 nodes have it on disk').waitFor();
  expect(await barriersOn(page)).toEqual([]);
  const rowOf = (id: string) =>
    page.getByRole('list', { name: 'Members' }).getByRole('listitem').filter({ hasText: id });

  await eventually('the first acknowledgement', async () => traffic.acked() > 0);
  await cluster.node(first).kill('SIGKILL');
  await rowOf(first).filter({ hasText: 'gone' }).waitFor();
  await page.getByText(new RegExp(`^${first} was gone, and n. was elected. .* without an acknowledgement`)).waitFor();
  await page.getByText('No other node may fail').first().waitFor();
  const acked = traffic.acked();
  await eventually('acknowledgements to go on', async () => traffic.acked() > acked);

  // The other one of the two is to lead.
  const second = await cluster.leader([here, other]);
  const next = second.id === here.id ? other.id : here.id;
  await page.keyboard.press('Home');
  for (const _ of cluster.ids.slice(0, cluster.ids.indexOf(next))) await page.keyboard.press('j');
  await page.keyboard.press('L');
  await page.keyboard.press('Enter');
  await page.getByText(`${second.id} handed over to ${next}, as it was asked to`).waitFor();

  await page.keyboard.press('x');
  await page.getByText('They wait for a majority').waitFor();
  await page.keyboard.press('x');
  await traffic.stop();

  // Without a majority the page says what it still knows.
  await cluster.node(other.id).kill('SIGKILL');
  await page.getByText(`Reads show what ${here.id} has`).waitFor();
  await page.getByText(/[\d.]+ s without an acknowledgement/).waitFor();
  expect(await barriersOn(page)).toEqual([]);
  await page.emulateMedia({ colorScheme: 'light' });
  expect(await barriersOn(page)).toEqual([]);

  await cluster.startAll();
  await page.getByText('One more node may fail').waitFor();
  // The node of this page is killed, too.
  await cluster.node(here.id).kill('SIGKILL');
  await page
    .getByRole('alert')
    .filter({ hasText: `${here.id} is gone` })
    .waitFor();
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'leads since' }).waitFor();
  expect(page.url()).not.toContain(here.url);
  expect(browser.complaints).toEqual([]);
});
