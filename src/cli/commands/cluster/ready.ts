/** `quorate ready`: exits with code 0 if a node is ready. The container image uses it as its health check. */
import { connectionSettings } from '../../../config/client-flags.ts';
import { defineSettings } from '../../../config/settings.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson } from '../../client/fetch-json.ts';

const readySettings = defineSettings({
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to check. With several, one ready node is enough.' },
});

export const readyCommand = defineClientCommand({
  command: 'ready',
  describe: 'Check whether a node is ready for reads and writes (exit code 1 if not)',
  settings: readySettings,
  run: async ({ url }) => {
    await fetchJson(url, '/readyz');
    process.stdout.write(`The node at ${url} is ready.\n`);
  },
});
