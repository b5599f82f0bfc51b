/** Every request passes the door, over HTTP and gRPC alike, before the node reads its body. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { RouteOptions } from 'fastify';
import { anybody } from '../../config/auth-file.ts';
import type { GivenRole } from '../../config/client-roles.ts';
import type { TokenBucket } from './allowance.ts';

/** What a client must be allowed to do before it can use a route. An `open` route serves everybody. */
export type Role = GivenRole | 'open';

/** The client that a request comes from. */
export interface Principal {
  readonly name: string;
  /** The services whose spans the client may read; null: all. */
  readonly services: ReadonlySet<string> | null;
  /** How much it may send; null: nobody counts. */
  readonly allowance: TokenBucket | null;
  /** The identity provider that vouches for the name. Absent: the file of `--auth` has it. */
  readonly issuer?: string;
  /** Its Authorization header, which only a gateway keeps, to show it to the nodes. */
  readonly authorization?: string | undefined;
}

/** A request, over any protocol, before its body is read. */
export interface RequestHead {
  readonly headers: IncomingHttpHeaders;
  /** Names and values in turn, as they came: with all that `headers` leaves out. */
  readonly rawHeaders: readonly string[];
  /** Undefined when a client over gRPC has already disconnected. */
  readonly socket: Socket | undefined;
}

/** Marks the requests of a gateway. */
export const gatewayHeader = 'quorate-gateway';
/** Marks an export that a gateway has sent to another cell before, which may have stored it. */
export const secondTryHeader = 'quorate-second-try';

export interface Authorizer {
  /**
   * Returns the client, or throws the `QuorateError` to answer it with. It never refuses the role `open`. Only what an identity
   * provider has signed takes time at its first use, and then the promise rejects in place of a throw.
   */
  enter(request: RequestHead, role: Role): Principal | Promise<Principal>;
}

const everybody: Principal = { name: anybody, services: null, allowance: null };

/** Lets everybody in. */
export const unguardedDoor = { enter: (_request: RequestHead, _role: Role) => everybody } satisfies Authorizer;

declare module 'fastify' {
  interface FastifyContextConfig {
    role: Role;
    /** false: the route reads no spans, so the audit leaves it out. */
    isAudited?: false;
    /** false: `--self-traces` leaves the route out. A span of its own would be news to those who follow the log. */
    isTraced?: false;
    /** Whether the audit calls it a read. Absent: all with GET and with the role `read` are. */
    readsSpans?: boolean;
  }
  interface FastifyRequest {
    /** The client, once the door has let it in. */
    principal: Principal;
    /** What the audit says of the request besides what was asked; null: nothing. */
    outcome: Readonly<Record<string, string | number | null>> | null;
  }
}

/** Refuses to register a route that does not declare its role. */
export function checkRole({ method, url, config }: RouteOptions): void {
  if (config?.role === undefined)
    throw new Error(`the route ${String(method)} ${url} has no role: register it with { config: { role: 'read' } }`);
}
