/** The gRPC server of a node: OTLP `TraceService/Export` and the standard health service, on HTTP/2. */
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
import { limits as fixedLimits } from '../../common/limits.ts';
import { encodeExportResponse } from '../../otlp/responses.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Address } from '../../platform/pipe.ts';
import type { Services } from '../../otlp/services.ts';
import type { TraceReads, TraceService } from '../../service/trace-store.ts';
import { asQuorateError, exportRefusal, rpcStatusOf, tracesOnly } from '../http/error-responses.ts';
import type { ServerOptions } from '../api-options.ts';
import { boundConnections } from '../http/connections.ts';
import { getIssuerField } from '../auth/audit.ts';
import type { Principal, RequestHead, Role } from '../auth/authorizer.ts';
import { streamingAdvice } from '../http/grpc-refusal.ts';
import { linger, lookFirst, type Spoken } from '../http/first-bytes.ts';
import { requireTls, useTls } from '../http/tls.ts';
import { type JaegerMeans, jaegerMethods, type JaegerMethod } from '../jaeger/grpc-methods.ts';
import type { Meters } from '../metrics/meters.ts';
import { answerCall, beginAnswer, failCall, frameOf, isOpen, readMessageHead, timeoutMsOf } from './grpc-framing.ts';
import { checkHealth, type HealthOptions, type Watch, watchHealth } from './grpc-health.ts';
import { type Body, bytesOf, codingNames, codingOf, readBody } from './request-body.ts';
import { endWith } from '../http/wrong-endpoint.ts';

const KiB = 1024;
const traceService = 'opentelemetry.proto.collector.trace.v1.TraceService';
const paths = {
  export: `/${traceService}/Export`,
  check: '/grpc.health.v1.Health/Check',
  watch: '/grpc.health.v1.Health/Watch',
} as const;
/** The methods of this server, each with the role that it needs. */
export const methodRoles: Readonly<Record<string, Role>> = {
  [paths.export]: 'write',
  [paths.check]: 'open',
  [paths.watch]: 'open',
  ...Object.fromEntries([...jaegerMethods.keys()].map((path) => [path, 'read'])),
};
/** The OTLP services for metrics, logs and profiles. Quorate stores traces only. */
const otherSignals = /^\/opentelemetry\.proto\.collector\.(metrics|logs|profiles)\./;
/** The names of the gRPC statuses, by their number. */
const statusNames =
  'OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED'.split(
    ' ',
  );
const acceptedEncodings = `identity, ${codingNames}`;
const deadlineExceeded = 4;
const failedPrecondition = 9;
/** A health request holds only the name of a service. */
const healthRequestBytesMax = 4 * KiB;
/** A search names a service and some tags, or traces by their ids. */
const queryBytesMax = 64 * KiB;
/** Bytes that a client may send before the node has read any of them: in one call, and on one connection. */
const streamWindowBytes = 256 * KiB;
const connectionWindowBytes = 1024 * KiB;

/** The highest id that a call can have. A client that is told this id begins no new calls, and loses none. */
const highestStream = 2 ** 31 - 1;
/** Calls that the client began before it was told arrive in this time. */
const lastCallsMs = 2_000;
/** The gRPC server as the node uses it. */
export interface GrpcServer {
  /** See `Connections.listenAt`. */
  listen(address: Address): Promise<Address>;
  /** See `Connections.close`. */
  close(): Promise<void>;
}

export interface GrpcOptions extends Omit<ServerOptions, 'corsOrigins'>, JaegerMeans {
  readonly store: Pick<TraceService, 'ready' | 'unconfirmed'> & {
    /** `signal` is aborted when the call has ended. */
    readonly readsFor: (
      services: Services,
      call: { readonly principal: Principal; readonly signal: AbortSignal },
    ) => TraceReads;
  };
  /** By path: what takes an export of another signal, such as metrics, and gives the answer. Only a gateway has any. */
  readonly signals?: ReadonlyMap<string, (body: Body) => Promise<Uint8Array>>;
}

