/** Every aggregation reports that part of its time range has expired (rule D7 in docs/protocol.md), and only then. */
import { ServerResponse } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { incompleteMarker } from '../../../src/common/export-stream.ts';
import { hourMs } from '../../../src/common/units.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { trimLog } from '../../support/trim-log.ts';
import { TestNode } from '../test-node.ts';
import { fetchAggregate, overrideLimit } from './aggregate-client.ts';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { GrpcClient } from '../../support/grpc-client.ts';

let node: TestNode;
let cells: FederatedCells;
let trimmedMs: number;

beforeAll(async () => {
  node = await TestNode.start();
  const startNs = toNs(Date.now() - 1_000);
  await sendSpans(node.url, [{ trace: 'old', id: 'old', startNs, endNs: startNs + 1n }]);
  const { appliedIndex } = await getJson<{ appliedIndex: number }>(`${node.url}/api/v1/cluster`);
  await sendSpans(node.url, [{ trace: 'new', id: 'new', startNs, endNs: startNs + 1n }]);
  await node.stopAndKeepData();
  trimmedMs = await trimLog(node.dataDir, appliedIndex);
  node = await TestNode.start({}, node.dataDir);
  cells = await FederatedCells.fromNodes([node, await TestNode.start()]);
});
afterAll(() => cells.stop());

const wholeTraces = 'q={service:shop} !{error}';
const paths = [
  ...['aggregate?', 'groups?by=user&', 'traces/histogram?'].flatMap((path) => [path, `${path}${wholeTraces}&`]),
  ...['services', 'services/shop/red', 'services/shop/operations', 'usual', 'map', 'usage', 'attributes'].map(
    (path) => `${path}?`,
  ),
  'attributes/user/values?',
  'conditions?text=shop&',
  'map?rows=true&',
  'traces/differences?q=error&',
].map((path) => `/api/v1/${path}from=FROM&to=TO`);
const compatibilityPaths = [
  '/jaeger/api/metrics/calls?service=shop&',
  '/jaeger/api/dependencies?',
  '/zipkin/api/v2/dependencies?',
].map((path) => `${path}endTs=TO&lookback=${hourMs}`);
const metricPaths = [
  '{} | rate()',
  '{} > {} | rate()',
  '({} | rate()) / ({} | rate())',
  '{} | compare({status=error})',
].flatMap((q) =>
  ['query', 'query_range'].map((path) => `/tempo/api/metrics/${path}?q=${q}&step=60s&start=FROM000000&end=TO000000`),
);

const tagPaths = ['search/tags', 'v2/search/tags', 'search/tag/user/values', 'v2/search/tag/name/values'].map(
  (path) => `/tempo/api/${path}?start=FROM000000&end=TO000000`,
);
/** It reads the list of services, which covers all time. */
const zipkinSearchPath = `/zipkin/api/v2/traces?serviceName=shop&endTs=TO&lookback=${hourMs}`;

describe.each(['node', 'gateway'])('on a %s', (target) => {
  const getUrl = (): string => (target === 'node' ? node : cells).url;
  async function read(path: string, fromMs = trimmedMs - hourMs / 2, accept = 'application/json') {
    const url = getUrl() + path.replace('FROM', String(fromMs)).replace('TO', String(fromMs + hourMs));
    const response = await fetch(url, { headers: { accept } });
    return { status: response.status, partial: response.headers.get('quorate-gaps'), body: await response.text() };
  }

  test.each([...paths, ...compatibilityPaths, ...metricPaths, ...tagPaths, zipkinSearchPath])(
    '%s reports expiry in a header',
    async (path) => {
      expect(await read(path)).toMatchObject({ status: 200, partial: expect.stringMatching(/^expired/) });
      expect(await read(path, trimmedMs + 2 * hourMs)).toMatchObject({ status: 200, partial: null });
    },
  );

  test.each([
    ...[
      'services',
      'services/shop/operations',
      'operations?service=shop',
      'v3/services',
      'v3/operations?service=shop',
    ].map((path) => `/jaeger/api/${path}`),
    ...[
      'services',
      'spans?serviceName=shop',
      'remoteServices?serviceName=shop',
      'autocompleteKeys',
      'autocompleteValues?key=user',
    ].map((path) => `/zipkin/api/v2/${path}`),
  ])('%s covers all time, and reports expiry in a header', async (path) => {
    expect(await read(path)).toMatchObject({ status: 200, partial: 'expired' });
  });

  test('an export is aborted only if its range starts before the expired entries arrived', async () => {
    const path = '/api/v1/export/spans?from=FROM&to=TO';
    await expect(read(path, trimmedMs - 1, 'text/csv')).rejects.toThrow();
    expect(await read(path, trimmedMs, 'text/csv')).toMatchObject({ status: 200, partial: null });
  });

  test('a TraceQL metric from rollups has a message for Grafana', async () => {
    overrideLimit('countedBytesMax', -1);
    expect((await read(metricPaths[1] ?? '')).body).toMatch(/"status":"PARTIAL","message":"[^"]*expired/);
  });

  test('a streamed histogram reports expiry in its last line', async () => {
    const { body } = await read('/api/v1/traces/histogram?from=FROM&to=TO', undefined, 'application/x-ndjson');
    expect(JSON.parse(body)).toMatchObject({ gaps: ['expired'] });
  });

  test.each(['', '{service:shop} !{error}'])('the aggregation of "%s" has no zeros in the expired time', async (q) => {
    const from = trimmedMs - hourMs;
    const { total, ...result } = await fetchAggregate(getUrl(), { q, from, to: trimmedMs + hourMs, step: '10m' });
    expect(result).toMatchObject({
      isComplete: false,
      notSearched: [{ fromMs: from, toMs: trimmedMs, reason: 'expired' }],
    });
    // A gateway cannot rule out that a trace from the expired time has lost its failed span.
    const spans = target === 'gateway' && q !== '' ? 0 : 1;
    expect([total.spans, total.series?.[0]?.at(0), total.series?.[0]?.at(-1)]).toEqual([spans, null, 0]);
  });
});

