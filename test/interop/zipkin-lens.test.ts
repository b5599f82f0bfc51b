/** Opens each view of Zipkin Lens, Zipkin's own UI, with Quorate as the backend. */
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { extname, join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { computeShiftSeconds, sendRecordedSpans } from '../support/corpus.ts';
import { install } from './install.ts';

const contentTypes: Readonly<Record<string, string>> = {
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.html': 'text/html',
};

let node: TestNode;
let browser: TestBrowser;
beforeAll(async () => {
  node = await TestNode.start();
  // Lens searches the last 15 minutes.
  await sendRecordedSpans(node.url, computeShiftSeconds() + 3_000);
  browser = await TestBrowser.start();
});
afterAll(async () => {
  await browser.close();
  await node.stop();
});

/** Serves the Lens files under /zipkin/, and forwards API requests to the node, like a reverse proxy. */
function serveLens(files: string): Server {
  return createServer((request, response) => {
    const path = request.url ?? '';
    const isApiRequest = path.startsWith('/zipkin/api/') || path === '/zipkin/config.json';
    const respond = async (): Promise<void> => {
      if (isApiRequest) {
        const upstream = await fetch(node.url + path);
        response.writeHead(upstream.status, { 'content-type': upstream.headers.get('content-type') ?? '' });
        response.end(Buffer.from(await upstream.arrayBuffer()));
        return;
      }
      const name = extname(path) === '' ? 'index.html' : path.replace('/zipkin/', '');
      response.writeHead(200, { 'content-type': contentTypes[extname(name)] ?? 'application/octet-stream' });
      response.end(readFileSync(join(files, name)));
    };
    respond().catch((error: unknown) => response.writeHead(500).end(String(error)));
  }).listen(0, '127.0.0.1');
}

test('Lens shows services, a search, a trace and the dependencies', async ({ skip }) => {
  const lens = await install(
    {
      name: 'zipkin-lens-3.6.1',
      command: 'mvn',
      args: ['-q', 'dependency:unpack', '-Dartifact=io.zipkin:zipkin-lens:3.6.1', '-DoutputDirectory=.'],
    },
    skip,
  );
  const server = serveLens(join(lens, 'zipkin-lens'));
  await new Promise((resolve) => server.once('listening', resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/zipkin`;
  const expectView = async (
    path: string,
    texts: readonly string[],
    act?: (page: Page) => Promise<void>,
  ): Promise<void> => {
    const page = await browser.open(url + path, 'light');
    await act?.(page);
    for (const text of texts) await page.getByText(text).first().waitFor();
    await page.close();
  };
  const runQuery = (page: Page): Promise<void> => page.getByRole('button', { name: 'Run Query' }).click();
  await expectView('/?serviceName=frontend', ['frontend: get /checkout'], runQuery);
  await expectView('/traces/02a0000000000000000000000000002a', ['frontend: get /checkout', 'payment: charge']);
  // The graph contains no searchable text, so check the service list next to it.
  await expectView('/dependency', ['payment'], async (page) => {
    await runQuery(page);
    await page.getByRole('combobox').click();
  });
  expect(browser.pageErrors).toEqual([]);
  server.close();
});
