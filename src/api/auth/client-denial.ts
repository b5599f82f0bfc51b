/** Attributes a denial to the client that has been authenticated, for the audit log. */
import { QuorateError } from '../../common/errors.ts';
import type { Principal, RequestMetadata } from './authorizer.ts';
import { parseTenantHeader } from './tenant-access.ts';

export class ClientDenialError extends QuorateError {
  readonly issuer: string | undefined;

  constructor({ code, message }: QuorateError, { name, issuer }: Principal, tenants: ReadonlySet<string> | null) {
    super(code, message, { client: name, tenants: tenants && [...tenants] });
    this.issuer = issuer;
  }
}

/** Returns the tenants in the X-Scope-OrgID header, or null if it is absent or invalid. */
export function findRequestedTenants(request: RequestMetadata): ReadonlySet<string> | null {
  try {
    return parseTenantHeader(request);
  } catch {
    return null;
  }
}
