/**
 * A client that is restricted to one service gets the same responses as from a node that has no other spans. The test
 * compares two nodes: one with the spans of two services, and one that received only those of the first.
 */
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestNode } from '../test-node.ts';
import {
  type TextResponse,
  fetchText,
  callTool,
  returnsEmptyTraceIfUnknown,
  toHexTraceId,
  hiddenService,
  encodeHiddenSpans,
  hiddenTraces,
  longServiceNameSpans,
  multiPageTraceNumber,
  encodeVisibleSpans,
  visibleTraces,
  buildPath,
  requestsByRoute,
  sendExport,
  mixedTraces,
  encodeSpans,
  readFirstTailEvent,
  timeRangeParams,
  concatTraces,
  argumentsByTool,
  tracesPerGroup,
  normalizeResponse,
  leakMarker,
  recordReadRoutes,
} from './read-route-fixtures.ts';
import { runJoinSteps } from './join-steps.ts';

const restrictedToken = 'token-of-limited';
const unrestrictedToken = 'token-of-all';
const createTokenEntry = (token: string): object => ({
  name: token,
  sha256: createHash('sha256').update(token).digest('hex'),
  roles: ['read'],
});
const authFile = {
  tokens: [
    { ...createTokenEntry(restrictedToken), services: ['shop', 'unknown'] },
    createTokenEntry(unrestrictedToken),
  ],
  anonymous: ['write'],
};

let readRoutes: readonly string[];
let directory: string;
/** Has the spans of both services. */
let fullNode: TestNode;
/** Has only the spans of the shop. */
let referenceNode: TestNode;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-auth-'));
  const auth = join(directory, 'auth.json');
  writeFileSync(auth, JSON.stringify(authFile));
  // A page of a lookup covers two blocks, so that a small trace can need several pages.
  [fullNode, readRoutes] = await recordReadRoutes(() => TestNode.start({ auth, lookupBlocksMax: 2 }));
  referenceNode = await TestNode.start({ auth, lookupBlocksMax: 2 });
  // Use few blocks, so that sampling never skips one.
  for (const node of [fullNode, referenceNode]) await sendExport(node, concatTraces(visibleTraces, encodeVisibleSpans));
  await sendExport(
    fullNode,
    concatTraces(mixedTraces, (trace) => Buffer.concat([encodeHiddenSpans(trace), encodeVisibleSpans(trace)])),
  );
  await sendExport(referenceNode, concatTraces(mixedTraces, encodeVisibleSpans));
  await sendExport(fullNode, encodeHiddenSpans(multiPageTraceNumber));
  // With its earlier visible block, this trace then fills exactly two pages. Later hidden spans must not add a third.
  for (let n = 0; n < 3; n += 1)
    for (const node of [fullNode, referenceNode]) await sendExport(node, encodeVisibleSpans(multiPageTraceNumber));
  await sendExport(fullNode, concatTraces([...mixedTraces, ...hiddenTraces], encodeHiddenSpans));
  // Rollups do not record a service name that is this long.
  await sendExport(fullNode, encodeSpans(`${hiddenService}-${'x'.repeat(130)}`, longServiceNameSpans));
});
afterAll(async () => {
  await Promise.all([fullNode.stop(), referenceNode.stop()]);
  rmSync(directory, { recursive: true });
});

/** These responses never end. */
const streamingRoutes = ['GET /api/v1/tail'];
/** These routes describe the nodes, and return no span data. */
const nodeStatusRoutes = [
  'GET /api/v1/cluster',
  'GET /api/v1/cluster/history',
  'GET /api/v1/cluster/cell-summary',
  'GET /api/v1/openapi.json',
];
/** These routes summarize the spans of all services. */
const allSpansRoutes = ['GET /api/v1/cluster/digest'];
/** Lists archive files, which contain the spans of all services. */
const archiveVerificationRoute = 'GET /api/v1/cluster/archive/verification';

/** The test data contains no changes to detect. See test/service/changes/change-service.test.ts. */
const changeRoutes = ['GET /api/v1/changes'];

