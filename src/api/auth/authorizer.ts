/** The authorization interface. Every HTTP and gRPC request is authorized before its body is read. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { FastifyRequest, RouteOptions } from 'fastify';
import { anonymousName } from '../../config/auth-file.ts';
import type { GrantedRole } from '../../config/client-roles.ts';
import type { ServiceSet } from '../../otlp/services.ts';
import type { ExportSource } from '../../service/ingest.ts';
import type { TokenBucket } from './token-bucket.ts';
import type { DeletionClient } from '../../service/deletion/deletion-backend.ts';

/** The role that a route requires. An `open` route requires none. */
export type Role = GrantedRole | 'open';

/** The authenticated client of a request. */
export interface Principal extends DeletionClient, Omit<ExportSource, 'origin'> {
  readonly name: string;
  /** Whether the client's role is limited to listed tenants, so that it may not act on the whole cluster. */
  readonly isTenantBound?: boolean;
  /** Set on a write whose X-Scope-OrgID header would be honored, but is empty. */
  readonly hasEmptyTenantHeader?: true;
  /** The services that the client may read in requests that cover the whole cluster. Absent without tenants. */
  readonly clusterServices?: ServiceSet;
  /** The client's ingest rate limit, or null if its bytes are not metered. */
  readonly quota: TokenBucket | null;
  /** The identity provider that authenticated the user. Absent for clients in the `--auth` file. */
  readonly issuer?: string;
  /** The client's Authorization header. Only a gateway keeps it, to forward it to the nodes. */
  readonly authorization?: string | undefined;
  /** The headers that tell the nodes which tenants and services the request may use. Only a gateway sets them. */
  readonly accessHeaders?: Readonly<Record<string, string>> | undefined;
}

/** Fastify options for a route that needs no credentials, and for one that needs the `read` role. */
export const publicRoute = { config: { role: 'open' } } as const;
export const readRoute = { config: { role: 'read' } } as const;

/** The part of an HTTP or gRPC request that is available before its body is read. */
export interface RequestMetadata {
  /** The request target. Absent for gRPC. */
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
  /** Alternating names and values as received, including the duplicates that `headers` omits. */
  readonly rawHeaders: readonly string[];
  /** Undefined if a gRPC client has already disconnected. */
  readonly socket: Socket | undefined;
  /** Set if the route reads no spans, and therefore needs no tenant (`tenantScope: 'none'`). */
  readonly readsNoSpans?: true;
}

/** Marks a request that comes from a gateway. */
export const gatewayHeader = 'quorate-gateway';
/** The value of `gatewayHeader`. Release 1.2.0 sends 1. */
export const gatewayRevision = '2';
/** Marks an export whose spans may also be stored in another cell. */
export const failoverHeader = 'quorate-second-try';

export interface Authorizer {
  /**
   * Returns the client's principal, or throws the `QuorateError` to respond with. A request for a route with the `open`
   * role is never rejected. The result is a promise only if the request has an identity provider's token or a session
   * that is not cached yet. In that case, a failure rejects the promise.
   */
  authorize(request: RequestMetadata, role: Role): Principal | Promise<Principal>;
}

export const anonymousPrincipal: Principal = { name: anonymousName, services: null, quota: null };

/** The authorizer of a server without `--auth`. */
export const allowAllAuthorizer = {
  authorize: (_request: RequestMetadata, _role: Role) => anonymousPrincipal,
} satisfies Authorizer;

declare module 'fastify' {
  interface FastifyContextConfig {
    role: Role;
    /** False if the route reads no spans and is therefore excluded from the audit log. */
    isAudited?: false;
    /**
     * False to exclude the route from `--self-traces`. On a route that streams the Raft log, the request's own span
     * would produce a new event.
     */
    isTraced?: false;
    /** Marks an admin route that changes nothing. It is audited as a read, and a gateway may retry it. */
    readsSpans?: true;
  }
  interface FastifyRequest {
    /** Set once the request is authorized. */
    principal: Principal;
    /** Additional fields for the audit record of the request, or null if there are none. */
    outcome: Readonly<Record<string, string | number | null>> | null;
  }
}

/** An `onRoute` hook that throws if a route does not declare its role. */
export function assertRouteHasRole({ method, url, config }: RouteOptions): void {
  if (config?.role === undefined)
    throw new Error(`route ${String(method)} ${url} has no role: register it with { config: { role: 'read' } }`);
}

/** The method alone is not enough: MCP calls and deletion previews use POST. */
export const isReadOnlyRequest = ({ method, routeOptions: { config } }: FastifyRequest): boolean =>
  method === 'GET' || method === 'HEAD' || config.role === 'read' || config.readsSpans === true;
