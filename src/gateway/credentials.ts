/**
 * Determines the credentials and tenants that a gateway sends to the nodes. It forwards the client's token, so that the
 * nodes can check it too and apply that client's limits. The nodes cannot see a client certificate, so if the gateway
 * has authorized such a client, it uses its own token on the client's behalf.
 *
 * The nodes may grant a forwarded request more tenants than the gateway does, through the gateway's token or
 * `--tenant-header`. A gateway that authorizes clients therefore names the tenants itself, and never passes on the
 * client's X-Scope-OrgID header.
 */
import {
  type Authorizer,
  gatewayHeader,
  type Principal,
  type RequestMetadata,
  type Role,
} from '../api/auth/authorizer.ts';
import { digestServices, strictServicesHeader } from '../api/auth/strict-services.ts';
import { isTenantHeaderBinding, withStrictAccessCheck } from '../api/auth/strict-tenants.ts';
import type { UserResolver } from '../api/auth/users.ts';
import { badRequest, QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import {
  defaultTenant,
  formatTenantHeader,
  strictTenantsHeader,
  tenantHeader,
  implicitTenantValue,
  implicitAnyTenantValue,
  anyTenant,
} from '../common/tenants.ts';

export type UpstreamHeaders = Readonly<Record<string, string>>;

export interface GatewayAuthOptions {
  /** Whether the gateway has an `--auth` file. Without one, the nodes determine the tenants. */
  readonly hasAuthFile: boolean;
  readonly userResolver: UserResolver | null;
}

/** Leaves room for a token and the URL. */
const maxTenantHeaderBytes = limits.headerBytesMax / 2;

/**
 * Wraps an authorizer so that each principal carries the client's token or session, and its tenants. Rejects requests
 * from other gateways.
 */
export function createGatewayAuthorizer(
  baseAuthorizer: Authorizer,
  { hasAuthFile, userResolver }: GatewayAuthOptions,
): Authorizer {
  const authorizer = hasAuthFile ? withStrictAccessCheck(baseAuthorizer) : baseAuthorizer;
  return {
    authorize: (request, role) => {
      // A gateway that is listed among its own members would forward requests to itself forever.
      if (request.headers[gatewayHeader] !== undefined)
        throw badRequest(
          'a gateway cannot be a member of another gateway, or of itself: --members must list node URLs',
        );
      const result = authorizer.authorize(request, role);
      const withCredentials = (principal: Principal): Principal => {
        // A principal without an issuer did not sign in, or its session has ended.
        const session = principal.issuer === undefined ? null : userResolver?.readSession(request.headers);
        const { authorization = session == null ? undefined : `Bearer ${session}` } = request.headers;
        // The gateway serves the list of tenants itself, so the size limit of the tenant header must not apply.
        if (request.readsNoSpans === true && principal.grantedTenants !== undefined) return principal;
        const tenantHeaders = hasAuthFile
          ? createTenantHeaders(getScope(principal, request, role))
          : copyTenantHeaders(request, role);
        // Only reads need the nodes to enforce the client's service restrictions. The gateway itself enforces the
        // services that a client may write, and rejects admin routes that expose spans.
        if (role !== 'read' || principal.services === null)
          return { ...principal, authorization, accessHeaders: tenantHeaders };
        const strictHeaders = { ...tenantHeaders, [strictServicesHeader]: digestServices(principal.services) };
        return { ...principal, authorization, accessHeaders: strictHeaders };
      };
      return result instanceof Promise ? result.then(withCredentials) : withCredentials(result);
    },
  };
}

type TenantScope = Pick<Principal, 'tenants' | 'grantedTenants' | 'isTenantOmitted'>;

function getScope(principal: Principal, { headers, url = '' }: RequestMetadata, role: Role): TenantScope {
  // The nodes may have tenants although the gateway has none.
  if (role === 'admin' && principal.tenants === undefined && !headers[tenantHeader]) return { isTenantOmitted: true };
  // Nodes of 1.2.0 reject `anyTenant`, but their status must stay readable during an upgrade. It has no spans.
  return principal.tenants?.has(anyTenant) === true && url.startsWith('/api/v1/cluster') ? {} : principal;
}

function createTenantHeaders({ tenants, grantedTenants, isTenantOmitted }: TenantScope): UpstreamHeaders {
  const names = tenants === undefined ? defaultTenant : formatTenantHeader(tenants);
  if (isTenantOmitted === true && names === defaultTenant)
    return {
      [tenantHeader]: names,
      [strictTenantsHeader]: grantedTenants?.has(anyTenant) === true ? implicitAnyTenantValue : implicitTenantValue,
    };
  // A node that ignores the header uses the default tenant anyway.
  if (names === defaultTenant) return { [tenantHeader]: names };
  if (names.length > maxTenantHeaderBytes)
    throw badRequest('this request covers too many tenants for a gateway: select fewer in the X-Scope-OrgID header');
  return { [tenantHeader]: names, [strictTenantsHeader]: '1' };
}

/** Replaces the tenants that `credentials` select. */
export function withTenant(credentials: UpstreamHeaders, tenant: string): UpstreamHeaders {
  const { [strictTenantsHeader]: _strict, ...otherHeaders } = credentials;
  return { ...otherHeaders, ...createTenantHeaders({ tenants: new Set([tenant]) }) };
}

function copyTenantHeaders(request: RequestMetadata, role: Role): UpstreamHeaders {
  const { [tenantHeader]: names } = request.headers;
  if (names === undefined) return {};
  const isStrict = isTenantHeaderBinding(request, role) && names !== defaultTenant;
  return { [tenantHeader]: String(names), ...(isStrict && { [strictTenantsHeader]: '1' }) };
}

/**
 * Returns the headers that every request on behalf of a client must carry. `gatewayToken` is null if the gateway has no
 * token, or if it does not authorize clients itself.
 */
export function getUpstreamCredentials(
  {
    authorization,
    accessHeaders = {},
    services = null,
  }: Partial<Pick<Principal, 'authorization' | 'accessHeaders' | 'services'>>,
  gatewayToken: string | null,
): UpstreamHeaders {
  if (authorization !== undefined) return { ...accessHeaders, authorization };
  if (gatewayToken === null && !(strictServicesHeader in accessHeaders)) return accessHeaders;
  if (services === null) return { ...accessHeaders, authorization: `Bearer ${gatewayToken}` };
  throw new QuorateError(
    'forbidden',
    'a client that is restricted to specific services must use a token to read through a gateway: send "Authorization: Bearer TOKEN"',
  );
}
