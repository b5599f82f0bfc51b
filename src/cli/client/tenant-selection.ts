/** Detects that `--tenant` has no effect, so that a command does not silently act on other tenants. */
import { defaultTenant, formatTenantHeader, type TenantList } from '../../common/tenants.ts';
import { CommandError } from '../command.ts';
import { enableStrictTenants, getSelectedTenants } from './credentials.ts';
import { fetchJson, hasErrorCode } from './fetch-json.ts';

/**
 * Throws CommandError if the server ignores `--tenant`, because the command would then change the default tenant. The
 * check requires the `read` role. Without that role, this function adds Quorate-Strict-Tenants to all later requests,
 * so that the server rejects them instead.
 */
export async function assertServerHonorsTenant(url: string): Promise<void> {
  const tenants = getSelectedTenants();
  if (tenants === null || tenants.every((tenant) => tenant === defaultTenant)) return;
  const selected = await fetchSelectedTenants(url);
  if (selected === null) enableStrictTenants();
  else if (selected.length === 0)
    throw new CommandError(
      `this client has different service restrictions in the tenants ${formatTenantHeader(tenants)}: pass a single tenant to --tenant, and run the command once for each`,
    );
  else if (new Set(selected).symmetricDifference(new Set(tenants)).size > 0)
    throw new CommandError(
      `the server at ${url} ignores --tenant ${formatTenantHeader(tenants)} for this client, and would use the tenant "${defaultTenant}": add "tenants" to the client's entry in the --auth file, or omit --tenant`,
    );
}

/**
 * Returns the tenants that the server selects for this client's reads, or null if the client lacks the `read` role. The
 * list is empty if the client's service restrictions differ between those tenants.
 */
export async function fetchSelectedTenants(url: string): Promise<readonly string[] | null> {
  try {
    return ((await fetchJson(url, '/api/v1/tenants')) as TenantList).selected;
  } catch (error) {
    if (hasErrorCode(error, 'forbidden', 'unauthenticated')) return null;
    throw error;
  }
}

/** `outputName` is what the command writes, such as `backup`. */
export function warnIfTenantIsSelected(outputName: string): void {
  if (getSelectedTenants() !== null)
    process.stderr.write(`Warning: --tenant has no effect: the ${outputName} contains the spans of all tenants.\n`);
}
