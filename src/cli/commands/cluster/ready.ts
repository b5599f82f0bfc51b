/** `quorate ready`: exits with code 0 if a node is ready. The container image uses it as its health check. */
import { readySettings } from '../../../config/cluster-command-flags.ts';
import { defineCommand } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';

export const readyCommand = defineCommand({
  command: 'ready',
  describe: 'Check whether a node is ready for reads and writes (exit code 1 if not)',
  settings: readySettings,
  run: async ({ url }) => {
    await fetchJson(url, '/readyz');
    process.stdout.write(`The node at ${url} is ready.\n`);
  },
});
