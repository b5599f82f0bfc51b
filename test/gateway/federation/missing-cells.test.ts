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

test('a missing cell whose name is also a reason is repeated with a prefix', async () => {
  const { status, headers } = await fetch(`${url}/api/v1/traces/${traceId}?consistency=stale`);
  expect([status, headers.get('quorate-partial')]).toEqual([200, 'archive, cell:archive']);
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
