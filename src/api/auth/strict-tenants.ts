/**
 * A server ignores X-Scope-OrgID if tenants are not configured, or if the client's entry in the `--auth` file lists
 * none. A gateway or command that acts for one tenant would then read or write the default tenant instead. To prevent
 * this, it adds the Quorate-Strict-Tenants header, which makes the server reject such a request. A server echoes the
 * header in its response, to show that it has enforced it.
 */
import { QuorateError } from '../../common/errors.ts';
import { defaultTenant, strictTenantsHeader } from '../../common/tenants.ts';
import type { Authorizer, Principal, RequestMetadata } from './authorizer.ts';
import { ClientDenialError, findRequestedTenants } from './client-denial.ts';
import { checkStrictServices, strictServicesHeader } from './strict-services.ts';
import { isSameSet, parseTenantHeader } from './tenant-access.ts';

/** Gateways match this text in the errors of every release that has tenants, so it must not change. */
export const noTenantsReason = 'the server has no tenants';

/**
 * Wraps `authorizer` to reject a request with a strict header unless the server would use exactly the tenants and the
 * service restriction that the request expects.
 */
export const withStrictAccessCheck = (authorizer: Authorizer): Authorizer => ({
  authorize: (request, role) => {
    const result = authorizer.authorize(request, role);
    const { headers } = request;
    const isStrict = headers[strictTenantsHeader] !== undefined || headers[strictServicesHeader] !== undefined;
    if (role === 'open' || !isStrict) return result;
    return result instanceof Promise
      ? result.then((principal) => checkStrictHeaders(principal, request))
      : checkStrictHeaders(result, request);
  },
});

function checkStrictHeaders(principal: Principal, request: RequestMetadata): Principal {
  try {
    if (request.headers[strictTenantsHeader] !== undefined) checkTenants(principal, request);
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
  const tenant = [...requestedTenants].find((candidate) => candidate !== defaultTenant);
  throw new QuorateError(
    'forbidden',
    tenants === undefined
      ? `tenant "${tenant}" is not available, because ${noTenantsReason}: add "tenants" to its --auth file, or start the nodes with --tenant-header`
      : `${name} does not have access to tenant "${tenant}": add "tenants" to the client's entry in the --auth file`,
  );
}