/** Restricted clients are rejected. See test/api/alerts/alerting.test.ts. */
const alertRoutes = ['GET /api/v1/alerts', 'POST /api/v1/alerts/test'];

/** Restricted clients are rejected, or get no count. See test/api/alerts/alert-history.test.ts. */
const alertHistoryRoutes = ['GET /api/v1/alerts/history', 'GET /api/v1/alerts/summary'];

/** The test data contains no log records. See log-record-restrictions.test.ts. */
const logRoutes = ['GET /api/v1/traces/:traceId/logs'];

/** Served from configuration files. */
const fileRoutes = ['GET /api/v1/prices', 'GET /api/v1/team-settings'];

/** Reports the size of the archive files, and no span data. */
const archiveSizeRoutes = ['GET /api/v1/traces/archived'];

/** These routes report the client's permissions. */
const permissionRoutes = ['GET /api/v1/deletions/allowed', 'GET /api/v1/tenants'];

/** MCP clients use POST. The last test covers these routes. */
const mcpRoutes = ['GET,POST,DELETE /mcp', 'GET,POST,DELETE /tempo/api/mcp'];

/** Variants of the `:tag` routes, for tag names that contain slashes. */
const wildcardTagRoutes = ['GET /tempo/api/search/tag/*', 'GET /tempo/api/v2/search/tag/*'];

test('this file covers every route that requires the read role', () => {
  const covered = [
    ...Object.keys(requestsByRoute),
    ...streamingRoutes,
    ...nodeStatusRoutes,
    ...allSpansRoutes,
    archiveVerificationRoute,
    ...changeRoutes,
    ...alertRoutes,
    ...alertHistoryRoutes,
    'POST /api/v1/traces/join',
    ...logRoutes,
    ...fileRoutes,
    ...archiveSizeRoutes,
    ...permissionRoutes,
    ...mcpRoutes,
    ...wildcardTagRoutes,
  ];
  expect(readRoutes.toSorted()).toEqual(covered.toSorted());
});

describe.each(Object.entries(requestsByRoute))('%s', (route, requests) => {
  test('responds as if the hidden spans did not exist', async () => {
    for (const request of requests) {
      const path = buildPath(route, request);
      const response = await fetchText(fullNode, path, restrictedToken);
      const isHidden = hiddenTraces.some((trace) => path.includes(`/${toHexTraceId(trace)}`));
      expect(response.status, path).toBe(isHidden && !returnsEmptyTraceIfUnknown(route) ? 404 : 200);
      expect(response.headers['cache-control'], path).toBe('no-store');
      expect(normalizeResponse(response), path).toEqual(
        normalizeResponse(await fetchText(referenceNode, path, restrictedToken)),
      );
      if (!path.includes(leakMarker)) expect(JSON.stringify(response), path).not.toContain(leakMarker);
    }
  });

  test('responds differently to an unrestricted client', async () => {
    const fetchAll = async (token: string): Promise<object[]> =>
      Promise.all(
        requests.map(async (request) => normalizeResponse(await fetchText(fullNode, buildPath(route, request), token))),
      );
    expect(await fetchAll(unrestrictedToken)).not.toEqual(await fetchAll(restrictedToken));
  });
});

test('the steps of a join find nothing of the hidden spans', async () => {
  const results = await runJoinSteps(fullNode, { authorization: `Bearer ${restrictedToken}` });
  expect(results).toEqual(await runJoinSteps(referenceNode, { authorization: `Bearer ${restrictedToken}` }));
  expect(results).not.toEqual(await runJoinSteps(fullNode, { authorization: `Bearer ${unrestrictedToken}` }));
});

test('a live tail shows traces as if the hidden spans did not exist', async () => {
  for (const text of ['', 'error', 'service:shop', 'trace>1ms', `!{service:${hiddenService}}`]) {
    const query = `q=${encodeURIComponent(text)}`;
    const event = await readFirstTailEvent(fullNode, query, restrictedToken);
    expect(event, query).toBe(await readFirstTailEvent(referenceNode, query, restrictedToken));
    expect(event, query).not.toContain(leakMarker);
    expect(event, query).not.toBe(await readFirstTailEvent(fullNode, query, unrestrictedToken));
  }
});

