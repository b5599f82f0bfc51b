/**
 * After a deletion, every read path responds like a node that never had the traces. The test compares two nodes. One
 * has only the spans of the `shop` service. The other received additional traces in the same blocks, and then deleted
 * them. The requests and the traces come from read-route-fixtures.ts, whose "hidden" traces are the deleted ones here.
 */
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import type { Deletion } from '../../../src/common/api-types.ts';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { jaegerMethods } from '../../../src/api/jaeger/grpc-methods.ts';
import { decodeExportResponse } from '../../../src/otlp/responses.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { findHashError } from '../../../src/store/log/entry.ts';
import { readLogStream } from '../../../src/store/log/log-stream.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { TracePurger } from '../../../src/replication/maintenance/trace-purger.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';
import {
  fetchText,
  callTool,
  toHexTraceId,
  hiddenService,
  encodeHiddenSpans,
  hiddenTraces,
  longServiceNameSpans,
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
  normalizeResponse,
  leakMarker,
} from './read-route-fixtures.ts';

const noToken = '';
/** Pauses the purger. Reads must hide tombstoned traces immediately, before they are purged from disk. */
const purgerMock = vi.spyOn(TracePurger.prototype, 'poll').mockReturnValue();

async function deleteTraces(traces: readonly number[]): Promise<void> {
  const headers = { 'content-type': 'application/octet-stream' };
  const body = Buffer.from(traces.map(toHexTraceId).join(''), 'hex');
  const response = await fetch(`${nodeWithDeletions.url}/api/v1/deletions`, { method: 'POST', headers, body });
  expect(response.status, await response.text()).toBe(200);
}

let nodeWithDeletions: TestNode;
/** Never received the deleted traces. */
let referenceNode: TestNode;

beforeAll(async () => {
  [nodeWithDeletions, referenceNode] = await Promise.all([
    TestNode.start({ lookupBlocksMax: 2 }),
    TestNode.start({ lookupBlocksMax: 2 }),
  ]);
  for (const traces of [visibleTraces, mixedTraces]) {
    await sendExport(referenceNode, concatTraces(traces, encodeVisibleSpans));
    await sendExport(
      nodeWithDeletions,
      Buffer.concat([concatTraces(hiddenTraces, encodeHiddenSpans), concatTraces(traces, encodeVisibleSpans)]),
    );
  }
  await sendExport(nodeWithDeletions, encodeSpans(`${hiddenService}-${'x'.repeat(130)}`, longServiceNameSpans));
  // Warm the caches: results that are cached now must not appear in responses after the deletion.
  for (const [route, [request = '']] of Object.entries(requestsByRoute))
    await fetchText(nodeWithDeletions, buildPath(route, request), noToken);
  expect((await fetchText(nodeWithDeletions, `/api/v1/traces?${timeRangeParams}`, noToken)).body).toContain(leakMarker);
  await deleteTraces(hiddenTraces);
});
afterAll(() => Promise.all([nodeWithDeletions.stop(), referenceNode.stop()]));

describe.each(Object.entries(requestsByRoute))('%s', (route, requests) => {
  test('responds as if the deleted traces had never existed', async () => {
    for (const request of requests) {
      const path = buildPath(route, request);
      const response = await fetchText(nodeWithDeletions, path, noToken);
      if (!path.includes(leakMarker)) expect(JSON.stringify(response), path).not.toContain(leakMarker);
      expect(normalizeResponse(response), path).toEqual(
        normalizeResponse(await fetchText(referenceNode, path, noToken)),
      );
    }
  });
});

test.each(['', 'error', `!{service:${hiddenService}}`])(
  'a live tail of "%s" omits the deleted traces',
  async (text) => {
    const query = `q=${encodeURIComponent(text)}`;
    const event = await readFirstTailEvent(nodeWithDeletions, query, noToken);
    expect(event).toBe(await readFirstTailEvent(referenceNode, query, noToken));
    expect(event).not.toContain(leakMarker);
  },
);

test.each(Object.entries(argumentsByTool))('the MCP tool %s omits the deleted traces', async (name, requests) => {
  for (const request of requests) {
    const response = await callTool(nodeWithDeletions, noToken, name, request);
    if (!JSON.stringify(request).includes(leakMarker)) expect(response).not.toContain(leakMarker);
    expect(response).toBe(await callTool(referenceNode, noToken, name, request));
  }
});