/** Creates the gRPC server. It does not listen yet. */
export function createGrpcServer(options: GrpcOptions): GrpcServer {
  const { clock, limits, meters } = options;
  const watches = new Set<Watch>();
  const healthCalls = new WeakMap<Http2Session, number>();
  const sessions = new Set<ServerHttp2Session>();
  const server = createServer({
    settings: { maxConcurrentStreams: fixedLimits.streamsPerConnectionMax, initialWindowSize: streamWindowBytes },
  });
  if (options.tls === null)
    lookFirst(server, {
      clock,
      silenceMs: fixedLimits.idleTimeoutMs,
      takes: (socket, spoken) => refuseOther(socket, spoken, options),
    });
  else requireTls(server, options.tls, { ...options, protocol: 'grpc' });
  const connections = boundConnections(server, {
    clock,
    protocol: 'grpc',
    perSourceMax: limits.connectionsPerSourceMax,
    max: options.maxConnections,
    meters,
  });
  server.on('session', (session: ServerHttp2Session) => {
    sessions.add(session);
    session.setLocalWindowSize(connectionWindowBytes);
    session.setTimeout(fixedLimits.idleTimeoutMs, () => session.close());
    const cancelEnd = clock.after(options.connectionAgeMs(), () => endGently(session, clock));
    session.once('close', () => {
      cancelEnd();
      sessions.delete(session);
    });
  });
  // Nothing needs to be done about a broken connection: the client notices it.
  server.on('sessionError', () => undefined);
  server.on('stream', (stream, headers, _flags, rawHeaders) => {
    stream.on('error', () => undefined);
    // The client may have cancelled the call in the packet that began it. To answer it would throw.
    if (!isOpen(stream)) return;
    const head = { headers, rawHeaders, socket: stream.session?.socket };
    if (options.tls?.allowsPlain === false && stream.session?.encrypted !== true)
      failCall(stream, { code: failedPrecondition, message: useTls });
    else if (isGrpc(headers)) void new Call(stream, head, { ...options, watches, healthCalls }).serve();
    else refuseWeb(stream, options);
  });
  return {
    listen: (address) =>
      connections.listenAt(address, (one) => {
        server.listen(one);
        return once(server, 'listening');
      }),
    close: () =>
      connections.close(() => {
        const closed = once(server, 'close');
        server.close();
        for (const watch of watches) watch.end();
        // A session that closes waits for its client, which may have vanished. So its socket does not wait for it.
        for (const session of sessions) session.close();
        return closed;
      }),
  };
}

/** Takes the calls that are on their way, and then no more. The client connects again for its next call. */
export function endGently(session: ServerHttp2Session, clock: Clock): void {
  // It broke in this turn, and `close` has not come yet. Every other call would throw.
  if (session.destroyed) return;
  session.goaway(constants.NGHTTP2_NO_ERROR, highestStream);
  const cancel = clock.after(lastCallsMs, () => session.close());
  session.once('close', cancel);
}

function isGrpc(headers: IncomingHttpHeaders): boolean {
  return /^application\/grpc(?:\+|;|$)/i.test(headers['content-type'] ?? '');
}

/** The answer to a client that sent OTLP over HTTP to this port. */
const useHttp = ({ ports }: GrpcOptions): string =>
  `this port takes gRPC: send OTLP over HTTP to port ${ports.http}, path /v1/traces`;

function warnOfHttp(client: string | undefined, { warnings, ports }: GrpcOptions): void {
  warnings.warn(
    client ?? '',
    `a client sent HTTP to the gRPC port and was refused: make it send to port ${ports.http}, path /v1/traces`,
  );
}

/** Refuses an HTTP/2 request that is not gRPC, with the status that the gRPC protocol asks for. */
function refuseWeb(stream: ServerHttp2Stream, options: GrpcOptions): void {
  warnOfHttp(stream.session?.socket.remoteAddress, options);
  stream.respond({ ':status': 415, 'content-type': 'text/plain' });
  stream.end(`${useHttp(options)}\n`);
  stream.close(constants.NGHTTP2_NO_ERROR);
  stream.resume();
}

/** Refuses a client that speaks HTTP/1 or TLS, and returns true. Returns false for any other client. */
function refuseOther(socket: Socket, spoken: Spoken, options: GrpcOptions): boolean {
  if (spoken === 'http/1') {
    warnOfHttp(socket.remoteAddress, options);
    endWith(socket, 400, useHttp(options));
  } else if (spoken === 'tls') {
    options.warnings.warn(
      socket.remoteAddress ?? '',
      'a client used TLS on the gRPC port, which does not use it: set OTEL_EXPORTER_OTLP_INSECURE=true in the client, or start this node with --tls',
    );
    socket.end();
  } else return false;
  linger(socket, options.clock);
  return true;
}

interface CallOptions extends GrpcOptions {
  readonly watches: Set<Watch>;
  /** How many health checks are in progress, by connection. */
  readonly healthCalls: WeakMap<Http2Session, number>;
}

/** One call, from its headers to its status. */
class Call {
  readonly #stream: ServerHttp2Stream;
  readonly #head: RequestHead;
  readonly #headers: IncomingHttpHeaders;
  readonly #path: string;
  /** The bytes that the client sends. */
  readonly #chunks: AsyncGenerator<Uint8Array, void, void>;
  readonly #options: CallOptions;
  readonly #sinceMs: number;

