/**
 * Checks the tenant of an alert rule or archive rule against the tenants of the node. A rule in the wrong tenant matches
 * nothing, which shows only when an alert is missed or a trace has expired.
 */
import { anyTenant, defaultTenant } from '../../common/tenants.ts';

/** Throws if rules do not suit a node that has, or does not have, tenants besides the default one. */
export type TenantCheck = (hasOtherTenants: boolean) => void;

export const includesOtherTenants = (tenants: ReadonlySet<string>): boolean =>
  tenants.values().some((tenant) => tenant !== defaultTenant);

/** `rule` starts the error message. `tenant` is null if the rule names none. */
export function requireRuleTenant(rule: string, tenant: string | null, hasOtherTenants: boolean): void {
  if (tenant === null && hasOtherTenants)
    throw new Error(
      `${rule} has no tenant, but the cluster has several: add one to it, such as \`tenant: ${defaultTenant}\``,
    );
  if (tenant !== null && tenant !== defaultTenant && tenant !== anyTenant && !hasOtherTenants)
    throw new Error(
      `${rule} applies to the tenant "${tenant}", but the cluster has no tenants: remove the tenant from the rule, or configure tenants with --auth or --tenant-header`,
    );
}
