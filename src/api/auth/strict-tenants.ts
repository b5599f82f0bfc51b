/**
 * A server cannot honor X-Scope-OrgID if tenants are not configured, or if the client's entry in the `--auth` file lists
 * none. It rejects such a read or admin request, which would otherwise act on the default tenant.
 *
 * An export is stored in the default tenant instead, because exporters drop the spans of a rejected request. Gateways
 * and commands opt out of that with the Quorate-Strict-Tenants header, which a server echoes to show that it has
 * enforced it. They send it with all requests, because 1.2.0 rejects none without it.
 */
import { QuorateError } from '../../common/errors.ts';
import { anyTenant, defaultTenant, strictTenantsHeader, tenantHeader } from '../../common/tenants.ts';
import type { Authorizer, Principal, RequestMetadata, Role } from './authorizer.ts';
import { ClientDenialError, findRequestedTenants } from './client-denial.ts';
import { checkStrictServices, strictServicesHeader } from './strict-services.ts';
import { isSameSet, parseTenantHeader } from './tenant-access.ts';

/** Gateways match this text in the errors of every release that has tenants, so it must not change. */
export const noTenantsReason = 'the server has no tenants';

/** Whether the request must fail unless its X-Scope-OrgID header is honored. */
export const isTenantHeaderBinding = ({ headers }: RequestMetadata, role: Role): boolean =>
  headers[tenantHeader] !== undefined &&
  (role === 'read' || role === 'admin' || headers[strictTenantsHeader] !== undefined);

/**
 * Wraps `authorizer` to reject a request unless the server would use exactly the tenants and the service restriction
 * that the request expects.
 */
export const withStrictAccessCheck = (authorizer: Authorizer): Authorizer => ({
  authorize: (request, role) => {
    const result = authorizer.authorize(request, role);
    const isStrict = isTenantHeaderBinding(request, role) || request.headers[strictServicesHeader] !== undefined;
    if (role === 'open' || !isStrict) return result;
    return result instanceof Promise
      ? result.then((principal) => checkStrictHeaders(principal, request, role))
      : checkStrictHeaders(result, request, role);
  },
});

function checkStrictHeaders(principal: Principal, request: RequestMetadata, role: Role): Principal {
  try {
    if (isTenantHeaderBinding(request, role)) checkTenants(principal, request);
    checkStrictServices(principal, request);
    return principal;
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    const requestedTenants = principal.tenants === undefined ? null : findRequestedTenants(request);
    throw new ClientDenialError(error, principal, requestedTenants);
  }
}

function checkTenants({ name, tenants }: Principal, request: RequestMetadata): void {
  // `selectTenants` accepted the header, but selected no tenant because their service restrictions differ.
  if (tenants?.size === 0) return;
  const requestedTenants = parseTenantHeader(request);
  if (requestedTenants === null || isSameSet(requestedTenants, tenants ?? new Set([defaultTenant]))) return;
  // On a server without tenants, the default tenant is all of them.
  if (tenants === undefined && requestedTenants.has(anyTenant)) return;
  const tenant = [...requestedTenants].find((candidate) => candidate !== defaultTenant);
  throw new QuorateError(
    'forbidden',
    tenants === undefined
      ? `tenant "${tenant}" is not available, because ${noTenantsReason}: omit --tenant or X-Scope-OrgID, add "tenants" to its --auth file, or start the nodes with --tenant-header`
      : `${name} does not have access to tenant "${tenant}": omit --tenant or X-Scope-OrgID, or add "tenants" to the client's entry in the --auth file`,
  );
}
