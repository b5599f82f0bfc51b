/** `quorate cluster transfer`: transfers leadership to another node, without waiting for an election timeout. */
import { connectionSettings } from '../../../config/client-flags.ts';
import { parseNodeId } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

const transferSettings = defineSettings({
  to: {
    kind: 'scalar',
    placeholder: 'ID',
    description: 'Node to transfer leadership to.',
    parse: parseNodeId,
    default: '<the most up-to-date voter>',
  },
  ...connectionSettings,
});

export const clusterTransfer = defineClientCommand({
  command: 'transfer',
  describe: 'Transfer leadership to another node',
  settings: transferSettings,
  run: async ({ url, to: targetId }) => {
    const body = targetId === null ? {} : { to: targetId };
    const { leader, term } = (await fetchJson(url, '/api/v1/cluster/leader', { body })) as LeaderResponse;
    if (targetId !== null && leader !== targetId)
      throw new CommandError(
        `failed to transfer leadership to ${targetId}: ${leader} is the leader (term ${term}); retry the command`,
      );
    process.stdout.write(`${leader} is now the leader (term ${term})\n`);
  },
});

type LeaderResponse = ApiResponse<'transferLeadership'>;
