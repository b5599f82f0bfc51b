/**
 * The tenants that the user may select. The selection is the `tenant` parameter of the URL, and is fixed for the life
 * of the page. Switching loads a new page, so no cache, stream or worker of the previous tenant survives.
 */
import { computed } from '@preact/signals';
import { isTenantName } from '../src/common/tenants.ts';
import { setTenant } from './api.ts';
import { proxyPath } from './proxy-path.ts';
import { currentLocation, formatUrl, withParameters } from './router.ts';
import { access } from './session.ts';

/** Null unless the node has granted access. */
export const tenantList = computed(() => (access.value.kind === 'granted' ? access.value.tenantList : null));

export const getLinkedTenant = (): string | null => currentLocation.peek().parameters['tenant'] || null;

/** Returns the URL of the current view in another tenant. Null selects the node's default for this user. */
const buildTenantUrl = (tenant: string | null): string =>
  proxyPath + formatUrl(withParameters(currentLocation.peek(), { tenant }));

export const switchTenant = (tenant: string | null): void => location.assign(buildTenantUrl(tenant));

/** Returns the tenant in the URL if the user may not select it, and otherwise null. */
export function findUnavailableTenant(): string | null {
  const tenant = getLinkedTenant();
  const list = tenantList.value;
  if (tenant === null || list === null) return null;
  const isAvailable = (name: string): boolean => (list.canSelectAny ? isTenantName(name) : list.tenants.includes(name));
  return tenant.split('|').every(isAvailable) ? null : tenant;
}

/** Applies the URL's tenant to all requests. Selects one if the user cannot read all of theirs together. */
export function startTenantSelection(): void {
  // No view is shown for an unavailable tenant, and the node would reject even the request for the cluster status.
  if (findUnavailableTenant() !== null) return;
  setTenant(getLinkedTenant());
  const list = tenantList.peek();
  if (list?.selected.length === 0 && getLinkedTenant() === null && list.tenants[0] !== undefined)
    location.replace(buildTenantUrl(list.tenants[0]));
}
