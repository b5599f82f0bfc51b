/**
 * Determines the tenant in which the user may delete and hold traces, and sends requests to it. Every such request
 * names its tenant: otherwise, a user who reads several tenants and administers one would silently act on that one.
 */
import { anyTenant, defaultTenant, strictTenantsHeader, tenantHeader } from '../../../src/common/tenants.ts';
import { ApiError, getTenant, type RequestOptions, sendRequest } from '../../api.ts';
import { useRequest } from '../../shared/use-request.ts';
import { tenantList } from '../../tenant.ts';

export type AdminAccess =
  | { readonly kind: 'allowed'; readonly tenant: string }
  /** The page shows several tenants. `tenants` are those of them that the user is known to administer. */
  | { readonly kind: 'choose-tenant'; readonly tenants: readonly string[] }
  | { readonly kind: 'denied' }
  /** The check has failed, or has not finished if `error` is null. */
  | { readonly kind: 'unknown'; readonly error: unknown };

/** Each tenant takes a request to check. */
const maxCheckedTenants = 10;
const noTenantsMessage = 'The node did not report your tenants. Reload the page.';

/** Unlike `getJson`, adds no default parameters, which these routes reject. */
export const sendToTenant = (tenant: string, path: string, options: RequestOptions = {}): Promise<Response> =>
  sendRequest(path, {
    ...options,
    headers: { ...options.headers, [tenantHeader]: encodeURIComponent(tenant), [strictTenantsHeader]: '1' },
  });

export async function fetchFromTenant<Body>(tenant: string, path: string, options?: RequestOptions): Promise<Body> {
  const response = await sendToTenant(tenant, path, options);
  return (await response.json()) as Body;
}

export const toJsonPost = (body: object, headers: Readonly<Record<string, string>> = {}): RequestOptions => ({
  method: 'POST',
  headers: { 'content-type': 'application/json', ...headers },
  body: JSON.stringify(body),
});

export function useAdminAccess(): AdminAccess {
  const selected = getTenant()?.split('|') ?? tenantList.value?.selected ?? [];
  const isAll = selected.includes(anyTenant);
  const candidates = isAll ? [...new Set([defaultTenant, ...(tenantList.value?.tenants ?? [])])] : selected;
  const { value } = useRequest<AdminAccess>(
    candidates.length === 0 ? null : candidates.join('|'),
    (signal) =>
      fetchAccess(candidates, isAll || selected.length > 1, signal).catch((error: unknown) => ({
        kind: 'unknown',
        error,
      })),
    { isIncomplete: ({ kind }) => kind === 'unknown' },
  );
  return value ?? { kind: 'unknown', error: candidates.length === 0 ? new Error(noTenantsMessage) : null };
}

async function fetchAccess(
  candidates: readonly string[],
  showsSeveral: boolean,
  signal: AbortSignal,
): Promise<AdminAccess> {
  const permissions = await Promise.all(
    candidates.slice(0, maxCheckedTenants).map((tenant) => canAdminister(tenant, signal)),
  );
  const tenants = candidates.filter((_, index) => permissions[index] === true);
  const [tenant] = tenants;
  if (tenant === undefined && candidates.length <= maxCheckedTenants) return { kind: 'denied' };
  return tenant === undefined || showsSeveral ? { kind: 'choose-tenant', tenants } : { kind: 'allowed', tenant };
}

const canAdminister = (tenant: string, signal: AbortSignal): Promise<boolean> =>
  fetchFromTenant<{ readonly allowed: boolean }>(tenant, '/api/v1/deletions/allowed', { signal, isSilent: true }).then(
    ({ allowed }) => allowed,
    (error: unknown) => {
      if (error instanceof ApiError && error.code === 'forbidden') return false;
      throw error;
    },
  );
