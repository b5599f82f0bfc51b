/** Each MCP tool reports the gaps of the reads that its result depends on (rule D7 in docs/protocol.md). */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { SearchService } from '../../../src/service/searches.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import { TraceStore } from '../../../src/service/trace-store.ts';
import { createExport, createTraceId } from '../../gateway/proxied-cells.ts';
import { TestNode } from '../test-node.ts';

const [traceId, otherTraceId, unknownId] = [createTraceId(), createTraceId(), createTraceId()];
const key = 'gen_ai.conversation.id';
const client = new Client({ name: 'test', version: '1' });
let node: TestNode;

beforeAll(async () => {
  node = await TestNode.start();
  const body = JSON.stringify(createExport([traceId, otherTraceId], { [key]: 'chat' }));
  await fetch(`${node.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
});
afterEach(() => vi.restoreAllMocks());
afterAll(async () => {
  await client.close();
  await node.stop();
});

type Read = (...request: unknown[]) => Promise<object>;

/** Adds fields to each result of the read method `name`. */
function extendResults(name: string, fields: object): void {
  const prototypes: object[] = [TraceStore.prototype, SearchService.prototype, StatisticsService.prototype];
  const prototype = prototypes.find((candidate) => name in candidate) as Record<string, Read>;
  const read = prototype[name] as Read;
  vi.spyOn(prototype, name).mockImplementation(async function (this: object, ...request) {
    return { ...(await read.apply(this, request)), ...fields };
  });
}

const cases: readonly (readonly [tool: string, args: Record<string, unknown>, read: string])[] = [
  ['read_trace', { traceId }, 'read'],
  ['read_trace', { traceId: unknownId }, 'read'],
  ['read_trace', { traceId, spanId: '' }, 'read'],
  ['read_trace', { traceId, spanId: 'none' }, 'read'],
  ['read_trace', { traceId, spanId: '', attribute: key }, 'read'],
  ['read_trace', { traceId, spanId: '', attribute: 'none' }, 'read'],
  ['compare_traces', { traceId, otherTraceId }, 'read'],
  ['read_conversation', { traceId }, 'read'],
  ['read_conversation', { conversation: 'chat' }, 'readPage'],
  ['read_conversation', { conversation: 'none' }, 'readPage'],
  ['read_conversation', { conversation: 'chat' }, 'aggregateUsage'],
  ['list_usage', {}, 'aggregateUsage'],
  ['find_traces', { query: '' }, 'readPage'],
  ['find_traces', { query: 'service:none' }, 'readPage'],
  ['explain_traces', { query: 'error' }, 'findDifferences'],
  ['list_services', {}, 'computeCallRates'],
  ['list_calls', {}, 'readServiceMap'],
  ['list_attributes', {}, 'listAttributeNames'],
  ['list_attributes', { key }, 'listAttributeValues'],
  ['group_spans', { query: '', by: key }, 'tabulateSpans'],
  ...['table', 'csv', 'json'].map((format) => ['aggregate_spans', { query: '', format }, 'tabulateSpans'] as const),
];

test.each(cases)('%s with %j reports a gap of %s', async (name, args, read) => {
  extendResults(read, { gaps: [{ kind: 'unreplicated', member: 'n3' }] });
  expect(JSON.stringify(await client.callTool({ name, arguments: args }))).toContain('n3 may have spans');
});

test('the cases cover every tool', async () => {
  const { tools } = await client.listTools();
  expect(new Set(cases.map(([name]) => name))).toEqual(new Set(tools.map(({ name }) => name)));
});
