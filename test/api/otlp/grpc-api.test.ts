/** The gRPC face of one real node, as grpc-js sees it and as hand-made HTTP/2 does. */
import { once } from 'node:events';
import { type ClientHttp2Session, connect, constants, type IncomingHttpHeaders } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { deflateSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { encodeReference, referenceObject } from '../../otlp/reference.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

const random = new SeededRandom(21);
const exportPath = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
const healthPath = '/grpc.health.v1.Health/';
/** google.rpc.RetryInfo, whatever its delay. */
const retryInfo = 'type.googleapis.com/google.rpc.RetryInfo';

let node: OneNode;
let client: GrpcClient;
const warnings: string[] = [];
beforeAll(async () => {
  const logger = { ...silentLogger, warn: (_fields: object, message: string) => warnings.push(message) };
  node = await OneNode.start({}, undefined, logger);
  client = new GrpcClient(node.grpcAddress);
});
afterAll(async () => {
  client.close();
  await node.stop();
});

describe('Export', () => {
  test('OK, an empty message, and the trace is there', async () => {
    const { body, traceId } = createSmallExport(random, { spans: 1 });
    expect(await client.export(body)).toMatchObject({ code: 0, body: Buffer.alloc(0) });
    const stored = await fetch(`${node.url}/api/v1/traces/${traceId}`, {
      headers: { accept: 'application/x-protobuf' },
    });
    expect(Buffer.from(await stored.arrayBuffer()).equals(body)).toBe(true);
  });

  test('gzip', async () => {
    const zipping = new GrpcClient(node.grpcAddress, { gzip: true });
    const { body, traceId } = createSmallExport(random, { spans: 20 });
    expect((await zipping.export(body)).code).toBe(0);
    zipping.close();
    expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
  });

  test('a bad span is rejected alone', async () => {
    const spans = [
      { traceId: Buffer.alloc(16, 1), spanId: Buffer.alloc(8, 1) },
      { traceId: Buffer.alloc(3, 1), spanId: Buffer.alloc(8, 1) },
    ];
    const body = encodeReference('TracesData', { resourceSpans: [{ scopeSpans: [{ spans }] }] });
    const answer = await client.export(Buffer.from(body));
    expect(answer.code).toBe(0);
    expect(referenceObject('ExportTraceServiceResponse', answer.body)).toEqual({
      partialSuccess: { rejectedSpans: '1', errorMessage: 'span 1: trace id must be 16 bytes, not 3' },
    });
  });

  test('an export from which no span is read is OK with a warning', async () => {
    const answer = await client.export(Buffer.from(encodeReference('TracesData', { resourceSpans: [{}] })));
    expect(answer.code).toBe(0);
    expect(referenceObject('ExportTraceServiceResponse', answer.body)).toEqual({
      partialSuccess: { errorMessage: expect.stringMatching(/^the request held no spans/) },
    });
    expect(await node.metric('quorate_otlp_exports_without_spans_total{protocol="grpc"}')).toBe(1);
  });

  test('damage is INVALID_ARGUMENT with a Status of the same code', async () => {
    const answer = await client.export(Buffer.from([0x0a, 0x7f, 0x01]));
    expect(answer).toMatchObject({ code: 3, message: expect.stringContaining('damaged') });
    expect(referenceObject('RpcStatus', answer.details)).toEqual({
      code: 3,
      message: answer.message,
      details: [{ typeUrl: 'type.googleapis.com/google.rpc.BadRequest', value: expect.any(String) }],
    });
  });

  test('too large is RESOURCE_EXHAUSTED without RetryInfo, before or after inflation', async () => {
    const zipping = new GrpcClient(node.grpcAddress, { gzip: true });
    const large = Buffer.alloc(limits.requestBytesMax + 1);
    for (const answer of [await client.export(large), await zipping.export(large)]) {
      expect(answer).toMatchObject({ code: 8 });
      expect(answer.details.includes(retryInfo)).toBe(false);
    }
    zipping.close();
  });

  test('twenty calls at once on one connection', async () => {
    const exports = Array.from({ length: 20 }, () => createSmallExport(random, { spans: 100 }));
    const answers = await Promise.all(exports.map(async ({ body }) => client.export(body)));
    expect(answers.every(({ code }) => code === 0)).toBe(true);
  });

  test('an unknown method is UNIMPLEMENTED, and other signals hear how to turn them off', async () => {
    expect((await client.call('/some.Service/Call', Buffer.alloc(0))).code).toBe(12);
    for (const service of [
      'metrics.v1.MetricsService',
      'logs.v1.LogsService',
      'profiles.v1development.ProfilesService',
    ])
      expect(await client.call(`/opentelemetry.proto.collector.${service}/Export`, Buffer.alloc(0))).toMatchObject({
        code: 12,
        message: expect.stringContaining('OTEL_METRICS_EXPORTER=none OTEL_LOGS_EXPORTER=none'),
      });
  });

  test('is counted', async () => {
    const before = await node.metric('quorate_otlp_requests_total{protocol="grpc",encoding="protobuf",code="ok"}');
    await client.export(createSmallExport(random, { spans: 1 }).body);
    expect(await node.metric('quorate_otlp_requests_total{protocol="grpc",encoding="protobuf",code="ok"}')).toBe(
      before + 1,
    );
  });
});

test('a full admission budget is UNAVAILABLE, without a time that nobody knows', async () => {
  const small = await OneNode.start({ requestBytesMax: 1 << 20, admissionBytesMax: 1.5 * (1 << 20) });
  const blocking = new Http2(small.grpcAddress);
  const other = new GrpcClient(small.grpcAddress);
  // Two calls announce a mebibyte each and send none of it: there is room for one.
  const half = blocking.begin({ 'content-type': 'application/grpc' });
  half.write(prefix(0, 1 << 20));
  await eventually('the first to be admitted', async () => (await small.metric('quorate_admitted_bytes')) === 1 << 20);
  const refused = await other.export(Buffer.alloc(1 << 20));
  expect(refused).toMatchObject({ code: 14, message: expect.stringContaining('later') });
  expect(refused.details.includes(retryInfo)).toBe(false);
  expect(await small.metric('quorate_limits_met_total{limit="admissionBytesMax"}')).toBe(1);
  half.close();
  await eventually('the room to be free', async () => (await small.metric('quorate_admitted_bytes')) === 0);
  expect((await other.export(createSmallExport(random, { spans: 1 }).body)).code).toBe(0);
  blocking.close();
  other.close();
  await small.stop();
});

describe('health', () => {
  const service = (name: string): Buffer => Buffer.from([0x0a, name.length, ...Buffer.from(name)]);
  const serving = Buffer.from([8, 1]);

  test('Check: serving for the node and the service, NOT_FOUND for another', async () => {
    expect((await client.call(`${healthPath}Check`, Buffer.alloc(0))).body).toEqual(serving);
    const ours = service('opentelemetry.proto.collector.trace.v1.TraceService');
    expect((await client.call(`${healthPath}Check`, ours)).body).toEqual(serving);
    expect((await client.call(`${healthPath}Check`, service('other'))).code).toBe(5);
  });

  test('Watch: the status now, SERVICE_UNKNOWN for another', async () => {
    const watch = async (body: Buffer): Promise<Buffer[]> =>
      client.watch(`${healthPath}Watch`, body, 1, () => undefined);
    expect(await watch(Buffer.alloc(0))).toEqual([serving]);
    expect(await watch(service('other'))).toEqual([Buffer.from([8, 3])]);
  });
});

/** An HTTP/2 client without manners. */
class Http2 {
  readonly session: ClientHttp2Session;
  constructor(address: string) {
    this.session = connect(`http://${address}`);
    this.session.on('error', () => undefined);
  }

  begin(headers: Record<string, string>) {
    const stream = this.session.request({ ':method': 'POST', ':path': exportPath, te: 'trailers', ...headers });
    stream.on('error', () => undefined);
    return stream;
  }

  /** Sends one whole request and resolves with its headers, trailers among them, and body. */
  async send(
    headers: Record<string, string>,
    body: Uint8Array,
  ): Promise<{ headers: IncomingHttpHeaders; body: Buffer }> {
    const stream = this.begin(headers);
    let answer: IncomingHttpHeaders = {};
    stream.on('response', (received: IncomingHttpHeaders) => (answer = { ...answer, ...received }));
    stream.on('trailers', (received: IncomingHttpHeaders) => (answer = { ...answer, ...received }));
    const parts: Buffer[] = [];
    stream.on('data', (part: Buffer) => parts.push(part));
    stream.end(body);
    await once(stream, 'close');
    return { headers: answer, body: Buffer.concat(parts) };
  }

  close(): void {
    this.session.destroy();
  }
}

function prefix(flag: number, length: number): Buffer {
  const bytes = Buffer.alloc(5, flag);
  bytes.writeUInt32BE(length, 1);
  return bytes;
}

describe('calls that grpc-js would not make', () => {
  let http2: Http2;
  beforeAll(() => {
    http2 = new Http2(node.grpcAddress);
  });
  afterAll(() => http2.close());

  const { body } = createSmallExport(new SeededRandom(22), { spans: 1 });
  const framed = Buffer.concat([prefix(0, body.length), body]);
  const grpc = { 'content-type': 'application/grpc' };
  const packed = (compressed: Uint8Array): Buffer => Buffer.concat([prefix(1, compressed.length), compressed]);
  /** The length as a varint of two bytes, and a literal of all of it. */
  const snappyHead = Buffer.of((body.length & 127) | 128, body.length >> 7, 61 << 2, 0, 0);
  snappyHead.writeUInt16LE(body.length - 1, 3);
  const calls: [string, Record<string, string>, Uint8Array, string, string][] = [
    ['gzip', { ...grpc, 'grpc-encoding': 'gzip' }, packed(gzipSync(body)), '0', ''],
    ['deflate', { ...grpc, 'grpc-encoding': 'deflate' }, packed(deflateSync(body)), '0', ''],
    ['zstd', { ...grpc, 'grpc-encoding': 'zstd' }, packed(zstdCompressSync(body)), '0', ''],
    ['snappy', { ...grpc, 'grpc-encoding': 'snappy' }, packed(Buffer.concat([snappyHead, body])), '0', ''],
    ['an encoding that is not used', { ...grpc, 'grpc-encoding': 'lz4' }, framed, '0', ''],
    ['one span', { 'content-type': 'Application/gRPC+proto' }, framed, '0', ''],
    ['a message cut short', grpc, framed.subarray(0, -1), '3', 'did not arrive'],
    ['a prefix cut short', grpc, framed.subarray(0, 3), '3', 'without a message'],
    ['no message', grpc, Buffer.alloc(0), '3', 'without a message'],
    ['two messages', grpc, Buffer.concat([framed, framed]), '3', 'more than one'],
    ['an unknown flag', grpc, prefix(2, 0), '3', 'flags 2'],
    ['compressed, but not how', grpc, prefix(1, 0), '12', 'grpc-encoding'],
    ['an unknown encoding', { ...grpc, 'grpc-encoding': 'lz4' }, prefix(1, 0), '12', 'zstd, snappy'],
    [
      'not gzip',
      { ...grpc, 'grpc-encoding': 'gzip' },
      Buffer.concat([prefix(1, 5), Buffer.from('plain')]),
      '3',
      'gzip',
    ],
    ['a length of 4 GiB', grpc, prefix(0, 0xffff_ffff), '8', 'larger than'],
    ['a timeout that is none', { ...grpc, 'grpc-timeout': 'soon' }, framed, '3', 'grpc-timeout'],
    ['a timeout of 11,000 years', { ...grpc, 'grpc-timeout': '99999999H' }, framed, '0', ''],
  ];
  test.each(calls)('%s', async (_, headers, sent, status, message) => {
    const answer = await http2.send(headers, sent);
    expect([answer.headers[':status'], answer.headers['grpc-status']]).toEqual([200, status]);
    expect(decodeURIComponent(String(answer.headers['grpc-message'] ?? ''))).toContain(message);
  });

  test('a large body that is refused does not stop the connection', async () => {
    const stream = http2.begin(grpc);
    stream.write(prefix(0, 0xffff_ffff));
    stream.write(Buffer.alloc(200_000));
    await once(stream, 'close');
    expect((await http2.send(grpc, framed)).headers['grpc-status']).toBe('0');
  });

  test('a client that goes away in the middle of its message gives its room back', async () => {
    const stream = http2.begin(grpc);
    stream.write(prefix(0, 1_000_000));
    await eventually('admission', async () => (await node.metric('quorate_admitted_bytes')) === 1_000_000);
    stream.close(8);
    await eventually('the room to be free', async () => (await node.metric('quorate_admitted_bytes')) === 0);
  });

  test('HTTP/2 that is not gRPC is told so, however much it sends', async () => {
    const web = { 'content-type': 'application/x-protobuf', ':path': '/v1/traces' };
    for (const sent of [body, Buffer.alloc(300_000)]) {
      const answer = await http2.send(web, sent);
      expect([answer.headers[':status'], answer.body.toString()]).toEqual([415, expect.stringContaining(httpPort())]);
    }
    expect((await http2.send(grpc, framed)).headers['grpc-status']).toBe('0');
  });
});

test.each(['application/grpc', 'text/plain'])('a call of %s that is cancelled at once does no harm', async (type) => {
  const http2 = new Http2(node.grpcAddress);
  await once(http2.session, 'connect');
  for (let n = 0; n < 20; n += 1) http2.begin({ 'content-type': type }).close(constants.NGHTTP2_CANCEL);
  // An error that nobody catches would stop a node. Vitest fails because of it.
  expect((await http2.send({ 'content-type': type }, prefix(0, 0))).headers[':status']).toBeDefined();
  http2.close();
});

test('one connection may have only a few health checks that do not end', async () => {
  const http2 = new Http2(node.grpcAddress);
  const grpc = { 'content-type': 'application/grpc' };
  const watches = Array.from({ length: limits.healthCallsPerConnectionMax }, () => {
    const stream = http2.begin({ ...grpc, ':path': `${healthPath}Watch` });
    stream.end(prefix(0, 0));
    return stream;
  });
  await Promise.all(watches.map((stream) => once(stream, 'data')));
  const check = async (): Promise<unknown> =>
    (await http2.send({ ...grpc, ':path': `${healthPath}Check` }, prefix(0, 0))).headers['grpc-status'];
  expect(await check()).toBe('8');
  watches[0]?.close(constants.NGHTTP2_CANCEL);
  await eventually('room for another one', async () => (await check()) === '0');
  http2.close();
});

const httpPort = (): string => `port ${node.node.http.port}, path /v1/traces`;

describe('another protocol', () => {
  /** Sends bytes to the gRPC port and resolves with all that comes back, once the other side has closed without a reset. */
  async function answerTo(...parts: (string | Buffer)[]): Promise<string> {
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

  test('HTTP/1 gets an HTTP/1 answer that names the right port, and one log line', async () => {
    const head = 'POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-length: 100000\r\n\r\n';
    for (const parts of [
      [head, Buffer.alloc(100_000)],
      ['P', 'O', head.slice(2)],
    ]) {
      const answer = await answerTo(...parts);
      expect(answer).toMatch(/^HTTP\/1\.1 400 Bad Request\r\n/);
      expect(answer.split('\r\n\r\n')[1]).toContain(httpPort());
    }
    expect(warnings.filter((line) => line.includes('HTTP to the gRPC port'))).toEqual([
      expect.stringContaining(httpPort()),
    ]);
  });

  test('TLS gets a closed connection, and one log line', async () => {
    const hello = Buffer.from('160301020001', 'hex');
    for (let n = 0; n < 2; n += 1) expect(await answerTo(hello, Buffer.alloc(512))).toBe('');
    expect(warnings.filter((line) => line.includes('TLS'))).toEqual([expect.stringContaining('INSECURE=true')]);
  });
});

test('a message that does not come in time is given up', async () => {
  const impatient = await OneNode.start({ headersTimeoutMs: 1_000, requestTimeoutMs: 2_000 });
  const http2 = new Http2(impatient.grpcAddress);
  const stream = http2.begin({ 'content-type': 'application/grpc' });
  stream.write(prefix(0, 100));
  const [headers] = await once(stream, 'response');
  expect(headers).toMatchObject({ 'grpc-status': '14' });
  await once(stream.resume(), 'close');
  await eventually('the room to be free', async () => (await impatient.metric('quorate_admitted_bytes')) === 0);
  expect(await impatient.metric('quorate_limits_met_total{limit="requestTimeoutMs"}')).toBe(1);
  http2.close();
  await impatient.stop();
});

test('a stop lets a call in flight finish and ends idle connections', async () => {
  const stopping = await OneNode.start();
  const http2 = new Http2(stopping.grpcAddress);
  const { body } = createSmallExport(random, { spans: 1 });
  const stream = http2.begin({ 'content-type': 'application/grpc' });
  const trailers = once(stream, 'trailers');
  stream.write(prefix(0, body.length));
  await eventually('admission', async () => (await stopping.metric('quorate_admitted_bytes')) === body.length);
  const stopped = stopping.stop();
  stream.end(body);
  stream.resume();
  expect((await trailers)[0]).toMatchObject({ 'grpc-status': '0' });
  await stopped;
});

describe('a stop is not held up', () => {
  /** Stops the node and says whether that took less than the patience for requests in flight. */
  async function stopsAtOnce(node_: OneNode): Promise<boolean> {
    let isLate = false;
    const late = setTimeout(() => (isLate = true), limits.stopPatienceMs - 1_000);
    await node_.stop();
    clearTimeout(late);
    return !isLate;
  }

  test('by a Watch: it is told, and ended', async () => {
    const watched = await OneNode.start();
    const http2 = new Http2(watched.grpcAddress);
    const stream = http2.begin({ 'content-type': 'application/grpc', ':path': `${healthPath}Watch` });
    const received: Buffer[] = [];
    stream.on('data', (part: Buffer) => received.push(part));
    stream.end(prefix(0, 0));
    await once(stream, 'data');
    expect(await stopsAtOnce(watched)).toBe(true);
    expect(Buffer.concat(received)).toEqual(
      Buffer.concat([prefix(0, 2), Buffer.of(8, 1), prefix(0, 2), Buffer.of(8, 2)]),
    );
    http2.close();
  });

  test('by connections that say nothing', async () => {
    const quiet = await OneNode.start();
    const sockets = [quiet.node.grpc.port, quiet.node.http.port].map((port) => connectTcp(port, '127.0.0.1'));
    await Promise.all(sockets.map(async (socket) => once(socket, 'connect')));
    expect(await stopsAtOnce(quiet)).toBe(true);
    for (const socket of sockets) socket.destroy();
  });

  test('for longer than its patience by a peer that has vanished', async () => {
    const left = await OneNode.start();
    const socket = connectTcp({ port: left.node.grpc.port, host: '127.0.0.1', allowHalfOpen: true });
    // Enough of HTTP/2 for a session, and then it neither reads nor closes.
    socket.write(
      Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), Buffer.from('000000040000000000', 'hex')]),
    );
    await eventually('the session', async () => (await left.metric('quorate_connections{protocol="grpc"}')) === 1);
    socket.pause();
    await left.stop();
    socket.destroy();
  });
});

test('calls that are refused leave no connection behind', async () => {
  const before = await node.metric('quorate_connections{protocol="grpc"}');
  for (let n = 0; n < 20; n += 1) {
    const http2 = new Http2(node.grpcAddress);
    const stream = http2.begin({ 'content-type': n % 2 === 0 ? 'application/grpc' : 'application/json' });
    stream.write(prefix(0, 0xffff_ffff));
    stream.write(Buffer.alloc(20_000));
    await Promise.race([once(stream, 'response'), once(stream, 'close')]);
    http2.close();
  }
  await eventually(
    'the connections to be gone',
    async () => (await node.metric('quorate_connections{protocol="grpc"}')) === before,
  );
});