test.each([
  ['list_services', {}],
  ['list_calls', {}],
  ['list_attributes', {}],
  ['list_attributes', { key: 'user' }],
  ['list_usage', { query: '' }],
  ['explain_traces', { query: 'error' }],
  ['group_spans', { query: '', by: 'service' }],
  ['aggregate_spans', { query: '' }],
])('the MCP tool %s reports expiry for %j', async (name, args) => {
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
  onTestFinished(() => client.close());
  expect(JSON.stringify(await client.callTool({ name, arguments: args }))).toContain('time range has expired');
});

test.each(['services', 'trace search --by service', 'trace aggregate'])(
  'quorate %s warns and succeeds',
  async (line) => {
    const result = await runCli([...line.split(' '), '--json', '--url', node.url]);
    expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining('expired') });
  },
);

test.each([
  ['GetServices', new Uint8Array(0)],
  ['GetOperations', writeObject(jaegerRequests.operations, { service: 'shop' })],
  [
    'GetDependencies',
    writeObject(jaegerRequests.dependencies, {
      startTime: { seconds: '1600000000' },
      endTime: { seconds: '4000000000' },
    }),
  ],
])("Jaeger's %s reports expiry in its gRPC metadata", async (name, request) => {
  const [grpc, onMetadata] = [new GrpcClient(node.grpcAddress), vi.fn<(metadata: object) => void>()];
  onTestFinished(() => grpc.close());
  await grpc.readStream(`/jaeger.api_v3.QueryService/${name}`, request, {}, onMetadata);
  expect(onMetadata).toHaveBeenCalledWith(expect.objectContaining({ 'quorate-gaps': 'expired' }));
});

test.each(['node', 'gateway'])(
  'an export from a %s is incomplete if its range has expired, unless it has no start',
  async (target) => {
    const url = target === 'node' ? node.url : cells.url;
    const readLastLine = async (path: string): Promise<unknown> => {
      const response = await fetch(`${url}/api/v1/export/${path}`, { headers: { accept: 'application/x-ndjson' } });
      return JSON.parse((await response.text()).trim().split('\n').at(-1) ?? '');
    };
    const expired = { gaps: ['expired'], warnings: [expect.stringContaining('expired')] };
    for (const route of ['spans', 'groups'])
      expect(await readLastLine(`${route}?from=${trimmedMs - hourMs}`)).toMatchObject({
        isComplete: false,
        ...expired,
      });
    expect(await readLastLine('spans')).toMatchObject({ isComplete: true, rows: 1, ...expired });
  },
);

test('an incomplete export ends with its marker even if the response is corked, as it is after backpressure', async () => {
  const write = Reflect.get(ServerResponse.prototype, 'write');
  const spy = vi.spyOn(ServerResponse.prototype, 'write');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(function (this: ServerResponse, ...parameters) {
    if (this.writableCorked === 0) this.cork();
    return write.apply(this, parameters);
  });
  const { host, hostname, port } = new URL(node.url);
  const socket = connect(Number(port), hostname);
  socket.write(`GET /api/v1/export/spans?from=${trimmedMs - hourMs} HTTP/1.1\r\nHost: ${host}\r\n\r\n`);
  expect(await text(socket)).toContain(incompleteMarker);
});
