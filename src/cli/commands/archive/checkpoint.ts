/**
 * `quorate checkpoint`: prints a cryptographic commitment to the current contents of the archive, as one line. An
 * auditor keeps the line to verify proofs later.
 */
import { connectionSettings } from '../../../config/client-flags.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson, getPartialResult } from '../../client/fetch-json.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

const notFoundMessage =
  'no archive file has proofs yet: start all nodes with --archive and --archive-proofs, and wait for the next file';

type CheckpointResponse = ApiResponse<'getCheckpoint'>;

export const checkpointCommand = defineClientCommand({
  command: 'checkpoint',
  describe: 'Print an audit checkpoint for verifying archived traces',
  settings: connectionSettings,
  examples: { '$0 checkpoint >> auditor.txt': '' },
  run: async ({ url }) => {
    const response = await fetchJson(url, '/api/v1/cluster/checkpoint', { notFoundMessage }).catch((error: unknown) => {
      const partialCheckpoint = getPartialResult<CheckpointResponse>(error).checkpoint ?? '';
      if (partialCheckpoint !== '') printLines(partialCheckpoint);
      throw error;
    });
    const { checkpoint: lines, cellsWithoutProofs = [] } = response as CheckpointResponse;
    printLines(lines);
    for (const cell of cellsWithoutProofs)
      process.stderr.write(
        `Cell ${sanitizeForTerminal(cell)} has no archive file with proofs yet, so it has no checkpoint.\n`,
      );
  },
});

function printLines(lines: string): void {
  process.stdout.write(`${lines.split('\n').map(sanitizeForTerminal).join('\n')}\n`);
}
