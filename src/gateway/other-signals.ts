/**
 * Metrics and logs. Quorate does not store them, and applications send all signals to one endpoint by default. So a gateway passes
 * them on, to `--metrics-to` and `--logs-to`. Nothing is kept here: the body goes on as it comes in.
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
import { getContentType, encodeExportResponse, type OtlpEncoding, encodeRpcStatus } from '../otlp/responses.ts';
import type { MemberAnswer } from './member.ts';
import { isPassing, otherRefusalIn } from './refusal.ts';

/** The base URL of the OTLP endpoint for each signal; null: the gateway does not take it. */
export interface SignalTargets {
  readonly metrics: string | null;
  readonly logs: string | null;
  /** What the endpoints get with each request beside what the client sends, for example a tenant; absent: nothing. */
  readonly headers?: { readonly metrics: Headers; readonly logs: Headers };
}
type Headers = Readonly<Record<string, string>>;

/** What an endpoint has to know of a request, and of an answer. The tokens of clients are for Quorate alone. */
const passedHeaders = ['content-type', 'content-encoding', 'content-length', 'user-agent', 'retry-after'];

export class OtherSignals {
  readonly #agent = new Agent({
    headersTimeout: limits.requestTimeoutMs,
    connect: { timeout: limits.connectTimeoutMs },
  });
  readonly #urls: ReadonlyMap<string, string>;
  readonly #ownHeaders: ReadonlyMap<string, Headers>;
  /** Requests whose answer has not ended. */
  #inFlight = 0;

  constructor({ metrics, logs, headers }: SignalTargets) {
    this.#ownHeaders = new Map(Object.entries(headers ?? {}));
    this.#urls = new Map(
      Object.entries({ metrics, logs }).flatMap(([name, url]) => (url === null ? [] : [[name, url]])),
    );
  }

  /** `POST /v1/metrics` and `/v1/logs`. */
  readonly routes = async (server: FastifyInstance): Promise<void> => {
    server.removeAllContentTypeParsers();
    server.addContentTypeParser('*', (_request, payload, done) => done(null, payload));
    server.setErrorHandler((error, { raw }, reply) => {
      // The handler around this one knows what to do.
      if (!(error instanceof QuorateError)) throw error;
      const { http, status, headers } = toExportRejection(error);
      const encoding = encodingFor(raw.headers['content-type']);
      return reply.code(http).headers(headers).type(getContentType(encoding)).send(encodeRpcStatus(encoding, status));
    });
    for (const signal of this.#urls.keys())
      server.post(`/v1/${signal}`, { config: { role: 'write' } }, async ({ raw }, reply) => {
        try {
          const answer = await this.#send(signal, passed(raw.headers), raw);
          const { status, headers, body } = answer;
          if (!isSuccess(answer)) return await reply.code(statusFor(status)).headers(passed(headers)).send(body);
          const type = raw.headers['content-type'] ?? getContentType('protobuf');
          // Some exporters take only 200 for a success, and some endpoints answer 204 or a text.
          if (isInType(answer, type)) return await reply.code(200).headers(passed(headers)).send(body);
          body.resume();
          const encoding = encodingFor(type);
          return await reply.type(getContentType(encoding)).send(encodeExportResponse(encoding, fullSuccess));
        } catch (error) {
          discardBody(raw, limits.requestBytesMax);
          throw error;
        }
      });
  };

  /** The same for gRPC, by path. */
  get calls(): ReadonlyMap<string, (body: IncomingBody) => Promise<Uint8Array>> {
    return new Map(
      [...this.#urls.keys()].map((signal) => [
        `/opentelemetry.proto.collector.${signal}.v1.${signal === 'logs' ? 'Logs' : 'Metrics'}Service/Export`,
        async ({ source, coding, declaredBytes }) => {
          const headers = {
            'content-type': getContentType('protobuf'),
            ...(coding === null ? {} : { 'content-encoding': coding }),
            'content-length': String(declaredBytes),
          };
          const answer = await this.#send(signal, headers, Readable.from(source, { objectMode: false }));
          const body = await buffer(answer.body);
          if (!isSuccess(answer)) throw otherRefusalIn(answer, body);
          return isInType(answer, getContentType('protobuf')) ? body : encodeExportResponse('protobuf', fullSuccess);
        },
      ]),
    );
  }

  async #send(signal: string, headers: Readonly<Record<string, string>>, body: Readable): Promise<MemberAnswer> {
    const base = this.#urls.get(signal) ?? '';
    const { origin, pathname } = new URL(base);
    if (this.#inFlight >= limits.otherSignalsMax)
      throw new QuorateError('overloaded', `${base} is too slow for the ${signal} that come in: send them again later`);
    this.#inFlight += 1;
    try {
      const path = `${pathname.replace(/\/$/, '')}/v1/${signal}`;
      const answer = await this.#agent.request({
        origin,
        path,
        method: 'POST',
        headers: { ...headers, ...this.#ownHeaders.get(signal) },
        body,
      });
      answer.body.once('close', () => (this.#inFlight -= 1));
      return { status: answer.statusCode, headers: answer.headers, body: answer.body };
    } catch {
      this.#inFlight -= 1;
      throw new QuorateError(
        'unavailable',
        `${base} does not answer, where this gateway sends ${signal}: send them again later, and check --${signal}-to`,
      );
    }
  }

  close(): Promise<void> {
    return this.#agent.close();
  }
}

const encodingFor = (type = ''): OtlpEncoding => (type.startsWith(getContentType('json')) ? 'json' : 'protobuf');
const fullSuccess = { rejectedSpans: 0, message: '' };
const isSuccess = ({ status }: MemberAnswer): boolean => status >= 200 && status < 300;
/** Whether an answer has a body that the exporter can read. */
const isInType = ({ status, headers }: MemberAnswer, type: string): boolean =>
  status === 200 && (headers['content-type'] ?? type).split(';')[0] === type.split(';')[0];
/** Many exporters drop what was answered with 408 or 429, and send it again after 503. */
const statusFor = (status: number): number => (isPassing(status) && status < 500 ? 503 : status);

const passed = (headers: MemberAnswer['headers']): Record<string, string> =>
  Object.fromEntries(
    passedHeaders.flatMap((name) => (typeof headers[name] === 'string' ? [[name, headers[name]] as const] : [])),
  );
