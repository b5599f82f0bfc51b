/** The responses about the archive, legal holds and proofs. */
import { z } from 'zod';
import type { FileInspection, VerificationPage } from '../../../archive/archive-integrity.ts';
import type { Archive } from '../../../archive/archive.ts';
import type { ArchiveFileList } from '../../../archive/file-list.ts';
import type { TakeOverPreview } from '../../../archive/take-over/take-over-plan.ts';
import type { FileFault } from '../../../common/archive-faults.ts';
import { boolean, hexId, integer, nanoseconds, number, object, schemaFor, string, strings } from './object.ts';

export const fileFault = schemaFor<FileFault>()(
  object({
    name: [string, 'The key of the file, relative to the location of the archive.'],
    problem: [z.enum(['corrupt', 'truncated', 'missing', 'cold', 'unreadable']), 'The kind of fault.'],
    reason: [string, 'A description of the fault.'],
  }),
);

const archiveSettings = object({
  everyMs: [number, 'The value of `--archive-every`, in milliseconds.'],
  keep: [
    z.array(
      object({
        service: [string, 'A service, or `*` for all.'],
        days: [number, 'How long its traces are kept, in days.'],
        tenant: [string.optional(), 'The tenant to which the rule applies. Absent if it applies to all tenants.'],
      }),
    ),
    'The rules of `--archive-keep`, except those for tenants that the client cannot read. If none is set, all traces are kept forever.',
  ],
  proofs: [boolean.optional(), 'Whether new files get a Merkle tree.'],
});

const queryRule = object({
  name: [string, 'The name of the rule.'],
  tenant: [string, 'The tenant to which the rule applies, or `*` for all.'],
  query: [string, 'The condition that a span of the trace must meet. Empty for all traces.'],
  samplePpm: [integer, 'The share of the matching traces that is kept, in parts per million.'],
  days: [integer, 'How long the traces are kept, in days.'],
  warnings: [strings.optional(), 'Why the rule may keep no traces.'],
  matchedTraces: [
    integer.nullable(),
    'The traces that matched in the last archived day. Null if no file has used the rule yet, or if the client cannot read all its tenants.',
  ],
});

export const archiveFileList = schemaFor<ArchiveFileList>()(
  object({
    place: [string.nullable(), 'The `--archive` location of this node, or null if it has none.'],
    files: [
      z.array(
        object({
          key: [string, 'The path of the Parquet file, relative to `place`.'],
          kind: [z.enum(['spans', 'records']), 'Whether the rows are spans or log records.'],
          rows: [integer, 'The number of rows.'],
          bytes: [integer, 'The size of the file.'],
          sha256: [string, 'The SHA-256 hash of the file, in hex.'],
          earliestNanos: [nanoseconds, 'No row has an earlier timestamp.'],
          latestNanos: [nanoseconds, 'No row has a later timestamp.'],
        }),
      ),
      'The live files that may have rows in the time range, oldest first.',
    ],
    completeFromMs: [
      number,
      'Some spans that were stored before this time have expired from the archive, or were never archived. 0 if none is missing.',
    ],
    archivedToMs: [number.nullable(), 'When the last archived span was stored. Null if the archive is empty.'],
    unpurgedFiles: [integer, 'How many of the files may still contain deleted traces.'],
    lostFiles: [integer, 'How many files of the time range have been recorded as lost.'],
    hasUnadoptedFiles: [
      boolean,
      'True if a take-over is pending or incomplete, so that files may be missing from the list.',
    ],
  }),
);

