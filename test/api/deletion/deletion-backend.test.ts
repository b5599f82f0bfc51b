/** Deletion on a real node: it requires an admin, and the audit log never contains the value that was searched for. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { Archive } from '../../../src/archive/archive.ts';
import type { Deletion } from '../../../src/common/api-types.ts';
import { DeletionService } from '../../../src/service/deletion/deletions.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTestToken, createTokenEntry } from '../../support/secrets.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('deleting', afterAll);
const audit = join(directory, 'audit.log');
const userId = 'unicorn-4711';
let node: TestNode;

beforeAll(async () => {
  const auth = join(directory, 'auth.json');
  const tokens = [
    createTokenEntry('ada', ['admin', 'read', 'write']),
    createTokenEntry('bob', ['read']),
    { ...createTokenEntry('eve', ['admin', 'read']), services: ['cart'] },
  ];
  writeFileSync(auth, JSON.stringify({ tokens }));
  node = await TestNode.start({ auth, audit });
});
afterAll(() => node.stop());

async function request(client: string, path: string, body?: unknown) {
  const response = await fetch(node.url + path, {
    headers: { authorization: `Bearer ${deriveTestToken(client)}`, 'content-type': 'application/json' },
    ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
  });
  return { status: response.status, body: (await response.json()) as Record<string, unknown> };
}

/** Stores a span that has `userId` as an attribute. */
async function storeSpan(traceId: string, spanId: string): Promise<void> {
  const attributes = [{ key: 'user.id', value: { stringValue: userId } }];
  const times = { startTimeUnixNano: '1700000000000000000', endTimeUnixNano: '1700000000000000001' };
  const spans = [{ traceId, spanId, name: 'GET /cart', kind: 2, ...times, attributes }];
  expect((await request('ada', '/v1/traces', { resourceSpans: [{ scopeSpans: [{ spans }] }] })).status).toBe(200);
}

test('previews, deletes and lists matching traces', async () => {
  const ids = ['1', '2', '3'].map((id) => id.padStart(32, '0'));
  for (const id of ids) await storeSpan(id, id.slice(16));
  const where = `user.id=${userId}`;
  // `/found` previews a deletion. `uncopied` lists the nodes that have unreplicated spans.
  expect((await request('ada', '/api/v1/deletions/found', { where })).body).toMatchObject({
    ...{ traces: 3, spans: 3, matching: 3, uncopied: [] },
  });
  expect((await request('ada', '/api/v1/deletions', { where, confirm: 2 })).status).toBe(409);
  const { body } = await request('ada', '/api/v1/deletions', { where, confirm: 3, ticket: 'DSR-812' });
  expect(body).toMatchObject({ deletion: 1, traces: 3, spans: 3, ticket: 'DSR-812', by: 'ada' });
  const { deletions } = (await request('ada', '/api/v1/deletions')).body as { deletions: Deletion[] };
  expect(deletions.map(({ deletion, nodes }) => [deletion, nodes.map(({ id }) => id)])).toEqual([[1, ['n1']]]);
  expect((await request('ada', '/api/v1/deletions/1')).body).toMatchObject({ ticket: 'DSR-812' });
  expect((await request('ada', '/api/v1/deletions/2')).status).toBe(404);
});

test('an empty list of IDs is rejected', async () => {
  const headers = { authorization: `Bearer ${deriveTestToken('ada')}`, 'content-type': 'application/octet-stream' };
  const response = await fetch(`${node.url}/api/v1/deletions`, { method: 'POST', headers, body: new Uint8Array(0) });
  expect(response.status).toBe(400);
});

test('only admins of all services may delete', async () => {
  await storeSpan('4'.padStart(32, '0'), '4'.padStart(16, '0'));
  for (const client of ['bob', 'eve']) {
    expect((await request(client, '/api/v1/deletions/found', { where: `user.id=${userId}` })).status).toBe(403);
    expect((await request(client, '/api/v1/deletions', { traceId: '4' })).status).toBe(403);
    expect((await request(client, '/api/v1/deletions/allowed')).body).toEqual({ allowed: false });
  }
  expect((await request('ada', '/api/v1/deletions/allowed')).body).toEqual({ allowed: true });
});

test('the audit log records who deleted how many traces, but not the condition', async () => {
  // The condition must stay out of the log even if it is mistakenly passed as a search parameter.
  for (const path of ['/api/v1/deletions', '/api/v1/deletions/found'])
    expect((await request('ada', `${path}?query=${userId}`, { q: `user.id=${userId}` })).status).toBe(400);
  await node.stopAndKeepData();
  const text = readFileSync(audit, 'utf8');
  expect(text).not.toContain(userId);
  const lines = text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  // `asked` holds the request parameters.
  expect(lines.filter(({ audit: kind, status }) => kind === 'change' && status === 200)).toEqual([
    expect.objectContaining({ client: 'ada', asked: { ticket: 'DSR-812' }, deletion: 1, traces: 3, spans: 3 }),
  ]);
});

test('deleting a trace does not compute the progress of earlier deletions or the archive status', async ({
  onTestFinished,
}) => {
  const otherNode = await TestNode.start();
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await otherNode.stop();
  });
  const deleteTrace = (id: number): Promise<Response> =>
    fetch(`${otherNode.url}/api/v1/deletions`, {
      method: 'POST',
      headers: { 'content-type': 'application/octet-stream' },
      body: new Uint8Array(16).fill(id),
    });
  for (const id of [1, 2]) await deleteTrace(id);
  const getNodeStatuses = vi.spyOn(DeletionService.prototype, 'getNodeStatuses');
  const getPurgeProgress = vi.spyOn(Archive.prototype, 'getPurgeProgress');
  expect(await (await deleteTrace(3)).json()).toMatchObject({ deletion: 3 });
  expect(getNodeStatuses.mock.calls).toEqual([[3]]);

  // The rest of the test is synchronous, so background work cannot trigger the spy.
  const [archive, deletions] = [
    getPurgeProgress.mock.contexts[0] as Archive,
    getNodeStatuses.mock.contexts[0] as DeletionService,
  ];
  const getStatus = vi.spyOn(Archive.prototype, 'status', 'get');
  for (const { index } of deletions.completedDeletions) archive.getPurgeProgress(index);
  expect(getStatus).not.toHaveBeenCalled();
});
