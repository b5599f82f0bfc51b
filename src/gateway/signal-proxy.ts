/**
 * Proxies OTLP metrics and logs to `--metrics-to` and `--logs-to`, because applications send all signals to one
 * endpoint by default. Bodies are streamed through without buffering. Logs that are also stored go through the ingest
 * pipeline instead, which calls `forwardLogs`.
 */
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import type { FastifyInstance } from 'fastify';
import { Agent } from 'undici';
import { toExportRejection } from '../api/http/error-responses.ts';
import { discardBody } from '../api/otlp/otlp-http.ts';
import type { IncomingBody } from '../api/otlp/request-body.ts';
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import {
  decodeExportResponse,
  getContentType,
  encodeExportResponse,
  type OtlpEncoding,
  encodeRpcStatus,
} from '../otlp/responses.ts';
import { WireError } from '../otlp/wire.ts';
import type { MemberOptions, MemberResponse } from './member.ts';
import { isTransientStatus, toEndpointError } from './upstream-errors.ts';

/** The base URL of the OTLP endpoint for each signal, or null if the gateway does not forward that signal. */
export interface SignalTargets {
  readonly metrics: string | null;
  readonly logs: string | null;
  /** Extra headers to add to each request, for example a tenant ID. */
  readonly headers?: { readonly metrics: HeaderMap; readonly logs: HeaderMap };
}

interface SignalProxyOptions extends Pick<MemberOptions, 'lookup'> {
  readonly storesLogs?: boolean;
}

type HeaderMap = Readonly<Record<string, string>>;
type ProxiedSignal = 'metrics' | 'logs';

/** The headers that are forwarded in either direction. Client tokens are not, because they are meant for Quorate. */
const forwardedHeaderNames = ['content-type', 'content-encoding', 'content-length', 'user-agent', 'retry-after'];

export class SignalProxy {
  readonly #httpAgent: Agent;
  readonly #targets: SignalTargets;
  /** The signals whose routes this proxy serves. */
  readonly #proxiedSignals: readonly ProxiedSignal[];
  /** Number of requests whose response has not finished. */
  #inFlightCount = 0;

