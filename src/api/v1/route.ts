/**
 * The declaration of a route, and its registration with Fastify. A declaration is the only source of a route's path,
 * access rule, parameters and response schema. The server, the gateway and the OpenAPI document all read it.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { z } from 'zod';
import { QuorateError } from '../../common/errors.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Authorizer, Principal } from '../auth/authorizer.ts';
import type { RawParameters } from '../parameters/parameters.ts';
import type * as schemas from './schemas/index.ts';
import type { Json } from './schemas/object.ts';
import { requireOneTenant } from '../../common/tenants.ts';

/** A path or query parameter. */
export interface RouteField<Value = unknown> {
  /** The canonical form of the value. For compatibility, `parse` may accept other spellings too. */
  readonly schema: z.ZodType;
  /** Throws `bad-request`. */
  readonly parse: (source: RawParameters, name: string, nowMs: number) => Value;
  /** The parameter is accepted but has no effect, so it is not documented. */
  readonly isUnused?: true;
}

export type RouteFields = Readonly<Record<string, RouteField>>;
export type ParsedFields<Declared> = {
  readonly [Name in keyof Declared]: Declared[Name] extends RouteField<infer Value> ? Value : never;
};

export interface RequestBody<Value = unknown> {
  /** The canonical JSON form. It is optional if the body may be omitted. */
  readonly schema: z.ZodType;
  /** Throws `bad-request`. */
  readonly parse: (body: unknown, nowMs: number) => Value;
  /** Describes an `application/octet-stream` body, if the route accepts one. */
  readonly binary?: string;
}

/** Responses refer to their schemas by name, so that a server need not load them at startup. */
export type SchemaName = keyof typeof schemas;

export interface RouteResponse {
  readonly description: string;
  /** The schema of `application/json`. */
  readonly json?: SchemaName;
  /** The schema of `application/cloudevents-batch+json`. */
  readonly eventBatch?: SchemaName;
  /** The schema of each line of `application/x-ndjson`. */
  readonly lines?: SchemaName;
  /** The schema of each message of `text/event-stream`. */
  readonly events?: SchemaName;
  /** The media types of a response that has no schema. */
  readonly binary?: string | readonly string[];
  /** Descriptions by header name. */
  readonly headers?: Readonly<Record<string, string>>;
}

export interface Route {
  readonly method: 'GET' | 'POST' | 'DELETE';
  /** In Fastify's syntax: `/api/v1/traces/:traceId`. */
  readonly path: string;
  readonly summary: string;
  readonly role: 'read' | 'admin';
  /** If set, clients that may read only some services are rejected. The value is the reason in the error message. */
  readonly requiresAllServices?: string;
  /**
   * What the route acts on. The default is `selected` for the `read` role, and `cluster` for the `admin` role.
   * - `selected`: the tenants that the request selects. Routes that read no spans may use this scope too.
   * - `one`: a single tenant.
   * - `none`: no spans, so the route also serves clients that must select a tenant before they can read.
   * - `cluster`: all tenants, so clients that are limited to some tenants are rejected.
   */
  readonly tenantScope?: 'selected' | 'one' | 'none' | 'cluster';
  /**
   * How a gateway with several cells serves the route:
   * - `merge`: it combines the data of all cells.
   * - `forward`: it passes the request to the cell that `?cell=` names.
   * - `fan-out`: it sends the request to all cells, unless `?cell=` names one.
   * - `local`: it contacts no cell.
   */
  readonly gateway: 'merge' | 'forward' | 'fan-out' | 'local';
  /** Overrides of how the audit log and `--self-traces` treat the route. See `FastifyContextConfig`. */
  readonly audit?: { readonly isAudited?: false; readonly isTraced?: false; readonly readsSpans?: true };
  /** Marks a download that can take long: its start is audited, and a gateway supervises it as a long query. */
  readonly isExport?: true;
  /** Checks the query against the cluster's settings. See query/query-warnings.ts. */
  readonly checksQuery?: true;
  readonly params?: RouteFields;
  /** Error messages list the parameters in this order, so the most useful ones come first. */
  readonly query?: RouteFields;
  /** Exempts a GET route from the check for unknown and misspelled query parameters. */
  readonly skipsParameterCheck?: true;
  /** Marks a route that returns figures or an export, and therefore rejects every unknown query parameter. */
  readonly isReport?: true;
  readonly body?: RequestBody;
  readonly maxBodyBytes?: number;
  readonly response: RouteResponse;
}

