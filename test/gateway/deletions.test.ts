/** A gateway with several clusters deletes traces in all of them: their spans can lie in any. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Deletion } from '../../src/common/api-types.ts';
import { OneNode } from '../api/one-node.ts';
import { directoryForTest } from '../support/for-test.ts';
import { OneGateway } from './one-gateway.ts';

const directory = directoryForTest('joined-deletions', afterAll);
let nodes: readonly OneNode[];
let gateway: OneGateway;

beforeAll(async () => {
  nodes = await Promise.all([OneNode.start(), OneNode.start()]);
  const cells = nodes.map(({ url }, at) => ({ name: 'ab'.charAt(at), state: 'write', urls: [url] }));
  const file = join(directory, 'cells.json');
  writeFileSync(file, JSON.stringify({ cells }));
  gateway = await OneGateway.start({ cells: file });
});
afterAll(async () => {
  await gateway.stop();
  await Promise.all(nodes.map((node) => node.stop()));
});

async function ask(url: string, path: string, body?: object) {
  const headers = { 'content-type': 'application/json' };
  const answer = await fetch(
    url + path,
    body === undefined ? {} : { method: 'POST', headers, body: JSON.stringify(body) },
  );
  return { status: answer.status, body: (await answer.json()) as Record<string, unknown> };
}

async function send(at: number, traceId: string, user: string): Promise<void> {
  const times = { startTimeUnixNano: '1700000000000000000', endTimeUnixNano: '1700000000000000001' };
  const attributes = [{ key: 'user.id', value: { stringValue: user } }];
  const spans = [{ traceId, spanId: `${at + 1}`.padStart(16, '0'), name: 'GET /cart', ...times, attributes }];
  const { status } = await ask(nodes[at]?.url ?? '', '/v1/traces', { resourceSpans: [{ scopeSpans: [{ spans }] }] });
  expect(status).toBe(200);
}

test('each cell deletes what any cell has found', async () => {
  const [both, second] = ['1', '2'].map((id) => id.padStart(32, '0')) as [string, string];
  await send(0, both, 'ada');
  await send(1, both, 'nobody');
  await send(1, second, 'ada');
  const where = 'user.id=ada';
  expect((await ask(gateway.url, '/api/v1/deletions/found', { where })).body).toMatchObject({ traces: 2, matching: 2 });
  const { status } = await ask(gateway.url, '/api/v1/deletions', { where, confirm: 2, ticket: 'DSR-812' });
  expect(status).toBe(200);
  for (const { url } of [gateway, ...nodes])
    for (const id of [both, second]) expect((await ask(url, `/api/v1/traces/${id}`)).status).toBe(404);
  const { deletions } = (await ask(gateway.url, '/api/v1/deletions')).body as { deletions: Deletion[] };
  expect(deletions.map(({ cell, traces, ticket }) => `${cell}: ${traces} for ${ticket}`).toSorted()).toEqual([
    'a: 2 for DSR-812',
    'b: 2 for DSR-812',
  ]);
});

test('a condition that needs several spans is refused, because no cell has all of them', async () => {
  const { status, body } = await ask(gateway.url, '/api/v1/deletions/found', { where: '{user.id=ada} {error}' });
  expect([status, body]).toEqual([400, { error: expect.objectContaining({ code: 'bad-request' }) as unknown }]);
});
