/** The tenants that a command acts on. The server rejects a `--tenant` that it cannot honor. */
import { anyTenant, defaultTenant, type TenantList } from '../../common/tenants.ts';
import { ConfigError } from '../../config/settings.ts';
import { getSelectedTenants } from './credentials.ts';
import { fetchJson, hasErrorCode } from './fetch-json.ts';

/** Returns the tenant that receives this client's exports, or null if it lacks the `read` role or has several tenants. */
export async function fetchExportTenant(url: string): Promise<string | null> {
  try {
    const [tenant = null, ...others] = ((await fetchJson(url, '/api/v1/tenants')) as TenantList).selected;
    if (tenant === anyTenant) return defaultTenant;
    return others.length === 0 ? tenant : null;
  } catch (error) {
    if (hasErrorCode(error, 'forbidden', 'unauthenticated')) return null;
    throw error;
  }
}

/** `outputName` is what the command writes, such as `backup`. Throws ConfigError. */
export function rejectTenantSelection(outputName: string): void {
  if (getSelectedTenants() !== null)
    throw new ConfigError(`the ${outputName} contains the spans of all tenants: omit --tenant (QUORATE_TENANT)`);
}
