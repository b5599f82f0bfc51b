/** The responses about deletions. */
import { z } from 'zod';
import type {
  DeletionPreviewChunk,
  DeletionPreview,
  Deletion,
  DeletionGap,
  DeletionResult,
  StoredTenants,
} from '../../../common/api-types.ts';
import { backupPurgeStatus } from './backups.ts';
import { boolean, hexId, integer, nanoseconds, number, object, schemaFor, string, strings } from './object.ts';

export const deletionGap = schemaFor<DeletionGap>()(
  object({
    reason: [string, 'A stable code, such as `node-down`. Clients must accept codes that they do not know.'],
    mayRemainReadable: [boolean, 'Whether a match may remain readable in the cluster, its archive or a known backup.'],
    names: [strings, 'The affected nodes, archive files, attributes or tenants.'],
    message: [string, 'The cause and the remedy. It never contains a value from the condition.'],
    cell: [string.optional(), 'On a gateway with several cells, the affected cell.'],
    backup: [
      object({
        id: [string, 'The ID of the backup.'],
        first: [integer, 'Its first log entry.'],
        last: [integer, 'Its last log entry.'],
      }).optional(),
      'For `backup-not-searched`, the backup.',
    ],
  }),
);

export const deletionCoverage = object({
  complete: [boolean.optional(), 'True if no gap has `mayRemainReadable`.'],
  gaps: [z.array(deletionGap), 'Where the deletion does not reach, and why it may miss a match.'],
  tenants: [strings.optional(), 'The tenants that were searched. Absent if the server has no tenants.'],
});

export const storedTenants = schemaFor<StoredTenants>()(
  object({
    tenants: [strings, 'The tenants that have spans or log records in the log or the archive.'],
    complete: [boolean, 'False if data that could not be searched may belong to further tenants.'],
    gaps: [z.array(deletionGap), 'The data that could not be searched.'],
  }),
);

/** A named component, because generators would otherwise emit it twice for `deletionPreviewLine`. */
export const unfinishedDeletion = object({
  traces: [integer, 'The number of traces in that deletion.'],
  cells: [strings, 'The cells that have not recorded it.'],
  confirm: [integer, 'The number that the interrupted request confirmed.'],
});

export const deletionPreview = schemaFor<DeletionPreview>()(
  object({
    traces: [integer, 'The number of matching traces. Pass it as `confirm` to delete them.'],
    spans: [integer, 'The number of spans in these traces.'],
    matching: [integer, 'The number of spans that match the condition.'],
    uncopied: [strings, 'In mode `ap`, nodes with unreplicated spans, which were not searched.'],
    unfinished: [
      unfinishedDeletion.optional(),
      'Set by a gateway if an earlier deletion was interrupted. The next deletion completes it.',
    ],
  }).extend(deletionCoverage.shape),
);

const previewChunk = schemaFor<DeletionPreviewChunk>()(
  deletionPreview.extend(
    object({
      traceIds: [z.array(hexId), 'The traces found since the previous line.'],
      searchedTo: [
        nanoseconds.nullable(),
        'All traces with a matching span after this time have been found. Null once all have been found.',
      ],
    }).shape,
  ),
);

export const deletionPreviewLine = z.union([previewChunk, deletionPreview]);

const nodeProgress = object({
  id: [string, 'The node ID.'],
  state: [z.enum(['clean', 'cleaning', 'away']), '`away` means that the node is disconnected and still has the data.'],
  sinceMs: [number.nullable(), 'When it finished, in milliseconds since the Unix epoch.'],
});

const archiveProgress = object({
  files: [integer, 'The number of affected files.'],
  left: [integer, 'The number of files that still have to be rewritten.'],
  sinceMs: [number.nullable(), 'When the last file was rewritten, in milliseconds since the Unix epoch.'],
  failure: [string.nullable(), 'Why the last attempt failed, if this node knows of a failure.'],
});

export const deletion = schemaFor<Deletion>()(
  object({
    deletion: [integer, 'The number of the deletion, which is unique within a cluster.'],
    tenant: [string.optional(), 'The tenant whose traces were deleted. Absent for `default`.'],
    cell: [string.optional(), 'On a gateway with several cells, the cell that recorded it.'],
    traces: [integer, 'The number of deleted traces.'],
    spans: [integer, 'The number of spans in these traces.'],
    ticket: [string.nullable(), 'The reason for the deletion, such as a case number.'],
    by: [string.nullable(), 'The client that requested it, or null if it was anonymous.'],
    atMs: [number, 'Since when no read returns the traces, in milliseconds since the Unix epoch.'],
    nodes: [z.array(nodeProgress), 'The progress of the purge on the disk of each node.'],
    archive: [archiveProgress.nullable(), 'The progress in the archive, or null if the traces were never archived.'],
    backups: [z.array(backupPurgeStatus), 'The progress in each known backup.'],
  }),
);

export const deletionResult = schemaFor<DeletionResult>()(
  deletion.extend(deletionCoverage.shape).extend(
    object({
      found: [boolean.optional(), 'For a deletion by ID, whether the trace had spans or log records.'],
    }).shape,
  ),
);
export const deletionList = object({ deletions: [z.array(deletion), 'The deletions, newest first.'] });
export const deletionPermission = object({ allowed: [boolean, 'Whether this client may delete traces.'] });
