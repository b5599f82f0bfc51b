/** A multi-cell gateway deletes a trace in every cell, because any of them may store its spans. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Deletion } from '../../src/common/api-types.ts';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { TestGateway } from './test-gateway.ts';

const directory = createTestDirectory('federated-deletions', afterAll);
let nodes: readonly TestNode[];
let gateway: TestGateway;

beforeAll(async () => {
  nodes = await Promise.all([TestNode.start(), TestNode.start()]);
  const cells = nodes.map(({ url }, index) => ({ name: 'ab'.charAt(index), state: 'write', urls: [url] }));
  const file = join(directory, 'cells.json');
  writeFileSync(file, JSON.stringify({ cells }));
  gateway = await TestGateway.start({ cells: file });
});
afterAll(async () => {
  await gateway.stop();
  await Promise.all(nodes.map((node) => node.stop()));
});

async function request(url: string, path: string, body?: object) {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(
    url + path,
    body === undefined ? {} : { method: 'POST', headers, body: JSON.stringify(body) },
  );
  return { status: response.status, body: (await response.json()) as Record<string, unknown> };
}

async function send(index: number, traceId: string, user: string): Promise<void> {
  const times = { startTimeUnixNano: '1700000000000000000', endTimeUnixNano: '1700000000000000001' };
  const attributes = [{ key: 'user.id', value: { stringValue: user } }];
  const spans = [{ traceId, spanId: `${index + 1}`.padStart(16, '0'), name: 'GET /cart', ...times, attributes }];
  const { status } = await request(nodes[index]?.url ?? '', '/v1/traces', {
    resourceSpans: [{ scopeSpans: [{ spans }] }],
  });
  expect(status).toBe(200);
}

test('every cell deletes the traces that matched in any cell', async () => {
  const [inBothCells, inSecondCell] = ['1', '2'].map((id) => id.padStart(32, '0')) as [string, string];
  await send(0, inBothCells, 'ada');
  await send(1, inBothCells, 'nobody');
  await send(1, inSecondCell, 'ada');
  const where = 'user.id=ada';
  // `deletions/found` previews a deletion, and `confirm` repeats the number of traces that it reported.
  expect((await request(gateway.url, '/api/v1/deletions/found', { where })).body).toMatchObject({
    traces: 2,
    matching: 2,
  });
  const { status } = await request(gateway.url, '/api/v1/deletions', { where, confirm: 2, ticket: 'DSR-812' });
  expect(status).toBe(200);
  for (const { url } of [gateway, ...nodes])
    for (const id of [inBothCells, inSecondCell]) expect((await request(url, `/api/v1/traces/${id}`)).status).toBe(404);
  const { deletions } = (await request(gateway.url, '/api/v1/deletions')).body as { deletions: Deletion[] };
  expect(deletions.map(({ cell, traces, ticket }) => `${cell}: ${traces} for ${ticket}`).toSorted()).toEqual([
    'a: 2 for DSR-812',
    'b: 2 for DSR-812',
  ]);
});

test('rejects a multi-span condition, because no cell has all spans of a trace', async () => {
  const { status, body } = await request(gateway.url, '/api/v1/deletions/found', { where: '{user.id=ada} {error}' });
  expect([status, body]).toEqual([400, { error: expect.objectContaining({ code: 'bad-request' }) as unknown }]);
});
