/**
 * A client that may read one service gets the answers of a node that has no other spans. Here are two nodes: one with the
 * spans of two services, and one that only got those of the first.
 */
import { createHash } from 'node:crypto';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { FastifyInstance, RouteOptions } from 'fastify';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { OneNode } from '../one-node.ts';
import {
  type Answer,
  ask,
  askTool,
  hasEmptyTraces,
  hexOf,
  hiddenService,
  hiddenSpans,
  hiddenTraces,
  longNamed,
  longTrace,
  ownSpans,
  ownTraces,
  pathOf,
  readable,
  send,
  sharedTraces,
  spansOf,
  tailed,
  time,
  together,
  tools,
  tracesOfEach,
  withoutPlace,
  word,
} from './reading-routes.ts';

/** The tokens of a client that may read some services, and of one that may read all. */
const limited = 'token-of-limited';
const all = 'token-of-all';
const entryOf = (token: string): object => ({
  name: token,
  sha256: createHash('sha256').update(token).digest('hex'),
  roles: ['read'],
});
const authFile = {
  tokens: [{ ...entryOf(limited), services: ['shop', 'unknown'] }, entryOf(all)],
  anonymous: ['write'],
};

const routes: RouteOptions[] = [];
const channel = 'fastify.initialization';
const watchRoutes = (message: unknown): void =>
  void (message as { readonly fastify: FastifyInstance }).fastify.addHook(
    'onRoute',
    (route) => void routes.push(route),
  );

let directory: string;
/** Has the spans of both services. */
let both: OneNode;
/** Has only those of the shop. */
let shop: OneNode;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-auth-'));
  const auth = join(directory, 'auth.json');
  writeFileSync(auth, JSON.stringify(authFile));
  subscribe(channel, watchRoutes);
  // Each trace has more blocks than fit into a page.
  both = await OneNode.start({ auth, lookupBlocksMax: 2 });
  unsubscribe(channel, watchRoutes);
  shop = await OneNode.start({ auth, lookupBlocksMax: 2 });
  // These are few blocks, so that no sample leaves any out.
  for (const node of [both, shop]) await send(node, together(ownTraces, ownSpans));
  await send(
    both,
    together(sharedTraces, (trace) => Buffer.concat([hiddenSpans(trace), ownSpans(trace)])),
  );
  await send(shop, together(sharedTraces, ownSpans));
  await send(both, hiddenSpans(longTrace));
  // With the one before, these fill two pages. Hidden spans follow.
  for (let more = 0; more < 3; more += 1) for (const node of [both, shop]) await send(node, ownSpans(longTrace));
  await send(both, together([...sharedTraces, ...hiddenTraces], hiddenSpans));
  // Rows of the index do not say which service has a name that is so long.
  await send(both, spansOf(`${hiddenService}-${'x'.repeat(130)}`, longNamed));
});
afterAll(async () => {
  await Promise.all([both.stop(), shop.stop()]);
  rmSync(directory, { recursive: true });
});

/** Answers without an end. */
const streams = ['GET /api/v1/tail'];
/** They answer about the nodes, and have nothing from spans. */
const aboutNodes = ['GET /api/v1/cluster', 'GET /api/v1/cluster/history', 'GET /api/v1/openapi.json'];
/** They answer about all spans together. */
const aboutAll = ['GET /api/v1/cluster/digest'];
/** It names archive files, which contain the spans of all services. */
const archiveVerification = 'GET /api/v1/cluster/archive/verification';

/** Nothing has changed here: see test/service/changes/changes.test.ts. */
const aboutChanges = ['GET /api/v1/changes'];

/** It answers from the file of `--prices`. */
const aboutPrices = ['GET /api/v1/prices'];

/** It says how large the files of the archive are, and nothing from spans. */
const aboutArchive = ['GET /api/v1/traces/archived'];

/** It says whether the client may delete traces. */
const aboutRights = ['GET /api/v1/deletions/allowed'];

/** Agents ask with POST: see the last test. */
const forAgents = ['GET,POST,DELETE /mcp', 'GET,POST,DELETE /tempo/api/mcp'];

/** The routes with `:tag`, for names with slashes. */
const withSlashes = ['GET /tempo/api/search/tag/*', 'GET /tempo/api/v2/search/tag/*'];

test('every route that reads is looked at here', () => {
  const found = routes
    .filter(({ method, config }) => method !== 'HEAD' && config?.role === 'read')
    .map(({ method, url }) => `${String(method)} ${url}`);
  const known = [
    ...Object.keys(readable),
    ...streams,
    ...aboutNodes,
    ...aboutAll,
    archiveVerification,
    ...aboutChanges,
    ...aboutPrices,
    ...aboutArchive,
    ...aboutRights,
    ...forAgents,
    ...withSlashes,
  ];
  expect(found.toSorted()).toEqual(known.toSorted());
});

