/** The gRPC server: OTLP exports of traces and logs, Jaeger's read methods and the standard health service. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import {
  constants,
  createServer,
  type Http2Session,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import { pipeline } from 'node:stream/promises';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import { formatGapHeaders } from '../../common/gap-encoding.ts';
import type { Gap } from '../../common/gaps.ts';
import { limits as fixedLimits } from '../../common/limits.ts';
import { KiB } from '../../common/units.ts';
import type { Signal } from '../../otlp/constants.ts';
import { encodeExportResponse } from '../../otlp/responses.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Address } from '../../platform/pipe.ts';
import type { ReadAccess } from '../../otlp/services.ts';
import type { TraceReadApi, TraceService } from '../../service/trace-store.ts';
import { asQuorateError, toExportRejection, toRpcStatus, describeUnsupportedSignal } from '../http/error-responses.ts';
import type { ServerOptions } from '../api-options.ts';
import { limitConnections } from '../http/connections.ts';
import { describeClient } from '../auth/audit.ts';
import type { Principal, RequestMetadata, Role } from '../auth/authorizer.ts';
import { getTempoStreamingHint } from '../http/grpc-rejection.ts';
import { lingerAndClose, sniffConnections, type DetectedProtocol } from '../http/protocol-detection.ts';
import { requireTls, tlsRequiredMessage } from '../http/tls.ts';
import { describeJaegerCall, type JaegerDeps, jaegerMethods, type JaegerMethod } from '../jaeger/grpc-methods.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import { ChunkReader } from './chunk-reader.ts';
import {
  sendUnaryResponse,
  startResponse,
  failCall,
  encodeGrpcFrame,
  canRespond,
  closeAfterResponse,
  grpcStatusNames,
  readMessagePrefix,
  parseGrpcTimeoutMs,
} from './grpc-framing.ts';
import { checkHealth, type HealthOptions, type HealthWatch, watchHealth } from './grpc-health.ts';
import { type IncomingBody, codingNames, parseContentCoding, readBody } from './request-body.ts';
import { sendRawResponse } from '../http/wrong-endpoint.ts';

const traceService = 'opentelemetry.proto.collector.trace.v1.TraceService';
const methodPaths = {
  export: `/${traceService}/Export`,
  exportLogs: '/opentelemetry.proto.collector.logs.v1.LogsService/Export',
  check: '/grpc.health.v1.Health/Check',
  watch: '/grpc.health.v1.Health/Watch',
} as const;
/** The role that each method requires. */
export const methodRoles: Readonly<Record<string, Role>> = {
  [methodPaths.export]: 'write',
  [methodPaths.exportLogs]: 'write',
  [methodPaths.check]: 'open',
  [methodPaths.watch]: 'open',
  ...Object.fromEntries([...jaegerMethods.keys()].map((path) => [path, 'read'])),
};
/** The OTLP services for the signals that a server may not accept. */
const otherSignalPathPattern = /^\/opentelemetry\.proto\.collector\.(metrics|logs|profiles)\./;
const acceptedEncodings = `identity, ${codingNames}`;
const readTimeoutMessage = 'query timed out: narrow the time range, or set a longer gRPC deadline';
const deadlineExceededCode = 4;
const failedPreconditionCode = 9;
/** A health check request contains only a service name. */
const maxHealthRequestBytes = 4 * KiB;
/** A query contains a service and some tags, or a list of trace IDs. */
const maxQueryBytes = 64 * KiB;
/** HTTP/2 flow control windows, per call and per connection. */
const streamWindowBytes = 256 * KiB;
const connectionWindowBytes = 1024 * KiB;

/** A GOAWAY with this stream ID stops the client from starting new calls, without failing any that are in flight. */
const maxStreamId = 2 ** 31 - 1;
/** Time allowed for calls that the client started before it received the GOAWAY. */
const goawayGraceMs = 2_000;

export interface GrpcServer {
  /** See `ConnectionManager.listen`. */
  listen(address: Address): Promise<Address>;
  /** See `ConnectionManager.close`. */
  close(): Promise<void>;
}

