/**
 * The tenants that the user may select. The selection is the `tenant` parameter of the URL, and is fixed for the life
 * of the page. Switching loads a new page, so no cache, stream or worker of the previous tenant survives.
 */
import { signal } from '@preact/signals';
import { type TenantList, tenantHeader } from '../src/common/tenants.ts';
import { ApiError, sendRequest, setTenant } from './api.ts';
import { proxyPath } from './proxy-path.ts';
import { currentLocation, formatUrl, withParameters } from './router.ts';
import { tokenVersion } from './token.ts';

/** Null until the node has responded. */
export const tenantList = signal<TenantList | null>(null);

const retryDelayMs = 5_000;
/** Errors that are not retried. Any other error may be temporary. */
const permanentErrorCodes = ['forbidden', 'unauthenticated'];

/** Returns the URL of the current view in another tenant. Null selects the node's default for this user. */
const buildTenantUrl = (tenant: string | null): string =>
  proxyPath + formatUrl(withParameters(currentLocation.peek(), { tenant }));

export const switchTenant = (tenant: string | null): void => location.assign(buildTenantUrl(tenant));

/** Applies the URL's tenant to all requests. Loads the user's tenants now, and whenever the token changes. */
export function startTenantSelection(): void {
  setTenant(currentLocation.peek().parameters['tenant'] || null);
  tokenVersion.subscribe((version) => void loadTenants(version));
}

async function loadTenants(version: number): Promise<void> {
  const isCurrent = (): boolean => version === tokenVersion.peek();
  try {
    // An empty header overrides the selection, which the node would reject if the user may not read that tenant.
    const response = await sendRequest('/api/v1/tenants', { headers: { [tenantHeader]: '' } });
    const list = (await response.json()) as TenantList;
    if (!isCurrent()) return;
    tenantList.value = list;
    const mustSelect = list.selected.length === 0 && !currentLocation.peek().parameters['tenant'];
    if (mustSelect && list.tenants[0] !== undefined) location.replace(buildTenantUrl(list.tenants[0]));
  } catch (error) {
    if (!isCurrent()) return;
    tenantList.value = null;
    if (!(error instanceof ApiError && permanentErrorCodes.includes(error.code)))
      setTimeout(() => void loadTenants(version), retryDelayMs);
  }
}