test.each(nodeStatusRoutes)('%s returns no span data', async (route) => {
  const { status, body } = await fetchText(fullNode, buildPath(route, ''), restrictedToken);
  expect(status).toBe(200);
  expect(body).not.toContain(leakMarker);
});

test.each(allSpansRoutes)('%s requires access to all services', async (route) => {
  const path = buildPath(route, 'index=3');
  expect((await fetchText(fullNode, path, unrestrictedToken)).status).toBe(200);
  expect((await fetchText(fullNode, path, restrictedToken)).status).toBe(403);
});

test('verifying the archive requires access to all services', async () => {
  const path = buildPath(archiveVerificationRoute, '');
  // The request is authorized, and then fails because this node has no archive.
  expect((await fetchText(fullNode, path, unrestrictedToken)).status).toBe(409);
  expect((await fetchText(fullNode, path, restrictedToken)).status).toBe(403);
});

test('protobuf and NDJSON responses omit the hidden spans', async () => {
  const path = `/api/v1/traces/${toHexTraceId(mixedTraces[0] ?? 0)}`;
  const protobuf = 'application/x-protobuf';
  const response = await fetchText(fullNode, path, restrictedToken, protobuf);
  expect(response).toMatchObject({ status: 200, headers: { 'content-type': protobuf } });
  expect(response.body).toContain('GET /cart');
  expect(response.body).not.toContain(leakMarker);
  const lines = await fetchText(fullNode, `/api/v1/traces?${timeRangeParams}`, restrictedToken, 'application/x-ndjson');
  expect(lines.body.trim().split('\n')).toHaveLength(2 * tracesPerGroup + 1);
  expect(lines.body).not.toContain(leakMarker);
});

test('paginates a trace by its visible spans only', async () => {
  const fetchPages = async (node: TestNode): Promise<object[]> => {
    const pages: object[] = [];
    let path: string | undefined = `/api/v1/traces/${toHexTraceId(multiPageTraceNumber)}`;
    while (path !== undefined && pages.length < 9) {
      const page: TextResponse = await fetchText(node, path, restrictedToken);
      pages.push(normalizeResponse(page));
      path = /<(.*)>/.exec(page.headers['link'] ?? '')?.[1];
    }
    return pages;
  };
  const pages = await fetchPages(fullNode);
  expect(pages).toEqual(await fetchPages(referenceNode));
  expect(pages).toMatchObject([{ partial: 'more-pages' }, { partial: undefined }]);
});

test('a trace without visible spans is indistinguishable from one that does not exist', async () => {
  const [hiddenId, unknownId] = [toHexTraceId(hiddenTraces[0] ?? 0), toHexTraceId(99)];
  for (const query of ['', '?after=1', '?consistency=stale']) {
    const response = await fetchText(fullNode, `/api/v1/traces/${hiddenId}${query}`, restrictedToken);
    const unknownResponse = await fetchText(fullNode, `/api/v1/traces/${unknownId}${query}`, restrictedToken);
    expect({ ...response, body: response.body.replaceAll(hiddenId, unknownId) }).toEqual(unknownResponse);
  }
  expect((await fetchText(fullNode, `/api/v1/traces/${hiddenId}`, restrictedToken)).status).toBe(404);
});

test('every MCP tool responds as if the hidden spans did not exist', async () => {
  for (const [name, requests] of Object.entries(argumentsByTool)) {
    for (const request of requests) {
      const response = await callTool(fullNode, restrictedToken, name, request);
      expect(response, name).toBe(await callTool(referenceNode, restrictedToken, name, request));
      if (!JSON.stringify(request).includes(leakMarker)) expect(response, name).not.toContain(leakMarker);
    }
    const unrestricted = await Promise.all(
      requests.map((request) => callTool(fullNode, unrestrictedToken, name, request)),
    );
    const restricted = await Promise.all(requests.map((request) => callTool(fullNode, restrictedToken, name, request)));
    expect(unrestricted, `${name} with an unrestricted token`).not.toEqual(restricted);
  }
});
