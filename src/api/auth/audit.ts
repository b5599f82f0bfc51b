/**
 * The audit: one line for each request that reads spans or changes the cluster, for each that is refused, and when a person signs
 * in or out. Exports are only in it when they are refused. A line never has a header, a whole URL or a body, because these can
 * hold tokens.
 */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { extractTraceId } from '../../otlp/trace-id.ts';
import type { Clock } from '../../platform/clock.ts';
import { logFieldsOf } from '../self-traces/request-span.ts';
import type { Principal } from './door.ts';
import type { Person } from './people.ts';
import { switchingProtocols } from '../http/web-sockets.ts';

/** What is asked, as the audit shows it. */
export interface AskedRequest {
  readonly address: string | undefined;
  /** Its method and route, for example `GET /api/v1/traces/:traceId`. */
  readonly request: string;
  readonly asked?: Readonly<Record<string, string>>;
}

interface Refusal extends AskedRequest {
  /** null: the node does not know who it was. */
  readonly client: string | null;
  readonly issuer?: string;
  /** The HTTP status. Refusals over gRPC have the one that they would have over HTTP. */
  readonly status: number;
}

export interface AuditOptions {
  readonly clock: Clock;
  readonly logger: Pick<Logger, 'info'>;
}

export class Audit {
  readonly #clock: Clock;
  readonly #logger: Pick<Logger, 'info'>;
  /** Those of the last minute that have a line, and how often each came again. */
  readonly #refusals = new Map<string, { readonly refusal: Refusal; more: number }>();
  /** Refusals of the last minute that have no line of their own. */
  #others = 0;
  #cancel: () => void = () => undefined;

  constructor({ clock, logger }: AuditOptions) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Returns what `enter` returns. If it throws or rejects, the request is refused. */
  guard<Result>(request: () => AskedRequest, enter: () => Result | Promise<Result>): Result | Promise<Result> {
    const refuse = (error: unknown): never => {
      if (error instanceof QuorateError)
        this.refused({ client: error.client, ...request(), status: errorCodes[error.code].http });
      throw error;
    };
    try {
      const entered = enter();
      return entered instanceof Promise ? entered.catch(refuse) : entered;
    } catch (error) {
      return refuse(error);
    }
  }

  /** Writes the line once the answer has ended, however it ends: a client that goes away may have read nearly all. */
  follow(request: FastifyRequest, reply: FastifyReply): void {
    const { raw } = reply;
    raw.once('close', () => {
      // A backup has the role `admin`, and reads all spans, too. Agents read with POST.
      const { role, readsSpans = request.method === 'GET' || role === 'read' } = request.routeOptions.config;
      this.#logger.info(
        {
          audit: readsSpans ? 'read' : 'change',
          client: request.principal.name,
          ...issuerOf(request.principal),
          ...askedBy(request),
          ...request.outcome,
          status: raw.headersSent || raw.statusCode === switchingProtocols ? raw.statusCode : null,
          ...logFieldsOf(request.span),
        },
        readsSpans ? 'a client read spans' : 'a client asked for a change of the cluster',
      );
    });
  }

  /** Writes the line of a call over gRPC that has ended. `status` is what it would have been over HTTP. */
  readOverGrpc(call: Refusal): void {
    this.#logger.info({ audit: 'read', ...call }, 'a client read spans');
  }

  /** A person has signed in or out. */
  signed(way: 'in' | 'out', { name, issuer }: Pick<Person, 'name' | 'issuer'>, request: FastifyRequest): void {
    const { address, request: asked } = askedBy(request);
    this.#logger.info(
      { audit: `sign-${way}`, client: name, issuer, address, request: asked },
      `a person signed ${way}`,
    );
  }

  /** A flood of refusals must not fill the disk: a minute has few lines, which say how many more there were. */
  refused(refusal: Refusal): void {
    const { client, address, request, status } = refusal;
    const key = JSON.stringify([client, address, request, status]);
    const known = this.#refusals.get(key);
    if (known !== undefined) known.more += 1;
    else if (this.#refusals.size === limits.auditRefusalsMax) this.#others += 1;
    else {
      if (this.#refusals.size === 0) this.#cancel = this.#clock.after(limits.auditRefusalsMs, () => this.sumUp());
      this.#refusals.set(key, { refusal, more: 0 });
      this.#logger.info({ audit: 'refused', ...refusal }, 'a request was refused');
    }
  }

  /** Says how many refusals have no line of their own, and begins another minute. */
  sumUp(): void {
    this.#cancel();
    for (const { refusal, more } of this.#refusals.values()) {
      const { client, address, request, status } = refusal;
      if (more > 0)
        this.#logger.info({ audit: 'refused', client, address, request, status, more }, 'more requests were refused');
    }
    if (this.#others > 0)
      this.#logger.info({ audit: 'refused', more: this.#others }, 'more requests of other clients were refused');
    this.#refusals.clear();
    this.#others = 0;
  }
}

/** A client in the file of `--auth` may have the name of a person. */
export const issuerOf = ({ issuer }: Principal): { readonly issuer?: string } =>
  issuer === undefined ? {} : { issuer };

/** Parameters of routes that say what is read or changed. Others stay out: somebody may have sent a token in one. */
const named = [
  ...'service key q query against text prefix at from to last id otherTraceId spanId replaces mode force'.split(' '),
  'ticket',
  // Those of Jaeger and Zipkin.
  ...'operation tags traceID query.serviceName query.operationName query.attributes'.split(' '),
  ...'serviceName spanName remoteServiceName annotationQuery traceIds'.split(' '),
];
/** Never the condition, under whatever name a client sends it: it can name the person whose spans must vanish. */
const namedInDeletions = ['ticket', 'from', 'to'];
const valueLengthMax = 1_000;

export function askedBy({ method, routeOptions, params, query, body, socket }: FastifyRequest): AskedRequest {
  const hasNames = typeof body === 'object' && !(body instanceof Uint8Array);
  const inBody: { readonly params?: { readonly arguments?: object } } | null = hasNames ? body : null;
  // Agents say what they want in the arguments of a tool (/mcp).
  const given = { ...(query as object), ...(params as object), ...inBody, ...inBody?.params?.arguments };
  const { traceId, ...others } = given as Record<string, unknown>;
  const id = typeof traceId === 'string' ? extractTraceId(traceId) : null;
  const names = routeOptions.url?.startsWith('/api/v1/deletions') === true ? namedInDeletions : named;
  const asked = Object.entries(others)
    .filter(([name, value]) => names.includes(name) && value !== null && typeof value !== 'object')
    .map(([name, value]): [string, string] => [name, String(value).slice(0, valueLengthMax)]);
  return {
    address: socket.remoteAddress,
    request: `${method} ${routeOptions.url}`,
    asked: { ...(id === null ? {} : { traceId: id }), ...Object.fromEntries(asked) },
  };
}
