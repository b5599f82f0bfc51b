/** A stream of news ends with the rights of its client, also while it is open. */
import { readFileSync, rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { encodeSampleExport, type SampleSpans, createSampleShop } from '../../../../cluster/sample/sample-traces.ts';
import { IdentityProvider, Visitor } from '../../../support/identity-provider.ts';
import { eventually } from '../../../support/quorate-client.ts';
import { testToken, writeAuthFile } from '../../../support/secrets.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { type Files, freePort, writeFiles } from '../../../support/signed-in.ts';
import { OneNode } from '../../one-node.ts';

let provider: IdentityProvider;
let node: OneNode;
let files: Files;

beforeAll(async () => {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  provider = await IdentityProvider.start({ redirectUris: [`${url}/sign-in/callback`] });
  files = writeFiles(url, provider.url, { session: '6s' });
  node = await OneNode.start({ auth: files.auth, oidc: files.oidc, http: { host: '127.0.0.1', port } });
});
afterAll(async () => {
  await node.stop();
  await provider.stop();
  rmSync(files.directory, { recursive: true });
});

const shop = createSampleShop(new SeededRandom(3));

/** Stores a trace, and returns its id. */
async function store(): Promise<string> {
  const spansOf: SampleSpans = new Map();
  const id = shop.encode(shop.checkout(), Date.now(), spansOf);
  const headers = { 'content-type': 'application/x-protobuf', authorization: `Bearer ${testToken('shop')}` };
  const sent = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: encodeSampleExport(spansOf) });
  expect(sent.status).toBe(200);
  return id;
}

/** Follows a stream, hears of a trace, and hears of none after `ask` is refused. */
async function endsWith(path: string, ask: (url: string, init?: RequestInit) => Promise<Response>): Promise<void> {
  const answer = await ask(node.url + path, { headers: { accept: 'text/event-stream' } });
  expect(answer.status).toBe(200);
  let heard = '';
  const ended = (async () => {
    for await (const piece of answer.body ?? []) heard += Buffer.from(piece as Uint8Array).toString();
  })().catch(() => undefined);
  const before = await store();
  await eventually('the trace', async () => heard.includes(before));
  await eventually('the refusal', async () => (await ask(`${node.url}/api/v1/services`)).status === 401);
  const after = await store();
  await ended;
  expect(heard).not.toContain(after);
}

test('the tail and the events end with the session', async () => {
  const visitor = new Visitor('ada');
  await visitor.follow(`${node.url}/sign-in`);
  const ask = visitor.ask.bind(visitor);
  await Promise.all([endsWith('/api/v1/tail', ask), endsWith('/api/v1/events', ask)]);
});

test('they end with a token that the file of --auth no longer has', async () => {
  const file = JSON.parse(readFileSync(files.auth, 'utf8')) as {
    readonly tokens: readonly { readonly name: string }[];
  };
  await endsWith('/api/v1/events', async (url, { headers } = {}) => {
    const isOpen = headers === undefined;
    if (isOpen) writeAuthFile(files.auth, { ...file, tokens: file.tokens.filter(({ name }) => name !== 'ops') });
    return fetch(url, { headers: { ...(headers as object), authorization: `Bearer ${testToken('ops')}` } });
  });
});
