/** `quorate restore`: creates the data directory for the first node of a new cluster from a backup. */
import { restoreSettings } from '../../../config/data-command-flags.ts';
import { restoreBackup } from '../../offline/restore-backup.ts';
import { withNewDirectory } from '../../../platform/real/new-directory.ts';
import { openRealPlatform } from '../../../platform/real/platform.ts';
import { isSameLineage } from '../../../raft/cluster-id.ts';
import { asNodeId } from '../../../raft/types.ts';
import { mergeDeletionLists } from '../../../store/log/deletion-list.ts';
import { groupCompleteDeletions } from '../../../store/log/tombstone-record.ts';
import { readBackupJournal } from './backup-archive.ts';
import { requireBackupFiles } from './backup-directory.ts';
import { readBackupDeletions, readDeletions } from './backup-deletions.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { describePreservedState, takeOverInstructions } from './inherited-state.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { formatNextSteps } from './recover.ts';

export const restoreCommand = defineCommand({
  command: 'restore',
  describe: 'Create a new cluster from a backup',
  settings: restoreSettings,
  run: async ({ from: backupDir, data: dataDir, id, until, deletions: deletionsPath, 'accept-loss': acceptLoss }) => {
    const files = await requireBackupFiles(backupDir);
    const providedDeletions = deletionsPath === null ? null : await readDeletions(deletionsPath);
    if (deletionsPath !== null && providedDeletions === null)
      throw new CommandError(`file ${deletionsPath} not found: create it with \`quorate deletions --export FILE\``);
    if (providedDeletions?.tenant !== undefined)
      throw new CommandError(
        `file ${deletionsPath} lists only the deletions of one tenant: create a complete list with \`quorate deletions --export FILE\``,
      );
    const deletionLists = [await readBackupDeletions(backupDir), providedDeletions].filter((list) => list !== null);
    const deletions = mergeDeletionLists(deletionLists);
    const archiveJournal = await readBackupJournal(backupDir);
    const bar = new ProgressBar();
    const restoreResult = await withNewDirectory(dataDir, async (path) =>
      restoreBackup({
        platform: await openRealPlatform({ dataDir: path }),
        files,
        node: asNodeId(id),
        until,
        deletions,
        providedDeletions,
        journal: archiveJournal,
        acceptLoss,
        onProgress: (index, last) => bar.show('entries', index, last),
      }),
    ).finally(() => bar.clear());
    const { clusterId, first: firstIndex, lastRetained, endTimeMs, archive, losses } = restoreResult;
    const summary = [
      ...describePreservedState(archive, groupCompleteDeletions(restoreResult.deletions ?? []).length),
      ...losses.map((loss) => `may be lost: ${loss}`),
    ];
    if (summary.length > 0) process.stdout.write(`${summary.join('\n')}\n\n`);
    process.stdout.write(
      `Restored entries ${firstIndex} to ${lastRetained.index} (last written at ${new Date(endTimeMs).toISOString()}) to ${dataDir}. ${id} is the only node of the new cluster ${clusterId}. ${formatNextSteps(id, dataDir)}`,
    );
    if (archive !== null)
      process.stdout.write(
        `${takeOverInstructions}\nHolds and deletions made after the last backup do not apply until then. The take-over applies those that the previous cluster recorded in the archive.\n`,
      );
    const unrelatedList =
      providedDeletions === null || isSameLineage(providedDeletions.clusterId, clusterId) ? null : providedDeletions;
    if (unrelatedList !== null)
      process.stderr.write(
        `Warning: ${deletionsPath} was exported from the unrelated cluster ${sanitizeForTerminal(unrelatedList.clusterId)}, and its deletions were applied. If this is the wrong file, delete ${dataDir} and restore again with the right one.\n`,
      );
    // The export time of an unrelated list, such as another cell's, does not apply to this cluster's deletions.
    const listTimesMs = deletionLists.filter((list) => list !== unrelatedList).map(({ atMs }) => atMs);
    const deletionsEnd = new Date(listTimesMs.length > 0 ? Math.max(...listTimesMs) : endTimeMs).toISOString();
    process.stdout.write(
      providedDeletions === null
        ? `Any traces deleted after ${deletionsEnd} have been restored, because the backup predates their deletion. To exclude them, delete ${dataDir} and restore again with --deletions FILE, using a file from \`quorate deletions --export FILE\`.\n`
        : `Deletions made up to ${deletionsEnd} were applied. If any traces were deleted later, they have been restored: delete them again.\n`,
    );
  },
});
