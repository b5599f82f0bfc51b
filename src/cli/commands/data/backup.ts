/**
 * `quorate backup`: incrementally copies the committed log of a running node to a directory or a bucket. `quorate backup
 * verify` checks a backup without a node, and `quorate backup forget` tells the cluster that one no longer exists.
 */
import { formatBytes, formatIsoTime, pluralize } from '../../../common/format.ts';
import { formatBackupName } from '../../../common/backup-status.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { backupSettings } from '../../../config/data-command-flags.ts';
import { ConfigError, InvalidValue } from '../../../config/settings.ts';
import { formatGap, listLossyGaps } from '../../../backup/backup-gaps.ts';
import { keepOverriddenMessage } from '../../../backup/backup-prune.ts';
import { BackupRun, type BackupRunOptions } from '../../backup/backup-run.ts';
import { BackupWriter } from '../../../backup/backup-writer.ts';
import { fetchBackups, forgetBackup } from '../../backup/cluster-state.ts';
import { openBackupStore, readBackup } from '../../backup/open-backup.ts';
import { BackupProgress } from '../../backup/progress.ts';
import { verifyBackup } from '../../backup/verify-backup.ts';
import { warnIfTenantIsSelected } from '../../client/tenant-selection.ts';
import { CommandError, defineCommand, printWarning } from '../../command.ts';
import { resolveDestination } from '../../destination.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';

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

const backupForget = defineCommand({
  command: 'forget <backup>',
  describe: 'Make the cluster forget a backup that no longer exists',
  args: { backup: 'ID or destination of the backup, as shown by `quorate cluster status`' },
  settings: connectionSettings,
  run: async ({ url }, argv) => {
    warnIfTenantIsSelected('backup');
    const name = String(argv['backup']);
    const spellings = [name, backupSettings.to.parse(name)];
    const backups = await fetchBackups(url);
    const matches = backups.filter(({ id, destination }) => id === name || spellings.includes(destination ?? ''));
    const [match] = matches;
    const formatList = (items: typeof backups): string =>
      sanitizeForTerminal(items.map((backup) => `${backup.id} (${formatBackupName(backup)})`).join(', '));
    if (match === undefined)
      throw new CommandError(
        `the cluster knows no backup ${JSON.stringify(name)}: it knows ${formatList(backups) || 'none'}`,
      );
    if (matches.length > 1)
      throw new CommandError(
        `several backups match: specify one of ${formatList(matches)} by its ${match.id === name ? 'destination' : 'ID'}`,
      );
    await forgetBackup(url, match);
    printLine(
      `The cluster no longer tracks ${formatList(matches)}. No files were removed, and another run of \`quorate backup\` would report the backup again.`,
    );
  },
});

export const backupCommand = defineCommand({
  command: 'backup',
  describe: 'Back up a running cluster, or verify a backup',
  subcommands: [backupVerify, backupForget],
  settings: backupSettings,
  examples: {
    '$0 backup --to /backup/quorate': 'Add the new data to a backup, and exit',
    '$0 backup --to s3://backups/quorate --every 1m --keep 35d': 'Back up continuously',
  },
  run: async ({
    url,
    to: location,
    every: intervalMs,
    keep: keepMs,
    metrics: metricsAddress,
    'prune-unexpired': prunesUnexpired,
    'accept-loss': acceptLoss,
  }) => {
    if (acceptLoss && intervalMs !== null)
      throw new ConfigError('--accept-loss would hide future damage with --every. Run it once, without --every.');
    warnIfTenantIsSelected('backup');
    // A run can be interrupted at any point. Exiting explicitly removes its lock and its temporary files.
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(intervalMs === null ? 130 : 0));
    const backup = new BackupWriter(await openBackupStore(resolveDestination(location)), printWarning);
    if (intervalMs === null) return backUpOnce(backup, { url, keepMs, prunesUnexpired, acceptLoss });
    const { backUpContinuously } = await import('../../backup/continuous-backup.ts');
    return backUpContinuously(backup, { url, keepMs, prunesUnexpired, intervalMs, metricsAddress });
  },
});

async function backUpOnce(backup: BackupWriter, options: Omit<BackupRunOptions, 'onProgress'>): Promise<void> {
  const [{ url }, progress] = [options, new BackupProgress()];
  const run = new BackupRun(backup, { ...options, onProgress: progress.show });
  try {
    await run.run().finally(() => progress.stop());
    if (run.isJournalMissing)
      printLine(
        'This node runs Quorate 0.6.0 or earlier, so the backup may be missing legal holds and the list of archived files. Upgrade the node and back up again.',
      );
    const [{ range }, { hasNewData, addedBytes }] = [backup.catalog, run.copier];
    const entries = `entries ${range?.first} to ${range?.last}`;
    if (range === null) printLine(`${url} has nothing to back up yet.`);
    else if (!hasNewData) printLine(`${url} has no new entries. ${backup.location} contains ${entries}.`);
    else
      printLine(
        `Added and verified ${formatBytes(addedBytes)}. ${backup.location} now contains ${entries}, last written at ${formatIsoTime(range.endTimeMs)}.`,
      );
    const gaps = listLossyGaps(backup.state);
    const newestGap = gaps.at(-1);
    if (newestGap !== undefined)
      printLine(
        `It has ${pluralize(gaps.length, 'gap')}${gaps.length === 1 ? '' : '. In the newest'}: ${formatGap(newestGap)}.`,
      );
  } finally {
    if (run.rewrittenFileCount > 0)
      printLine(
        `Purged deleted traces from ${pluralize(run.rewrittenFileCount, 'file')}. Copies of this backup still contain them.`,
      );
  }
  if (run.prunedFileCount > 0) printLine(`Pruned ${pluralize(run.prunedFileCount, 'file')} older than --keep.`);
  if (run.isKeepOverridden) printWarning(keepOverriddenMessage);
  if (run.copier.mode === 'ap')
    printLine(
      'In ap mode, spans that have not been replicated yet are not backed up. The next backup will include them.',
    );
}