  constructor(targets: SignalTargets, { storesLogs = false, lookup }: SignalProxyOptions = {}) {
    this.#httpAgent = new Agent({
      allowH2: false,
      headersTimeout: limits.requestTimeoutMs,
      connect: { timeout: limits.connectTimeoutMs, ...(lookup && { lookup }) },
    });
    const signals: readonly ProxiedSignal[] = storesLogs ? ['metrics'] : ['metrics', 'logs'];
    this.#targets = targets;
    this.#proxiedSignals = signals.filter((signal) => targets[signal] !== null);
  }

  /** Registers `POST /v1/metrics` and `POST /v1/logs`. */
  readonly routes = async (server: FastifyInstance): Promise<void> => {
    server.removeAllContentTypeParsers();
    server.addContentTypeParser('*', (_request, payload, done) => done(null, payload));
    server.setErrorHandler((error, { raw }, reply) => {
      // Leave other errors to the parent error handler.
      if (!(error instanceof QuorateError)) throw error;
      const { httpStatus, status, headers } = toExportRejection(error);
      const encoding = detectEncoding(raw.headers['content-type']);
      return reply
        .code(httpStatus)
        .headers(headers)
        .type(getContentType(encoding))
        .send(encodeRpcStatus(encoding, status));
    });
    for (const signal of this.#proxiedSignals)
      server.post(`/v1/${signal}`, { config: { role: 'write' } }, async ({ raw }, reply) => {
        try {
          const response = await this.#send(signal, pickForwardedHeaders(raw.headers), raw);
          const { status, headers, body } = response;
          if (!isSuccess(response))
            return await reply.code(toClientStatus(status)).headers(pickForwardedHeaders(headers)).send(body);
          const contentType = raw.headers['content-type'] ?? getContentType('protobuf');
          // Some exporters treat only 200 as success, while some endpoints return 204 or plain text.
          if (isOkWithContentType(response, contentType))
            return await reply.code(200).headers(pickForwardedHeaders(headers)).send(body);
          body.resume();
          const encoding = detectEncoding(contentType);
          return await reply.type(getContentType(encoding)).send(encodeExportResponse(encoding, fullSuccess));
        } catch (error) {
          discardBody(raw, limits.requestBytesMax);
          throw error;
        }
      });
  };

  /** The equivalent gRPC handlers, keyed by method path. */
  get grpcHandlers(): ReadonlyMap<string, (body: IncomingBody) => Promise<Uint8Array>> {
    return new Map(
      this.#proxiedSignals.map((signal) => [
        `/opentelemetry.proto.collector.${signal}.v1.${signal === 'logs' ? 'Logs' : 'Metrics'}Service/Export`,
        async ({ source, coding, declaredBytes }) => {
          const headers = {
            'content-type': getContentType('protobuf'),
            ...(coding === null ? {} : { 'content-encoding': coding }),
            'content-length': String(declaredBytes),
          };
          const response = await this.#send(signal, headers, Readable.from(source, { objectMode: false }));
          const body = await buffer(response.body);
          if (!isSuccess(response)) throw toEndpointError(response, body);
          return isOkWithContentType(response, getContentType('protobuf'))
            ? body
            : encodeExportResponse('protobuf', fullSuccess);
        },
      ]),
    );
  }

  /** Sends an ExportLogsServiceRequest to `--logs-to`, and resolves with the backend's partial success. */
  readonly forwardLogs = async (logs: Uint8Array): Promise<ReturnType<typeof decodeExportResponse>> => {
    const contentType = getContentType('protobuf');
    const response = await this.#send('logs', { 'content-type': contentType }, logs);
    const body = await buffer(response.body).catch(() => {
      throw new QuorateError('unavailable', 'the response from --logs-to was truncated: retry the request');
    });
    if (!isSuccess(response)) throw toEndpointError(response, body);
    try {
      return isOkWithContentType(response, contentType) ? decodeExportResponse(body) : fullSuccess;
    } catch (error) {
      // Some endpoints respond with plain text and no content type.
      if (error instanceof WireError) return fullSuccess;
      throw error;
    }
  };

  async #send(signal: ProxiedSignal, headers: HeaderMap, body: Readable | Uint8Array): Promise<MemberResponse> {
    const baseUrl = this.#targets[signal] ?? '';
    const { origin, pathname } = new URL(baseUrl);
    if (this.#inFlightCount >= limits.otherSignalsMax)
      throw new QuorateError('overloaded', `${baseUrl} cannot keep up with incoming ${signal}: retry later`);
    this.#inFlightCount += 1;
    try {
      const path = `${pathname.replace(/\/$/, '')}/v1/${signal}`;
      const response = await this.#httpAgent.request({
        origin,
        path,
        method: 'POST',
        headers: { ...headers, ...this.#targets.headers?.[signal] },
        body,
      });
      response.body.once('close', () => (this.#inFlightCount -= 1));
      return { status: response.statusCode, headers: response.headers, body: response.body };
    } catch {
      this.#inFlightCount -= 1;
      throw new QuorateError(
        'unavailable',
        `failed to forward ${signal}, because ${baseUrl} is not responding: retry later, or check --${signal}-to`,
      );
    }
  }

  close(): Promise<void> {
    return this.#httpAgent.close();
  }
}

const detectEncoding = (contentType = ''): OtlpEncoding =>
  contentType.startsWith(getContentType('json')) ? 'json' : 'protobuf';
const fullSuccess = { rejectedSpans: 0, message: '' };
const isSuccess = ({ status }: MemberResponse): boolean => status >= 200 && status < 300;
/** Whether the response is a 200 with the content type that the exporter expects. */
const isOkWithContentType = ({ status, headers }: MemberResponse, contentType: string): boolean =>
  status === 200 && (headers['content-type'] ?? contentType).split(';')[0] === contentType.split(';')[0];
/** Maps 408 and 429 to 503, because many exporters drop their data after 408 or 429, but retry after 503. */
const toClientStatus = (status: number): number => (isTransientStatus(status) && status < 500 ? 503 : status);

const pickForwardedHeaders = (headers: MemberResponse['headers']): Record<string, string> =>
  Object.fromEntries(
    forwardedHeaderNames.flatMap((name) => (typeof headers[name] === 'string' ? [[name, headers[name]] as const] : [])),
  );