export interface GrpcOptions extends Omit<ServerOptions, 'corsOrigins' | 'hostRules'>, JaegerDeps {
  readonly store: Pick<TraceService, 'ready' | 'unconfirmedWriteError'> & {
    /** `signal` is aborted when the call has ended. */
    readonly getScopedReadApi: (
      access: ReadAccess,
      call: { readonly principal: Principal; readonly signal: AbortSignal },
    ) => TraceReadApi;
  };
  /** A gateway's handlers for exports of other signals, such as metrics, by method path. Each returns the response. */
  readonly signals?: ReadonlyMap<string, (body: IncomingBody) => Promise<Uint8Array>>;
}

/** Creates the gRPC server, without starting to listen. */
export function createGrpcServer(options: GrpcOptions): GrpcServer {
  const { clock, limits, metrics } = options;
  const watches = new Set<HealthWatch>();
  const callOptions: CallOptions = { ...options, watches, healthCallCounts: new WeakMap() };
  const sessions = new Set<ServerHttp2Session>();
  const server = createServer({
    settings: { maxConcurrentStreams: fixedLimits.streamsPerConnectionMax, initialWindowSize: streamWindowBytes },
  });
  if (options.tls === null)
    sniffConnections(server, {
      clock,
      idleTimeoutMs: fixedLimits.idleTimeoutMs,
      intercept: (socket, protocol) => rejectNonHttp2Client(socket, protocol, options),
    });
  else requireTls(server, options.tls, { ...options, protocol: 'grpc' });
  const connections = limitConnections(server, {
    clock,
    protocol: 'grpc',
    maxPerSource: limits.connectionsPerSourceMax,
    maxTotal: options.maxConnections,
    metrics,
  });
  server.on('session', (session: ServerHttp2Session) => {
    sessions.add(session);
    session.setLocalWindowSize(connectionWindowBytes);
    session.setTimeout(fixedLimits.idleTimeoutMs, () => session.close());
    const cancelAgeTimer = clock.after(options.getMaxConnectionAgeMs(), () => drainSession(session, clock));
    session.once('close', () => {
      cancelAgeTimer();
      sessions.delete(session);
    });
  });
  // Ignore connection errors: the client detects them itself.
  server.on('sessionError', () => undefined);
  server.on('stream', (stream: ServerHttp2Stream, headers, _flags, rawHeaders) => {
    stream.on('error', () => undefined);
    // The client may have canceled the call in the packet that started it, in which case responding would throw.
    if (!canRespond(stream)) return;
    const metadata = { headers, rawHeaders, socket: stream.session?.socket };
    if (options.tls?.allowsPlaintext === false && stream.session?.encrypted !== true)
      failCall(stream, { code: failedPreconditionCode, message: tlsRequiredMessage });
    else if (isGrpc(headers)) void new GrpcCall(stream, metadata, callOptions).serve();
    else rejectNonGrpcRequest(stream, options);
  });
  return {
    listen: (address) =>
      connections.listen(address, (bindAddress) => {
        server.listen(bindAddress);
        return once(server, 'listening');
      }),
    close: () =>
      connections.close(() => {
        const closePromise = once(server, 'close');
        server.close();
        for (const watch of watches) watch.end();
        // A closing session waits for its client, which may have vanished. The shutdown timeout then destroys its
        // socket.
        for (const session of sessions) session.close();
        return closePromise;
      }),
  };
}

/** Closes a session gracefully: serves the calls in flight, and makes the client reconnect for its next call. */
export function drainSession(session: ServerHttp2Session, clock: Clock): void {
  // The session was destroyed in this event loop iteration and has not emitted `close` yet. Its methods would throw.
  if (session.destroyed) return;
  session.goaway(constants.NGHTTP2_NO_ERROR, maxStreamId);
  const cancel = clock.after(goawayGraceMs, () => session.close());
  session.once('close', cancel);
}

function isGrpc(headers: IncomingHttpHeaders): boolean {
  return /^application\/grpc(?:\+|;|$)/i.test(headers['content-type'] ?? '');
}

/** The error message for a client that sent OTLP/HTTP to this port. */
const formatWrongPortMessage = ({ ports }: GrpcOptions): string =>
  `this port accepts only gRPC: send OTLP/HTTP to port ${ports.http}, path /v1/traces`;

function warnAboutHttpClient(clientAddress: string | undefined, { warnings, ports }: GrpcOptions): void {
  warnings.warn(
    clientAddress ?? '',
    `rejected HTTP request on the gRPC port: configure the client to use port ${ports.http}, path /v1/traces`,
  );
}

