/** `quorate restore`: creates the data directory for the first node of a new cluster from a backup. */
import { readFile } from 'node:fs/promises';
import { parseNodeId, parseTime, createBooleanSetting, parseFile } from '../../../config/flag-values.ts';
import { nodeSettings } from '../../../config/node-flags.ts';
import { InvalidValue, defineSettings } from '../../../config/settings.ts';
import { restoreBackup } from '../../../recovery/restore-backup.ts';
import { preserveDataOwner } from '../../../platform/real/data-owner.ts';
import { withNewDirectory } from '../../../platform/real/new-directory.ts';
import { openRealPlatform } from '../../../platform/real/platform.ts';
import { ignoreNotFound } from '../../../platform/real/system-error.ts';
import { isSameLineage } from '../../../raft/cluster-id.ts';
import { asNodeId } from '../../../raft/types.ts';
import { decodeDeletions, type DeletionList, mergeDeletionLists } from '../../../store/log/deletion-list.ts';
import { groupCompleteDeletions } from '../../../store/log/tombstone-record.ts';
import { describeBackup } from '../../../backup/backup-report.ts';
import { readBackup } from '../../backup/open-backup.ts';
import { defineCommand, CommandError, printWarning } from '../../command.ts';
import { backupLocationSetting } from './backup.ts';
import { describePreservedState, takeOverInstructions } from './inherited-state.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { formatNextSteps } from './recover.ts';

export const restoreSettings = defineSettings({
  from: {
    ...backupLocationSetting,
    description: 'Backup directory or bucket. A bucket uses the same AWS_* variables as an archive, and is only read.',
  },
  data: {
    ...nodeSettings.data,
    description: 'Data directory to restore into. It must be empty or not exist yet.',
    requiredHint: 'DIR, the data directory to create',
  },
  id: {
    kind: 'scalar',
    placeholder: 'ID',
    description:
      'ID of the node that will use the restored data. Start the other nodes with empty data directories, and have them join this node.',
    parse: parseNodeId,
    default: 'n1',
  },
  until: {
    kind: 'scalar',
    placeholder: 'TIME|INDEX',
    description:
      'Point in time to restore to: an age such as 2h, a timestamp such as "2026-12-21 13:52", or a log index.',
    parse: (text): { readonly index: number } | { readonly timeMs: number } | InvalidValue => {
      if (/^\d{1,15}$/.test(text)) return { index: Number(text) };
      const time = parseTime(text);
      const isNs = typeof time === 'string' && /^\d+$/.test(time);
      const timeMs = isNs ? Number(time) / 1e6 : typeof time === 'string' ? Date.parse(time) : Number.NaN;
      return Number.isNaN(timeMs)
        ? new InvalidValue(
            'is not a valid time or log index. Use an age such as 2h, a timestamp such as "2026-12-21 13:52", or a log index',
          )
        : { timeMs };
    },
    default: '<the end of the backup>',
  },
  deletions: {
    kind: 'scalar',
    placeholder: 'FILE',
    description:
      'File from `quorate deletions --export FILE`. The traces it lists are not restored, even if they were deleted after the backup was taken.',
    parse: parseFile,
    default: '<the deletions recorded in the backup>',
    onRepeat: 'reject',
  },
  'accept-loss': createBooleanSetting(
    'Restores the spans after a gap or a damaged file, without the earlier ones. Also restores if the list of legal holds is missing, in which case you must place the holds again, and allows --until and --deletions to discard spans of held traces.',
  ),
});

export const restoreCommand = defineCommand({
  command: 'restore',
  describe: 'Create a new cluster from a backup',
  settings: restoreSettings,
  run: async ({ from: location, data: dataDir, id, until, deletions: deletionsPath, 'accept-loss': acceptLoss }) => {
    // An empty volume may belong to root, and be writable for the node's group.
    preserveDataOwner(dataDir, { onForeignOwner: 'allow' });
    const providedDeletions = deletionsPath === null ? null : await readExportedDeletions(deletionsPath);
    const { deletionLists, ...restoreResult } = await readBackup(location, async (backup, progress) => {
      const storedDeletions = await backup.readDeletions(providedDeletions !== null);
      const lists = [storedDeletions, providedDeletions].filter((list) => list !== null);
      const journal = await backup.readJournal(acceptLoss);
      const [{ listsThrough, copiedAtMs }, listProblems] = [backup.state, new Set(backup.problems)];
      const files = (await backup.listFiles()).map((file, index, { length }) => ({
        ...file,
        read: () => {
          progress.show(`reading file ${index + 1} of ${length}`);
          return file.read();
        },
      }));
      for (const problem of backup.problems.difference(listProblems)) printWarning(problem);
      const result = await withNewDirectory(dataDir, async (path) =>
        restoreBackup({
          platform: await openRealPlatform({ dataDir: path }),
          files,
          node: asNodeId(id),
          until,
          deletions: mergeDeletionLists(lists),
          providedDeletions,
          journal,
          listsThrough: listProblems.size === 0 ? listsThrough : 0,
          copiedAtMs,
          source: await describeBackup(backup, storedDeletions, mergeDeletionLists(lists)),
          acceptLoss,
          onProgress: (index, last) => progress.show(`restored entry ${index} of ${last}`),
        }),
      );
      return { ...result, deletionLists: lists };
    });
    const { clusterId, first: firstIndex, lastRetained, endTimeMs, archive, losses } = restoreResult;
    const summary = [
      ...describePreservedState(restoreResult, groupCompleteDeletions(restoreResult.deletions ?? []).length),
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

async function readExportedDeletions(path: string): Promise<DeletionList> {
  const bytes = await readFile(path).catch(ignoreNotFound);
  if (bytes === undefined)
    throw new CommandError(`file ${path} not found: create it with \`quorate deletions --export FILE\``);
  const list = decodeDeletions(bytes, path);
  if (list.tenant === undefined) return list;
  throw new CommandError(
    `file ${path} lists only the deletions of one tenant: create a complete list with \`quorate deletions --export FILE\``,
  );
}
