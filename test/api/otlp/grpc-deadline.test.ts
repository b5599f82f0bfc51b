/** The server responds before a gRPC client's deadline, so that the client receives the reason for the delay. */
import { once } from 'node:events';
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from 'node:http2';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { AuditLog } from '../../../src/api/auth/audit.ts';
import { ClientWarnings } from '../../../src/api/http/client-warnings.ts';
import { allowAllAuthorizer } from '../../../src/api/auth/authorizer.ts';
import { createGrpcServer, type GrpcServer } from '../../../src/api/otlp/grpc-server.ts';
import { IngestPipeline } from '../../../src/api/otlp/ingest-pipeline.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger as logger } from '../../../src/common/logger.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import type { TraceReadApi } from '../../../src/service/trace-store.ts';
import { TenantRegistry } from '../../../src/api/auth/tenant-registry.ts';

const unconfirmedWriteError = new QuorateError('unavailable', 'no quorum: the write is safe to retry');
const exportPath = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
let grpc: GrpcServer;
let ingestPipeline: IngestPipeline;
let session: ClientHttp2Session;
const unused = (): never => undefined as never;
/** Reads that never complete. */
const stalledReads = {
  statistics: new Proxy({}, { get: () => () => new Promise<never>(() => undefined) }),
} as TraceReadApi;

beforeAll(async () => {
  const metrics = new ServerMetrics();
  // A store whose writes never complete.
  const store = { getAdmissionError: () => null, write: () => new Promise<never>(() => undefined) };
  const json = { decode: () => Promise.reject(new Error('no JSON here')) };
  const warnings = new ClientWarnings({ clock, logger });
  const tenants = new TenantRegistry({ clock, metrics });
  ingestPipeline = new IngestPipeline({ store, json, limits, metrics, tenants, warnings });
  grpc = createGrpcServer({
    authorizer: allowAllAuthorizer,
    tenants,
    audit: new AuditLog({ clock, logger }),
    tls: null,
    store: { ready: true, unconfirmedWriteError, getScopedReadApi: () => stalledReads },
    executor: unused(),
    ingestPipeline,
    metrics,
    selfTraces: null,
    limits,
    clock,
    logger,
    warnings,
    maxConnections: 9,
    maxQueryMs: 1_800_000,
    getMaxConnectionAgeMs: () => 300_000,
    ports: { http: 4318, grpc: 4317 },
  });
  const { port } = await grpc.listen({ host: '127.0.0.1', port: 0 });
  session = connect(`http://127.0.0.1:${port}`);
});
afterAll(async () => {
  session.destroy();
  await grpc.close();
});

/**
 * Sends `length` zero bytes as a message that declares `declaredLength`, and resolves with the response headers.
 * `timeout` is in the format of `grpc-timeout`, where the unit `m` is milliseconds and `n` is nanoseconds.
 */
async function sendCall(
  timeout: string,
  length: number,
  declaredLength = length,
  path = exportPath,
): Promise<IncomingHttpHeaders> {
  const stream = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    'grpc-timeout': timeout,
  });
  const message = Buffer.alloc(5 + length);
  message.writeUInt32BE(declaredLength, 1);
  stream.write(message);
  if (length === declaredLength) stream.end();
  const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders];
  stream.resume();
  await once(stream, 'close');
  return headers;
}

test('returns UNAVAILABLE with the reason if the write is not committed before the deadline', async () => {
  const headers = await sendCall('100m', 10);
  expect(headers).toMatchObject({ 'grpc-status': '14', 'grpc-message': unconfirmedWriteError.message });
  const details = Buffer.from(String(headers['grpc-status-details-bin']), 'base64');
  // The response has no retry delay, because the server cannot predict when a retry could succeed.
  expect(details.includes('google.rpc.RetryInfo')).toBe(false);
});

test('reports a query timeout, not an unconfirmed write, if a read reaches its deadline', async () => {
  expect(await sendCall('100m', 0, 0, '/jaeger.api_v3.QueryService/GetServices')).toMatchObject({
    'grpc-status': '14',
    'grpc-message': expect.stringContaining('query timed out'),
  });
});

test('returns DEADLINE_EXCEEDED and releases the memory if the message is incomplete at the deadline', async () => {
  const before = ingestPipeline.admittedBytes;
  expect(await sendCall('100m', 10, 1_000)).toMatchObject({
    'grpc-status': '4',
    'grpc-message': expect.stringContaining('deadline'),
  });
  expect(ingestPipeline.admittedBytes).toBe(before);
});

test.each(['0n', '1n', '1m'])(
  'responds to a deadline of %s with either DEADLINE_EXCEEDED or UNAVAILABLE',
  async (timeout) => {
    expect(['4', '14']).toContain((await sendCall(timeout, 10))['grpc-status']);
  },
);