declare module 'fastify' {
  interface FastifyContextConfig {
    /** Set on every route of /api/v1. */
    declaration?: Route;
  }
}

export type QueryParameters<Declared extends Route> = ParsedFields<Declared['query']>;

export interface RouteInput<Declared extends Route> {
  readonly params: ParsedFields<Declared['params']>;
  readonly query: QueryParameters<Declared>;
  readonly body: Declared['body'] extends RequestBody<infer Value> ? Value : undefined;
  /** The time that relative times such as `now-1h` refer to. */
  readonly nowMs: number;
  readonly principal: Principal;
  readonly request: FastifyRequest<{ Params: RawParameters; Querystring: RawParameters }>;
}

export type ResponseBody<Declared extends Route> = Declared['response'] extends { json: infer Name extends SchemaName }
  ? Json<z.output<(typeof schemas)[Name]>>
  : never;

/** Returns the JSON response, or sends a response itself. */
type Handler<Declared extends Route> = (
  input: RouteInput<Declared>,
  reply: FastifyReply,
) => Promise<ResponseBody<Declared> | FastifyReply | void>;

/** Returns a function that registers the handler of a declared route with `server`. */
export function createRouter(server: FastifyInstance, clock: ApiOptions['clock']) {
  return <Declared extends Route>(route: Declared, handler: Handler<Declared>): void => {
    server.route({
      method: route.method,
      url: route.path,
      config: { role: route.role, ...route.audit, declaration: route },
      ...(route.maxBodyBytes !== undefined && { bodyLimit: route.maxBodyBytes }),
      // A HEAD request for an endless stream would never complete, and one for an export would waste its work.
      ...((route.response.events !== undefined || route.isExport === true) && { exposeHeadRoute: false }),
      handler: async (request, reply) => handler(bindRequest(route, request, clock.nowMs()), reply),
    });
  };
}

export const getTenantScope = ({ role, tenantScope }: Route): NonNullable<Route['tenantScope']> =>
  tenantScope ?? (role === 'admin' ? 'cluster' : 'selected');

/** Throws `forbidden` or `bad-request` if the client's tenants or services do not suit the route. */
export function checkRouteAccess(principal: Principal, route: Route): void {
  const [reason, tenantScope] = [route.requiresAllServices, getTenantScope(route)];
  const { name, services, isTenantBound, clusterServices = null } = principal;
  if (tenantScope === 'one') requireOneTenant(principal);
  if (tenantScope === 'cluster' && isTenantBound === true)
    throw new QuorateError(
      'forbidden',
      `${name} is restricted to specific tenants, but this request covers the whole cluster: use a token with the tenant "*", or an admin token without "tenants"`,
    );
  if (reason !== undefined && (services !== null || (tenantScope === 'cluster' && clusterServices !== null)))
    throw new QuorateError(
      'forbidden',
      `${name} is restricted to specific services, but ${reason}: use a token with access to all services`,
    );
}

/** Whether the client of another request would be allowed to call `route`. */
export async function canAccessRoute(
  authorizer: Authorizer,
  { raw }: Pick<FastifyRequest, 'raw'>,
  route: Route,
): Promise<boolean> {
  try {
    checkRouteAccess(await authorizer.authorize(raw, route.role), route);
    return true;
  } catch (error) {
    if (error instanceof QuorateError) return false;
    throw error;
  }
}

export function bindRequest<Declared extends Route>(
  route: Declared,
  request: FastifyRequest,
  nowMs: number,
): RouteInput<Declared> {
  return {
    params: bindParameters(route.params ?? {}, request.params as RawParameters, nowMs),
    query: bindParameters(route.query ?? {}, request.query as RawParameters, nowMs),
    get body() {
      return route.body?.parse(request.body, nowMs);
    },
    nowMs,
    principal: request.principal,
    request,
  } as RouteInput<Declared>;
}

/**
 * Returns a typed view of `source`. Reading a parameter parses it, and throws `bad-request` if it is invalid.
 * A parameter that a request does not need, such as `from` with `at`, is therefore never rejected.
 */
export function bindParameters<Declared extends RouteFields>(
  fields: Declared,
  source: RawParameters,
  nowMs: number,
): ParsedFields<Declared> {
  const view = {};
  for (const [name, { parse }] of Object.entries(fields))
    Object.defineProperty(view, name, { enumerable: true, get: () => parse(source, name, nowMs) });
  return view as ParsedFields<Declared>;
}
