/** Opens a backup by its location, for every command that accepts one. */
import { tmpdir } from 'node:os';
import { CommandError, printWarning } from '../command.ts';
import { BackupChangedError, type BackupReader, type BackupStore, isBucket } from './backup-store.ts';
import { DirectoryBackup } from './directory-backup.ts';
import { BackupProgress } from './progress.ts';

const maxReadAttempts = 3;

export async function openBackup(location: string): Promise<BackupStore> {
  if (!isBucket(location)) return new DirectoryBackup(location);
  // Loaded on demand, because the AWS libraries would slow the start of every command.
  const { BucketStore } = await import('../../archive/process/object-store/bucket-store.ts');
  const { BucketBackup } = await import('./bucket-backup.ts');
  return new BucketBackup(new BucketStore(location, tmpdir(), process.env, { isIsolated: true }));
}

/** Runs `read`, and starts it again if a running backup removes a file that it needs. Rejects if there is no backup. */
export async function readBackup<Result>(
  location: string,
  read: (backup: BackupReader, progress: BackupProgress) => Promise<Result>,
): Promise<Result> {
  const backup = await openBackup(location);
  for (let attempt = 1; ; attempt += 1) {
    await backup.load();
    if (backup.listFiles().length === 0)
      throw new CommandError(
        `no backup found in ${location}: specify the location that was passed to \`quorate backup --to\``,
      );
    const progress = new BackupProgress();
    try {
      return await read(backup, progress).finally(() => progress.stop());
    } catch (error) {
      if (!(error instanceof BackupChangedError) || attempt === maxReadAttempts) throw error;
      printWarning('the backup was pruned or rewritten while it was being read: starting again');
    }
  }
}