export const archiveStatus = schemaFor<NonNullable<Archive['status']>>()(
  object({
    place: [string.nullable(), 'The `--archive` location of this node, or null if it has none.'],
    settings: [
      archiveSettings.nullable(),
      'The archive settings of this node, or null if it runs without `--archive`.',
    ],
    hasHiddenServiceRules: [
      boolean.optional(),
      "True if there are query rules, or if `settings` omits another tenant's rule for a specific service.",
    ],
    queryRules: [
      z.array(queryRule).optional(),
      'The rules of `--archive-rules` that are in force, except those for tenants that the client cannot read.',
    ],
    holdsBack: [boolean, 'Whether retention waits until spans are archived.'],
    files: [integer, 'The number of files.'],
    bytes: [integer, 'The total size of the files.'],
    spans: [integer, 'The number of archived spans.'],
    logRecords: [integer.optional(), 'The number of archived log records.'],
    sinceMs: [number.nullable(), 'When the first archived span was stored, in milliseconds since the Unix epoch.'],
    archivedTo: [integer, 'The last log entry that has been archived.'],
    archivedToMs: [number.nullable(), 'When the last archived span was stored, in milliseconds since the Unix epoch.'],
    nextMs: [
      number.nullable(),
      'When the next file is due, or null if nothing is waiting. Only the leader reports it.',
    ],
    lagMs: [number, 'How long the oldest due file has been waiting, in milliseconds. Only the leader reports it.'],
    failure: [string.nullable(), 'Why the last write failed. Only the leader reports it.'],
    spansPerHour: [number.nullable(), 'The throughput while files are being written. Only the leader reports it.'],
    alarm: [string.nullable(), 'A problem that needs an operator, and its remedy. Only the leader reports it.'],
    faultyFiles: [integer.optional(), 'The number of files that failed verification since this node started.'],
    faults: [z.array(fileFault).optional(), 'The first few of these files.'],
    versionsWarning: [string.nullish(), 'Why old versions of deleted files may remain in the bucket.'],
    ownership: [z.enum(['owned', 'inherited', 'taking-over']), 'Whether this cluster owns the location.'],
    awaitsTakeOver: [boolean, 'Whether the archive is read-only until it is taken over.'],
    unadoptedFiles: [integer, 'The number of files that the last take-over could not adopt. No request covers them.'],
  }),
);

export const optionalArchiveStatus = archiveStatus.nullable();

export const verificationPage = schemaFor<VerificationPage>()(
  object({
    files: [integer, 'The number of files that this request checked.'],
    bytes: [integer, 'Their recorded size, including filters.'],
    faults: [z.array(fileFault), 'The files that failed verification.'],
    next: [string.nullable(), 'The `after` cursor of the next page, or null on the last one.'],
  }),
);

const archivedFile = object({
  name: [string, 'The name of the file, without its directory (`spans/` or `logs/`) and its extension.'],
  first: [integer, 'The first log entry that it covers. 0 if it was adopted from another cluster.'],
  last: [integer, 'The last log entry that it covers. 0 if it was adopted from another cluster.'],
  firstMs: [number, 'The time of the first entry, in milliseconds since the Unix epoch.'],
  lastMs: [number, 'The time of the last entry, in milliseconds since the Unix epoch.'],
  earliestNanos: [nanoseconds, 'The earliest start of a span, in nanoseconds since the Unix epoch.'],
  latestNanos: [nanoseconds, 'The latest start of a span, in nanoseconds since the Unix epoch.'],
  spans: [integer, 'The number of spans, or of log records for a file in `logs/`.'],
  bytes: [integer, 'The size of the Parquet file.'],
  filterBytes: [integer, 'The size of its filter.'],
  sha256: [string, 'The SHA-256 of the Parquet file.'],
  filterSha256: [string, 'The SHA-256 of its filter.'],
  cleanTo: [integer, 'The file reflects all deletions up to this log entry.'],
  keepUntilMs: [
    number.optional(),
    'When the file expires, if it keeps only traces that continue in longer-lived files.',
  ],
  ruleMatches: [
    z.record(z.string(), integer).optional(),
    'The traces of its range that each rule of `--archive-rules` matched, by tenant, name and a digest of the rule. Only on the last file of a range.',
  ],
  tree: [
    object({ root: [hexId, 'The root hash.'], leaves: [integer, 'The number of leaves.'] }).optional(),
    'The Merkle tree over its traces. Absent if the file has no proofs.',
  ],
});

