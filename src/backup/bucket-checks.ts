/** Checks that a bucket prefix can hold a backup. */
import type { BucketStore } from '../object-store/bucket-store.ts';
import { backupMarkerKey, markerKey } from '../object-store/object-store.ts';
import { BackupError } from './backup-error.ts';
import { BackupGapError } from './backup-store.ts';
import { manifestKey, parseBackupKey } from './manifest.ts';

/** Rejects a prefix that overlaps an archive, or that has the files of a backup without its manifest. */
export async function assertUnusedPrefix(bucket: BucketStore): Promise<void> {
  const overlapError = new BackupError(
    `${bucket.name} overlaps an archive: choose a separate prefix or bucket for --to`,
  );
  if (await bucket.hasInParentPrefix(markerKey)) throw overlapError;
  for await (const { key } of bucket.list('')) {
    if (key.split('/').at(-1) === markerKey) throw overlapError;
    if (parseBackupKey(key) !== null)
      throw new BackupGapError(
        `${bucket.name} contains backup files, but no ${manifestKey}: recover that object, or start a new backup in an empty prefix`,
      );
  }
}

/** Rejects a store whose conditional writes do not work. The probe is the marker, whose content never changes. */
export async function assertConditionalWrites(bucket: BucketStore): Promise<void> {
  const marker = Buffer.from(`${JSON.stringify({ manifest: manifestKey })}\n`);
  const fault = await bucket.probeConditionalWrites(backupMarkerKey, marker);
  if (fault === null) return;
  const problem = {
    ignored: 'ignores conditional writes (If-Match and If-None-Match), so two writers could corrupt the backup',
    rejected: 'rejects valid conditional writes (If-Match with the current ETag), so no run could be committed',
  }[fault];
  throw new BackupError(
    `${bucket.name} ${problem}: upgrade the object store, or back up to a directory. With Ceph, use a bucket without versioning.`,
  );
}
