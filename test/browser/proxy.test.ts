/** The web UI behind a proxy that serves the node below a path, which the node does not know. */
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { tearDown } from './fixtures.ts';

let node: OneNode;
let browser: TestBrowser;
beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
});
afterAll(() => tearDown(browser, node));

interface Proxy {
  readonly path: string;
  readonly url: string;
  readonly astray: readonly string[];
  readonly close: () => void;
}

/** Passes on what is below `path`, without that path. Everything else is `astray`. */
async function proxyAt(path: string): Promise<Proxy> {
  const astray: string[] = [];
  const proxy = createServer((asked, answer) => {
    const { url = '', method = '', headers } = asked;
    if (!url.startsWith(`${path}/`)) {
      astray.push(url);
      answer.writeHead(404).end();
      return;
    }
    const onward = request(node.url + url.slice(path.length), { method, headers }, (got) => {
      answer.writeHead(got.statusCode ?? 0, got.headers);
      got.pipe(answer);
    });
    onward.on('error', () => answer.destroy());
    answer.on('close', () => onward.destroy());
    asked.pipe(onward);
  });
  await new Promise<void>((done) => proxy.listen(0, '127.0.0.1', done));
  const close = (): void => {
    proxy.close();
    proxy.closeAllConnections();
  };
  return { path, url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}${path}`, astray, close };
}

test('everything works through `kubectl proxy`', async () => {
  const proxy = await proxyAt('/api/v1/namespaces/ui/services/http:quorate:4318/proxy');
  onTestFinished(proxy.close);
  const page = await browser.open(`${proxy.url}/`);
  await page.getByText(`${proxy.url}/v1/traces`).first().waitFor();
  expect(page.url()).toBe(`${proxy.url}/ui/`);
  await page.getByRole('button', { name: 'send a trace from this page' }).click();
  await page.getByRole('heading', { name: 'load the page' }).waitFor();
  expect(page.url()).toContain(`${proxy.url}/ui/trace/`);
  const trace = page.url().replace(/.*\//, '');

  for (const view of ['Services', 'Map', 'Tail', 'Cluster', 'Traces']) {
    await page.getByRole('link', { name: view, exact: true }).click();
    await page.locator('h1').first().waitFor();
    const links = await page.evaluate<string[]>(
      `[...document.querySelectorAll('a[href^="/"]')].map((link) => link.getAttribute('href'))`,
    );
    expect(links.filter((link) => !link.startsWith(`${proxy.path}/ui/`))).toEqual([]);
  }
  // Addresses that people open or reload.
  for (const place of [`/trace/${trace}`, `/ui/compare/${trace}/${trace}`, '/ui/services/browser', '/ui', '/ui/map/']) {
    await page.goto(proxy.url + place);
    await page.locator('h1').first().waitFor();
  }
  await page.goto(`${proxy.url}/ui/tail`);
  await page.getByText('appear here as soon as they are stored').waitFor();
  const span = {
    traceId: 'a'.repeat(32),
    spanId: 'b'.repeat(16),
    name: 'news',
    startTimeUnixNano: `${Date.now()}000000`,
  };
  await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }),
  });
  await page.getByRole('listitem').filter({ hasText: 'news' }).waitFor();
  expect(proxy.astray.filter((url) => url !== '/favicon.ico')).toEqual([]);
});