describe.each(Object.entries(readable))('%s', (route, questions) => {
  test('answers as if there were no other spans', async () => {
    for (const question of questions) {
      const path = pathOf(route, question);
      const answer = await ask(both, path, limited);
      const isHidden = hiddenTraces.some((trace) => path.includes(`/${hexOf(trace)}`));
      expect(answer.status, path).toBe(isHidden && !hasEmptyTraces(route) ? 404 : 200);
      expect(answer.headers['cache-control'], path).toBe('no-store');
      expect(withoutPlace(answer), path).toEqual(withoutPlace(await ask(shop, path, limited)));
      if (!path.includes(word)) expect(JSON.stringify(answer), path).not.toContain(word);
    }
  });

  test('would answer others differently', async () => {
    const answersFor = async (token: string): Promise<object[]> =>
      Promise.all(questions.map(async (question) => withoutPlace(await ask(both, pathOf(route, question), token))));
    expect(await answersFor(all)).not.toEqual(await answersFor(limited));
  });
});

test('a live tail shows traces as if there were no other spans', async () => {
  for (const text of ['', 'error', 'service:shop', 'trace>1ms', `!{service:${hiddenService}}`]) {
    const query = `q=${encodeURIComponent(text)}`;
    const shown = await tailed(both, query, limited);
    expect(shown, query).toBe(await tailed(shop, query, limited));
    expect(shown, query).not.toContain(word);
    expect(shown, query).not.toBe(await tailed(both, query, all));
  }
});

test.each(aboutNodes)('%s has nothing from spans', async (route) => {
  const { status, body } = await ask(both, pathOf(route, ''), limited);
  expect(status).toBe(200);
  expect(body).not.toContain(word);
});

test.each(aboutAll)('%s is only for those who may read all', async (route) => {
  const path = pathOf(route, 'index=3');
  expect((await ask(both, path, all)).status).toBe(200);
  expect((await ask(both, path, limited)).status).toBe(403);
});

test('verifying the archive requires access to all services', async () => {
  const path = pathOf(archiveVerification, '');
  // The request is authorized, and then fails because this node has no archive.
  expect((await ask(both, path, all)).status).toBe(409);
  expect((await ask(both, path, limited)).status).toBe(403);
});

test('no form of a trace has other spans', async () => {
  const path = `/api/v1/traces/${hexOf(sharedTraces[0] ?? 0)}`;
  const protobuf = 'application/x-protobuf';
  const answer = await ask(both, path, limited, protobuf);
  expect(answer).toMatchObject({ status: 200, headers: { 'content-type': protobuf } });
  expect(answer.body).toContain('GET /cart');
  expect(answer.body).not.toContain(word);
  const lines = await ask(both, `/api/v1/traces?${time}`, limited, 'application/x-ndjson');
  expect(lines.body.trim().split('\n')).toHaveLength(2 * tracesOfEach + 1);
  expect(lines.body).not.toContain(word);
});

test('the pages of a trace are those of its spans that the client may read', async () => {
  const pagesOf = async (node: OneNode): Promise<object[]> => {
    const pages: object[] = [];
    let path: string | undefined = `/api/v1/traces/${hexOf(longTrace)}`;
    while (path !== undefined && pages.length < 9) {
      const page: Answer = await ask(node, path, limited);
      pages.push(withoutPlace(page));
      path = /<(.*)>/.exec(page.headers['link'] ?? '')?.[1];
    }
    return pages;
  };
  const pages = await pagesOf(both);
  expect(pages).toEqual(await pagesOf(shop));
  expect(pages).toMatchObject([{ partial: 'page' }, { partial: undefined }]);
});

test('a trace without spans that the client may read is not found, like one that does not exist', async () => {
  const [hidden, none] = [hexOf(hiddenTraces[0] ?? 0), hexOf(99)];
  for (const query of ['', '?after=1', '?consistency=stale']) {
    const answer = await ask(both, `/api/v1/traces/${hidden}${query}`, limited);
    const other = await ask(both, `/api/v1/traces/${none}${query}`, limited);
    expect({ ...answer, body: answer.body.replaceAll(hidden, none) }).toEqual(other);
  }
  expect((await ask(both, `/api/v1/traces/${hidden}`, limited)).status).toBe(404);
});

test('every tool of an agent answers as if there were no other spans', async () => {
  for (const [name, questions] of Object.entries(tools)) {
    for (const question of questions) {
      const answer = await askTool(both, limited, name, question);
      expect(answer, name).toBe(await askTool(shop, limited, name, question));
      if (!JSON.stringify(question).includes(word)) expect(answer, name).not.toContain(word);
    }
    const open = await Promise.all(questions.map((question) => askTool(both, all, name, question)));
    const closed = await Promise.all(questions.map((question) => askTool(both, limited, name, question)));
    expect(open, `${name} for somebody who may read all`).not.toEqual(closed);
  }
});