  constructor(stream: ServerHttp2Stream, head: RequestHead, options: CallOptions) {
    this.#sinceMs = options.clock.monotonicMs();
    this.#stream = stream;
    this.#head = head;
    this.#headers = head.headers;
    this.#path = this.#headers[':path'] ?? '';
    this.#options = options;
    this.#chunks = bytesOf(stream);
  }

  async serve(): Promise<void> {
    const { clock, limits } = this.#options;
    const stream = this.#stream;
    let cancelDeadline = (): void => undefined;
    // A message must arrive in the same time as a body over HTTP. The client's own deadline may be earlier.
    const cancelReading = clock.after(limits.requestTimeoutMs, () => {
      this.#fail(
        new QuorateError('unavailable', 'the whole message did not arrive in time: send it again', {
          limit: 'requestTimeoutMs',
        }),
      );
      stream.close(constants.NGHTTP2_NO_ERROR);
    });
    stream.once('end', cancelReading);
    stream.once('close', () => {
      cancelReading();
      cancelDeadline();
    });
    try {
      const timeoutMs = timeoutMsOf(this.#headers['grpc-timeout']);
      if (timeoutMs !== null) {
        const marginMs = Math.min(fixedLimits.answerMarginMs, timeoutMs / 4);
        cancelDeadline = clock.after(timeoutMs - marginMs, () => this.#answerInTime());
      }
      await this.#dispatch();
    } catch (error) {
      this.#fail(error);
    }
    if (stream.readableEnded || !stream.writableEnded) return;
    // The call was answered before its whole message was read. Drop the rest: a stream with unread bytes never ends.
    await this.#chunks.return();
    stream.close(constants.NGHTTP2_NO_ERROR);
    stream.resume();
  }

  async #dispatch(): Promise<void> {
    const { audit, clock, authorizer, signals, store } = this.#options;
    const path = this.#path;
    const takeSignal = signals?.get(path);
    const role = takeSignal !== undefined ? 'write' : Object.hasOwn(methodRoles, path) ? methodRoles[path] : undefined;
    if (role === undefined)
      throw new QuorateError(
        'method-not-allowed',
        otherSignals.test(path)
          ? tracesOnly
          : (streamingAdvice(path) ??
              `this node has no gRPC method ${path.slice(0, 200)}: send traces to ${paths.export}`),
      );
    const principal = await audit.guard(
      () => ({ address: this.#head.socket?.remoteAddress, request: path }),
      () => authorizer.authorize(this.#head, role),
    );
    if (takeSignal !== undefined) {
      answerCall(this.#stream, await takeSignal(await this.#body()));
      return;
    }
    const health: HealthOptions = { clock, isReady: () => store.ready, services: [traceService] };
    if (path === paths.export) return this.#export(principal);
    const method = jaegerMethods.get(path);
    if (method !== undefined) return this.#read(method, principal);
    this.#countHealthCall();
    switch (path) {
      case paths.check:
        answerCall(this.#stream, checkHealth(await this.#smallMessage(), health));
        return;
      case paths.watch:
        return this.#watch(health);
    }
  }

  /** Answers a method that reads spans, message by message. */
  async #read(method: JaegerMethod, principal: Principal): Promise<void> {
    const { audit, store } = this.#options;
    const stream = this.#stream;
    const who = { client: principal.name, ...getIssuerField(principal) };
    const call = { ...who, address: this.#head.socket?.remoteAddress, request: this.#path };
    // A client that reads nothing would keep a large trace waiting.
    stream.setTimeout(fixedLimits.answerStallMs, () => stream.close(constants.NGHTTP2_CANCEL));
    try {
      const request = await this.#smallMessage(queryBytesMax);
      const control = new AbortController();
      stream.once('close', () => control.abort(new QuorateError('unavailable', 'the call has ended')));
      const reads = store.readsFor(principal.services, { principal, signal: control.signal });
      const messages = method(request, reads, this.#options);
      try {
        const first = await messages.next();
        beginAnswer(stream);
        await pipeline(framesOf(first, messages), stream);
      } finally {
        // If the client has left, nobody may have asked for the rest. A large trace would keep others waiting for ever.
        void messages.return().catch(() => undefined);
      }
      audit.logGrpcRead({ ...call, status: 200 });
    } catch (error) {
      const hasLeft = (error as NodeJS.ErrnoException).code === 'ERR_STREAM_PREMATURE_CLOSE';
      const code = error instanceof QuorateError ? error.code : 'internal';
      audit.logGrpcRead({ ...call, status: hasLeft ? 200 : errorCodes[code].http });
      if (!hasLeft) throw error;
    }
  }

  async #export(principal: Principal): Promise<void> {
    const { intake } = this.#options;
    const client = {
      address: this.#head.socket?.remoteAddress,
      userAgent: this.#headers['user-agent'],
    };
    const body = await this.#body();
    const acknowledgement = await intake.take({ protocol: 'grpc', encoding: 'protobuf', body, client, principal });
    const response = encodeExportResponse('protobuf', acknowledgement);
    const isAnswered = answerCall(this.#stream, response, { 'quorate-mode': acknowledgement.mode });
    if (isAnswered) this.#count(acknowledgement.rejectedSpans === 0 ? 'ok' : 'partial', 0);
  }

  /** Counts the answer to an export. */
  #count(code: Parameters<Meters['answered']>[2], status: number): void {
    const { clock, meters, selfTraces } = this.#options;
    const tookMs = clock.monotonicMs() - this.#sinceMs;
    const name = `${traceService}/Export`;
    const statusName = statusNames[status] ?? '';
    meters.answered('grpc', 'protobuf', code);
    meters.grpcCall(tookMs, name, statusName);
    const attributes = { 'rpc.response.status_code': statusName };
    selfTraces?.exported(this.#headers, { name, tookMs, attributes, failed: status !== 0 });
  }

  /** The message of the call. Only its prefix has been read. */
  async #body(): Promise<Body> {
    const { isCompressed, length, source } = await readMessageHead(this.#chunks);
    if (!isCompressed) return { source, coding: null, announcedBytes: length };
    const name = this.#headers['grpc-encoding'];
    const coding = codingOf(typeof name === 'string' ? name : undefined);
    // A message that is marked as compressed cannot be read without the name of its encoding.
    if (coding === undefined || coding === null) {
      throw new QuorateError('unsupported-encoding', `grpc-encoding must be one of ${codingNames}`);
    }
    return { source, coding, announcedBytes: length };
  }

  /** Anybody may ask for the health, and a `Watch` never ends. So one connection may have only a few of these calls. */
  #countHealthCall(): void {
    const { healthCalls } = this.#options;
    const { session } = this.#stream;
    if (session === undefined) return;
    const count = (healthCalls.get(session) ?? 0) + 1;
    if (count > fixedLimits.healthCallsPerConnectionMax)
      throw new QuorateError('overloaded', 'this connection has too many health checks in progress: end some of them', {
        limit: 'healthCallsPerConnectionMax',
      });
    healthCalls.set(session, count);
    this.#stream.once('close', () => healthCalls.set(session, (healthCalls.get(session) ?? 1) - 1));
  }

  async #smallMessage(requestBytesMax = healthRequestBytesMax): Promise<Uint8Array> {
    const limits = { requestBytesMax, inflationRatioMax: 1 };
    return (await readBody(await this.#body(), limits, () => true)).bytes;
  }

  #fail(thrown: unknown): void {
    const { logger, meters, signals } = this.#options;
    const error = asQuorateError(thrown, logger);
    const isExport = this.#path === paths.export || signals?.has(this.#path) === true;
    const { status, headers } = isExport ? exportRefusal(error) : { status: rpcStatusOf(error), headers: {} };
    if (!this.#stream.headersSent) {
      if (this.#path === paths.export) this.#count(error.code, status.code);
      meters.refused(error);
    }
    failCall(this.#stream, status, { ...headers, 'grpc-accept-encoding': acceptedEncodings });
  }

  async #watch(health: HealthOptions): Promise<void> {
    const { watches } = this.#options;
    const watch = watchHealth(this.#stream, await this.#smallMessage(), health);
    watches.add(watch);
    this.#stream.once('close', () => watches.delete(watch));
  }

  /** Answers just before the client's deadline. After it the client would not learn the reason. */
  #answerInTime(): void {
    const { store } = this.#options;
    if (this.#stream.readableEnded) {
      this.#fail(store.unconfirmed);
      return;
    }
    if (this.#path === paths.export) this.#count('deadline-exceeded', deadlineExceeded);
    const message =
      'the whole message did not arrive before the deadline of the call: send smaller batches, or set a longer deadline';
    failCall(this.#stream, { code: deadlineExceeded, message });
    this.#stream.close(constants.NGHTTP2_NO_ERROR);
  }
}

async function* framesOf(
  first: IteratorResult<Uint8Array, void>,
  rest: AsyncGenerator<Uint8Array, void, void>,
): AsyncGenerator<Uint8Array, void, void> {
  if (first.done === true) return;
  yield frameOf(first.value);
  for await (const message of rest) yield frameOf(message);
}
