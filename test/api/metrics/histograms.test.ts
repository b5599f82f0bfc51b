/** The histograms in `/metrics`: what each one counts, and under which labels. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { registerNodeMetrics } from '../../../src/api/metrics/node-metrics.ts';
import { LatencyHistogram } from '../../../src/platform/latency-histogram.ts';
import type { StatusOptions } from '../../../src/api/api-options.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

test('exposes cumulative buckets in the Prometheus format', async () => {
  const metrics = new ServerMetrics();
  const durations = new LatencyHistogram();
  metrics.registerHistogram('a_seconds', 'Help.', () => durations);
  for (const durationMs of [0, 1, 1.5, 300, 10_000, 10_001]) durations.add(durationMs);
  const lines = (await metrics.registry.metrics()).split('\n').filter((line) => line.includes('a_seconds'));
  const readBucket = (le: string): string | undefined =>
    lines.find((line) => line.includes(`le="${le}"`))?.split(' ')[1];
  expect(lines.slice(0, 2)).toEqual(['# HELP a_seconds Help.', '# TYPE a_seconds histogram']);
  expect(['0.001', '0.0025', '0.25', '0.5', '10', '+Inf'].map(readBucket)).toEqual(['2', '3', '3', '4', '5', '6']);
  expect(lines.slice(-2)).toEqual(['a_seconds_sum 20.3035', 'a_seconds_count 6']);
});

test('still exposes the log write percentile gauges of release 0.2.0, in seconds, and reports 0 without writes', async () => {
  const logWrites = { syncP50Ms: 2, syncP99Ms: 30, queueP50Ms: 0.5, queueP99Ms: 7 };
  const health: { logWrites: typeof logWrites | null } = { logWrites };
  const metrics = new ServerMetrics();
  registerNodeMetrics({ metrics, cluster: { health } } as unknown as StatusOptions);
  const readGauges = async (): Promise<(number | undefined)[]> => {
    const names = ['sync_p50', 'sync_p99', 'queue_p50', 'queue_p99'];
    const gauges = names.map((name) => metrics.registry.getSingleMetric(`quorate_log_${name}_seconds`));
    return Promise.all(gauges.map(async (gauge) => (await gauge?.get())?.values[0]?.value));
  };
  expect(await readGauges()).toEqual([0.002, 0.03, 0.0005, 0.007]);
  health.logWrites = null;
  expect(await readGauges()).toEqual([0, 0, 0, 0]);
});

test('counts requests by method, route and status, as well as lookups, commits and log syncs', async () => {
  const { body, traceId } = createSmallExport(new SeededRandom(5), { spans: 2 });
  const headers = { 'content-type': 'application/x-protobuf' };
  const send = async (payload: Uint8Array): Promise<Response> =>
    fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(payload) });
  await send(body);
  await send(Buffer.from([0x0a, 0x7f, 0x01]));
  await (await fetch(`${node.url}/api/v1/traces/${traceId}`)).text();
  await (await fetch(`${node.url}/api/v1/traces/${'0'.repeat(31)}1`)).text();
  await (await fetch(`${node.url}/${traceId}`)).text();
  await (await fetch(`${node.url}/v1/traces`, { method: 'PUT' })).text();
  const expectCountedOnce = async (labels: Record<string, string>, family: string): Promise<void> => {
    const pairs = Object.entries(labels).map(([name, value]) => `${name}="${value}"`);
    // A request is counted after its response is sent, so the client can get here first.
    await expect.poll(() => node.readMetric(`${family}_count{${pairs.join()}}`)).toBe(1);
  };
  for (const [method, route, status] of [
    ['POST', '/v1/traces', '200'],
    ['POST', '/v1/traces', '400'],
    ['GET', '/api/v1/traces/:traceId', '200'],
    ['GET', '/api/v1/traces/:traceId', '404'],
    // Unknown paths are not used as labels, because clients could create unbounded cardinality.
    ['GET', '', '404'],
    ['_OTHER', '/v1/traces', '405'],
  ] as const)
    await expectCountedOnce(
      { http_request_method: method, http_route: route, http_response_status_code: status },
      'http_server_request_duration_seconds',
    );
  const client = new GrpcClient(node.grpcAddress);
  await client.export(Buffer.from([0x0a, 0x7f, 0x01]));
  client.close();
  const rpc = 'opentelemetry.proto.collector.trace.v1.TraceService/Export';
  await expectCountedOnce(
    { rpc_method: rpc, rpc_response_status_code: 'INVALID_ARGUMENT' },
    'rpc_server_call_duration_seconds',
  );
  expect(await node.readMetric('quorate_lookup_duration_seconds_count')).toBe(2);
  expect(await node.readMetric('quorate_commit_duration_seconds_count')).toBe(1);
  expect(await node.readMetric('quorate_commit_duration_seconds_sum')).toBeGreaterThan(0);
  expect(await node.readMetric('quorate_log_sync_duration_seconds_count')).toBeGreaterThan(0);
});
