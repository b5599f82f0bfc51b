/** The gRPC server of one real node, tested with grpc-js and with raw HTTP/2. */
import { once } from 'node:events';
import { type ClientHttp2Session, connect, constants, type IncomingHttpHeaders } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { deflateSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { encodeReference, decodeReference } from '../../otlp/reference.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const random = new SeededRandom(21);
const exportPath = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
const healthPath = '/grpc.health.v1.Health/';
/** The type URL of google.rpc.RetryInfo, used to detect a retry delay of any length. */
const retryInfo = 'type.googleapis.com/google.rpc.RetryInfo';

let node: TestNode;
let client: GrpcClient;
const warnings: string[] = [];
beforeAll(async () => {
  const logger = { ...silentLogger, warn: (_fields: object, message: string) => warnings.push(message) };
  node = await TestNode.start({}, undefined, logger);
  client = new GrpcClient(node.grpcAddress);
});
afterAll(async () => {
  client.close();
  await node.stop();
});

describe('Export', () => {
  test('stores the trace and returns OK with an empty message', async () => {
    const { body, traceId } = createSmallExport(random, { spans: 1 });
    expect(await client.export(body)).toMatchObject({ code: 0, body: Buffer.alloc(0) });
    const stored = await fetch(`${node.url}/api/v1/traces/${traceId}`, {
      headers: { accept: 'application/x-protobuf' },
    });
    expect(Buffer.from(await stored.arrayBuffer()).equals(body)).toBe(true);
  });

  test('accepts a gzip-compressed message', async () => {
    const gzipClient = new GrpcClient(node.grpcAddress, { gzip: true });
    const { body, traceId } = createSmallExport(random, { spans: 20 });
    expect((await gzipClient.export(body)).code).toBe(0);
    gzipClient.close();
    expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
  });

  test('rejects only the invalid span', async () => {
    const spans = [
      { traceId: Buffer.alloc(16, 1), spanId: Buffer.alloc(8, 1) },
      { traceId: Buffer.alloc(3, 1), spanId: Buffer.alloc(8, 1) },
    ];
    const body = encodeReference('TracesData', { resourceSpans: [{ scopeSpans: [{ spans }] }] });
    const response = await client.export(Buffer.from(body));
    expect(response.code).toBe(0);
    expect(decodeReference('ExportTraceServiceResponse', response.body)).toEqual({
      partialSuccess: { rejectedSpans: '1', errorMessage: 'span 1: trace ID must be 16 bytes, got 3' },
    });
  });

  test('returns OK with a warning for an export without spans', async () => {
    const response = await client.export(Buffer.from(encodeReference('TracesData', { resourceSpans: [{}] })));
    expect(response.code).toBe(0);
    expect(decodeReference('ExportTraceServiceResponse', response.body)).toEqual({
      partialSuccess: { errorMessage: expect.stringMatching(/^the request contained no spans/) },
    });
    expect(await node.readMetric('quorate_otlp_exports_without_spans_total{protocol="grpc"}')).toBe(1);
  });

  test('returns INVALID_ARGUMENT with matching status details for a malformed message', async () => {
    const response = await client.export(Buffer.from([0x0a, 0x7f, 0x01]));
    expect(response).toMatchObject({ code: 3, message: expect.stringContaining('malformed') });
    expect(decodeReference('RpcStatus', response.details)).toEqual({
      code: 3,
      message: response.message,
      details: [{ typeUrl: 'type.googleapis.com/google.rpc.BadRequest', value: expect.any(String) }],
    });
  });

  test('returns RESOURCE_EXHAUSTED without RetryInfo for a message that is too large, before or after decompression', async () => {
    const gzipClient = new GrpcClient(node.grpcAddress, { gzip: true });
    const large = Buffer.alloc(limits.requestBytesMax + 1);
    for (const response of [await client.export(large), await gzipClient.export(large)]) {
      expect(response).toMatchObject({ code: 8 });
      expect(response.details.includes(retryInfo)).toBe(false);
    }
    gzipClient.close();
  });

  test('handles twenty concurrent calls on one connection', async () => {
    const exports = Array.from({ length: 20 }, () => createSmallExport(random, { spans: 100 }));
    const responses = await Promise.all(exports.map(async ({ body }) => client.export(body)));
    expect(responses.every(({ code }) => code === 0)).toBe(true);
  });

  test('returns UNIMPLEMENTED for an unknown method, and explains how to disable other signals', async () => {
    expect((await client.call('/some.Service/Call', Buffer.alloc(0))).code).toBe(12);
    for (const service of ['metrics.v1.MetricsService', 'profiles.v1development.ProfilesService'])
      expect(await client.call(`/opentelemetry.proto.collector.${service}/Export`, Buffer.alloc(0))).toMatchObject({
        code: 12,
        message: expect.stringContaining('OTEL_METRICS_EXPORTER=none'),
      });
  });

  test('is counted in the request metrics', async () => {
    const before = await node.readMetric('quorate_otlp_requests_total{protocol="grpc",encoding="protobuf",code="ok"}');
    await client.export(createSmallExport(random, { spans: 1 }).body);
    expect(await node.readMetric('quorate_otlp_requests_total{protocol="grpc",encoding="protobuf",code="ok"}')).toBe(
      before + 1,
    );
  });
});

test('returns UNAVAILABLE without a retry delay when the admission budget is exhausted', async () => {
  const limitedNode = await TestNode.start({ requestBytesMax: 1 << 20, admissionBytesMax: 1.5 * (1 << 20) });
  const rawClient = new RawHttp2Client(limitedNode.grpcAddress);
  const grpcClient = new GrpcClient(limitedNode.grpcAddress);
  // The budget fits only one call of 1 MiB. The first call declares that size and then stalls.
  const stalled = rawClient.openStream({ 'content-type': 'application/grpc' });
  stalled.write(encodePrefix(0, 1 << 20));
  await eventually(
    'the first call to be admitted',
    async () => (await limitedNode.readMetric('quorate_admitted_bytes')) === 1 << 20,
  );
  const rejected = await grpcClient.export(Buffer.alloc(1 << 20));
  expect(rejected).toMatchObject({ code: 14, message: expect.stringContaining('later') });
  expect(rejected.details.includes(retryInfo)).toBe(false);
  expect(await limitedNode.readMetric('quorate_limits_met_total{limit="admissionBytesMax"}')).toBe(1);
  stalled.close();
  await eventually(
    'the memory to be released',
    async () => (await limitedNode.readMetric('quorate_admitted_bytes')) === 0,
  );
  expect((await grpcClient.export(createSmallExport(random, { spans: 1 }).body)).code).toBe(0);
  rawClient.close();
  grpcClient.close();
  await limitedNode.stop();
});

describe('health', () => {
  const encodeRequest = (service: string): Buffer => Buffer.from([0x0a, service.length, ...Buffer.from(service)]);
  // In a HealthCheckResponse, field 1 (tag 8) is the status: 1 is SERVING, 2 NOT_SERVING and 3 SERVICE_UNKNOWN.
  const serving = Buffer.from([8, 1]);

  test('Check returns SERVING for the node and the trace service, and NOT_FOUND for other services', async () => {
    expect((await client.call(`${healthPath}Check`, Buffer.alloc(0))).body).toEqual(serving);
    const traceService = encodeRequest('opentelemetry.proto.collector.trace.v1.TraceService');
    expect((await client.call(`${healthPath}Check`, traceService)).body).toEqual(serving);
    expect((await client.call(`${healthPath}Check`, encodeRequest('other'))).code).toBe(5);
  });

  test('Watch sends the current status, and SERVICE_UNKNOWN for other services', async () => {
    const watch = async (body: Buffer): Promise<Buffer[]> =>
      client.watch(`${healthPath}Watch`, body, 1, () => undefined);
    expect(await watch(Buffer.alloc(0))).toEqual([serving]);
    expect(await watch(encodeRequest('other'))).toEqual([Buffer.from([8, 3])]);
  });
});

/** A raw HTTP/2 client that can violate the gRPC protocol. */
class RawHttp2Client {
  readonly session: ClientHttp2Session;
  constructor(address: string) {
    this.session = connect(`http://${address}`);
    this.session.on('error', () => undefined);
  }

  openStream(headers: Record<string, string>) {
    const stream = this.session.request({ ':method': 'POST', ':path': exportPath, te: 'trailers', ...headers });
    stream.on('error', () => undefined);
    return stream;
  }

  /** Sends a complete request. Resolves with the response body and headers, which include the trailers. */
  async send(
    headers: Record<string, string>,
    body: Uint8Array,
  ): Promise<{ headers: IncomingHttpHeaders; body: Buffer }> {
    const stream = this.openStream(headers);
    let responseHeaders: IncomingHttpHeaders = {};
    stream.on('response', (received: IncomingHttpHeaders) => (responseHeaders = { ...responseHeaders, ...received }));
    stream.on('trailers', (received: IncomingHttpHeaders) => (responseHeaders = { ...responseHeaders, ...received }));
    const parts: Buffer[] = [];
    stream.on('data', (part: Buffer) => parts.push(part));
    stream.end(body);
    await once(stream, 'close');
    return { headers: responseHeaders, body: Buffer.concat(parts) };
  }

  close(): void {
    this.session.destroy();
  }
}

/** Encodes the five bytes that precede a gRPC message. `flag` is 1 if the message is compressed. */
function encodePrefix(flag: number, length: number): Buffer {
  const bytes = Buffer.alloc(5, flag);
  bytes.writeUInt32BE(length, 1);
  return bytes;
}

describe('calls that grpc-js would never make', () => {
  let http2: RawHttp2Client;
  beforeAll(() => {
    http2 = new RawHttp2Client(node.grpcAddress);
  });
  afterAll(() => http2.close());

  const { body } = createSmallExport(new SeededRandom(22), { spans: 1 });
  const framed = Buffer.concat([encodePrefix(0, body.length), body]);
  const grpc = { 'content-type': 'application/grpc' };
  const frameCompressed = (compressed: Uint8Array): Buffer =>
    Buffer.concat([encodePrefix(1, compressed.length), compressed]);
  /** A Snappy block header: the length as a two-byte varint, and the tag of one literal that holds the whole body. */
  const snappyHead = Buffer.of((body.length & 127) | 128, body.length >> 7, 61 << 2, 0, 0);
  snappyHead.writeUInt16LE(body.length - 1, 3);
  const calls: [name: string, headers: Record<string, string>, payload: Uint8Array, status: string, error: string][] = [
    ['gzip', { ...grpc, 'grpc-encoding': 'gzip' }, frameCompressed(gzipSync(body)), '0', ''],
    ['deflate', { ...grpc, 'grpc-encoding': 'deflate' }, frameCompressed(deflateSync(body)), '0', ''],
    ['zstd', { ...grpc, 'grpc-encoding': 'zstd' }, frameCompressed(zstdCompressSync(body)), '0', ''],
    ['snappy', { ...grpc, 'grpc-encoding': 'snappy' }, frameCompressed(Buffer.concat([snappyHead, body])), '0', ''],
    ['an unknown encoding on an uncompressed message', { ...grpc, 'grpc-encoding': 'lz4' }, framed, '0', ''],
    ['a mixed-case content type with a suffix', { 'content-type': 'Application/gRPC+proto' }, framed, '0', ''],
    ['a truncated message', grpc, framed.subarray(0, -1), '3', 'truncated'],
    ['a truncated prefix', grpc, framed.subarray(0, 3), '3', 'without a message'],
    ['no message', grpc, Buffer.alloc(0), '3', 'without a message'],
    ['two messages', grpc, Buffer.concat([framed, framed]), '3', 'more than one'],
    ['an unknown flag', grpc, encodePrefix(2, 0), '3', 'flag 2'],
    ['a compressed message without an encoding', grpc, encodePrefix(1, 0), '12', 'grpc-encoding'],
    ['an unknown encoding', { ...grpc, 'grpc-encoding': 'lz4' }, encodePrefix(1, 0), '12', 'zstd, snappy'],
    [
      'invalid gzip',
      { ...grpc, 'grpc-encoding': 'gzip' },
      Buffer.concat([encodePrefix(1, 5), Buffer.from('plain')]),
      '3',
      'gzip',
    ],
    ['a length of 4 GiB', grpc, encodePrefix(0, 0xffff_ffff), '8', 'larger than'],
    ['an invalid timeout', { ...grpc, 'grpc-timeout': 'soon' }, framed, '3', 'grpc-timeout'],
    ['a timeout of 11,000 years', { ...grpc, 'grpc-timeout': '99999999H' }, framed, '0', ''],
  ];
  test.each(calls)('returns the expected status for %s', async (_, headers, payload, status, message) => {
    const response = await http2.send(headers, payload);
    expect([response.headers[':status'], response.headers['grpc-status']]).toEqual([200, status]);
    expect(decodeURIComponent(String(response.headers['grpc-message'] ?? ''))).toContain(message);
  });

  test('keeps the connection usable after rejecting a large message', async () => {
    const stream = http2.openStream(grpc);
    stream.write(encodePrefix(0, 0xffff_ffff));
    stream.write(Buffer.alloc(200_000));
    await once(stream, 'close');
    expect((await http2.send(grpc, framed)).headers['grpc-status']).toBe('0');
  });

  test('releases the reserved memory when a client cancels in the middle of its message', async () => {
    const stream = http2.openStream(grpc);
    stream.write(encodePrefix(0, 1_000_000));
    await eventually('admission', async () => (await node.readMetric('quorate_admitted_bytes')) === 1_000_000);
    stream.close(constants.NGHTTP2_CANCEL);
    await eventually('the memory to be released', async () => (await node.readMetric('quorate_admitted_bytes')) === 0);
  });

  test('responds to non-gRPC HTTP/2 with the HTTP endpoint, regardless of the body size', async () => {
    const httpHeaders = { 'content-type': 'application/x-protobuf', ':path': '/v1/traces' };
    for (const payload of [body, Buffer.alloc(300_000)]) {
      const response = await http2.send(httpHeaders, payload);
      expect([response.headers[':status'], response.body.toString()]).toEqual([
        415,
        expect.stringContaining(formatHttpEndpoint()),
      ]);
    }
    expect((await http2.send(grpc, framed)).headers['grpc-status']).toBe('0');
  });
});

test.each(['application/grpc', 'text/plain'])('survives %s calls that are canceled immediately', async (type) => {
  const http2 = new RawHttp2Client(node.grpcAddress);
  await once(http2.session, 'connect');
  for (let n = 0; n < 20; n += 1) http2.openStream({ 'content-type': type }).close(constants.NGHTTP2_CANCEL);
  // An uncaught error would crash a real node, and fails the Vitest run.
  expect((await http2.send({ 'content-type': type }, encodePrefix(0, 0))).headers[':status']).toBeDefined();
  http2.close();
});

test('limits the number of open health checks per connection', async () => {
  const http2 = new RawHttp2Client(node.grpcAddress);
  const grpc = { 'content-type': 'application/grpc' };
  const watches = Array.from({ length: limits.healthCallsPerConnectionMax }, () => {
    const stream = http2.openStream({ ...grpc, ':path': `${healthPath}Watch` });
    stream.end(encodePrefix(0, 0));
    return stream;
  });
  await Promise.all(watches.map((stream) => once(stream, 'data')));
  const check = async (): Promise<unknown> =>
    (await http2.send({ ...grpc, ':path': `${healthPath}Check` }, encodePrefix(0, 0))).headers['grpc-status'];
  expect(await check()).toBe('8');
  watches[0]?.close(constants.NGHTTP2_CANCEL);
  await eventually('another health check to be accepted', async () => (await check()) === '0');
  http2.close();
});

const formatHttpEndpoint = (): string => `port ${node.node.http.port}, path /v1/traces`;

describe('a client that uses another protocol', () => {
  /**
   * Sends raw bytes to the gRPC port. Resolves with the response once the server closes the connection without a reset.
   */
  async function sendRaw(...parts: (string | Buffer)[]): Promise<string> {
    const socket = connectTcp(node.node.grpc.port, '127.0.0.1');
    const received: Buffer[] = [];
    socket.on('data', (part: Buffer) => received.push(part));
    for (const part of parts) {
      socket.write(part);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await once(socket, 'end');
    return Buffer.concat(received).toString();
  }

  test('HTTP/1 gets an HTTP/1 response with the correct port, and is logged once', async () => {
    const head = 'POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-length: 100000\r\n\r\n';
    for (const parts of [
      [head, Buffer.alloc(100_000)],
      ['P', 'O', head.slice(2)],
    ]) {
      const response = await sendRaw(...parts);
      expect(response).toMatch(/^HTTP\/1\.1 400 Bad Request\r\n/);
      expect(response.split('\r\n\r\n')[1]).toContain(formatHttpEndpoint());
    }
    expect(warnings.filter((line) => line.includes('HTTP request on the gRPC port'))).toEqual([
      expect.stringContaining(formatHttpEndpoint()),
    ]);
  });

  test('TLS gets a closed connection, and is logged once', async () => {
    const clientHello = Buffer.from('160301020001', 'hex');
    for (let n = 0; n < 2; n += 1) expect(await sendRaw(clientHello, Buffer.alloc(512))).toBe('');
    expect(warnings.filter((line) => line.includes('TLS'))).toEqual([expect.stringContaining('INSECURE=true')]);
  });
});

test('times out a message that does not arrive, and releases its memory', async () => {
  const limitedNode = await TestNode.start({ headersTimeoutMs: 1_000, requestTimeoutMs: 2_000 });
  const http2 = new RawHttp2Client(limitedNode.grpcAddress);
  const stream = http2.openStream({ 'content-type': 'application/grpc' });
  stream.write(encodePrefix(0, 100));
  const [headers] = await once(stream, 'response');
  expect(headers).toMatchObject({ 'grpc-status': '14' });
  await once(stream.resume(), 'close');
  await eventually(
    'the memory to be released',
    async () => (await limitedNode.readMetric('quorate_admitted_bytes')) === 0,
  );
  expect(await limitedNode.readMetric('quorate_limits_met_total{limit="requestTimeoutMs"}')).toBe(1);
  http2.close();
  await limitedNode.stop();
});

test('shutdown lets a call in flight finish, and closes idle connections', async () => {
  const stoppingNode = await TestNode.start();
  const http2 = new RawHttp2Client(stoppingNode.grpcAddress);
  const { body } = createSmallExport(random, { spans: 1 });
  const stream = http2.openStream({ 'content-type': 'application/grpc' });
  const trailers = once(stream, 'trailers');
  stream.write(encodePrefix(0, body.length));
  await eventually('admission', async () => (await stoppingNode.readMetric('quorate_admitted_bytes')) === body.length);
  const stopped = stoppingNode.stop();
  stream.end(body);
  stream.resume();
  expect((await trailers)[0]).toMatchObject({ 'grpc-status': '0' });
  await stopped;
});

describe('shutdown', () => {
  /** Stops the node with a grace period so long that the test times out if the node waits for it. */
  async function stopWithoutWaiting(target: TestNode): Promise<void> {
    const { stopPatienceMs } = limits;
    Object.assign(limits, { stopPatienceMs: 3_600_000 });
    onTestFinished(() => void Object.assign(limits, { stopPatienceMs }));
    await target.stop();
  }

  test('sends NOT_SERVING to a health watch and ends it without waiting', async () => {
    const watchedNode = await TestNode.start();
    const http2 = new RawHttp2Client(watchedNode.grpcAddress);
    const stream = http2.openStream({ 'content-type': 'application/grpc', ':path': `${healthPath}Watch` });
    const received: Buffer[] = [];
    stream.on('data', (part: Buffer) => received.push(part));
    stream.end(encodePrefix(0, 0));
    await once(stream, 'data');
    await stopWithoutWaiting(watchedNode);
    expect(Buffer.concat(received)).toEqual(
      Buffer.concat([encodePrefix(0, 2), Buffer.of(8, 1), encodePrefix(0, 2), Buffer.of(8, 2)]),
    );
    http2.close();
  });

  test('does not wait for connections that have sent nothing', async () => {
    const idleNode = await TestNode.start();
    const sockets = [idleNode.node.grpc.port, idleNode.node.http.port].map((port) =>
      connectTcp(port, '127.0.0.1').resume(),
    );
    await Promise.all(sockets.map(async (socket) => once(socket, 'connect')));
    await stopWithoutWaiting(idleNode);
    await expect.poll(() => sockets.map((socket) => socket.destroyed)).toEqual([true, true]);
  });

  test('completes even if a client never closes its connection', async () => {
    const abandonedNode = await TestNode.start();
    const socket = connectTcp({ port: abandonedNode.node.grpc.port, host: '127.0.0.1', allowHalfOpen: true });
    // Send just enough HTTP/2 to establish a session, and then neither read nor close.
    socket.write(
      Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), Buffer.from('000000040000000000', 'hex')]),
    );
    await eventually(
      'the session',
      async () => (await abandonedNode.readMetric('quorate_connections{protocol="grpc"}')) === 1,
    );
    socket.pause();
    await abandonedNode.stop();
    socket.destroy();
  });
});

test('rejected calls do not leak connections', async () => {
  const before = await node.readMetric('quorate_connections{protocol="grpc"}');
  for (let n = 0; n < 20; n += 1) {
    const http2 = new RawHttp2Client(node.grpcAddress);
    const stream = http2.openStream({ 'content-type': n % 2 === 0 ? 'application/grpc' : 'application/json' });
    stream.write(encodePrefix(0, 0xffff_ffff));
    stream.write(Buffer.alloc(20_000));
    await Promise.race([once(stream, 'response'), once(stream, 'close')]);
    http2.close();
  }
  await eventually(
    'the connections to be gone',
    async () => (await node.readMetric('quorate_connections{protocol="grpc"}')) === before,
  );
});
