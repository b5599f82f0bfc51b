/** The backups that a cluster knows. */
import { z } from 'zod';
import type { BackupPurgeStatus, BackupStatus } from '../../../common/api-types.ts';
import { boolean, integer, number, object, schemaFor, string } from './object.ts';

const identity = object({
  id: [string, 'The ID of the backup.'],
  destination: [string.optional(), 'The directory or bucket. Only unrestricted administrators see it.'],
  host: [string.optional(), 'The machine that has the directory. Only unrestricted administrators see it.'],
});

export const backupStatus = schemaFor<BackupStatus>()(
  identity.extend(
    object({
      first: [integer, 'Its first log entry.'],
      last: [integer, 'Its last log entry.'],
      startMs: [number, 'None of its entries was written before this time, in milliseconds since the Unix epoch.'],
      endMs: [number, 'When its last entry was written, in milliseconds since the Unix epoch.'],
      purgedDeletion: [integer, 'The traces of all deletions up to this number are gone from it.'],
      gaps: [integer, 'The number of ranges between `first` and `last` that cannot be restored.'],
      isDiscontinued: [
        boolean,
        'Whether it may have entries that this cluster never had, as after a restore with `--until`.',
      ],
      index: [integer, 'The log entry that recorded this report.'],
      atMs: [
        number,
        'When it reported, in milliseconds since the Unix epoch. A report without news is recorded hourly.',
      ],
      needsSearch: [boolean, 'Whether it holds entries that are in neither the log nor the archive.'],
    }).shape,
  ),
);

export const backupPurgeStatus = schemaFor<BackupPurgeStatus>()(
  identity.extend(object({ isPurged: [boolean, 'Whether it has reported that the traces are gone.'] }).shape),
);

export const backupList = object({
  isSupported: [boolean, 'Always true.'],
  backups: [z.array(backupStatus), 'The backups, in the order of their reports.'],
});
