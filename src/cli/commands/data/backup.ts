/**
 * `quorate backup`: incrementally copies the committed log of a running node to a directory or a bucket. `quorate backup
 * verify` checks a backup without a node.
 */
import { formatBytes, pluralize } from '../../../common/format.ts';
import { backupSettings } from '../../../config/data-command-flags.ts';
import { ConfigError, InvalidValue } from '../../../config/settings.ts';
import { CorruptionError } from '../../../store/storage-errors.ts';
import { toTraceSet } from '../../../store/tombstone-set.ts';
import { BackupRun } from '../../backup/backup-run.ts';
import {
  BackupChangedError,
  type BackupReader,
  type BackupStore,
  formatNewBackupHint,
} from '../../backup/backup-store.ts';
import { openBackup, readBackup } from '../../backup/open-backup.ts';
import { BackupProgress } from '../../backup/progress.ts';
import { warnIfTenantIsSelected } from '../../client/tenant-selection.ts';
import { CommandError, defineCommand } from '../../command.ts';
import { checkBackupFile } from '../../offline/backup-file.ts';

const formatTime = (ms: number): string => new Date(ms).toISOString();
const printLine = (text: string): void => void process.stdout.write(`${text}\n`);

const backupVerify = defineCommand({
  command: 'verify <dir>',
  describe: 'Read an entire backup and report any corruption',
  args: { dir: 'Backup directory, or s3://BUCKET/PREFIX' },
  settings: {},
  run: async (_, argv) => {
    const location = backupSettings.to.parse(String(argv['dir']) || '.');
    if (location instanceof InvalidValue) throw new ConfigError(`the argument ${location.reason}.`);
    if (!(await readBackup(location, verifyBackup))) process.exitCode = 1;
  },
});

export const backupCommand = defineCommand({
  command: 'backup',
  describe: 'Back up a running cluster, or verify a backup',
  subcommands: [backupVerify],
  settings: backupSettings,
  examples: {
    '$0 backup --to /backup/quorate': 'Add the new data to a backup, and exit',
    '$0 backup --to s3://backups/quorate --every 1m --keep 35d': 'Back up continuously',
  },
  run: async ({ url, to: location, every: intervalMs, keep: keepMs, metrics: metricsAddress }) => {
    warnIfTenantIsSelected('backup');
    // A run can be interrupted at any point. Exiting explicitly removes its lock and its temporary files.
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(intervalMs === null ? 130 : 0));
    const backup = await openBackup(location);
    if (intervalMs === null) return backUpOnce(backup, url, keepMs);
    const { backUpContinuously } = await import('../../backup/continuous-backup.ts');
    return backUpContinuously(backup, { url, keepMs, intervalMs, metricsAddress });
  },
});

async function backUpOnce(backup: BackupStore, url: string, keepMs: number | null): Promise<void> {
  const progress = new BackupProgress();
  const run = new BackupRun(backup, { url, keepMs, onProgress: progress.show });
  try {
    await run.run().finally(() => progress.stop());
    if (run.isJournalMissing)
      printLine(
        'This node runs Quorate 0.6.0 or earlier, so the backup may be missing legal holds and the list of archived files. Upgrade the node and back up again.',
      );
    const files = backup.listFiles();
    const range = `entries ${files[0]?.first} to ${files.at(-1)?.last}`;
    if (files.length === 0) printLine(`${url} has nothing to back up yet.`);
    else if (run.endTimeMs === null) printLine(`${url} has no new entries. ${backup.location} contains ${range}.`);
    else
      printLine(
        `Added and verified ${formatBytes(run.addedBytes)}. ${backup.location} now contains ${range}, last written at ${formatTime(run.endTimeMs)}.`,
      );
  } finally {
    if (run.rewrittenFileCount > 0)
      printLine(
        `Purged deleted traces from ${pluralize(run.rewrittenFileCount, 'file')}. Copies of this backup still contain them.`,
      );
  }
  if (run.prunedFileCount > 0) printLine(`Pruned ${pluralize(run.prunedFileCount, 'file')} older than --keep.`);
  if (run.mode === 'ap')
    printLine(
      'In ap mode, spans that have not been replicated yet are not backed up. The next backup will include them.',
    );
}

/** Prints the findings, and returns whether the backup is intact. */
async function verifyBackup(backup: BackupReader, progress: BackupProgress): Promise<boolean> {
  const [files, noTraces] = [backup.listFiles(), toTraceSet([])];
  let [bytes, endTimeMs, corruptFileCount, findingCount] = [0, 0, 0, 0];
  const report = (error: unknown, remark = ''): void => {
    const isFinding = error instanceof CorruptionError || error instanceof CommandError;
    if (!isFinding || error instanceof BackupChangedError) throw error;
    findingCount += 1;
    progress.clear();
    printLine(error.message + remark);
  };
  // The lists come first, because a running backup replaces them often.
  await backup.readDeletions().catch(report);
  await backup.readJournal().catch(report);
  for (const [index, file] of files.entries()) {
    progress.show(`verified ${index} of ${files.length} files, ${formatBytes(bytes)}`);
    try {
      const checkedFile = await checkBackupFile(file, files[index - 1] ?? null);
      bytes += checkedFile.bytes;
      ({ endTimeMs } = checkedFile);
    } catch (error) {
      report(error);
      corruptFileCount += 1;
    }
    await backup.mayContain(file, noTraces).catch((error: unknown) => report(error, '; a restore does not need it'));
  }
  progress.stop();
  if (corruptFileCount > 0)
    printLine(
      `${corruptFileCount} of ${pluralize(files.length, 'file')} ${corruptFileCount === 1 ? 'is' : 'are'} corrupt. If the cluster is still running, ${formatNewBackupHint(backup.location)}.`,
    );
  else if (findingCount === 0)
    printLine(
      `The backup is intact: entries ${files[0]?.first} to ${files.at(-1)?.last}, last written at ${formatTime(endTimeMs)}, ${pluralize(files.length, 'file')}, ${formatBytes(bytes)}.`,
    );
  return findingCount === 0;
}
