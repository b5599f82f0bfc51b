/**
 * `quorate reindex`: rebuilds the trace index of a stopped node from its Raft log. If the command is interrupted, the
 * node indexes the remaining entries when it starts.
 */
import { defineSettings } from '../../../config/settings.ts';
import { preserveDataOwner } from '../../../platform/real/data-owner.ts';
import { openRealPlatform } from '../../../platform/real/platform.ts';
import { reindexDirectory } from '../../../recovery/reindex-directory.ts';
import { defineCommand } from '../../command.ts';
import { assertDataDirectory } from '../../../platform/real/directory-copy.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { verifySettings } from './verify.ts';

export const reindexSettings = defineSettings({
  data: { ...verifySettings.data, requiredHint: 'DIR, the data directory of a stopped node' },
});

export const reindexCommand = defineCommand({
  command: 'reindex',
  describe: "Rebuild a stopped node's index from its log",
  settings: reindexSettings,
  examples: { '$0 reindex --data ./data/n1': '' },
  run: async ({ data: dataDir }) => {
    await assertDataDirectory(dataDir);
    preserveDataOwner(dataDir, { onForeignOwner: 'reject' });
    let isInterrupted = false;
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => (isInterrupted = true));
    const bar = new ProgressBar();
    const { indexedTo, last: lastIndex } = await reindexDirectory({
      platform: await openRealPlatform({ dataDir }),
      onProgress: (index, end) => bar.show('entries', index, end),
      shouldStop: () => isInterrupted,
    }).finally(() => bar.clear());
    if (indexedTo < lastIndex) {
      process.stdout.write(
        `Stopped at log entry ${indexedTo} of ${lastIndex}. Start the node to index the rest, or run the command again to start over.\n`,
      );
      process.exitCode = 130;
    } else
      process.stdout.write(
        `Rebuilt the index of ${dataDir} up to log entry ${lastIndex}. You can now start the node.\n`,
      );
  },
});
