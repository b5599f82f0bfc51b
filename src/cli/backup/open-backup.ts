/** Opens a backup by its location, for every command that accepts one. */
import { setMaxListeners } from 'node:events';
import { tmpdir } from 'node:os';
import { minuteMs } from '../../common/units.ts';
import type { RetryOptions } from '../../object-store/bucket-retries.ts';
import { CommandError, printWarning } from '../command.ts';
import { BackupReader } from '../../backup/backup-reader.ts';
import { BackupChangedError, type BackupStore, isBucket } from '../../backup/backup-store.ts';
import { DirectoryBackupStore } from '../../backup/directory-backup-store.ts';
import { BackupProgress } from './progress.ts';

const maxReadAttempts = 3;
/** A restore can take hours, and cannot resume. */
const readRetryMs = 10 * minuteMs;

export async function openBackupStore(
  location: string,
  retryOptions: RetryOptions = {},
  signal?: AbortSignal,
): Promise<BackupStore> {
  if (!isBucket(location)) return new DirectoryBackupStore(location);
  // Loaded on demand, because the AWS libraries would slow the start of every command.
  const { BucketStore } = await import('../../object-store/bucket-store.ts');
  const { BucketBackupStore } = await import('../../backup/bucket-backup-store.ts');
  return new BucketBackupStore(
    new BucketStore(location, tmpdir(), process.env, { isIsolated: true, ...retryOptions }),
    signal,
  );
}

/** Runs `read`, and starts it again if a running backup removes a file that it needs. Rejects if there is no backup. */
export async function readBackup<Result>(
  location: string,
  read: (backup: BackupReader, progress: BackupProgress) => Promise<Result>,
): Promise<Result> {
  let warnedAtMs = -Infinity;
  const onRetry = ({ message }: Error): void => {
    // Dozens of requests fail at once.
    if (performance.now() - warnedAtMs < minuteMs) return;
    warnedAtMs = performance.now();
    printWarning(`${message}; retrying for up to ${readRetryMs / minuteMs} minutes`);
  };
  for (let attempt = 1; ; attempt += 1) {
    // The retries of an unused download would keep the process alive.
    const controller = new AbortController();
    setMaxListeners(0, controller.signal);
    const backup = new BackupReader(
      await openBackupStore(location, { retryForMs: readRetryMs, onRetry }, controller.signal),
      printWarning,
    );
    const progress = new BackupProgress();
    try {
      await backup.load();
      const reason = backup.revision === null ? await backup.store.describeMissingManifest() : null;
      if (backup.catalog.range === null)
        throw new CommandError(
          `no backup found in ${location}: ${reason ?? 'specify the location that was passed to `quorate backup --to`'}`,
        );
      if (reason !== null) {
        printWarning(reason);
        backup.problems.add(reason);
      }
      return await read(backup, progress);
    } catch (error) {
      if (!(error instanceof BackupChangedError) || attempt === maxReadAttempts) throw error;
      printWarning('the backup was pruned or rewritten while it was being read: starting again');
    } finally {
      progress.stop();
      controller.abort();
    }
  }
}
