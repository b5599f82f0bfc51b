/** gRPC and other HTTP/2 requests to the HTTP port get an explanatory message instead of a protocol error. */
import { connect } from 'node:http2';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../test-node.ts';

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

/** Returns the HTTP status, the gRPC status and the gRPC message. */
async function call(url: string, path: string, type: string): Promise<readonly unknown[]> {
  const session = connect(url);
  try {
    return await new Promise((resolve, reject) => {
      session.on('error', reject);
      const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': type });
      stream.on('error', reject);
      stream.on('response', (headers) =>
        resolve([headers[':status'], headers['grpc-status'], decodeURIComponent(String(headers['grpc-message']))]),
      );
      stream.end(Buffer.alloc(5));
    });
  } finally {
    session.destroy();
  }
}

test('advises Grafana to disable streaming, on both ports', async () => {
  for (const url of [node.url, `http://127.0.0.1:${node.node.grpc.port}`])
    expect(await call(url, '/tempopb.StreamingQuerier/Search', 'application/grpc')).toEqual([
      200,
      '12',
      expect.stringContaining('turn off Streaming'),
    ]);
});

test('a gRPC exporter gets a retryable error that names the gRPC port', async () => {
  const path = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
  const advice = expect.stringContaining(`use port ${node.node.grpc.port} for gRPC`);
  expect(await call(node.url, path, 'application/grpc+proto')).toEqual([200, '14', advice]);
});

test('rejects HTTP/2 requests that are not gRPC', async () => {
  expect(await call(node.url, '/v1/traces', 'application/json')).toEqual([400, undefined, 'undefined']);
});
