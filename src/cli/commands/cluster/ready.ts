/** `quorate ready`: exits with code 0 if a node is ready. The container image uses it as its health check. */
import { connectionSettings } from '../../../config/command-flags.ts';
import { defineCommand } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';

export const readyCommand = defineCommand({
  command: 'ready',
  describe: 'Check that a node takes spans and answers lookups. If it does not, the exit code is 1',
  settings: connectionSettings,
  run: async ({ url }) => {
    await fetchJson(url, '/readyz');
    process.stdout.write(`The node at ${url} is ready.\n`);
  },
});
