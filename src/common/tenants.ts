/** Tenant names, and the request header that selects tenants (docs/tenants.md). The web UI shares this file. */
import { badRequest } from './errors.ts';

/** The tenant of all spans that were stored without one. */
export const defaultTenant = 'default';
/** In a client's list of tenants, grants all of them. In a request's, selects all of them. */
export const anyTenant = '*';
/** Names one tenant, or several that are separated by `|`, as in Grafana Tempo. */
export const tenantHeader = 'x-scope-orgid';
/** Makes a server reject an export whose `tenantHeader` it would otherwise ignore. See strict-tenants.ts. */
export const strictTenantsHeader = 'quorate-strict-tenants';
/** The value of `strictTenantsHeader` with which a gateway reports that its client did not select the tenant. */
export const implicitTenantValue = 'implicit';
/** Replaces `implicitTenantValue` if the gateway would let that client select any tenant. */
export const implicitAnyTenantValue = 'implicit-any';
/** Bounds metric cardinality, because each tenant has its own series. */
export const maxTenants = 1_000;

/** Names appear in metrics and file names, so they are restricted to characters that need no escaping. */
export const isTenantName = (name: unknown): name is string =>
  typeof name === 'string' && /^\w[\w.-]{0,63}$/.test(name);

/** Completes an error message that starts with an invalid tenant name. */
export const invalidTenantNameMessage =
  'must be 1 to 64 letters, digits, dots, dashes or underscores, and must not start with a dot or dash';

export const formatTenantHeader = (tenants: Iterable<string>): string => [...tenants].join('|');

export interface ClientIdentity {
  /** Differs between two clients of the same name, if one is a token and the other a user of an identity provider. */
  readonly id: string;
  readonly name: string;
  readonly isAnonymous: boolean;
}

/** The response of `GET /api/v1/tenants`. */
export interface TenantList {
  /** The tenants that the client has been granted by name, which excludes `anyTenant`. */
  readonly tenants: readonly string[];
  readonly canSelectAny: boolean;
  /** The tenants that a read with the same headers covers, or `anyTenant`. Empty if they cannot be read together. */
  readonly selected: readonly string[];
  /** Absent without `--auth`. */
  readonly client?: ClientIdentity;
}

export const defaultTenants: ReadonlySet<string> = new Set([defaultTenant]);

/** Returns the tenant that a write or an admin request applies to. Throws `bad-request` if there are several. */
export function requireOneTenant({
  tenants = defaultTenants,
  mustSelectTenant = false,
}: {
  readonly tenants?: ReadonlySet<string> | undefined;
  readonly mustSelectTenant?: boolean;
}): string {
  const [tenant = anyTenant] = tenants;
  if (tenant !== anyTenant && tenants.size === 1 && !mustSelectTenant) return tenant;
  throw badRequest('this request applies to a single tenant: name it in the X-Scope-OrgID header, or with --tenant');
}
