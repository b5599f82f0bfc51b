/**
 * The audit log. It has one line for each request that reads spans or changes the cluster, for each rejected request,
 * for the start of each stream, and for each sign-in and sign-out. Exports appear only if they are rejected. Headers,
 * full URLs and bodies are never logged, because they can contain tokens. Neither are the values that a client
 * searches for, because they can identify a person whose traces are later deleted.
 */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { extractTraceId } from '../../otlp/trace-id.ts';
import type { Clock } from '../../platform/clock.ts';
import { extractJaegerTraceId, padBase64Id } from '../jaeger/trace-id.ts';
import { getObjectField, isObject } from '../json/json-fields.ts';
import type { RawParameters } from '../parameters/parameters.ts';
import { getTraceLogFields } from '../self-traces/request-span.ts';
import { listTagParameters } from '../tempo/parameters.ts';
import { isReadOnlyRequest, type Principal } from './authorizer.ts';
import { ClientDenialError } from './client-denial.ts';
import { maskedValue, maskQuery } from './query-mask.ts';
import type { User } from './users.ts';
import { switchingProtocolsStatus } from '../http/web-sockets.ts';

/** A request as it appears in the audit log. The property names are log fields. */
export interface AuditedRequest {
  readonly address: string | undefined;
  /** The method and route, for example `GET /api/v1/traces/:traceId`. */
  readonly request: string;
  /** The allowlisted parameters of the request, by name. */
  readonly asked?: Readonly<Record<string, string>>;
}

interface AuditedClient {
  /** Null if the client was not identified. */
  readonly client: string | null;
  /** Distinguishes a user from a client with the same name in the `--auth` file. */
  readonly issuer?: string;
  /** The tenants that the request selected, or was not allowed to select. Absent on a server without tenants. */
  readonly tenants?: readonly string[];
}

interface AuditRecord extends AuditedRequest, AuditedClient {
  /** The HTTP status, or the equivalent one for a gRPC call. Null if the client disconnected first. */
  readonly status: number | null;
}