/** Rejects an HTTP/2 request that is not gRPC, with the status that the gRPC protocol specifies. */
function rejectNonGrpcRequest(stream: ServerHttp2Stream, options: GrpcOptions): void {
  warnAboutHttpClient(stream.session?.socket.remoteAddress, options);
  stream.respond({ ':status': 415, 'content-type': 'text/plain' });
  stream.end(`${formatWrongPortMessage(options)}\n`);
  closeAfterResponse(stream);
  stream.resume();
}

/** Rejects an HTTP/1 or TLS client and returns true. Returns false for any other client. */
function rejectNonHttp2Client(socket: Socket, protocol: DetectedProtocol, options: GrpcOptions): boolean {
  if (protocol === 'http/1') {
    warnAboutHttpClient(socket.remoteAddress, options);
    sendRawResponse(socket, 400, formatWrongPortMessage(options));
  } else if (protocol === 'tls') {
    options.warnings.warn(
      socket.remoteAddress ?? '',
      'rejected TLS connection on the plaintext gRPC port: set OTEL_EXPORTER_OTLP_INSECURE=true in the client, or start this node with --tls',
    );
    socket.end();
  } else return false;
  lingerAndClose(socket, options.clock);
  return true;
}

interface CallOptions extends GrpcOptions {
  readonly watches: Set<HealthWatch>;
  /** Number of health checks in progress on each connection. */
  readonly healthCallCounts: WeakMap<Http2Session, number>;
}

/** Serves one call, from its headers to its final status. */
class GrpcCall {
  readonly #stream: ServerHttp2Stream;
  readonly #metadata: RequestMetadata;
  readonly #headers: IncomingHttpHeaders;
  readonly #path: string;
  /** The request body. */
  readonly #chunks: ChunkReader;
  readonly #options: CallOptions;
  readonly #startMs: number;

  constructor(stream: ServerHttp2Stream, metadata: RequestMetadata, options: CallOptions) {
    this.#startMs = options.clock.monotonicMs();
    this.#stream = stream;
    this.#metadata = metadata;
    this.#headers = metadata.headers;
    this.#path = this.#headers[':path'] ?? '';
    this.#options = options;
    this.#chunks = new ChunkReader(stream);
  }