export const fileInspection = schemaFor<FileInspection & { readonly replacedBy?: string | null }>()(
  object({
    file: [archivedFile, 'The record of the file in the log.'],
    faults: [z.array(fileFault), 'How the stored file differs from its record.'],
    stored: [
      object({
        bytes: [integer, 'The size of the file.'],
        sha256: [string, 'Its SHA-256.'],
        spans: [integer.nullable(), 'The number of rows, or null if it is not a valid Parquet file.'],
      }).nullable(),
      'The stored file, or null if it is missing.',
    ],
    replacedBy: [string.nullish(), 'After `accept`, the name of the replacement file, or null if there is none.'],
  }),
);

export const hold = object({
  traceId: [hexId, 'The held trace.'],
  tenant: [string.optional(), 'The tenant of the trace. Absent for the tenant `default`.'],
  ticket: [string, 'The reason for the hold, such as a case number.'],
  sinceMs: [number, 'When the hold was placed, in milliseconds since the Unix epoch.'],
  by: [string, 'The client that placed it.'],
});

export const holdList = object({
  holds: [
    z.array(
      hold.extend(
        object({ cells: [strings.optional(), 'On a gateway with several cells, those that have recorded it.'] }).shape,
      ),
    ),
    'The legal holds.',
  ],
});

const takeOverProblems = {
  skippedFiles: [
    z.array(object({ name: [string, 'The name of the file.'], reason: [string, 'Why it is skipped.'] })),
    'Files that cannot be adopted.',
  ],
  warnings: [strings, 'Other problems that an operator should review.'],
} as const;

export const takeOverPreview = schemaFor<TakeOverPreview>()(
  object({
    owner: [string.nullable(), 'The cluster that owns the location, or null if it has no ownership marker.'],
    isOwner: [boolean, 'Whether this cluster is the owner.'],
    refusal: [string.nullable(), 'Why a take-over would be rejected, or null if it would proceed.'],
    hasState: [boolean, 'Whether a cluster has published its holds and deletions in the location.'],
    newFiles: [strings, 'Files that the log of this cluster lacks, and that would be adopted.'],
    rewrittenFiles: [strings, 'Files that the previous owner has rewritten.'],
    unverifiedFiles: [integer, 'The number of new or rewritten files without a recorded checksum.'],
    renamedFiles: [integer, 'The number of files that would be renamed.'],
    removedFiles: [strings, 'Files that the previous owner has removed.'],
    missingFiles: [strings, 'Files that the log records, but that the location lacks.'],
    addedHolds: [z.array(hold), 'Holds that would be adopted.'],
    endedHolds: [z.array(hold), 'Holds that the previous owner has released.'],
    deletedTraces: [integer, 'The number of deleted traces whose tombstones would be adopted.'],
    ...takeOverProblems,
    last: [object(takeOverProblems).nullable(), 'The problems of the last completed take-over, if there was one.'],
  }),
);

export const checkpoint = object({
  checkpoint: [string, 'The checkpoint. On a gateway with several cells, it has one line for each cell.'],
  cellsWithoutProofs: [strings.optional(), 'On a gateway with several cells, those that have no file with proofs.'],
});

const proofCoverage = {
  unproven: [integer, 'The number of stored spans that the proof does not include.'],
  unprovenRecords: [integer.optional(), 'The number of stored log records that the proof does not include, if any.'],
  provableFromMs: [
    number.nullable(),
    'When those spans and records become provable, in milliseconds since the Unix epoch. Null if they never will.',
  ],
} as const;

export const traceProof = object({
  proof: [string.nullable(), 'The proof, or null if no span is provable yet.'],
  ...proofCoverage,
  skippedFiles: [z.array(fileFault).optional(), 'Unreadable archive files that may contain more spans.'],
  cells: [
    z.array(object({ cell: [string, 'The name of the cell.'], ...proofCoverage })).optional(),
    'On a gateway with several cells, those that store the trace.',
  ],
});