export class AuditLog {
  readonly #clock: Clock;
  readonly #logger: Pick<Logger, 'info'>;
  /** The rejections logged in the current minute. `more` is a log field: the number of repeats that were suppressed. */
  readonly #recentRejections = new Map<string, { readonly record: AuditRecord; more: number }>();
  /** Number of rejections in the current minute that were not logged because `#recentRejections` was full. */
  #overflowCount = 0;
  #cancelTimer: () => void = () => undefined;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Pick<Logger, 'info' | 'child'> }) {
    this.#clock = clock;
    // Audit records do not depend on --log-level.
    this.#logger = logger.child?.({}, { level: 'info' }) ?? logger;
  }

  /** Returns the result of `authorize`. If that fails with a `QuorateError`, logs the rejection and rethrows. */
  runAuthorization<Result>(
    describeAuditedRequest: () => AuditedRequest & Partial<AuditedClient>,
    authorize: () => Result | Promise<Result>,
  ): Result | Promise<Result> {
    const recordAndRethrow = (error: unknown): never => {
      if (error instanceof QuorateError)
        this.logRejection({
          client: error.client,
          ...(error instanceof ClientDenialError && error.issuer !== undefined && { issuer: error.issuer }),
          ...(error.tenants && { tenants: error.tenants }),
          ...describeAuditedRequest(),
          status: errorCodes[error.code].http,
        });
      throw error;
    };
    try {
      const result = authorize();
      return result instanceof Promise ? result.catch(recordAndRethrow) : result;
    } catch (error) {
      return recordAndRethrow(error);
    }
  }

  /**
   * Logs the start of an endless stream or an export, whose `read` record a crash would lose. This record has its own type, so that
   * each request still has exactly one `read` record.
   */
  logStreamStart(request: FastifyRequest): void {
    this.#logger.info(
      { audit: 'stream-start', ...describeClient(request.principal), ...describeRequest(request) },
      'stream requested',
    );
  }

  /**
   * Logs the request when its response closes, even if it was aborted: a client that disconnects may have read most of
   * the data.
   */
  logOnClose(request: FastifyRequest, reply: FastifyReply): void {
    const { raw } = reply;
    // A closed TLS socket no longer has its address.
    const address = request.socket.remoteAddress;
    const writeRecords = (): void => {
      const isRead = isReadOnlyRequest(request);
      for (const call of listCalls(request))
        this.#logger.info(
          {
            audit: isRead ? 'read' : 'change',
            ...describeClient(request.principal),
            ...describeRequest(request, call),
            address,
            ...request.outcome,
            status: raw.headersSent || raw.statusCode === switchingProtocolsStatus ? raw.statusCode : null,
            ...getTraceLogFields(request.span),
          },
          isRead ? 'read request' : 'change request',
        );
    };
    // A request is served even if its client disconnected during authorization.
    if (raw.closed) writeRecords();
    else raw.once('close', writeRecords);
  }

  /** Logs a finished gRPC read. */
  logGrpcRead(record: AuditRecord): void {
    const parameters = Object.entries(record.asked ?? {})
      .filter(([, value]) => value !== '')
      .map(([name, value]): [string, string] => [name, formatParameter(name, value)]);
    this.#logger.info({ audit: 'read', ...record, asked: Object.fromEntries(parameters) }, 'read request');
  }

  /** Logs that a user has signed in or out. */
  logSignIn(direction: 'in' | 'out', { name, issuer }: Pick<User, 'name' | 'issuer'>, request: FastifyRequest): void {
    const { address, request: route } = describeRequest(request);
    this.#logger.info(
      { audit: `sign-${direction}`, client: name, issuer, address, request: route },
      `user signed ${direction}`,
    );
  }

  /**
   * Logs a rejection. Duplicates within a minute are only counted, so that a flood of rejections cannot fill the disk.
   */
  logRejection(record: AuditRecord): void {
    const { client, issuer, address, request, status } = record;
    const key = JSON.stringify([client, issuer, address, request, status]);
    const loggedRejection = this.#recentRejections.get(key);
    if (loggedRejection !== undefined) loggedRejection.more += 1;
    else if (this.#recentRejections.size === limits.auditRejectionsMax) this.#overflowCount += 1;
    else {
      if (this.#recentRejections.size === 0)
        this.#cancelTimer = this.#clock.after(limits.auditRejectionWindowMs, () => this.flush());
      this.#recentRejections.set(key, { record, more: 0 });
      this.#logger.info({ audit: 'refused', ...record }, 'request rejected');
    }
  }

  /** Logs the counts of suppressed rejections, and starts a new interval. */
  flush(): void {
    this.#cancelTimer();
    for (const { record, more } of this.#recentRejections.values()) {
      // The repeats may have had other parameters and tenants than the first rejection.
      const { asked: _asked, tenants: _tenants, ...sharedFields } = record;
      if (more > 0) this.#logger.info({ audit: 'refused', ...sharedFields, more }, 'repeated requests rejected');
    }
    if (this.#overflowCount > 0)
      this.#logger.info({ audit: 'refused', more: this.#overflowCount }, 'requests from additional clients rejected');
    this.#recentRejections.clear();
    this.#overflowCount = 0;
  }
}

export const describeClient = ({ name, issuer, tenants }: Principal): AuditedClient => ({
  client: name,
  ...(issuer !== undefined && { issuer }),
  ...(tenants !== undefined && { tenants: [...tenants] }),
});

const withQueryPrefix = (names: string): string[] => names.split(' ').flatMap((name) => [name, `query.${name}`]);

/** Parameters that hold conditions. */
const queryParameters = [
  ...'q query against tags tag annotationQuery filter'.split(' '),
  ...withQueryPrefix('attributes'),
];
/** Parameters that hold one value to search for. A span name can contain an ID. */
const valueParameters = [
  ...'text prefix conversation operation spanName'.split(' '),
  ...withQueryPrefix('operationName operation_name'),
];
/** Allowlist of the parameters that identify what is read or changed. Any other parameter could contain a token. */
const auditedParameters = [
  ...queryParameters,
  ...valueParameters,
  ...'service key at from to last otherTraceId spanId'.split(' '),
  ...'by columns column measure range timeZone attribute model slow failed over upTo'.split(' '),
  ...'id replaces mode force ticket'.split(' '),
  // Parameters of the Jaeger, Zipkin and Tempo APIs. `*` is the rest of a path that names a service or an attribute.
  ...'traceID traceIds remoteServiceName *'.split(' '),
  ...'minDuration maxDuration spanKind start end since endTs lookback'.split(' '),
  ...withQueryPrefix('serviceName service_name durationMin duration_min durationMax duration_max'),
  ...withQueryPrefix('startTimeMin start_time_min startTimeMax start_time_max'),
];
/**
 * Never log the condition of a deletion, under any parameter name: it can identify the person whose data is being
 * deleted.
 */
const auditedDeletionParameters = ['ticket', 'from', 'to'];
const maxValueLength = 1_000;

function formatParameter(name: string, value: string): string {
  if (valueParameters.includes(name)) return value === '' ? '' : maskedValue;
  const text = value.slice(0, maxValueLength);
  return queryParameters.includes(name) ? maskQuery(text) : text;
}

/** The MCP server is also mounted under Tempo's prefix. */
const isMcpRoute = ({ url }: FastifyRequest['routeOptions']): boolean => url?.endsWith('/mcp') === true;

/** The MCP library rejects a larger batch without running any of its calls. */
const maxBatchCalls = 100;

/** Returns the bodies that each get their own record: the calls of an MCP batch, or else the request's body. */
function listCalls({ routeOptions, body }: FastifyRequest): readonly unknown[] {
  const isBatch = isMcpRoute(routeOptions) && Array.isArray(body);
  return isBatch && body.length > 0 && body.length <= maxBatchCalls ? body : [body];
}

/** Returns null for a body that the route ignores, whose fields must not replace the parameters that it does use. */
function getBodyParameters({ routeOptions }: FastifyRequest, body: unknown): object | null {
  if (!isObject(body) || body instanceof Uint8Array) return null;
  // MCP clients send their parameters as the arguments of a tool call.
  if (isMcpRoute(routeOptions)) return getObjectField(getObjectField(body, 'params'), 'arguments');
  return routeOptions.config.declaration?.body === undefined ? null : body;
}

/** In Tempo's oldest form of search, every unreserved parameter is a condition. */
function describeTagParameters({ routeOptions, query }: FastifyRequest): { readonly tags?: string } {
  if (routeOptions.url !== '/tempo/api/search') return {};
  const conditions = listTagParameters(query as RawParameters).map((name) => `${name}=${maskedValue}`);
  return conditions.length === 0 ? {} : { tags: conditions.join(' ').slice(0, maxValueLength) };
}

export function describeRequest(request: FastifyRequest, body: unknown = request.body): AuditedRequest {
  const { method, routeOptions, params, query, socket } = request;
  const allParameters = { ...(query as object), ...(params as object), ...getBodyParameters(request, body) };
  const { traceId, ...otherParameters } = allParameters as Record<string, unknown>;
  const isJaeger = routeOptions.url?.startsWith('/jaeger/') === true;
  const idText = typeof traceId === 'string' ? traceId : '';
  const parsedTraceId = isJaeger ? extractJaegerTraceId(padBase64Id(idText)) : extractTraceId(idText);
  const allowedNames =
    routeOptions.url?.startsWith('/api/v1/deletions') === true ? auditedDeletionParameters : auditedParameters;
  const parameters = Object.entries(otherParameters)
    .filter(([name, value]) => allowedNames.includes(name) && [value].flat().every((item) => typeof item !== 'object'))
    .map(([name, value]): [string, string] => [name, formatParameter(name, String(value))]);
  return {
    address: socket.remoteAddress,
    request: `${method} ${routeOptions.url}`,
    asked: {
      ...(parsedTraceId === null ? {} : { traceId: parsedTraceId }),
      ...Object.fromEntries(parameters),
      ...describeTagParameters(request),
    },
  };
}