  async serve(): Promise<void> {
    const { clock, limits } = this.#options;
    const stream = this.#stream;
    let cancelDeadline = (): void => undefined;
    // The message has the same read timeout as an HTTP body. The client's own deadline may be earlier.
    const cancelReadTimeout = clock.after(limits.requestTimeoutMs, () => {
      this.#fail(
        new QuorateError('unavailable', 'timed out while receiving the message: retry the request', {
          limit: 'requestTimeoutMs',
        }),
      );
      closeAfterResponse(stream);
    });
    stream.on('end', cancelReadTimeout);
    stream.on('close', () => {
      cancelReadTimeout();
      cancelDeadline();
    });
    try {
      const timeoutMs = parseGrpcTimeoutMs(this.#headers['grpc-timeout']);
      if (timeoutMs !== null) {
        const marginMs = Math.min(fixedLimits.grpcDeadlineMarginMs, timeoutMs / 4);
        cancelDeadline = clock.after(timeoutMs - marginMs, () => this.#respondBeforeDeadline());
      }
      await this.#dispatch();
    } catch (error) {
      this.#fail(error);
    }
    if (stream.readableEnded || !stream.writableEnded) return;
    // The response was sent before the whole message was read. Discard the rest, because a stream with unread bytes
    // never ends.
    await this.#chunks.return();
    closeAfterResponse(stream);
    stream.resume();
  }

  async #dispatch(): Promise<void> {
    const { audit, clock, authorizer, signals, store } = this.#options;
    const path = this.#path;
    const handleSignal = signals?.get(path);
    const isServed =
      Object.hasOwn(methodRoles, path) && (path !== methodPaths.exportLogs || this.#exportSignal !== null);
    const role = handleSignal !== undefined ? 'write' : isServed ? methodRoles[path] : undefined;
    if (role === undefined)
      throw new QuorateError(
        'method-not-allowed',
        otherSignalPathPattern.test(path)
          ? describeUnsupportedSignal(otherSignalPathPattern.exec(path)?.[1] ?? '')
          : (getTempoStreamingHint(path) ??
              `unknown gRPC method ${path.slice(0, 200)}: send traces to ${methodPaths.export}`),
      );
    const principal = await audit.runAuthorization(
      () => ({ address: this.#metadata.socket?.remoteAddress, request: path }),
      () => authorizer.authorize(this.#metadata, role),
    );
    if (handleSignal !== undefined) {
      sendUnaryResponse(this.#stream, await handleSignal(await this.#openBody()));
      return;
    }
    if (this.#exportSignal !== null) return this.#serveExport(this.#exportSignal, principal);
    const method = jaegerMethods.get(path);
    if (method !== undefined) return this.#serveRead(method, principal);
    this.#admitHealthCall();
    const healthOptions: HealthOptions = { clock, isReady: () => store.ready, services: [traceService] };
    if (path === methodPaths.watch) return this.#serveWatch(healthOptions);
    sendUnaryResponse(this.#stream, checkHealth(await this.#readSmallMessage(), healthOptions));
  }

  /** Serves a server-streaming method that reads spans. */
  async #serveRead(method: JaegerMethod, principal: Principal): Promise<void> {
    const { audit, store, tenants } = this.#options;
    tenants.countQuery(principal.tenants);
    const stream = this.#stream;
    const call = { ...describeClient(principal), address: this.#metadata.socket?.remoteAddress, request: this.#path };
    let parameters: Record<string, string> = {};
    const logRead = (status: number): void => {
      const wasCanceled = !stream.headersSent && (stream.closed || stream.destroyed);
      audit.logGrpcRead({ ...call, asked: parameters, status: wasCanceled ? null : status });
    };
    // Disconnect a stalled client, which would otherwise hold its permit of the large-lookup semaphore indefinitely.
    stream.setTimeout(fixedLimits.answerStallMs, () => stream.close(constants.NGHTTP2_CANCEL));
    try {
      const request = await this.#readSmallMessage(maxQueryBytes);
      parameters = describeJaegerCall(this.#path, request);
      const controller = new AbortController();
      stream.once('close', () => controller.abort(new QuorateError('unavailable', 'the call has ended')));
      const reads = store.getScopedReadApi(principal, { principal, signal: controller.signal });
      const gaps: Gap[] = [];
      const messages = method(request, reads, { ...this.#options, reportGaps: (found) => void gaps.push(...found) });
      try {
        const firstResult = await messages.next();
        startResponse(stream, formatGapHeaders(gaps));
        await pipeline(encodeFrames(firstResult, messages), stream);
      } finally {
        // If the client has disconnected, the generator may be unfinished. Close it to release its large-lookup permit.
        void messages.return().catch(() => undefined);
      }
      logRead(200);
    } catch (error) {
      const hasDisconnected = (error as NodeJS.ErrnoException).code === 'ERR_STREAM_PREMATURE_CLOSE';
      const code = error instanceof QuorateError ? error.code : 'internal';
      logRead(hasDisconnected ? 200 : errorCodes[code].http);
      if (!hasDisconnected) throw error;
    }
  }

  async #serveExport(signal: Signal, principal: Principal): Promise<void> {
    const { ingestPipeline } = this.#options;
    const client = { address: this.#metadata.socket?.remoteAddress, userAgent: this.#headers['user-agent'] };
    const body = await this.#openBody();
    const acknowledgement = await ingestPipeline.ingest({
      signal,
      protocol: 'grpc',
      encoding: 'protobuf',
      body,
      client,
      principal,
    });
    const response = encodeExportResponse('protobuf', acknowledgement);
    const { mode } = acknowledgement;
    const wasSent = sendUnaryResponse(this.#stream, response, mode === undefined ? {} : { 'quorate-mode': mode });
    if (wasSent) this.#recordExport(acknowledgement.rejectedSpans === 0 ? 'ok' : 'partial', 0);
  }

  /** Records the metrics and the self-trace span of a finished export. */
  #recordExport(code: Parameters<ServerMetrics['countExport']>[2], status: number): void {
    const { clock, metrics, selfTraces } = this.#options;
    const durationMs = clock.monotonicMs() - this.#startMs;
    const name = this.#path.slice(1);
    const statusName = grpcStatusNames[status] ?? '';
    metrics.countExport('grpc', 'protobuf', code);
    metrics.recordGrpcCall(durationMs, name, statusName);
    // The second name is deprecated, but saved queries may use it.
    const attributes = { 'rpc.status_code': statusName, 'rpc.response.status_code': statusName };
    selfTraces?.traceExport(this.#headers, { name, durationMs, attributes, failed: status !== 0 });
  }

  /** Reads the message prefix, and returns the payload as an unread body. */
  async #openBody(): Promise<IncomingBody> {
    const { isCompressed, length, source } = await readMessagePrefix(this.#chunks);
    if (!isCompressed) return { source, coding: null, declaredBytes: length };
    const name = this.#headers['grpc-encoding'];
    const coding = parseContentCoding(typeof name === 'string' ? name : undefined);
    // A compressed message cannot be decoded unless `grpc-encoding` names its compression.
    if (coding == null) throw new QuorateError('unsupported-encoding', `grpc-encoding must be one of ${codingNames}`);
    return { source, coding, declaredBytes: length };
  }

  /** Limits the health calls per connection, because they need no credentials and a `Watch` never ends. */
  #admitHealthCall(): void {
    const { healthCallCounts } = this.#options;
    const { session } = this.#stream;
    if (session === undefined) return;
    const count = (healthCallCounts.get(session) ?? 0) + 1;
    if (count > fixedLimits.healthCallsPerConnectionMax)
      throw new QuorateError('overloaded', 'too many concurrent health checks on this connection', {
        limit: 'healthCallsPerConnectionMax',
      });
    healthCallCounts.set(session, count);
    this.#stream.once('close', () => healthCallCounts.set(session, (healthCallCounts.get(session) ?? 1) - 1));
  }

  async #readSmallMessage(requestBytesMax = maxHealthRequestBytes): Promise<Uint8Array> {
    const limits = { requestBytesMax, inflationRatioMax: 1 };
    return (await readBody(await this.#openBody(), limits, () => true)).bytes;
  }

  /** The signal that the call exports to the ingest pipeline, or null. */
  get #exportSignal(): Signal | null {
    const { ingestPipeline, signals } = this.#options;
    if (this.#path === methodPaths.export) return 'traces';
    const isStored =
      this.#path === methodPaths.exportLogs && ingestPipeline.acceptsLogs && signals?.has(this.#path) !== true;
    return isStored ? 'logs' : null;
  }

  /** True if the call exports traces or another signal. */
  get #isExport(): boolean {
    return this.#exportSignal !== null || this.#options.signals?.has(this.#path) === true;
  }

  #fail(thrown: unknown): void {
    const { logger, metrics } = this.#options;
    const cause = asQuorateError(thrown, logger);
    // A gateway relays the 404 of a node that does not accept logs. Its equivalent in gRPC is UNIMPLEMENTED.
    const error = cause.code === 'no-such-path' ? new QuorateError('method-not-allowed', cause.message) : cause;
    const { status, headers } = this.#isExport ? toExportRejection(error) : { status: toRpcStatus(error), headers: {} };
    if (!this.#stream.headersSent) {
      if (this.#exportSignal !== null) this.#recordExport(error.code, status.code);
      metrics.countRejection(error);
    }
    failCall(this.#stream, status, { ...headers, 'grpc-accept-encoding': acceptedEncodings });
  }

  async #serveWatch(healthOptions: HealthOptions): Promise<void> {
    const { watches } = this.#options;
    const watch = watchHealth(this.#stream, await this.#readSmallMessage(), healthOptions);
    watches.add(watch);
    this.#stream.once('close', () => watches.delete(watch));
  }

  /** Fails the call just before the client's deadline, after which the client would not see the reason. */
  #respondBeforeDeadline(): void {
    const { store } = this.#options;
    if (this.#stream.readableEnded) {
      this.#fail(this.#isExport ? store.unconfirmedWriteError : new QuorateError('unavailable', readTimeoutMessage));
      return;
    }
    if (this.#exportSignal !== null) this.#recordExport('deadline-exceeded', deadlineExceededCode);
    const message = 'deadline exceeded while receiving the message: send smaller messages, or set a longer deadline';
    failCall(this.#stream, { code: deadlineExceededCode, message });
    closeAfterResponse(this.#stream);
  }
}

async function* encodeFrames(
  firstResult: IteratorResult<Uint8Array, void>,
  remainingMessages: AsyncGenerator<Uint8Array, void, void>,
): AsyncGenerator<Uint8Array, void, void> {
  if (firstResult.done === true) return;
  yield encodeGrpcFrame(firstResult.value);
  for await (const message of remainingMessages) yield encodeGrpcFrame(message);
}
