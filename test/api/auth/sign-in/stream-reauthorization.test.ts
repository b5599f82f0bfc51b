/** An open event stream is closed when its client loses access. */
import { readFileSync, rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { allocatePort } from '../../../../src/cli/dev/local-ports.ts';
import {
  encodeSampleExport,
  type SampleSpans,
  createSampleShop,
} from '../../../../src/cli/dev/sample/sample-traces.ts';
import { IdentityProvider, UserAgent } from '../../../support/identity-provider.ts';
import { eventually } from '../../../support/quorate-client.ts';
import { deriveTestToken, writeAuthFile } from '../../../support/secrets.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { type OidcFiles, writeOidcFiles } from '../../../support/oidc-files.ts';
import { TestNode } from '../../test-node.ts';

let provider: IdentityProvider;
let node: TestNode;
let files: OidcFiles;

beforeAll(async () => {
  const port = await allocatePort();
  const url = `http://127.0.0.1:${port}`;
  provider = await IdentityProvider.start({ redirectUris: [`${url}/sign-in/callback`] });
  files = writeOidcFiles(url, provider.url, { session: '6s' });
  node = await TestNode.start({ auth: files.auth, oidc: files.oidc, http: { host: '127.0.0.1', port } });
});
afterAll(async () => {
  await node.stop();
  await provider.stop();
  rmSync(files.directory, { recursive: true });
});

const shop = createSampleShop(new SeededRandom(3));

/** Stores a trace and returns its ID. */
async function storeTrace(): Promise<string> {
  const spansByService: SampleSpans = new Map();
  const id = shop.encodeTrace(shop.createCheckoutTrace(), Date.now(), spansByService);
  const headers = { 'content-type': 'application/x-protobuf', authorization: `Bearer ${deriveTestToken('shop')}` };
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers,
    body: encodeSampleExport(spansByService),
  });
  expect(response.status).toBe(200);
  return id;
}

/** Opens a stream and checks that it delivers a trace, but none that is stored after `send` starts to return 401. */
async function expectStreamToEnd(
  path: string,
  send: (url: string, init?: RequestInit) => Promise<Response>,
): Promise<void> {
  const response = await send(node.url + path, { headers: { accept: 'text/event-stream' } });
  expect(response.status).toBe(200);
  let received = '';
  const ended = (async () => {
    for await (const chunk of response.body ?? []) received += Buffer.from(chunk as Uint8Array).toString();
  })().catch(() => undefined);
  const before = await storeTrace();
  await eventually('the trace', async () => received.includes(before));
  await eventually('the rejection', async () => (await send(`${node.url}/api/v1/services`)).status === 401);
  const after = await storeTrace();
  await ended;
  expect(received).not.toContain(after);
}

test('closes the tail and event streams when the session expires', async () => {
  const browser = new UserAgent('ada');
  await browser.followRedirects(`${node.url}/sign-in`);
  const send = browser.request.bind(browser);
  await Promise.all([expectStreamToEnd('/api/v1/tail', send), expectStreamToEnd('/api/v1/events', send)]);
});

test('closes a stream when its token is removed from the --auth file', async () => {
  const file = JSON.parse(readFileSync(files.auth, 'utf8')) as {
    readonly tokens: readonly { readonly name: string }[];
  };
  await expectStreamToEnd('/api/v1/events', async (url, { headers } = {}) => {
    // Only the request that opens the stream passes headers. The later ones poll for the rejection.
    const isStreamOpen = headers === undefined;
    if (isStreamOpen) writeAuthFile(files.auth, { ...file, tokens: file.tokens.filter(({ name }) => name !== 'ops') });
    return fetch(url, { headers: { ...(headers as object), authorization: `Bearer ${deriveTestToken('ops')}` } });
  });
});
