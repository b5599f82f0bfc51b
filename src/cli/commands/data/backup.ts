/**
 * `quorate backup`: incrementally copies the committed log of a running node into files. `quorate backup verify` checks
 * these files without a node.
 */
import type { FileHandle } from 'node:fs/promises';
import { resolve } from 'node:path';
import { formatBytes, pluralize } from '../../../common/format.ts';
import { MiB } from '../../../common/units.ts';
import { backupSettings } from '../../../config/data-command-flags.ts';
import { checkBackupFile, type BackupFileRange } from '../../offline/backup-file.ts';
import { asIndex, type LogIndex } from '../../../raft/types.ts';
import { CorruptionError } from '../../../store/storage-errors.ts';
import { getPosition } from '../../../store/log/entry.ts';
import { readSegment } from '../../../store/log/log-segment.ts';
import { backUpJournal, readBackupJournal } from './backup-archive.ts';
import { addBackupFile, listBackupFiles, requireBackupFiles } from './backup-directory.ts';
import {
  waitUntilLogIsCurrent,
  markBackupDirty,
  purgeBackup,
  purgeDiscontinuedBackup,
  readBackupDeletions,
} from './backup-deletions.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { warnIfTenantIsSelected } from '../../client/tenant-selection.ts';
import { hasErrorCode } from '../../client/fetch-json.ts';
import { LogDownload } from '../../client/log-download.ts';

const syncIntervalBytes = 8 * MiB;

const formatTime = (ms: number): string => new Date(ms).toISOString();

/** The cluster's log does not continue the backup: the next entries have expired, or the log has diverged. */
class BackupGapError extends CommandError {}

function reportPurgedFiles(fileCount: number): void {
  if (fileCount === 0) return;
  process.stdout.write(
    `Purged deleted traces from ${pluralize(fileCount, 'file')}. Copies of this backup still contain them.\n`,
  );
}

const backupVerify = defineCommand({
  command: 'verify <dir>',
  describe: 'Read an entire backup and report any corruption',
  args: { dir: 'Backup directory' },
  settings: {},
  run: async (_, argv) => {
    const directory = resolve(String(argv['dir']));
    const files = await requireBackupFiles(directory);
    const bar = new ProgressBar();
    let [bytes, endTimeMs, corruptFileCount] = [0, 0, 0];
    for (const [index, file] of files.entries()) {
      bar.show('files', index, files.length);
      try {
        const checkedFile = await checkBackupFile(file, files[index - 1] ?? null);
        bytes += checkedFile.bytes;
        ({ endTimeMs } = checkedFile);
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        corruptFileCount += 1;
        bar.clear();
        process.stdout.write(`${error.message}\n`);
      }
    }
    bar.clear();
    const isMetadataIntact = await Promise.all([readBackupDeletions(directory), readBackupJournal(directory)]).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof CommandError)) throw error;
        process.stdout.write(`${error.message}\n`);
        return false;
      },
    );
    if (corruptFileCount > 0 || !isMetadataIntact) process.exitCode = 1;
    const [first, last] = [files[0]?.first, files.at(-1)?.last];
    if (corruptFileCount > 0)
      process.stdout.write(
        `${corruptFileCount} of ${pluralize(files.length, 'file')} ${corruptFileCount === 1 ? 'is' : 'are'} corrupt. If the cluster is still running, start a new backup in an empty directory.\n`,
      );
    else if (isMetadataIntact)
      process.stdout.write(
        `The backup is intact: entries ${first} to ${last}, last written at ${formatTime(endTimeMs)}, ${pluralize(files.length, 'file')}, ${formatBytes(bytes)}.\n`,
      );
  },
});

