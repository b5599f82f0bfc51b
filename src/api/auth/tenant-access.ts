/** Determines the tenants that a request may use, from the client's permissions and the X-Scope-OrgID header. */
import { badRequest, QuorateError } from '../../common/errors.ts';
import {
  anyTenant,
  defaultTenant,
  invalidTenantNameMessage,
  isTenantName,
  maxTenants,
  tenantHeader,
  defaultTenants,
  requireOneTenant,
  implicitTenantValue,
  implicitAnyTenantValue,
  strictTenantsHeader,
} from '../../common/tenants.ts';
import { type GrantedRole, type Permissions, roles as allRoles } from '../../config/client-roles.ts';
import type { ServiceSet } from '../../otlp/services.ts';
import {
  anonymousPrincipal,
  type Authorizer,
  gatewayHeader,
  type Principal,
  type RequestMetadata,
} from './authorizer.ts';

const allTenants: ReadonlySet<string> = new Set([anyTenant]);

/**
 * Returns the principal of one request on a server with tenants. `grants` are the client's entries in the `--auth`
 * file. A role applies only in the tenants of the entries that grant it. If no entry grants it, the client has the role
 * through anonymous access, which covers only the default tenant. Throws `forbidden` or `bad-request`.
 */
export function selectTenants(
  principal: Principal,
  grants: readonly Permissions[],
  role: GrantedRole,
  request: RequestMetadata,
): Principal {
  const tenantLists = grants.filter(({ roles }) => roles.has(role)).map(({ tenants }) => tenants);
  const grantedTenants =
    tenantLists.length === 0 ? defaultTenants : unionOf(tenantLists.map((list) => list ?? defaultTenants));
  // If none of the client's entries lists tenants, strict-tenants.ts decides whether the header may be ignored.
  // Entries of all roles count: a user who is reading one tenant could otherwise delete from the default tenant.
  const honorsHeader = grants.some(({ tenants }) => tenants !== undefined);
  const requestedTenants = honorsHeader ? parseTenantHeader(request) : null;
  const hasAnyTenant = grantedTenants.has(anyTenant);
  for (const tenant of requestedTenants ?? [])
    if (!hasAnyTenant && !grantedTenants.has(tenant))
      throw new QuorateError(
        'forbidden',
        `${principal.name} does not have the ${role} role in tenant "${tenant}": check the X-Scope-OrgID header, or add the tenant to the client's entry in the --auth file`,
      );
  // An export needs one tenant. So does an administrator, who selects none only in requests for the whole cluster.
  const implicitTenants = role === 'read' ? allTenants : defaultTenants;
  const tenants = requestedTenants ?? (hasAnyTenant ? implicitTenants : grantedTenants);
  const clusterGrants = grants.filter((grant) => grant.tenants?.has(anyTenant) ?? true);
  // An entry without `tenants` reads only the default tenant, so it covers the whole cluster only as an administrator.
  const isClusterAdmin =
    clusterGrants.some(({ roles }) => roles.has('admin')) || (role === 'admin' && tenantLists.length === 0);
  const isTenantBound = !hasAnyTenant && !isClusterAdmin;
  const gatewayScope = role === 'admin' ? parseGatewayScope(request) : null;
  const isTenantOmitted =
    role === 'admin' && !isTenantBound && ((request.headers[tenantHeader] ?? '') === '' || gatewayScope !== null);
  const mustSelectTenant = (isTenantOmitted && hasAnyTenant) || gatewayScope === 'any-tenant';
  const scopedPrincipal = {
    ...principal,
    tenants,
    grantedTenants,
    isTenantBound,
    ...(isTenantOmitted && { isTenantOmitted }),
    ...(mustSelectTenant && { mustSelectTenant }),
    ...(gatewayScope !== null && { gatewayScope }),
  };
  if (role !== 'write') {
    // An entry for specific tenants must not lift the service restriction of an entry for the whole cluster.
    const readPrincipal = { ...scopedPrincipal, clusterServices: findServices(clusterGrants, 'read', defaultTenant) };
    const coveredTenants = tenants.has(anyTenant) ? grantedTenants : tenants;
    const [services = null, ...others] = Array.from(coveredTenants, (tenant) => findServices(grants, 'read', tenant));
    if (others.every((other) => isSameSet(other, services))) return { ...readPrincipal, services };
    if (request.readsNoSpans === true) return { ...readPrincipal, tenants: new Set(), services: new Set() };
    throw badRequest(
      'this client may read different services in each of the selected tenants: select one in the X-Scope-OrgID header',
    );
  }
  const tenant = requireOneTenant(scopedPrincipal);
  const hasEmptyTenantHeader = honorsHeader && requestedTenants === null && request.headers[tenantHeader] !== undefined;
  return {
    ...scopedPrincipal,
    tenant,
    writableServices: findServices(grants, 'write', tenant) ?? undefined,
    ...(hasEmptyTenantHeader && { hasEmptyTenantHeader }),
  };
}

function parseGatewayScope({ headers }: RequestMetadata): NonNullable<Principal['gatewayScope']> | null {
  if (headers[gatewayHeader] === undefined) return null;
  if (headers[strictTenantsHeader] === implicitAnyTenantValue) return 'any-tenant';
  return headers[strictTenantsHeader] === implicitTenantValue ? 'cluster' : null;
}

const allPermissions: Permissions = { roles: new Set(allRoles), services: null, tenants: allTenants };

/** The authorizer of a server with `--tenant-header`. */
export const tenantHeaderAuthorizer: Authorizer = {
  authorize: (request, role) =>
    role === 'open' ? anonymousPrincipal : selectTenants(anonymousPrincipal, [allPermissions], role, request),
};

/** Returns the services for which `grants` give the role in `tenant`, or null if they impose no restriction. */
export function findServices(grants: readonly Permissions[], role: 'read' | 'write', tenant: string): ServiceSet {
  const serviceSets = grants
    .filter(({ roles, tenants = defaultTenants }) => roles.has(role) && (tenants.has(tenant) || tenants.has(anyTenant)))
    .map(({ services, writableServices = null }) => (role === 'read' ? services : writableServices));
  return serviceSets.length === 0 || serviceSets.includes(null)
    ? null
    : unionOf(serviceSets.filter((set) => set !== null));
}

/** Returns null if the header is absent or empty. */
export function parseTenantHeader({ headers }: RequestMetadata): ReadonlySet<string> | null {
  // Node.js joins repeated headers with commas, which no name contains.
  const value = String(headers[tenantHeader] ?? '').trim();
  if (value === '') return null;
  if (value === anyTenant) return allTenants;
  const names = new Set(value.split('|').map((name) => name.trim()));
  if (![...names].every(isTenantName))
    throw new QuorateError(
      'forbidden',
      `invalid X-Scope-OrgID header: separate several tenants with "|". Each name ${invalidTenantNameMessage}`,
    );
  if (names.size > maxTenants) throw badRequest(`a request can select at most ${maxTenants} tenants`);
  return names;
}

const unionOf = (sets: readonly ReadonlySet<string>[]): ReadonlySet<string> =>
  sets.reduce((union, set) => union.union(set));

export const isSameSet = (a: ReadonlySet<string> | null, b: ReadonlySet<string> | null): boolean =>
  a === b || (a !== null && b !== null && a.symmetricDifference(b).size === 0);
