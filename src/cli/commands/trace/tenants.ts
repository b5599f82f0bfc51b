/** `quorate tenants`: lists the tenants that have data. It exits with code 1 if the list may be incomplete. */
import type { StoredTenants } from '../../../common/api-types.ts';
import { limits } from '../../../common/limits.ts';
import { connectionSettings, jsonSetting } from '../../../config/client-flags.ts';
import { defineSettings } from '../../../config/settings.ts';
import { clientTimeoutMs, fetchJson } from '../../client/fetch-json.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { formatJsonLine, sanitizeForTerminal } from '../../output/terminal-text.ts';

export const fetchStoredTenants = async (url: string): Promise<StoredTenants> =>
  (await fetchJson(url, '/api/v1/tenants/stored', {
    idleTimeoutMs: clientTimeoutMs + limits.archiveSearchMs,
  })) as StoredTenants;

const tenantsSettings = defineSettings({ json: jsonSetting, ...connectionSettings });

export const tenantsCommand = defineClientCommand({
  command: 'tenants',
  describe: 'List the tenants that have data',
  settings: tenantsSettings,
  run: async ({ url, json }) => {
    const list = await fetchStoredTenants(url);
    process.stdout.write(
      json ? formatJsonLine(list) : list.tenants.map((name) => `${sanitizeForTerminal(name)}\n`).join(''),
    );
    if (!list.complete)
      throw new CommandError(
        `the list may be incomplete: ${sanitizeForTerminal(list.gaps.map(({ message }) => message).join(' '))}`,
      );
  },
});
