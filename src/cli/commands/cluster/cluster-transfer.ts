/** `quorate cluster transfer`: transfers leadership to another node, without waiting for an election timeout. */
import { transferSettings } from '../../../config/command-flags.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';

export const clusterTransfer = defineCommand({
  command: 'transfer',
  describe: 'Make another node the leader',
  settings: transferSettings,
  run: async ({ url, to: targetId }) => {
    const body = targetId === null ? {} : { to: targetId };
    const { leader, term } = (await fetchJson(url, '/api/v1/cluster/leader', { body })) as LeaderResponse;
    if (targetId !== null && leader !== targetId)
      throw new CommandError(
        `${targetId} did not become the leader; ${leader} is the leader now (term ${term}). Run the command again.`,
      );
    process.stdout.write(`${leader} is the leader now (term ${term})\n`);
  },
});

interface LeaderResponse {
  readonly leader: string;
  readonly term: number;
}