test.each([...jaegerMethods.keys()])('%s omits the deleted traces', async (path) => {
  const searchRequest = { query: { serviceName: '', searchDepth: 1_000 } };
  const messagesByMethod: Readonly<Record<string, readonly Uint8Array[]>> = {
    GetOperations: [writeObject(jaegerRequests.operations, { service: hiddenService })],
    GetTrace: [...hiddenTraces, ...visibleTraces].map((id) =>
      writeObject(jaegerRequests.queryTrace, { traceId: toHexTraceId(id) }),
    ),
    GetTraces: [
      writeObject(jaegerRequests.storageTraces, { query: hiddenTraces.map((id) => ({ traceId: toHexTraceId(id) })) }),
    ],
  };
  const search = writeObject(
    path.includes('storage') ? jaegerRequests.storageSearch : jaegerRequests.querySearch,
    searchRequest,
  );
  const messages = messagesByMethod[path.split('/').at(-1) ?? ''] ?? [
    path.includes('Find') ? search : new Uint8Array(0),
  ];
  const callMethod = async (node: TestNode): Promise<string> => {
    const client = new GrpcClient(node.grpcAddress);
    const results = await Promise.all(messages.map((message) => client.readStream(path, message)));
    client.close();
    return results.map((result) => `${result.code} ${Buffer.concat(result.messages).toString('latin1')}`).join('\n');
  };
  const response = await callMethod(nodeWithDeletions);
  expect(response).not.toContain(leakMarker);
  expect(response).toBe(await callMethod(referenceNode));
});

test('the log stream for backups and Parquet files omits the deleted traces', async () => {
  const { body } = await fetch(`${nodeWithDeletions.url}/api/v1/log`);
  if (body === null) throw new Error('the response has no body');
  const { entries } = await readLogStream(body);
  const texts: string[] = [];
  for await (const entry of entries) {
    expect(findHashError(entry)).toBeNull();
    if (entry.kind !== 'block') continue;
    const frames = [...new BlockReader(entry.payload, realCodec).frames()];
    texts.push(
      ...[entry.payload, ...frames.map(({ raw }) => raw)].map((bytes) => Buffer.from(bytes).toString('latin1')),
    );
  }
  expect(texts.join('')).toContain('GET /cart');
  expect(texts.join('')).not.toContain(leakMarker);
});

test('responses are unchanged after the spans are purged from disk', async () => {
  purgerMock.mockRestore();
  await eventually('the purge to finish', async () => {
    const response = await fetch(`${nodeWithDeletions.url}/api/v1/deletions/1`);
    const { nodes } = (await response.json()) as Deletion;
    return nodes.every(({ state }) => state === 'clean');
  });
  for (const [route, requests] of Object.entries(requestsByRoute)) {
    const request = requests.find((candidate) => !candidate.includes(leakMarker));
    if (request === undefined) continue;
    const path = buildPath(route, request);
    expect(normalizeResponse(await fetchText(nodeWithDeletions, path, noToken)), path).toEqual(
      normalizeResponse(await fetchText(referenceNode, path, noToken)),
    );
  }
});

describe('resent spans of a deleted trace', () => {
  const resentExport = Buffer.concat([
    encodeHiddenSpans(hiddenTraces[0] ?? 0),
    encodeVisibleSpans(visibleTraces[0] ?? 0),
  ]);
  const message = `span 0: trace ${toHexTraceId(hiddenTraces[0] ?? 0)} was deleted, so its spans are no longer accepted`;

  test('are rejected through a partial success, over HTTP and gRPC', async () => {
    const headers = { 'content-type': 'application/x-protobuf' };
    const response = await fetch(`${nodeWithDeletions.url}/v1/traces`, {
      method: 'POST',
      headers,
      body: new Uint8Array(resentExport),
    });
    expect(response.status).toBe(200);
    const partialSuccess = { rejectedSpans: 2, message };
    expect(decodeExportResponse(new Uint8Array(await response.arrayBuffer()))).toEqual(partialSuccess);
    const client = new GrpcClient(nodeWithDeletions.grpcAddress);
    const { code, body } = await client.export(resentExport);
    client.close();
    expect(code).toBe(0);
    expect(decodeExportResponse(body)).toEqual(partialSuccess);
    expect(await nodeWithDeletions.readMetric('quorate_otlp_spans_rejected_total{reason="deleted"}')).toBe(4);
  });

  test('are rejected by the Zipkin endpoint', async () => {
    const spans = [hiddenTraces[0], 77].map((trace = 0) => ({
      traceId: toHexTraceId(trace),
      id: 'ab'.repeat(8),
      name: leakMarker,
    }));
    const body = JSON.stringify(spans);
    const response = await fetch(`${nodeWithDeletions.url}/zipkin/api/v2/spans`, { method: 'POST', body });
    expect([response.status, await response.text()]).toEqual([202, `1 of 2 spans were not stored: ${message}\n`]);
  });
});
