/** A gateway leaves a cell out of a stale read only if the client can tell which one. */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { createTraceId, ProxiedCells } from '../proxied-cells.ts';

const traceId = createTraceId();
let setup: ProxiedCells<'a' | 'archive'>;
let url: string;

beforeAll(async () => {
  setup = await ProxiedCells.start({ a: null, archive: null });
  ({ url } = await setup.startGateway({ a: 'write', archive: 'write' }));
  await setup.cells.a.storeTrace(traceId);
  setup.cells.archive.fault = () => 'drop';
});
afterAll(() => setup.stop());

test.each(['map?', 'traces?q=user.id%3D1&'])('concurrent failures in %s count as one missing cell', async (path) => {
  const { status, headers } = await fetch(`${url}/api/v1/${path}consistency=stale`);
  expect([status, headers.get('quorate-gaps')]).toEqual([200, 'cell-unreachable; cell=archive']);
});

test('an MCP tool fails instead of returning part of a trace', async () => {
  // With older protocol versions, the headers are sent before the tool runs, which already rules out a partial result.
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode: 'auto' } });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${url}/mcp?consistency=stale`)));
  onTestFinished(() => client.close());
  expect(await client.callTool({ name: 'read_trace', arguments: { traceId } })).toMatchObject({
    isError: true,
    content: [{ text: expect.stringContaining('cell archive') as string }],
  });
});

test('a later page of a trace fails if its token names a member that the gateway no longer queries', async () => {
  const origin = Buffer.from(JSON.stringify([['archive/n1', '42']])).toString('base64url');
  expect((await fetch(`${url}/api/v1/traces/${traceId}?after=${origin}-1`)).status).toBe(503);
});

test.each(['events', 'tail'])('a new %s stream requires every cell, even with consistency=stale', async (route) => {
  const response = await fetch(`${url}/api/v1/${route}?consistency=stale`, {
    headers: { accept: 'text/event-stream' },
  });
  await response.body?.cancel();
  expect(response.status).toBe(503);
});
