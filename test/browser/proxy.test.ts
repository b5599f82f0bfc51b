/** Tests the web UI behind a reverse proxy that adds a path prefix unknown to the node. */
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { tearDown, withoutTimeZone } from './fixtures.ts';

let node: TestNode;
let browser: TestBrowser;
beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
afterAll(() => tearDown(browser, node));

interface PrefixProxy {
  readonly path: string;
  readonly url: string;
  readonly strayUrls: readonly string[];
  readonly close: () => void;
}

/** Forwards requests under `path` with the prefix stripped. Records all other requests in `strayUrls`. */
async function startProxy(path: string): Promise<PrefixProxy> {
  const strayUrls: string[] = [];
  const proxy = createServer((incoming, response) => {
    const { url = '', method = '', headers } = incoming;
    if (!url.startsWith(`${path}/`)) {
      strayUrls.push(url);
      response.writeHead(404).end();
      return;
    }
    const upstream = request(node.url + url.slice(path.length), { method, headers }, (upstreamResponse) => {
      response.writeHead(upstreamResponse.statusCode ?? 0, upstreamResponse.headers);
      upstreamResponse.pipe(response);
    });
    upstream.on('error', () => response.destroy());
    response.on('close', () => upstream.destroy());
    incoming.pipe(upstream);
  });
  await new Promise<void>((done) => proxy.listen(0, '127.0.0.1', done));
  const close = (): void => {
    proxy.close();
    proxy.closeAllConnections();
  };
  return { path, url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}${path}`, strayUrls, close };
}

test('serves every view through `kubectl proxy`', async () => {
  const proxy = await startProxy('/api/v1/namespaces/ui/services/http:quorate:4318/proxy');
  onTestFinished(proxy.close);
  const page = await browser.open(`${proxy.url}/`);
  await page.getByText(`${proxy.url}/v1/traces`).first().waitFor();
  expect(withoutTimeZone(page.url())).toBe(`${proxy.url}/ui/`);
  await page.getByRole('button', { name: 'Send a test trace' }).click();
  await page.getByRole('heading', { name: 'page load' }).waitFor();
  expect(page.url()).toContain(`${proxy.url}/ui/trace/`);
  const traceId = new URL(page.url()).pathname.replace(/.*\//, '');

  for (const view of ['Services', 'Map', 'Tail', 'Records', 'Cluster', 'Traces']) {
    await page.getByRole('link', { name: view, exact: true }).click();
    await page.locator('h1').first().waitFor();
    const links = await page.evaluate<string[]>(
      `[...document.querySelectorAll('a[href^="/"]')].map((link) => link.getAttribute('href'))`,
    );
    expect(links.filter((link) => !link.startsWith(`${proxy.path}/ui/`))).toEqual([]);
  }
  // URLs that users open directly or reload.
  for (const route of [
    `/trace/${traceId}`,
    `/ui/compare/${traceId}/${traceId}`,
    '/ui/services/browser',
    '/ui',
    '/ui/map/',
    '/ui/docs',
    '/ui/docs/holds',
    '/ui/docs/search-results.html?q=hold',
  ]) {
    await page.goto(proxy.url + route);
    await page.getByRole('heading', { level: 1 }).first().waitFor();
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
  expect(proxy.strayUrls.filter((url) => url !== '/favicon.ico')).toEqual([]);
});