export const backupCommand = defineCommand({
  command: 'backup',
  describe: 'Back up a running cluster, or verify a backup',
  subcommands: [backupVerify],
  settings: backupSettings,
  run: async ({ url, to: directory }) => {
    warnIfTenantIsSelected('backup');
    const bar = new ProgressBar();
    let [addedFileCount, bytes, endTimeMs, mode] = [0, 0, 0, ''];
    const onProgress = (done: number, total: number): void => bar.show('files', done, total);
    const purgeOptions = { url, purgedThrough: await markBackupDirty(directory), onProgress };
    // Operators keep a discontinued backup, so deleted traces must be purged from it, too.
    const purgeOnGap = async (failure: unknown): Promise<never> => {
      if (failure instanceof BackupGapError)
        reportPurgedFiles(await purgeDiscontinuedBackup(directory, purgeOptions).finally(() => bar.clear()));
      throw failure;
    };
    await waitUntilLogIsCurrent(url, 'backup');
    for (let targetIndex = Number.POSITIVE_INFINITY; ;) {
      const addedFile = await downloadNextFile(url, directory, (writtenBytes) =>
        bar.showStatus(`${formatBytes(bytes + writtenBytes)} written`),
      ).catch(purgeOnGap);
      // Entries that are committed during this run are left for the next backup.
      targetIndex = Math.min(targetIndex, addedFile.commitIndex);
      ({ mode } = addedFile);
      if (addedFile.lastIndex === null) break;
      addedFileCount += 1;
      bytes += addedFile.bytes;
      ({ endTimeMs } = addedFile);
      if (addedFile.lastIndex >= targetIndex) break;
    }
    const purgedFileCount = await purgeBackup(directory, purgeOptions).finally(() => bar.clear());
    // The purge has made a linearizable read, so the journal includes every hold that was placed before this run.
    await backUpJournal(url, directory);
    const allFiles = await listBackupFiles(directory);
    const range = `entries ${allFiles[0]?.first} to ${allFiles.at(-1)?.last}`;
    process.stdout.write(
      allFiles.length === 0
        ? `${url} has nothing to back up yet.\n`
        : addedFileCount === 0
          ? `${url} has no new entries. ${directory} contains ${range}.\n`
          : `Added and verified ${formatBytes(bytes)}. ${directory} now contains ${range}, last written at ${formatTime(endTimeMs)}.\n`,
    );
    reportPurgedFiles(purgedFileCount);
    if (mode === 'ap')
      process.stdout.write(
        'In ap mode, spans that have not been replicated yet are not backed up. The next backup will include them.\n',
      );
  },
});

interface AddedFile {
  /** The index of the file's last entry, or null if the node has no new entries. */
  readonly lastIndex: LogIndex | null;
  readonly bytes: number;
  readonly endTimeMs: number;
  /** The node's commit index. */
  readonly commitIndex: number;
  readonly mode: string;
}

/** Adds a file with the entries that follow the end of the backup. */
async function downloadNextFile(
  url: string,
  directory: string,
  onProgress: (bytes: number) => void,
): Promise<AddedFile> {
  let [bytes, endTimeMs, commitIndex, mode] = [0, 0, 0, ''];
  let previousRange: BackupFileRange | null = null;
  const range = await addBackupFile(directory, {
    write: async (file) => {
      previousRange = (await listBackupFiles(directory)).at(-1) ?? null;
      const afterIndex = previousRange?.last ?? null;
      const download = new LogDownload(url, afterIndex);
      bytes = await writeChunks(file, download.chunks, onProgress).catch((error: unknown) => {
        if (!hasErrorCode(error, 'expired')) throw error;
        throw new BackupGapError(
          `the backup in ${directory} ends at entry ${afterIndex}, and the entries that follow have expired: keep this backup, and start a new one in an empty directory`,
        );
      });
      ({ commitIndex, mode } = download);
    },
    check: async (read) => {
      const { base, entries } = await readSegment(read());
      if (previousRange !== null && base.position.hash !== previousRange.hash)
        throw new BackupGapError(
          `entry ${previousRange.last} on ${url} differs from the backup in ${directory}: the node belongs to another cluster or was restored to an earlier point; start a new backup in an empty directory`,
        );
      let endPosition = base.position;
      for await (const entry of entries) {
        endPosition = getPosition(entry);
        endTimeMs = entry.timeMs;
      }
      if (endPosition.index > base.position.index)
        return { first: asIndex(base.position.index + 1), last: endPosition.index, hash: endPosition.hash };
      if (endPosition.index >= commitIndex) return null;
      throw new CommandError(
        `the log entries after ${endPosition.index} expired on ${url} while they were being copied: run the command again`,
      );
    },
  });
  return { lastIndex: range?.last ?? null, bytes, endTimeMs, commitIndex, mode };
}

/** Returns the number of bytes written. */
async function writeChunks(
  file: FileHandle,
  chunks: AsyncIterable<Uint8Array>,
  onProgress: (bytes: number) => void,
): Promise<number> {
  let bytes = 0;
  for await (const chunk of chunks) {
    await file.writeFile(chunk);
    // Sync periodically, because one large sync at the end would stall a node on the same disk.
    if (Math.floor((bytes + chunk.length) / syncIntervalBytes) > Math.floor(bytes / syncIntervalBytes))
      await file.datasync();
    bytes += chunk.length;
    onProgress(bytes);
  }
  return bytes;
}
