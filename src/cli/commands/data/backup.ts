/**
 * `quorate backup`: incrementally copies the committed log of a running node to a directory or a bucket. `quorate backup
 * verify` checks a backup without a node, and `quorate backup forget` tells the cluster that one no longer exists.
 */
import { formatBytes, formatIsoTime, pluralize } from '../../../common/format.ts';
import { formatBackupName } from '../../../common/backup-status.ts';
import { parseDestination } from '../../../config/archive-flags.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { parseAddress, parseDurationMs, parseRetentionMs, createBooleanSetting } from '../../../config/flag-values.ts';
import { ConfigError, InvalidValue, defineSettings } from '../../../config/settings.ts';
import { formatGap, listLossyGaps } from '../../../backup/backup-gaps.ts';
import { keepOverriddenMessage } from '../../../backup/backup-prune.ts';
import { BackupRun, type BackupRunOptions } from '../../backup/backup-run.ts';
import { BackupWriter } from '../../../backup/backup-writer.ts';
import { fetchBackups, forgetBackup } from '../../backup/cluster-state.ts';
import { openBackupStore, readBackup } from '../../backup/open-backup.ts';
import { BackupProgress } from '../../backup/progress.ts';
import { verifyBackup } from '../../backup/verify-backup.ts';
import { rejectTenantSelection } from '../../client/tenant-selection.ts';
import { CommandError, defineCommand, printWarning } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { resolveDestination } from '../../destination.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';

const printLine = (text: string): void => void process.stdout.write(`${text}\n`);

export const backupLocationSetting = {
  kind: 'scalar',
  placeholder: 'DIR|s3://BUCKET/PREFIX',
  parse: (text: string): string | InvalidValue => {
    const location = parseDestination(text);
    if (location instanceof InvalidValue) return new InvalidValue(location.reason.replace('archive', 'backup'));
    // URLs normalize such segments, but listings do not.
    return /^s3:\/\/.*\/\.{0,2}(?:\/|$)/.test(location)
      ? new InvalidValue('has an empty, `.` or `..` segment. Use a plain prefix, such as s3://backups/quorate')
      : location;
  },
  requiredHint: 'DIR or s3://BUCKET/PREFIX, the backup location',
} as const;

export const backupSettings = defineSettings({
  to: {
    ...backupLocationSetting,
    description:
      'Backup directory or bucket. If it contains an earlier backup, only new data is added. A bucket uses the same AWS_* variables as an archive.',
  },
  every: {
    kind: 'scalar',
    placeholder: 'AGE',
    description: 'Keeps running, and repeats the backup at this interval, for example 1m. Failed runs are retried.',
    parse: parseDurationMs,
    default: '<run once>',
  },
  keep: {
    kind: 'scalar',
    placeholder: 'AGE',
    description:
      'Removes log files older than this, for example 35d. Spans that the cluster still has are kept longer, with a warning. Deletions, legal holds and spans that await archiving are always kept. Its environment variable is QUORATE_BACKUP_KEEP.',
    variableStem: 'backup-keep',
    parse: parseRetentionMs,
    default: '<keep everything>',
  },
  'prune-unexpired': {
    ...createBooleanSetting(
      'Applies --keep even to spans that the cluster still has. A restore then lacks those spans.',
    ),
    requires: 'keep',
  },
  'accept-loss': createBooleanSetting(
    'Checks all files, and continues without the damaged ones that cannot be copied again. Also acknowledges all gaps, so that `quorate backup verify` succeeds.',
  ),
  metrics: {
    kind: 'scalar',
    placeholder: 'HOST:PORT',
    description: 'With --every, serves Prometheus metrics at /metrics on this address, without TLS or authentication.',
    parse: parseAddress,
    requires: 'every',
    default: '<none>',
  },
  ...connectionSettings,
});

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

const backupForget = defineClientCommand({
  command: 'forget <backup>',
  describe: 'Make the cluster forget a backup that no longer exists',
  args: { backup: 'ID or destination of the backup, as shown by `quorate cluster status`' },
  settings: connectionSettings,
  run: async ({ url }, argv) => {
    rejectTenantSelection('backup');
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

export const backupCommand = defineClientCommand({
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
    rejectTenantSelection('backup');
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
